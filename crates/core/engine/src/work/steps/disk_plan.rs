//! Fits the steps of a flow to the disks that its agent has found (ADR 77). The conductor makes a
//! [`baton_model::disks::DiskPlan`] before each step that it sends to the agent.

use super::catalog::is_agent_defined;
use super::{erasure, handover, with_offers};
use crate::work::NodeView;
use baton_model::command::NodeChange;
use baton_model::disks::keys::{self, NextImage, OnlyDisk};
use baton_model::disks::{APPLY_RAID, ArrayDeletion, CREATE_RAID, DELETE_RAID};
use baton_model::disks::{DiskInventory, MachineDisks, RaidConfig, RemoteUse, Target, Work};
use baton_model::json::Json;
use baton_model::level::Feature;
use baton_model::machine::{AgentSteps, BootMode, Flow};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{Progress, is_raid, name};
use serde_json::Value;

/// Notes in `node` whether an image follows the cleaning that a request with these `arguments`
/// begins, and returns the change that stores this.
pub(in crate::work) fn note_next_image(
    node: &mut NodeRecord,
    arguments: &Json,
) -> Option<NodeChange> {
    let mut info = node.driver_internal_info.to_map();
    let former = NextImage::take_from(&mut info);
    let next = NextImage::take_from(&mut arguments.to_map());
    next.inspect(|image| image.add_to(&mut info)).or(former)?;
    node.driver_internal_info = Json::from_map(&info);
    Some(NodeChange::InternalInfo(node.driver_internal_info.clone()))
}

/// Notes in `node` what the agent has `found`: which disks it has, and whether another holder's
/// data has to be erased. Returns the changes that store this.
///
/// # Errors
/// Why no step may run.
pub(in crate::work) fn note_boot(
    view: NodeView<'_>,
    node: &mut NodeRecord,
    flow: Flow,
    found: &AgentSteps,
) -> Result<Vec<NodeChange>, String> {
    let level = view.context.level;
    let is_first_list = handover::is_first_list(node, flow);
    if is_first_list && flow == Flow::Deploy {
        handover::check_added_disk(view, &found.inventory)?;
    }
    let mut changes = handover::note_local_disks(node, &found.inventory, level);
    let decide_remote = |node: &mut NodeRecord, is_handover| {
        let mut usage = RemoteUse::of(node, flow, is_handover);
        usage.takes_unnamed |= !Feature::UnnamedRemoteDisks.is_in(level);
        if let Some(remote) = found.remote_disks.clone() {
            node.set_remote_disks(remote.decide_kept(node, usage));
        }
    };
    if is_first_list {
        decide_remote(node, true);
        if let Some(begun) = handover::due(NodeView { node, ..view }, flow, found)? {
            node.begin_handover(begun);
            changes.push(NodeChange::Handover(begun));
        }
    }
    let is_handover = node.holders().handover.is_some();
    decide_remote(node, is_handover);
    if node.remote_disks() != view.node.remote_disks() {
        changes.push(NodeChange::RemoteDisks(node.remote_disks().into()));
    }
    Ok(changes)
}

