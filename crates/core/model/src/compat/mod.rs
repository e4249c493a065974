//! Reads the records and replays the log entries of former versions. Each module names those
//! versions.

pub(crate) mod broken_lock;
pub(crate) mod protections;
pub(crate) mod rollout_request;
pub mod texts;
