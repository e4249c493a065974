//! The connections between conductors: one TCP or mutual TLS connection per peer and purpose (kind
//! of traffic). Each connection carries many concurrent requests.
//!
//! [`transport`] opens and accepts streams, over TCP in production and over the simulated network
//! in simulation. [`frame`] splits streams into messages of bounded size. [`link`] is the client
//! side and [`server`] the server side. [`certs`] creates the certificates with which conductors
//! authenticate.
//!
//! The handshake refuses a peer of another cluster, and a peer with an unexpected id or host name.
//! It also refuses a second process that claims to be the same conductor, and a process that runs
//! on an old copy of its data ([`incarnations`]).

pub mod certs;
pub mod frame;
pub mod incarnations;
pub mod isolated;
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
    /// The cluster id; nil while this conductor is joining.
    pub cluster: Uuid,
    /// This conductor's id; zero while it is joining.
    pub id: RaftId,
    /// What identifies this process of the conductor, such as its start count.
    pub process: Process,
}
