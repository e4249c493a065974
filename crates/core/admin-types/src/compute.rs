//! Power events for Nova.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

#[derive(Serialize, JsonSchema)]
pub struct Compute {
    pub sending: bool,
    pub waiting: usize,
    pub oldest_age_ms: Option<u64>,
    pub dead: usize,
    pub here: Notifier,
}

/// The requests of one conductor to Nova.
#[derive(Serialize, JsonSchema)]
pub struct Notifier {
    pub waiting: usize,
    pub oldest_age_ms: u128,
    pub in_flight: usize,
    pub requests: u64,
    pub accepted: u64,
    pub rejected: u64,
    pub failed: u64,
    pub repeated: u64,
    pub results: BTreeMap<Box<str>, u64>,
    pub last_error: Option<Box<str>>,
    pub pause_ms: u128,
    pub batch_max: usize,
}

#[derive(Serialize, JsonSchema)]
pub struct PowerEvents {
    pub total: usize,
    pub events: Vec<PowerEvent>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PowerEvent {
    pub instance: Uuid,
    pub status: String,
    /// Missing for an instance that has had no event.
    #[serde(flatten)]
    pub change: Option<PowerChange>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PowerChange {
    pub node: Uuid,
    pub power_state: String,
    pub cause: String,
    pub changed_at: Option<String>,
    pub age_ms: u64,
    pub status_at: Option<String>,
    pub status_reason: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeadLetterRequest {
    pub instances: Instances,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Instances {
    All,
    #[serde(untagged)]
    These(Vec<Uuid>),
}

#[derive(Serialize, JsonSchema)]
pub struct DeadLetterResult {
    pub instances: Vec<Uuid>,
}
