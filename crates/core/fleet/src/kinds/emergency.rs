//! The emergency power-off: breaks the node's lock, then powers the machine off.
//!
//! The power-off also cancels a queued power-on, and the power change that a pending clean-up would
//! make. Older fleet operations then leave the machine alone, and power sync keeps it off.

use super::power::result;
use crate::backend::Request;
use crate::kind::{Failure, Kind, Next, Step, View};
use crate::retry::Retries;
use crate::runner::Runner;
use baton_model::ids::NodeId;
use baton_model::node::power::PowerRequest;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::decide_emergency;

/// The reason given in `last_error` of the interrupted work.
pub const REASON: &str = "emergency power-off";

pub(super) struct EmergencyOff;

/// Runs a kind that ends in an emergency power-off. Older operations must also leave a machine
/// alone that could not be switched, for example after the firmware update that was in the way.
pub(super) async fn run(runner: &Runner, node: NodeId, kind: impl Kind) -> Result<(), Failure> {
    let result = runner.run(node, &kind).await;
    if result.is_err() {
        drop(
            runner
                .request(node, Request::EmergencyFailed, Retries::TAKEOVER)
                .await,
        );
    }
    result
}

/// Whether the node is locked by other work than a hard power-off, and may be switched off. A
/// firmware job can begin at any moment, so this holds only for one revision of the record.
#[must_use]
pub fn may_break(node: &NodeRecord) -> bool {
    node.intent
        .as_ref()
        .is_some_and(|intent| !intent.kind.is_hard_power_off())
        && decide_emergency(node).is_ok()
}

impl Kind for EmergencyOff {
    type Stage = bool;
    const FIRST: bool = false;
    /// An attempt can wait seconds for a conductor or a lock, and a minute allows ten of those.
    /// Other refusals come at once, and last while work ends.
    const RETRIES: Retries = Retries {
        unavailable_s: 60,
        locked_s: 60,
        failed_s: 10,
        invalid_s: 10,
    };
    const OUTLASTS_CLIENT: bool = true;

    fn next(&self, is_sent: &bool, view: &View<'_>) -> Next<bool> {
        if *is_sent {
            return result(PowerRequest::Off, view);
        }
        decide_emergency(view.node)?;
        Ok(Step::Send(Request::EmergencyOff, true))
    }

    /// The clean-up after interrupted work can take the lock again.
    fn unblock(_: &Request, node: &NodeRecord) -> Option<Request> {
        if decide_emergency(node).is_err() {
            None
        } else if may_break(node) {
            Some(Request::BreakLock)
        } else if node.is_locked() {
            // An ordinary power-off keeps its lock, because ending its BMC session could take
            // longer than it does.
            Some(Request::IgnoreUpdate)
        } else {
            // That state refuses power requests.
            (node.provision_state == ProvisionState::CleanWait).then(|| Request::verb(Verb::Abort))
        }
    }
}
