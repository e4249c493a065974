//! The inspection hooks (Ironic's processing steps for inspection data), except those for NICs.

use super::options::{Device, Hook, InspectionOptions};
use crate::node::capabilities::set_capability;
use crate::object::{Kind, Object};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Fields = Map<String, Value>;

/// The maximum number of accelerators in the `properties` of a node. There is a limit because many
/// API responses include `properties`. The largest machines have 16 accelerators, each of which can
/// appear as 8 devices.
const ACCELERATORS_MAX: usize = 128;

/// The accelerators that Ironic knows without configuration, by their device id.
const NVIDIA_GPUS: [(&str, &str); 6] = [
    ("1eb8", "Tesla T4"),
    ("1df6", "GV100GL"),
    ("2236", "A10"),
    ("2235", "A40"),
    ("26b9", "L40S"),
    ("26ba", "L20"),
];

/// Runs the configured hooks. `objects` contains the previous inventory. The error is suitable for
/// `last_error`.
pub(crate) fn run(
    options: &InspectionOptions,
    objects: &[Arc<Object>],
    inventory: &Value,
    plugin_data: &mut Fields,
    properties: &mut Fields,
) -> Result<(), String> {
    for hook in &options.hooks {
        // The deploy agent reports PCI devices through a collector, whose data is in `plugin_data`.
        // A BMC reports them in the inventory.
        let devices = items(
            plugin_data
                .get("pci_devices")
                .unwrap_or(&inventory["pci_devices"]),
        );
        match hook {
            Hook::RamdiskError => agent_error(plugin_data).map_or(Ok(()), Err)?,
            Hook::CpuCapabilities => {
                for (flag, name) in &options.cpu_capabilities {
                    if items(&inventory["cpu"]["flags"])
                        .iter()
                        .any(|has| has == flag)
                    {
                        set_capability(properties, name, Some("true"));
                    }
                }
            }
            Hook::PciDevices => count_devices(&options.pci_aliases, devices, properties),
            Hook::Accelerators if !devices.is_empty() => {
                let found = accelerators(&options.accelerators, devices);
                properties.insert("accelerators".to_owned(), found);
            }
            Hook::ExtraHardware => extra_hardware(options.extra_hardware_strict, plugin_data),
            Hook::RaidDevice => {
                if let Some(serial) = new_disk(objects, inventory) {
                    properties
                        .entry("root_device")
                        .or_insert(json!({ "serial": serial }));
                }
            }
            _ => {}
        }
    }
    Ok(())
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Whether a PCI device has the vendor id and the device id of `kind`. `key` names the field of
/// `kind` that holds the device id. Case and a `0x` prefix are ignored, because Linux writes `10de`
/// and Redfish `0x10DE`.
fn is_of(device: &Value, kind: &Device, key: &str) -> bool {
    let is_same = |found: &Value, wanted: Option<&String>| {
        let both = found.as_str().zip(wanted);
        both.is_some_and(|(found, wanted)| {
            found.trim_start_matches("0x").eq_ignore_ascii_case(wanted)
        })
    };
    is_same(&device["vendor_id"], kind.get("vendor_id"))
        && is_same(&device["product_id"], kind.get(key))
}

fn count_devices(aliases: &[Device], devices: &[Value], properties: &mut Fields) {
    let mut counts = BTreeMap::<&str, u32>::new();
    for device in devices {
        let alias = aliases
            .iter()
            .rfind(|alias| is_of(device, alias, "product_id"));
        if let Some(name) = alias.and_then(|alias| alias.get("name")) {
            *counts.entry(name).or_default() += 1;
        }
    }
    for (name, count) in counts {
        set_capability(properties, name, Some(&count.to_string()));
    }
}

fn accelerators(configured: &[Device], devices: &[Value]) -> Value {
    let built_in = NVIDIA_GPUS.map(|(id, name)| {
        let name = format!("NVIDIA Corporation {name}");
        let fields = [
            ("vendor_id", "10de"),
            ("device_id", id),
            ("type", "GPU"),
            ("device_info", &name),
        ];
        Device::from(fields.map(|(key, value)| (key.to_owned(), value.to_owned())))
    });
    let found = devices.iter().filter_map(|device| {
        let mut kinds = configured.iter().chain(&built_in);
        let mut found = json!(kinds.find(|kind| is_of(device, kind, "device_id"))?);
        // A PCI address looks like `0000:3b:00.0`; a text of more than 16 bytes is dropped.
        found["pci_address"] = json!(device["bus"].as_str().filter(|bus| bus.len() <= 16));
        Some(found)
    });
    found.take(ACCELERATORS_MAX).collect()
}

/// Turns rows such as `["disk", "sda", "size", "480"]` in `data` into a tree in `extra`.
fn extra_hardware(is_strict: bool, plugin_data: &mut Fields) {
    let is_row = |row: &Value| {
        row.as_array()
            .is_some_and(|row| !is_strict || row.len() == 4)
    };
    let rows = plugin_data.get("data").and_then(Value::as_array);
    let Some(rows) = rows.filter(|rows| rows.iter().all(is_row)) else {
        if is_strict {
            plugin_data.remove("data");
        }
        return;
    };
    let mut tree = json!({});
    for row in rows {
        if let [
            Value::String(class),
            Value::String(part),
            Value::String(key),
            value,
            ..,
        ] = items(row)
        {
            let number = value
                .as_str()
                .and_then(|text| text.trim().parse::<i64>().ok());
            tree[class][part][key] = number.map_or_else(|| value.clone(), Value::from);
        }
    }
    plugin_data.remove("data");
    plugin_data.insert("extra".to_owned(), tree);
}

/// Returns the serial number of the new disk, if exactly one was added since the previous
/// inspection.
fn new_disk<'a>(objects: &[Arc<Object>], inventory: &'a Value) -> Option<&'a str> {
    fn serials(inventory: &Value) -> BTreeSet<&str> {
        let serials = items(&inventory["disks"])
            .iter()
            .filter_map(|disk| disk["serial"].as_str());
        // Ignore implausible serial numbers: SCSI stores the length in one byte, so 255 is the
        // maximum.
        serials
            .filter(|serial| (1..=255).contains(&serial.len()))
            .collect()
    }
    let former = objects
        .iter()
        .find(|object| object.kind == Kind::Inventory)?;
    // A damaged inventory counts as none, so that an inspection can replace it.
    let former = former.load_body().ok()?.to_map();
    let former = serials(former.get("inventory")?);
    let mut new = serials(inventory)
        .into_iter()
        .filter(|serial| !former.contains(*serial));
    let first = new.next()?;
    new.next().is_none().then_some(first)
}

/// Returns the error that the agent reported in its collector data, as a text for `last_error`.
pub fn agent_error(collected: &Map<String, Value>) -> Option<String> {
    let error = collected
        .get("error")?
        .as_str()?
        .replace(char::is_control, " ");
    (!error.is_empty()).then(|| format!("the deploy agent reported an error: {error:.2000}"))
}
