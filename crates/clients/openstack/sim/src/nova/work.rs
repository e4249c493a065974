//! The requests that nova-compute, its Ironic driver and openstacksdk send for one server.
//!
//! Consecutive reads of the node, with nothing between them, are one read here.

use super::{Action, PowerState, Record, Server, VmState};

/// The default of `[ironic] api_retry_interval`, at which the driver polls a power change.
const POLL_MS: u64 = 2000;

/// keystoneauth doubles its pause before a retry from the first value up to the second.
const RETRY_MS: (u64, u64) = (500, 60_000);

/// The target of a power request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// `power on`
    On,
    /// `power off`
    Off,
    /// `soft power off`
    SoftOff,
    /// `rebooting`
    Reboot,
    /// `soft rebooting`
    SoftReboot,
}

/// A request to the Bare Metal API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// Reads the server's node.
    Read,
    /// `PUT /v1/nodes/{node}/states/power`
    Power(Target),
}

/// The parts of a response that Nova acts on. `last_error` is not among them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    /// The node.
    Node {
        /// `power_state`
        power_state: PowerState,
        /// Whether `target_power_state` is set.
        is_switching: bool,
    },
    /// 202 for a power request.
    Accepted,
    /// The status of an error; `None` if the connection has failed.
    Failed(Option<u16>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The comparison's fresh read for an active server that is off in the cache.
    ConfirmShutdown,
    Begin(Action),
    Request(Target),
    Wait(Target),
    /// The read whose result is stored together with this state.
    End(VmState),
    AfterFailedReboot,
}

/// A running action or comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Work {
    step: Step,
    holds_lock: bool,
    retries: u8,
    /// When the step's request is due; `None` while it is in flight.
    due_ms: Option<u64>,
}

impl Work {
    pub(super) const fn confirm_shutdown() -> Self {
        Self {
            step: Step::ConfirmShutdown,
            holds_lock: true,
            retries: 0,
            due_ms: Some(0),
        }
    }

    pub(super) fn begin(action: Action) -> Self {
        Self {
            step: Step::Begin(action),
            // Only `start_instance` takes no lock.
            holds_lock: action != Action::Start,
            ..Self::confirm_shutdown()
        }
    }

    pub(super) const fn holds_lock(&self) -> bool {
        self.holds_lock
    }

    pub(super) fn poll(&mut self, now_ms: u64) -> Option<Call> {
        self.due_ms.take_if(|due_ms| *due_ms <= now_ms)?;
        Some(match self.step {
            Step::Request(target) => Call::Power(target),
            _ => Call::Read,
        })
    }
}

impl Server {
    /// Handles the response to the last request of [`Server::poll`].
    pub fn respond(&mut self, now_ms: u64, response: Response) {
        let Some(work) = self.work else { return };
        let (step, retries, pause_ms) = match response {
            Response::Failed(Some(409 | 503)) if work.retries < self.status_code_retries => {
                let pause_ms = (RETRY_MS.0 << work.retries.min(16)).min(RETRY_MS.1);
                (Some(work.step), work.retries + 1, pause_ms)
            }
            Response::Failed(status) => (self.after_failure(work.step, status), 0, 0),
            Response::Node {
                is_switching: true, ..
            } if matches!(work.step, Step::Wait(_)) => (Some(work.step), 0, POLL_MS),
            Response::Node { power_state, .. } => (self.after_read(work.step, power_state), 0, 0),
            Response::Accepted => match work.step {
                Step::Request(target) => (Some(Step::Wait(target)), 0, 0),
                other => (Some(other), 0, 0),
            },
        };
        self.work = step.map(|step| Work {
            step,
            retries,
            due_ms: Some(now_ms + pause_ms),
            ..work
        });
    }

    fn after_read(&mut self, step: Step, power_state: PowerState) -> Option<Step> {
        let is_off = power_state == PowerState::Shutdown;
        let vm_state = match step {
            Step::ConfirmShutdown => {
                if is_off {
                    self.queue_action(Action::Stop, None);
                }
                return None;
            }
            Step::Begin(action) => {
                let target = match action {
                    Action::Stop => Target::SoftOff,
                    Action::Start => Target::On,
                    Action::SoftReboot => Target::SoftReboot,
                    Action::HardReboot => Target::Reboot,
                };
                if matches!(action, Action::SoftReboot | Action::HardReboot) {
                    self.record.power_state = power_state;
                }
                return Some(Step::Request(target));
            }
            Step::Request(_) => return Some(step),
            Step::Wait(Target::SoftOff) if !is_off => return Some(Step::Request(Target::Off)),
            Step::Wait(Target::SoftOff | Target::Off) => return Some(Step::End(VmState::Stopped)),
            Step::Wait(_) => return Some(Step::End(VmState::Active)),
            Step::End(vm_state) => vm_state,
            Step::AfterFailedReboot if power_state == PowerState::Running => VmState::Active,
            Step::AfterFailedReboot => {
                (self.record.vm_state, self.record.task) = (VmState::Error, None);
                return None;
            }
        };
        self.record = Record {
            vm_state,
            power_state,
            task: None,
        };
        None
    }

    fn after_failure(&mut self, step: Step, status: Option<u16>) -> Option<Step> {
        use Step::{Request, Wait};
        use Target::{Off, Reboot, SoftOff, SoftReboot};
        match step {
            Request(SoftOff) | Wait(SoftOff) => Some(Request(Off)),
            Request(SoftReboot) if status == Some(400) => Some(Request(Reboot)),
            Request(SoftReboot | Reboot) | Wait(SoftReboot | Reboot) => {
                Some(Step::AfterFailedReboot)
            }
            // A task would be that of a user's action, which waits for the lock.
            Step::ConfirmShutdown => None,
            _ => {
                self.record.task = None;
                None
            }
        }
    }
}
