//! Tests of the tables of hardware types: which interfaces a node gets, and that errors have
//! Ironic's messages.

use super::*;
use crate::ids::WallMs;
use crate::json::Json;
use std::collections::BTreeSet;
use uuid::Uuid;

fn node(driver: &str, driver_info: &str) -> NodeRecord {
    let id = NodeId(Uuid::from_u128(7));
    let mut node = NodeRecord::new(id, driver.into(), WallMs(0));
    node.driver_info = Json::parse(driver_info).expect("valid");
    node.interfaces = compose(
        driver,
        Some(id),
        &Interfaces::default(),
        &Enabled::everything(),
    )
    .expect("everything is enabled");
    node
}

#[test]
fn every_type_composes_with_everything_enabled() {
    for kind in HARDWARE_TYPES {
        let composed = compose(
            kind.name,
            None,
            &Interfaces::default(),
            &Enabled::everything(),
        )
        .expect("composes");
        for slot in Slot::ALL {
            assert!(kind.supported(slot).contains(&slot.of(&composed)));
        }
    }
    assert_eq!(Enabled::everything().mistakes(), []);
    assert_eq!(Enabled::default().mistakes(), []);
}

#[test]
fn the_type_and_not_the_enabled_list_orders_the_defaults() {
    let enabled = Enabled::default();
    let redfish =
        compose("redfish", None, &Interfaces::default(), &enabled).expect("redfish is enabled");
    assert_eq!(redfish.bios, BiosInterface::Redfish);
    assert_eq!(redfish.inspect, InspectInterface::Redfish);
    assert_eq!(redfish.storage, StorageInterface::Noop);
    assert_eq!(redfish.power, PowerInterface::Redfish);
    let ipmi = compose("ipmi", None, &Interfaces::default(), &enabled).expect("ipmi is enabled");
    assert_eq!(ipmi.raid, RaidInterface::NoRaid);
    assert_eq!(ipmi.vendor, VendorInterface::Ipmitool);
    assert_eq!(ipmi.network, NetworkInterface::Flat);
}

#[test]
fn refuses_with_ironics_texts() {
    let enabled = Enabled::default();
    let text = |driver: &str, slot: Slot, name: &str| {
        let mut wanted = Interfaces::default();
        slot.set(&mut wanted, name.into());
        let refused = compose(driver, None, &wanted, &enabled).expect_err("refused");
        assert_eq!(refused.status, 400);
        refused.text.into_string()
    };
    assert_eq!(
        text("ipmi", Slot::Bios, "zz"),
        "Could not find the following interface in the 'ironic.hardware.interfaces.bios' entrypoint: zz. Valid \
         interfaces are ['no-bios', 'redfish']."
    );
    assert_eq!(
        text("ipmi", Slot::Bios, "redfish"),
        "bios interface implementation 'redfish' is not supported by hardware type IPMIHardware."
    );
    assert_eq!(
        text("zz", Slot::Bios, "no-bios"),
        "Could not find the following driver(s) or hardware type(s): zz."
    );
    let mut none = enabled.clone();
    none.interfaces.insert(Slot::Rescue, Vec::new());
    let refused =
        compose("ipmi", None, &Interfaces::default(), &none).expect_err("no rescue interface");
    assert_eq!(
        &*refused.text,
        "For hardware type 'ipmi', no default value found for rescue interface could be determined. Please ensure the \
         interfaces are enabled."
    );
    let options: Vec<_> = none
        .mistakes()
        .into_iter()
        .map(|(option, _)| option)
        .collect();
    assert_eq!(options, ["enabled_rescue_interfaces"; 2]);
}

