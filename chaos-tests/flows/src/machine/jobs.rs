//! The jobs of the fake machine's BMC: firmware updates and changes of RAID volumes.
//!
//! After the BMC has accepted a job, the job spends some time writing to the hardware. New BIOS
//! firmware takes effect at the next boot. The RAID controller can be set to stage its jobs, as
//! Dell's controllers do: RAID jobs then begin only at the next boot. [`Vendor`] selects how the
//! BMC reports its jobs.

use super::Machine;
use baton_model::env::Mono;
use baton_model::json::Json;
use baton_model::machine::{Controller, Drive, Job, ListedTask, Receipt, Task, TaskState, Volume};
use serde_json::{Map, json};
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    AtNextStart,
    WritesUntil(Mono),
    Done,
}

/// How the BMC reports its jobs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Vendor {
    /// Each job has a task, which stays.
    Standard,
    /// The task is completed at once and names a job, and the BMC's own firmware runs only after a
    /// reset of the BMC.
    Lenovo,
    /// The task is deleted at once, and only the list of jobs has the job. All jobs except the
    /// BMC's own update wait for the next boot.
    Dell,
    /// The response names no task.
    Hpe,
}

#[derive(Clone, Debug)]
pub(super) struct Jobs {
    vendor: Vendor,
    /// How long a job takes to write to the hardware.
    writes: Duration,
    tasks: Vec<(Job, Stage)>,
    stages_raid: bool,
    controller: Controller,
    bios: u32,
    /// The BIOS version that takes effect at the next boot.
    next_bios: u32,
    bmc: u32,
    /// The version of the BMC after its next reset.
    next_bmc: u32,
}

impl Jobs {
    pub(super) fn new(writes: Duration) -> Self {
        let drive = |number: u32| Drive {
            id: format!("disk-{number}").into(),
            path: format!("/drives/{number}").into(),
            bytes: 1 << 40,
            media: "SSD".into(),
            protocol: "SAS".into(),
            unfit: (number == 3).then(|| Drive::FOREIGN.into()),
            ..Drive::default()
        };
        let old = Volume {
            id: "old".into(),
            path: "/volumes/old".into(),
            raid_type: "RAID0".into(),
            drives: vec![drive(0).path],
            ..Volume::default()
        };
        Self {
            vendor: Vendor::Standard,
            writes,
            tasks: Vec::new(),
            stages_raid: false,
            controller: Controller {
                id: "raid".into(),
                collection: "/volumes".into(),
                types: vec!["RAID0".into(), "RAID1".into()],
                drives: (0..4).map(drive).collect(),
                volumes: vec![old],
                ..Controller::default()
            },
            bios: 1,
            next_bios: 1,
            bmc: 1,
            next_bmc: 1,
        }
    }

    /// Accepts a job. Returns a description of the job, and the BMC's receipt. A job that is sent
    /// twice gets the same description both times.
    pub(super) fn accept(&mut self, job: &Job, now: Mono) -> (String, Receipt) {
        let description = match job {
            Job::Flash { address, .. } => format!("flash {}", file_name(address)),
            other => format!("{other:?}"),
        };
        if *job == Job::RestartBmc {
            self.bmc = self.next_bmc;
        }
        if !job.writes() {
            return (description, Receipt::default());
        }
        let is_flash = matches!(job, Job::Flash { .. });
        let at_restart = self.stages_raid && !is_flash;
        let task =
            (self.vendor != Vendor::Hpe).then(|| format!("task/{}", self.tasks.len()).into());
        let stage = if at_restart || self.vendor == Vendor::Dell && !is_for_bmc(job) {
            Stage::AtNextStart
        } else {
            Stage::WritesUntil(now + self.writes)
        };
        self.tasks.push((job.clone(), stage));
        (description, Receipt { task, at_restart })
    }

    pub(super) fn task(&self, path: &str) -> Task {
        let (kind, number) = path.split_once('/').unwrap_or_default();
        let found = number
            .parse()
            .ok()
            .and_then(|index: usize| self.tasks.get(index));
        let state = match found.map(|(_, stage)| stage) {
            Some(_) if kind == "task" && self.vendor == Vendor::Lenovo => {
                return Task {
                    handed_to: Some(format!("job/{number}").into()),
                    ..Task::new(TaskState::Done, "see the job")
                };
            }
            Some(_) if kind == "task" && self.vendor == Vendor::Dell => TaskState::Gone,
            Some(Stage::AtNextStart) => TaskState::Waiting,
            Some(Stage::WritesUntil(_)) => TaskState::Running,
            Some(Stage::Done) => TaskState::Done,
            None => TaskState::Gone,
        };
        Task {
            wants_restart: state == TaskState::Waiting
                || state == TaskState::Done && self.vendor == Vendor::Lenovo,
            ..Task::new(state, format!("{state:?}"))
        }
    }

