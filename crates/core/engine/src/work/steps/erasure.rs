//! What a cleaning does around the agent's step `deploy.erase_devices` (ADR 74).

use super::catalog::is_agent_defined;
use super::step::{Outcome, StepResult, StepRun};
use crate::work::{Next, NodeView, agent};
use baton_model::command::{NodeChange, by};
use baton_model::disks::{
    self, AgentErasure, CREATE_RAID, DELETE_RAID, Disk, ERASE_STEP, ErasureRecord,
};
use baton_model::json::Json;
use baton_model::machine::{AgentSteps, Flow};
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{IN_BAND, Progress, RAID_TARGET, name, name_of};
use serde_json::{Value, json};

/// The key of the steps whose erasure has left data, so that it is repeated in a new boot.
const REPEATED: &str = "baton_repeated";

const LOST_RAID: &str = "The software RAID was not created again, because one of its members is gone or unknown. `baton deploy --raid` creates a new one.";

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
        && !is_owed(view)
    {
        steps.retain(|step| name(step) != ERASE_STEP);
    }
}

/// Returns what the agent offers for a cleaning. Only that list has the RAID steps around an
/// erasure, and shows whose they are.
fn of_cleaning(found: &AgentSteps) -> &AgentSteps {
    found.of_cleaning.as_deref().unwrap_or(found)
}

/// Whether the agent's deletion of RAID touches only what the erasure may destroy.
fn may_delete(node: &NodeRecord, found: &AgentSteps) -> bool {
    let remote = found.remote_disks.as_deref();
    let mut remote = remote.unwrap_or_else(|| node.remote_disks()).iter();
    // The agent would also wipe the arrays on skipped and kept disks. A site's own step could
    // delete the volumes of a controller, which nobody would erase then, unless it has made
    // software RAID. A site's hardware manager also has the steps that it inherits.
    disks::skips_no_raid(node, &found.inventory.to_map().into())
        && remote.all(|one| one.kept.is_none())
        && (!of_cleaning(found).has_own_raid_steps || disks::is_software_raid(&node.raid_config))
}

/// Whether the machine may have a mirror that its deployments rely on.
fn needs_arrays(node: &NodeRecord, inventory: &Value) -> bool {
    let may_have_root =
        disks::has_root_array(node, inventory) || disks::has_software_raid(&node.raid_config);
    !inventory["disks"].is_array() || may_have_root && !disks::has_only_data_arrays(node, inventory)
}

