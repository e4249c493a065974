//! Waiting states have a time limit at whoever owns the node.
//!
//! The limit counts from the last sign of life that this owner saw, or from when it became the owner: no wall clock takes
//! part, and a takeover grants the full time once more. Source of limits and texts: Ironic
//! `conductor/manager.py:_check_deploy_timeouts` and its relatives.

use super::{Context, Effect, Knobs, NodeCore, Then};
use crate::env::Mono;
use crate::node::early_end::{Cause, end_early};
use crate::node::provision::ProvisionState;
use crate::node::record::NodeRecord;
use crate::node::steps::{self, Flow, Progress};
use std::time::Duration;

/// Whether somebody has heard of the waiting machine: it moved on, or its agent's notes changed.
pub(super) fn is_sign_of_life(old: &NodeRecord, new: &NodeRecord) -> bool {
    old.provision_state != new.provision_state
        || old.provision_updated_at != new.provision_updated_at
        || old.driver_internal_info != new.driver_internal_info
        // Work that holds the lock has its own limits.
        || old.has_provision_lock()
        // Maintenance stops the clock.
        || old.maintenance != new.maintenance
}

/// The limit of a state, and what is said when it has passed.
fn limit(node: &NodeRecord, knobs: &Knobs) -> Option<(Duration, String)> {
    let waits = &knobs.waits;
    let ramdisk = |work: &str, of: &str| {
        format!(
            "Timeout reached while {work} the node. Please check if the ramdisk responsible for the {of} is running on \
             the node."
        )
    };
    match node.provision_state {
        ProvisionState::WaitCallBack => Some((
            waits.deploy?,
            format!(
                "Timeout reached while waiting for callback for node {}",
                node.id
            ),
        )),
        ProvisionState::CleanWait => Some((waits.clean?, ramdisk("cleaning", "cleaning"))),
        ProvisionState::InspectWait => Some((waits.inspect?, ramdisk("inspecting", "inspection"))),
        ProvisionState::RescueWait => Some((
            waits.rescue?,
            "Timeout reached while waiting for rescue ramdisk callback for node".to_owned(),
        )),
        ProvisionState::ServiceWait => Some((waits.service?, ramdisk("servicing", "servicing"))),
        _ => None,
    }
}

/// The running step, if the node waits for one.
fn waits_on(node: &NodeRecord) -> String {
    let step = Flow::of(node.provision_state)
        .and_then(|flow| Progress::of(node, flow).running().map(steps::name));
    step.map_or_else(String::new, |step| format!(" Failed on step {step}."))
}

impl NodeCore {
    /// When the patience with a waiting node ends, and what is said then.
    pub(super) fn patience_ends(&self, knobs: &Knobs) -> Option<(Mono, String)> {
        if self.record.maintenance {
            return None;
        }
        let (span, text) = limit(&self.record, knobs)?;
        Some((self.waiting_since + span, text))
    }

    /// Fails a node that has waited for too long.
    pub(super) fn end_of_patience(&mut self, context: Context<'_>, out: &mut Vec<Effect>) -> bool {
        let Some((_, text)) = self
            .patience_ends(context.knobs)
            .filter(|(at, _)| *at <= context.now)
        else {
            return false;
        };
        let text = text + &waits_on(&self.record);
        let changes = end_early(&self.record, Cause::Timeout, &text, context.environment());
        self.propose(Some(self.record.revision), changes, Then::Rest, out);
        true
    }
}