#[test]
fn an_error_for_a_vendor_name_suggests_the_generic_one() {
    let mut enabled = Enabled::default();
    enabled.types.extend(["ilo5", "tape"].map(Box::from));
    let boot = enabled.interfaces.entry(Slot::Boot).or_default();
    boot.push("ilo-virtual-media".into());
    let mistakes = enabled.mistakes();
    let mistakes: Vec<_> = mistakes
        .iter()
        .map(|(key, text)| (&**key, &**text))
        .collect();
    let types = "there are fake-hardware, idrac, intel-ipmi, ipmi, manual-management, redfish";
    assert_eq!(
        mistakes,
        [
            (
                "enabled_hardware_types",
                &*format!(
                    "names \"ilo5\", which is not a hardware type; `redfish` serves the same machines; {types}"
                )
            ),
            (
                "enabled_hardware_types",
                &*format!("names \"tape\", which is not a hardware type; {types}")
            ),
            (
                "enabled_boot_interfaces",
                "names \"ilo-virtual-media\", which is not a boot interface; `redfish-virtual-media` serves the same machines"
            ),
        ]
    );
}

#[test]
fn an_unset_power_list_enables_the_first_of_each_type() {
    let mut enabled = Enabled::default();
    enabled.types.push("fake-hardware".into());
    assert_eq!(
        enabled.in_slot(Slot::Power),
        ["fake", "ipmitool", "redfish"].map(Box::from)
    );
    assert!(!enabled.allows(Slot::Power, "agent"));
}

