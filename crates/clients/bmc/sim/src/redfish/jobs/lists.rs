//! Shows the jobs of a simulated BMC as its vendor does: in `TaskService`, in `JobService`, in
//! Dell's job queue, and in the state of HPE's update service. `UpdateStyle` names the sources.
//! Where they have no example of a message, it is taken from the DMTF's registry `Update`.

use super::task::{JobKind, Outcome, State, Task};
use crate::core::Core;
use crate::fault::UpdateFault;
use crate::firmware::Component;
use crate::redfish::ROOT;
use crate::redfish::message::{RedfishResponse, date};
use crate::redfish::parts::collection;
use crate::redfish::quirks::UpdateStyle;
use baton_model::env::Mono;
use serde_json::{Value, json};
use std::time::Duration;

/// How long an iDRAC keeps a task that has ended. Some versions keep it for seconds
/// (dell/iDRAC-Redfish-Scripting issues 160 and 275).
const DELL_KEEPS_TASK: Duration = Duration::from_secs(5);
/// The jobs that every XCC lists, and that never end.
const LENOVO_SCHEDULES: [&str; 3] = ["PowerOff", "PowerOn", "Restart"];

/// A state, with the id and text of its message.
type Progress = (&'static str, &'static str, String);

/// The progress in the terms of the standard.
fn progress(task: &Task) -> Progress {
    let file = task.file.rsplit('/').next().unwrap_or_default();
    let (state, id, text) = match task.state {
        State::Fetching => (
            "Running",
            "TaskEvent.1.0.TaskStarted",
            "The file is being fetched.",
        ),
        State::Scheduled => (
            "Pending",
            "TaskEvent.1.0.TaskPaused",
            "The task has been paused.",
        ),
        State::Running { .. } => (
            "Running",
            "TaskEvent.1.0.TaskStarted",
            "The task has started.",
        ),
        State::Staged => (
            "Stopping",
            "TaskEvent.1.0.TaskPaused",
            "The task has been paused.",
        ),
        State::Ended { outcome, .. } => match outcome {
            Outcome::Done => (
                "Completed",
                "TaskEvent.1.0.TaskCompletedOK",
                "The task has completed.",
            ),
            Outcome::SameVersion => (
                "Completed",
                "Update.1.2.UpdateSkippedSameVersion",
                "The device skipped the update with image '%1' because the same version is already installed.",
            ),
            Outcome::OtherModel => (
                "Completed",
                "Update.1.0.NoTargetsDetermined",
                "No target device will be updated with image '%1'.",
            ),
            Outcome::Damaged => (
                "Exception",
                "Update.1.0.VerificationFailed",
                "Verification of image '%1' failed.",
            ),
            Outcome::NotFetched => {
                let text = format!("There is no connection to '{}'.", task.file);
                return ("Exception", "Base.1.8.CouldNotEstablishConnection", text);
            }
            Outcome::Interrupted => (
                "Exception",
                "TaskEvent.1.0.TaskAborted",
                "The power was cut.",
            ),
        },
    };
    (state, id, text.replace("%1", file))
}

/// The progress in the terms of Dell's job queue.
fn dell_progress(task: &Task) -> Progress {
    let (state, id, text) = match task.state {
        State::Fetching => ("Downloading", "RED003", "Downloading package."),
        State::Scheduled => ("Scheduled", "JCP001", "Task successfully scheduled."),
        State::Running { .. } => ("Running", "PR20", "Job in progress."),
        State::Staged => (
            "UserIntervention",
            "RED106",
            "Reboot the server to activate the new firmware.",
        ),
        State::Ended { outcome, .. } => match outcome {
            Outcome::Done | Outcome::SameVersion => {
                ("Completed", "PR19", "Job completed successfully.")
            }
            Outcome::OtherModel => (
                "Failed",
                "RED097",
                "Unable to complete the firmware update operation because the specified firmware image is for a component that is not in the target system inventory.",
            ),
            Outcome::Damaged => (
                "Failed",
                "RED007",
                "Unable to verify Update Package signature.",
            ),
            Outcome::NotFetched => ("Failed", "RED006", "Unable to download Update Package."),
            Outcome::Interrupted => (
                "Failed",
                "PR21",
                "The specified job did not complete successfully.",
            ),
        },
    };
    (state, id, text.to_owned())
}

