//! Log events for changes of a node's lock, power state, provision state and step. Operators use
//! them to find out why a node is stuck. The lock purposes have Ironic's wording.

use super::{NodeCore, Phase};
use crate::interface::{Context, Effect, LogEvent};
use crate::work;
use baton_model::machine::Flow;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{self, Progress};
use baton_model::port::node::NodeRequest;
use std::time::Duration;

/// Returns the purpose for which the request needs the node's lock. Returns `None` if the request
/// needs no lock, for example because a single Raft log entry carries it out.
pub(super) fn purpose_of(node: &NodeRecord, request: &NodeRequest) -> Option<&'static str> {
    let (kind, _) = work::of_request(node, request)?;
    Some(kind.purpose())
}

impl NodeCore {
    /// Returns the log event for a request that did not get the lock: the request timed out while
    /// waiting, or the queue of waiting requests was full.
    pub(super) fn lock_refused(&self, request: &NodeRequest) -> Effect {
        let holder = self.record.intent.as_ref();
        Effect::Log(LogEvent::LockRefused {
            purpose: purpose_of(&self.record, request).unwrap_or("provision action"),
            held_for: holder.map(|intent| intent.kind.purpose()),
        })
    }

    /// Logs that the lock was taken or released, by comparing the lock (`intent`) in the old and
    /// the current record.
    pub(super) fn log_lock_change(
        &self,
        context: Context<'_>,
        old: &NodeRecord,
        out: &mut Vec<Effect>,
    ) {
        let id = |node: &NodeRecord| node.intent.as_ref().map(|intent| intent.id);
        if id(old) == id(&self.record) {
            return;
        }
        if let Some(intent) = &old.intent {
            out.push(Effect::Log(LogEvent::LockReleased {
                purpose: intent.kind.purpose(),
                held: Duration::from_millis(context.wall.0.saturating_sub(intent.since.0)),
            }));
        }
        if let Some(intent) = &self.record.intent {
            out.push(Effect::Log(LogEvent::LockTaken {
                purpose: intent.kind.purpose(),
                waited: context.now.since(self.lock_requested_at),
            }));
        }
    }

    /// Logs a change of the recorded power state.
    pub(super) fn log_power_change(&self, old: &NodeRecord, out: &mut Vec<Effect>) {
        let (from, to) = (old.power_state, self.record.power_state);
        if let Some(source) = self.record.power_source.filter(|_| from != to) {
            let cause = source.cause;
            out.push(Effect::Log(LogEvent::PowerChanged { from, to, cause }));
            if let Some(held) = self.record.awaiting_decision() {
                let (expected, reason) = (held.expected, held.reason);
                out.push(Effect::Log(LogEvent::Held { expected, reason }));
            }
        }
    }

    /// Logs the step that runs now, unless it was already running in the old record.
    pub(super) fn log_step(&self, old: &NodeRecord, out: &mut Vec<Effect>) {
        let running = |node: &NodeRecord| {
            let flow = Flow::of(node.provision_state)?;
            let progress = Progress::of(node, flow);
            Some((flow, progress.index(), steps::name(progress.running()?)))
        };
        if let Some((flow, _, step)) =
            running(&self.record).filter(|now| running(old).as_ref() != Some(now))
        {
            let step = step.into();
            out.push(Effect::Log(LogEvent::StepStarted { flow, step }));
        }
    }

    /// Logs each transition from `from` to the current provision state. If this `NodeCore` has
    /// proposed the transitions to Raft, it knows them and logs each one. Otherwise it logs one
    /// direct transition.
    pub(super) fn log_transitions(&self, from: ProvisionState, out: &mut Vec<Effect>) {
        let to = self.record.provision_state;
        let ours = match &self.phase {
            Phase::Proposing { transitions, .. } => path(from, transitions),
            _ => Vec::new(),
        };
        let leads_there = |verb: &Verb| from.after(*verb) == Some(to);
        let transitions = match ours.last() {
            Some((_, _, end)) if *end == to => ours,
            _ if from == to => Vec::new(),
            _ => vec![(from, Verb::ALL.into_iter().find(leads_there), to)],
        };
        for (from, event, to) in transitions {
            out.push(Effect::Log(LogEvent::Moved { from, event, to }));
        }
    }
}

/// Returns the transitions that the verbs cause, starting at `from`; empty if one of them is not
/// allowed.
fn path(
    mut from: ProvisionState,
    moves: &[Verb],
) -> Vec<(ProvisionState, Option<Verb>, ProvisionState)> {
    let mut path = Vec::new();
    for verb in moves {
        let Some(to) = from.after(*verb) else {
            return Vec::new();
        };
        path.push((from, Some(*verb), to));
        from = to;
    }
    path
}
