//! A second party at the BMC: another tool updates firmware, and then restarts the BMC.

use super::{Edge, Machine};
use baton_model::env::Mono;
use baton_model::machine::{ListedTask, Task, TaskState};
use std::time::Duration;

/// A command can meet an update that began after the last read of the tasks, if that read is at
/// most this old: the 5 s that the manual states, and a second for the packets.
const RACE: Duration = Duration::from_secs(6);

/// How long the BMC responds with 503 after the update.
const RESTART_TAKES: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ForeignUpdate {
    /// The number of updates so far.
    count: u32,
    pub(super) ends_at: Option<Mono>,
    has_stopped_host: bool,
    pub(super) restarts_until: Mono,
    race_ends_at: Mono,
}

impl Machine {
    /// Begins another tool's update, unless the BMC is writing already. With `stops_host`, a
    /// running machine is off until the end, as OpenBMC has it while it writes the BIOS.
    pub fn begin_foreign_update(&mut self, stops_host: bool) {
        if self.is_writing() {
            return;
        }
        self.foreign.count += 1;
        self.foreign.ends_at = Some(self.now + self.durations.job);
        self.foreign.has_stopped_host = stops_host && self.is_on;
        if stops_host {
            self.switch(Edge::Off, false);
        }
    }

    /// Whether the machine is off for another tool's update.
    #[must_use]
    pub const fn is_stopped_for_update(&self) -> bool {
        self.foreign.has_stopped_host
    }

    pub(super) fn advance_foreign_update(&mut self) {
        if self
            .foreign
            .ends_at
            .take_if(|end| *end <= self.now)
            .is_none()
        {
            return;
        }
        self.sessions.clear();
        self.foreign.restarts_until = self.now + RESTART_TAKES;
        if std::mem::take(&mut self.foreign.has_stopped_host) {
            self.switch(Edge::On, false);
        }
    }

    pub(super) fn list_tasks(&mut self) -> Vec<ListedTask> {
        let mut tasks = self.jobs.list();
        self.foreign.race_ends_at = self.now + RACE;
        if self.foreign.ends_at.is_some() {
            self.foreign.race_ends_at = self.now;
            tasks.push(ListedTask {
                fingerprint: u32::MAX - self.foreign.count,
                path: "foreign".into(),
                is_paused: false,
                is_reused: false,
                task: Task::new(TaskState::Running, "another tool's update"),
            });
        }
        tasks
    }

    /// Whether a job or another tool's update writes, and a conductor should know that.
    pub(super) fn is_known_to_write(&self) -> bool {
        self.jobs.next_event().is_some()
            || self.foreign.ends_at.is_some() && self.now >= self.foreign.race_ends_at
    }
}
