//! The interfaces of a serial console on the conductor of a node: requests of users, and the
//! terminal that the BMC session connects to.

use super::BoxFuture;
use crate::console::Excerpt;
use crate::ids::{LogIndex, WallMs};
use crate::machine::BmcError;
use serde::{Deserialize, Serialize};

/// The maximum number of keystroke bytes in one request, and in the queue for the BMC. It is the
/// size of the line buffer of a Linux terminal.
pub const KEYS_MAX: usize = 4096;

/// A reader's position in the console output.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cursor {
    /// A random id of the stream, new for each tenant and on each conductor.
    pub stream: u64,
    /// The position in its history.
    pub position: u64,
}

/// A request to a console. Sent between conductors; append variants only.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ConsoleRequest {
    /// Return the URL of the console's TCP port.
    Url,
    /// Return the output after the cursor, waiting a few seconds for some. Without a cursor of this
    /// stream, return the last screens.
    Read(Option<Cursor>),
    /// The kept lines that contain this text.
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
    /// `tenant_since` of the node: no text passes from one tenant to another.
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
    /// The oldest line first.
    Search(Vec<(WallMs, String)>),
    /// The keys are queued for the BMC.
    Type,
    /// What the copy has after the position, if that was asked for.
    Copy(Option<Excerpt>),
    /// Its URL, or why there is none.
    Viewer(Result<String, String>),
}

/// The receiver of a serial console's output and the source of its input.
pub trait Terminal: Send + Sync {
    /// Reports that the session has begun, or why it could not.
    fn connected(&self, outcome: Result<(), &BmcError>);

    /// The BMC shows the screen of the machine at this URL.
    fn found_viewer(&self, _url: String) {}

    /// Receives output of the machine.
    fn printed(&self, bytes: &[u8]);

    /// Waits for keystrokes, and returns at most `bytes_max`. Dropping the future loses none.
    fn typed(&self, bytes_max: usize) -> BoxFuture<'_, Vec<u8>>;

    /// Whether this terminal may disconnect another user of the serial console. A BMC allows only
    /// one console session at a time.
    fn has_priority(&self) -> bool;
}
