//! What a cleaning does around the agent's step `deploy.erase_devices` (ADR 74).

use super::catalog::is_agent_defined;
use super::step::{Outcome, StepResult, StepRun};
use crate::work::{Next, NodeView, agent};
use baton_model::command::{NodeChange, by};
use baton_model::disks::keys::{self, is_added};
use baton_model::disks::{AgentErasure, ArrayDeletion, DiskInventory, ErasureRecord};
use baton_model::disks::{CREATE_RAID, DELETE_RAID, ERASE_STEP, MachineDisks, RaidConfig};
use baton_model::machine::{AgentSteps, Flow};
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{Progress, name, name_of};
use serde_json::{Value, json};

const LOST_RAID: &str = "The software RAID was not created again, because one of its members is gone or unknown. `baton deploy --raid` creates a new one.";

/// How long after an owed erasure automated cleaning does not erase again. `baton release` begins
/// that cleaning within seconds, unless the limit of concurrent cleanings makes it wait.
const FRESH_MS: u64 = 3_600_000;

fn creates_or_deletes_raid(step: &Value) -> bool {
    [DELETE_RAID, CREATE_RAID].contains(&name(step).as_str())
}

fn deletes_in_agent(node: &NodeRecord, step: &Value) -> bool {
    name(step) == DELETE_RAID && is_agent_defined(node, Flow::Clean, step)
}

/// Removes the erasure from steps of automated cleaning, if the machine has just been erased.
pub(in crate::work) fn drop_repeat(view: NodeView<'_>, steps: &mut Vec<Value>) {
    let disks = view.node.disks.as_ref();
    let erasure = disks
        .filter(|one| one.skips_next_erasure)
        .and_then(|one| one.erasure.as_ref());
    if erasure.is_some_and(|one| view.context.wall.0.abs_diff(one.at.0) < FRESH_MS)
        && !view.node.is_protected_by(ProtectionKind::Erasure)
    {
        steps.retain(|step| name(step) != ERASE_STEP);
    }
}

/// Returns the software RAID that an erasure creates again. The flow's own last RAID step, `before`
/// or `after` the erasure, decides which volumes there are in the end.
fn renewed_raid(
    node: &NodeRecord,
    disks: &MachineDisks<'_>,
    before: &[Value],
    after: &[Value],
) -> Option<RaidConfig> {
    let last = |steps: &[Value]| {
        steps
            .iter()
            .rfind(|step| creates_or_deletes_raid(step))
            .map(name)
    };
    let target = RaidConfig::of(&node.target_raid_config);
    let config = match (last(before).as_deref(), last(after)) {
        (None, None) => disks.renewed_software_raid()?,
        (Some(CREATE_RAID), None) if target.is_all_software() => {
            disks.disk_inventory().with_chosen_members(target)
        }
        _ => return None,
    };
    // A member can have been named in `skip_block_devices` since.
    let spares_skipped = disks.without_kept_members(config.clone()).is_ok();
    (spares_skipped || !disks.restricts_raid_steps()).then_some(config)
}

/// Returns the steps of a cleaning after the agent has listed its own, which it can do more
/// than once. The agent skips each disk that has a member of a software RAID, so an erasure takes
/// that RAID apart first, and creates the recorded one again. A root mirror that cannot return
/// is given up only on request, or if a former holder has data beside it.
pub(super) fn with_raid_steps(
    view: NodeView<'_>,
    flow: Flow,
    mut steps: Vec<Value>,
    found: &AgentSteps,
    disks: &MachineDisks<'_>,
) -> Vec<Value> {
    let node = view.node;
    let progress = Progress::of(node, flow);
    let done = progress.index().unwrap_or_default().min(steps.len());
    let mut rest = steps.split_off(done);
    rest.retain(|step| !is_added(step));
    if flow == Flow::Clean && !progress.is_explicit(node) {
        drop_repeat(view, &mut rest);
    }
    let Some(erase) = rest.iter().position(|step| name(step) == ERASE_STEP) else {
        let mut former = progress.steps().iter().skip(done);
        steps.extend(former.find(|step| is_added(step)).cloned());
        steps.extend(rest);
        return steps;
    };
    // Only the list for a cleaning has the RAID steps, and shows whose they are.
    let offered = found.of_cleaning.as_deref().unwrap_or(found);
    let priority = rest[erase].get("priority").cloned().unwrap_or(json!(0));
    let added = |wanted: &str| {
        let offer = offered.steps.iter().find(|it| name_of(it) == wanted)?;
        let mut step = Value::Object(offer.to_map());
        step["priority"] = priority.clone();
        keys::mark_added(&mut step);
        Some(step)
    };
    let create = renewed_raid(node, disks, &rest[..erase], &rest[erase..]).and_then(|target| {
        let mut step = added(CREATE_RAID)?;
        keys::set_raid_target(&mut step, &target);
        Some(step)
    });
    // A site's own step could delete the volumes of a controller, which nobody would erase then,
    // unless it has made software RAID.
    let may_delete = disks.array_deletion() == ArrayDeletion::Safe
        && (!offered.has_own_raid_steps || RaidConfig::of(&node.raid_config).is_all_software());
    let is_forced = node.owes_strict_erasure()
        || node.holders().handover.is_some() && found.inventory.has_data_beside_array()
        || steps.iter().any(is_added);
    let has_deletion = (steps.iter().chain(&rest[..erase])).any(|it| deletes_in_agent(node, it));
    let is_harmless = create.is_some() && found.inventory.is_listed() || !disks.needs_its_arrays();
    if may_delete && (is_forced || is_harmless && !has_deletion) {
        rest.splice(erase + 1..erase + 1, create);
        let is_done = |step: &Value| is_added(step) && !keys::is_repeated(step);
        if erase > 0 || !steps.last().is_some_and(is_done) {
            rest.splice(erase..erase, added(DELETE_RAID));
        }
    }
    steps.extend(rest);
    steps
}

