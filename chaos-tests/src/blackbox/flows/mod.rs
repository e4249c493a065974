//! Provisioning flows: dedicated machines are deployed, cleaned, rescued and updated while faults
//! are injected. Each machine has a simulated operator, who starts one flow after another and
//! interrupts some.
//!
//! The result of a flow is a [`Flow`]: the node as the API shows it, and the simulators'
//! observations. The checks read only that result.

mod enroll;
mod evidence;
mod fleet;
mod kind;
mod operator;

pub(super) use evidence::{Journal, NetworkChange, network_changes};
pub(super) use fleet::{Fleet, HeldRequest, TENANT, is_flow_node};
pub(super) use kind::Kind;
pub(super) use operator::run;

use super::history::{Ms, Seconds};
use serde_json::Value;
use std::fmt;

/// How long a machine is allowed to be in the wrong networks after a takeover or a delayed Neutron
/// request. The node's conductor connects the machine again after 10 s and then with growing
/// pauses. That takes up to a minute, and further faults delay it.
pub(super) const REPAIR_LIMIT_MS: Ms = 90_000;

/// The way in which an operator interrupted a running flow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Interruption {
    /// An abort was accepted, or got no response.
    Abort,
    /// The lock was broken. Holds the provision state right afterwards, if a response came.
    BrokenLock(Option<String>),
    /// Maintenance was set for some seconds.
    Maintenance,
    /// baton reported that it is unknown whether the BMC has received a job, and would keep the
    /// lock until the step times out. The operator broke the lock.
    LostJob,
}

/// One flow, from its request until its node reached a stable state.
#[derive(Clone, Debug)]
pub(super) struct Flow {
    /// The name of the node.
    pub(super) name: String,
    pub(super) kind: Kind,
    pub(super) start: Ms,
    pub(super) end: Ms,
    pub(super) interruption: Option<Interruption>,
    /// The node at the end.
    pub(super) node: Value,
    /// Whether the conductors leave agents running.
    pub(super) fast_track: bool,
    /// All that the machine has done up to the end.
    pub(super) journal: Journal,
    /// When the previous flow ended, and when this one was requested, on the clock of the journal.
    pub(super) since: Ms,
    pub(super) began: Ms,
    /// The network of the VIF that the operator attached last.
    pub(super) tenant: Option<String>,
    /// The networks in which Neutron has the machine at the end.
    pub(super) networks: Vec<String>,
    /// Whether baton accepted a heartbeat with the token of the last agent at the end.
    pub(super) is_token_valid: bool,
    /// How long the networks were wrong after a late request that came at the end.
    pub(super) repaired_after: Option<Ms>,
}

/// The provision state of a node.
pub(super) fn state(node: &Value) -> &str {
    node["provision_state"].as_str().unwrap_or_default()
}

/// Whether this provision state means that the last work has failed.
pub(super) fn is_failed(state: &str) -> bool {
    state.ends_with(" failed") || state == "error"
}

/// Whether a node stays in this state until the next request.
fn is_final(state: &str) -> bool {
    is_failed(state) || ["manageable", "available", "active", "rescue"].contains(&state)
}

/// Whether a node is in a final state (see `is_final`) and not locked.
pub(super) fn is_idle(node: &Value) -> bool {
    is_final(state(node)) && node["reservation"].is_null()
}

impl Flow {
    pub(super) fn state(&self) -> &str {
        state(&self.node)
    }

    /// Whether the flow is an aborted servicing after which baton has yet to boot the instance.
    fn awaits_instance(&self) -> bool {
        let is_aborted =
            self.kind == Kind::LeaveService || self.interruption == Some(Interruption::Abort);
        is_aborted && self.state() == "service failed"
    }

    /// Whether the flow has reached its target state.
    pub(super) fn is_completed(&self) -> bool {
        self.state() == self.kind.target()
    }
}

impl fmt::Display for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (start, end) = (Seconds(self.start), Seconds(self.end));
        write!(f, "{start}–{end} s, {} of {}", self.kind.name(), self.name)?;
        if let Some(interruption) = &self.interruption {
            write!(f, " ({interruption:?})")?;
        }
        write!(f, " ended in `{}`", self.state())
    }
}
