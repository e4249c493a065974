//! What clean or service steps would change on a machine.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

/// Has at most one of the fields.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DryRunRequest {
    pub clean_steps: Option<Value>,
    pub service_steps: Option<Value>,
    pub runbook: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DryRun {
    pub node: Uuid,
    pub name: Box<str>,
    pub valid: bool,
    pub steps: Vec<StepPlan>,
    pub error: Option<String>,
    pub warnings: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct StepPlan {
    pub step: String,
    /// Null for a step whose effect a dry run cannot show.
    pub preview: Option<StepPreview>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct StepPreview {
    pub changes: Vec<Change>,
    pub restart: Restart,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Restart {
    No,
    Possible,
    Yes,
    #[serde(untagged)]
    #[schemars(skip)]
    Other(String),
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum Change {
    DeleteVolume(Volume),
    CreateVolume(Volume),
    ClearForeign(Disks),
    UpdateFirmware(FirmwareFile),
    SkipFirmware(FirmwareFile),
    #[serde(untagged)]
    #[schemars(skip)]
    Other(Value),
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Volume {
    pub id: Option<Box<str>>,
    pub name: Option<Box<str>>,
    pub raid_level: Option<Box<str>>,
    pub size_gb: Option<u64>,
    pub is_root_volume: bool,
    #[serde(flatten)]
    pub disks: Disks,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Disks {
    pub controller: Box<str>,
    pub physical_disks: Vec<Box<str>>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FirmwareFile {
    pub component: Option<Box<str>>,
    pub current_version: Option<Box<str>>,
    pub version: Option<Box<str>>,
    pub url: String,
}
