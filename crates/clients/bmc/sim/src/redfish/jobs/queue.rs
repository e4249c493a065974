//! Runs the jobs of a simulated BMC, and records the [`Harm`] that clients do to them.
//!
//! New firmware of the BIOS or the NIC becomes active at the next boot, and that of the BMC when
//! the BMC restarts. A job fails if the power changes or the BMC restarts while the job runs.

use super::task::{JobKind, Outcome, State, Task};
use crate::activity::{Event, Harm};
use crate::core::Core;
use crate::fault::{Fault, UpdateFault};
use crate::firmware::Component;
use crate::journal::{Edge, JournalEvent, Via};
use crate::redfish::quirks::UpdateStyle;
use crate::redfish::raid::Raid;
use baton_model::env::Mono;
use std::time::Duration;

/// How long a BMC is unreachable while it starts new firmware. Real ones need minutes.
const OUTAGE_MS: u64 = 1000;
/// How long an iDRAC then responds with 401. Dell's update scripts expect that status
/// (`DeviceFirmwareSimpleUpdateTransferProtocolREDFISH.py`).
const UNAUTHORIZED: Duration = Duration::from_secs(3);
/// The number of tasks that bmcweb keeps (`maxTaskCount`).
const OPENBMC_TASKS_MAX: usize = 100;
/// The number of jobs that an iDRAC keeps.
const DELL_JOBS_MAX: usize = 256;

/// The jobs of a BMC, the oldest first, and the RAID volumes that they have changed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Jobs {
    pub(super) tasks: Vec<Task>,
    count: u32,
    /// The last entry of the machine's journal whose effect on the jobs is applied.
    seen: u64,
    pub(super) raid: Raid,
    /// The BMC accepts no credentials before this time.
    pub(crate) unauthorized_until: Mono,
    /// The URL of a firmware file that a task needs. This module does no I/O, so the simulator's
    /// HTTP server takes the URL from here and downloads the file.
    pub(crate) download: Option<String>,
}

impl Jobs {
    /// Returns the WWN of the oldest RAID volume.
    pub(crate) fn first_volume_wwn(&self, core: &Core) -> Option<String> {
        self.raid.first_wwn(core)
    }

    /// Advances the jobs to `now`. Returns whether the BMC has restarted meanwhile.
    pub(crate) fn settle(&mut self, core: &mut Core, now: Mono) -> bool {
        let journal = core.machine.journal(now);
        let edges = journal
            .after(self.seen)
            .filter_map(|entry| match entry.event {
                JournalEvent::Edge(Edge::Nmi) | JournalEvent::Command(..) => None,
                JournalEvent::Edge(edge) => Some((entry.at, edge, entry.origin.via)),
            });
        let edges: Vec<_> = edges.collect();
        self.seen = journal.written();
        let mut has_restarted = false;
        for (at, edge, via) in edges {
            has_restarted |= self.advance(core, at);
            let is_by_client = matches!(via, Via::Ipmi | Via::Redfish);
            self.interrupt(core, at, is_by_client.then_some(Harm::PowerChanged));
            if edge != Edge::Off {
                self.boot(core, at);
            }
        }
        self.advance(core, now) || has_restarted
    }

    /// Ends the jobs that are due. Returns whether the BMC has restarted with new firmware.
    fn advance(&mut self, core: &mut Core, now: Mono) -> bool {
        if core.faults.update() == Some(UpdateFault::EndlessTask) {
            return false;
        }
        let style = core.personality.quirks.updates;
        let mut restart = None;
        for task in &mut self.tasks {
            let State::Running { since, result } = task.state else {
                continue;
            };
            let at = since + task.takes;
            if now < at {
                continue;
            }
            task.end(at, result);
            match &task.kind {
                JobKind::Volume(change) => self.raid.apply(core, change, task.number),
                JobKind::Firmware(image) if result == Outcome::Done => {
                    core.firmware.write(image.clone());
                    match (image.component, style) {
                        (Component::Bmc, UpdateStyle::Lenovo) => {}
                        (Component::Bmc, _) => restart = Some(at),
                        (component, _) if task.kind.runs_at_boot(core) => {
                            core.firmware.activate(component);
                        }
                        (_, UpdateStyle::Dell | UpdateStyle::OpenBmc) => task.state = State::Staged,
                        _ => {}
                    }
                }
                _ => {}
            }
        }
        if let Some(at) = restart {
            self.restart_bmc(core, at, None);
        }
        restart.is_some()
    }

