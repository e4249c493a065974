//! What an agent reports in an inspection, with the LLDP frames of switches.

use crate::corpus::files;
use baton_model::hardware::Enabled;
use baton_model::ids::{NodeId, WallMs};
use baton_model::inspection::options::{AddPorts, Hook, InspectionOptions};
use baton_model::json::Json;
use baton_model::machine::Inventory;
use baton_model::node::inspected::{Inspected, InspectionInput};
use baton_model::node::record::NodeRecord;
use serde_json::{Value, json};

/// The parsers and their tests.
pub const SOURCES: &[&str] = &[
    "crates/core/model/src/inspection",
    "tests/it/provisioning/inspection/hooks.rs",
];

/// Reads the input as a report, or else as the values of an LLDP frame, each after one byte for its
/// type and one for its length. No frame fails an inspection, or hides the name of the switch.
pub fn check(input: &[u8]) {
    if let Ok(report @ Value::Object(_)) = serde_json::from_slice(input) {
        drop(inspect(&report));
        return;
    }
    // An Ethernet frame has up to 1,500 bytes.
    let (mut values, mut frame) = (vec![json!([5, "7377"])], &input[..input.len().min(1500)]);
    while let Some(([kind, length], rest)) = frame.split_first_chunk() {
        let value;
        (value, frame) = rest.split_at(rest.len().min((*length).into()));
        values.push(json!([kind, data_encoding::HEXLOWER.encode(value)]));
    }
    let card = json!({"name": "eth0", "mac_address": "52:54:00:00:00:01", "lldp": values});
    let mut report = sample();
    report["inventory"]["interfaces"] = json!([card]);
    let stored = Value::from(inspect(&report).unwrap().inventory.to_map());
    assert_eq!(
        stored["plugin_data"]["parsed_lldp"]["eth0"]["switch_system_name"],
        "sw"
    );
}

fn sample() -> Value {
    serde_json::from_str(include_str!(
        "../../../tests/it/provisioning/inspection/report.json"
    ))
    .unwrap()
}

fn inspect(report: &Value) -> Option<Inspected> {
    let device = [
        ("vendor_id", "10de"),
        ("product_id", "1eb8"),
        ("device_id", "1eb8"),
        ("name", "gpu"),
    ];
    let device = device.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let options = InspectionOptions {
        hooks: vec![
            Hook::RamdiskError,
            Hook::CpuCapabilities,
            Hook::PciDevices,
            Hook::Accelerators,
            Hook::PhysicalNetwork,
            Hook::ExtraHardware,
            Hook::RaidDevice,
            Hook::ParseLldp,
            Hook::LocalLinkConnection,
        ],
        add_ports: AddPorts::All,
        cpu_capabilities: [("sse".to_owned(), "cpu_sse".to_owned())].into(),
        pci_aliases: vec![device.clone().into()],
        accelerators: vec![device.into()],
        physical_networks: vec![("192.0.2.0/24".to_owned(), "a".to_owned())],
        ..InspectionOptions::default()
    };
    let mut collected = report.as_object()?.clone();
    let found = Inventory::from_agent(&collected.remove("inventory")?)?;
    let input = InspectionInput {
        options: &options,
        enabled: &Enabled::default(),
        objects: &[],
        found: &found,
        collected: &Json::from_map(&collected),
    };
    let node = NodeRecord::new(NodeId::default(), "ipmi".into(), WallMs(0));
    Inspected::of(&node, input, false).ok()
}

/// Returns the report of a real agent, also with the data of further collectors, and the start of
/// each kind of LLDP value.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let mut report = sample();
    report["pci_devices"] = json!([{"vendor_id": "10de", "product_id": "1eb8"}]);
    report["data"] = json!([["cpu", "physical", "number", "2"]]);
    report["lldp_raw"] = json!({"eth0": [[1, "04112233aabbcc"], [2, "0561"]]});
    let mut seeds = files("tests/it/provisioning/inspection", "json");
    seeds.push(report.to_string().into());
    for subtype in 1..8 {
        seeds.push(vec![subtype, 8, subtype, 1, 2, 3, 4, 5, 6, 7]);
        for [a, b] in [[0x80, 0xc2], [0x12, 0x0f]] {
            seeds.push(vec![127, 9, 0, a, b, subtype, 1, 0, 1, 0, 1]);
        }
    }
    seeds
}
