//! The enrollment of a list of machines.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EnrollRequest {
    /// In base64.
    pub file: String,
    pub username: Option<String>,
    pub password: Option<String>,
    pub rack: Option<String>,
    /// The SHA-256 of each certificate that a new BMC may have.
    #[serde(default)]
    pub trust: Vec<String>,
    /// Like `trust`, but also in place of an earlier certificate.
    #[serde(default)]
    pub trust_changed: Vec<String>,
    #[serde(default)]
    pub retry_logins: bool,
    /// Read the hardware of enrolled machines again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub check_hardware: bool,
    /// Stop after the first login of each node, which shows whether its BMC demands a new password.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub logins_only: bool,
    /// Take only the rows that have this `place` and `node` in a preview.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rows: Option<Vec<[String; 2]>>,
    /// Send the preview as lines of JSON.
    #[serde(default)]
    pub lines: bool,
    /// From the preview, as for a bulk action.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub struct EnrollPreview {
    pub format: String,
    pub warnings: Vec<String>,
    /// For the request.
    pub as_of: u64,
    pub machines: Vec<EnrollMachine>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum EnrollLine {
    Head(EnrollHead),
    Machine(Box<EnrollMachine>),
    #[schemars(skip)]
    Other(Value),
}

/// The first line of a preview, which `total` machines follow.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct EnrollHead {
    pub format: String,
    pub warnings: Vec<String>,
    pub total: usize,
    /// For the request.
    pub as_of: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct EnrollMachine {
    pub place: String,
    pub node: String,
    pub bmc: String,
    pub protocol: Option<String>,
    pub rack: Option<Box<str>>,
    pub action: EnrollAction,
    pub error: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    pub certificate: Option<Certificate>,
    /// The fields of an existing node that would change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
    /// The old and the new values, as lines for people. Secrets are masked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum EnrollAction {
    Create,
    Update,
    Unchanged,
    Error,
    #[serde(untagged)]
    #[schemars(skip)]
    Other(String),
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Certificate {
    pub sha256: String,
    pub subject: String,
    pub trusted: bool,
}
