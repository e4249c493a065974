//! The faults that can be injected through the control endpoint.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use uuid::Uuid;

/// The active faults. All are off by default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Faults {
    /// Connections are closed without a response.
    pub down: bool,
    /// Delay before each response of the compute service, in milliseconds.
    pub latency_ms: u64,
    /// Percentage of requests that fail with `fail_status`.
    pub fail_percent: u8,
    /// The HTTP status of the failed requests.
    pub fail_status: u16,
    /// `Retry-After` of the failed requests, in seconds.
    pub retry_after_s: Option<u32>,
    /// Percentage of requests that are executed but get no response.
    pub lose_answers_percent: u8,
    /// Percentage of power events that get code 200 but have no effect. Nova behaves like this
    /// while a task is running on the server.
    pub drop_percent: u8,
    /// Every request that contains one of these servers fails (500).
    pub poison: BTreeSet<Uuid>,
    /// Servers that are reported as not found (404).
    pub unknown: BTreeSet<Uuid>,
    /// Servers on no host (422).
    pub hostless: BTreeSet<Uuid>,
    /// If true, events are accepted only for servers that a test has registered
    /// (`PUT /control/servers`).
    pub strict: bool,
    /// Maximum number of events in a request; more get 413. 0: no limit.
    pub events_max: usize,
    /// Lifetime of tokens, in seconds; 0 means an hour.
    pub token_life_s: u32,
    /// The identity service responds with 503.
    pub identity_down: bool,
    /// Bound ports stay `DOWN`, as if the switches were not configured yet.
    pub switches_wait: bool,
    /// The network service sends only the first half of each response body.
    pub half_answers: bool,
    /// The user lacks the role `service`, which the network service demands for `binding:profile`.
    pub lacks_service_role: bool,
}