/// Returns `Oem.Hpe` of the update service, which describes the last update.
pub(super) fn hpe_state(tasks: &[Task], now: Mono) -> Value {
    let Some(task) = tasks.iter().rfind(|task| task.kind.is_update()) else {
        return json!({"State": "Idle"});
    };
    match task.state {
        State::Fetching => json!({"State": "Uploading"}),
        State::Ended {
            outcome: Outcome::Done,
            ..
        } => json!({"State": "Complete"}),
        State::Ended { .. } => json!({"State": "Error", "Result": {"MessageId": progress(task).1}}),
        _ => json!({"State": "Updating", "FlashProgressPercent": task.percent(now)}),
    }
}

/// A BMC at one moment.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) core: &'a Core,
    pub(super) now: Mono,
    pub(super) prefix: &'a str,
}

impl View<'_> {
    fn style(self) -> UpdateStyle {
        self.core.personality.quirks.updates
    }

    fn path(self, rest: &str) -> String {
        format!("{}{ROOT}{rest}", self.prefix)
    }

    fn task_id(self, task: &Task) -> String {
        match self.style() {
            UpdateStyle::Dell => format!("JID_{:012}", task.number),
            UpdateStyle::OpenBmc => (task.number - 1).to_string(),
            _ => task.number.to_string(),
        }
    }

    /// Returns the id in `JobService`, if the task is there.
    fn job_id(self, task: &Task) -> Option<String> {
        let has_file = !matches!(
            task.state,
            State::Fetching
                | State::Ended {
                    outcome: Outcome::NotFetched,
                    ..
                }
        );
        match self.style() {
            UpdateStyle::Dell => Some(self.task_id(task)),
            UpdateStyle::Lenovo if task.kind.is_update() && has_file => {
                Some(format!("FW_Update_{}", task.number))
            }
            _ => None,
        }
    }

    /// Whether `TaskService` has the task.
    fn is_listed(self, task: &Task) -> bool {
        let is_deleted = match task.state {
            _ if self.style() != UpdateStyle::Dell => false,
            _ if task.created < self.core.firmware.bmc_started => true,
            State::Ended { at, .. } => self.now >= at + DELL_KEEPS_TASK,
            _ => false,
        };
        let is_hidden = match self.core.faults.update() {
            Some(UpdateFault::NoTask) => task.kind.is_update(),
            Some(UpdateFault::TaskVanishes) => task.state != State::Fetching,
            _ => false,
        };
        !is_deleted && !is_hidden
    }

    fn name(self, task: &Task) -> String {
        match (self.style(), &task.kind, task.kind.component()) {
            (UpdateStyle::Dell, JobKind::Volume(_), _) => "Configure: RAID.Integrated.1-1",
            (UpdateStyle::Dell, JobKind::Export, _) => "Export: Server Configuration Profile",
            (UpdateStyle::Dell, _, Some(Component::Bios)) => "Firmware Update: BIOS",
            (UpdateStyle::Dell, _, Some(Component::Bmc)) => {
                "Firmware Update: iDRAC with Lifecycle Controller"
            }
            (UpdateStyle::Dell, ..) => "Firmware Update: Network",
            (UpdateStyle::Supermicro, _, Some(Component::Bios)) => "BIOS Update",
            (UpdateStyle::Supermicro, kind, _) if kind.is_update() => "BMC Update",
            _ => return format!("Task {}", self.task_id(task)),
        }
        .to_owned()
    }

    /// Returns the properties that tasks and jobs share. `kind` is `Task` or `Job`.
    fn common(self, task: &Task, kind: &str, id: &str) -> Value {
        let (mut state, id_of_message, mut text) = progress(task);
        let mut message = id_of_message.to_owned();
        let mut status = match (state, id_of_message) {
            ("Exception", _) => "Critical",
            (_, "Update.1.0.NoTargetsDetermined") => "Warning",
            _ => "OK",
        };
        if self.style() == UpdateStyle::Dell {
            let (dell_state, dell_id, dell_text) = dell_progress(task);
            (message, text) = (format!("IDRAC.2.8.{dell_id}"), dell_text);
            (state, status) = match dell_state {
                "Scheduled" => ("Starting", "OK"),
                "Downloading" => ("Running", "OK"),
                "Failed" => ("Exception", "Critical"),
                same => (same, "OK"),
            };
        }
        let mut shown = json!({
            "@odata.id": self.path(&format!("/{kind}Service/{kind}s/{id}")), "Id": id, "Name": self.name(task),
            format!("{kind}State"): state, format!("{kind}Status"): status,
            "StartTime": date(task.created), "PercentComplete": task.percent(self.now),
            "Messages": [{"MessageId": message, "Message": text}],
        });
        if let State::Ended { at, .. } = task.state {
            shown["EndTime"] = date(at).into();
        }
        shown
    }

    fn task(self, task: &Task) -> Value {
        let mut shown = self.common(task, "Task", &self.task_id(task));
        shown["@odata.type"] = "#Task.v1_4_3.Task".into();
        match self.style() {
            UpdateStyle::Dell => shown["Oem"] = json!({"Dell": self.dell_job(task)}),
            UpdateStyle::Lenovo => {
                shown["HidePayload"] = true.into();
                if let Some(job) = self.job_id(task) {
                    let job = self.path(&format!("/JobService/Jobs/{job}"));
                    (shown["TaskState"], shown["TaskStatus"]) = ("Completed".into(), "OK".into());
                    shown["PercentComplete"] = 100.into();
                    shown["Messages"] = json!([{
                        "MessageId": "Update.1.0.OperationTransitionedToJob", "MessageArgs": [job],
                        "Message": format!("The update operation has transitioned to the job at URI '{job}'."),
                    }]);
                }
            }
            UpdateStyle::Supermicro => {
                shown["HidePayload"] = true.into();
                if shown["TaskStatus"] == "OK" {
                    shown["Messages"] =
                        json!([{"MessageId": "", "Message": "", "MessageArgs": [""]}]);
                }
            }
            UpdateStyle::Standard | UpdateStyle::Hpe | UpdateStyle::OpenBmc => {
                let target = match task.kind {
                    JobKind::OtherUpdate => {
                        let rest = self.style().upload_path().or(self.style().download_path());
                        self.path(rest.unwrap_or_default())
                    }
                    JobKind::Export => self.path("/Oem/Actions/Export"),
                    _ => task.target.clone(),
                };
                shown["Payload"] = json!({"TargetUri": target});
                if let Some(body) = &task.body {
                    shown["Payload"]["JsonBody"] = body.as_str().into();
                }
            }
        }
        shown
    }

    fn job(self, task: &Task, id: &str) -> Value {
        let mut shown = self.common(task, "Job", id);
        shown["@odata.type"] = "#Job.v1_1_1.Job".into();
        if self.style() == UpdateStyle::Lenovo {
            shown["Name"] = id.into();
        }
        shown
    }

    fn dell_job(self, task: &Task) -> Value {
        let (state, message, text) = dell_progress(task);
        let kind = match &task.kind {
            kind if kind.is_update() => "FirmwareUpdate",
            JobKind::Export => "ExportConfiguration",
            kind if kind.runs_at_boot(self.core) => "RAIDConfiguration",
            _ => "RealTimeNoRebootConfiguration",
        };
        json!({
            "@odata.type": "#DellJob.v1_4_0.DellJob", "Id": self.task_id(task), "Name": self.name(task),
            "JobType": kind, "JobState": state, "MessageId": message, "Message": text,
            "PercentComplete": task.percent(self.now), "StartTime": "TIME_NOW", "EndTime": "TIME_NA",
        })
    }

    /// Returns the response to the request that has created `task`.
    pub(super) fn accepted(self, task: &Task) -> RedfishResponse {
        if task.kind.is_update() && self.core.faults.update() == Some(UpdateFault::NoTask) {
            return RedfishResponse::json(&json!({}));
        }
        let location = self.path(&format!("/TaskService/Tasks/{}", self.task_id(task)));
        let response = match self.style() {
            UpdateStyle::Lenovo | UpdateStyle::OpenBmc => RedfishResponse::json(&self.task(task)),
            _ => RedfishResponse::default(),
        };
        RedfishResponse {
            status: 202,
            location: Some(location),
            ..response
        }
    }

    /// Returns the service, the list, the task or the job that the path `rest` names.
    pub(super) fn resource(self, tasks: &[Task], rest: &str) -> Option<Value> {
        if let Some(below) = rest.strip_prefix("/TaskService") {
            let mut listed = tasks.iter().filter(|task| self.is_listed(task));
            return Some(match below {
                "" => self.service("Task", "v1_1_0"),
                "/Tasks" => collection(
                    &self.path(rest),
                    "Task",
                    listed.map(|task| self.task_id(task)),
                ),
                _ => {
                    let id = below.strip_prefix("/Tasks/")?;
                    self.task(listed.find(|task| self.task_id(task) == id)?)
                }
            });
        }
        if let Some(below) = rest.strip_prefix("/JobService") {
            return self.job_service(tasks, below);
        }
        let manager = rest
            .strip_prefix("/Managers/")?
            .strip_prefix(self.core.personality.manager)?;
        let below = manager
            .strip_prefix("/Oem/Dell/Jobs")
            .filter(|_| self.style() == UpdateStyle::Dell)?;
        if below.is_empty() {
            let ids = tasks.iter().map(|task| self.task_id(task));
            return Some(collection(&self.path(rest), "DellJob", ids));
        }
        let id = below.strip_prefix('/')?;
        let mut job = self.dell_job(tasks.iter().find(|task| self.task_id(task) == id)?);
        job["@odata.id"] = self.path(rest).into();
        Some(job)
    }

    fn service(self, kind: &str, version: &str) -> Value {
        let here = self.path(&format!("/{kind}Service"));
        json!({
            "@odata.id": here, "@odata.type": format!("#{kind}Service.{version}.{kind}Service"),
            "Id": format!("{kind}Service"), "Name": format!("{kind} Service"),
            format!("{kind}s"): {"@odata.id": format!("{here}/{kind}s")},
        })
    }

    fn job_service(self, tasks: &[Task], below: &str) -> Option<Value> {
        let here = self.path(&format!("/JobService{below}"));
        let schedules = match self.style() {
            UpdateStyle::Lenovo => LENOVO_SCHEDULES.as_slice(),
            style if style.has_job_service() => &[],
            _ => return None,
        };
        let mut jobs = tasks
            .iter()
            .filter_map(|task| Some((self.job_id(task)?, task)));
        Some(match (below, below.strip_prefix("/Jobs/")) {
            ("", _) => self.service("Job", "v1_0_0"),
            ("/Jobs", _) => {
                let ids = schedules.iter().map(ToString::to_string);
                collection(&here, "Job", ids.chain(jobs.map(|(id, _)| id)))
            }
            (_, Some(id)) if schedules.contains(&id) => json!({
                "@odata.id": here, "@odata.type": "#Job.v1_1_1.Job", "Id": id, "Name": id, "JobState": "Suspended", "JobStatus": "OK",
                "HidePayload": true, "Messages": [], "PercentComplete": null, "Schedule": {"Name": format!("Lenovo:{id}"), "EnabledDaysOfWeek": []},
            }),
            (_, id) => {
                let id = id?;
                self.job(jobs.find(|(one, _)| one == id)?.1, id)
            }
        })
    }
}
