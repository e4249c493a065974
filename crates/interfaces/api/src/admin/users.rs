//! The users that all conductors share, and the identity of the caller.

use super::caller::Caller;
use super::error::AdminError;
use super::openapi::Describe;
use super::typed::{JsonBody, JsonReply, JsonResult};
use super::{Admin, AdminState, rights};
use crate::http::error::ApiError;
use crate::http::identity::Identity;
use crate::http::identity::users::{NAME_CHARS_MAX, expiry_of, issue, project_of, role_of};
use crate::http::out::time;
use crate::options::Auth;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use baton_admin_types::{self as wire, Role};
use baton_model::command::{Command, Refusal, Reply};
use baton_model::ids::WallMs;
use baton_model::object::revocation::Revoked;
use baton_model::object::user::check_not_last_admin;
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
            false => rights::role_of(&admin.ports.policy, &identity),
        },
        observing,
    })
}

/// `GET /admin/v1/endpoints`
pub(super) async fn endpoints(State(admin): AdminState) -> JsonReply<wire::Endpoints> {
    let members = admin.ports.cluster.report().members.into_iter();
    let conductors = members.map(|member| {
        let facts = member.health.and_then(|health| health.host);
        (member.host.to_string(), facts.unwrap_or_default().api_urls)
    });
    JsonReply::of(&wire::Endpoints {
        conductors: conductors.collect(),
    })
}

/// Returns the users of this conductor's `htpasswd` file who are not revoked.
async fn file_users(caller: &Caller) -> Vec<wire::User> {
    let all = caller.api.file_users().await.into_iter();
    let state = caller.admin.ports.state.read();
    let valid = all.filter(|(name, _)| Revoked::FileUser(name).since(&state).is_none());
    let describe = |(name, role): (String, _)| wire::User {
        name: name.into(),
        role,
        issued_at: String::new(),
        expires_at: None,
        paused_rollouts: Vec::new(),
        project: None,
    };
    valid.map(describe).collect()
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
            "The cluster has no user {name}. `baton user list` shows the users."
        ))
    })
}

fn describe(user: &Arc<Object>) -> wire::User {
    wire::User {
        name: user.name.clone().unwrap_or_default(),
        role: role_of(user),
        issued_at: time(user.updated_at.unwrap_or(user.created_at)).unwrap_or_default(),
        expires_at: expiry_of(user).and_then(time),
        paused_rollouts: Vec::new(),
        project: project_of(user),
    }
}

async fn commit(admin: &Admin, command: Command) -> Result<(), AdminError> {
    match admin.ports.proposer.propose(command).await? {
        Reply::Done { .. } => Ok(()),
        Reply::Refused(Refusal::Rule(refused)) => Err(ApiError::from(refused).into()),
        Reply::Refused(_) => Err(AdminError::conflict(
            "The user was modified concurrently; try again.",
        )),
    }
}

/// Commits a command that takes rights from a user. Returns the user's rollouts, which it pauses:
/// first, in case this conductor dies, and again for those that the user has started meanwhile.
async fn take_rights(admin: &Admin, name: &str, command: Command) -> Result<Vec<u32>, AdminError> {
    let mut paused = admin.pause_rollouts_of(name).await?;
    commit(admin, command).await?;
    paused.extend(admin.pause_rollouts_of(name).await?);
    Ok(paused)
}

/// Refuses as `apply` would, before any rollout is paused.
fn keep_an_admin(admin: &Admin, user: &Object) -> Result<(), AdminError> {
    match check_not_last_admin(&admin.ports.state.read(), user) {
        Err(Refusal::Rule(refused)) => Err(ApiError::from(refused).into()),
        _ => Ok(()),
    }
}

/// `GET /admin/v1/users`
pub(super) async fn list(
    State(admin): AdminState,
    identity: Identity,
    caller: Caller,
) -> JsonResult<wire::Users> {
    let users = users(&admin, &identity)
        .await?
        .iter()
        .map(describe)
        .collect();
    let file_users = file_users(&caller).await;
    Ok(JsonReply::of(&wire::Users { users, file_users }))
}

