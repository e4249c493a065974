//! The connections between conductors: one TCP or mutual TLS connection per peer and purpose (kind
//! of traffic), each with many concurrent requests.
//!
//! [`transport`] opens and accepts streams, over TCP in production and over the simulated network
//! in simulation. [`frame`] splits streams into messages of bounded size. [`link`] is the client
//! side and [`server`] the server side. The handshake refuses a peer of another cluster, a peer
//! with an unexpected id or host name, a second process that claims to be the same conductor, and a
//! process that runs on an old copy of its data ([`incarnations`]). [`certs`] creates the
//! certificates with which conductors authenticate.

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

/// The identity that this process presents to its peers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Local {
    /// The cluster; nil while joining.
    pub cluster: Uuid,
    /// This conductor; zero while joining.
    pub id: RaftId,
    /// This process.
    pub process: Process,
}
