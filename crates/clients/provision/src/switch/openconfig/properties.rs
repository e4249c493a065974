//! Property tests: a port counts as configured only if it has exactly the wanted VLANs.

use super::*;
use percent_encoding::percent_decode_str;
use proptest::collection::btree_set;
use proptest::prelude::*;

/// Generates the VLANs of a switch port. There are only a few possible VLAN IDs, so that two
/// generated ports are often equal.
fn port() -> impl Strategy<Value = PortVlans> {
    let native = proptest::option::of(1..4_u16);
    (native, btree_set(1..5_u16, 0..4)).prop_map(|(native, tagged)| PortVlans {
        native: native.or(tagged.is_empty().then_some(1)),
        tagged: Vlans(tagged),
    })
}

/// The quirks in which the responses of switches differ.
#[derive(Clone, Copy, Debug)]
struct Quirks {
    uses_ranges: bool,
    shows_defaults: bool,
    names_modules: bool,
    has_container: bool,
    quotes_numbers: bool,
}

fn quirks() -> impl Strategy<Value = Quirks> {
    any::<[bool; 5]>().prop_map(|flags| Quirks {
        uses_ranges: flags[0],
        shows_defaults: flags[1],
        names_modules: flags[2],
        has_container: flags[3],
        quotes_numbers: flags[4],
    })
}

/// The response of a switch whose port has these VLANs.
fn response(port: &PortVlans, quirks: Quirks) -> Value {
    let mut leaves = config(port, Trunk::NativeVlan);
    if quirks.uses_ranges && !port.tagged.0.is_empty() {
        let ranges = Vlans(port.all()).to_string().replace('-', "..");
        leaves["trunk-vlans"] = ranges.split(',').rev().collect();
    }
    for name in ["access-vlan", "native-vlan"] {
        if quirks.shows_defaults && leaves.get(name).is_none() {
            leaves[name] = 1.into();
        }
        if let Some(id) = leaves.get_mut(name).filter(|_| quirks.quotes_numbers) {
            *id = id.to_string().into();
        }
    }
    let module = if quirks.names_modules {
        "openconfig-vlan:"
    } else {
        ""
    };
    let leaves = leaves.as_object().unwrap().iter();
    let leaves: Value = leaves
        .map(|(name, leaf)| (format!("{module}{name}"), leaf.clone()))
        .collect();
    if quirks.has_container {
        json!({"openconfig-vlan:config": leaves})
    } else {
        leaves
    }
}

proptest! {
    #[test]
    fn a_port_has_its_own_vlans_and_not_those_of_another(
        actual in port(),
        wanted in port(),
        habits in quirks(),
    ) {
        let carried = |port: &PortVlans| (port.tagged.0.is_empty(), port.native.unwrap_or(1), port.all());
        let response = response(&actual, habits);
        prop_assert_eq!(has(&response, &wanted, Trunk::NativeVlan), carried(&actual) == carried(&wanted), "{}", response);
        prop_assert!(has(&response, &actual, Trunk::NativeVlan), "{}", response);
    }

    #[test]
    fn the_name_of_a_port_is_one_key_in_the_path(name in "[a-z0-9/?#%,= ä.]{1,12}") {
        let path = interface(&name);
        let key = path.strip_prefix("openconfig-interfaces:interfaces/interface=").unwrap();
        prop_assert!(!key.contains(['/', '?', '#', ',', '=', ' ']));
        prop_assert_eq!(percent_decode_str(key).decode_utf8().unwrap(), name);
    }
}
