//! The Redfish tasks of a simulated BMC, also called jobs: firmware updates and changes of RAID
//! volumes.
//!
//! The name of the firmware file selects the component and the version: `bios-2.0.bin`,
//! `bmc-2.0.bin` or `nic-2.0.bin`. A task fails if the name has any other form, or if the machine
//! loses power while the task runs. On a Dell, tasks for the BIOS, NICs and volumes begin at the
//! next boot. The BMC reports a new BIOS or NIC firmware version only after a boot. When the BMC
//! has updated its own firmware, it no longer knows the task of that update.

use super::ROOT;
use super::firmware;
use super::message::{RedfishResponse, Request, only_get};
use super::parts::collection;
use super::raid::{Change, Raid};
use crate::activity::Event;
use crate::core::Core;
use baton_model::env::Mono;
use hyper::Method;
use serde_json::json;
use std::time::Duration;

/// Duration of a task, unless the task's firmware file sets another duration with `takes_ms=`. The
/// default is long enough for a test to kill a conductor while the task runs.
const DEFAULT_DURATION: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
enum JobKind {
    Bios(String),
    Bmc(String),
    Nic(String),
    Volume(Change),
    Invalid,
}

impl JobKind {
    fn of_file(address: &str) -> Self {
        // Accept only harmless characters, because the version from the file name is later inserted
        // into JSON without escaping.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-".contains(c);
        let name = address
            .rsplit('/')
            .next()
            .filter(|name| name.chars().all(is_plain));
        match name.and_then(|name| name.strip_suffix(".bin")?.split_once('-')) {
            Some(("bios", version)) => Self::Bios(version.to_owned()),
            Some(("bmc", version)) => Self::Bmc(version.to_owned()),
            Some(("nic", version)) => Self::Nic(version.to_owned()),
            _ => Self::Invalid,
        }
    }

    /// Returns the job's name in the machine's activity log.
    fn name(&self) -> String {
        match self {
            Self::Bios(version) => format!("bios-{version}"),
            Self::Bmc(version) => format!("bmc-{version}"),
            Self::Nic(version) => format!("nic-{version}"),
            Self::Volume(Change::Create(_)) => "POST /Volumes".to_owned(),
            Self::Volume(Change::Delete(id)) => format!("DELETE /Volumes/{id}"),
            Self::Volume(Change::ClearForeign) => "POST /Service/ClearForeignConfig".to_owned(),
            Self::Invalid => "invalid".to_owned(),
        }
    }
}

#[derive(Clone, Debug)]
enum State {
    Fetching,
    NotFetched(String),
    Scheduled,
    Running { until: Mono, was_on: bool },
    Completed,
    Failed(&'static str),
}

#[derive(Clone, Debug)]
struct Task {
    work: JobKind,
    state: State,
    /// How many times the machine had booted when the task was last updated.
    starts: u32,
    takes: Duration,
    payload: String,
}

/// The most recent task of a BMC, and the firmware versions and RAID volumes that tasks have
/// changed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Jobs {
    task: Option<Box<Task>>,
    count: u32,
    pub(super) bios: Option<String>,
    pub(super) bmc: Option<String>,
    nic: Option<String>,
    raid: Raid,
    /// The URL of a firmware file that the task needs. This module does no I/O, so the simulator's
    /// HTTP server takes the URL from here and downloads the file.
    pub(crate) download: Option<String>,
}

impl Task {
    fn run(&mut self, core: &mut Core, now: Mono) {
        self.state = State::Running {
            until: now + self.takes,
            was_on: core.machine.is_on(now),
        };
        let job = self.work.name();
        let for_ms = u64::try_from(self.takes.as_millis()).unwrap_or(u64::MAX);
        core.activity.write(now, Event::JobRunning { job, for_ms });
    }

