//! Suspends *waiting work*. That is an operation in a provision state such as `clean wait`: it
//! waits for the machine, and holds the node's lock meanwhile. Suspending it releases the lock for
//! a user's request. The operation takes the lock again afterwards.
//!
//! Ironic holds no lock in a waiting state, so its operators can reboot a machine whose boot hangs.
//! Suspension allows the same in baton (ADR 25).

use super::{AfterCommit, NodeCore, Phase};
use crate::interface::{Context, Effect};
use crate::work::WORK_LIMIT;
use crate::work::early_end::{Cause, end_early};
use crate::work::steps;
use baton_model::command::{NodeChange, by};
use baton_model::machine::Flow;
use baton_model::node::intent::IntentKind;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::unfinished::{Suspended, Unfinished};
use baton_model::node::verdict::{MustBeOff, must_be_off};

/// Returns the provision verb that starts the operation to which this waiting state belongs. The
/// verb names the purpose of the lock.
const fn verb_of(state: ProvisionState) -> Option<Verb> {
    Some(match state {
        ProvisionState::WaitCallBack => Verb::Deploy,
        ProvisionState::CleanWait => Verb::Clean,
        ProvisionState::ServiceWait => Verb::Service,
        ProvisionState::InspectWait => Verb::Inspect,
        ProvisionState::RescueWait => Verb::Rescue,
        _ => return None,
    })
}

impl NodeCore {
    /// Releases the lock of waiting work. Returns `false` if the node has no waiting work.
    pub(super) fn suspend(&mut self, out: &mut Vec<Effect>) -> bool {
        let node = &self.record;
        let intent = match &self.phase {
            Phase::Working(work) if node.waits_with_lock() && !work.is_ending() => work.intent,
            _ => return false,
        };
        let left = Unfinished {
            suspended: Some(Suspended::Resume),
            ..node.unfinished
        };
        let mut changes = Vec::from_iter(left.change(node));
        changes.extend(self.contact.revocation_change(node));
        changes.push(NodeChange::CloseIntent(intent));
        self.propose(None, changes, AfterCommit::Idle, out);
        true
    }

    /// Continues suspended work, or fails it. If the machine was powered off meanwhile, it stays
    /// off, and the work remains suspended until the machine is powered on or the provision state
    /// times out.
    pub(super) fn resume(&mut self, context: Context<'_>, out: &mut Vec<Effect>) -> bool {
        let node = &self.record;
        let Some(verb) = verb_of(node.provision_state) else {
            return false;
        };
        let expect = Some(node.revision);
        // A record that was written below feature level 3 stores no suspension. Its only sign of
        // suspended work is that an abort is pending on the running step.
        let is_to_end = || {
            Flow::of(node.provision_state).is_some_and(|flow| steps::is_abort_pending(node, flow))
        };
        let is_off = node.power_state == Some(PowerState::Off);
        // A power request has ended without reaching its target, for example because its lock was
        // forcibly released. The machine might have been powered off nevertheless.
        let is_unmet = node
            .power_source
            .is_some_and(|source| source.cause == PowerCause::Unmet);
        match node.unfinished.suspended {
            Some(Suspended::Fail) => {
                let error = "A power request has stopped the deploy agent during a step, so it is not known \
                             what was done.";
                let changes = end_early(node, Cause::Failure, error, context.environment());
                self.propose(expect, changes, AfterCommit::Idle, out);
                return true;
            }
            _ if is_off || is_unmet => return false,
            // The machine has started by itself, because a request would have ended the stop.
            _ if must_be_off(node) != MustBeOff::No => return false,
            None if !is_to_end() => return false,
            Some(Suspended::Resume) | None => {}
        }
        let left = Unfinished {
            suspended: None,
            ..node.unfinished
        };
        let kind = IntentKind::Provision { verb };
        let mut changes = vec![self.intent(context, kind, WORK_LIMIT, None, None)];
        changes.extend(left.change(node));
        if Ramdisk::of(node).is_none() {
            // A power request has revoked the agent's token, so the ramdisk has to be booted again.
            changes.push(by(Verb::Resume));
        }
        self.lock_requested_at = context.now;
        let then = AfterCommit::Start {
            caller: None,
            is_awaited: true,
        };
        self.propose(expect, changes, then, out);
        true
    }
}
