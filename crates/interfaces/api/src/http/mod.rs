//! Generic request handling, independent of any resource: identity, version, body, routing, errors.

pub(crate) mod body;
pub(crate) mod budget;
pub(crate) mod call;
pub(crate) mod csrf;
pub(crate) mod error;
pub(crate) mod ident;
pub(crate) mod identity;
pub(crate) mod metrics;
pub(crate) mod origin;
pub(crate) mod out;
pub(crate) mod patch;
pub(crate) mod policy;
pub(crate) mod query;
pub(crate) mod reply;
pub(crate) mod request_id;
pub(crate) mod route;
pub(crate) mod service;
pub(crate) mod version;
