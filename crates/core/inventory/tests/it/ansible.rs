//! Inventories of Ansible.

use crate::{assert_has, fields, machines, messages, refusal, rows};
use proptest::prelude::*;
use proptest::sample::{Index, select};

const INI: &str = r#"# name, bmc, password
localhost ansible_connection=local
[workers] # all of them
n01:22 ipmi_address=192.0.2.1 ipmi_port=6230 provision_mac=00:00:5e:00:53:01
n02 ipmi_address=192.0.2.2 ipmi_password="a b#\"\c" password=other # new
n03 ipmi_address=192.0.2.3
[a]
n[01:03:2]
[b]
n03
[site:children]
a
b
[a:vars]
ipmi_password = 'Hunter2' # old
ansible_group_priority=2
[b:vars]
ipmi_password=lower
rack=r1
[site:vars]
ipmi_password=parent
[all:vars]
ipmi_user=admin
"#;

const YAML: &str = "\
all:
  vars:
    ansible_become_password: !vault |
      $ANSIBLE_VAULT;1.1;AES256
      6162
  children:
    workers:
      hosts:
        n1:
          bmc: {address: 192.0.2.1, user: admin, password: Hunter2}
";

#[test]
fn hosts_inherit_the_variables_of_their_groups() {
    let expected = [
        "line 4: n01 Ipmi 192.0.2.1 port=6230 admin <Hunter2> 00:00:5e:00:53:01",
        r#"line 5: n02 192.0.2.2 admin <a b#"\c>"#,
        "line 6: n03 192.0.2.3 admin <Hunter2> rack=r1",
    ];
    for end in ["\n", "\r\n", "\r", " \t\n  "] {
        assert_eq!(rows(format!("\u{feff}{INI}").replace('\n', end)), expected);
    }
    assert_eq!(
        messages(INI),
        "skipped for lack of a BMC address: host `localhost`\nthese keys are ignored: `password`"
    );
    assert_eq!(rows(YAML), ["entry 1: n1 192.0.2.1 admin <Hunter2>"]);
}

#[test]
#[ignore = "needs programs"]
fn ansible_finds_the_same_machines() {
    let program = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../.venv/bin/ansible-inventory"
    );
    let path = format!("{}/{}.ini", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    std::fs::write(&path, INI).unwrap();
    let output = std::process::Command::new(program)
        .args(["--list", "-i", path.as_str()])
        .env("LC_ALL", "C.UTF-8")
        .output();
    std::fs::remove_file(path).unwrap();
    assert_eq!(machines(output.unwrap().stdout), machines(INI));
}

#[test]
fn what_cannot_be_used_is_named() {
    let vault = YAML.replace("ansible_become", "ipmi");
    let tagged = YAML.replace("Hunter2", "!unsafe a");
    for (file, expected) in [
        (
            vault.as_str(),
            "host `n1`: `ipmi_password`: encrypted with Ansible Vault",
        ),
        ("$ANSIBLE_VAULT;1.1;AES256\n6162\n", "decrypt it first"),
        ("n1 bmc=b bmc_pass='{{ a }}'", "`bmc_pass`: a template"),
        ("n1 bmc=b bmc_pass=a#b", "line 1: Ansible would cut"),
        ("n1 bmc=b bmc_pass='a", "not closed"),
        ("[a]\nn1\n", "host_vars"),
        ("[a]\nn1\n[a:children]\na\n", "contain each other"),
        ("[a]\nn[9:1]\n", "line 2: not a range"),
        (tagged.as_str(), "`!unsafe`"),
    ] {
        assert_has(&messages(file), expected);
    }
}

#[test]
fn a_table_may_have_a_title_in_brackets() {
    assert_eq!(rows("Hall\n[r1]\nBMC\n192.0.2.1\n"), ["line 4: 192.0.2.1"]);
    assert_eq!(rows("[rack1]\nBMC,Password\nb,a=b\n"), ["line 3: b <a=b>"]);
}

#[test]
fn ranges_do_not_fill_the_memory() {
    assert_has(&refusal("n[0:999999][0:999999] bmc=b"), "too many hosts");
}

proptest! {
    #[test]
    fn quoted_passwords_are_read_unchanged(password in "x[a0 #=;,'\"\\\\é]{0,8}", before in select(&[" ", "\n[all:vars]\n"][..])) {
        let escaped = password.replace('\\', "\\\\").replace('"', "\\\"");
        let file = format!("n1 bmc=b{before}bmc_password=\"{escaped}\" # note\n");
        prop_assert_eq!(rows(file), [format!("line 1: n1 b <{password}>")]);
    }

    #[test]
    fn no_message_has_a_password_of_a_damaged_inventory(file in select(&[INI, YAML][..]), at: Index, text in "[-,:=#\"'{\\[\\] \né]{0,3}") {
        let (mut file, at) = (file.to_owned(), at.index(file.len()));
        file.replace_range(at..=at, &text);
        let shown = messages(file);
        prop_assert!(!shown.contains("Hunter2"), "{}", shown);
    }
}

#[test]
fn a_host_with_both_protocols_uses_one_of_them() {
    let both = "ipmi_address=192.0.2.1 ipmi_port=6230 ipmi_user=a ipmi_password=Hunter2 \
        redfish_address=192.0.2.2 redfish_user=b";
    let expected = [
        "line 2: n1 Redfish 192.0.2.2 b <Hunter2>",
        "line 3: n2 Ipmi 192.0.2.1 port=6230 a <Hunter2>",
    ];
    assert_eq!(
        rows(format!("[a]\nn1 {both}\nn2 {both} bmc_protocol=ipmi\n")),
        expected
    );
}

#[test]
fn root_device_hints_are_read_in_the_forms_of_ironic_and_metal3() {
    let file = |variable| {
        format!("all:\n  hosts:\n    n1:\n      bmc_address: 192.0.2.1\n      {variable}\n")
    };
    for (variable, hints) in [
        ("root_device: /dev/sda", r#"{"name":"/dev/sda"}"#),
        ("root_device: {size: 447}", r#"{"size":447}"#),
        ("root_disk_serial: S3Z9", r#"{"serial":"S3Z9"}"#),
        (
            "root_device_hints: {serialNumber: S3Z9}",
            r#"{"serial":"s== S3Z9"}"#,
        ),
    ] {
        let read = fields(&machines(file(variable))[0]);
        assert_eq!(read["properties"]["root_device"].to_string(), hints);
    }
    for variable in ["root_device: {color: red}", "root_device: {wwn: '{{ a }}'}"] {
        assert_has(&messages(file(variable)), "`root_device`: ");
    }
}

#[test]
fn a_variable_that_selects_the_machine_or_its_disk_is_not_ignored() {
    for key in ["ipmi_target_address", "root_device"] {
        let file = format!("[a]\nn1 ipmi_address=192.0.2.1\nn2 ipmi_address=192.0.2.2 {key}=1\n");
        let rows = baton_inventory::read(file.as_bytes()).unwrap().rows;
        assert!(rows[0].machine.is_ok());
        assert!(matches!(&rows[1].machine, Err(error) if error.contains(key)));
    }
}
