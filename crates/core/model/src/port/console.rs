//! The interfaces of a serial console on the conductor of a node: requests of users, and the
//! terminal that the BMC session connects to. The console's *history* is its stored past output,
//! and a *tenant* is the current user of the machine.

use super::BoxFuture;
use crate::ids::{LogIndex, WallMs};
use crate::machine::BmcError;
use serde::{Deserialize, Serialize};

/// The maximum number of keystroke bytes in one request, and in the queue for the BMC. It is the
/// size of the line buffer of a Linux terminal.
pub const KEYS_MAX: usize = 4096;

/// The tail of a history, sent to update a copy on another conductor.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Excerpt {
    /// The position of the first byte of `text` in the whole output.
    pub start: u64,
    /// Filtered output.
    pub text: String,
    /// Positions, each with the time at which the text from there on was printed.
    pub marks: Vec<(u64, WallMs)>,
}

/// A reader's position in the console output.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cursor {
    /// A random id of the output stream. It changes when the machine gets a new tenant or the node
    /// moves to another conductor.
    pub stream: u64,
    /// The position in the stream's history.
    pub position: u64,
}

/// A request to a console. Sent between conductors; append variants only.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ConsoleRequest {
    /// Return the URL of the console's TCP port.
    Url,
    /// Return the output after the cursor; if there is none yet, wait a few seconds for it. If the
    /// cursor is missing or belongs to another stream, return the last few screens of output.
    Read(Option<Cursor>),
    /// Return the lines of the history that contain this text.
    Search(String),
    /// Send keystrokes to the machine.
    Type {
        /// The `Cursor::stream` whose output the user has seen. The keystrokes are not sent if the
        /// console has another stream by now, such as that of a new tenant.
        stream: u64,
        /// The keystrokes, which can contain a password.
        keys: Vec<u8>,
    },
    /// Update or read the copy of the history. Sent by the conductor of the node to another
    /// conductor.
    Copy(CopyRequest),
    /// Return the URL of the BMC's own viewer of a graphical console.
    Viewer,
}

/// A request to update or read the copy of a console's past output that another conductor keeps.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopyRequest {
    /// `tenant_since` of the node. It identifies the tenant, so that one tenant's output never
    /// reaches the next tenant.
    pub tenant: LogIndex,
    /// The position up to which the conductor that receives the text already has the output.
    pub position: u64,
    /// The text to append at `position`. With `None`, the response has the text after `position`.
    pub add: Option<Excerpt>,
}

/// The response to the [`ConsoleRequest`] of the same name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ConsoleResponse {
    /// `tcp://host:port`, if this conductor opens ports.
    Url(Option<String>),
    /// What was printed.
    Read {
        /// The output, filtered for terminals.
        text: String,
        /// The position after `text`.
        cursor: Cursor,
        /// Why there is no session with the BMC now.
        problem: Option<String>,
    },
    /// The matching lines, oldest first.
    Search(Vec<(WallMs, String)>),
    /// The keystrokes are queued for the BMC.
    Type,
    /// The text in the copy after the requested position, if the request was a read.
    Copy(Option<Excerpt>),
    /// The URL of the BMC's viewer, or the reason why there is none.
    Viewer(Result<String, String>),
}

/// The receiver of a serial console's output and the source of its input.
pub trait Terminal: Send + Sync {
    /// Reports that the console session with the BMC has begun, or why it could not begin.
    fn connected(&self, outcome: Result<(), &BmcError>);

    /// The BMC shows the screen of the machine at this URL.
    fn found_viewer(&self, _url: String) {}

    /// Receives output of the machine.
    fn printed(&self, bytes: &[u8]);

    /// Waits for keystrokes, and returns at most `bytes_max` bytes. No keystroke is lost if the
    /// future is dropped.
    fn typed(&self, bytes_max: usize) -> BoxFuture<'_, Vec<u8>>;

    /// Whether this terminal may disconnect another user of the serial console. A BMC allows only
    /// one console session at a time.
    fn has_priority(&self) -> bool;
}