/// Returns the steps of a flow whose agent has `found` these steps and disks, and the changes of
/// the node's record. `stored` is the node before [`note_boot`].
///
/// # Errors
/// Why no step may run.
pub(in crate::work) fn fit_steps(
    view: NodeView<'_>,
    stored: &NodeRecord,
    flow: Flow,
    progress: &mut Progress,
    found: &AgentSteps,
) -> Result<(Vec<Value>, Vec<NodeChange>), String> {
    let node = view.node;
    let disks = MachineDisks::of(node, &found.inventory);
    let priorities = handover::priorities(view);
    let mut steps = with_offers(node, progress, flow, &found.steps, &priorities);
    let mut changes = Vec::new();
    let has_handover = node.holders().handover.is_some();
    if flow == Flow::Deploy && has_handover && stored.holders().handover.is_none() {
        handover::add_to_deployment(&mut steps);
    }
    if flow == Flow::Clean || flow == Flow::Deploy && has_handover {
        steps = erasure::with_raid_steps(view, flow, steps, found, &disks);
    }
    match flow {
        Flow::Clean => changes.extend(erasure::count(node, &steps, found, &disks)),
        Flow::Deploy => changes.extend(erasure::remember(node, &found.inventory)),
        Flow::Service => {}
    }
    if handover::is_first_list(stored, flow) {
        changes.extend(handover::data_left(view, flow, &steps));
    }

    // A site's own RAID steps can be for a controller, which has no remote disks.
    let is_software = |config| RaidConfig::of(config).is_all_software();
    let has_controller = found.has_own_raid_steps
        && !is_software(&node.target_raid_config)
        && !is_software(&node.raid_config);
    let is_restricted = disks.restricts_raid_steps() && !has_controller;
    let is_automated = flow == Flow::Clean && !progress.is_explicit(node);
    let keeps_root = OnlyDisk::RootVolume.is_in_steps(&steps);
    let mirror_disks_max = keys::mirror_disks_max(&steps);
    let chooses_mirror = keys::chooses_mirror(&steps);
    let kept = (node.describe_kept_disks()).filter(|_| node.keeps_remote_disk());
    let done = progress.index().unwrap_or_default().min(steps.len());
    for mut step in steps.split_off(done) {
        if chooses_mirror && name(&step) == APPLY_RAID {
            step["args"]["raid_config"] = mirror(&disks, found)?.to_argument();
        }
        let mut runs = !keeps_root || spare_arrays(&mut step, &disks);
        if runs && is_restricted && is_agent_defined(node, flow, &step) {
            let which = kept.as_deref().unwrap_or("see skip_block_devices");
            runs = spare_kept_disks(node, &mut step, &disks, is_automated)
                .map_err(|cause| format!("{cause}; {which}"))?;
        }
        if let Some(disks_max) = mirror_disks_max.filter(|_| runs && name(&step) == APPLY_RAID) {
            disks.check_unnamed_mirror(disks_max)?;
        }
        steps.extend(runs.then_some(step));
    }
    // Later, the known disks are those of this boot, and no disk is new any more.
    if flow == Flow::Deploy
        && Work::of_steps(node, &steps, done).target == Target::Usual
        && let Some(disk) = disks.replacement_disk()
    {
        changes.push(NodeChange::SystemDisk(Some(Box::new(disk))));
    }
    if let Some(kept) = kept {
        let text = format!("No step writes to disks that another machine may use; {kept}.");
        changes.push(NodeChange::Warning(text.into()));
    }
    // Later boots check nothing, because the system is gone by then.
    if let Some(image) = NextImage::take_from(progress.info()) {
        NextImage::default().add_to(progress.info());
        if flow == Flow::Clean && !node.owes_strict_erasure() {
            let checked = check_next_image(node, &image, &steps, found);
            checked.map_err(|cause| NextImage::stop_message(node, &cause))?;
        }
    }
    Ok((steps, changes))
}

/// Returns the volume of `--mirror`, on the disks of this boot.
fn mirror(disks: &MachineDisks<'_>, found: &AgentSteps) -> Result<RaidConfig, String> {
    if found.boot_mode == Some(BootMode::Bios) {
        return Err("--mirror needs UEFI, and the machine has booted with a BIOS".to_owned());
    }
    disks.smallest_mirror().map(|(config, _)| config)
}

/// Stops a cleaning before it erases a system for an image that cannot be written.
fn check_next_image(
    node: &NodeRecord,
    image: &NextImage,
    steps: &[Value],
    found: &AgentSteps,
) -> Result<(), String> {
    // The deployment may take a remote disk that this cleaning keeps.
    let mut node = node.clone();
    if let Some(remote) = found.remote_disks.clone() {
        node.set_remote_disks(remote.decide_kept(&node, RemoteUse::DEPLOYMENT));
    }
    let disks = MachineDisks::of(&node, &found.inventory);
    // The steps around an erasure bring no new volume, unless they create one that is gone.
    let changes_volumes = |step: &Value| {
        let adds_none = name(step) == DELETE_RAID || found.inventory.may_have_array();
        is_raid(step) && !(keys::is_added(step) && adds_none)
    };
    if steps.iter().any(changes_volumes) {
        return Ok(());
    } else if image.has_mirror {
        mirror(&disks, found)?;
    } else if let Some(disks_max) = image.mirror_disks_max {
        disks.check_unnamed_mirror(disks_max)?;
    }
    let plan = |needs| disks.disk_plan(Work::before_image(needs), &DiskInventory::default());
    let stop = image.needs.and_then(|needs| plan(needs).stop);
    stop.map_or(Ok(()), |stop| Err(stop.to_string()))
}