    pub(super) fn list(&self) -> Vec<ListedTask> {
        let numbers = (0..).take(self.tasks.len());
        let listed = numbers.map(|fingerprint| {
            let path = format!("job/{fingerprint}");
            ListedTask {
                fingerprint,
                is_paused: false,
                is_reused: false,
                task: self.task(&path),
                path: path.into(),
            }
        });
        listed.collect()
    }

    /// Returns the RAID controller, or nothing while the machine is off and the controller has no
    /// power.
    pub(super) fn controllers(&self, is_on: bool) -> Vec<Controller> {
        Vec::from_iter(is_on.then(|| self.controller.clone()))
    }

    pub(super) fn versions(&self) -> Json {
        let components = [("bios", self.bios), ("bmc", self.bmc)].map(|(name, version)| {
            let version = json!({"current_version": version.to_string()});
            (name.to_owned(), version)
        });
        Json::from_map(&Map::from_iter(components))
    }

    pub(super) fn machine_starts(&mut self, now: Mono) {
        self.bios = self.next_bios;
        for (_, stage) in &mut self.tasks {
            if *stage == Stage::AtNextStart {
                *stage = Stage::WritesUntil(now + self.writes);
            }
        }
    }

    pub(super) fn next_event(&self) -> Option<Mono> {
        let ends = self.tasks.iter().filter_map(|(_, stage)| match stage {
            Stage::WritesUntil(end) => Some(*end),
            Stage::AtNextStart | Stage::Done => None,
        });
        ends.min()
    }

    pub(super) fn advance(&mut self, now: Mono) {
        for (job, stage) in &mut self.tasks {
            if !matches!(stage, Stage::WritesUntil(end) if *end <= now) {
                continue;
            }
            *stage = Stage::Done;
            let Controller {
                drives, volumes, ..
            } = &mut self.controller;
            match job {
                _ if is_for_bmc(job) => {
                    self.next_bmc += 1;
                    if self.vendor != Vendor::Lenovo {
                        self.bmc = self.next_bmc;
                    }
                }
                // Dell writes the BIOS while the machine starts, and then runs it.
                Job::Flash { .. } if self.vendor == Vendor::Dell => {
                    self.next_bios += 1;
                    self.bios = self.next_bios;
                }
                Job::Flash { .. } => self.next_bios += 1,
                Job::DeleteVolume { path, .. } => volumes.retain(|volume| volume.path != *path),
                Job::CreateVolume(new) => volumes.push(Volume {
                    id: now.0.to_string().into(),
                    path: format!("/volumes/{}", now.0).into(),
                    raid_type: new.raid_type.clone(),
                    drives: new.drives.clone(),
                    ..Volume::default()
                }),
                Job::ClearForeign(_) => drives.iter_mut().for_each(|drive| drive.unfit = None),
                _ => {}
            }
        }
    }
}

fn file_name(address: &str) -> &str {
    address.rsplit('/').next().unwrap_or_default()
}

fn is_for_bmc(job: &Job) -> bool {
    matches!(job, Job::Flash { address, .. } if file_name(address).starts_with("bmc"))
}

impl Machine {
    /// Makes the BMC report its jobs as this vendor's do.
    pub const fn set_vendor(&mut self, vendor: Vendor) {
        self.jobs.vendor = vendor;
    }

    /// Begins a job that somebody else has sent, and that changes nothing which baton reads.
    pub fn begin_foreign_job(&mut self) {
        let stage = Stage::WritesUntil(self.now + self.jobs.writes);
        self.jobs.tasks.push((Job::ClearKeys, stage));
    }

    /// Whether a firmware or RAID job is writing to the hardware now.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.jobs.next_event().or(self.foreign.ends_at).is_some()
    }

    /// Whether the BMC has accepted this job, and lists it.
    #[must_use]
    pub fn has_task_for(&self, job: &Job) -> bool {
        self.jobs.tasks.iter().any(|(known, _)| known == job)
    }

    /// Makes later RAID jobs wait for the next boot.
    pub const fn stage_raid_jobs(&mut self) {
        self.jobs.stages_raid = true;
    }

    /// Deletes the jobs that have not begun, as an operator would.
    pub fn cancel_staged_jobs(&mut self) {
        for (_, stage) in &mut self.jobs.tasks {
            if *stage == Stage::AtNextStart {
                *stage = Stage::Done;
            }
        }
    }
}
