//! Keeps the software RAID of a machine whose deployment has not cleaned its disks.

use baton_model::disks::{APPLY_RAID, ROOT_VOLUME, arrays};
use baton_model::json::Json;
use baton_model::node::steps::name;
use serde_json::Value;

/// Returns the steps of a deployment, of which `done` have ended, after the agent has shown its
/// `inventory`. The RAID step would delete every array, so a deployment to an existing root volume
/// runs it only if the machine has none left.
pub(in crate::work) fn without_raid_step(
    mut steps: Vec<Value>,
    done: usize,
    inventory: &Json,
) -> Vec<Value> {
    let inventory = Value::Object(inventory.to_map());
    let may_have_arrays = !inventory["disks"].is_array() || arrays(&inventory).next().is_some();
    if may_have_arrays && steps.iter().any(|step| step["args"][ROOT_VOLUME] == true) {
        let rest = steps.split_off(done.min(steps.len()));
        steps.extend(rest.into_iter().filter(|step| name(step) != APPLY_RAID));
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_raid_step_of_a_reinstallation_runs_only_without_any_array() {
        let raid = json!({"interface": "raid", "step": "apply_configuration"});
        for (keeps_root, done, inventory, runs) in [
            (true, 0, r#"{"disks": [{"name": "/dev/md127"}]}"#, false),
            (true, 0, "{}", false),
            (true, 0, r#"{"disks": [{"name": "/dev/sda"}]}"#, true),
            (true, 1, r#"{"disks": [{"name": "/dev/md0"}]}"#, true),
            (false, 0, r#"{"disks": [{"name": "/dev/md127"}]}"#, true),
        ] {
            let write = json!({"step": "write_image", "args": {ROOT_VOLUME: keeps_root}});
            let found = Json::parse(inventory).unwrap();
            let steps = without_raid_step(vec![raid.clone(), write], done, &found);
            assert_eq!(steps.contains(&raid), runs, "{inventory}");
        }
    }
}
