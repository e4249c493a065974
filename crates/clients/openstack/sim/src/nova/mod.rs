//! A model of how Nova 34 keeps the power state of a bare-metal server, without I/O or a clock.
//!
//! It follows Nova's source (`compute/api.py`, `compute/manager.py`, `virt/ironic/driver.py`), and
//! never baton's client. The caller takes the part of the network: it sends each [`Call`] of
//! [`Server::poll`] to the Bare Metal API, and passes the response to [`Server::respond`].
//!
//! The model does not build, rescue or delete a server, and a hard reboot interrupts no other task.

mod events;
#[cfg(test)]
mod tests;
mod work;

pub use events::{EventQueue, QueuedEvent};
pub use work::{Call, Response, Target};

use serde::{Deserialize, Serialize};
use work::Work;

/// The state that a server should have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum VmState {
    /// Its node is being deployed.
    Building,
    /// It should run.
    #[default]
    Active,
    /// It should be off.
    Stopped,
    /// It runs the rescue system.
    Rescued,
    /// An action has failed.
    Error,
    /// It is deleted.
    Deleted,
}

/// The power state that Nova has last seen, with its number in the API.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PowerState {
    /// The node's power state was null or `error`.
    #[default]
    NoState = 0,
    /// The node was on.
    Running = 1,
    /// The node was off.
    Shutdown = 4,
}

impl PowerState {
    /// Converts the field `power_state` of a node.
    #[must_use]
    pub fn of_node(state: Option<&str>) -> Self {
        match state {
            Some("power on") => Self::Running,
            Some("power off") => Self::Shutdown,
            _ => Self::NoState,
        }
    }
}

/// A server's row in Nova's database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// `vm_state`
    pub vm_state: VmState,
    /// `power_state`
    pub power_state: PowerState,
    /// `task_state`
    pub task: Option<Box<str>>,
}

impl Record {
    /// Returns `active/running` or `stopped/shutdown`, without a task.
    #[must_use]
    pub const fn at_rest(is_on: bool) -> Self {
        let (vm_state, power_state) = if is_on {
            (VmState::Active, PowerState::Running)
        } else {
            (VmState::Stopped, PowerState::Shutdown)
        };
        Self {
            vm_state,
            power_state,
            task: None,
        }
    }

    /// Whether `vm_state` says that the server is on; `None` unless it is active or stopped.
    #[must_use]
    pub const fn is_on(&self) -> Option<bool> {
        match self.vm_state {
            VmState::Active => Some(true),
            VmState::Stopped => Some(false),
            VmState::Building | VmState::Rescued | VmState::Error | VmState::Deleted => None,
        }
    }
}

/// A request to Nova's API for the power of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// `os-stop`
    Stop,
    /// `os-start`
    Start,
    /// `reboot` of the type `SOFT`
    SoftReboot,
    /// `reboot` of the type `HARD`
    HardReboot,
}

impl Action {
    /// Returns its name in `os-instance-actions`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Stop => "stop",
            Self::Start => "start",
            Self::SoftReboot | Self::HardReboot => "reboot",
        }
    }

    /// Returns the `task_state` that the API sets.
    #[must_use]
    pub const fn task(self) -> &'static str {
        match self {
            Self::Stop => "powering-off",
            Self::Start => "powering-on",
            Self::SoftReboot => "rebooting",
            Self::HardReboot => "rebooting_hard",
        }
    }

    const fn is_allowed_in(self, state: VmState) -> bool {
        use VmState::{Active, Error, Stopped};
        match self {
            Self::Stop => matches!(state, Active | Error),
            Self::Start => matches!(state, Stopped),
            Self::SoftReboot => matches!(state, Active),
            Self::HardReboot => matches!(state, Active | Stopped | Error),
        }
    }
}

/// An entry of `os-instance-actions`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedAction {
    /// The request.
    pub action: Action,
    /// Who has sent it. The comparison has no user.
    pub user: Option<Box<str>>,
}

/// A server, and what nova-compute does with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Server {
    /// Its row in the database.
    pub record: Record,
    /// Its newest action.
    pub last_action: Option<RecordedAction>,
    /// Its node's power state in the driver's cache, which `update_resources_interval` refreshes.
    pub cached: PowerState,
    /// `[ironic] status_code_retries`
    pub status_code_retries: u8,
    /// The action that nova-compute has not begun yet.
    queued: Option<Action>,
    is_comparison_due: bool,
    work: Option<Work>,
}

impl Server {
    /// Creates a server whose cache agrees with its record.
    #[must_use]
    pub fn new(record: Record) -> Self {
        Self {
            cached: record.power_state,
            record,
            ..Self::default()
        }
    }

    /// Handles a user's request at Nova's API. Returns false for its status 409.
    pub fn request(&mut self, action: Action, user: &str) -> bool {
        action.is_allowed_in(self.record.vm_state) && self.queue_action(action, Some(user))
    }

    fn queue_action(&mut self, action: Action, user: Option<&str>) -> bool {
        if self.record.task.is_some() {
            return false;
        }
        self.record.task = Some(action.task().into());
        let user = user.map(Box::from);
        self.last_action = Some(RecordedAction { action, user });
        self.queued = Some(action);
        true
    }

    /// Runs the periodic task `_sync_power_states`. The comparison begins at the next
    /// [`Server::poll`], and skips a server that has a task now or then.
    pub const fn schedule_comparison(&mut self) {
        self.is_comparison_due |= self.record.task.is_none();
    }

    /// Whether nova-compute has begun an action or a comparison, and not ended it.
    #[must_use]
    pub const fn is_working(&self) -> bool {
        self.work.is_some()
    }

    /// Returns the request to send now. No other follows before [`Server::respond`].
    pub fn poll(&mut self, now_ms: u64) -> Option<Call> {
        if self.work.is_none() && std::mem::take(&mut self.is_comparison_due) {
            self.compare();
        }
        if self.work.is_none() {
            self.work = self.queued.take().map(Work::begin);
        }
        self.work.as_mut()?.poll(now_ms)
    }

    /// Follows `_sync_instance_power_state`.
    fn compare(&mut self) {
        if self.record.task.is_some() {
            return;
        }
        self.record.power_state = self.cached;
        match (self.record.vm_state, self.cached) {
            (VmState::Active, PowerState::Shutdown) => self.work = Some(Work::confirm_shutdown()),
            (VmState::Stopped, PowerState::Running) => {
                self.queue_action(Action::Stop, None);
            }
            _ => {}
        }
    }
}
