//! One node, with its lock and its pin.

use crate::compute::PowerEvent;
use crate::corrections::Held;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Node {
    pub uuid: Uuid,
    pub name: Option<Box<str>>,
    pub driver: Box<str>,
    pub provision_state: String,
    pub power_state: Option<String>,
    pub power_state_from: Option<PowerSource>,
    pub rack: Box<str>,
    pub held: Option<Held>,
    pub queued: Option<String>,
    pub maintenance: bool,
    pub fault: Option<String>,
    pub health: Option<String>,
    pub last_error: Option<Box<str>>,
    pub conductor: Option<Box<str>>,
    pub conductor_why: Option<String>,
    pub pin: Option<Box<str>>,
    pub epoch: u64,
    pub revision: u64,
    pub acted: Option<Acted>,
    pub login_refused: Option<RefusedLogin>,
    pub previous_password: Option<PreviousPassword>,
    pub unreachable_from: Vec<String>,
    pub unfenced_session: Option<String>,
    pub lock: Option<Lock>,
    pub compute: Option<PowerEvent>,
    pub live: Option<Live>,
    pub live_unknown_because: Option<String>,
    /// Null unless `baton deploy` has installed the instance.
    pub system: Option<InstalledSystem>,
    pub protections: Vec<Protection>,
    /// Why an operator's request for this node would be refused now. The keys are bulk actions,
    /// such as `on` and `deploy`, and the provision targets `manage`, `inspect`, `abort`, `unhold`
    /// and `active`.
    pub refusals: std::collections::BTreeMap<String, String>,
}

/// A reason to leave a machine alone.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Protection {
    pub kind: String,
    /// The user who has set it; null for baton itself, and for a user without a login.
    pub holder: Option<Box<str>>,
    pub since: Option<String>,
    pub reason: Option<Box<str>>,
    /// How to end it.
    pub help: String,
}

/// The time and the address are null until the system has reported its first start.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct InstalledSystem {
    /// The MAC address of the port that baton has chosen for it.
    pub port: Option<Box<str>>,
    pub started_at: Option<String>,
    pub address: Option<String>,
    /// It was started by kexec, and baton has not restarted the machine since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub boot_loader_is_untried: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PowerSource {
    pub cause: String,
    pub conductor: Box<str>,
    pub at: Option<String>,
}

/// The session that has last changed the node.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Acted {
    pub host: Box<str>,
    pub incarnation: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RefusedLogin {
    pub bmc: Box<str>,
    pub username: Box<str>,
    pub reason: Box<str>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PreviousPassword {
    pub since: Option<String>,
    pub in_use: bool,
}

/// What the node's conductor has in memory.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Live {
    pub confirmed_at: Option<String>,
    pub confirmed_age_ms: Option<u64>,
    pub next_sync_in_ms: Option<u64>,
    pub waiting_for: Option<Box<str>>,
    pub boot_problem: Option<Box<str>>,
    pub events: Option<String>,
    pub no_events_because: Option<Box<str>>,
    pub queued: u32,
    pub sync_failures: u32,
    pub bmc_error: Option<Box<str>>,
    pub rtt_us: Option<u64>,
    pub timeline: Vec<TimelineEntry>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct TimelineEntry {
    pub at: Option<String>,
    pub what: Box<str>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RedfishQuery {
    /// Default: `/redfish/v1`.
    pub path: Option<Box<str>>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PowerRead {
    pub power_state: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Locks {
    pub total: usize,
    pub locks: Vec<Lock>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Lock {
    pub node: Uuid,
    pub name: Option<Box<str>>,
    pub intent: u64,
    pub purpose: String,
    pub action: String,
    pub holder: Box<str>,
    pub epoch: u64,
    pub request_id: Option<String>,
    pub age_ms: u64,
    pub limit_s: u32,
    pub remaining_ms: u64,
    pub deadline: Option<String>,
    pub overdue: bool,
    pub bmc_write: Option<BmcWrite>,
    pub provision_state: String,
    pub step: Option<String>,
    pub break_warning: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct BmcWrite {
    pub command: String,
    pub session: String,
    pub accepted: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BreakRequest {
    /// The lock to break, so that a newer one is left alone. Default: the current lock.
    pub intent: Option<u64>,
    /// Kept in the node's `last_error`.
    pub reason: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct LockBroken {
    pub node: Uuid,
    pub epoch: u64,
    pub warning: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct Pins {
    pub total: usize,
    pub pins: Vec<Pin>,
}

#[derive(Serialize, JsonSchema)]
pub struct Pin {
    pub node: Uuid,
    pub name: Option<Box<str>>,
    pub conductor: Box<str>,
    pub current_conductor: Option<Box<str>>,
    pub current_conductor_why: Option<&'static str>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PinRequest {
    pub conductor: String,
}

#[derive(Serialize, JsonSchema)]
pub struct PinResult {
    pub node: Uuid,
    pub pin: Option<Box<str>>,
    pub conductor: Option<Box<str>>,
    pub conductor_why: Option<&'static str>,
}

/// The deletion of a node.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Removal {
    pub node_uuid: uuid::Uuid,
    pub name: Option<Box<str>>,
    /// Null if the request had no login.
    pub user: Option<Box<str>>,
    /// The conductor that took the request.
    pub conductor: Box<str>,
    pub created_at: Option<String>,
    /// As in the history of a node.
    pub event: String,
    /// Missing if the machine has had an instance after its last erasure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "LastErasure")]
    pub erasure: Option<LastErasure>,
}

/// The row that a deleted node's history had for its last erasure.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct LastErasure {
    pub created_at: Option<String>,
    pub event: Box<str>,
}
