//! The agent's report on a command: running, succeeded or failed, and the results that baton reads.

use crate::net::printable;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_model::json::Json;
use baton_model::machine::{AgentSteps, Flow, Inventory};
use baton_model::node::steps::is_raid;
use baton_model::url::{MASK, replace_urls};
use serde_json::{Map, Value};
use std::fmt;

/// Maximum number of characters kept of a message or its details. The agent appends the output of
/// failed programs, and a node's `last_error` holds 4096 characters.
const MESSAGE_CHARS_MAX: usize = 2000;

/// An entry of the agent's list of commands. The list is lost when the agent restarts.
#[derive(Clone, Debug, PartialEq)]
pub struct CommandReport {
    /// The id that the agent has given to this execution of the command.
    pub id: Box<str>,
    /// The command name without the prefix that names the agent's extension, such as
    /// `execute_deploy_step`.
    pub name: Box<str>,
    /// The status and result of the command.
    pub state: CommandState,
}

/// The status of a command.
#[derive(Clone, PartialEq)]
pub enum CommandState {
    /// Still running.
    Running,
    /// Done, with its result.
    Succeeded(Value),
    /// It failed, for the reason given.
    Failed(CommandFailure),
    /// The step was not run, because the agent's hardware managers have changed since the agent
    /// listed its steps. The caller has to request the list again.
    VersionMismatch,
}

/// The error that the agent reports for a failed command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandFailure {
    /// The class of the error: `ImageChecksumError`.
    pub kind: Box<str>,
    /// The general message of the error class.
    pub message: Box<str>,
    /// The details of this occurrence.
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

/// Omits results, because they may contain logs and user data.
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

/// Returns a text of the agent as one short line. The agent quotes the URL of a failed download,
/// also without scheme and host, so logins and queries are masked.
fn without_secrets(text: &str) -> Box<str> {
    let line = replace_urls(&printable(text, MESSAGE_CHARS_MAX), |url| url.to_string());
    let words = line.split(' ').map(|word| match word.split_once('?') {
        Some((path, _)) if path.starts_with('/') => format!("{path}?{MASK}"),
        _ => word.to_owned(),
    });
    // A mask can be longer than what it replaces.
    printable(&Vec::from_iter(words).join(" "), MESSAGE_CHARS_MAX).into()
}

impl CommandReport {
    pub(super) fn read(value: &Value) -> Result<Self, &'static str> {
        let text = |value: &Value, key: &str| {
            let raw = value.get(key).and_then(Value::as_str).unwrap_or_default();
            without_secrets(raw)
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
                    // The agent reports exceptions of Python's standard library as a plain string.
                    Some(message) => CommandFailure {
                        kind: "".into(),
                        message: without_secrets(message),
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

    /// Whether this is the command that collects the agent's logs.
    #[must_use]
    pub fn is_logs(&self) -> bool {
        &*self.name == "collect_system_logs"
    }

    fn result(&self) -> Option<&Value> {
        match &self.state {
            CommandState::Succeeded(result) => Some(result),
            CommandState::Running | CommandState::Failed(_) | CommandState::VersionMismatch => None,
        }
    }

    /// Returns the step that this command executed. Returns `None` for a running or failed command,
    /// because the agent reports the step only together with the result. Such a command is the
    /// newest in the agent's list, because the agent runs one command at a time.
    #[must_use]
    pub fn step(&self, kind: Flow) -> Option<Json> {
        let step = self.result()?.get(format!("{}_step", kind.as_str()))?;
        step.as_object().map(Json::from_map)
    }

    /// Returns the steps of a `get_…_steps` result, from all hardware managers in one list. The
    /// agent has already dropped the steps that a more specific manager overrides.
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
        let own = managers
            .iter()
            .filter(|(name, _)| !name.starts_with("Generic"));
        let mut own = own.filter_map(|(_, steps)| steps.as_array()).flatten();
        Some(AgentSteps {
            has_own_raid_steps: own.any(is_raid),
            steps,
            version,
            port: None,
            network: baton_model::nic::cards::FromFile::default(),
            boot_mode: None,
            of_cleaning: None,
            remote_disks: None,
            inventory: baton_model::disks::DiskInventory::default(),
        })
    }

    /// Parses the result of `get_partition_uuids`: identifiers such as `root uuid` and
    /// `efi system partition uuid`, and the `partitions` that the agent has created. Empty values
    /// are left out.
    #[must_use]
    pub fn partition_uuids(&self) -> Option<Map<String, Value>> {
        let mut uuids = self.result()?.as_object()?.clone();
        uuids.retain(|_, value| !value.is_null() && *value != "");
        Some(uuids)
    }

    /// Parses the result of `get_hardware_info`.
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
