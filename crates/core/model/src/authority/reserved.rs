//! Finds the *reserved* values in a change: values that only operators may set. They name things
//! that belong to no project, such as a VLAN, so no OpenStack service can check whether a project
//! may use them.

use super::authors::NETWORK_KEYS;
use crate::endpoint::MachineKey;
use crate::hardware::bmc_target;
use crate::ids::glance_id;
use crate::node::record::NodeRecord;
use crate::object::{Kind, Object, runbook};
use crate::state::ClusterState;
use serde_json::Value;

/// Why a value is reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// It names a switch port or a VLAN.
    Switch,
    /// It names a file or TCP port on the conductor's host, or a URL that the conductor fetches and
    /// passes to the machine unchanged.
    Conductor,
    /// It names a Nova instance. Nova is told about the machine's power changes for that instance.
    Instance,
    /// It names the BMC or a MAC address of another project's machine.
    Machine,
}

/// A reserved value that a change sets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reserved {
    /// The path of the value in the record, or a description of the value.
    pub path: String,
    /// Why it is reserved.
    pub reason: Reason,
}

impl Reserved {
    fn new(path: impl Into<String>, reason: Reason) -> Self {
        let path = path.into();
        Self { path, reason }
    }
}

/// Keys of `driver_info` that name files which the conductor fetches for the machine.
pub(super) const BOOT_FILE_KEYS: [&str; 6] = [
    "deploy_kernel",
    "deploy_ramdisk",
    "deploy_iso",
    "rescue_kernel",
    "rescue_ramdisk",
    "rescue_iso",
];

fn driver_info_reason(key: &str, value: &Value) -> Option<Reason> {
    let text = value.as_str().unwrap_or_default().trim();
    if value.is_null() || value == "" {
        None
    } else if key == "idle_network" || NETWORK_KEYS.contains(&key) && text.contains('/') {
        // A network value that specifies VLANs for a switch port always contains a slash. Such a
        // value is reserved regardless of the node's `network_interface`, because that interface
        // could be changed after this check.
        Some(Reason::Switch)
    } else {
        let is_fetched = BOOT_FILE_KEYS.contains(&key) && glance_id(text).is_none();
        (is_fetched || key == "ipmi_terminal_port").then_some(Reason::Conductor)
    }
}

fn in_driver_info(old: &NodeRecord, new: &NodeRecord) -> Vec<Reserved> {
    let before = old.driver_info.to_map();
    let all = new.driver_info.to_map().into_iter();
    all.filter(|(key, value)| before.get(key) != Some(value))
        .filter_map(|(key, value)| {
            let reason = driver_info_reason(&key, &value)?;
            Some(Reserved::new(format!("driver_info/{key}"), reason))
        })
        .collect()
}

/// Whether a value is a `file:` URL.
fn is_file_url(value: &Value) -> bool {
    value.as_str().is_some_and(crate::url::is_file_url)
}

fn machine(node: &NodeRecord) -> Option<MachineKey> {
    MachineKey::of(node.id, &bmc_target(node).ok()?)
}

/// Returns the reserved values that `project` sets in a node.
pub(super) fn in_node(
    state: &ClusterState,
    old: Option<&NodeRecord>,
    new: &NodeRecord,
    project: &str,
) -> Vec<Reserved> {
    let blank = NodeRecord::default();
    let old = old.unwrap_or(&blank);
    let mut found = in_driver_info(old, new);
    let [before, image] =
        [old, new].map(|node| node.instance_info.summary_map().remove("image_source"));
    if image != before && image.as_ref().is_some_and(is_file_url) {
        found.push(Reserved::new(
            "instance_info/image_source",
            Reason::Conductor,
        ));
    }
    if new.instance_uuid.is_some() && new.instance_uuid != old.instance_uuid {
        found.push(Reserved::new("instance_uuid", Reason::Instance));
    }
    // If two nodes name the same BMC, the older node controls the machine. So a project could take
    // over another project's machine by pointing an older node at its BMC.
    let other = machine(new)
        .filter(|key| machine(old) != Some(*key))
        .and_then(|key| state.rival(key, new.id));
    if other.is_some_and(|other| other.owner.as_deref() != Some(project)) {
        found.push(Reserved::new("driver_info", Reason::Machine));
    }
    found
}

/// Returns a reserved value in the arguments of `steps`, if any.
///
/// The conductor fetches a firmware URL and sends the content to the BMC. The project that owns the
/// node chooses the BMC's address. By naming its own server, the project could read any URL that
/// the conductor can reach. The project must therefore prove with a checksum that it already knows
/// the content.
#[must_use]
pub fn in_steps(steps: &[Value]) -> Option<Reserved> {
    let lists = steps
        .iter()
        .flat_map(|step| ["settings", "firmware_images"].map(|key| &step["args"][key]));
    let mut files = lists.filter_map(Value::as_array).flatten();
    files
        .any(|file| {
            is_file_url(&file["url"]) || file["url"].is_string() && !file["checksum"].is_string()
        })
        .then(|| {
            Reserved::new(
                "a firmware url with file:// or without a checksum",
                Reason::Conductor,
            )
        })
}

/// Returns the reserved values that a project sets in an object.
pub(super) fn in_object(state: &ClusterState, old: Option<&Object>, new: &Object) -> Vec<Reserved> {
    match new.kind {
        Kind::Port => in_port(state, old, new, Kind::Portgroup),
        Kind::Portgroup => in_port(state, old, new, Kind::Port),
        Kind::Runbook => {
            let steps = runbook::steps(new);
            let is_changed = old.is_none_or(|old| runbook::steps(old) != steps);
            Vec::from_iter(in_steps(&steps).filter(|_| is_changed))
        }
        _ => Vec::new(),
    }
}

/// Returns the reserved values set in a port or port group. `other_kind` is `Portgroup` if `new` is
/// a port, and `Port` if `new` is a port group.
fn in_port(
    state: &ClusterState,
    old: Option<&Object>,
    new: &Object,
    other_kind: Kind,
) -> Vec<Reserved> {
    let is_moved = old.is_some_and(|old| old.node != new.node);
    let before = Value::Object(old.map(|old| old.fields()).unwrap_or_default());
    let after = Value::Object(new.fields());
    let mut found = Vec::new();
    // Removing a switch port from the record is reserved too, because that switch port would then
    // stay in its current VLAN.
    let links = [&before, &after].map(|body| &body["local_link_connection"]);
    if (is_moved || links[0] != links[1]) && links.iter().any(|link| !link["port_id"].is_null()) {
        found.push(Reserved::new("local_link_connection", Reason::Switch));
    }
    let [had, vlans] = [&before, &after].map(|body| &body["extra"]["switchport"]);
    if new.kind == Kind::Port && (is_moved || had != vlans) && !vlans.is_null() {
        found.push(Reserved::new("extra/switchport", Reason::Switch));
    }
    // No two ports have the same MAC address, and no two port groups, but a port and a port group
    // can. So check whether an object of `other_kind` has the address on another node.
    let address = after["address"].as_str();
    let address = address.filter(|_| is_moved || before["address"] != after["address"]);
    let holder = address.and_then(|address| state.objects().by_address(other_kind, address));
    if holder.is_some_and(|holder| holder.node != new.node) {
        found.push(Reserved::new("address", Reason::Machine));
    }
    found
}
