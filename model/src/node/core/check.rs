//! What the owner of a node refuses, with Ironic's texts.
//!
//! Pure, so that whoever takes a request for the owner can ask the same before handing it over. The owner asks when the
//! request arrives, and again when its turn comes: the node may have changed meanwhile.

use super::ask;
use crate::apply::illegal;
use crate::node::edit::Refused;
use crate::node::hold_rules;
use crate::node::power::{Caller, PowerRequest};
use crate::node::provision::Verb;
use crate::node::record::NodeRecord;
use crate::node::relatives::parent_in_maintenance;
use crate::node::safety;
use crate::node::work::{self, Rules};
use crate::port::node::NodeRequest;

/// Whether the node can do what is asked, as far as its record tells.
///
/// # Errors
/// Ironic's status and text.
pub fn check_request(
    node: &NodeRecord,
    request: &NodeRequest,
    rules: Rules,
) -> Result<(), Refused> {
    match request {
        NodeRequest::SyncNow
        | NodeRequest::Inspect
        | NodeRequest::Probe(_)
        | NodeRequest::Console(_)
        | NodeRequest::Heartbeat(_)
        | NodeRequest::Seen(_) => return Ok(()),
        NodeRequest::Ask(call) => return ask::check(node, call),
        NodeRequest::Provision { verb, .. } => check_verb(node, *verb)?,
        // Whoever is at the machine did not ask for it.
        NodeRequest::Power {
            request: PowerRequest::On,
            caller: Caller::Relative,
            ..
        } if node.maintenance => return Err(parent_in_maintenance(node.id)),
        NodeRequest::Power { .. }
        | NodeRequest::PacedPower(_)
        | NodeRequest::Command(_)
        | NodeRequest::Connect(_) => {}
    }
    match work::of_request(node, request) {
        Some((_, work)) => work.check(node, rules),
        None => Ok(()),
    }
}

/// What holds for every verb.
fn check_verb(node: &NodeRecord, verb: Verb) -> Result<(), Refused> {
    let state = node.provision_state;
    if !verb.is_for_users(state) || state.after(verb).is_none() {
        return Err(illegal(node, verb));
    }
    hold_rules::check_verb(node, verb)?;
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
