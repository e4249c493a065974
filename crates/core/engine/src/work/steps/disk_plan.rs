//! Fits the steps of a flow to the disks that its agent has found (ADR 77). The conductor asks
//! [`DiskPlan`] again before each step that it sends to the agent.

use super::catalog::is_agent_defined;
use baton_model::command::NodeChange;
use baton_model::disks::{
    APPLY_RAID, CREATE_RAID, DELETE_RAID, DiskPlan, NEXT_IMAGE, ROOT_VOLUME, Target, Work,
};
use baton_model::disks::{
    arrays, has_room_for_root_volume, has_skipped_disks, is_software_raid, replacement_disk,
    skipped_arrays, without_kept_members,
};
use baton_model::json::Json;
use baton_model::machine::{AgentSteps, Flow};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{IN_BAND, Progress, RAID_TARGET, name};
use serde_json::Value;

/// Notes in `node` whether an image follows the cleaning that a request with these `arguments`
/// begins, and returns the change that stores this.
pub(in crate::work) fn note_next_image(
    node: &mut NodeRecord,
    arguments: &Json,
) -> Option<NodeChange> {
    let mut info = node.driver_internal_info.to_map();
    match arguments.to_map().remove(NEXT_IMAGE) {
        Some(Value::Bool(false)) => drop(info.insert(NEXT_IMAGE.to_owned(), false.into())),
        Some(bytes) => drop(info.insert(NEXT_IMAGE.to_owned(), bytes.as_u64().into())),
        None => drop(info.remove(NEXT_IMAGE)?),
    }
    node.driver_internal_info = Json::from_map(&info);
    Some(NodeChange::InternalInfo(node.driver_internal_info.clone()))
}

/// Fits the `steps` of a flow to what the agent has `found`, and returns the changes that record
/// the kept disks, and the replacement of the system's disk.
///
/// # Errors
/// Why no step may run.
pub(in crate::work) fn fit(
    node: &NodeRecord,
    flow: Flow,
    progress: &mut Progress,
    steps: &mut Vec<Value>,
    found: &AgentSteps,
) -> Result<Vec<NodeChange>, String> {
    let (mut node, mut changes) = (node.clone(), Vec::new());
    if let Some(remote) = &found.remote_disks
        && **remote != *node.remote_disks()
    {
        node.set_remote_disks(remote.clone());
        changes.push(NodeChange::RemoteDisks(remote.clone()));
    }
    let done = progress.index().unwrap_or_default().min(steps.len());
    let inventory = Value::Object(found.inventory.to_map());
    *steps = sparing_arrays(&node, std::mem::take(steps), done, &inventory);
    // Later, the known disks are those of this boot, and no disk is new any more.
    if flow == Flow::Deploy
        && Work::of_steps(&node, &Vec::from_iter(steps.iter()), done).target == Target::Usual
        && let Some(disk) = replacement_disk(&node, &inventory)
    {
        changes.push(NodeChange::SystemDisk(Some(Box::new(disk))));
    }

    // A site's own RAID steps can be for a controller, which has no remote disks.
    let has_controller = found.has_own_raid_steps
        && !is_software_raid(&node.target_raid_config)
        && !is_software_raid(&node.raid_config);
    let kept = (node.describe_kept_disks()).filter(|_| node.kept_disks().next().is_some());
    if (kept.is_some() || has_skipped_disks(&node, &inventory)) && !has_controller {
        let is_automated = flow == Flow::Clean && !progress.is_explicit(&node);
        let which = kept.as_deref().unwrap_or("see skip_block_devices");
        for step in steps.split_off(done) {
            let step = match is_agent_defined(&node, flow, &step) {
                true => without_kept_disks(&node, step, &inventory, is_automated),
                false => Ok(Some(step)),
            };
            steps.extend(step.map_err(|cause| format!("{cause}; {which}"))?);
        }
    }
    if let Some(kept) = kept {
        let text = format!("No step writes to disks that another machine may use; {kept}.");
        changes.push(NodeChange::Warning(text.into()));
    }
    if let Some(bytes) = progress.info().remove(NEXT_IMAGE)
        && flow == Flow::Clean
        && bytes != false
    {
        check_next_image(&node, steps, &inventory, bytes.as_u64())?;
    }
    Ok(changes)
}

