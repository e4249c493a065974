//! Decides about a power request of Nova. Nova starts a machine only for a tenant, but its periodic
//! comparison stops machines by itself. So baton asks who is behind a stop (ADR 73).
//!
//! This module has no I/O. The test `compute_table` has the outcome for each input.

use baton_model::node::edit::Refused;
use baton_model::node::power::{Caller, PowerCause, PowerRequest, PowerState};
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::{Action, Facts, Initiator};
use baton_model::outbox::{Contradiction, state_shown_to_nova};
use baton_model::port::compute::StopAuthor;
use baton_model::state::ClusterState;
use uuid::Uuid;

/// Why the sender of a request may be Nova.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sender {
    /// It is `[notifier] compute_user`.
    ComputeUser,
    /// That option is not set, baton sends power events, and it is `nova` or nova-compute.
    UsualName,
    /// It is another service, or another user `nova`. This guess protects held nodes and leaking
    /// machines of a site that has not told baton about Nova.
    Service,
}

/// A power request that may come from Nova.
#[derive(Clone, Copy)]
pub(super) struct ComputeRequest {
    pub(super) power: PowerRequest,
    pub(super) sender: Sender,
    /// Whether it has arrived at the Bare Metal API, and is no part of a fleet operation.
    pub(super) is_direct: bool,
    /// For whom it is carried out if it does not count as Nova's.
    pub(super) ordinary_caller: Caller,
}

/// What Nova and the notifier know.
#[derive(Clone, Copy)]
pub(super) struct Evidence {
    /// Nova's response to the question about [`ComputeRequest::server_to_ask_about`].
    pub(super) author: Option<StopAuthor>,
    /// A power change that the request would undo, and that Nova has not processed.
    pub(super) contradiction: Option<Contradiction>,
    pub(super) sends_events: bool,
}

/// What happens to a request.
pub(super) enum Outcome {
    /// The node's conductor carries it out for this caller.
    Obey(Caller),
    /// It succeeds without a command.
    Accept,
    Refuse(Refused),
}

/// The result of [`decide`].
pub(super) struct Decision {
    pub(super) outcome: Outcome,
    /// Whether Nova needs an event, because it has stopped the server of a machine that stays on.
    pub(super) corrects_server: bool,
}

impl From<Outcome> for Decision {
    fn from(outcome: Outcome) -> Self {
        Self {
            outcome,
            corrects_server: false,
        }
    }
}

impl ComputeRequest {
    fn is_stop(self) -> bool {
        self.power.target() == PowerState::Off
    }

    /// Returns the server, if Nova must be asked who is behind this request.
    pub(super) fn server_to_ask_about(self, node: &NodeRecord) -> Option<Uuid> {
        let has_author = self.is_stop() && self.is_direct && self.sender != Sender::Service;
        node.instance_uuid.filter(|_| has_author)
    }
}

/// Decides about a request, by the records as they are after Nova's response.
pub(super) fn decide(
    state: &ClusterState,
    node: &NodeRecord,
    request: ComputeRequest,
    evidence: Evidence,
) -> Decision {
    let event = node.instance_uuid.and_then(|id| state.event_of(id));
    // After a stop by its comparison, Nova is shown "power off" until it has the event.
    let is_correcting = event.is_some_and(|event| {
        event.cause == PowerCause::Comparison && state_shown_to_nova(state, event).is_some()
    });
    // No tenant can stop the server before Nova has that event, or the tenant has started it.
    let implied_author = is_correcting.then_some(StopAuthor::Comparison);
    let was_asked = request.server_to_ask_about(node).is_some();
    let author = evidence.author.or(implied_author).filter(|_| was_asked);

    if author == Some(StopAuthor::Comparison)
        && let Some(decision) = disobey_comparison(node)
    {
        return decision;
    }

    let is_for_held_node = request.is_direct && node.held.is_some();
    let counts_as_nova = match request.sender {
        Sender::ComputeUser => true,
        Sender::UsualName => is_correcting || is_for_held_node,
        Sender::Service => is_for_held_node,
    };
    if !counts_as_nova {
        return Outcome::Obey(request.ordinary_caller).into();
    }

    if let Some(change) = evidence.contradiction
        && author.is_none()
        && request.is_stop()
    {
        return Outcome::Refuse(race(node, request.power, change)).into();
    }

    let knows_state =
        event.is_some_and(|event| event.is_recorded() && Some(event.state) == node.power_state);
    let facts = Facts {
        is_compute_stale: author.is_none() && !knows_state,
        ..Facts::default()
    };
    let verdict = facts.decide(node, Initiator::Compute, Action::Power(request.power));
    if let Err(refused) = verdict.into_result() {
        return Outcome::Refuse(refused).into();
    }

    // The comparison stops no server whose BMC is silent, and has last shown the machine running.
    // Only the last power event tells whether Nova may have seen the machine off meanwhile.
    let fell_silent_while_running = node.power_state.is_none()
        && evidence.sends_events
        && event.is_none_or(|event| event.state == PowerState::On);
    let is_tenant =
        author == Some(StopAuthor::Tenant) || request.is_stop() && fell_silent_while_running;
    // Unlike Nova, a program has a power state of its own, so its request ends a hold.
    let ends_hold = is_tenant && node.is_held_expecting(PowerState::On);
    let caller = if ends_hold {
        Caller::Program
    } else {
        Caller::Compute
    };
    Outcome::Obey(caller).into()
}

/// Decides about a stop by the comparison, unless it repeats a stop that somebody has requested.
fn disobey_comparison(node: &NodeRecord) -> Option<Decision> {
    let is_held = node.is_held_expecting(PowerState::Off);
    if node.power_state != Some(PowerState::Off) && !node.should_run() && !is_held {
        return None;
    }
    let runs = node.power_state == Some(PowerState::On);
    let outcome = if runs && is_held {
        // Nova would repeat the request after 409, and lock its tenant out for minutes.
        let text = format!(
            "Node {} stays in the state \"power on\" until an operator decides. See `baton corrections`.",
            node.id
        );
        Outcome::Refuse(Refused::new(400, text))
    } else {
        Outcome::Accept
    };
    Some(Decision {
        outcome,
        corrects_server: runs,
    })
}

/// The refusal of a stop that would undo a start that Nova has not processed yet.
fn race(node: &NodeRecord, request: PowerRequest, change: Contradiction) -> Refused {
    let text = format!(
        "The request \"{request}\" of Nova for node {} contradicts a newer power change that Nova may not have processed yet: \
         the power state changed to \"{}\" by {} {} s ago. Please retry in some seconds, when Nova has processed the power event for \
         instance {}.",
        node.id,
        change.state,
        change.cause.as_str(),
        change.age.as_secs(),
        node.instance_uuid.unwrap_or_default(),
    );
    Refused::new(409, text)
}
