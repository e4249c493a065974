//! How conductors talk: one TCP (or mutual TLS) connection per peer and purpose, many requests at a time on each.
//!
//! [`transport`] opens and accepts streams, in production by TCP, in simulation by the simulator. [`frame`] cuts them
//! into bounded messages. [`link`] asks, [`server`] answers. A peer of another cluster, one that is not whom it was
//! taken for, the second of two processes with one identity, and one on an old copy of its data ([`incarnations`]) are refused
//! in the first message. [`certs`] makes the certificates that conductors show each other.

pub mod certs;
pub mod frame;
pub mod incarnations;
pub mod link;
pub mod server;
pub mod tcp;
pub mod tls;
pub mod transport;

use crate::codec::peer::Process;
use crate::raft::types::RaftId;
use uuid::Uuid;

/// Who we are, as said to every peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Local {
    /// The cluster; nil while joining.
    pub cluster: Uuid,
    /// This conductor; zero while joining.
    pub id: RaftId,
    /// This process.
    pub process: Process,
}
