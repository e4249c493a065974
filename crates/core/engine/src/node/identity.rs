//! Compares the UUID in each read of the power state with that of the node's machine (ADR 70).
//! Every command needs the BMC session of a recent read, so this one check covers them all.

use super::sync::needs_recovery;
use super::{NodeCore, Phase};
use crate::interface::{CallError, Context, Effect};
use baton_model::command::NodeChange;
use baton_model::machine::{CallResponse, PowerRead, PowerReading, SystemUuid};
use baton_model::node::edit::NodeEdit;
use baton_model::node::identity::Identity;
use baton_model::node::power::Caller;
use baton_model::node::protection::ProtectionKind as Kind;
use baton_model::node::verdict::Initiator;
use baton_model::port::node::NodeRequest;

impl NodeCore {
    /// Replaces the power state of another machine with an error. `is_current` says whether the
    /// read has used the address that the record has now.
    pub(super) fn check_identity(
        &mut self,
        context: Context<'_>,
        result: Result<CallResponse, CallError>,
        is_current: bool,
    ) -> Result<CallResponse, CallError> {
        let identity = match context.identity {
            None => {
                return match result {
                    Ok(CallResponse::Power(PowerRead {
                        uuid_error: Some(error),
                        ..
                    })) if self.needs_proof() => Err((*error).into()),
                    other => other,
                };
            }
            Some(Identity::InDoubt(found)) if self.accepts_new_mainboard(found) => {
                Identity::First(found)
            }
            Some(identity) => identity,
        };
        if is_current {
            let node = &self.record;
            let is_news = !matches!(identity, Identity::Own(_))
                || node.has_other_machine()
                || node.may_have_new_mainboard;
            self.identity = is_news.then(|| Box::new(identity));
        }
        let found = match identity {
            Identity::Own(_) | Identity::First(_) => return result,
            Identity::InDoubt(found) => Some(found),
            Identity::Other(found) => found,
            Identity::Twin(other, found) => {
                self.contact.forget();
                return Err(self.record.twin_error(other, found).into());
            }
        };
        self.contact.forget();
        match &self.phase {
            // A new mainboard needs its password before `baton enroll` can accept it.
            Phase::Working(work) if work.tries_password() => Ok(CallResponse::Power(
                PowerRead::new(PowerReading::Unknown, None),
            )),
            _ => Err(self.record.other_machine_error(found).into()),
        }
    }

    /// Whether the lock is held for a request. Power sync repeats emergency power-offs, which then
    /// have none.
    fn is_requested(&self) -> bool {
        let lock = self.record.intent.as_ref();
        match Initiator::of_lock(&self.record) {
            Initiator::Emergency | Initiator::PowerSync | Initiator::CleanUp => {
                lock.is_some_and(|lock| lock.request.is_some())
            }
            _ => true,
        }
    }

    /// Whether a read counts only if it shows the node's own machine. That holds during a fence,
    /// except for an operator's emergency power-off.
    fn needs_proof(&self) -> bool {
        self.record.is_protected_by(Kind::Fence) && !self.has_emergency_request()
    }

    fn has_emergency_request(&self) -> bool {
        self.record.lock_caller() == Some(Caller::Emergency) && self.is_requested()
    }

    /// Whether the next read waits for the UUID as long as for the power state. No fence may delay
    /// an operator's emergency power-off, whose first read comes before its lock.
    #[must_use]
    pub fn needs_uuid(&self) -> bool {
        let is_first_read = matches!(&self.phase, Phase::InitialRead { waiting, .. }
            if matches!(waiting.request, NodeRequest::Power { caller: Caller::Emergency, .. }));
        self.needs_proof() && !is_first_read
    }

    /// Whether an unknown UUID is learned: after a repair, or for a request.
    fn accepts_new_mainboard(&self, found: SystemUuid) -> bool {
        let node = &self.record;
        let is_accepted = self.identity.as_deref() == Some(&Identity::First(found));
        let is_repaired = node.may_have_new_mainboard || needs_recovery(node);
        (is_accepted || self.is_requested() || is_repaired) && !self.needs_proof()
    }

    /// Proposes what the last read changes. Returns whether anything was proposed.
    pub(super) fn store_identity(&mut self, out: &mut Vec<Effect>) -> bool {
        let (node, read) = (&self.record, self.identity.clone());
        // No later read may accept the UUID again, so it stays until it is stored.
        self.identity
            .take_if(|one| !matches!(**one, Identity::First(_)));
        let (edit, uuid) = match read.as_deref() {
            Some(Identity::Own(found) | Identity::First(found)) => (
                node.has_other_machine()
                    .then_some(NodeEdit::Lift(Kind::Identity)),
                Some(*found),
            ),
            Some(Identity::InDoubt(found) | Identity::Other(Some(found)))
                if !node.has_other_machine() =>
            {
                let reason = format!("the BMC now reports the machine {found}").into();
                (
                    Some(NodeEdit::Protect((Kind::Identity, Some(reason)))),
                    node.system_uuid(),
                )
            }
            _ => return false,
        };
        let changes = edit
            .map(NodeChange::Edit)
            .into_iter()
            .chain(uuid.map(NodeChange::Identity));
        self.propose_if_unchanged(changes.collect(), out);
        true
    }
}
