//! What a simulated BMC does as a task: firmware updates and changes of RAID volumes.
//!
//! The file of an update is not fetched. Its name tells what it is: `bios-2.0.bin` or `bmc-2.0.bin`; any other fails. So does a task
//! whose machine loses power while it runs. Dell's tasks for BIOS and volumes begin at the next start. A new BIOS shows after a
//! start, and a new BMC has forgotten its task.

use super::ROOT;
use super::message::{Answer, Request};
use super::parts::collection;
use super::raid::{Change, Raid};
use super::resource::only_get;
use crate::core::Core;
use baton_model::env::Mono;
use hyper::Method;
use serde_json::{Value, json};
use std::time::Duration;

/// How long a task runs: long enough to kill a conductor meanwhile.
const TAKES: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
enum Work {
    Bios(String),
    Bmc(String),
    Volume(Change),
    Invalid,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Scheduled,
    Running { until: Mono, was_on: bool },
    Completed,
    Failed(&'static str),
}

#[derive(Clone, Debug)]
struct Task {
    work: Work,
    state: State,
    /// How often the machine had started when the task got its state.
    starts: u32,
    payload: String,
}

/// The last task, and what tasks have changed.
#[derive(Clone, Debug, Default)]
pub(super) struct Jobs {
    task: Option<Box<Task>>,
    count: u32,
    pub(super) bios: Option<String>,
    pub(super) bmc: Option<String>,
    raid: Raid,
}

fn running(core: &mut Core, now: Mono) -> State {
    State::Running {
        until: now + TAKES,
        was_on: core.machine.is_on(now),
    }
}

impl Jobs {
    /// Brings the task to the present.
    pub(super) fn settle(&mut self, core: &mut Core, now: Mono) {
        let Some(task) = &mut self.task else {
            return;
        };
        let is_on = core.machine.is_on(now);
        let has_started = std::mem::replace(&mut task.starts, core.machine.starts()) != task.starts;
        match (task.state, &task.work) {
            (State::Scheduled, _) if has_started => task.state = running(core, now),
            (State::Running { was_on, .. }, _) if has_started || was_on && !is_on => {
                task.state = State::Failed("The power was cut.")
            }
            (State::Running { until, .. }, work) if now >= until => {
                task.state = State::Completed;
                match work {
                    Work::Invalid => task.state = State::Failed("The image is not valid."),
                    Work::Volume(change) => self.raid.apply(change, self.count),
                    Work::Bios(version) if Raid::needs_restart(core) => {
                        self.bios = Some(version.clone())
                    }
                    Work::Bios(_) => {}
                    Work::Bmc(version) => (self.bmc, self.task) = (Some(version.clone()), None),
                }
            }
            (State::Completed, Work::Bios(version)) if has_started => {
                self.bios = Some(version.clone())
            }
            _ => {}
        }
    }

    fn start(&mut self, core: &mut Core, now: Mono, request: &Request<'_>, work: Work) -> Answer {
        if self
            .task
            .as_ref()
            .is_some_and(|task| matches!(task.state, State::Scheduled | State::Running { .. }))
        {
            return Answer::complain(
                400,
                "Base.1.8.GeneralError",
                "Another task is not finished.",
            );
        }
        let waits = Raid::needs_restart(core) && matches!(work, Work::Bios(_) | Work::Volume(_));
        self.count += 1;
        self.task = Some(Box::new(Task {
            work,
            state: if waits {
                State::Scheduled
            } else {
                running(core, now)
            },
            starts: core.machine.starts(),
            payload: String::from_utf8_lossy(request.body).into_owned(),
        }));
        let location = Some(format!(
            "{}{ROOT}/TaskService/Tasks/{}",
            request.prefix, self.count
        ));
        Answer {
            location,
            ..Answer::empty(202)
        }
    }

    /// The answer, if `rest` of the path is one of these resources.
    pub(super) fn answer(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
        rest: &str,
    ) -> Option<Answer> {
        if let Some(below) = Raid::below(core, rest) {
            return Some(match self.raid.change(core, request, below) {
                Some(change) => self.start(core, now, request, Work::Volume(change)),
                None => self.raid.answer(core, request, below),
            });
        }
        let here = || format!("{}{ROOT}{rest}", request.prefix);
        let body = match rest {
            "/UpdateService" => json!({
                "@odata.id": here(), "@odata.type": "#UpdateService.v1_8_0.UpdateService", "Id": "UpdateService", "Name": "Update Service",
                "Actions": {"#UpdateService.SimpleUpdate": {"target": here() + "/Actions/UpdateService.SimpleUpdate"}},
            }),
            "/UpdateService/Actions/UpdateService.SimpleUpdate"
                if request.method == Method::POST =>
            {
                let body: Value = serde_json::from_slice(request.body).unwrap_or_default();
                let name = body["ImageURI"]
                    .as_str()
                    .and_then(|image| image.rsplit('/').next());
                // The version goes into JSON that is written by hand.
                let name = name.filter(|name| {
                    name.chars()
                        .all(|c| c.is_ascii_alphanumeric() || ".-".contains(c))
                });
                let work = match name.and_then(|name| name.strip_suffix(".bin")?.split_once('-')) {
                    Some(("bios", version)) => Work::Bios(version.to_owned()),
                    Some(("bmc", version)) => Work::Bmc(version.to_owned()),
                    _ => Work::Invalid,
                };
                return Some(self.start(core, now, request, work));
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
                let (state, message, text) = match task.state {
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
                    State::Failed(why) => ("Exception", "TaskEvent.1.0.TaskAborted", why),
                };
                json!({
                    "@odata.id": here(), "@odata.type": "#Task.v1_4_3.Task", "Id": id, "Name": "Task", "TaskState": state,
                    "Messages": [{"MessageId": message, "Message": text}], "Payload": {"JsonBody": task.payload},
                })
            }
        };
        Some(only_get(request, || body))
    }
}
