//! Ends a piece of work: builds the Raft entry that releases the lock and stores the result or the
//! error.

use super::{Doing, Hands, Turn, Work};
use crate::command::NodeChange;
use crate::env::Mono;
use crate::machine::{Answer, Call};
use crate::node::cleanup;
use crate::node::early_end::{Cause, end_early};
use crate::node::edit::Refused;
use crate::node::intent::IntentKind;
use crate::node::interface::Note;
use crate::node::power::{PowerCause, PowerState};
use crate::node::work::Step;

impl Work {
    /// Proposes `changes` in the entry that releases the lock.
    pub(super) fn close(&mut self, mut changes: Vec<NodeChange>, hands: &Hands<'_>) -> Turn {
        changes.extend(hands.contact.fenced(hands.node));
        changes.push(NodeChange::CloseIntent(self.intent));
        if let Some(intent) = &hands.node.intent
            && matches!(intent.kind, IntentKind::Provision { .. })
        {
            changes.extend(
                hands
                    .timeline
                    .summary(intent.since)
                    .map(NodeChange::Summary),
            );
        }
        self.doing = Doing::Closing {
            at: Mono(u64::MAX),
            changes: changes.clone(),
        };
        Turn::Close(changes)
    }

    /// Fails the work with `Cause::Timeout`. `is_read_error` is set if a read of the machine has
    /// failed.
    pub(super) fn fail(&mut self, error: &str, reading: bool, hands: &mut Hands<'_>) -> Turn {
        self.fail_by(Cause::Timeout, error, reading, hands)
    }

    pub(super) fn fail_by(
        &mut self,
        cause: Cause,
        error: &str,
        reading: bool,
        hands: &mut Hands<'_>,
    ) -> Turn {
        let text = match &self.kind {
            Some(kind) => kind.failure(hands.node, error, reading),
            None => error.to_owned(),
        };
        self.fail_with(cause, &text, hands)
    }

    pub(super) fn fail_with(&mut self, cause: Cause, text: &str, hands: &mut Hands<'_>) -> Turn {
        hands.note(Note::WorkFailed { error: text.into() });
        let node = hands.node;
        if node.has_provision_lock() {
            let changes = end_early(node, cause, text, hands.context.environment());
            // Read the power state now: power sync must not enforce the state from before the work,
            // and does not read a node in maintenance.
            if cleanup::may_have_switched(node) {
                return self.look_back(changes, hands);
            }
            return self.close(changes, hands);
        }
        let mut changes = Vec::new();
        if self.asker.is_some() {
            // The waiting caller gets the error directly, so `last_error` is not set.
            self.outcome = Err(Refused::new(self.status, text).into());
        } else {
            changes.push(NodeChange::LastError(Some(text.into())));
        }
        if let Some(kind) = &self.kind {
            changes.extend(kind.failed(node));
        }
        self.close(changes, hands)
    }

    /// Starts a last read of the power state, before `changes` end the work.
    fn look_back(&mut self, changes: Vec<NodeChange>, hands: &mut Hands<'_>) -> Turn {
        let ticket = hands.call(Call::ReadPower);
        let until = hands.now() + Step::ANSWER_LIMIT;
        self.doing = Doing::Parting {
            ticket,
            until,
            changes,
        };
        Turn::Wait
    }

    /// Ends failed work, and stores the power state from the last read, or an unknown state if that
    /// read has failed.
    pub(super) fn part(
        &mut self,
        seen: Option<Answer>,
        mut changes: Vec<NodeChange>,
        hands: &Hands<'_>,
    ) -> Turn {
        let state = match seen {
            Some(Answer::Power(read)) => PowerState::from_reading(read.power),
            _ => None,
        };
        let view = hands.view(self.taken_over);
        changes.push(view.power(state, PowerCause::Step));
        self.close(changes, hands)
    }
}
