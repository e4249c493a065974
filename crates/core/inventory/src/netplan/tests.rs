//! Tests of network files. The crate `fleet` has the real cloud-init and netplan judge the result.

use super::*;
use proptest::prelude::*;

const RACK: &str = r#"network:
  version: 2
  ethernets:
    front: {match: {name: "ens1f*"}}
  bonds:
    bond0:
      interfaces: [front]
      parameters: {mode: 802.3ad}
      mtu: 9000
      addresses: ["{extra/address}"]
      routes: [{to: default, via: 192.0.2.1}]
      nameservers: {addresses: [192.0.2.2]}
  vlans:
    storage: {id: 120, link: bond0, addresses: ["198.51.100.{extra/host}/24"]}
"#;

fn of_node(file: &str, address: &str) -> Result<Value, String> {
    let extra = |key: &str| Ok(if key == "host" { "7" } else { address }.to_owned());
    let (data, _) = Netplan::read(&check(file)?)?.of_node(&extra)?;
    Ok(data)
}

#[test]
fn a_file_is_read_as_editors_save_it() {
    let windows = format!("\u{feff}# rack 1\r\n{}", RACK.replace('\n', "\r\n"));
    assert_eq!(check(&windows), check(RACK));
    let data = of_node(RACK, " 192.0.2.7/24").unwrap();
    let addresses = data["networks"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| &it["ip_address"]);
    assert_eq!(Vec::from_iter(addresses), ["192.0.2.7", "198.51.100.7"]);
}

#[test]
fn a_mistake_is_named() {
    for (right, wrong, expected) in [
        (
            "mtu: 9000",
            "gateway4: 192.0.2.1",
            &["`gateway4`", "line 9"][..],
        ),
        ("version: 2", "bridges: {}", &["`bridges`", "line 2"]),
        ("{mode: 802.3ad}", "{primary: a}", &["`primary`", "line 8"]),
        (
            r#""{extra/address}""#,
            "{extra/address}",
            &["into quotes", "line 10"],
        ),
        (
            "extra/address",
            "driver_info/ipmi_password",
            &["only a key of `extra`", "line 10"],
        ),
        (
            "via: 192.0.2.1",
            "via: 192.0.2",
            &["not an IP address", "line 11"],
        ),
        ("id: 120", "id: 4095", &["VLAN ID", "line 14"]),
        (
            "[front]",
            "[back]",
            &["`back`, which is not in `ethernets`"],
        ),
        ("link: bond0", "link: front", &["a card that is in no bond"]),
        ("version: 2", "version: 1", &["must be 2"]),
        (
            "via: 192.0.2.1",
            "via: 2001:db8::1",
            &["need a static address of their IP version"],
        ),
    ] {
        let error = of_node(&RACK.replace(right, wrong), "192.0.2.7/24").unwrap_err();
        assert!(expected.iter().all(|part| error.contains(part)), "{error}");
    }
}

proptest! {
    #[test]
    fn a_value_of_a_node_stays_a_value(text in r#"[{}\[\]"',:#\n /a-z0-9*]{0,30}|\{extra/host\}"#) {
        let error = of_node(RACK, &text).unwrap_err();
        prop_assert!(error.starts_with("extra/address does not give an address"), "{error}");
        let by_name = check(&RACK.replace("ens1f*", "{extra/card}")).unwrap();
        let extra = |key: &str| Ok(match key { "card" => &text, "host" => "7", _ => "192.0.2.7/24" }.to_owned());
        if let Ok((_, cards)) = Netplan::read(&by_name).unwrap().of_node(&extra) {
            let pattern = glob::Pattern::new(cards[0].name.as_ref().unwrap()).unwrap();
            prop_assert!(pattern.matches(text.trim()) && !pattern.matches("ENS"));
        }
    }

    #[test]
    fn a_damaged_file_is_refused_or_can_be_read_again(at in 0..RACK.len(), gone in 0..12_usize, text in "[ -~\n]{0,6}") {
        let mut file = RACK.to_owned();
        file.replace_range(at..RACK.len().min(at + gone), &text);
        if let Ok(json) = check(&file) {
            prop_assert!(Netplan::read(&json).is_ok());
        }
    }
}