    /// Fails the running jobs. `harm` is `None` unless a client is the cause.
    fn interrupt(&mut self, core: &mut Core, at: Mono, harm: Option<Harm>) {
        let is_running = |task: &&mut Task| matches!(task.state, State::Running { .. });
        for task in self.tasks.iter_mut().filter(is_running) {
            task.end(at, Outcome::Interrupted);
            if let Some(harm) = harm {
                core.record_harm(at, harm, task.kind.name());
            }
        }
    }

    fn boot(&mut self, core: &mut Core, at: Mono) {
        core.firmware.activate(Component::Bios);
        core.firmware.activate(Component::Nic);
        for task in &mut self.tasks {
            match task.state {
                State::Scheduled => task.run(core, at),
                State::Staged => task.end(at, Outcome::Done),
                _ => {}
            }
        }
    }

    /// Restarts the BMC. Only Dell's job queue survives that. The caller ends the sessions.
    pub(crate) fn restart_bmc(&mut self, core: &mut Core, at: Mono, harm: Option<Harm>) {
        self.interrupt(core, at, harm);
        self.fail_download(core, at);
        let style = core.personality.quirks.updates;
        if style != UpdateStyle::Dell {
            self.tasks = Vec::new();
        }
        if style == UpdateStyle::OpenBmc {
            self.count = 0;
        }
        core.firmware.bmc_started = at;
        if core.firmware.activate(Component::Bmc) {
            core.faults.set(at, Fault::Reboot { for_ms: OUTAGE_MS });
            if style == UpdateStyle::Dell {
                self.unauthorized_until = at + Duration::from_millis(OUTAGE_MS) + UNAUTHORIZED;
            }
        }
    }

    fn fetching(&mut self) -> Option<&mut Task> {
        self.tasks
            .iter_mut()
            .find(|one| one.state == State::Fetching)
    }

    fn fail_download(&mut self, core: &mut Core, now: Mono) {
        if let Some(task) = self.fetching() {
            task.end(now, Outcome::NotFetched);
            let job = task.kind.name();
            core.activity.write(now, Event::JobNotFetched { job });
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
        match (self.fetching().filter(|task| task.file == address), file) {
            (Some(task), Some(file)) => task.begin(core, now, file),
            (Some(_), None) => self.fail_download(core, now),
            (None, _) => {}
        }
    }

    /// Appends a task. If the list is full, drops the oldest task that has ended.
    pub(super) fn add(&mut self, core: &Core, now: Mono, kind: JobKind) -> &mut Task {
        let most = match core.personality.quirks.updates {
            UpdateStyle::OpenBmc => OPENBMC_TASKS_MAX,
            UpdateStyle::Dell => DELL_JOBS_MAX,
            _ => u16::MAX.into(),
        };
        if self.tasks.len() >= most {
            let oldest = self.tasks.iter().position(Task::has_ended);
            self.tasks.remove(oldest.unwrap_or(0));
        }
        self.count += 1;
        let index = self.tasks.len();
        self.tasks.push(Task::new(self.count, kind, now));
        &mut self.tasks[index]
    }

    /// Returns whether the BMC can take another job now. Records the harm if the client should have
    /// seen that it cannot, or has sent this job before.
    pub(super) fn admits(&self, core: &mut Core, now: Mono, kind: &JobKind) -> bool {
        let open = || self.tasks.iter().filter(|task| !task.has_ended());
        let is_written = matches!(kind, JobKind::Firmware(image)
            if core.firmware.pending(image.component) == Some(&image.version));
        let is_busy = open().any(Task::is_active);
        if is_written || open().any(|task| task.kind.name() == kind.name()) {
            core.record_harm(now, Harm::Repeated, kind.name());
        } else if is_busy {
            core.record_harm(now, Harm::Overlapping, kind.name());
        }
        // A controller takes one change at a time.
        !is_busy && (kind.is_update() || open().all(|task| task.kind.is_update()))
    }

    /// Creates the tasks that an injected fault stands for.
    pub(crate) fn inject(&mut self, core: &mut Core, now: Mono, fault: Fault) {
        match fault {
            Fault::OldTasks { count } => {
                for _ in 0..count {
                    self.add(core, now, JobKind::Export).end(now, Outcome::Done);
                }
            }
            Fault::OtherUpdate { for_ms } => {
                let task = self.add(core, now, JobKind::OtherUpdate);
                task.takes = Duration::from_millis(for_ms);
                "other.bin".clone_into(&mut task.file);
                task.run(core, now);
            }
            Fault::Reboot { .. } => self.restart_bmc(core, now, None),
            _ => {}
        }
    }
}
