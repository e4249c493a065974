//! Where machines differ from their baselines.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct BaselineQuery {
    pub runbook: Option<String>,
    #[serde(default)]
    pub select: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Baselines {
    pub total: usize,
    pub baselines: Vec<Baseline>,
    /// For the request of a rollout.
    pub as_of: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Baseline {
    pub runbook: Box<str>,
    pub revision: u64,
    pub problem: Option<String>,
    pub steps: Vec<String>,
    /// Settings that are passwords.
    pub not_compared: Vec<String>,
    pub matching: NodeGroup,
    pub differing: NodeGroup,
    pub unknown: NodeGroup,
    pub differences: Vec<Difference>,
    pub truncated: bool,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct NodeGroup {
    pub count: u64,
    /// Can be only the first few.
    pub names: Vec<Box<str>>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Difference {
    pub kind: String,
    pub name: String,
    pub wanted: String,
    pub found: Option<String>,
    pub nodes: NodeGroup,
}
