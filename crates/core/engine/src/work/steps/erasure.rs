//! What a cleaning does around the agent's step `deploy.erase_devices` (ADR 74).

use super::catalog::is_agent_defined;
use crate::work::NodeView;
use baton_model::command::NodeChange;
use baton_model::disks::{self, AgentErasure, ERASE_STEP, ErasureRecord};
use baton_model::json::Json;
use baton_model::machine::{AgentSteps, Flow};
use baton_model::node::protection::ProtectionKind;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{IN_BAND, Progress, RAID_TARGET, name, name_of};
use serde_json::Value;

const DELETE_RAID: &str = "raid.delete_configuration";
const CREATE_RAID: &str = "raid.create_configuration";

/// How long after an owed erasure automated cleaning does not erase again. `baton release` begins
/// that cleaning within seconds, unless the limit of concurrent cleanings makes it wait.
const FRESH_MS: u64 = 3_600_000;

fn is_owed(view: NodeView<'_>) -> bool {
    view.node.is_protected_by(ProtectionKind::Erasure)
}

fn is_added(step: &Value) -> bool {
    step[IN_BAND] == true
}

fn is_raid(step: &Value) -> bool {
    [DELETE_RAID, CREATE_RAID].contains(&name(step).as_str())
}

/// Removes the erasure from steps of automated cleaning, if the machine has just been erased.
pub(in crate::work) fn drop_repeat(view: NodeView<'_>, steps: &mut Vec<Value>) {
    let disks = view.node.disks.as_ref();
    let erasure = disks
        .filter(|one| one.skips_next_erasure)
        .and_then(|one| one.erasure.as_ref());
    if erasure.is_some_and(|one| view.context.wall.0.abs_diff(one.at.0) < FRESH_MS)
        && !is_owed(view)
    {
        steps.retain(|step| name(step) != ERASE_STEP);
    }
}

/// Returns the steps of a cleaning after the agent has listed its own, which it can do more
/// than once. The agent skips each disk that has a member of a software RAID, so an owed erasure
/// takes that RAID apart first, and creates the recorded one again.
pub(in crate::work) fn with_raid_steps(
    view: NodeView<'_>,
    mut steps: Vec<Value>,
    found: &AgentSteps,
) -> Vec<Value> {
    let (node, progress) = (view.node, Progress::of(view.node, Flow::Clean));
    let at = progress.index().unwrap_or_default().min(steps.len());
    let mut rest = steps.split_off(at);
    rest.retain(|step| !is_added(step));
    if !progress.is_explicit(node) {
        drop_repeat(view, &mut rest);
    }
    let added = |wanted: &str, priority: &Value| {
        let offer = found.steps.iter().find(|offer| name_of(offer) == wanted)?;
        let mut step = Value::Object(offer.to_map());
        (step[IN_BAND], step["priority"]) = (true.into(), priority.clone());
        Some(step)
    };
    // The agent would also wipe the arrays on skipped disks. A site's own step could delete the
    // volumes of a controller, which nobody would erase then, unless it has made software RAID. A
    // site's hardware manager also has the steps that it inherits.
    let may_delete = is_owed(view)
        && !node.skips_disks()
        && (!found.has_own_raid_steps || disks::is_software_raid(&node.raid_config));
    match rest.iter().position(|step| name(step) == ERASE_STEP) {
        Some(erase) if may_delete => {
            let priority = rest[erase]
                .get("priority")
                .cloned()
                .unwrap_or_else(|| 0.into());
            // The cleaning's own last RAID step decides which volumes there are in the end.
            let own = |steps: &[Value]| {
                let last = steps.iter().rfind(|step| is_raid(step) && !is_added(step));
                last.map(name)
            };
            let config = match (
                own(&rest[..erase]).or_else(|| own(&steps)),
                own(&rest[erase..]),
            ) {
                (None, None) => &node.raid_config,
                (Some(last), None) if last == CREATE_RAID => &node.target_raid_config,
                _ => &Json::EMPTY,
            };
            let target = disks::software_raid(node, config, &found.inventory.to_map().into());
            if let Some((target, mut create)) = target.zip(added(CREATE_RAID, &priority)) {
                create[RAID_TARGET] = target;
                rest.insert(erase + 1, create);
            }
            let is_deleted = erase == 0 && steps.last().is_some_and(is_added);
            if let Some(delete) = added(DELETE_RAID, &priority).filter(|_| !is_deleted) {
                rest.insert(erase, delete);
            }
        }
        Some(_) => {}
        None => {
            let (begun, later) = progress.split();
            let mut former = begun.iter().chain(later).skip(at);
            steps.extend(former.find(|step| is_added(step)).cloned());
        }
    }
    steps.extend(rest);
    steps
}

