//! Describes the commands and requests of users for the node history. The texts name fields, but
//! never their values, which can be secret.

use crate::http::identity::users::NAME_CHARS_MAX;
use baton_model::authority::authors::is_internal;
use baton_model::command::{Command, UserAction};
use baton_model::corrections::CorrectionsCommand;
use baton_model::ids::NodeId;
use baton_model::node::edit::NodeEdit;
use baton_model::node::protection::ProtectionKind as Kind;
use baton_model::object::ObjectCommand;
use baton_model::port::node::NodeRequest;
use baton_model::state::StateView;
use std::collections::BTreeSet;

/// Adds the user to a command that changes a node, or an object of one.
pub(crate) fn command(state: &StateView, user: Option<&str>, command: Command) -> Command {
    match action(user, || describe(state, &command)) {
        Some(action) => Command::Attributed((action, Box::new(command))),
        None => command,
    }
}

/// Adds the user to a request that changes a machine.
pub(crate) fn request(user: Option<&str>, node: NodeId, request: NodeRequest) -> NodeRequest {
    let asked = match &request {
        NodeRequest::Power { request, .. } | NodeRequest::PacedPower((request, _)) => {
            request.as_str()
        }
        NodeRequest::Provision { verb, .. } => verb.as_str(),
        NodeRequest::Command(command) => command.operation(),
        _ => return request,
    };
    match action(user, || Some((node, format!("requested \"{asked}\"")))) {
        Some(action) => NodeRequest::Attributed(Box::new((action, request))),
        None => request,
    }
}

fn action(
    user: Option<&str>,
    describe: impl FnOnce() -> Option<(NodeId, String)>,
) -> Option<UserAction> {
    let user: Box<str> = user?.chars().take(NAME_CHARS_MAX).collect();
    let (node, done) = describe()?;
    // A list of the history has only `event`, unless the client asks for details.
    let event = format!("{user} {done}.").into();
    Some(UserAction { node, user, event })
}

fn describe(state: &StateView, command: &Command) -> Option<(NodeId, String)> {
    let deleted;
    let (verb, object) = match command {
        Command::NodeCreate(node) => return Some((node.id, "created the node".to_owned())),
        Command::NodeEdit(edit) => return Some((edit.node, describe_edits(&edit.edits)?)),
        Command::NodeDelete(delete) => return Some((delete.node, "deleted the node".to_owned())),
        Command::LockBreak(lock) => return Some((lock.node, "broke the lock".to_owned())),
        // `apply` writes the rows, one for each node that the decision changes.
        Command::Corrections(CorrectionsCommand::Resume(_) | CorrectionsCommand::Accept(_)) => {
            return Some((NodeId::default(), String::new()));
        }
        Command::Object(ObjectCommand::Create(object)) => ("created", &**object),
        Command::Object(ObjectCommand::Replace { object, .. }) => ("changed", &**object),
        Command::Object(ObjectCommand::Delete { kind, id }) => {
            deleted = state.read().objects().get(*kind, *id).cloned()?;
            ("deleted", &*deleted)
        }
        _ => return None,
    };
    let kind = object.kind.noun().to_lowercase();
    Some((object.node?, format!("{verb} the {kind} {}", object.id)))
}

fn describe_edits(edits: &[NodeEdit]) -> Option<String> {
    match edits {
        [
            NodeEdit::Maintenance { on: true, .. }
            | NodeEdit::Protect((Kind::Fence, _))
            | NodeEdit::RebootFence(true),
        ] => {
            return Some("set maintenance".to_owned());
        }
        [
            NodeEdit::Maintenance { .. }
            | NodeEdit::RebootFence(false)
            | NodeEdit::Lift(Kind::Maintenance | Kind::Fence | Kind::Fault(_)),
        ] => {
            return Some("ended maintenance".to_owned());
        }
        [NodeEdit::Protect((kind, _))] => {
            return Some(format!("added the protection {}", kind.as_str()));
        }
        [NodeEdit::Lift(kind)] => return Some(format!("lifted the protection {}", kind.as_str())),
        _ => {}
    }
    let fields = Vec::from_iter(edits.iter().flat_map(fields).collect::<BTreeSet<_>>());
    (!fields.is_empty()).then(|| format!("changed {}", fields.join(", ")))
}

fn fields(edit: &NodeEdit) -> Vec<&str> {
    vec![match edit {
        NodeEdit::Name(_) => "name",
        NodeEdit::Driver(_) => "driver",
        NodeEdit::Interfaces(_) => "interfaces",
        NodeEdit::DriverInfo(_) => "driver_info",
        NodeEdit::Properties(_) => "properties",
        NodeEdit::InstanceInfo(_) => "instance_info",
        NodeEdit::TargetRaidConfig(_) => "target_raid_config",
        NodeEdit::Traits(_) => "traits",
        NodeEdit::InstanceUuid(_) => "instance_uuid",
        NodeEdit::ChassisUuid(_) => "chassis_uuid",
        NodeEdit::ParentNode(_) => "parent_node",
        NodeEdit::ConductorGroup(_) => "conductor_group",
        NodeEdit::ResourceClass(_) => "resource_class",
        NodeEdit::Owner(_) => "owner",
        NodeEdit::Lessee(_) => "lessee",
        NodeEdit::AutomatedClean(_) => "automated_clean",
        NodeEdit::Protected(_) => "protected",
        NodeEdit::Retired(_) => "retired",
        NodeEdit::DisablePowerOff(_) => "disable_power_off",
        NodeEdit::ConsoleEnabled(_) => "console_enabled",
        NodeEdit::BootMode(_) => "boot_mode",
        NodeEdit::SecureBoot(_) => "secure_boot",
        NodeEdit::Pin(_) => "pin",
        NodeEdit::Rack(_) => "rack",
        NodeEdit::Maintenance { .. } => "maintenance",
        NodeEdit::Protect(_) | NodeEdit::Lift(_) | NodeEdit::RebootFence(_) => "protections",
        NodeEdit::Keep(kept) => return kept.names().filter(|name| !is_internal(name)).collect(),
        NodeEdit::TokenGiven | NodeEdit::System(_) | NodeEdit::Qualification(_) => {
            return Vec::new();
        }
    }]
}
