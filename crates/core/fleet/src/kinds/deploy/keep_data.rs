//! A reinstallation that writes only the disk of the former system (ADR 77).

use super::finding::Finding;
use baton_model::disks::SAME_DISK;
use baton_model::node::record::NodeRecord;
use baton_model::object::Kind;
use baton_model::state::ClusterState;
use serde_json::{Value, json};

/// The key of `instance_info` that marks such a reinstallation. If it fails, a plain deployment
/// must not take it up, because that could choose another disk.
pub(super) const MARKER: &str = "baton_keeps_data";

pub(super) const EFFECT: &str = "the image overwrites the disk of the present system; no cleaning runs, so the other disks keep their data";

/// Returns `deploy_steps` for the provision request. The priority is the step's usual one.
pub(super) fn steps() -> Value {
    json!([{"interface": "deploy", "step": "write_image", "priority": 80, "args": {SAME_DISK: true}}])
}

/// Refuses a node whose deploy template would create RAID volumes anew.
pub(super) fn finding(state: &ClusterState, node: &NodeRecord) -> Option<Finding> {
    let traits = node.instance_info.summary_map().remove("traits")?;
    let has_raid_step = |name: &&str| {
        let template = state.objects().by_name(Kind::DeployTemplate, name);
        let steps = template.and_then(|one| one.fields().remove("steps"));
        let mut steps = steps.iter().filter_map(Value::as_array).flatten();
        steps.any(|step| step["interface"] == "raid" && step["priority"] != 0)
    };
    let mut names = traits.as_array()?.iter().filter_map(Value::as_str);
    let cause =
        "a deploy template would replace its RAID volumes; remove this trait from instance_info";
    Some(Finding::certain(cause).with(names.find(has_raid_step)?))
}
