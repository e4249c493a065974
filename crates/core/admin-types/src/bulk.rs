//! Actions on many machines: their previews, their requests and the lines of their responses.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct BulkPreview {
    /// At most as many as the parameter `limit` says.
    pub names: Vec<Box<str>>,
    pub matching: usize,
    pub active: usize,
    pub powered_on: usize,
    pub protected: usize,
    pub in_maintenance: usize,
    pub locked: usize,
    /// Nodes that are left out, because they are in maintenance or leak.
    pub skipped: usize,
    /// Identifies the nodes, for the request.
    pub digest: String,
    /// For the request.
    pub as_of: u64,
    pub warning: Option<String>,
    /// For `deploy`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "DeployPreview")]
    pub deploy: Option<DeployPreview>,
    /// What the action does to the disks, with the nodes for which it holds. Only for `release`,
    /// `erase` and `deploy`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<FailureCause>,
    /// The nodes for which the action would fail at once, by cause.
    pub refusals: Vec<FailureCause>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeployPreview {
    /// Those of `names`, up to 200.
    pub machines: Vec<DeployPlan>,
    /// What may keep a machine from working.
    pub warnings: Vec<FailureCause>,
    /// The nodes whose volumes `raid` would replace.
    pub raid: Vec<Box<str>>,
    /// The number of nodes that only the filter `image!=` leaves out.
    pub left_out_by_image: usize,
}

/// The text of `user_data`, to be checked before a deployment.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserData {
    pub user_data: String,
    /// The URL of the image, whose name tells which program reads the user data.
    pub image: Option<String>,
    /// Whether the deployment has no SSH keys.
    #[serde(default)]
    pub without_keys: bool,
}

/// What cloud-init would drop or misread.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct UserDataWarnings {
    pub warnings: Vec<String>,
}

/// Where the system of a machine will be, in words for people.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeployPlan {
    pub node: Box<str>,
    pub disk: String,
    /// The disk if `raid` replaces the volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_with_raid: Option<String>,
    pub port: String,
    pub address: String,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BulkRequest {
    pub select: String,
    /// From a preview. The action takes only those of its nodes that still match.
    pub digest: Option<String>,
    /// From a preview. A machine is left alone if it has got a power-off, an instance, a
    /// maintenance or a protection since. Default: the time of this request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<u64>,
    /// For `set-maintenance` and `retire`.
    pub reason: Option<String>,
    /// For `emergency-off`: if no majority responds, use the local records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_majority: bool,
    pub deploy: Option<DeployRequest>,
    /// For `rescue`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rescue_password: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub edit: Option<EditRequest>,
    /// For `lift`: `lockout`, `emergency-stop`, `leak`, `erasure` or `identity`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protection: Option<String>,
    /// For power actions: treat named machines like those of a pattern or a filter. A name that no
    /// node has is skipped too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_protected: bool,
    /// Only check the first request for each machine, with the caller's permissions. Not for
    /// `deploy` and the emergency actions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// For `erase`: store the action as a rollout.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub detach: bool,
    #[serde(default = "default_at_once")]
    pub at_once: usize,
    /// After more failures than this, no further machine is started.
    #[serde(default = "default_failures")]
    pub failures: usize,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PreviewQuery {
    #[serde(default)]
    pub select: String,
    /// Maximum number of nodes to list.
    pub limit: Option<usize>,
    /// Only warn of a name that no node has, as `skip_protected` does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_unknown: bool,
    /// For `deploy`: show what `keep_data` does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_data: bool,
    /// For `deploy`: show what `mirror` does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub mirror: bool,
    /// For `deploy`: show the addresses and the cards of this network file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network: Option<String>,
}

/// The options of a bulk action that are in its query.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct BulkQuery {
    /// For `fence`: `unfence` follows at once. Child nodes are not switched, and a failure ends the
    /// fence.
    #[serde(default)]
    pub reboot: bool,
    /// For `deploy`: `at_once` holds only for models of which no machine has succeeded yet. Ignored
    /// with `overwrite` and `canary`.
    #[serde(default)]
    pub widen: bool,
    /// For `deploy`: the response also has lines about the work on the image.
    #[serde(default)]
    pub progress: bool,
}

impl BulkRequest {
    #[must_use]
    pub const fn new(select: String) -> Self {
        Self {
            select,
            digest: None,
            as_of: None,
            reason: None,
            without_majority: false,
            deploy: None,
            rescue_password: None,
            edit: None,
            protection: None,
            skip_protected: false,
            dry_run: false,
            detach: false,
            at_once: default_at_once(),
            failures: default_failures(),
        }
    }
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EditRequest {
    /// A JSON patch of a node of the Bare Metal API.
    #[serde(default)]
    pub patch: Vec<Value>,
    pub bmc: Option<MovedBmc>,
}

/// The new address of a BMC, which gets no stored password.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MovedBmc {
    /// Without a port or a scheme, the former ones stay.
    pub address: String,
    pub password: String,
}

const fn default_at_once() -> usize {
    50
}

