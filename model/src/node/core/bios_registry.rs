//! Reads the registry of BIOS settings each time their values have been stored, once the node is
//! idle. No work depends on the registry, and a failed read leaves the record unchanged.

use super::{Context, Effect, NodeCore, ReadError, Then};
use crate::command::NodeChange;
use crate::env::Mono;
use crate::machine::{Answer, BiosRegistry, Call};
use crate::object::Kind;
use crate::pool::Priority;
use std::time::Duration;

/// The minimum delay before a retry when this conductor has no capacity for the read. There is no
/// timer for it: power sync wakes the core often enough.
const PAUSE: Duration = Duration::from_secs(10);

/// The pending action: read the registry at a given time, or store the registry that was read.
#[derive(Clone, Debug)]
pub(super) enum RegistryRead {
    Ask(Mono),
    Record(Box<BiosRegistry>),
}

impl NodeCore {
    pub(super) fn note_bios_settings(&mut self, changes: &[NodeChange]) {
        let is_bios = |change: &NodeChange| matches!(change, NodeChange::Findings { kind, .. } if *kind == Kind::Bios);
        if &*self.record.interfaces.bios == "redfish" && changes.iter().any(is_bios) {
            self.registry = Some(RegistryRead::Ask(Mono(0)));
        }
    }

    pub(super) fn on_registry(&mut self, context: Context<'_>, result: &Result<Answer, ReadError>) {
        let next = match result {
            Ok(Answer::BiosRegistry(Some(found)))
                if self.record.bios_registry != Some(found.id) =>
            {
                RegistryRead::Record(Box::new(found.clone()))
            }
            Ok(Answer::Running(_)) | Err(ReadError::NoRoom(_)) => {
                RegistryRead::Ask(context.now + PAUSE)
            }
            _ => return,
        };
        // If the values were read again meanwhile, the registry is read again too.
        self.registry.get_or_insert(next);
    }

    /// Performs the pending action, if it is due. Returns whether anything was proposed.
    pub(super) fn follow_registry(&mut self, context: Context<'_>, out: &mut Vec<Effect>) -> bool {
        match self.registry.take() {
            Some(RegistryRead::Ask(at)) if at <= context.now && context.level >= 2 => {
                self.inquire(None, Call::ReadBiosRegistry, Priority::Recovery, out);
            }
            Some(RegistryRead::Record(found)) => {
                self.propose(
                    None,
                    vec![NodeChange::BiosRegistry(*found)],
                    Then::Rest,
                    out,
                );
                return true;
            }
            later => self.registry = later,
        }
        false
    }
}