fn check_name(kind: &str, name: &str) -> Result<(), AdminError> {
    let is_name = name.len() <= NAME_CHARS_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte));
    is_name.then_some(()).ok_or_else(|| {
        AdminError::bad(format!(
            "The name of a {kind} has 1 to {NAME_CHARS_MAX} ASCII letters, digits and `-_.@`, and begins with a letter or a digit."
        ))
    })
}

/// Returns how the user of a project can reach other machines with this conductor's options.
fn open_ways(caller: &Caller) -> Vec<String> {
    let options = caller.cluster.options();
    let ways = [
        (
            matches!(options.auth, Auth::NoAuth),
            "the API needs no login, so this user can do everything without the token; set `auth_strategy`",
        ),
        (
            options.agent_networks.is_empty(),
            "whoever reaches `[deploy] listen` can pose as the deploy agent of a booting machine; keep this user away from it, or set `agent_networks`",
        ),
    ];
    let open = ways.into_iter().filter(|(is_open, _)| *is_open);
    open.map(|(_, text)| text.to_owned()).collect()
}

/// `POST /admin/v1/users`
pub(super) async fn add(
    State(admin): AdminState,
    identity: Identity,
    caller: Caller,
    body: JsonBody<wire::UserRequest>,
) -> JsonResult<wire::UserAdded> {
    let wire::UserRequest {
        name,
        role,
        replace,
        expires_in_s,
        project,
    } = body.parse(r#"{"name": "<name>", "role": "reader"}"#)?;
    let users = users(&admin, &identity).await?;
    check_name("user", &name)?;
    if let Some(project) = &project {
        check_name("project", project)?;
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
    let rank = |role| Role::ALL.iter().position(|known| *known == role);
    let former = project_of(&object);
    let project = project.or_else(|| former.clone());
    let is_demoted = rank(role) < rank(role_of(&object)) || replace && project != former;
    if is_demoted {
        keep_an_admin(&admin, &object)?;
    }
    let expiry = expires_in_s.map(|seconds| WallMs(env.clock.wall().0 + 1000 * u64::from(seconds)));
    let token = issue(&mut object, role, project.as_deref(), expiry, &*env.entropy);
    let command = match replace {
        true => ObjectCommand::Replace {
            expect: object.revision,
            object,
        },
        false => ObjectCommand::Create(object),
    };
    if is_demoted {
        take_rights(&admin, &name, Command::Object(command)).await?;
    } else {
        commit(&admin, Command::Object(command)).await?;
    }
    let warnings = project.as_ref().map(|_| open_ways(&caller));
    Ok(JsonReply::of(&wire::UserAdded {
        name,
        role,
        token,
        project,
        warnings: warnings.unwrap_or_default(),
    }))
}

/// `DELETE /admin/v1/users/{user}`
pub(super) async fn revoke(
    State(admin): AdminState,
    identity: Identity,
    Path(name): Path<String>,
    caller: Caller,
) -> JsonResult<wire::User> {
    let (users, ports) = (users(&admin, &identity).await?, &admin.ports);
    let (mut revoked, command) = match find(&users, &name) {
        Ok(user) => {
            keep_an_admin(&admin, user)?;
            let (kind, id) = (Kind::User, user.id);
            (
                describe(user),
                Command::Object(ObjectCommand::Delete { kind, id }),
            )
        }
        Err(missing) => {
            let mut others = file_users(&caller).await.into_iter();
            let user = others.find(|user| *user.name == name).ok_or(missing)?;
            let index = ports.cluster.report().applied;
            (
                user,
                Revoked::FileUser(&name).command(&ports.state.read(), index, &ports.env),
            )
        }
    };
    revoked.paused_rollouts = take_rights(&admin, &name, command).await?;
    Ok(JsonReply::of(&revoked))
}
