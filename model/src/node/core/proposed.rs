//! Handles the result of a proposal: applied, refused by `apply`, or failed.

use super::{Context, Effect, NodeCore, Note, Phase, RETRY_AFTER, Then, WorkEvent};
use crate::command::{Refusal, Reply};
use crate::ids::Ticket;
use crate::port::cluster::ProposeError;
use crate::port::node::{NodeAnswer, NodeError};

impl NodeCore {
    pub(super) fn on_proposed(
        &mut self,
        context: Context<'_>,
        ticket: Ticket,
        result: Result<Reply, ProposeError>,
        out: &mut Vec<Effect>,
    ) {
        let then = match std::mem::take(&mut self.phase) {
            Phase::Proposing {
                ticket: expected,
                then,
                ..
            } if expected == ticket => then,
            other => {
                self.phase = other;
                out.push(Effect::Note(Note::LateAnswer { ticket }));
                return;
            }
        };
        self.phase = Phase::Idle;
        match result {
            Ok(Reply::Done { .. }) => self.on_applied(context, then, out),
            Ok(Reply::Refused(refusal)) => self.on_refused(context, then, refusal, out),
            Err(error) => self.on_no_log(context, then, &error, out),
        }
    }

    fn on_applied(&mut self, context: Context<'_>, then: Then, out: &mut Vec<Effect>) {
        match then {
            Then::Rest => self.due = self.next_due(context),
            Then::Start {
                asker,
                is_awaited: true,
            } => self.begin_work(context, false, asker, out),
            Then::Start { asker, .. } => {
                match asker {
                    Some(asker) => out.push(Effect::Answer {
                        asker,
                        answer: Ok(NodeAnswer::Accepted),
                    }),
                    // Count each correction by power sync as a failure, until a read matches the
                    // record.
                    None => self.failures = self.failures.saturating_add(1),
                }
                self.begin_work(context, false, None, out);
            }
            Then::Answer { asker } => {
                out.push(Effect::Answer {
                    asker,
                    answer: Ok(NodeAnswer::Accepted),
                });
            }
            Then::Resume => {
                self.contact.has_claimed();
                self.begin_work(context, true, None, out);
            }
            Then::Work(work) => self.go_on(context, work, WorkEvent::Noted, out),
            Then::Close(work) => {
                out.extend(work.answer());
                self.due = self.next_due(context);
            }
        }
    }

    fn on_refused(
        &mut self,
        context: Context<'_>,
        then: Then,
        refusal: Refusal,
        out: &mut Vec<Effect>,
    ) {
        let answer = |asker, error| Effect::Answer {
            asker,
            answer: Err(error),
        };
        if let (Then::Start { asker: None, .. }, Refusal::Rule(refused)) = (&then, &refusal)
            && self.record.queued.is_some()
        {
            // A retry would block the queue of the rack for as long as the rule applies.
            return self.cancel_turn(&refused.text, out);
        }
        if let Then::Close(work) = &then {
            out.extend(work.answer());
        }
        if let Then::Start {
            asker: Some(asker), ..
        }
        | Then::Answer { asker } = then
        {
            let error = match refusal {
                Refusal::Rule(refused) => NodeError::Refused(refused),
                Refusal::NoSuchNode => {
                    NodeError::Refused(crate::node::edit::Refused::no_such_node(self.record.id))
                }
                Refusal::Locked { host } => {
                    NodeError::Refused(crate::node::edit::Refused::locked(self.record.id, &host))
                }
                Refusal::Moved { .. } => NodeError::Unavailable {
                    reason: "the node was modified concurrently".into(),
                    retry_after_s: 1,
                },
                Refusal::Fenced { .. } | Refusal::SessionOver | Refusal::HostTaken => {
                    NodeError::NotOwner(None)
                }
            };
            out.push(answer(asker, error));
        }
        // The record that caused the refusal is delivered separately, if it has not been already.
        // Retry soon.
        self.hold(context);
    }

    fn on_no_log(
        &mut self,
        context: Context<'_>,
        then: Then,
        error: &ProposeError,
        out: &mut Vec<Effect>,
    ) {
        if let Then::Start {
            asker: Some(asker), ..
        }
        | Then::Answer { asker } = then
        {
            let reason = error.to_string().into();
            let error = NodeError::Unavailable {
                reason,
                retry_after_s: 1,
            };
            out.push(Effect::Answer {
                asker,
                answer: Err(error),
            });
        }
        match then {
            // Nothing else may happen to the node until this proposal is committed.
            Then::Work(mut work) | Then::Close(mut work) => {
                work.try_again_at(context.now + RETRY_AFTER);
                self.phase = Phase::Working(work);
            }
            Then::Start { .. } | Then::Answer { .. } | Then::Rest | Then::Resume => {
                self.hold(context);
            }
        }
    }
}