/// Whether the running step is the last one of an erasure. If the creation of the RAID fails, the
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

/// Returns the changes that store the counted disks. A replacement is known by being new, so
/// `raid_config` has to name it from now on.
fn know(node: &NodeRecord, disks: &MachineDisks<'_>) -> Vec<NodeChange> {
    let counted = disks.counted_disks();
    if *counted == *node.known_disks() {
        return Vec::new();
    }
    let renewed = disks.renewed_software_raid();
    let config = renewed.map(|renewed| renewed.replace_software_in(&node.raid_config));
    let config = config.filter(|config| *config != node.raid_config);
    let config = config.map(NodeChange::RaidConfig).into_iter();
    config.chain([NodeChange::KnownDisks(counted)]).collect()
}

/// Returns the changes that store the disks of an agent's inventory, at an inspection or a
/// deployment. While an erasure is owed, only an operator lowers their number.
pub(in crate::work) fn remember(node: &NodeRecord, inventory: &DiskInventory) -> Vec<NodeChange> {
    if !inventory.is_listed() || node.is_protected_by(ProtectionKind::Erasure) {
        return Vec::new();
    }
    know(node, &MachineDisks::of(node, inventory))
}

/// Returns the changes before the first of a cleaning's `steps`.
pub(super) fn count(
    node: &NodeRecord,
    steps: &[Value],
    found: &AgentSteps,
    disks: &MachineDisks<'_>,
) -> Vec<NodeChange> {
    // If a site's own deletion also takes a controller's volume, the erasure then misses a disk.
    let has_more = disks.counted_disks().len() > node.known_disks().len();
    if found.has_own_raid_steps && steps.iter().any(is_added) && has_more {
        return know(node, disks);
    }
    // The record of an erasure has its own warning.
    if !found.inventory.is_listed() || steps.iter().any(|step| name(step) == ERASE_STEP) {
        return Vec::new();
    }
    let missed = disks.missing_disks(node.known_disks());
    let text = missed.map(|missed| format!("The cleaning may leave data: {}.", missed.text));
    Vec::from_iter(text.map(|text| NodeChange::Warning(text.into())))
}

/// Ends an added deletion that has failed with `error`. The agent cannot delete a RAID of the
/// firmware, but erases its members like other disks. The erasure gets a new boot, because the
/// kernel's view of a half deleted array is stale.
pub(super) fn after_failed_deletion(error: &str) -> Outcome {
    let text = format!(
        "The deploy agent could not take the RAID apart, and erases the disks in a new boot: {error}"
    );
    Outcome::Done {
        changes: vec![NodeChange::Warning(text.into())],
        has_stopped_agent: true,
    }
}

/// Ends an added RAID `step`. The agent calls a new array `/dev/md0`, and the kernel counts from
/// `/dev/md127` down, so a hint can name it only after another boot.
pub(super) fn after_raid_step(node: &NodeRecord, step: &Value) -> Outcome {
    let created = keys::raid_target(step);
    let config = created.map(|created| created.replace_software_in(&node.raid_config));
    Outcome::Done {
        has_stopped_agent: step["reboot_requested"] == true
            || config.is_some() && node.hints_name("/dev/md12"),
        changes: Vec::from_iter(config.map(NodeChange::RaidConfig)),
    }
}

