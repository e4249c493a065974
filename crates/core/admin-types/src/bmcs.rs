//! Calls to BMCs, and the age of power states.

use crate::nodes::Live;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

#[derive(Serialize, JsonSchema)]
pub struct Bmcs {
    pub pools: Vec<Pool>,
    pub slowest: Vec<SlowBmc>,
    pub refusing_login: Vec<RefusingBmc>,
}

/// The sync pool of a conductor. It has either an error or the counts.
#[derive(Serialize, JsonSchema)]
pub struct Pool {
    pub id: u64,
    pub host: Box<str>,
    pub error: Option<Box<str>>,
    #[serde(flatten)]
    pub counts: Option<PoolCounts>,
}

#[derive(Serialize, JsonSchema)]
pub struct PoolCounts {
    pub limit: u64,
    pub in_flight: u64,
    pub suspects_in_flight: u64,
    pub waiting: WaitingCalls,
    pub bmcs: u64,
    pub silent: u64,
    pub breakers_open: u64,
    pub refusing_login: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct WaitingCalls {
    pub user: u64,
    pub recovery: u64,
    pub sync: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct SlowBmc {
    pub node: Uuid,
    pub name: Option<Box<str>>,
    pub conductor: Box<str>,
    pub rtt_us: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct RefusingBmc {
    pub node: Uuid,
    pub name: Option<Box<str>>,
    pub conductor: Box<str>,
    pub error: Box<str>,
    pub since_ms: u64,
    pub retry_in_ms: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LoginTestRequest {
    pub driver: Box<str>,
    pub driver_info: serde_json::Map<String, Value>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct StalenessQuery {
    /// Number of nodes to list.
    pub worst: Option<usize>,
}

#[derive(Serialize, JsonSchema)]
pub struct Staleness {
    pub nodes: usize,
    #[serde(flatten)]
    pub freshness: Freshness,
    pub recovering: u64,
    pub not_read: u64,
    pub histogram: Vec<AgeBucket>,
    pub stale_after_ms: u128,
    pub alarm: bool,
    pub events: EventSources,
    pub conductors: Vec<ConductorFreshness>,
    pub worst: Vec<StaleNode>,
}

#[derive(Serialize, JsonSchema)]
pub struct Freshness {
    pub stale: u64,
    pub synced: u64,
    pub never_confirmed: u64,
    pub age_ms: Quantiles,
}

#[derive(Serialize, JsonSchema)]
pub struct Quantiles {
    pub p50: Option<u64>,
    pub p90: Option<u64>,
    pub p99: Option<u64>,
    pub max: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub struct AgeBucket {
    pub within_s: u64,
    pub nodes: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct EventSources {
    pub stream: u64,
    pub subscription: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct ConductorFreshness {
    pub id: u64,
    pub host: Box<str>,
    pub error: Option<Box<str>>,
    #[serde(flatten)]
    pub freshness: Option<Freshness>,
}

#[derive(Serialize, JsonSchema)]
pub struct StaleNode {
    pub node: Uuid,
    pub name: Option<Box<str>>,
    pub conductor: Box<str>,
    pub provision_state: &'static str,
    pub power_state: Option<&'static str>,
    pub maintenance: bool,
    pub confirmed: bool,
    pub age_ms: u64,
    pub live: Option<Live>,
}