    /// Runs the task, or schedules it for the next boot. Called as soon as the task's firmware file
    /// is available.
    fn begin(&mut self, core: &mut Core, now: Mono, file: &[u8]) {
        self.takes = firmware::duration(file, "takes_ms=").unwrap_or(DEFAULT_DURATION);
        core.machine.settle(now);
        self.starts = core.machine.starts();
        let is_at_once = matches!(
            self.work,
            JobKind::Bmc(_) | JobKind::Invalid | JobKind::Volume(Change::ClearForeign)
        );
        if Raid::needs_restart(core) && !is_at_once {
            self.state = State::Scheduled;
        } else {
            self.run(core, now);
        }
    }

    fn percent(&self, now: Mono) -> u128 {
        match self.state {
            State::Running { until, .. } => 100_u128
                .saturating_sub(until.since(now).as_millis() * 100 / self.takes.as_millis().max(1)),
            State::Completed => 100,
            _ => 0,
        }
    }
}

impl Jobs {
    /// Advances the task's state to `now`.
    pub(super) fn settle(&mut self, core: &mut Core, now: Mono) {
        let Some(task) = &mut self.task else {
            return;
        };
        let is_on = core.machine.is_on(now);
        let has_started = std::mem::replace(&mut task.starts, core.machine.starts()) != task.starts;
        match (task.state.clone(), &task.work) {
            (State::Scheduled, _) if has_started => task.run(core, now),
            (State::Running { was_on, .. }, _) if has_started || was_on && !is_on => {
                task.state = State::Failed("The power was cut.")
            }
            (State::Running { until, .. }, work) if now >= until => {
                task.state = State::Completed;
                match work {
                    JobKind::Invalid => task.state = State::Failed("The image is not valid."),
                    JobKind::Volume(change) => self.raid.apply(core, change, self.count),
                    JobKind::Bios(version) if Raid::needs_restart(core) => {
                        self.bios = Some(version.clone())
                    }
                    JobKind::Nic(version) if Raid::needs_restart(core) => {
                        self.nic = Some(version.clone())
                    }
                    JobKind::Bios(_) | JobKind::Nic(_) => {}
                    JobKind::Bmc(version) => (self.bmc, self.task) = (Some(version.clone()), None),
                }
            }
            (State::Completed, JobKind::Bios(version)) if has_started => {
                self.bios = Some(version.clone())
            }
            (State::Completed, JobKind::Nic(version)) if has_started => {
                self.nic = Some(version.clone())
            }
            _ => {}
        }
    }

    /// Handles the end of a firmware download. `file` is `None` if the download failed.
    pub(crate) fn fetched(
        &mut self,
        core: &mut Core,
        now: Mono,
        address: &str,
        file: Option<&[u8]>,
    ) {
        match (&mut self.task, file) {
            (Some(task), Some(file)) => task.begin(core, now, file),
            (Some(task), None) => {
                let job = task.work.name();
                core.activity.write(now, Event::JobNotFetched { job });
                task.state = State::NotFetched(format!("There is no connection to '{address}'."))
            }
            (None, _) => {}
        }
    }

    fn start(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
        work: JobKind,
        download: Option<&str>,
    ) -> RedfishResponse {
        let accepted = !self.task.as_ref().is_some_and(|task| {
            matches!(
                task.state,
                State::Fetching | State::Scheduled | State::Running { .. }
            )
        });
        let job = work.name();
        core.activity
            .write(now, Event::JobReceived { job, accepted });
        if !accepted {
            return RedfishResponse::bad_request("GeneralError", "Another task is not finished.");
        }
        self.count += 1;
        let task = self.task.insert(Box::new(Task {
            work,
            state: State::Fetching,
            starts: core.machine.starts(),
            takes: DEFAULT_DURATION,
            payload: String::from_utf8_lossy(request.body).into_owned(),
        }));
        match download {
            Some(address) => self.download = Some(address.to_owned()),
            None => task.begin(core, now, request.body),
        }
        let location = Some(format!(
            "{}{ROOT}/TaskService/Tasks/{}",
            request.prefix, self.count
        ));
        RedfishResponse {
            location,
            ..RedfishResponse::empty(202)
        }
    }

