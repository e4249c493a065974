//! What the agent says about a command: running, done or failed, and the results that baton reads.

use crate::net::printable;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_model::json::Json;
use baton_model::machine::{AgentSteps, Flow, Inventory};
use serde_json::{Map, Value};
use std::fmt;

/// Characters of a message or its details that are kept: the agent appends the output of failed programs, and a node's
/// `last_error` shows 4096.
const WORDS_MAX: usize = 2000;

/// A command as the agent remembers it. It forgets all of them when it is started anew.
#[derive(Clone, Debug, PartialEq)]
pub struct CommandReport {
    /// The agent's id of this run.
    pub id: Box<str>,
    /// The name without its extension: `execute_deploy_step`.
    pub name: Box<str>,
    /// How far it is.
    pub state: CommandState,
}

/// How far a command is.
#[derive(Clone, PartialEq)]
pub enum CommandState {
    /// Still running.
    Running,
    /// Done, with its result.
    Succeeded(Value),
    /// It failed, for the reason given.
    Failed(CommandFailure),
    /// The step was not run, since the agent's hardware managers are not those that listed it: list the steps again.
    VersionMismatch,
}

/// Why a command failed, in the agent's words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandFailure {
    /// The class of the error: `ImageChecksumError`.
    pub kind: Box<str>,
    /// Its general message.
    pub message: Box<str>,
    /// What happened this time.
    pub details: Box<str>,
}

impl fmt::Display for CommandFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        if !self.details.is_empty() {
            write!(f, ": {}", self.details)?;
        }
        Ok(())
    }
}

/// Results may hold logs and what users wrote, so only their presence is shown.
impl fmt::Debug for CommandState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Running => f.write_str("Running"),
            Self::Succeeded(_) => f.write_str("Succeeded(…)"),
            Self::Failed(failure) => f.debug_tuple("Failed").field(failure).finish(),
            Self::VersionMismatch => f.write_str("VersionMismatch"),
        }
    }
}

impl CommandReport {
    pub(super) fn read(value: &Value) -> Result<Self, &'static str> {
        let text = |value: &Value, key: &str| {
            let words = value.get(key).and_then(Value::as_str).unwrap_or_default();
            Box::<str>::from(printable(words, WORDS_MAX))
        };
        let state = match value.get("command_status").and_then(Value::as_str) {
            Some("RUNNING") => CommandState::Running,
            Some("SUCCEEDED") => {
                let result = value.get("command_result");
                CommandState::Succeeded(result.cloned().unwrap_or_default())
            }
            Some("FAILED") => {
                let error = value.get("command_error").unwrap_or(&Value::Null);
                CommandState::Failed(match error.as_str() {
                    // Errors of the standard library come as plain text.
                    Some(words) => CommandFailure {
                        kind: "".into(),
                        message: printable(words, WORDS_MAX).into(),
                        details: "".into(),
                    },
                    None => CommandFailure {
                        kind: text(error, "type"),
                        message: text(error, "message"),
                        details: text(error, "details"),
                    },
                })
            }
            Some("CLEAN_VERSION_MISMATCH" | "VERSION_MISMATCH") => CommandState::VersionMismatch,
            Some(_) | None => return Err("it has no known `command_status`"),
        };
        Ok(Self {
            id: text(value, "id"),
            name: text(value, "command_name"),
            state,
        })
    }

    fn result(&self) -> Option<&Value> {
        match &self.state {
            CommandState::Succeeded(result) => Some(result),
            CommandState::Running | CommandState::Failed(_) | CommandState::VersionMismatch => None,
        }
    }

    /// The step that this was a run of. The agent tells it with the result only, so it is `None` for running and failed
    /// ones; the agent runs one command at a time, so those are the newest.
    #[must_use]
    pub fn step(&self, kind: Flow) -> Option<Json> {
        let step = self.result()?.get(format!("{}_step", kind.as_str()))?;
        step.as_object().map(Json::from_map)
    }

    /// The steps of a `get_…_steps`. Steps of all hardware managers are in one list: the agent has already dropped those
    /// that a better manager replaces.
    #[must_use]
    pub fn steps(&self, kind: Flow) -> Option<AgentSteps> {
        let result = self.result()?;
        let managers = result
            .get(format!("{}_steps", kind.as_str()))?
            .as_object()?;
        let lists: Option<Vec<_>> = managers.values().map(Value::as_array).collect();
        let steps = lists?
            .into_iter()
            .flatten()
            .map(|step| step.as_object().map(Json::from_map))
            .collect::<Option<_>>()?;
        let version = result
            .get("hardware_manager_version")
            .and_then(Value::as_object)
            .map_or(Json::EMPTY, Json::from_map);
        Some(AgentSteps { steps, version })
    }

    /// The identifiers of `get_partition_uuids`, such as `root uuid` and `efi system partition uuid`, and the `partitions` that the
    /// agent has made; empty ones are left out.
    #[must_use]
    pub fn partition_uuids(&self) -> Option<Map<String, Value>> {
        let mut uuids = self.result()?.as_object()?.clone();
        uuids.retain(|_, value| !value.is_null() && *value != "");
        Some(uuids)
    }

    /// The answer to `get_hardware_info`.
    #[must_use]
    pub fn inventory(&self) -> Option<Inventory> {
        Inventory::from_agent(self.result()?)
    }

    /// The archive of `collect_system_logs`, a `tar.gz`.
    #[must_use]
    pub fn system_logs(&self) -> Option<Vec<u8>> {
        let text = self.result()?.get("system_logs")?.as_str()?;
        STANDARD.decode(text).ok()
    }
}

#[cfg(test)]
mod properties;
