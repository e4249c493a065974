//! Learns the UUID of the node's machine. Power sync compares it before it records a new power
//! state, and before each command, because DHCP can give the address of a BMC to another one.

use super::NodeCore;
use crate::interface::{CallError, Context, Effect};
use crate::work::safety;
use baton_model::command::NodeChange;
use baton_model::hardware::{PowerDriver, bmc_target};
use baton_model::level::Feature;
use baton_model::machine::{Call, CallResponse};
use baton_model::node::edit::NodeEdit;
use baton_model::node::protection::ProtectionKind;
use uuid::Uuid;

/// The read of the UUID.
#[derive(Clone, Debug, Default)]
pub(super) enum IdentityRead {
    #[default]
    Due,
    /// It is not repeated: some BMCs report no UUID.
    Sent,
    /// The record does not show this result yet.
    Found(Box<Uuid>),
}

impl NodeCore {
    /// Reads the UUID if the record has none, or to see whether the node's machine is back.
    pub(super) fn read_identity(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let node = &self.record;
        let is_due = node.identity.is_none() && matches!(self.identity, IdentityRead::Due);
        if (is_due || node.has_other_machine()) && context.has(Feature::Protections) {
            self.identity = IdentityRead::Sent;
            // Every call checks a UUID in `driver_info`.
            let is_checked = bmc_target(node).is_ok_and(|target| target.system_uuid().is_some());
            if PowerDriver::of(node).has_bmc() && !is_checked {
                self.start_side_read(None, Call::ReadSystemUuid, out);
            }
        }
    }

    /// Reads the UUID after an unexpected power state. The BMC gets one call at a time, so the
    /// result arrives before that of the confirming read.
    pub(super) fn check_identity(&mut self, out: &mut Vec<Effect>) {
        if self.record.identity.is_some() {
            self.start_side_read(None, Call::ReadSystemUuid, out);
        }
    }

    pub(super) fn has_found_other_machine(&self) -> bool {
        matches!((&self.identity, self.record.identity),
            (IdentityRead::Found(found), Some(own)) if own != **found)
    }

    pub(super) fn on_identity(&mut self, result: &Result<CallResponse, CallError>) {
        match result {
            Ok(CallResponse::SystemUuid(Some(found))) => {
                self.identity = IdentityRead::Found(Box::new(*found));
            }
            Err(CallError::QueueFull(_)) => self.identity = IdentityRead::Due,
            _ => {}
        }
    }

    /// Proposes what the last read changes. Returns whether anything was proposed.
    pub(super) fn store_identity(&mut self, out: &mut Vec<Effect>) -> bool {
        let IdentityRead::Found(found) = &self.identity else {
            return false;
        };
        let (node, store) = (&self.record, NodeChange::Identity(**found));
        let changes = match node.identity {
            None => vec![store],
            Some(own) if own == **found && node.has_other_machine() => {
                vec![
                    NodeChange::Edit(NodeEdit::Lift(ProtectionKind::Identity)),
                    store,
                ]
            }
            Some(own) if own != **found && !node.has_other_machine() => {
                vec![safety::protect_other_machine(**found)]
            }
            Some(_) => {
                self.identity = IdentityRead::Due;
                return false;
            }
        };
        self.propose_if_unchanged(changes, out);
        true
    }
}
