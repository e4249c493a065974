//! Ends a piece of work (an operation that holds a node's lock): builds the Raft log entry that
//! releases the lock and stores the result or the error.

use super::{Transition, Work, WorkContext, WorkState};
use crate::interface::LogEvent;
use crate::work::Action;
use crate::work::early_end::{Cause, end_early};
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::machine::{Call, CallResponse};
use baton_model::node::cleanup;
use baton_model::node::edit::Refused;
use baton_model::node::intent::IntentKind;
use baton_model::node::power::{PowerCause, PowerState};

/// The maximum number of warnings of one piece of work in the history. There are seven kinds, and a
/// deployment can repeat each with other words.
const WARNINGS_MAX: usize = 7;

impl Work {
    /// Keeps a warning for the node's history.
    pub(super) fn warn(&mut self, text: String) {
        let text = text.into();
        if self.warnings.len() < WARNINGS_MAX && !self.warnings.contains(&text) {
            self.warnings.push(text);
        }
    }

    /// Proposes the Raft log entry that releases the lock, with `changes` included.
    pub(super) fn close(
        &mut self,
        mut changes: Vec<NodeChange>,
        ctx: &WorkContext<'_>,
    ) -> Transition {
        changes.extend(ctx.contact.revocation_change(ctx.node));
        changes.push(NodeChange::CloseIntent(self.intent));
        changes.extend(self.warnings.drain(..).map(NodeChange::Warning));
        if let Some(intent) = &ctx.node.intent
            && matches!(intent.kind, IntentKind::Provision { .. })
        {
            changes.extend(ctx.timeline.summary(intent.since).map(NodeChange::Summary));
        }
        self.state = WorkState::Closing {
            at: Mono(u64::MAX),
            changes: changes.clone(),
        };
        Transition::Close(changes)
    }

    /// Fails the work with `Cause::Timeout`. `is_read_error` is set if a read of the machine has
    /// failed.
    pub(super) fn fail(
        &mut self,
        error: &str,
        is_read_error: bool,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        self.fail_with_cause(Cause::Timeout, error, is_read_error, ctx)
    }

    pub(super) fn fail_with_cause(
        &mut self,
        cause: Cause,
        error: &str,
        is_read_error: bool,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let text = match &self.kind {
            Some(kind) => kind.failure_message(ctx.node, error, is_read_error),
            None => error.to_owned(),
        };
        self.fail_with_message(cause, &text, ctx)
    }

    pub(super) fn fail_with_message(
        &mut self,
        cause: Cause,
        text: &str,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        ctx.log(LogEvent::WorkFailed { error: text.into() });
        let node = ctx.node;
        if node.has_provision_lock() {
            let changes = end_early(node, cause, text, ctx.context.environment());
            // Read the power state now. Otherwise power sync could enforce an outdated state from
            // before the work. Also, the failure can put the node into maintenance, and power sync
            // does not read nodes in maintenance.
            if cleanup::may_have_switched(node) {
                self.state = WorkState::FinalPowerRead {
                    ticket: ctx.call(Call::ReadPower),
                    deadline: ctx.now() + Action::RESPONSE_TIMEOUT,
                    changes,
                };
                return Transition::Wait;
            }
            return self.close(changes, ctx);
        }
        let mut changes = Vec::new();
        if self.caller.is_some() {
            // The waiting caller gets the error directly, so `last_error` is not set.
            self.outcome = Err(Refused::new(self.status, text).into());
        } else {
            let info = self.kind.as_ref().map(|kind| kind.failure_info(node));
            changes.push(NodeChange::error(info.unwrap_or_default(), text));
        }
        if let Some(kind) = &self.kind {
            changes.extend(kind.failure_changes(node));
        }
        self.close(changes, ctx)
    }

    /// Ends failed work, and stores the power state from the last read, or an unknown state if that
    /// read has failed.
    pub(super) fn close_after_final_read(
        &mut self,
        seen: Option<CallResponse>,
        mut changes: Vec<NodeChange>,
        ctx: &WorkContext<'_>,
    ) -> Transition {
        let state = match seen {
            Some(CallResponse::Power(read)) => PowerState::from_reading(read.power),
            _ => None,
        };
        changes.push(ctx.context.power(state, PowerCause::Step));
        self.close(changes, ctx)
    }
}
