//! A reinstallation that writes only the disk of the former system (ADR 77).

use super::finding::Finding;
use baton_model::node::record::NodeRecord;
use baton_model::object::Kind;
use baton_model::state::ClusterState;
use serde_json::Value;

pub(super) const EFFECT: &str = "the image overwrites the disk of the present system; no cleaning runs, so the other disks keep their data";

/// The steps of the interface `deploy` that every deployment has.
const USUAL_STEPS: [&str; 6] = [
    "deploy",
    "write_image",
    "prepare_instance_boot",
    "tear_down_agent",
    "switch_to_tenant_network",
    "boot_instance",
];

/// Refuses a node whose deploy template would erase disks or create RAID volumes anew, and warns of
/// any other step of the agent.
pub(super) fn findings(state: &ClusterState, node: &NodeRecord) -> Vec<Finding> {
    let traits = node.instance_info.summary_map().remove("traits");
    let names = traits.iter().filter_map(Value::as_array).flatten();
    let of_template = |name: &str| {
        let template = state.objects().by_name(Kind::DeployTemplate, name)?;
        let steps = template.fields().remove("steps")?;
        let runs = |is_wanted: fn(&str, &str) -> bool| {
            let mut steps = steps.as_array().into_iter().flatten();
            steps.any(|step| {
                let [interface, name] =
                    ["interface", "step"].map(|key| step[key].as_str().unwrap_or_default());
                step["priority"] != 0 && is_wanted(interface, name)
            })
        };
        let finding = if runs(|interface, step| {
            interface == "raid" || step.starts_with("erase_devices")
        }) {
            Finding::certain(
                "a deploy template would erase its disks or replace its RAID volumes; remove this trait from instance_info",
            )
        } else if runs(|interface, step| interface == "deploy" && !USUAL_STEPS.contains(&step)) {
            Finding::doubt("a deploy template has a step that may write to the data disks")
        } else {
            return None;
        };
        Some(finding.with(name))
    };
    names
        .filter_map(Value::as_str)
        .filter_map(of_template)
        .collect()
}
