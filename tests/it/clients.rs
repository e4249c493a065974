//! Ironic's clients and their users: commands, logins, and the limits of requests.

mod commands;
mod keystone;
mod limits;
pub(crate) mod metal3;
mod panics;
mod users;