#[test]
fn a_target_follows_the_power_interface() {
    assert_eq!(
        bmc_target(&node("fake-hardware", "{}")),
        Ok(BmcTarget::Fake)
    );
    let found = bmc_target(&node("redfish", r#"{"redfish_address":"http://h"}"#));
    assert!(matches!(found, Ok(BmcTarget::Redfish(_))));
    let found = bmc_target(&node("ipmi", r#"{"ipmi_address":"127.0.0.1"}"#));
    assert!(matches!(found, Ok(BmcTarget::Ipmi(_))));
    assert!(bmc_target(&node("ipmi", "{}")).is_err());
    assert!(matches!(
        bmc_target(&node("manual-management", "{}")),
        Err(DriverInfoError::Unsupported(_))
    ));
}

#[test]
fn validates_each_slot_by_its_interface() {
    let fake = node("fake-hardware", "{}");
    for slot in [
        Slot::Boot,
        Slot::Deploy,
        Slot::Power,
        Slot::Storage,
        Slot::Network,
    ] {
        assert_eq!(
            validate(&fake, slot, Provided::default()),
            Validation::Good,
            "{}",
            slot.as_str()
        );
    }
    let ipmi = node("ipmi", "{}");
    assert_eq!(
        validate(&ipmi, Slot::Power, Provided::default()),
        Validation::Bad(
            "Missing the following IPMI credentials in node's driver_info: ['ipmi_address']."
                .into()
        )
    );
    assert_eq!(
        validate(&ipmi, Slot::Bios, Provided::default()),
        Validation::Bad("Driver ipmi does not support bios (disabled or not implemented).".into())
    );
    assert!(matches!(
        validate(&ipmi, Slot::Boot, Provided::default()),
        Validation::Bad(text) if text.contains("'driver_info.deploy_kernel'")
    ));
}

#[test]
fn properties_are_the_union_over_enabled_interfaces() {
    let enabled = Enabled::everything();
    let kind = HardwareType::find("redfish").expect("known");
    let keys = properties(kind, &enabled);
    assert!(keys.contains_key("redfish_address") && keys.contains_key("deploy_kernel"));
    let fake = HardwareType::find("fake-hardware").expect("known");
    assert!(properties(fake, &enabled).contains_key("B1"));
}

#[test]
fn an_image_of_glance_needs_a_login_there() {
    let mut node = NodeRecord::new(
        NodeId(uuid::Uuid::from_u128(1)),
        "redfish".into(),
        WallMs(0),
    );
    node.interfaces.deploy = "direct".into();
    let without = Provided::default();
    let with = Provided {
        images: true,
        ..without
    };
    // A bare id, as Nova writes it, and the `glance://` form that operators can use.
    for source in [
        "d629f6cc-c7a7-4379-b49d-7d8701c2f670",
        "glance://d629f6cc-c7a7-4379-b49d-7d8701c2f670",
    ] {
        let info = serde_json::json!({ "image_source": source });
        node.instance_info = Json::from_map(info.as_object().expect("an object")).into();
        assert_eq!(validate(&node, Slot::Deploy, with), Validation::Good);
        let Validation::Bad(reason) = validate(&node, Slot::Deploy, without) else {
            panic!("{source}");
        };
        assert!(reason.contains("Set [glance]"), "{reason}");
    }
}

#[test]
fn aliases_are_shown_as_given_and_work_as_what_they_stand_for() {
    let (mut dell, plain) = (
        node("idrac", "{}").interfaces,
        node("redfish", "{}").interfaces,
    );
    assert_eq!(Slot::Raid.of(&dell), "idrac-redfish");
    for slot in Slot::ALL {
        assert_eq!(slot.implementation(&dell), slot.of(&plain));
        slot.set(&mut dell, slot.of(&plain).into());
    }
    assert_eq!(dell, plain, "no alias is left");
}

#[test]
fn a_blade_has_no_console() {
    let info = r#"{"ipmi_address": "192.0.2.1", "ipmi_bridging": "single", "ipmi_target_channel": 0, "ipmi_target_address": "0x82"}"#;
    let mut blade = node("ipmi", info);
    blade.interfaces.console = "ipmitool-socat".into();
    let parsed = crate::driver::console::ConsoleTarget::parse(&blade, &blade.interfaces.console);
    let reason = parsed.expect_err("a blade").to_string();
    assert!(reason.contains("cannot be bridged"), "{reason}");
    assert_eq!(
        validate(&blade, Slot::Console, Provided::default()),
        Validation::Bad(reason.into())
    );
}

#[test]
fn an_inspection_from_the_servers_of_the_site_needs_no_kernel() {
    let mut node = node("redfish", r#"{"redfish_address": "https://192.0.2.1"}"#);
    node.interfaces.inspect = "agent".into();
    for (boot, unmanaged_boot, is_good) in [
        ("ipxe", true, true),
        ("ipxe", false, false),
        ("redfish-virtual-media", true, false),
    ] {
        node.interfaces.boot = boot.into();
        let validation = validate(
            &node,
            Slot::Inspect,
            Provided {
                unmanaged_boot,
                ..Provided::default()
            },
        );
        assert_eq!(
            validation == Validation::Good,
            is_good,
            "{boot}: {validation:?}"
        );
    }
}

#[test]
fn the_hardware_types_list_exactly_the_interfaces_of_the_enums() {
    for slot in Slot::ALL {
        let listed = HARDWARE_TYPES.iter().flat_map(|kind| kind.supported(slot));
        let listed: BTreeSet<&str> = listed.map(|name| vendors::resolve(name)).collect();
        let variants: BTreeSet<&str> = slot.variant_names().iter().copied().collect();
        assert_eq!(listed, variants, "{slot:?}");
    }
}

#[test]
fn any_stored_name_is_written_back_unchanged() {
    let unknown = [
        "",
        " ",
        "Fake",
        "ilo",
        "idrac-redfish",
        "ipmitool-shellinabox",
    ];
    let known = Slot::ALL.into_iter().flat_map(Slot::variant_names);
    for name in known.copied().chain(unknown) {
        let mut stored = serde_json::json!({"aliases": {"raid": "idrac-redfish"}});
        for slot in Slot::ALL {
            stored[slot.as_str()] = name.into();
        }
        let read: Interfaces = serde_json::from_value(stored.clone()).expect(name);
        assert_eq!(serde_json::to_value(&read).expect(name), stored);
        assert_eq!(read.power.to_string(), name);
    }
}

#[test]
fn an_interface_is_no_larger_than_its_name() {
    assert!(size_of::<DeployInterface>() <= size_of::<Box<str>>());
}
