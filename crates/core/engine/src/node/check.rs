//! Validation of requests for a node, with Ironic's error messages.
//!
//! The checks are pure functions, so any conductor can run them before it forwards a request to the
//! conductor that manages the node. That conductor runs them when the request arrives. It runs them
//! again when the request has finished waiting for the node's lock, because the node may have
//! changed meanwhile.

use super::query;
use crate::relatives::parent_in_maintenance;
use crate::work::{self, Rules, safety};
use baton_model::apply::illegal;
use baton_model::node::edit::Refused;
use baton_model::node::power::{Caller, PowerRequest, PowerState};
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::{Action, Initiator, decide};
use baton_model::port::node::NodeRequest;

/// Checks whether the node's record allows the request.
///
/// # Errors
/// The HTTP status and the message with which Ironic refuses the request.
pub fn check_request(
    node: &NodeRecord,
    request: &NodeRequest,
    rules: Rules,
) -> Result<(), Refused> {
    check_protections(node, request)?;
    match request {
        NodeRequest::SyncNow
        | NodeRequest::Inspect
        | NodeRequest::Probe(_)
        | NodeRequest::Event(_)
        | NodeRequest::IgnoreUpdate
        | NodeRequest::Console(_)
        | NodeRequest::Heartbeat(_)
        | NodeRequest::Observed(_)
        | NodeRequest::Seen(_) => return Ok(()),
        NodeRequest::Guarded(_) | NodeRequest::Attributed(_) => {
            return check_request(node, request.inner(), rules);
        }
        NodeRequest::Ask(call) => return query::check(node, call),
        NodeRequest::Provision { verb, .. } => check_verb(node, *verb)?,
        // A request on behalf of a child node must not power on a parent that is in maintenance: a
        // technician might be working on the parent.
        NodeRequest::Power {
            request: PowerRequest::On,
            caller: Caller::Relative,
            ..
        } if node.maintenance => return Err(parent_in_maintenance(node.id)),
        NodeRequest::Power { .. }
        | NodeRequest::PacedPower(_)
        | NodeRequest::Command(_)
        | NodeRequest::Connect(_)
        | NodeRequest::Password(_) => {}
    }
    match work::of_request(node, request) {
        Some((_, work)) => work.check(node, rules),
        None => Ok(()),
    }
}

fn check_protections(node: &NodeRecord, request: &NodeRequest) -> Result<(), Refused> {
    let starts = |request: PowerRequest| request.target() == PowerState::On;
    let (initiator, action) = match *request {
        NodeRequest::Power {
            request, caller, ..
        } if starts(request) => (caller.into(), Action::Start),
        NodeRequest::PacedPower((request, _)) if starts(request) => {
            (Initiator::Operator, Action::Start)
        }
        NodeRequest::Provision { verb, .. } => (Initiator::Program, Action::Provision(verb)),
        _ => return Ok(()),
    };
    decide(node, initiator, action).into_result()
}

/// Runs the checks that are common to all provision verbs.
fn check_verb(node: &NodeRecord, verb: Verb) -> Result<(), Refused> {
    let state = node.provision_state;
    if !verb.is_for_users(state) || state.after(verb).is_none() {
        return Err(illegal(node, verb));
    }
    if !matches!(verb, Verb::Manage | Verb::Adopt) {
        safety::check_not_writing(node, None)?;
    }
    if matches!(verb, Verb::Delete | Verb::Rebuild) && node.protected {
        let text = format!(
            "Node {} is protected and cannot be undeployed, rebuilt or deleted",
            node.id
        );
        return Err(Refused::new(403, text));
    }
    Ok(())
}
