//! Snapshots ("views") of the simulated machines' nodes, read from the cluster members many times a
//! second. An API read always reflects the last acknowledged write. So the reads right before and
//! after an event show what state the node can have had at that event.

use super::history::Ms;
use serde_json::Value;

/// The path that lists all nodes in detail.
pub(super) const ALL: &str = "/v1/nodes/detail?limit=1000&include_children=true";

/// The path that lists all nodes with only the fields of a [`View`].
pub(super) const WATCHED: &str = "/v1/nodes?limit=1000&include_children=true\
    &fields=name,conductor,reservation,power_state,target_power_state,last_error";

/// The state of one node in one API response.
#[derive(Clone, Debug)]
pub(super) struct View {
    pub(super) machine: usize,
    /// When the request was sent, and when the response arrived.
    pub(super) start: Ms,
    pub(super) end: Ms,
    pub(super) owner: Option<usize>,
    /// The member that holds the lock.
    pub(super) holder: Option<usize>,
    /// The recorded power state.
    pub(super) power: Option<bool>,
    pub(super) has_error: bool,
    pub(super) is_busy: bool,
}

pub(super) fn member(host: &Value) -> Option<usize> {
    host.as_str()?.strip_prefix('c')?.parse().ok()
}

/// Returns the machine number in a node name such as `m3`.
pub(super) fn machine_of(node: &str) -> Option<usize> {
    node.strip_prefix('m')?.parse().ok()
}

/// Extracts the views of the machines' nodes from a list response.
pub(super) fn of(list: &Value, start: Ms, end: Ms) -> Vec<View> {
    let nodes = list["nodes"].as_array().into_iter().flatten();
    let view = |node: &Value| {
        Some(View {
            machine: machine_of(node["name"].as_str()?)?,
            start,
            end,
            owner: member(&node["conductor"]),
            holder: member(&node["reservation"]),
            power: match node["power_state"].as_str() {
                Some("power on") => Some(true),
                Some("power off") => Some(false),
                _ => None,
            },
            has_error: !node["last_error"].is_null(),
            is_busy: !node["reservation"].is_null() || !node["target_power_state"].is_null(),
        })
    };
    nodes.filter_map(view).collect()
}