/// Returns the steps of a cleaning after the agent has listed its own, which it can do more
/// than once. The agent skips each disk that has a member of a software RAID, so an erasure takes
/// that RAID apart first, and creates the recorded one again. A root mirror that cannot return
/// is given up only on request, or if a former holder has data beside it.
pub(in crate::work) fn with_raid_steps(
    view: NodeView<'_>,
    flow: Flow,
    mut steps: Vec<Value>,
    found: &AgentSteps,
) -> Vec<Value> {
    let (node, progress) = (view.node, Progress::of(view.node, flow));
    let at = progress.index().unwrap_or_default().min(steps.len());
    let mut rest = steps.split_off(at);
    rest.retain(|step| !is_added(step));
    if flow == Flow::Clean && !progress.is_explicit(node) {
        drop_repeat(view, &mut rest);
    }
    let Some(erase) = rest.iter().position(|step| name(step) == ERASE_STEP) else {
        let (begun, later) = progress.split();
        let mut former = begun.iter().chain(later).skip(at);
        steps.extend(former.find(|step| is_added(step)).cloned());
        steps.extend(rest);
        return steps;
    };
    let priority = rest[erase].get("priority").cloned();
    let added = |wanted: &str| {
        let mut offers = of_cleaning(found).steps.iter();
        let mut step = Value::Object(offers.find(|offer| name_of(offer) == wanted)?.to_map());
        (step[IN_BAND], step["priority"]) = (true.into(), priority.clone().unwrap_or(json!(0)));
        Some(step)
    };
    // The cleaning's own last RAID step decides which volumes there are in the end.
    let own = |steps: &[Value]| {
        let last = steps.iter().rfind(|step| is_raid(step) && !is_added(step));
        last.map(name)
    };
    let inventory = Value::Object(found.inventory.to_map());
    let (before, after) = (own(&rest[..erase]), own(&rest[erase..]));
    let is_settled = after.is_some() || before.as_deref() == Some(DELETE_RAID);
    let volumes = match before {
        _ if is_settled => None,
        Some(_) => {
            let made = disks::with_members(&node.target_raid_config, &inventory);
            let made = made.to_map().remove("logical_disks");
            made.filter(|_| disks::is_software_raid(&node.target_raid_config))
        }
        None => disks::software_raid(node, &inventory).map(Value::from),
    };
    // A member can have been named in `skip_block_devices` since.
    let spares_skipped = |target: &Value| {
        !disks::has_skipped_disks(node, &inventory)
            || disks::without_kept_members(node, target.clone(), &inventory).is_ok()
    };
    let target = volumes.map(|volumes| json!({"logical_disks": volumes}));
    let create =
        (target.filter(spares_skipped).zip(added(CREATE_RAID))).map(|(target, mut step)| {
            step[RAID_TARGET] = target;
            step
        });
    let is_forced = node.owes_strict_erasure()
        || node.holders().handover.is_some() && disks::has_data_beside_array(&inventory)
        || steps.iter().any(is_added);
    let is_harmless = !steps
        .iter()
        .chain(&rest[..erase])
        .any(|step| deletes_in_agent(node, step))
        && (create.is_some() && inventory["disks"].is_array() || !needs_arrays(node, &inventory));
    if may_delete(node, found) && (is_forced || is_harmless) {
        rest.splice(erase + 1..erase + 1, create);
        let is_done = |step: &Value| is_added(step) && step[REPEATED] != true;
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

/// Returns the changes that store the `found` disks of an `inventory`. A replacement is known by
/// being new, so `raid_config` has to name it from now on.
fn know(view: NodeView<'_>, found: Box<[Disk]>, inventory: &Value) -> Vec<NodeChange> {
    let node = view.node;
    if *found == *node.known_disks() {
        return Vec::new();
    }
    let volumes = disks::software_raid(node, inventory);
    let config = volumes.map(|all| disks::with_software_raid(&node.raid_config, &all));
    let config = config.filter(|config| *config != node.raid_config);
    let config = config.map(NodeChange::RaidConfig).into_iter();
    config.chain([NodeChange::KnownDisks(found)]).collect()
}

/// Returns the changes that store the disks of an agent's inventory, at an inspection or a
/// deployment. While an erasure is owed, only an operator lowers their number.
pub(in crate::work) fn remember(view: NodeView<'_>, inventory: &Json) -> Vec<NodeChange> {
    let inventory = Value::Object(inventory.to_map());
    match inventory["disks"].is_array() && !is_owed(view) {
        true => know(view, disks::counted(view.node, &inventory), &inventory),
        false => Vec::new(),
    }
}

/// Returns the changes before the first of a cleaning's `steps`.
pub(in crate::work) fn count(
    view: NodeView<'_>,
    steps: &[Value],
    found: &AgentSteps,
) -> Vec<NodeChange> {
    let (node, inventory) = (view.node, Value::Object(found.inventory.to_map()));
    let (known, today) = (node.known_disks(), disks::counted(node, &inventory));
    // If a site's own deletion also takes a controller's volume, the erasure then misses a disk.
    if found.has_own_raid_steps && steps.iter().any(is_added) && today.len() > known.len() {
        return know(view, today, &inventory);
    }
    // The record of an erasure has its own warning.
    if !inventory["disks"].is_array() || steps.iter().any(|step| name(step) == ERASE_STEP) {
        return Vec::new();
    }
    let missed = disks::missing(node, known, &inventory);
    let text = missed.map(|one| format!("The cleaning may leave data: {}.", one.text));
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

/// Ends an added RAID `step`. A new array can need another boot, to have the name in the hints.
pub(super) fn after_raid_step(node: &NodeRecord, step: &Value) -> Outcome {
    let created = step[RAID_TARGET]["logical_disks"].as_array();
    let config = created.map(|volumes| disks::with_software_raid(&node.raid_config, volumes));
    Outcome::Done {
        changes: Vec::from_iter(config.map(NodeChange::RaidConfig)),
        has_stopped_agent: step["reboot_requested"] == true
            || created.is_some() && disks::hints_name_assembled_array(node),
    }
}

/// Runs the erasure again in a new boot. The first one has overwritten what has held an array
/// together, such as LVM or the metadata of the firmware.
fn repeat(view: NodeView<'_>, progress: Progress) -> Next {
    let (begun, later) = progress.split();
    let mut steps = [begun, later].concat();
    let last = begun.len().saturating_sub(1);
    for (at, step) in steps.iter_mut().enumerate().take(begun.len()) {
        if at == last || is_added(step) {
            step[REPEATED] = true.into();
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
        let advice = match node.kept_disks().next() {
            Some(_) => "The agent would write to the remote disks that are kept, so unmap those",
            None => {
                "Stop the array and zero the superblocks of its members, or use a ramdisk without RAID steps of your own"
            }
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

/// Ends the step with its record, or repeats it. A requested erasure fails if data may be left.
pub(super) fn finish(run: StepRun<'_>, found: &AgentErasure) -> StepResult {
    let (view, node) = (run.view, run.view.node);
    let (progress, is_strict) = (Progress::of(node, run.flow), node.owes_strict_erasure());
    let (begun, later) = progress.split();
    let has_deleted_raid = begun
        .iter()
        .rfind(|step| is_raid(step))
        .is_some_and(|step| deletes_in_agent(node, step));
    let (record, missed) = ErasureRecord::of(node, found, has_deleted_raid);
    let (has_tried, left) = (begun.iter().any(is_added), failure(node, found, &record));
    let is_repeated = begun.iter().any(|step| step[REPEATED] == true);
    // A site's own step can leave a disk out in each ordinary cleaning.
    let must_succeed = is_strict || node.holders().handover.is_some();
    let may_help = has_tried && (must_succeed || record.array().is_some())
        || is_strict && node.kept_disks().next().is_none();
    if left.is_some() && may_help && !is_repeated {
        return Ok(Outcome::Pending(repeat(view, progress)));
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
    if let Some(known) = found.known(node) {
        changes.extend(know(view, known, &found.inventory.to_map().into()));
    }
    let is_lost = has_tried && !has_array && !later.iter().any(is_raid);
    if is_lost && disks::has_software_raid(&node.raid_config) {
        changes.extend([
            NodeChange::RaidConfig(disks::with_software_raid(&node.raid_config, &[])),
            NodeChange::Warning(LOST_RAID.into()),
        ]);
    }
    run.done(changes)
}