/// Changes a step of the agent so that it leaves the kept and the skipped disks alone, and returns
/// whether it runs. The agent's RAID steps ignore `skip_block_devices`.
fn spare_kept_disks(
    node: &NodeRecord,
    step: &mut Value,
    disks: &MachineDisks<'_>,
    is_automated: bool,
) -> Result<bool, String> {
    let name = name(step);
    let deletes =
        name == DELETE_RAID || name == APPLY_RAID && step["args"]["delete_existing"] != false;
    let is_optional = is_automated || keys::is_added(step);
    match (name.as_str(), disks.array_deletion()) {
        (DELETE_RAID | CREATE_RAID, ArrayDeletion::Harmful(_)) if is_optional => return Ok(false),
        (_, ArrayDeletion::Harmful(cause)) if deletes => return Err(cause.to_string()),
        (DELETE_RAID, ArrayDeletion::Needless) => return Ok(false),
        (CREATE_RAID, _) => {
            let target = keys::raid_target(step);
            let target = target.unwrap_or_else(|| RaidConfig::of(&node.target_raid_config));
            keys::set_raid_target(step, &disks.without_kept_members(target)?);
        }
        (APPLY_RAID, deletion) if step["args"].is_object() => {
            let config = RaidConfig::of_value(&step["args"]["raid_config"]);
            step["args"]["raid_config"] = disks.without_kept_members(config)?.to_argument();
            if deletion == ArrayDeletion::Needless {
                step["args"]["delete_existing"] = false.into();
            }
        }
        _ => {}
    }
    Ok(true)
}

/// Like [`spare_kept_disks`], for a deployment to an existing root volume. Its RAID step would
/// delete every array, so it runs only if that volume is gone, and then deletes no array.
fn spare_arrays(step: &mut Value, disks: &MachineDisks<'_>) -> bool {
    if name(step) != APPLY_RAID || !disks.disk_inventory().may_have_array() {
        return true;
    }
    step["args"]["delete_existing"] = false.into();
    disks.has_room_for_root_volume()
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
            let disks = MachineDisks::of(&node, &DiskInventory::of_list(&json!(disks)));
            let mut step = json!({"interface": "raid", "step": "apply_configuration", "args": {"raid_config": config}});
            let runs = spare_kept_disks(&node, &mut step, &disks, false);
            let found = step.pointer("/args/raid_config/logical_disks/0/physical_disks");
            assert_eq!((runs.is_ok(), found), (members.is_some(), members.as_ref()));
        }
    }

    #[test]
    fn a_lost_root_volume_is_created_beside_an_array_on_other_disks() {
        let disks = ["A", "B", "C", "md127"];
        let disks = disks.map(|one| json!({"name": format!("/dev/{one}"), "serial": one}));
        let mut inventory = DiskInventory::of_list(&json!(disks));
        inventory.add_lsblk(r#"KNAME="md127" PKNAME="C""#);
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
            let mut step = json!({"interface": "raid", "step": "apply_configuration", "args": {}});
            let runs = spare_arrays(&mut step, &MachineDisks::of(&node, &inventory));
            assert_eq!(runs, creates, "{target}");
            assert_eq!(step["args"]["delete_existing"], false);
        }
    }

    #[test]
    fn the_raid_step_of_a_reinstallation_runs_only_without_a_root_volume() {
        for (disks, runs) in [
            (json!([{"name": "/dev/md127"}]), false),
            (Value::Null, false),
            (json!([{"name": "/dev/sda"}]), true),
        ] {
            let mut step = json!({"interface": "raid", "step": "apply_configuration"});
            let node = NodeRecord::default();
            let machine = MachineDisks::of(&node, &DiskInventory::of_list(&disks));
            assert_eq!(spare_arrays(&mut step, &machine), runs, "{disks}");
        }
    }
}