fn may_have_arrays(inventory: &Value) -> bool {
    !inventory["disks"].is_array() || arrays(inventory).next().is_some()
}

/// Stops a cleaning before it erases a system for an image that cannot be written.
fn check_next_image(
    node: &NodeRecord,
    steps: &[Value],
    inventory: &Value,
    needed_bytes: Option<u64>,
) -> Result<(), String> {
    // The steps around an erasure bring no new volume, unless they create one that is gone.
    let changes_volumes = |step: &Value| {
        let adds_none =
            step[IN_BAND] == true && (name(step) == DELETE_RAID || may_have_arrays(inventory));
        step["interface"] == "raid" && !adds_none
    };
    if steps.iter().any(changes_volumes) || node.owes_strict_erasure() {
        return Ok(());
    }
    let work = Work::before_image(needed_bytes);
    let plan = DiskPlan::new(node, work, inventory, &Value::Null);
    plan.stop.map_or(Ok(()), |stop| {
        Err(format!(
            "nothing was erased, because {stop}. Then deploy again. Or take the former system back \
             with `baton adopt NAME` and `baton power reboot NAME`"
        ))
    })
}

/// Returns why the agent must delete no software RAID, although the machine may have one. Its
/// deletion wipes the members of every array that it can reach.
fn why_arrays_stay(node: &NodeRecord, inventory: &Value) -> Option<String> {
    const WRITES_ALL: &str = "the deploy agent cannot delete a software RAID without writing to \
                              all disks, so unmap the remote ones first";
    if node.kept_disks().next().is_some() {
        return may_have_arrays(inventory).then(|| WRITES_ALL.to_owned());
    }
    let name = skipped_arrays(node, inventory).first()?["name"].as_str()?;
    Some(format!(
        "the deploy agent deletes all software RAID, and {name} may be on skipped disks. Name that array with `volume_name`"
    ))
}

/// Returns a step of the agent in a form that leaves the kept and the skipped disks alone; `None`
/// to leave it out. The agent's RAID steps ignore `skip_block_devices`.
fn without_kept_disks(
    node: &NodeRecord,
    mut step: Value,
    inventory: &Value,
    is_automated: bool,
) -> Result<Option<Value>, String> {
    let (name, has_remote) = (name(&step), node.kept_disks().next().is_some());
    let deletes =
        name == DELETE_RAID || name == APPLY_RAID && step["args"]["delete_existing"] != false;
    let is_optional = is_automated || step[IN_BAND] == true;
    match (name.as_str(), why_arrays_stay(node, inventory)) {
        (DELETE_RAID | CREATE_RAID, Some(_)) if is_optional => return Ok(None),
        (_, Some(cause)) if deletes => return Err(cause),
        (DELETE_RAID, None) if has_remote => return Ok(None),
        (CREATE_RAID, _) => {
            let target = step.get(RAID_TARGET).cloned();
            let target = target.unwrap_or_else(|| node.target_raid_config.to_map().into());
            step[RAID_TARGET] = without_kept_members(node, target, inventory)?;
        }
        (APPLY_RAID, _) if step["args"].is_object() => {
            let config = step["args"]["raid_config"].take();
            step["args"]["raid_config"] = without_kept_members(node, config, inventory)?;
            if has_remote {
                step["args"]["delete_existing"] = false.into();
            }
        }
        _ => {}
    }
    Ok(Some(step))
}

