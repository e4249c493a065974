//! Acts on the two checks of the boot medium (`work/medium.rs`). The URL is replaced before the
//! power-off of a reboot, so a failure leaves the machine running. That takes nothing from the
//! running system, because nobody serves the former URL.

use super::pending::PendingCommand;
use super::{Transition, Work, WorkContext};
use crate::interface::CallError;
use crate::work::checks::Check;
use crate::work::{Action, medium};
use baton_model::env::Mono;
use baton_model::machine::{BmcCommand, CallResponse};

impl Work {
    /// Whether a remaining action changes the medium, so that the present one does not matter.
    pub(super) fn changes_medium(&self) -> bool {
        use BmcCommand::{EjectMedia, InsertMedia, SetHttpBoot};
        self.actions.iter().any(|action| {
            matches!(
                action,
                Action::Send(InsertMedia(_) | SetHttpBoot(_)) | Action::TrySend(EjectMedia(_))
            )
        })
    }

    pub(super) fn on_medium_read(
        &mut self,
        mut pending: PendingCommand,
        response: &CallResponse,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let replacement = medium::replacement(ctx.view(self.taken_over), response);
        // A BMC that goes on showing the former URL must not cause an endless loop.
        pending.replacement = replacement
            .filter(|_| !self.has_replaced_medium)
            .map(Box::new);
        pending.checks.valid_until[Check::Medium as usize] = Mono(u64::MAX);
        let is_settled = pending.replacement.is_none();
        match medium::record_replacing(ctx.node, false).filter(|_| is_settled) {
            Some(change) => {
                self.send_at(ctx.now(), pending);
                Transition::Save(vec![change])
            }
            None => self.send_now(pending, ctx),
        }
    }

    pub(super) fn on_medium_files(
        &mut self,
        mut pending: PendingCommand,
        result: &Result<CallResponse, CallError>,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let command = match (result, pending.replacement.take()) {
            (Ok(CallResponse::ServedByPeer), _) | (_, None) => return self.send_now(pending, ctx),
            (Ok(_), Some(replacement)) => replacement.command,
            (Err(error), Some(_)) => Err(error.to_string()),
        };
        let command = match command {
            Ok(command) => command,
            Err(cause) => {
                let error = format!(
                    "the BMC has the boot medium of another conductor, and this conductor cannot \
                     replace it: {cause}"
                );
                return self.fail(&error, false, ctx);
            }
        };
        self.actions.push_front(if pending.is_optional {
            Action::TrySend(pending.command)
        } else {
            Action::Send(pending.command)
        });
        self.has_replaced_medium = true;
        self.deadline = self.deadline + command.limit();
        // An insertion begins with an ejection, and can be interrupted after it.
        let ejects = matches!(command, BmcCommand::InsertMedia(_));
        let pending = PendingCommand::new(command, false);
        match medium::record_replacing(ctx.node, true).filter(|_| ejects) {
            Some(change) => {
                self.send_at(ctx.now(), pending);
                Transition::Save(vec![change])
            }
            None => self.send_now(pending, ctx),
        }
    }
}