/// Whether the running step is the last one of an erasure. If the RAID cannot be created again, the
/// erasure stays owed, so that the next attempt creates it.
pub(in crate::work) fn ends_with_running_step(node: &NodeRecord) -> bool {
    let progress = Progress::of(node, Flow::Clean);
    progress
        .running()
        .is_some_and(|step| match name(step).as_str() {
            ERASE_STEP => !progress.next().is_some_and(|(_, next)| is_added(next)),
            name => name == CREATE_RAID && is_added(step),
        })
}

/// Returns the change that stores the disks of an agent's inventory, at an inspection or a
/// deployment. While an erasure is owed, only an operator lowers their number.
pub(in crate::work) fn remember(view: NodeView<'_>, inventory: &Json) -> Option<NodeChange> {
    let inventory = Value::Object(inventory.to_map());
    let found = disks::counted(view.node, &inventory);
    let known = view
        .node
        .disks
        .as_ref()
        .map(|disks| &*disks.known)
        .unwrap_or_default();
    let is_due = inventory["disks"].is_array() && *found != *known && !is_owed(view);
    is_due.then_some(NodeChange::KnownDisks(found))
}

/// Returns the change that stores the disks before a site's own step takes the software RAID apart.
/// If that step also deletes a controller's volume, the erasure then misses a disk.
pub(in crate::work) fn count_before_deletion(
    view: NodeView<'_>,
    steps: &[Value],
    found: &AgentSteps,
) -> Option<NodeChange> {
    let disks = disks::counted(view.node, &found.inventory.to_map().into());
    let known = view.node.disks.as_ref().map_or(0, |one| one.known.len());
    let is_due = found.has_own_raid_steps && steps.iter().any(is_added) && disks.len() > known;
    is_due.then_some(NodeChange::KnownDisks(disks))
}

/// Returns a warning if the ramdisk of a cleaning lacks disks, unless the record of an erasure is
/// going to have it.
pub(in crate::work) fn warning(
    view: NodeView<'_>,
    steps: &[Value],
    inventory: &Json,
) -> Option<NodeChange> {
    let (known, inventory) = (
        &view.node.disks.as_ref()?.known,
        Value::Object(inventory.to_map()),
    );
    if !inventory["disks"].is_array() || steps.iter().any(|step| name(step) == ERASE_STEP) {
        return None;
    }
    let text = disks::missing(view.node, known, &inventory)?.text;
    Some(NodeChange::Warning(
        format!("The cleaning may leave data: {text}.").into(),
    ))
}

/// Returns the changes at the end of the step, or why an owed erasure has failed.
pub(super) fn finish(view: NodeView<'_>, found: &AgentErasure) -> Result<Vec<NodeChange>, String> {
    let (node, progress) = (view.node, Progress::of(view.node, Flow::Clean));
    let begun = progress.split().0;
    let has_deleted_raid = begun
        .iter()
        .rfind(|step| is_raid(step))
        .is_some_and(|step| name(step) == DELETE_RAID && is_agent_defined(node, Flow::Clean, step));
    let (record, missed) = ErasureRecord::of(node, found, has_deleted_raid);
    if let Some(missed) = missed.filter(|one| one.is_certain && is_owed(view)) {
        return Err(format!(
            "{}, so data may be left. Repair the disk or the ramdisk's driver, and release the machine again. If the disk was removed, run `baton lift erasure`",
            missed.text
        ));
    }
    // With `skip_block_devices`, the preview has said that RAID members may keep data.
    let needs_all = is_owed(view) && !node.skips_disks();
    if let Some(array) = record.array().filter(|_| needs_all) {
        return Err(format!(
            "the software RAID {} was not taken apart, so the disks of its members may keep data. Stop the array and zero the superblocks of its members, or use a ramdisk without RAID steps of your own, and release the machine again",
            array.name
        ));
    }
    let mut changes = vec![NodeChange::Erased(Box::new(record))];
    changes.extend(found.known(node).map(NodeChange::KnownDisks));
    Ok(changes)
}
