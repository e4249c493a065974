//! The qualification of one machine.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct QualifyRequest {
    /// `read`; `boot`, which also switches the machine; or `erase`, which also erases its disks.
    pub level: String,
    /// The checks to leave out.
    #[serde(default)]
    pub skip: Vec<String>,
    /// How long to wait for the console, an event, or a boot. Default: 900.
    pub timeout_s: Option<u32>,
    /// Whether to send the transcript. It lacks baton's secrets, but has no pseudonyms yet.
    #[serde(default)]
    pub record: bool,
}

/// A line of the response. The report is the last one.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum QualifyLine {
    Check(CheckResult),
    Progress {
        progress: String,
    },
    Exchange {
        exchange: serde_json::Map<String, Value>,
    },
    Report(Qualification),
    #[schemars(skip)]
    Other(Value),
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct CheckResult {
    pub check: String,
    /// `passed`, `failed`, `not offered` or `not tried`.
    pub verdict: String,
    /// What baton has observed, or the cause and what may help.
    pub detail: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Qualification {
    pub level: String,
    pub vendor: Option<Box<str>>,
    pub model: Option<Box<str>>,
    pub bmc_firmware: Option<Box<str>>,
    pub bios_version: Option<Box<str>>,
    pub checks: Vec<CheckResult>,
    /// Why it has ended before all checks of its level had run.
    pub stopped: Option<String>,
}
