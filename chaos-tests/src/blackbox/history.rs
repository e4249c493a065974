//! The history of client requests and their results.

use std::fmt;

/// Milliseconds since the start of the round (one test of a new cluster under injected faults).
pub(super) type Ms = u64;

/// The value that each field has when a node is created.
pub(super) const INITIAL: u64 = 0;

/// A field of a node into which clients write unique numbers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Field {
    /// `extra/turn`, a number.
    Extra,
    /// `description`, a text with the number in it.
    Description,
}

impl Field {
    pub(super) const ALL: [Self; 2] = [Self::Extra, Self::Description];
}

/// A client's request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ClientRequest {
    Create,
    Delete,
    Read,
    Write(Field, u64),
    Power(&'static str),
    BreakLock,
}

impl fmt::Display for ClientRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create => f.write_str("create"),
            Self::Delete => f.write_str("delete"),
            Self::Read => f.write_str("read"),
            Self::Write(field, value) => write!(f, "write {value} to {field:?}"),
            Self::Power(target) => write!(f, "{target}"),
            Self::BreakLock => f.write_str("break the lock"),
        }
    }
}

/// The result of a request, as the client sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ClientResult {
    /// The request was executed, or durably accepted.
    Done,
    /// A successful read, with the values of [`Field::ALL`].
    Saw([u64; 2]),
    /// There is no such node.
    Absent,
    /// The request was refused, and so has no effect.
    Refused(u16, String),
    /// The request may or may not have been executed.
    Unknown(String),
}

/// One request and its result.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) node: String,
    /// The member that received the request.
    pub(super) member: usize,
    pub(super) start: Ms,
    pub(super) end: Ms,
    pub(super) request: ClientRequest,
    pub(super) result: ClientResult,
}

impl Call {
    /// Returns the latest time at which the request can have taken effect.
    pub(super) const fn latest(&self) -> Ms {
        match self.result {
            ClientResult::Unknown(_) => Ms::MAX,
            _ => self.end,
        }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |ms: Ms| Seconds(ms);
        write!(
            f,
            "{}–{} s, {} through c{}: {}: {:?}",
            seconds(self.start),
            seconds(self.end),
            self.node,
            self.member,
            self.request,
            self.result
        )
    }
}

/// Formats milliseconds as seconds, for reports.
pub(super) struct Seconds(pub(super) Ms);

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}", self.0 / 1000, self.0 % 1000)
    }
}