/// Returns the steps of a deployment, of which `done` have ended, after the agent has shown its
/// `inventory`. The RAID step would delete every array, so a deployment to an existing root volume
/// runs it only if that volume is gone, and then deletes no array that is left.
fn sparing_arrays(
    node: &NodeRecord,
    mut steps: Vec<Value>,
    done: usize,
    inventory: &Value,
) -> Vec<Value> {
    if may_have_arrays(inventory) && steps.iter().any(|step| step["args"][ROOT_VOLUME] == true) {
        let creates = has_room_for_root_volume(node, inventory);
        for mut step in steps.split_off(done.min(steps.len())) {
            match name(&step) == APPLY_RAID {
                true if creates => step["args"]["delete_existing"] = false.into(),
                true => continue,
                false => {}
            }
            steps.push(step);
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_agents_raid_steps_leave_skipped_disks_alone() {
        let node = NodeRecord {
            properties: Json::parse(r#"{"skip_block_devices": [{"size": 900}]}"#).unwrap(),
            ..NodeRecord::default()
        };
        let config = json!({"logical_disks": [{"controller": "software"}]});
        let step = json!({"interface": "raid", "step": "apply_configuration", "args": {"raid_config": config}});
        for (array_gib, members) in [
            (99, Some(json!([{"serial": "A"}, {"serial": "B"}]))),
            (899, None),
        ] {
            let sizes = [
                ("A", 100),
                ("B", 100),
                ("C", 900),
                ("D", 900),
                ("md0", array_gib),
            ];
            let disks = sizes.map(|(name, gib): (_, u64)| {
                json!({"name": format!("/dev/{name}"), "serial": name, "size": gib << 30})
            });
            let fitted = without_kept_disks(&node, step.clone(), &json!({"disks": disks}), false);
            let fitted = fitted.ok().flatten().unwrap_or_default();
            let found = fitted.pointer("/args/raid_config/logical_disks/0/physical_disks");
            assert_eq!(found, members.as_ref());
        }
    }

    #[test]
    fn a_lost_root_volume_is_created_beside_an_array_on_other_disks() {
        let disks =
            ["A", "B", "C"].map(|one| json!({"name": format!("/dev/{one}"), "serial": one}));
        let mut inventory =
            json!({"disks": ([&disks[..], &[json!({"name": "/dev/md127"})]].concat())});
        baton_model::disks::add_lsblk(&mut inventory, r#"KNAME="md127" PKNAME="C""#);
        let raid = json!({"interface": "raid", "step": "apply_configuration", "args": {}});
        let write = json!({"step": "write_image", "args": {ROOT_VOLUME: true}});
        for (key, members, creates) in [
            ("serial", "AB", true),
            ("serial", "AC", false),
            ("serial", "", false),
            ("name", "AB", false),
        ] {
            let members = Vec::from_iter(members.chars().map(|one| json!({key: one})));
            let target = json!({"logical_disks": [{"physical_disks": members}]});
            let node = NodeRecord {
                target_raid_config: Json::parse(&target.to_string()).unwrap(),
                ..NodeRecord::default()
            };
            let steps = sparing_arrays(&node, vec![raid.clone(), write.clone()], 0, &inventory);
            assert_eq!(steps.len(), 1 + usize::from(creates), "{target}");
            assert_eq!(steps[0]["args"]["delete_existing"] == false, creates);
        }
    }

    #[test]
    fn the_raid_step_of_a_reinstallation_runs_only_without_a_root_volume() {
        let raid = json!({"interface": "raid", "step": "apply_configuration"});
        for (keeps_root, done, inventory, runs) in [
            (true, 0, r#"{"disks": [{"name": "/dev/md127"}]}"#, false),
            (true, 0, "{}", false),
            (true, 0, r#"{"disks": [{"name": "/dev/sda"}]}"#, true),
            (true, 1, r#"{"disks": [{"name": "/dev/md0"}]}"#, true),
            (false, 0, r#"{"disks": [{"name": "/dev/md127"}]}"#, true),
        ] {
            let write = json!({"step": "write_image", "args": {ROOT_VOLUME: keeps_root}});
            let found = serde_json::from_str(inventory).unwrap();
            let steps = sparing_arrays(
                &NodeRecord::default(),
                vec![raid.clone(), write],
                done,
                &found,
            );
            assert_eq!(steps.contains(&raid), runs, "{inventory}");
        }
    }
}
