//! The end of a piece of work: the entry that releases the lock, with its result or with what is said of its failure.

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
    /// The entry that releases the lock and records the result.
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

    /// The work gives up without a result. `reading`: the machine could not be read.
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
            // Power sync must not enforce the state from before the work, and it reads nothing in maintenance.
            if cleanup::may_have_switched(node) {
                return self.look_back(changes, hands);
            }
            return self.close(changes, hands);
        }
        let mut changes = Vec::new();
        if self.asker.is_some() {
            // Whoever waits for the outcome needs no note of it.
            self.outcome = Err(Refused::new(self.status, text).into());
        } else {
            changes.push(NodeChange::LastError(Some(text.into())));
        }
        if let Some(kind) = &self.kind {
            changes.extend(kind.failed(node));
        }
        self.close(changes, hands)
    }

    /// Reads how the machine was left.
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

    /// The work has failed, and the machine was left like this, as far as it could be read.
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
