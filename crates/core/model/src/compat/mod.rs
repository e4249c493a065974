//! Code that only former versions of baton need. Each module names those versions.

pub(crate) mod broken_lock;
pub mod forwarding;
pub mod protections;
pub(crate) mod rollout_request;
pub mod texts;
