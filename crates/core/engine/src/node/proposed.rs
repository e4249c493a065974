//! Proposes changes of the node record to Raft, and handles the result: the changes were applied,
//! the Raft state machine refused them, or the proposal itself failed.

use super::{AfterCommit, NodeCore, Phase};
use crate::interface::{CallerId, Context, Effect, LogEvent};
use crate::work::{RETRY_AFTER, WorkEvent};
use baton_model::command::{NodeChange, Refusal, Reply};
use baton_model::ids::{Revision, Ticket};
use baton_model::node::edit::Refused;
use baton_model::port::cluster::ProposeError;
use baton_model::port::node::NodeError;

impl AfterCommit {
    /// Returns the caller that must get an error if the proposal fails.
    pub(super) const fn caller(&self) -> Option<CallerId> {
        match *self {
            Self::Start { caller, .. } => caller,
            Self::Respond { caller } => Some(caller),
            _ => None,
        }
    }
}

impl NodeCore {
    pub(super) fn propose(
        &mut self,
        expect: Option<Revision>,
        mut changes: Vec<NodeChange>,
        then: AfterCommit,
        out: &mut Vec<Effect>,
    ) {
        changes.extend(self.login_refusal_change());
        changes.extend(self.logins_change());
        changes.extend(self.contact.possible_stop_change(&self.record));
        changes.extend(self.new_layout.take().map(NodeChange::Layout));
        self.side_reads.on_proposal(&self.record, &changes);
        let verbs = changes.iter().filter_map(|change| match change {
            NodeChange::Provision { verb, .. } => Some(*verb),
            _ => None,
        });
        let transitions = verbs.collect();
        let ticket = self.contact.ticket();
        out.push(Effect::Propose {
            ticket,
            epoch: self.record.epoch,
            expect,
            changes,
        });
        self.phase = Phase::Proposing {
            ticket,
            then,
            transitions,
        };
    }

    /// Proposes changes that apply only to the revision of the record they were derived from.
    pub(super) fn propose_if_unchanged(&mut self, changes: Vec<NodeChange>, out: &mut Vec<Effect>) {
        self.propose(Some(self.record.revision), changes, AfterCommit::Idle, out);
    }

    pub(super) fn on_proposed(
        &mut self,
        context: Context<'_>,
        ticket: Ticket,
        result: Result<Reply, ProposeError>,
        out: &mut Vec<Effect>,
    ) {
        let mut then = match std::mem::take(&mut self.phase) {
            Phase::Proposing {
                ticket: expected,
                then,
                ..
            } if expected == ticket => then,
            other => {
                self.phase = other;
                out.push(Effect::Log(LogEvent::LateResponse { ticket }));
                return;
            }
        };
        if let AfterCommit::ContinueWork(work) = &mut then {
            work.exclude_wait(context.now.since(work.last_event));
        }
        match result {
            Ok(Reply::Done { .. }) => self.on_applied(context, then, out),
            Ok(Reply::Refused(refusal)) => self.on_refused(context, then, refusal, out),
            Err(error) => self.on_propose_error(context, then, &error, out),
        }
    }

    fn on_applied(&mut self, context: Context<'_>, then: AfterCommit, out: &mut Vec<Effect>) {
        match then {
            AfterCommit::Idle => self.due = self.next_due(context),
            AfterCommit::KeepSchedule => {}
            AfterCommit::Start {
                caller,
                is_awaited: true,
            } => self.begin_work(context, false, caller, out),
            AfterCommit::Start { caller, .. } => {
                match caller {
                    Some(caller) => out.push(Effect::accept(caller)),
                    // An operation without a caller is a correction of the power state by power
                    // sync. Count each correction as a failure. The count is reset when a read
                    // matches the record.
                    None => self.failures = self.failures.saturating_add(1),
                }
                self.begin_work(context, false, None, out);
            }
            AfterCommit::Respond { caller } => out.push(Effect::accept(caller)),
            AfterCommit::Resume => {
                self.contact.reset_revocation();
                self.begin_work(context, true, None, out);
            }
            AfterCommit::ContinueWork(work) => {
                self.drive_work(context, work, WorkEvent::Saved, out)
            }
            AfterCommit::FinishWork(work) => {
                out.extend(work.response_effect());
                // A correction that an update has prevented is no step towards a power fault.
                if self.contact.updates.is_blocking() {
                    self.failures = 0;
                }
                self.due = self.next_due(context);
            }
        }
    }

    fn on_refused(
        &mut self,
        context: Context<'_>,
        then: AfterCommit,
        refusal: Refusal,
        out: &mut Vec<Effect>,
    ) {
        if let (AfterCommit::Start { caller: None, .. }, Refusal::Rule(refused)) = (&then, &refusal)
            && self.record.queued.is_some()
        {
            // The Raft state machine has refused the node's queued power change because it breaks a
            // rule, so cancel the change. Retries would block the rack's power-on queue for as long
            // as the rule applies.
            return self.cancel_turn(&refused.text, out);
        }
        if let AfterCommit::FinishWork(work) = &then {
            out.extend(work.response_effect());
        }
        if let Some(caller) = then.caller() {
            let error = match refusal {
                Refusal::Rule(refused) => NodeError::Refused(refused),
                Refusal::NoSuchNode => NodeError::Refused(Refused::no_such_node(self.record.id)),
                Refusal::Locked { host } => Refused::locked(self.record.id, &host).into(),
                Refusal::Moved { .. } => {
                    NodeError::unavailable("the node was modified concurrently")
                }
                Refusal::StaleToken { .. } | Refusal::SessionOver | Refusal::HostTaken => {
                    NodeError::NotOwner(None)
                }
            };
            out.push(Effect::refuse(caller, error));
        }
        // The refusal means that the node record has changed. The core gets the new record as a
        // separate input, or has it already. So retry soon.
        self.back_off(context);
    }

    fn on_propose_error(
        &mut self,
        context: Context<'_>,
        then: AfterCommit,
        error: &ProposeError,
        out: &mut Vec<Effect>,
    ) {
        if let Some(caller) = then.caller() {
            let error = match error {
                ProposeError::Unavailable { .. } => NodeError::unavailable(error.to_string()),
                ProposeError::Unknown { reason } => NodeError::Unknown(reason.clone()),
            };
            out.push(Effect::refuse(caller, error));
        }
        match then {
            // Retry the proposal of the running operation: nothing else is allowed to happen to the
            // node until that proposal is committed.
            AfterCommit::ContinueWork(mut work) | AfterCommit::FinishWork(mut work) => {
                work.try_again_at(context.now + RETRY_AFTER);
                self.phase = Phase::Working(work);
            }
            AfterCommit::Start { .. }
            | AfterCommit::Respond { .. }
            | AfterCommit::Idle
            | AfterCommit::KeepSchedule
            | AfterCommit::Resume => self.back_off(context),
        }
    }
}
