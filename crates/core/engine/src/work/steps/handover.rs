//! Adds the erasure of a former holder's data to a cleaning or a deployment (ADR 80).

use crate::work::NodeView;
use baton_model::command::NodeChange;
use baton_model::disks::keys::{self, OnlyDisk};
use baton_model::disks::{CleaningSteps, ERASE_PRIORITY, ERASE_STEP, Handover};
use baton_model::disks::{DiskInventory, Holder, MachineDisks, Occasion, Target, Work};
use baton_model::hardware::Provided;
use baton_model::level::Feature;
use baton_model::machine::{AgentSteps, Flow};
use baton_model::node::protection::ProtectionKind;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{Progress, is_manual, name, name_of};
use baton_model::settings::NodeSettings;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The priority of the step that boots the agent of a deployment.
const BOOT_PRIORITY: u64 = 100;

/// Returns what the site provides to a node. One without a runbook has the usual cleaning.
pub(crate) fn provided(settings: &NodeSettings, node: &NodeRecord) -> Provided {
    let runbooks = settings.cleaning_runbooks.as_ref();
    let has_runbook =
        runbooks.is_some_and(|all| all.required || all.configured_name(node).is_some());
    let mut provided = settings.provided;
    provided.skips_cleaning = !settings.automated_clean;
    provided.cleaning = match has_runbook {
        true => CleaningSteps::RUNBOOK,
        false => CleaningSteps::of(&settings.clean_priorities, false),
    };
    provided
}

fn occasion(node: &NodeRecord, flow: Flow) -> Occasion {
    match flow {
        Flow::Deploy => Occasion::Deployment,
        _ if node.expects_image() => Occasion::Redeployment,
        _ => Occasion::Release,
    }
}

/// Returns the entry of the history that says whose data a flow with these `steps` leaves.
pub(in crate::work) fn data_left(
    view: NodeView<'_>,
    flow: Flow,
    steps: &[Value],
) -> Option<NodeChange> {
    let (node, separation) = (view.node, view.context.settings.provided.separation);
    let holder = occasion(node, flow).foreign_data(node, separation)?;
    let text = match steps.iter().any(|step| name(step) == ERASE_STEP) {
        false => {
            format!("The data of {holder} may stay readable, because no step overwrites the disks.")
        }
        true if node.skips_disks() => {
            format!("The data of {holder} stays on the disks that skip_block_devices names.")
        }
        true => return None,
    };
    Some(NodeChange::Warning(text.into()))
}

/// Whether the agent lists its steps for the first time in an automated cleaning or a deployment.
pub(in crate::work) fn is_first_list(node: &NodeRecord, flow: Flow) -> bool {
    let progress = Progress::of(node, flow);
    match flow {
        Flow::Clean => !is_manual(node) && !progress.is_known(),
        Flow::Deploy => {
            let is_early = |step: &Value| step["priority"].as_u64() >= Some(BOOT_PRIORITY);
            progress.split().0.iter().rev().skip(1).all(is_early)
                && node.holders().handover.is_none()
        }
        Flow::Service => false,
    }
}

/// Notes in `node` what an agent's `inventory` shows about the holders: the machine has no local
/// disk, or one that no erasure has seen. Returns the changes that store this.
pub(in crate::work) fn note_local_disks(
    node: &mut NodeRecord,
    inventory: &DiskInventory,
    level: u32,
) -> Vec<NodeChange> {
    let mut changes = Vec::new();
    if !Feature::CompleteHolders.is_in(level) {
        return changes;
    }
    let disks = MachineDisks::of(node, inventory);
    let has_none = disks.changed_lack_of_local_disks();
    if disks.added_disk().is_some() {
        node.note_added_disk();
        changes.push(NodeChange::AddedDisk);
    }
    if let Some(has_none) = has_none {
        node.set_no_local_disk(has_none);
        changes.push(NodeChange::NoLocalDisk(has_none));
    }
    changes
}

