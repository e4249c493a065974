//! The requests to one BMC and its responses, which `baton qualify --record` writes and the
//! simulator replays.

use crate::machine::Discard;
use crate::qualification::{Check, Level, Verdict};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The name of the transcript in the folder of a recording.
pub const FILE: &str = "transcript.json";

/// The content of [`FILE`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Transcript {
    /// The level of the qualification.
    pub level: Level,
    /// Its results.
    pub verdicts: BTreeMap<Check, Verdict>,
    /// In the order of the requests.
    pub exchanges: Vec<Exchange>,
}

/// One request with its response.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Exchange {
    /// When the request was sent, since the recording began.
    pub at_ms: u64,
    /// The request.
    pub request: Request,
    /// `None` if no complete response came.
    pub response: Option<Response>,
    /// The number of discarded responses, by their reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub discarded: BTreeMap<Discard, u32>,
    /// Why an IPMI login has failed. The login's first request stands for all of its messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login_error: Option<String>,
}

/// A request, without its credentials.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "protocol", rename_all = "lowercase")]
#[expect(missing_docs, reason = "the fields are those of the protocols")]
pub enum Request {
    Redfish {
        method: String,
        /// With its query.
        path: String,
        if_match: Option<String>,
        #[serde(default)]
        body: Value,
    },
    /// A command in a session, before encryption.
    Ipmi {
        netfn: u8,
        command: u8,
        data: Vec<u8>,
    },
}

/// A response.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Response {
    /// The time since the request.
    pub after_ms: u64,
    /// The HTTP status, or IPMI's completion code.
    pub status: u16,
    /// Those that baton acts on, by their names in lower case.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// Redfish: the document, or a text that stands for other content. IPMI: the bytes.
    #[serde(default)]
    pub body: Value,
}

/// Calls `change` with each text in `value`, and the name of the property that has it.
pub fn each_text(name: &str, value: &mut Value, change: &mut dyn FnMut(&str, &mut String)) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                each_text(name, value, change);
            }
        }
        Value::Array(items) => {
            for item in items {
                each_text(name, item, change);
            }
        }
        Value::String(text) => change(name, text),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
