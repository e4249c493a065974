//! The users that all conductors share, and the identity of the caller.

use super::error::AdminError;
use super::openapi::Describe;
use super::typed::{JsonBody, JsonReply, JsonResult};
use super::{Admin, AdminState, auth};
use crate::http::error::ApiError;
use crate::http::identity::Identity;
use crate::http::identity::users::{NAME_CHARS_MAX, issue, role_of};
use crate::http::out::time;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use baton_admin_types::{self as wire, Role};
use baton_model::command::{Command, Refusal, Reply};
use baton_model::level::Feature;
use baton_model::object::{Kind, Object, ObjectCommand};
use std::sync::Arc;
use uuid::Uuid;

/// A revocation reads all users while it holds the records. Larger sites have Keystone.
const USERS_MAX: usize = 1000;

impl Describe for Identity {}

/// `GET /admin/v1/whoami`
pub(super) async fn whoami(
    State(admin): AdminState,
    identity: Identity,
) -> JsonReply<wire::WhoAmI> {
    let observing = admin.ports.observer.is_some();
    JsonReply::of(&wire::WhoAmI {
        user: identity.user(),
        role: match observing {
            true => wire::Role::Reader,
            false => auth::role_of(&admin.ports.policy, &identity),
        },
        observing,
    })
}

/// Returns all users. Callers whom the policy limits are refused, because they could add a user
/// whom it does not limit.
async fn users(admin: &Admin, identity: &Identity) -> Result<Vec<Arc<Object>>, AdminError> {
    if !matches!(identity, Identity::Admin(_)) {
        let text = "Only baton's own administrators manage users. Log in as one, or run `sudo baton` on a conductor.";
        return Err(AdminError::new(StatusCode::FORBIDDEN, text));
    }
    admin.ports.proposer.barrier().await?;
    let state = admin.ports.state.read();
    Ok(state.objects().after(Kind::User, None).cloned().collect())
}

fn find<'a>(users: &'a [Arc<Object>], name: &str) -> Result<&'a Arc<Object>, AdminError> {
    let found = users.iter().find(|user| user.name.as_deref() == Some(name));
    found.ok_or_else(|| {
        AdminError::not_found(format!(
            "The cluster has no user {name}. Users of an htpasswd file are changed in that file, on each conductor."
        ))
    })
}

fn describe(user: &Arc<Object>) -> wire::User {
    wire::User {
        name: user.name.clone().unwrap_or_default(),
        role: role_of(user),
        issued_at: time(user.updated_at.unwrap_or(user.created_at)).unwrap_or_default(),
    }
}

async fn commit(admin: &Admin, command: ObjectCommand) -> Result<(), AdminError> {
    match admin
        .ports
        .proposer
        .propose(Command::Object(command))
        .await?
    {
        Reply::Done { .. } => Ok(()),
        Reply::Refused(Refusal::Rule(refused)) => Err(ApiError::from(refused).into()),
        Reply::Refused(_) => Err(AdminError::conflict(
            "The user was modified concurrently; try again.",
        )),
    }
}

/// `GET /admin/v1/users`
pub(super) async fn list(State(admin): AdminState, identity: Identity) -> JsonResult<wire::Users> {
    let users = users(&admin, &identity)
        .await?
        .iter()
        .map(describe)
        .collect();
    Ok(JsonReply::of(&wire::Users { users }))
}

/// `POST /admin/v1/users`
pub(super) async fn add(
    State(admin): AdminState,
    identity: Identity,
    body: JsonBody<wire::UserRequest>,
) -> JsonResult<wire::UserAdded> {
    let wire::UserRequest {
        name,
        role,
        replace,
    } = body.parse(r#"{"name": "<name>", "role": "reader"}"#)?;
    let users = users(&admin, &identity).await?;
    admin.needs(Feature::Users, "Adding users")?;
    let is_name = name.len() <= NAME_CHARS_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte));
    if !is_name {
        return Err(AdminError::bad(format!(
            "The name of a user has 1 to {NAME_CHARS_MAX} ASCII letters, digits and `-_.@`, and begins with a letter or a digit."
        )));
    }
    if role == Role::Other {
        let roles = Role::ALL.map(Role::as_str).join(", ");
        return Err(AdminError::bad(format!("The role must be one of {roles}.")));
    }
    let env = &admin.ports.env;
    let mut object = Box::new(if replace {
        Object::clone(find(&users, &name)?)
    } else if users.len() < USERS_MAX {
        let id = Uuid::from_u64_pair(env.entropy.next_u64(), env.entropy.next_u64());
        Object {
            name: Some(name.as_str().into()),
            ..Object::new(Kind::User, id, env.clock.wall())
        }
    } else {
        let text = format!("The cluster has {USERS_MAX} users, which is the maximum.");
        return Err(AdminError::conflict(text));
    });
    let token = issue(&mut object, role, &*env.entropy);
    let command = match replace {
        true => ObjectCommand::Replace {
            expect: object.revision,
            object,
        },
        false => ObjectCommand::Create(object),
    };
    commit(&admin, command).await?;
    Ok(JsonReply::of(&wire::UserAdded { name, role, token }))
}

/// `DELETE /admin/v1/users/{user}`
pub(super) async fn revoke(
    State(admin): AdminState,
    identity: Identity,
    Path(name): Path<String>,
) -> JsonResult<wire::User> {
    let users = users(&admin, &identity).await?;
    let user = find(&users, &name)?;
    commit(
        &admin,
        ObjectCommand::Delete {
            kind: Kind::User,
            id: user.id,
        },
    )
    .await?;
    Ok(JsonReply::of(&describe(user)))
}
