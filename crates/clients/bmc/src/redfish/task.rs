//! Reads one Redfish task or job, which shows the progress of an operation such as a firmware
//! update. Sources: DSP2046 Task and Job; DMTF's registry Update; the vendor files.

use super::conversation::Conversation;
use super::decode;
use crate::vendor::Extensions;
use baton_model::machine::{BmcError, Task, TaskState};
use hyper::Method;
use serde_json::Value;

fn message_id(message: &Value) -> Option<&str> {
    message["MessageId"].as_str()?.rsplit('.').next()
}

/// Whether a message reports that the BMC could not download the firmware file. The standard
/// message `CouldNotEstablishConnection` can be about any URL, so it counts only if it mentions a
/// firmware URL. `TransferFailed` does not count, because it is about the transfer from the BMC to
/// the component that is updated.
fn is_not_fetched(message: &Value) -> bool {
    match message_id(message) {
        Some("CouldNotEstablishConnection") => message.to_string().contains("/firmware/"),
        id => Extensions::all(|oem| &oem.not_fetched).any(|known| id == Some(known)),
    }
}

/// Returns the messages of a task. Dell's jobs have the fields of their only message themselves.
pub(super) fn messages(resource: &Value) -> &[Value] {
    let list = resource["Messages"].as_array();
    list.map_or(std::slice::from_ref(resource), Vec::as_slice)
}

/// Returns the last message whose id is in this list of the vendor files.
fn find(messages: &[Value], list: fn(&Extensions) -> &[Box<str>]) -> Option<&Value> {
    let is_listed = |one: &&Value| Extensions::all(list).any(|id| message_id(one) == Some(id));
    messages.iter().rfind(is_listed)
}

/// Returns the vendor's own job within a task, or else the task.
pub(super) fn details(resource: &Value) -> &Value {
    let all = Extensions::all(|oem| &oem.jobs.details);
    let mut all = all.filter_map(|pointer| resource.pointer(pointer));
    all.find(|job| job["JobState"].is_string())
        .unwrap_or(resource)
}

/// Whether an error response says that the version in the uploaded file is already installed.
pub(super) fn is_same_version(body: &[u8]) -> bool {
    let text = decode::error_message(body);
    Extensions::all(|oem| &oem.jobs.same_version).any(|id| text.contains(id))
}

/// Whether a task in the state `word` waits for a restart, or has written firmware that does.
fn wants_restart(resource: &Value, word: &str) -> bool {
    let messages = messages(resource);
    let mentions = |text: &Value, word| {
        text.as_str()
            .is_some_and(|text| text.to_ascii_lowercase().contains(word))
    };
    // Dell calls a RAID job "scheduled" even if it begins at once. Only its type tells.
    let is_immediate = match details(resource)["JobType"].as_str() {
        Some(kind) => Extensions::all(|oem| &oem.jobs.immediate_types).any(|known| kind == known),
        None => mentions(&resource["Name"], "raid"),
    };
    // Dell has no message id for this request. A "virtual" AC cycle is more than a restart.
    let asks_in_words = |one: &Value| {
        let text = &one["Message"];
        (mentions(text, "reboot") || mentions(text, "restart")) && !mentions(text, "virtual")
    };
    mentions(&resource["Payload"]["JsonBody"], "\"onreset\"")
        || word == "UserIntervention" && messages.iter().any(asks_in_words)
        || !is_immediate
            && (matches!(word, "Scheduled" | "PendingActivation" | "RebootPending")
                || find(messages, |oem| &oem.wants_restart).is_some())
}

/// Returns the outcome of a task that has ended, with the message that says so.
fn outcome(resource: &Value, is_completed: bool) -> (TaskState, Option<&Value>) {
    let messages = messages(resource);
    let is_critical = |one: &Value, keys: [&str; 2]| keys.iter().any(|key| one[key] == "Critical");
    let failure = find(messages, |oem| &oem.jobs.failed).or_else(|| {
        let mut all = messages.iter();
        all.rfind(|one| {
            is_critical(one, ["Severity", "MessageSeverity"])
                && message_id(one) != Some("TaskAborted")
        })
    });
    let has_succeeded =
        is_completed && failure.is_none() && !is_critical(resource, ["TaskStatus", "JobStatus"]);
    let has_written = messages.iter().any(|one| {
        matches!(
            message_id(one),
            Some("UpdateSuccessful" | "AwaitToActivate")
        )
    });
    let same = find(messages, |oem| &oem.jobs.same_version);
    match messages.iter().find(|one| is_not_fetched(one)) {
        // NVIDIA aborts the task if it has skipped all parts.
        _ if same.is_some() && !has_written && failure.is_none() => (TaskState::Skipped, same),
        _ if has_succeeded => (TaskState::Done, None),
        Some(not_fetched) => (TaskState::NotReceived, Some(not_fetched)),
        None => (TaskState::Failed, failure),
    }
}

