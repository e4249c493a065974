//! What the reads for a job have found: the request that starts it.

use super::multipart::Form;
use baton_model::machine::Job;
use hyper::{Method, Uri};
use serde_json::Value;
use tokio::time::Instant;

/// The single request that starts a job, which is an asynchronous operation of the BMC, such as
/// creating a RAID volume.
pub(super) struct JobRequest {
    pub(super) method: Method,
    pub(super) target: Uri,
    pub(super) body: Option<Value>,
    pub(super) at_restart: bool,
}

/// How a job begins.
pub(super) enum Start {
    Request(JobRequest),
    Upload(Form),
    FinishUpload(Box<str>),
}

/// The result of the reads for a job that is about to be announced.
pub(super) struct PreparedJob {
    pub(super) number: u64,
    pub(super) job: Job,
    pub(super) start: Start,
    pub(super) at: Instant,
}