/// Runs the erasure again in a new boot. The first one has overwritten what has held an array
/// together, such as LVM or the metadata of the firmware.
fn repeat(view: NodeView<'_>, progress: Progress) -> Next {
    let begun = progress.split().0;
    let mut steps = progress.steps().to_vec();
    let last = begun.len().saturating_sub(1);
    for (at, step) in steps.iter_mut().enumerate().take(begun.len()) {
        if at == last || is_added(step) {
            keys::mark_repeated(step);
        }
    }
    let resume = view.node.provision_state.is_waiting();
    let mut changes = Vec::from_iter(resume.then(|| by(Verb::Resume)));
    changes.extend(progress.list(steps));
    changes.extend(agent::revoke(view));
    Next::Save(changes)
}

/// Returns why a requested erasure has failed, if it has.
fn failure(node: &NodeRecord, found: &AgentErasure, record: &ErasureRecord) -> Option<String> {
    if let Some(array) = record.array().filter(|_| !node.may_keep_arrays()) {
        let advice = if node.keeps_remote_disk() {
            "The agent would write to the remote disks that are kept, so unmap those"
        } else {
            "Stop the array and zero the superblocks of its members, or use a ramdisk without RAID steps of your own"
        };
        return Some(format!(
            "the software RAID {} was not taken apart, so the disks of its members may keep data. {advice}, and release the machine again",
            array.name
        ));
    }
    let left = found.left_out(node)?;
    Some(format!(
        "the deploy agent has left out {left}, so data may be left. Release the machine again, or name that disk in skip_block_devices"
    ))
}

/// Whether an erasure that has left data runs again in a new boot, after the steps `begun`.
fn may_repeat(node: &NodeRecord, begun: &[Value], record: &ErasureRecord) -> bool {
    if begun.iter().any(keys::is_repeated) {
        return false;
    } else if !begun.iter().any(is_added) {
        return node.owes_strict_erasure() && !node.keeps_remote_disk();
    }
    // A site's own step can leave a disk out in each ordinary cleaning.
    node.owes_strict_erasure() || node.holders().handover.is_some() || record.array().is_some()
}

/// Ends the step with its record, or repeats it. A requested erasure fails if data may be left.
pub(super) fn finish(run: StepRun<'_>, found: &AgentErasure) -> StepResult {
    let node = run.view.node;
    let progress = Progress::of(node, run.flow);
    let is_strict = node.owes_strict_erasure();
    let (begun, later) = progress.split();
    let has_deleted_raid = begun
        .iter()
        .rfind(|step| creates_or_deletes_raid(step))
        .is_some_and(|step| deletes_in_agent(node, step));
    let (record, missed) = ErasureRecord::of(node, found, has_deleted_raid);
    let left = failure(node, found, &record);
    if left.is_some() && may_repeat(node, begun, &record) {
        return Ok(Outcome::Pending(repeat(run.view, progress)));
    }
    if let Some(missed) = missed.filter(|one| one.is_certain && is_strict) {
        return Err(format!(
            "{}, so data may be left. Repair the disk or the ramdisk's driver, and release the machine again. If the disk was removed, run `baton lift erasure`",
            missed.text
        ));
    }
    if let Some(reason) = left.filter(|_| is_strict) {
        return Err(reason);
    }
    let has_array = record.array().is_some();
    if has_array && later.first().is_some_and(is_added) {
        // The array has stayed, so it cannot be created. The step then ends with the same report.
        let steps = [begun, &later[1..]].concat();
        return Ok(Outcome::Pending(Next::Save(progress.list(steps))));
    }
    let mut changes = vec![NodeChange::Erased(Box::new(record))];
    // Only an operator lowers the number of disks that an erasure has to find.
    let disks = MachineDisks::of(node, &found.inventory);
    if disks.counted_disks().len() >= node.known_disks().len().max(1) {
        changes.extend(know(node, &disks));
    }
    let is_lost =
        begun.iter().any(is_added) && !has_array && !later.iter().any(creates_or_deletes_raid);
    if is_lost && RaidConfig::of(&node.raid_config).has_software() {
        changes.extend([
            NodeChange::RaidConfig(RaidConfig::default().replace_software_in(&node.raid_config)),
            NodeChange::Warning(LOST_RAID.into()),
        ]);
    }
    run.done(changes)
}
