//! The users that all conductors share. Each is an object of [`Kind::User`], with the user's name.

use super::{Kind, Object};
use crate::command::Refusal;
use crate::node::edit::Refused;
use crate::state::ClusterState;

/// The key in the body that has the name of the user's role.
pub const ROLE: &str = "role";

/// The key that has the project of a user who belongs to one.
pub const PROJECT: &str = "project";

/// Whether this is an administrator of the site.
pub(super) fn is_admin(object: &Object) -> bool {
    object.kind == Kind::User
        && !object.fields().contains_key(PROJECT)
        && object
            .fields()
            .get(ROLE)
            .is_some_and(|role| role == "admin")
}

/// Refuses to take the role from the last administrator. Those of an `htpasswd` file do not count,
/// because each conductor has a file of its own.
///
/// # Errors
/// `user` is the last administrator.
pub fn check_not_last_admin(state: &ClusterState, user: &Object) -> Result<(), Refusal> {
    let mut users = state.objects().after(Kind::User, None);
    if !is_admin(user) || users.any(|other| other.id != user.id && is_admin(other)) {
        return Ok(());
    }
    let name = user.name.as_deref().unwrap_or_default();
    let text = format!(
        "{name} is the last administrator. Add another one first, or replace the token with `baton user add {name} --role admin --replace`."
    );
    Err(Refusal::Rule(Refused::new(409, text)))
}
