//! The operating system that `baton deploy` has installed: its network port, and whether it has
//! reported its first start (ADR 58).

use crate::ids::WallMs;
use crate::machine::SystemPort;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;
use std::net::IpAddr;

/// The key in `meta_data` of a config drive that the conductor completes when the agent fetches it.
/// Its value is an object.
pub const MARKER: &str = "baton_first_boot";

/// The key below [`MARKER`] for a MAC address in the drive that stands for the chosen port.
pub const PLACEHOLDER: &str = "port";

/// The key below [`MARKER`] for the [cards](crate::nic::cards::CardMatch) that the links of the
/// network data stand for.
pub const CARDS: &str = "cards";

/// The start of the path at which a system reports: `/started/NODE/TOKEN`.
pub const REPORT_PATH: &str = "/started/";

/// How far a deployment with kexec has come. Stored in the log: append variants only.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Kexec {
    /// The agent was not told to jump.
    Wanted,
    /// The kernel is loaded, and the agent may have been told to jump.
    Jumping,
    /// The agent has jumped, or is silent. The system's boot loader has not run.
    Started,
    /// The system boots through the firmware, for this reason.
    Refused(Box<str>),
}

/// The report of a system.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Started {
    /// When it arrived.
    pub at: WallMs,
    /// The address of the system.
    pub address: IpAddr,
}

/// It exists from the start of the deploy agent until the node is undeployed or deployed again.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstalledSystem {
    /// Authenticates the report.
    pub token: Box<str>,
    /// `None` if the image or the operator's `network_data` chooses.
    pub port: Option<SystemPort>,
    /// `None` until the system reports.
    pub started: Option<Started>,
    /// What it has got from a network file.
    #[serde(default, with = "crate::level::Since::<10>")]
    pub network: crate::nic::cards::FromFile,
}

impl fmt::Debug for InstalledSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InstalledSystem")
            .field("port", &self.port)
            .field("started", &self.started)
            .finish_non_exhaustive()
    }
}

/// Whether a config drive has the [`MARKER`].
#[must_use]
pub fn is_marked(drive: &Value) -> bool {
    drive["meta_data"][MARKER].is_object()
}
