//! Reads the registry of BIOS settings each time their values have been stored, once the node is
//! idle. No work depends on the registry, and a failed read leaves the record unchanged.

use super::{AfterCommit, NodeCore};
use crate::interface::{CallError, Context, Effect};
use crate::pool::Priority;
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::machine::{BiosRegistry, Call, CallResponse};
use baton_model::object::Kind;
use std::time::Duration;

/// The minimum delay before a retry when this conductor has no capacity for the read. There is no
/// timer for it: power sync wakes the core often enough.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The pending action: read the registry at a given time, or store the registry that was read.
#[derive(Clone, Debug)]
pub(super) enum RegistryRead {
    ReadAt(Mono),
    Store(Box<BiosRegistry>),
}

impl NodeCore {
    pub(super) fn schedule_registry_read(&mut self, changes: &[NodeChange]) {
        let is_bios = |change: &NodeChange| matches!(change, NodeChange::Findings { kind, .. } if *kind == Kind::Bios);
        if &*self.record.interfaces.bios == "redfish" && changes.iter().any(is_bios) {
            self.registry = Some(RegistryRead::ReadAt(Mono(0)));
        }
    }

    pub(super) fn on_registry(
        &mut self,
        context: Context<'_>,
        result: &Result<CallResponse, CallError>,
    ) {
        let next = match result {
            Ok(CallResponse::BiosRegistry(Some(found)))
                if self.record.bios_registry != Some(found.id) =>
            {
                RegistryRead::Store(Box::new(found.clone()))
            }
            Ok(CallResponse::Running(_)) | Err(CallError::QueueFull(_)) => {
                RegistryRead::ReadAt(context.now + RETRY_DELAY)
            }
            _ => return,
        };
        // If the values were read again meanwhile, the registry is read again too.
        self.registry.get_or_insert(next);
    }

    /// Performs the pending action, if it is due. Returns whether anything was proposed.
    pub(super) fn advance_registry_read(
        &mut self,
        context: Context<'_>,
        out: &mut Vec<Effect>,
    ) -> bool {
        match self.registry.take() {
            Some(RegistryRead::ReadAt(at)) if at <= context.now && context.level >= 2 => {
                self.start_query(None, Call::ReadBiosRegistry, Priority::Recovery, out);
            }
            Some(RegistryRead::Store(found)) => {
                self.propose(
                    None,
                    vec![NodeChange::BiosRegistry(*found)],
                    AfterCommit::Idle,
                    out,
                );
                return true;
            }
            later => self.registry = later,
        }
        false
    }
}
