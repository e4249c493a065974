//! Changes the power state, and waits for the result.

use crate::backend::Request;
use crate::kind::{Failure, Kind, Next, Step, View, check_in_service, skip_unless_allowed};
use crate::retry::Retries;
use baton_model::node::power::{Caller, PowerRequest, PowerState};
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::Action;
use serde_json::json;

/// Timeout for the power change of one machine; large servers need minutes for a restart.
const MINUTES_MAX: u64 = 15;

pub(super) struct Power {
    pub(super) request: PowerRequest,
    /// Whether the operator has chosen this very machine.
    pub(super) is_named: bool,
}

/// Returns why a power action leaves out a machine that the operator has not named: a technician
/// might be working inside it, or it leaks.
#[must_use]
pub fn skip_reason(request: PowerRequest, node: &NodeRecord) -> Option<Failure> {
    let starts = request.target() == PowerState::On;
    let protection = skip_unless_allowed(node, Action::Power(request))
        .err()
        .filter(|_| starts);
    check_in_service(node).err().or(protection)
}

impl Kind for Power {
    type Stage = bool;
    const FIRST: bool = false;
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, is_sent: &bool, view: &View<'_>) -> Next<bool> {
        if *is_sent {
            return result(self.request, view);
        }
        match skip_reason(self.request, view.node) {
            Some(failure) if !self.is_named => Err(failure),
            _ if self.is_named => Ok(Step::Send(
                Request::Power(self.request, Caller::Operator),
                true,
            )),
            _ => Ok(Step::Send(
                Request::Power(self.request, Caller::Fleet),
                true,
            )),
        }
    }
}

/// Waits until an accepted power request has ended.
pub(crate) fn result<S>(request: PowerRequest, view: &View<'_>) -> Next<S> {
    let node = view.node;
    if node.target_power_state.is_some() {
        return view.wait_minutes(MINUTES_MAX);
    }
    let has_state = node.power_state == Some(request.target());
    // A reboot that was interrupted leaves the machine on too. One that succeeds clears the error.
    let is_reboot = matches!(request, PowerRequest::Reboot | PowerRequest::SoftReboot);
    match node.last_error.as_deref() {
        // When the BMC does not respond, the record keeps its old power state. So a matching
        // state alone does not prove success.
        Some(error) if !has_state || is_reboot || node.has_power_error() => Err(error.into()),
        _ if has_state => Ok(Step::Done),
        _ => Err(format!("the machine is in state {}", json!(node.power_state)).into()),
    }
}
