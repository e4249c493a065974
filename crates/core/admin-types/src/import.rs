//! The requests of `baton import` that Ironic's API does not have.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use uuid::Uuid;

/// The options of an import that are in its query.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ImportQuery {
    /// Whether the node is `available` in Ironic. Its disks then count as empty.
    #[serde(default)]
    pub available: bool,
}

/// The parts of Ironic's node that its API cannot set.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportRequest {
    /// Whether the node has left the state `enroll` in Ironic. baton then runs no verify steps.
    pub verified: bool,
    /// With Ironic's passwords. baton stores only their digest.
    pub driver_info: Map<String, Value>,
    /// baton takes the keys for the lease and the boot device.
    pub driver_internal_info: Map<String, Value>,
    pub raid_config: Map<String, Value>,
    /// `inventory` and `plugin_data`, or nothing.
    pub inventory: Map<String, Value>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ImportState {
    /// Whether the passwords in `driver_info` have changed since the import. Null if the node was
    /// not imported, or by a version before 0.5.0.
    pub passwords_changed: Option<bool>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportSelectRequest {
    pub select: String,
    pub nodes: Vec<ImportCandidate>,
}

/// A node of Ironic.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ImportCandidate {
    pub uuid: Uuid,
    pub name: Option<Box<str>>,
    pub driver: Box<str>,
    pub provision_state: String,
    pub conductor_group: Option<Box<str>>,
    pub resource_class: Option<Box<str>>,
    /// An address or a URL.
    pub bmc: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ImportSelection {
    pub nodes: Vec<Uuid>,
}
