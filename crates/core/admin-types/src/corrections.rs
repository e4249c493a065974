//! Power corrections that are suspended, and the decisions of operators about them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Corrections {
    pub hold: Option<Hold>,
    pub braked: bool,
    pub queued: usize,
    pub unreachable: usize,
    /// Number of nodes that wait for a decision.
    pub total: usize,
    /// The first of them.
    pub nodes: Vec<HeldNode>,
}

/// An operator's order that suspends all corrections.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Hold {
    pub reason: Box<str>,
    pub since: Option<String>,
    pub until: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct HeldNode {
    pub name: Box<str>,
    pub rack: Box<str>,
    pub power_state: Option<String>,
    pub held: Option<Held>,
}

/// Why the power state of a node is not corrected.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Held {
    pub expected: String,
    pub reason: String,
    pub explanation: String,
    pub since: Option<String>,
    pub fault: Option<Box<str>>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HoldRequest {
    pub reason: String,
    /// Default: until an operator ends the hold.
    pub duration_s: Option<u32>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct HoldResult {
    pub hold: Option<Hold>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DecisionRequest {
    /// Default: all nodes that wait for a decision.
    pub select: Option<String>,
    #[serde(default)]
    pub dry_run: bool,
    /// From a dry run. The decision then takes no other nodes, and ends no other hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DecisionResult {
    pub names: Vec<Box<str>>,
    pub skipped: Vec<SkippedNode>,
    pub ends_hold: bool,
    /// Only after a dry run, for the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    pub hold: Option<Hold>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SkippedNode {
    pub name: Box<str>,
    pub why: String,
}
