//! The two ends of a serial console on the conductor of a node: what users ask of it, and what its BMC session talks to.

use super::BoxFuture;
use crate::console::Excerpt;
use crate::ids::{LogIndex, WallMs};
use crate::machine::BmcError;
use serde::{Deserialize, Serialize};

/// Bytes that one request may type, and that may wait for the BMC: the line buffer of a Linux terminal.
pub const KEYS_MAX: usize = 4096;

/// How far somebody has read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cursor {
    /// Drawn anew for each tenant and on each conductor.
    pub stream: u64,
    /// The position in its history.
    pub position: u64,
}

/// What is asked of a console. Travels between conductors; append variants only.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ConsoleRequest {
    /// Where its TCP port is.
    Url,
    /// What was printed after the cursor; waits a few seconds for it. Without a cursor of this stream: the last screens.
    Read(Option<Cursor>),
    /// The kept lines that contain this text.
    Search(String),
    /// Types.
    Type {
        /// The stream that the user has seen. The keys reach no other one.
        stream: u64,
        /// May be a password.
        keys: Vec<u8>,
    },
    /// From the conductor of the node to another one.
    Copy(CopyRequest),
    /// Where the BMC's own viewer of a graphical console is.
    Viewer,
}

/// What is asked of the copy of a history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopyRequest {
    /// `tenant_since` of the node: no text passes from one tenant to another.
    pub tenant: LogIndex,
    /// Where the history of the side that gets text ends.
    pub position: u64,
    /// What to add there. Without it, the answer has what follows.
    pub add: Option<Excerpt>,
}

/// The answer to the [`ConsoleRequest`] of the same name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ConsoleAnswer {
    /// `tcp://host:port`, if this conductor opens ports.
    Url(Option<String>),
    /// What was printed.
    Read {
        /// Filtered.
        text: String,
        /// Where it ends.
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

/// What the serial console of a machine is connected to.
pub trait Terminal: Send + Sync {
    /// The session has begun, or why there is none.
    fn connected(&self, outcome: Result<(), &BmcError>);

    /// The BMC shows the screen of the machine at this URL.
    fn found_viewer(&self, _url: String) {}

    /// The machine has printed this.
    fn printed(&self, bytes: &[u8]);

    /// Waits for keys, and takes at most so many. Dropping the future loses none.
    fn typed(&self, bytes_max: usize) -> BoxFuture<'_, Vec<u8>>;

    /// Whether the console may be taken away from another session. A BMC has only one.
    fn has_priority(&self) -> bool;
}
