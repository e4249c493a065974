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
/// request. To repair the networks, the node's conductor reconnects the machine after 10 s, and
/// then again at growing intervals. The repair takes up to a minute, and longer if further faults
/// are injected.
pub(super) const REPAIR_LIMIT_MS: Ms = 90_000;

/// The way in which an operator interrupted a running flow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Interruption {
    /// An abort was accepted, or got no response.
    Abort,
    /// The operator forcibly released ("broke") the node's lock. The value is the provision state
    /// right afterwards, or `None` if the request got no response.
    BrokenLock(Option<String>),
    /// Maintenance was set for some seconds.
    Maintenance,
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
    /// Whether the conductors have `fast_track` enabled, which leaves the deploy agent running
    /// between flows.
    pub(super) fast_track: bool,
    /// Everything that the machine has done up to the end of the flow.
    pub(super) journal: Journal,
    /// When the previous flow ended. `began` is when this flow was requested. Both times are on the
    /// simulator's clock, like the times in `journal`.
    pub(super) since: Ms,
    pub(super) began: Ms,
    /// The network of the VIF that the operator attached last.
    pub(super) tenant: Option<String>,
    /// The networks in which Neutron has the machine at the end.
    pub(super) networks: Vec<String>,
    /// Whether baton, at the end of the flow, still accepted a heartbeat with the token of the most
    /// recent deploy agent.
    pub(super) is_token_valid: bool,
    /// If a delayed Neutron request was released after the flow: how long baton took to repair the
    /// machine's networks. `None` if there was no such request, or no repair.
    pub(super) repaired_after: Option<Ms>,
}

/// The provision state of a node.
pub(super) fn state(node: &Value) -> &str {
    node["provision_state"].as_str().unwrap_or_default()
}

/// Whether this provision state means that the last operation has failed.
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
