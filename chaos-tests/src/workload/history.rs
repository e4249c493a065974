//! The history of client requests, with their results and times.

use crate::world::net::Host;
use baton_model::corrections::CorrectionsCommand;
use baton_model::ids::NodeId;
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::PowerRequest;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A client's request about a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientRequest {
    /// Enroll the node.
    Create,
    /// Make it manageable.
    Manage,
    /// Change its power.
    Power(PowerRequest),
    /// Change its power as part of a bulk action, in which power-ons keep a minimum interval.
    PacedPower(PowerRequest),
    /// Send an operator's decision about corrections, in which power sync switches machines back to
    /// their recorded power state.
    Corrections(CorrectionsCommand),
    /// Remove its instance, and disable automated cleaning, because the machine has no agent.
    Release,
    /// Make it available.
    Provide,
    /// Allocate it.
    Allocate,
    /// Write this text, which no other request writes, into its description.
    Write(String),
    /// Change a field of its record.
    Edit(NodeEdit),
    /// Read its description, linearizably.
    Read,
}

impl fmt::Display for ClientRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create => f.write_str("create"),
            Self::Manage => f.write_str("manage"),
            Self::Power(request) => write!(f, "{request}"),
            Self::PacedPower(request) => write!(f, "{request}, paced"),
            Self::Corrections(command) => write!(f, "{command:?}"),
            Self::Release => f.write_str("release"),
            Self::Provide => f.write_str("provide"),
            Self::Allocate => f.write_str("allocate"),
            Self::Write(text) => write!(f, "write {text}"),
            Self::Edit(change) => write!(f, "edit {change:?}"),
            Self::Read => f.write_str("read"),
        }
    }
}

/// The result of a request, as the client sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientResult {
    /// Executed or accepted; holds the log index if the response has one.
    Done(Option<u64>),
    /// The value that a read returned.
    Value(Option<String>),
    /// Certainly not executed.
    Refused(String),
    /// Possibly executed.
    Unknown(String),
}

impl fmt::Display for ClientResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done(Some(index)) => write!(f, "done by entry {index}"),
            Self::Done(None) => f.write_str("accepted"),
            Self::Value(Some(text)) => write!(f, "read {text}"),
            Self::Value(None) => f.write_str("read nothing"),
            Self::Refused(reason) => write!(f, "refused: {reason}"),
            Self::Unknown(reason) => write!(f, "unknown: {reason}"),
        }
    }
}

/// One request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Call {
    /// The conductor that received the request.
    pub host: Host,
    /// The node that the request concerns.
    pub node: NodeId,
    /// The content of the request.
    pub request: ClientRequest,
    /// When it was sent.
    pub from: u64,
    /// The time and the result of the response; `None` if no response came, so the outcome is
    /// unknown.
    pub result: Option<(u64, ClientResult)>,
}

/// All requests, by number. Clones share their state.
#[derive(Clone, Default)]
pub struct History(Arc<Mutex<BTreeMap<u64, Call>>>);

impl History {
    fn calls(&self) -> MutexGuard<'_, BTreeMap<u64, Call>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a request that is being sent, and returns its number.
    pub fn begin(&self, call: Call) -> u64 {
        let mut calls = self.calls();
        let number = calls.last_key_value().map_or(1, |(last, _)| last + 1);
        calls.insert(number, call);
        number
    }

    /// Records the result of a request.
    pub fn end(&self, number: u64, at: u64, result: ClientResult) {
        if let Some(call) = self.calls().get_mut(&number) {
            call.result = Some((at, result));
        }
    }

    /// The node of the write that was acknowledged last.
    #[must_use]
    pub fn last_written(&self) -> Option<NodeId> {
        let calls = self.calls();
        let written = calls
            .values()
            .filter_map(|call| match (&call.request, &call.result) {
                (ClientRequest::Write(_), Some((at, ClientResult::Done(_)))) => {
                    Some((*at, call.node))
                }
                _ => None,
            });
        written.max_by_key(|(at, _)| *at).map(|(_, node)| node)
    }

    /// Every request.
    #[must_use]
    pub fn all(&self) -> BTreeMap<u64, Call> {
        self.calls().clone()
    }
}
