//! Reports on all nodes, or on selected ones.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SelectQuery {
    #[serde(default)]
    pub select: String,
    /// Maximum number of nodes to list.
    pub limit: Option<usize>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FleetQuery {
    #[serde(default)]
    pub select: String,
    /// Maximum number of nodes to list.
    pub limit: Option<usize>,
    /// The paths of further columns, such as `extra/asset`, separated by commas.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub fields: String,
}

/// Nodes in columns, each with one element per node. `state`, `conductor`, `group` and `rack` hold
/// indexes into `states`, `conductors`, `groups` and `racks`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Fleet {
    /// Number of all nodes, selected or not.
    pub total: usize,
    /// Number of selected nodes, listed or not.
    pub matching: usize,
    pub states: Vec<Box<str>>,
    pub conductors: Vec<Box<str>>,
    pub groups: Vec<Box<str>>,
    pub racks: Vec<Box<str>>,
    /// The UUID for a node without a name.
    pub name: Vec<Box<str>>,
    pub state: Vec<u32>,
    pub conductor: Vec<u32>,
    pub group: Vec<u32>,
    pub rack: Vec<u32>,
    /// 0: unknown, 1: off, 2: on.
    pub power: Vec<u8>,
    /// 0: nothing, 1: locked, 2: in maintenance, 3: needs attention.
    pub care: Vec<u8>,
    /// Indexes of nodes.
    pub in_maintenance: Vec<usize>,
    /// Indexes of nodes.
    pub protected: Vec<usize>,
    /// The address at which the installed system has reported its start.
    pub address: Vec<Option<String>>,
    /// Indexes of nodes whose installed system has not reported a start.
    pub silent: Vec<usize>,
    /// The requested columns by their paths, with secrets masked.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fields: BTreeMap<String, Vec<serde_json::Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub warning: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DetailsQuery {
    /// Names or UUIDs, separated by commas.
    #[serde(default)]
    pub nodes: String,
    /// Leaves out what only the last inspection knows, which is quicker.
    #[serde(default)]
    pub without_inventory: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FleetDetails {
    pub nodes: Vec<Details>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Details {
    pub name: Box<str>,
    pub model: Option<String>,
    pub cpus: Option<u64>,
    pub cpu_model: Option<String>,
    pub memory_mb: Option<u64>,
    pub disk_bytes: Vec<u64>,
    pub image: Option<String>,
    /// Unlike `image`, never one that was only requested. Null if baton knows of none.
    pub image_on_disk: Option<String>,
    pub problems: Vec<String>,
    pub error: Option<String>,
    pub uuid: String,
    pub serial: Option<String>,
    /// A URL with the scheme `ipmi`, `https` or `http`. Null if a URL does not suffice, as with
    /// IPMI bridging.
    pub bmc: Option<String>,
    pub system_id: Option<Box<str>>,
    /// Null unless it has been assigned.
    pub rack: Option<Box<str>>,
    pub resource_class: Option<Box<str>>,
    /// The port that the operator has named for the installed system.
    pub mac: Option<String>,
    pub macs: Vec<String>,
    /// `address`, `gateway`, `nameservers` and `vlan` of `extra.static_address`.
    pub static_address: serde_json::Value,
    pub retired: bool,
    /// The `problems`, with their causes and remedies.
    pub attention: Vec<NodeProblem>,
    /// The names of its other settings for disks and network.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_settings: Vec<String>,
    pub owner: Option<Box<str>>,
    pub lessee: Option<Box<str>>,
    /// Those of the last inspection, or else of the last deployment.
    pub disks: Vec<DiskDetails>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DiskDetails {
    pub model: Option<String>,
    pub serial: Option<String>,
    /// In bytes.
    pub size: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct NodeProblem {
    pub what: String,
    pub since: Option<String>,
    pub error: Option<String>,
    pub help: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Summary {
    pub nodes: u64,
    pub power_state: BTreeMap<String, u64>,
    pub provision_state: BTreeMap<String, u64>,
    pub fault: BTreeMap<String, u64>,
    pub maintenance: u64,
    pub locked: u64,
    pub changing_power: u64,
    pub without_conductor: u64,
    pub outbox: Outbox,
    /// The name of the site.
    pub site: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Outbox {
    /// Whether this conductor sends power events to Nova.
    pub sending: bool,
    pub depth: usize,
    pub oldest_age_ms: Option<u64>,
}

/// One cause that needs an operator, with the nodes or conductors that it affects.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// As in the metric `baton_attention`.
    pub cause: String,
    /// `what` with the count, such as `2 conductors not up`.
    pub headline: String,
    pub what: String,
    /// The error or the reason with which `headline` and `what` end, after a colon and a space.
    pub detail: Option<String>,
    pub count: u64,
    pub since: Option<String>,
    /// The first few.
    pub names: Vec<Box<str>>,
    /// A selector that takes exactly the affected nodes.
    pub select: Option<String>,
    pub help: String,
    /// Paths below `/admin/v1/corrections`.
    pub decisions: Vec<String>,
    /// The bulk actions that `help` suggests.
    pub actions: Vec<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Racks {
    pub racks: Vec<Rack>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Rack {
    pub name: Box<str>,
    pub nodes: u64,
    pub on: u64,
    pub off: u64,
    pub queued: u64,
    pub attention: u64,
    /// The power that the `metered` machines draw; null if there are none.
    pub watts: Option<i64>,
    /// Number of machines with a periodic reading of their power.
    pub metered: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RackRequest {
    pub select: String,
    /// From the preview of the bulk action `edit`. No other nodes are changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Null restores the default, which is the subnet of the node's BMC.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schemars(required, extend("type" = ["string", "null"]))]
    pub rack: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RackAssigned {
    pub rack: Option<Box<str>>,
    pub nodes: usize,
}

/// The data of the server-sent event `node`.
#[derive(Serialize, JsonSchema)]
pub struct NodeChanged {
    pub uuid: Uuid,
    pub name: Option<Box<str>>,
    pub revision: u64,
    pub provision_state: &'static str,
    pub target_provision_state: Option<&'static str>,
    pub power_state: Option<&'static str>,
    pub target_power_state: Option<&'static str>,
    pub maintenance: bool,
    pub fault: Option<&'static str>,
    pub care: u8,
    pub last_error: Option<Box<str>>,
    pub instance_uuid: Option<Uuid>,
    pub reservation: Option<Box<str>>,
    pub conductor: Option<Box<str>>,
}

/// The data of the server-sent event `gone`.
#[derive(Serialize, JsonSchema)]
pub struct NodeGone {
    pub uuid: Uuid,
}

impl Details {
    /// Returns the static address. A tenant can write it, and SSH would take some texts for
    /// options.
    #[must_use]
    pub fn static_ip(&self) -> Option<std::net::IpAddr> {
        let text = self.static_address["address"].as_str()?;
        text.split('/').next()?.parse().ok()
    }
}

impl std::fmt::Display for DiskDetails {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} GB", self.size / 1_000_000_000)?;
        self.model
            .iter()
            .try_for_each(|model| write!(f, " {model}"))?;
        self.serial
            .iter()
            .try_for_each(|serial| write!(f, " ({serial})"))
    }
}
