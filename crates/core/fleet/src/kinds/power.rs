//! Changes the power state, and waits for the result.

use crate::backend::Request;
use crate::kind::{Failure, Kind, Next, Step, View, check_in_service, skip_unless_allowed};
use crate::retry::Retries;
use baton_model::node::power::{Caller, PowerRequest, PowerState};
use baton_model::node::protection::ProtectionKind;
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::Action;
use baton_model::state::ClusterState;
use serde_json::json;
use std::collections::HashSet;

/// Timeout for the power change of one machine; large servers need minutes for a restart.
const MINUTES_MAX: u64 = 15;

pub(super) struct Power {
    pub(super) request: PowerRequest,
    pub(super) selection: Selection,
}

/// How the operator has selected a machine.
#[derive(Clone, Copy)]
pub(super) enum Selection {
    /// By a pattern or a filter.
    Matched,
    /// By its name, in a list for which [`is_mixed_list`] or [`leaks_in_list`] holds.
    Listed,
    /// By its name, and so in spite of a maintenance or a leak.
    Named,
}

/// Whether a start has several names, of which at least one has no [`skip_reason_in_list`]. Such a
/// list can be older than the protections of the others, so it is no consent to start those.
#[must_use]
pub fn is_mixed_list(state: &ClusterState, select: &str, request: PowerRequest) -> bool {
    let select = select.to_lowercase();
    let words: HashSet<&str> = select
        .split_whitespace()
        .flat_map(|word| word.split(','))
        .collect();
    if request.target() != PowerState::On || words.len() < 2 {
        return false;
    }
    // A filter beside the names can leave only the protected ones, so this looks at all nodes.
    let named = Vec::from_iter(state.nodes().filter(|node| {
        words.contains(&*node.label().to_lowercase()) || words.contains(&*node.id.to_string())
    }));
    named.len() > 1 && named.iter().any(|node| skip_reason_in_list(node).is_none())
}

/// Whether a request would start a machine that leaks, and has more than its name.
#[must_use]
pub fn leaks_in_list(select: &str, request: PowerRequest, node: &NodeRecord) -> bool {
    request.target() == PowerState::On
        && node.is_protected_by(ProtectionKind::Leak)
        && !super::selector_names_only(select, node)
}

/// Returns why a start of several names leaves out this machine. A maintenance that baton has set
/// is no reason: after an outage, each machine of the list can have one.
#[must_use]
pub fn skip_reason_in_list(node: &NodeRecord) -> Option<Failure> {
    let mut kinds = [ProtectionKind::Leak, ProtectionKind::Maintenance].into_iter();
    let state = kinds
        .find(|kind| node.is_protected_by(*kind))?
        .description();
    let text = format!("skipped, because it is {state}; to include it, name it alone");
    Some(Failure::skipped(text))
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
        let (skipped, caller) = match self.selection {
            Selection::Matched => (skip_reason(self.request, view.node), Caller::Fleet),
            // This caller also respects a leak that begins while the start waits for its turn.
            Selection::Listed => (skip_reason_in_list(view.node), Caller::Fleet),
            Selection::Named => (None, Caller::Operator),
        };
        let send = Step::Send(Request::Power(self.request, caller), true);
        skipped.map_or(Ok(send), Err)
    }
}

/// Waits until an accepted power request has ended.
pub(crate) fn result<S>(request: PowerRequest, view: &View<'_>) -> Next<S> {
    let node = view.node;
    // A request clears the error. With one, it has failed, and baton goes on trying by itself.
    if node.target_power_state.is_some() && !node.has_power_error() {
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
