//! Copies of the functions that the frozen rules need, as they were at feature level 9. Do not
//! change them with their originals.

use crate::disks::Disk;
use crate::hardware::{BootInterface, DeployInterface, StorageInterface};
use crate::json::{Json, member};
use crate::node::record::NodeRecord;
use serde_json::{Map, Value};

/// Root device hints, or an entry of `skip_block_devices`.
type Hints = Map<String, Value>;

/// Whether both can be one disk at different boots.
pub(super) fn is_same(disk: &Disk, other: &Disk) -> bool {
    (&disk.serial, disk.size) == (&other.serial, other.size)
        && (!disk.serial.is_empty() || disk.model == other.model)
        && (disk.wwn.len() != other.wwn.len() || disk.wwn.eq_ignore_ascii_case(&other.wwn))
}

/// Counts those of `others` that can be `disk`.
pub(super) fn count_alike<'a>(disk: &Disk, others: impl IntoIterator<Item = &'a Disk>) -> usize {
    let others = others.into_iter();
    others.filter(|other| is_same(other, disk)).count()
}

/// Returns those of `disks` that `others` lacks. Disks can look the same, so each counts once.
pub(super) fn difference(disks: &[Disk], others: &[Disk]) -> Vec<Disk> {
    let mut rest = disks.to_vec();
    for other in others {
        if let Some(position) = rest.iter().position(|disk| is_same(disk, other)) {
            rest.remove(position);
        }
    }
    rest
}

pub(super) fn is_array(disk: &Disk) -> bool {
    disk.name.starts_with("/dev/md")
}

/// Returns the root device hints that the agent gets; empty if there are none.
pub(super) fn root_device_hints(node: &NodeRecord) -> Hints {
    let places = [node.instance_info.summary_map(), node.properties.to_map()];
    let mut all = (places.iter()).filter_map(|fields| fields.get("root_device")?.as_object());
    let found = all.find(|hints| !hints.is_empty());
    found.cloned().unwrap_or_default()
}

/// Returns the entries of `skip_block_devices`.
pub(super) fn skip_hints(node: &NodeRecord) -> Vec<Hints> {
    let text = member(node.properties.text(), "skip_block_devices");
    let Some(Ok(Value::Array(all))) = text.map(str::parse) else {
        return Vec::new();
    };
    all.iter().filter_map(Value::as_object).cloned().collect()
}

/// Returns the hints in `physical_disks` of all software volumes.
pub(super) fn named_members(raid_config: &Json) -> Vec<Value> {
    let config = Value::Object(raid_config.to_map());
    let volumes = config["logical_disks"].as_array().into_iter().flatten();
    let software = volumes.filter(|volume| volume["controller"] == "software");
    let members = software.filter_map(|volume| volume["physical_disks"].as_array());
    members.flatten().cloned().collect()
}

/// Returns `interface.step`.
pub(super) fn step_name(step: &Value) -> String {
    let name = step["step"].as_str().unwrap_or_default();
    match step["interface"].as_str().unwrap_or_default() {
        "" => name.to_owned(),
        interface => format!("{interface}.{name}"),
    }
}

/// Whether the node's deploy step installs a system.
pub(super) fn installs_system(node: &NodeRecord) -> bool {
    let name = step_name(&node.deploy_step.to_map().into());
    ["deploy.write_image", "deploy.execute_bootc_install"].contains(&name.as_str())
}

/// Whether an image follows the present or the last cleaning.
pub(super) fn expects_image(node: &NodeRecord) -> bool {
    member(node.driver_internal_info.text(), "baton_next_image").is_some()
}

/// Whether the storage interface gives the instance volumes.
pub(super) const fn has_volumes(node: &NodeRecord) -> bool {
    matches!(
        node.interfaces.storage,
        StorageInterface::Cinder | StorageInterface::External
    )
}

/// Whether the instance runs from a ramdisk, an ISO image or a volume.
pub(super) fn is_live(node: &NodeRecord) -> bool {
    use BootInterface::{Http, HttpIpxe, Ipxe, Pxe};
    match node.interfaces.deploy {
        DeployInterface::Ramdisk => true,
        DeployInterface::Direct | DeployInterface::Autodetect => {
            has_volumes(node)
                && matches!(node.interfaces.boot, Ipxe | HttpIpxe | Pxe | Http)
                && !(node.instance_info.summary_map()).contains_key("image_source")
        }
        _ => false,
    }
}
