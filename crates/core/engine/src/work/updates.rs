//! The running tasks of a BMC that have prevented a power change. Few BMCs say what a task does, so
//! each counts as a firmware update unless it is known to be harmless (ADR 54).

use crate::interface::Context;
use baton_model::env::Mono;
use baton_model::machine::{ListedTask, TaskState};
use std::time::Duration;

/// How often the tasks are read while one runs and no work waits for it. Updates take minutes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
struct Update {
    listed: ListedTask,
    /// When it was first seen; `None` once it has timed out or an operator has overridden it.
    blocks_since: Option<Mono>,
}

/// The tasks that were running at the last read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Updates {
    running: Box<[Update]>,
    refresh_at: Mono,
    /// Whether a job that waits for a boot counts as running.
    is_booting: bool,
}

impl Updates {
    /// Takes the result of a read. If the lists were unreadable, the known tasks still count.
    pub(crate) fn observe(&mut self, context: Context<'_>, listed: Option<&[ListedTask]>) {
        if let Some(listed) = listed {
            let awaits_boot =
                |one: &ListedTask| one.task.state == TaskState::Waiting && one.task.wants_restart;
            let running = listed.iter();
            let running =
                running.filter(|one| one.is_running() || self.is_booting && awaits_boot(one));
            let running = running.map(|one| {
                let mut known = self.running.iter();
                let known = known.find(|known| known.listed.fingerprint == one.fingerprint);
                Update {
                    listed: one.clone(),
                    blocks_since: known.map_or(Some(context.now), |known| known.blocks_since),
                }
            });
            self.running = running.collect();
        }
        let timeout = context.settings.safeguards.update_timeout;
        for update in &mut self.running {
            update
                .blocks_since
                .take_if(|since| context.now.since(*since) >= timeout);
        }
        self.refresh_at = context.now + REFRESH_INTERVAL;
    }

    /// Sets whether somebody else has started the machine. That boot executes the scheduled jobs,
    /// although Dell shows them as waiting until the end of the self-test.
    pub(crate) fn set_booting(&mut self, is_booting: bool) {
        if std::mem::replace(&mut self.is_booting, is_booting) && !is_booting {
            let all = std::mem::take(&mut self.running).into_iter();
            self.running = all.filter(|one| one.listed.is_running()).collect();
        }
    }

    /// Whether a task prevents power changes.
    pub(crate) fn is_blocking(&self) -> bool {
        self.running.iter().any(|one| one.blocks_since.is_some())
    }

    /// Describes the task that prevents power changes, if there is one.
    pub(crate) fn blocking(&self) -> Option<String> {
        let update = self.running.iter().find(|one| one.blocks_since.is_some())?;
        Some(format!(
            "{} ({})",
            update.listed.path, update.listed.task.message
        ))
    }

    /// Overrides the known tasks, but not later ones.
    pub(crate) fn ignore(&mut self) {
        for update in &mut self.running {
            update.blocks_since = None;
        }
    }

    /// Returns when to read the tasks again. HPE shows each update in the same entry, so its end
    /// has to be seen even after an override, or the override would apply to the next update too.
    pub(crate) fn refresh_at(&self) -> Option<Mono> {
        let is_followed = |one: &Update| one.blocks_since.is_some() || one.listed.is_reused;
        self.running
            .iter()
            .any(is_followed)
            .then_some(self.refresh_at)
    }
}