const fn default_failures() -> usize {
    5
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeployRequest {
    pub image: String,
    pub checksum: Option<String>,
    pub ssh_keys: Vec<String>,
    pub first_boot: Option<FirstBoot>,
    #[serde(default)]
    pub overwrite: bool,
    #[serde(default)]
    pub dry_run: bool,
    /// Store the deployment as a rollout.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub detach: bool,
    /// With `detach`: begin with one machine of each model.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub canary: bool,
    /// For cloud-init, or a configuration for Ignition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_data: Option<String>,
    /// A machine fails unless its system reports its start this soon after `active`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait_minutes: Option<u16>,
    /// Replace the RAID volumes with those of `target_raid_config`, if they differ.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub raid: bool,
    /// Replace instances, as `overwrite` does, but run no cleaning, and write only the disk that
    /// has the former system.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_data: bool,
    /// Start each system by kexec, if that is possible. It needs `[deploy] kexec`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub kexec: bool,
    /// Install on a new software mirror of the two smallest disks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub mirror: bool,
    /// The network of all machines, in netplan's syntax.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum FirstBoot {
    CloudInit,
    Ignition,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PasswordRequest {
    pub action: PasswordAction,
    /// For `rotate`.
    pub select: Option<String>,
    /// In base64. Only the preview of `rotate` works without it.
    pub file: Option<String>,
    #[serde(default = "default_at_once")]
    pub at_once: usize,
    #[serde(default = "default_failures")]
    pub failures: usize,
    /// That of the preview. `rotate` then changes only nodes of that preview.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("required" = ["file"]))]
pub struct PasswordRequestWithFile(pub PasswordRequest);

impl From<PasswordRequestWithFile> for PasswordRequest {
    fn from(request: PasswordRequestWithFile) -> Self {
        request.0
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum PasswordAction {
    Rotate,
    Set,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PasswordPreview {
    pub accounts: Vec<BmcAccount>,
    pub rejected: Vec<RejectedNode>,
    pub warnings: Vec<String>,
    /// Only for `rotate`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct BmcAccount {
    pub bmc: String,
    pub username: String,
    pub nodes: Vec<Box<str>>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RejectedNode {
    pub node: Box<str>,
    pub place: Option<String>,
    pub error: String,
}

/// A line of the response. Only the summary, which is the last one, says how the action has ended.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum BulkLine {
    Result(MachineResult),
    Progress(MachineProgress),
    Summary(BulkSummary),
    Image(ImageProgress),
    #[schemars(skip)]
    Other(Value),
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct MachineProgress {
    pub node: Box<str>,
    pub progress: String,
}

/// Sent about once a second while the work on the image advances, if the query has `progress`.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ImageProgress {
    /// `downloading`, `checking`, `converting`, `copying`, or `waiting` for another conductor.
    pub image: Box<str>,
    /// How much of that is done.
    pub bytes: u64,
    /// How much it is in all. Null if unknown.
    pub length: Option<u64>,
}

/// How long the machines of a deployment took for one stage, to about a second.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct StageTime {
    /// As in the metric `baton_deploy_stage_duration_seconds`.
    pub stage: Box<str>,
    pub machines: usize,
    pub median_ms: u32,
    pub slowest_ms: u32,
    /// The node that took the longest. Null for the check of the image.
    pub slowest: Option<Box<str>>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct MachineResult {
    pub node: Box<str>,
    /// Its place in the file, if it comes from one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub place: Option<String>,
    /// Null after a success.
    #[serde(deserialize_with = "Option::deserialize")]
    pub error: Option<String>,
    /// The error without the words that differ between machines.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub cause: Option<String>,
    /// The machine was left alone, which does not count towards the limit of failures.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skipped: bool,
    /// The operation was cancelled before its next request for this machine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub interrupted: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct BulkSummary {
    pub total: usize,
    pub done: usize,
    pub failed: usize,
    /// Whether there were more failures than the request tolerates.
    pub stopped: bool,
    pub causes: Vec<FailureCause>,
    /// The rollout as which a detached action goes on.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u32")]
    pub rollout: Option<u32>,
    /// Why the operation was cancelled, if it was.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cancelled: Option<Box<str>>,
    /// Only for a deployment.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stages: Vec<StageTime>,
    /// Only for `release` and `erase`, and for up to 10,000 disks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub erasures: Vec<Erasure>,
}

/// The record of an erasure.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Erasure {
    pub node: Box<str>,
    /// Of the machine.
    pub serial_number: Option<Box<str>>,
    pub created_at: Option<String>,
    /// Who has asked for it. Null if the request had no login.
    pub user: Option<Box<str>>,
    pub step: Box<str>,
    /// The options of `[deploy]` that the agent was given.
    pub options: serde_json::Map<String, Value>,
    pub disks: Vec<ErasedDisk>,
    /// Why data may be left.
    pub warnings: Vec<Box<str>>,
    /// All this as text, as in the history of the node.
    pub event: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ErasedDisk {
    pub name: Box<str>,
    pub model: Option<Box<str>>,
    pub serial_number: Option<Box<str>>,
    /// In bytes.
    pub size: u64,
    /// `erased`, `kept` or `unknown`.
    pub result: Box<str>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FailureCause {
    pub cause: String,
    pub nodes: Vec<Box<str>>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Operations {
    pub operations: Vec<ClientOperation>,
}

/// An operation that a conductor runs for a client, and does not store.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ClientOperation {
    pub conductor: Box<str>,
    /// Such as `op-5f3a09c1`. Null if the operation has begun below feature level 5.
    pub id: Option<String>,
    /// A bulk action, `enroll`, `passwords` or `qualify`.
    pub kind: Box<str>,
    pub user: Option<Box<str>>,
    pub total: usize,
    pub waiting: usize,
    pub running: usize,
    pub done: usize,
    pub failed: usize,
    pub created_at: Option<String>,
}
