//! Ends the ramdisk by starting the installed kernel, in place of a power cycle (ADR 82).
//!
//! Until [`Kexec::Jumping`] is stored, any doubt means a boot through the firmware. From then on,
//! only a refusal of the agent does: a silent machine may run its system, and keeps its power.

use super::is_agent_defined;
use crate::work::steps::step::{Outcome, StepResult, StepRun, perform};
use crate::work::{Action, Next, NodeView, agent};
use baton_model::command::NodeChange;
use baton_model::machine::{AgentCall, BmcCommand, CallResponse, Flow, PowerAction};
use baton_model::node::kexec;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{Progress, is_raid, name, string_field};
use baton_model::node::system::Kexec;
use baton_model::node::verdict::{self, Initiator, decide};
use serde_json::Value;

const SILENT: &str = "The deploy agent was silent when it was to start the system by kexec, so it may have done that. If the system does not come up, run `baton power reboot`.";

fn set(state: Kexec) -> NodeChange {
    NodeChange::Kexec(Some(Box::new(state)))
}

/// Lets the step begin again, and boot through the firmware.
pub(super) fn refuse(reason: &str) -> Next {
    let text = format!("The system boots through the firmware, and not by kexec: {reason}.");
    Next::Save(vec![
        set(Kexec::Refused(reason.into())),
        NodeChange::Warning(text.into()),
    ])
}

/// Asks the node's protections, as for a power-on.
fn check_start(node: &NodeRecord) -> Result<(), String> {
    let start = verdict::Action::Command(PowerAction::On);
    let verdict = decide(node, Initiator::of_lock(node), start);
    (verdict.into_result()).map_err(|refused| refused.text.trim_end_matches('.').to_owned())
}

/// Returns why the system has to boot through the firmware.
fn obstacle(view: NodeView<'_>) -> Option<String> {
    let node = view.node;
    if let Some(reason) = kexec::obstacle(node, view.context.settings.provided) {
        return Some(reason.to_owned());
    } else if !Ramdisk::of(node).is_some_and(|ramdisk| ramdisk.has_addition()) {
        return Some("its agent has booted without the addition for kexec".to_owned());
    }
    let progress = Progress::of(node, Flow::Deploy);
    let (begun, later) = progress.split();
    let may_need_restart = |step: &&Value| {
        let is_software_raid = is_raid(step) && is_agent_defined(node, Flow::Deploy, step);
        string_field(step, "interface") != "deploy" && !is_software_raid
    };
    let needs_machine_off = |step: &&Value| name(step) != "deploy.boot_instance";
    let step =
        (begun.iter().find(may_need_restart)).or_else(|| later.iter().find(needs_machine_off));
    step.map(|step| format!("the step {} may need a restart", name(step)))
}

/// Plans the next stage; `None` if the system boots through the firmware.
pub(super) fn begin(view: NodeView<'_>) -> Option<StepResult> {
    Some(match view.node.kexec.as_deref()? {
        Kexec::Wanted => match obstacle(view) {
            Some(reason) => Ok(Outcome::Pending(refuse(&reason))),
            None => perform(load(view)),
        },
        Kexec::Jumping => check_start(view.node).and_then(|()| perform(jump(view))),
        Kexec::Started | Kexec::Refused(_) => return None,
    })
}

fn load(view: NodeView<'_>) -> Vec<Action> {
    let mut actions = vec![agent::poll_agent(view, AgentCall::LoadKernel)];
    actions.extend(agent::eject(view.node));
    actions.extend(agent::boot_written_disk(view));
    // The mode was set before the ramdisk booted.
    actions.retain(|action| !matches!(action, Action::Send(BmcCommand::SetBootMode(_))));
    actions
}

fn jump(view: NodeView<'_>) -> Vec<Action> {
    let start = vec![agent::poll_agent(view, AgentCall::StartKernel)];
    if !view.taken_over {
        return start;
    }
    let off = vec![Action::Then(refuse("the machine was switched off"))];
    vec![Action::IfPower { on: start, off }]
}

/// Ends the stage that [`begin`] has planned.
pub(super) fn finish(run: StepRun<'_>, last: Option<&CallResponse>) -> StepResult {
    let node = run.view.node;
    if node.kexec.as_deref() == Some(&Kexec::Wanted) {
        let next = match check_start(node) {
            Ok(()) => Next::Save(vec![set(Kexec::Jumping)]),
            // The power commands wait for the protection, or fail.
            Err(reason) => refuse(&reason),
        };
        return Ok(Outcome::Pending(next));
    }
    let mut changes = vec![set(Kexec::Started)];
    if last == Some(&CallResponse::MayHaveJumped) {
        changes.push(NodeChange::Warning(SILENT.into()));
    }
    run.done(changes)
}

/// Whether [`begin`] has planned the actions.
pub(super) fn is_running(node: &NodeRecord) -> bool {
    matches!(node.kexec.as_deref(), Some(Kexec::Wanted | Kexec::Jumping))
}