    /// Handles a request if the path `rest` is a RAID, network adapter, update or task resource.
    pub(super) fn handle(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
        rest: &str,
    ) -> Option<RedfishResponse> {
        if let Some(below) = Raid::below(core, rest) {
            return Some(match self.raid.change(core, request, below) {
                Some(change) => self.start(core, now, request, JobKind::Volume(change), None),
                None => {
                    if [Method::POST, Method::DELETE].contains(request.method) {
                        let (job, accepted) = (format!("{} {below}", request.method), false);
                        core.activity
                            .write(now, Event::JobReceived { job, accepted });
                    }
                    self.raid.handle(core, request, below)
                }
            });
        }
        let here = || format!("{}{ROOT}{rest}", request.prefix);
        if let Some(body) = firmware::adapter(core, rest, here, self.nic.as_deref()) {
            return Some(only_get(request, || body));
        }
        let fetches = core.personality.file != "openbmc";
        let is_post = request.method == Method::POST;
        let body = match rest {
            "/UpdateService" => {
                let mut service = json!({
                    "@odata.id": here(), "@odata.type": "#UpdateService.v1_8_0.UpdateService", "Id": "UpdateService", "Name": "Update Service",
                });
                if fetches {
                    service["Actions"] = json!({"#UpdateService.SimpleUpdate": {"target": here() + "/Actions/UpdateService.SimpleUpdate"}});
                } else {
                    service["MultipartHttpPushUri"] = (here() + "/update").into();
                    service["MaxImageSizeBytes"] = (400 << 20).into();
                }
                service
            }
            "/UpdateService/update" if is_post && !fetches => {
                return Some(
                    match firmware::uploaded(&String::from_utf8_lossy(request.body)) {
                        Some(name) => self.start(core, now, request, JobKind::of_file(name), None),
                        None => RedfishResponse::bad_request(
                            "GeneralError",
                            "The form or its Targets are not valid.",
                        ),
                    },
                );
            }
            "/UpdateService/Actions/UpdateService.SimpleUpdate" if is_post && fetches => {
                let body = request.json();
                let address = body["ImageURI"].as_str().unwrap_or_default();
                let work = JobKind::of_file(address);
                return Some(self.start(core, now, request, work, Some(address)));
            }
            "/TaskService" => json!({
                "@odata.id": here(), "@odata.type": "#TaskService.v1_1_0.TaskService", "Id": "TaskService", "Name": "Task Service",
                "Tasks": {"@odata.id": here() + "/Tasks"},
            }),
            "/TaskService/Tasks" => {
                collection(&here(), "Task", self.task.iter().map(|_| self.count))
            }
            _ => {
                let id = rest.strip_prefix("/TaskService/Tasks/")?;
                let task = self
                    .task
                    .as_ref()
                    .filter(|_| id.parse() == Ok(self.count))?;
                let (state, message, text) = match &task.state {
                    State::Fetching => (
                        "Running",
                        "TaskEvent.1.0.TaskStarted",
                        "The file is being fetched.",
                    ),
                    State::NotFetched(_) if core.personality.file == "idrac" => (
                        "Exception",
                        "IDRAC.2.8.RED006",
                        "Unable to download Update Package.",
                    ),
                    State::NotFetched(reason) => (
                        "Exception",
                        "Base.1.8.CouldNotEstablishConnection",
                        reason.as_str(),
                    ),
                    State::Scheduled => ("Starting", "IDRAC.2.8.JCP001", "The task is scheduled."),
                    State::Running { .. } => (
                        "Running",
                        "TaskEvent.1.0.TaskStarted",
                        "The task has started.",
                    ),
                    State::Completed => (
                        "Completed",
                        "TaskEvent.1.0.TaskCompletedOK",
                        "The task has completed.",
                    ),
                    State::Failed(reason) => ("Exception", "TaskEvent.1.0.TaskAborted", *reason),
                };
                json!({
                    "@odata.id": here(), "@odata.type": "#Task.v1_4_3.Task", "Id": id, "Name": "Task", "TaskState": state,
                    "PercentComplete": task.percent(now),
                    "Messages": [{"MessageId": message, "Message": text}], "Payload": {"JsonBody": task.payload},
                })
            }
        };
        Some(only_get(request, || body))
    }
}
