//! Validation of requests for a node, with Ironic's error messages.
//!
//! The checks are pure functions, so any conductor can run them before it forwards a request to the
//! conductor that manages the node. That conductor runs them when the request arrives. It runs them
//! again when the request has finished waiting for the node's lock, because the node may have
//! changed meanwhile.

use super::query;
use crate::work::{self, Rules};
use baton_model::apply::illegal;
use baton_model::node::edit::Refused;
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
        NodeRequest::Power { .. }
        | NodeRequest::PacedPower(_)
        | NodeRequest::Command(_)
        | NodeRequest::Connect(_)
        | NodeRequest::Password(_)
        | NodeRequest::EarlyBoot(_) => {}
    }
    match work::of_request(node, request) {
        Some((_, work)) => work.check(node, rules),
        None => Ok(()),
    }
}

/// Runs the checks that are common to all provision verbs.
fn check_verb(node: &NodeRecord, verb: Verb) -> Result<(), Refused> {
    let state = node.provision_state;
    if !verb.is_for_users(state) || state.after(verb).is_none() {
        return Err(illegal(node, verb));
    }
    decide(node, Initiator::Program, Action::Provision(verb)).into_result()
}
