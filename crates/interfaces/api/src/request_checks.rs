//! Checks of user requests that run in the API, before the change is proposed to the Raft log.
//!
//! The checks in `model::object::rules` keep the records consistent. They run when a log entry is
//! applied, so they must be the same in all versions of baton in a cluster. The checks here only
//! refuse requests, with Ironic's statuses and texts, and may differ between versions. Another
//! request could change the same records in the milliseconds between a check and the commit. That
//! does no harm, because consistency does not depend on these checks.

use baton_model::command::{Command, EditNode};
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::provision::ProvisionState;
use baton_model::node::verdict::{Action, Initiator, decide};
use baton_model::object::rules::{members, text};
use baton_model::object::vif::vif_of;
use baton_model::object::{Kind, Object, ObjectCommand};
use baton_model::state::ClusterState;
use uuid::Uuid;

/// Checks whether a user may request this change.
///
/// # Errors
/// Ironic's status and text.
pub(crate) fn check_command(
    state: &ClusterState,
    initiator: Initiator,
    command: &Command,
) -> Result<(), Refused> {
    match command {
        Command::NodeDelete(delete) => state.node(delete.node).map_or(Ok(()), |node| {
            decide(node, initiator, Action::Delete).into_result()
        }),
        Command::NodeEdit(edit) => check_owner(state, edit),
        Command::Object(ObjectCommand::Create(new)) => check_network(state, None, new),
        Command::Object(ObjectCommand::Replace { object: new, .. }) => {
            let Some(old) = state.objects().get(new.kind, new.id) else {
                return Ok(());
            };
            if old.node != new.node {
                check_move(state, old, new)?;
            }
            check_network(state, Some(old), new)
        }
        Command::Object(ObjectCommand::Delete { kind, id }) => {
            let found = state.objects().get(*kind, *id);
            found.map_or(Ok(()), |found| check_unused(state, found, "delete"))
        }
        _ => Ok(()),
    }
}

/// Refuses to change a node's `owner` project if the node's allocation has an `owner` too (Ironic
/// `api/controllers/v1/node.py`, `patch`).
fn check_owner(state: &ClusterState, edit: &EditNode) -> Result<(), Refused> {
    let is_new = |edit: &NodeEdit| matches!(edit, NodeEdit::Owner(Some(_)));
    let node = state.node(edit.node);
    let Some(node) = node.filter(|_| edit.edits.iter().any(is_new)) else {
        return Ok(());
    };
    let allocation = node.allocation_uuid;
    let allocation = allocation.and_then(|id| state.objects().get(Kind::Allocation, id));
    let is_owned = allocation.is_some_and(|found| {
        let body = found.fields();
        text(&body, "owner").is_some()
    });
    if !is_owned {
        return Ok(());
    }
    let text = format!(
        "Cannot update owner of node \"{}\" while it is allocated to an allocation with an owner.",
        node.id
    );
    Err(Refused::new(409, text))
}

/// Refuses a change to a port or port group with an attached VIF, because the instance would lose
/// its network (Ironic `conductor/manager.py`, `destroy_port`).
fn check_unused(state: &ClusterState, port: &Object, change: &str) -> Result<(), Refused> {
    if !matches!(port.kind, Kind::Port | Kind::Portgroup) {
        return Ok(());
    }
    let node = port.node.and_then(|node| state.node(node));
    match vif_of(port) {
        Some(vif) if !node.is_some_and(|node| node.maintenance) => {
            let noun = port.kind.noun().to_lowercase();
            let text = format!(
                "Cannot {change} the {noun} {} as it is bound to VIF {vif} for use. Detach the VIF, or set the node to \
                 maintenance.",
                port.id
            );
            Err(Refused::new(409, text))
        }
        _ => Ok(()),
    }
}

/// Checks the move of a port or port group to another node (Ironic `conductor/manager.py`,
/// `update_portgroup`).
fn check_move(state: &ClusterState, old: &Object, new: &Object) -> Result<(), Refused> {
    check_unused(state, old, "move")?;
    if old.kind != Kind::Portgroup {
        return Ok(());
    }
    let is_empty = old
        .node
        .is_none_or(|node| members(state, node, old.id).next().is_none());
    if !is_empty {
        let text = format!(
            "Portgroup {} can not be associated with another node because there are ports associated with this portgroup.",
            old.id
        );
        return Err(Refused::new(400, text));
    }
    let Some(node) = new.node.and_then(|node| state.node(node)) else {
        return Ok(());
    };
    let is_ready = matches!(
        node.provision_state,
        ProvisionState::Enroll
            | ProvisionState::Inspecting
            | ProvisionState::InspectWait
            | ProvisionState::Manageable
    );
    if is_ready || node.maintenance {
        return Ok(());
    }
    let text = format!(
        "Portgroup {} can not be associated to node {} unless the node is in a enroll, inspecting, inspect wait, manageable \
         state or in maintenance mode. Current state is '{}'.",
        old.id, node.id, node.provision_state
    );
    Err(Refused::new(409, text))
}

/// Checks that the first port of a port group is on the group's physical network (Ironic
/// `conductor/utils.py`, `validate_port_physnet`). Further ports need no check here, because
/// `rules` compares them with the ports that are already in the group.
fn check_network(state: &ClusterState, old: Option<&Object>, new: &Object) -> Result<(), Refused> {
    const NETWORK: &str = "physical_network";
    if new.kind != Kind::Port {
        return Ok(());
    }
    let body = new.fields();
    let before = old.map(|old| old.fields()).unwrap_or_default();
    let is_same = |key| text(&body, key) == text(&before, key);
    let wanted = text(&body, "portgroup_uuid").and_then(|id| Uuid::try_parse(id).ok());
    let (Some(group), Some(node), false) = (
        wanted.and_then(|id| state.objects().get(Kind::Portgroup, id)),
        new.node,
        is_same("portgroup_uuid") && is_same(NETWORK),
    ) else {
        return Ok(());
    };
    let is_first = members(state, node, group.id).all(|(other, _)| other.id == new.id);
    let of_group = group.fields();
    let theirs = text(&of_group, NETWORK).filter(|theirs| Some(*theirs) != text(&body, NETWORK));
    match theirs.filter(|_| is_first) {
        Some(theirs) => Err(Refused::new(
            409,
            format!(
                "Port with physical network {} cannot become a member of port group {} which is in physical network {theirs}.",
                text(&body, NETWORK).unwrap_or("None"),
                group.id
            ),
        )),
        None => Ok(()),
    }
}