/// Parses a task or a job; `None` if the resource is neither. An unknown state counts as running.
pub(super) fn task(resource: &Value) -> Option<Task> {
    let word = details(resource)["JobState"].as_str();
    let word = word.or(resource["TaskState"].as_str())?;
    let wants_restart = wants_restart(resource, word);
    let percent = decode::integer(&resource["PercentComplete"]);
    let (state, message) = match word {
        "Completed" | "RebootCompleted" => outcome(resource, true),
        "CompletedWithErrors"
        | "Exception"
        | "Killed"
        | "Cancelled"
        | "Failed"
        | "Interrupted"
        | "RebootFailed" => outcome(resource, false),
        // The firmware is written, and needs something that baton cannot do.
        "UserIntervention" if !wants_restart && percent == Some(100) => (TaskState::Failed, None),
        "New" | "Starting" | "Pending" | "Scheduled" | "UserIntervention" | "PendingActivation"
        | "RebootPending" => (TaskState::Waiting, None),
        "Stopping" | "Suspended" if wants_restart => (TaskState::Waiting, None),
        // Lenovo's tools and bmclib take this as an end, although the standard lets a task resume.
        "Suspended" => outcome(resource, false),
        _ => (TaskState::Running, None),
    };
    let messages = messages(resource);
    let message = message.or(messages.last()).unwrap_or(resource);
    let text = message["Message"].as_str().filter(|text| !text.is_empty());
    let percent = percent.map(|percent| format!("{percent} %"));
    let parts = [
        Some(word),
        percent.as_deref(),
        text.or(message["MessageId"].as_str()),
    ];
    let parts: Vec<&str> = parts
        .into_iter()
        .flatten()
        .filter(|part| !part.is_empty())
        .collect();
    let handover = messages
        .iter()
        .filter(|one| message_id(one) == Some("OperationTransitionedToJob"));
    let mut jobs = handover.map(|one| one["MessageArgs"][0].as_str().and_then(decode::link));
    let (state, handed_to) = match jobs.next_back() {
        // The work goes on in a job that the task does not name, so it has to be searched.
        Some(None) if state == TaskState::Done => (TaskState::Gone, None),
        // A job can repeat the message of its task.
        Some(Some(job)) if resource["TaskState"].is_string() => {
            (state, Some(job.to_string().into()))
        }
        _ => (state, None),
    };
    Some(Task {
        state,
        wants_restart,
        message: parts.join(", ").into(),
        handed_to,
        http_status: None,
    })
}

/// Masks firmware URLs in a text. BMCs quote these URLs in their messages, and anyone who knows
/// such a URL can download the file.
pub(super) fn without_addresses(text: &str) -> String {
    let words = text.split(' ').map(|word| {
        // A firmware URL has a secret token before `/firmware/`. A truncated text (`…`) can end
        // after the token but before `/firmware/`, and the token must be masked then too.
        let is_cut = word.contains('/') && word.contains('…');
        if is_cut || word.contains("/firmware/") {
            "***"
        } else {
            word
        }
    });
    words.collect::<Vec<_>>().join(" ")
}

impl Conversation<'_> {
    /// Masks the secrets in a task's message, and adds what is known about this BMC's vendor.
    pub(super) fn for_this_bmc(&self, mut task: Task) -> Task {
        let needs_reset = self.link.vendor.extensions.jobs.needs_manager_reset;
        task.wants_restart |= needs_reset && task.state == TaskState::Done;
        task.message = self.clean(&without_addresses(&task.message));
        task
    }

    /// Reads the Task resource or task monitor at `path`.
    pub(super) async fn read_task(&mut self, path: &str) -> Result<Task, BmcError> {
        let uri = self.parse_path(path)?;
        let response = self.request(&Method::GET, &uri, None).await?;
        let body = decode::resource(&response.body);
        let found = match body.as_ref().ok().and_then(task) {
            Some(found) => found,
            None => Task::new(
                match response.status.as_u16() {
                    202 => TaskState::Running,
                    404 | 410 => TaskState::Gone,
                    // The remaining arms are for task monitors, which are recognised by "mon" in
                    // the path. When the operation has ended, a monitor returns the response of the
                    // operation itself, without a `TaskState`. In a Task resource, a missing
                    // `TaskState` is an error.
                    _ if !path.to_ascii_lowercase().contains("mon") => {
                        return Err(self.garbled("the task has no TaskState"));
                    }
                    200 | 201 | 204 if body.is_ok() || response.body.is_empty() => TaskState::Done,
                    400 => TaskState::Failed,
                    _ => return Err(self.garbled(&without_addresses(&self.error_text(&response)))),
                },
                self.error_text(&response),
            ),
        };
        Ok(self.for_this_bmc(found))
    }
}

#[cfg(test)]
mod properties;
