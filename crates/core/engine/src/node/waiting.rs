//! Timeouts of the waiting provision states, such as `clean wait`. The conductor that manages the
//! node enforces them.
//!
//! A timeout counts from the last sign of progress that this conductor saw (`is_sign_of_life`), or
//! from when the conductor began to manage the node. So the wall clock is not involved, and a
//! takeover restarts the timeout. Source of limits and messages: Ironic
//! `conductor/manager.py:_check_deploy_timeouts` and similar functions.

use super::NodeCore;
use crate::interface::{Context, Effect};
use crate::work::early_end::{Cause, end_early};
use baton_model::env::Mono;
use baton_model::machine::Flow;
use baton_model::node::early_boot;
use baton_model::node::provision::ProvisionState;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{self, Progress};
use baton_model::node::unfinished::PowerCleanup;
use baton_model::settings::NodeSettings;
use std::time::Duration;

/// Whether a change of the record restarts the timeout, for example a state transition or new data
/// from the agent.
pub(super) fn is_sign_of_life(old: &NodeRecord, new: &NodeRecord) -> bool {
    old.provision_state != new.provision_state
        || old.provision_updated_at != new.provision_updated_at
        || old.driver_internal_info != new.driver_internal_info
        // An operation that holds the node's lock has its own time limits, so this timeout counts
        // from the release of the lock.
        || old.has_provision_lock()
        // The timeout does not run during maintenance.
        || old.maintenance != new.maintenance
}

/// Returns the timeout of the node's state, and the error message for its expiry.
fn limit(node: &NodeRecord, settings: &NodeSettings) -> Option<(Duration, String)> {
    let waits = &settings.waits;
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
        _ => Ramdisk::is_early(node).then(|| (early_boot::WAIT_MAX, String::new())),
    }
}

/// Returns the suffix of the error message that names the running step; empty if there is none.
fn step_suffix(node: &NodeRecord) -> String {
    let step = Flow::of(node.provision_state)
        .and_then(|flow| Progress::of(node, flow).running().map(steps::name));
    step.map_or_else(String::new, |step| format!(" Failed on step {step}."))
}

impl NodeCore {
    /// Returns when the node's waiting state times out, and the error message for that case.
    pub(super) fn wait_deadline(&self, settings: &NodeSettings) -> Option<(Mono, String)> {
        if self.record.maintenance {
            return None;
        }
        let (span, text) = limit(&self.record, settings)?;
        Some((self.waiting_since + span, text))
    }

    /// Fails the node if its waiting state has timed out, or ends its early boot. Returns whether
    /// it did.
    pub(super) fn fail_if_timed_out(
        &mut self,
        context: Context<'_>,
        out: &mut Vec<Effect>,
    ) -> bool {
        let deadline = self.wait_deadline(context.settings);
        let Some((_, text)) = deadline.filter(|(at, _)| *at <= context.now) else {
            return false;
        };
        if Ramdisk::is_early(&self.record) {
            let changes = early_boot::end(&self.record, Some(PowerCleanup::Stop));
            self.propose_if_unchanged(changes, out);
            return true;
        }
        let mut text = text + &step_suffix(&self.record);
        if let Some(problem) = self.boot_problem() {
            text = format!("{text} Cause: {problem}");
        }
        let changes = end_early(&self.record, Cause::Timeout, &text, context.environment());
        self.propose_if_unchanged(changes, out);
        true
    }
}
