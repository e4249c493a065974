//! Rollouts, which the cluster stores and runs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RolloutRequest {
    pub runbook: String,
    pub runbook_revision: Option<u64>,
    /// From the comparison with the baseline, as for a bulk action.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<u64>,
    /// By name or UUID. They are started in this order, as far as the limits allow.
    pub nodes: BTreeMap<String, ConfirmedNode>,
    pub at_once: Option<usize>,
    pub per_rack: Option<usize>,
    #[serde(default)]
    pub failures: usize,
}

/// A node as the caller has seen it. It is skipped if it is different at its turn.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConfirmedNode {
    pub provision_state: String,
    #[serde(default)]
    pub protected: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Rollouts {
    /// The one that drives them.
    pub conductor: Option<Box<str>>,
    pub rollouts: Vec<Rollout>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Rollout {
    pub id: u32,
    /// Empty for a deployment or an erasure.
    pub runbook: Box<str>,
    /// Whether it erases and releases its machines.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub erases: bool,
    /// Only for a deployment.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub image: Option<Box<str>>,
    /// Only for a deployment.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "RolloutDeployment")]
    pub deployment: Option<RolloutDeployment>,
    pub status: RolloutStatus,
    pub user: Option<Box<str>>,
    pub at_once: usize,
    pub per_rack: usize,
    pub failures: usize,
    pub total: usize,
    pub waiting: usize,
    pub running: usize,
    pub done: usize,
    pub failed: usize,
    /// Those of `failed` that were left alone. They stop no rollout.
    #[schemars(with = "usize")]
    pub skipped: Option<usize>,
    pub created_at: Option<String>,
    pub updated_at: Option<String>,
}

/// How a rollout deploys, with the names of the request.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RolloutDeployment {
    /// Also set with `keep_data`.
    pub overwrite: bool,
    pub keep_data: bool,
    pub raid: bool,
    pub canary: bool,
    pub wait_minutes: Option<u16>,
    /// Replaces `at_once` for a model of which a machine has succeeded.
    pub widened: Option<usize>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum RolloutStatus {
    Running,
    Paused,
    Stopped,
    Cancelled,
    Finished,
    #[serde(untagged)]
    #[schemars(skip)]
    Other(String),
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RolloutQuery {
    /// Default: those that are in progress or have failed.
    pub machines: Option<ListedMachines>,
}

#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ListedMachines {
    All,
    None,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RolloutDetail {
    #[serde(flatten)]
    pub rollout: Rollout,
    pub machines: Vec<RolloutMachine>,
    /// For a deployment without a machine in progress, as far as this conductor has seen it since
    /// its start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stages: Vec<crate::StageTime>,
    /// For an erasure without a machine in progress: the records of the machines that have had no
    /// instance since. They list up to 10,000 disks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub erasures: Vec<crate::Erasure>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RolloutMachine {
    pub name: Box<str>,
    pub stage: String,
    pub since: Option<String>,
    pub error: Option<Box<str>>,
}
