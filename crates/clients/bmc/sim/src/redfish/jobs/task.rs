//! One job of a simulated BMC, independent of how a vendor shows it.

use crate::activity::Event;
use crate::core::Core;
use crate::fault::UpdateFault;
use crate::firmware::{self, Component, Image};
use crate::redfish::quirks::UpdateStyle;
use crate::redfish::raid::{Change, Raid};
use baton_model::env::Mono;
use std::time::Duration;

/// Duration of a task, unless the task's firmware file sets another duration with `takes_ms=`. The
/// default is long enough for a test to kill a conductor while the task runs.
const DEFAULT_DURATION: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(super) enum JobKind {
    Firmware(Image),
    /// An update with a file that is no firmware.
    Invalid,
    /// An update that somebody else began, of a component that the simulator does not show.
    OtherUpdate,
    Volume(Change),
    /// A job that changes nothing.
    Export,
}

impl JobKind {
    pub(super) fn of_file(address: &str) -> Self {
        Image::of_file(address).map_or(Self::Invalid, Self::Firmware)
    }

    /// Returns the job's name in the machine's activity log.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Firmware(image) => image.to_string(),
            Self::Invalid => "invalid".to_owned(),
            Self::OtherUpdate => "other update".to_owned(),
            Self::Volume(Change::Create(_)) => "POST /Volumes".to_owned(),
            Self::Volume(Change::Delete(id)) => format!("DELETE /Volumes/{id}"),
            Self::Volume(Change::ClearForeign) => "POST /Service/ClearForeignConfig".to_owned(),
            Self::Export => "export".to_owned(),
        }
    }

    pub(super) const fn is_update(&self) -> bool {
        matches!(self, Self::Firmware(_) | Self::Invalid | Self::OtherUpdate)
    }

    pub(super) const fn component(&self) -> Option<Component> {
        match self {
            Self::Firmware(image) => Some(image.component),
            _ => None,
        }
    }

    /// Whether the job begins only at the machine's next boot.
    pub(super) fn runs_at_boot(&self, core: &Core) -> bool {
        match self {
            Self::Firmware(image) => {
                core.personality.quirks.updates == UpdateStyle::Dell
                    && image.component != Component::Bmc
                    && core.faults.update() != Some(UpdateFault::UserIntervention)
            }
            Self::Volume(Change::ClearForeign) => false,
            Self::Volume(_) => Raid::needs_restart(core),
            Self::Invalid | Self::OtherUpdate | Self::Export => false,
        }
    }

    /// Returns the result that the job will have if nothing interrupts it.
    pub(super) fn result(&self, core: &Core) -> Outcome {
        // The other vendors write the same version again.
        let compares = matches!(
            core.personality.quirks.updates,
            UpdateStyle::Standard | UpdateStyle::OpenBmc
        );
        match (self, core.faults.update()) {
            (Self::Invalid, _) | (Self::Firmware(_), Some(UpdateFault::TruncatedFile)) => {
                Outcome::Damaged
            }
            (Self::Firmware(_), Some(UpdateFault::OtherModel)) => Outcome::OtherModel,
            (Self::Firmware(image), _)
                if compares && core.version(image.component) == image.version =>
            {
                Outcome::SameVersion
            }
            _ => Outcome::Done,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    SameVersion,
    OtherModel,
    Damaged,
    NotFetched,
    Interrupted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Fetching,
    /// Nothing is written before the next boot.
    Scheduled,
    Running {
        since: Mono,
        result: Outcome,
    },
    /// The firmware is written, and the task ends at the next boot.
    Staged,
    Ended {
        at: Mono,
        outcome: Outcome,
    },
}

#[derive(Clone, Debug)]
pub(super) struct Task {
    /// Counts from 1.
    pub(super) number: u32,
    pub(super) kind: JobKind,
    pub(super) state: State,
    pub(super) created: Mono,
    pub(super) takes: Duration,
    /// The path of the request, and its body if that is JSON.
    pub(super) target: String,
    pub(super) body: Option<String>,
    /// The URL or the name of the firmware file.
    pub(super) file: String,
}

impl Task {
    pub(super) const fn new(number: u32, kind: JobKind, created: Mono) -> Self {
        Self {
            number,
            kind,
            state: State::Fetching,
            created,
            takes: DEFAULT_DURATION,
            target: String::new(),
            body: None,
            file: String::new(),
        }
    }

    /// Runs the task, or schedules it for the next boot. Called as soon as the task's firmware file
    /// is available.
    pub(super) fn begin(&mut self, core: &mut Core, now: Mono, file: &[u8]) {
        self.takes = firmware::duration(file, "takes_ms=").unwrap_or(self.takes);
        if self.kind.runs_at_boot(core) && self.kind.result(core) == Outcome::Done {
            self.state = State::Scheduled;
            let job = self.kind.name();
            core.activity.write(now, Event::JobScheduled { job });
        } else {
            self.run(core, now);
        }
    }

    pub(super) fn run(&mut self, core: &mut Core, since: Mono) {
        let result = self.kind.result(core);
        self.state = State::Running { since, result };
        let job = self.kind.name();
        let for_ms = u64::try_from(self.takes.as_millis()).unwrap_or(u64::MAX);
        core.activity
            .write(since, Event::JobRunning { job, for_ms });
    }

    pub(super) const fn end(&mut self, at: Mono, outcome: Outcome) {
        self.state = State::Ended { at, outcome };
    }

    pub(super) const fn has_ended(&self) -> bool {
        matches!(self.state, State::Ended { .. })
    }

    /// Whether the BMC works on the task now.
    pub(super) const fn is_active(&self) -> bool {
        matches!(self.state, State::Fetching | State::Running { .. })
    }

    pub(super) fn percent(&self, now: Mono) -> u128 {
        match self.state {
            State::Fetching | State::Scheduled => 0,
            State::Running { since, .. } => {
                (now.since(since).as_millis() * 100 / self.takes.as_millis().max(1)).min(99)
            }
            State::Staged | State::Ended { .. } => 100,
        }
    }
}
