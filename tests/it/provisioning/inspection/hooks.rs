//! Checks that Ironic's own inspection hooks and baton produce the same results from the same
//! `ironic.conf` and the same inspection reports of the agent.

use baton_config::{Config, Environment, from_ironic};
use baton_model::ids::{NodeId, WallMs};
use baton_model::json::Json;
use baton_model::machine::Inventory;
use baton_model::node::inspected::{Inspected, InspectionInput};
use baton_model::node::record::NodeRecord;
use baton_model::object::{Kind, Object};
use serde_json::{Map, Value, json};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use uuid::Uuid;

const CONFIG: &str = r#"[keystone_authtoken]
auth_url = http://keystone.invalid
[inspector]
hooks = $default_hooks,cpus,memory,boot-mode,root-device,cpu-capabilities,pci-devices,accelerators,physical-network,extra-hardware,raid-device,parse-lldp,local-link-connection
update_pxe_enabled = true
pci_device_alias = {"vendor_id": "10de", "product_id": "1eb8", "name": "t4"}
pci_device_alias = {"vendor_id": "8086", "product_id": "1572", "name": "x710"}
physical_network_cidr_map = 192.0.2.0/24:front,2001:db8::/64:back
"#;

/// A report that ironic-python-agent has sent from a virtual machine, without its logs.
fn recorded() -> Value {
    serde_json::from_str(include_str!("report.json")).unwrap()
}

/// The report of `recorded`, extended with more hardware and with the data of more inspection
/// collectors.
fn server() -> Value {
    let mut report = recorded();
    let inventory = &mut report["inventory"];
    inventory["boot"]["pxe_interface"] = json!("01-52-54-00-00-00-01");
    inventory["cpu"]["flags"] = json!(["vmx", "aes", "pdpe1gb", "sse"]);
    inventory["disks"][0]["serial"] = json!("new");
    inventory["interfaces"].as_array_mut().unwrap().extend([
        json!({"name": "ib0", "mac_address": "52:54:00:00:00:02", "ipv6_address": "2001:db8::2", "client_id": "ff:00:02",
            "lldp": [[1, "04112233aabbcc"], [2, "03112233aabbcd"]]}),
        json!({"name": "eth2", "mac_address": "52:54:00:00:00:03", "lldp": [[1, "0501c0000201"], [7, "00"]]}),
        json!({"name": "lo", "mac_address": "00:00:00:00:00:00", "ipv4_address": "127.0.0.1"}),
        json!({"name": "tun0", "mac_address": "none"}),
    ]);
    report["lldp_raw"] = json!({"eth0": [
        [1, "04112233aabbcc"], [2, "0545746865726e6574312f3138"], [3, "0078"], [4, "7570"], [5, "73773031"], [6, "4f53"],
        [7, "07fe0014"], [8, "0501c000020f020000000000"], [8, "110220010db8000000000000000000000001020000000000"],
        [127, "0080c2010066"], [127, "0080c202020007"], [127, "0080c203006503776562"], [127, "0080c2030066026462"],
        [127, "0080c20402888e"], [127, "0080c2060058"], [127, "0080c2070100000009"], [127, "0080c203006509"],
        [127, "00120f01036c01001e"], [127, "00120f0405ea"], [127, "0012bb01002f04"], [0, ""],
    ]});
    report["pci_devices"] = json!([
        {"vendor_id": "10de", "product_id": "1eb8", "bus": "0000:3b:00.0"},
        {"vendor_id": "10de", "product_id": "1eb8", "bus": "0000:5e:00.0"},
        {"vendor_id": "8086", "product_id": "1572", "bus": "0000:18:00.0"},
        {"vendor_id": "8086", "product_id": "1eb8", "bus": "0000:00:00.0"},
    ]);
    report["data"] = json!([
        ["disk", "sda", "size", "480"],
        ["disk", "sda", "vendor", "ACME"],
        ["cpu", "logical", "number", 8],
        []
    ]);
    report
}

fn object(kind: Kind, body: &Value) -> Arc<Object> {
    let mut object = Object::new(kind, Uuid::nil(), WallMs(0));
    object.body = Json::from_map(body.as_object().unwrap()).into();
    Arc::new(object)
}