/// Stops a project's deployment for a disk that was added since the last erasure. Its preview has
/// promised to keep the other disks, and this one can have been added for its data.
///
/// # Errors
/// Names the disk.
pub(in crate::work) fn check_added_disk(
    view: NodeView<'_>,
    inventory: &DiskInventory,
) -> Result<(), String> {
    let node = view.node;
    let next = Holder::of(node);
    let is_separated = next != Holder::Operator
        && Feature::CompleteHolders.is_in(view.context.level)
        && provided(view.context.settings, node).separates(node);
    match MachineDisks::of(node, inventory).added_disk() {
        Some(disk) if is_separated => Err(format!(
            "{next} could read {disk}, which no erasure has seen. Run `baton release NAME --erase`. If its data may pass on, name it in skip_block_devices"
        )),
        _ => Ok(()),
    }
}

/// Returns the handover that a flow begins with, after the agent has `found` the disks.
///
/// # Errors
/// A project would get data that baton must not erase, or cannot.
pub(in crate::work) fn due(
    view: NodeView<'_>,
    flow: Flow,
    found: &AgentSteps,
) -> Result<Option<Handover>, String> {
    let (node, provided) = (view.node, provided(view.context.settings, view.node));
    let may_begin = provided.separates(node) && !node.is_protected_by(ProtectionKind::Erasure);
    if !may_begin {
        return Ok(None);
    }
    let may_erase = match flow {
        Flow::Deploy => Work::of(node, flow).target != Target::Only(OnlyDisk::System),
        _ => found.steps.iter().any(|offer| name_of(offer) == ERASE_STEP),
    };
    if flow == Flow::Deploy {
        provided.check_holder(node, may_erase)?;
    }
    let (occasion, separation) = (occasion(node, flow), provided.separation);
    let disks = MachineDisks::of(node, &found.inventory);
    occasion.check_passed_disks(node, separation, |unerased| disks.cannot_erase(unerased))?;
    let returned = || occasion.returned_data(&disks, separation);
    let holder = occasion.foreign_data(node, separation).or_else(returned);
    let is_added = !provided.cleaning.overwrites();
    Ok(holder.filter(|_| may_erase).map(|_| Handover { is_added }))
}

/// Checks the disks that the erasure of a deployment or an automated cleaning has passed, before
/// any step that follows it.
///
/// # Errors
/// Another holder would get the data of such a disk.
pub(in crate::work) fn check_erasure(view: NodeView<'_>, flow: Flow) -> Result<(), String> {
    let node = view.node;
    if node.holders().unerased.is_empty() {
        return Ok(());
    }
    let progress = Progress::of(node, flow);
    let erases = |step: &Value| name(step) == ERASE_STEP || keys::is_added(step);
    let has_erased = progress
        .split()
        .0
        .iter()
        .any(|step| name(step) == ERASE_STEP)
        && !progress.running().is_some_and(erases)
        && !progress.split().1.iter().any(erases);
    let is_handed_on =
        flow == Flow::Deploy || flow == Flow::Clean && !is_manual(node) && !node.retired;
    let provided = provided(view.context.settings, node);
    if !(has_erased && is_handed_on && provided.separates(node)) {
        return Ok(());
    }
    // A deployment does not keep the record of its erasure.
    let has_passed = |unerased: &_| match node.last_erasure() {
        Some(record) => record.has_passed(unerased),
        None => node.may_still_have(unerased),
    };
    occasion(node, flow).check_passed_disks(node, provided.separation, has_passed)
}

/// Returns the priorities of the node's automated cleaning.
pub(in crate::work) fn priorities(view: NodeView<'_>) -> BTreeMap<Box<str>, u32> {
    let mut all = view.context.settings.clean_priorities.clone();
    if view.node.holders().handover.is_some() && all.get(ERASE_STEP).is_none_or(|one| *one == 0) {
        all.insert(ERASE_STEP.into(), ERASE_PRIORITY);
    }
    all
}

/// Puts the erasure in front of the steps that a deployment runs in the agent.
pub(in crate::work) fn add_to_deployment(steps: &mut Vec<Value>) {
    let is_later = |step: &Value| step["priority"].as_u64() < Some(BOOT_PRIORITY);
    let first = steps.iter().position(is_later).unwrap_or(steps.len());
    let erase = json!({"interface": "deploy", "step": "erase_devices", "priority": BOOT_PRIORITY - 1, "abortable": true});
    steps.insert(first, erase);
}