/// Returns baton's result for a case, in the format that `hooks.py` prints.
fn inspect(case: &Value) -> Value {
    let converted = from_ironic(&[case["config"].as_str().unwrap().into()]).unwrap();
    assert_eq!(converted.left, 0, "{}", converted.toml);
    let config = Config::parse("", &converted.toml, &Environment::default()).unwrap();
    let new_port = || json!({"pxe_enabled": true, "extra": {}, "physical_network": null, "local_link_connection": {}});
    let mut objects = vec![object(
        Kind::Inventory,
        &json!({"inventory": case["former"]}),
    )];
    let mut ports = Map::new();
    for mac in case["ports"].as_array().unwrap() {
        objects.push(object(Kind::Port, &json!({ "address": mac })));
        ports.insert(mac.as_str().unwrap().to_owned(), new_port());
    }
    let mut report = case["report"].as_object().unwrap().clone();
    let evidence = InspectionInput {
        options: &config.inspector.options(),
        enabled: &config.enabled(),
        objects: &objects,
        found: &Inventory::from_agent(&report.remove("inventory").unwrap()).unwrap(),
        collected: &report.into(),
    };
    let node = NodeRecord::new(NodeId(Uuid::nil()), "ipmi".into(), WallMs(0));
    let Ok(found) = Inspected::of(&node, evidence, false) else {
        return Value::Null;
    };
    for port in found.ports {
        ports.entry(port.mac).or_insert_with(new_port)["local_link_connection"] =
            port.link.to_map().into();
    }
    for edit in found.port_edits {
        match edit.fields {
            Some(fields) => ports[&*edit.mac]
                .as_object_mut()
                .unwrap()
                .extend(fields.to_map()),
            None => drop(ports.remove(&*edit.mac)),
        }
    }
    json!({"properties": found.properties, "plugin_data": found.inventory.to_map()["plugin_data"], "ports": ports})
}

/// Removes the expected differences between the results of baton and Ironic: the order of
/// capabilities, the property `vendor` that baton sets, and the copy of `local_gb` that Ironic puts
/// in `plugin_data`.
fn comparable(mut result: Value) -> Value {
    if let Some(all) = result["properties"]["capabilities"].as_str() {
        let mut all: Vec<_> = all.split(',').collect();
        all.sort_unstable();
        result["properties"]["capabilities"] = json!(all);
        result["properties"]["vendor"] = Value::Null;
        result["plugin_data"]["local_gb"] = Value::Null;
    }
    result
}

#[test]
#[ignore = "needs programs"]
fn results_are_those_of_ironics_hooks() {
    let folder = tempfile::tempdir().unwrap();
    let mut failed = recorded();
    failed["error"] = json!("collector lldp failed");
    let mut cases = Vec::new();
    for add in ["all", "active", "pxe", "disabled"] {
        for (keep, strict, disk) in [
            ("all", false, "old"),
            ("present", true, "old"),
            ("added", false, "new"),
        ] {
            let config = folder.path().join(format!("{add}-{keep}.conf"));
            let text = format!(
                "{CONFIG}add_ports = {add}\nkeep_ports = {keep}\nextra_hardware_strict = {strict}\n"
            );
            std::fs::write(&config, text).unwrap();
            cases.extend([recorded(), server(), failed.clone()].map(|report| {
                json!({
                    "config": config, "report": report, "former": {"disks": [{"serial": disk}]},
                    "ports": ["52:54:00:00:00:02", "52:54:00:00:00:99"],
                })
            }));
        }
    }
    let file = folder.path().join("cases.json");
    std::fs::write(&file, json!(cases).to_string()).unwrap();
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let ended = Command::new(root.join(".venv/bin/python"))
        .args([root.join("tests/it/scripts/inspection_hooks.py"), file])
        .output()
        .expect("Ironic is missing: run scripts/setup");
    assert!(
        ended.status.success(),
        "{}",
        String::from_utf8_lossy(&ended.stderr)
    );
    let results: Vec<Value> = serde_json::from_slice(&ended.stdout).unwrap();
    assert_eq!(results.iter().filter(|one| one.is_object()).count(), 24);
    for (case, ironic) in cases.iter().zip(results) {
        let (baton, ironic) = (comparable(inspect(case)), comparable(ironic));
        for part in ["properties", "ports", "plugin_data"] {
            assert_eq!(
                baton[part].to_string(),
                ironic[part].to_string(),
                "{}",
                case["config"]
            );
        }
    }
}
