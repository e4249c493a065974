//! The replicated core: openraft over sled, persisted formats, and the conversation between conductors.
//!
//! openraft, sled and bincode are confined here. What is replicated and how a command changes it is decided in
//! `baton_model`; this crate stores it, agrees on it with its peers, and hands it to whoever reads. The invariant
//! everything else rests on: a proposal is acknowledged only when a majority has it on disk, fsynced.

mod answers;
mod assemble;
pub mod backup;
mod bootstrap;
mod calls;
pub mod codec;
pub mod error;
pub mod handle;
mod handshake;
pub mod identity;
mod join;
pub mod keys;
pub mod kv;
mod lease;
mod lineage;
mod membership;
mod operate;
pub mod options;
pub mod peer;
pub mod raft;
mod sessions;
mod snapshot_receiver;
mod start;
mod status;
mod storage;
pub mod watch;

pub use backup::{Backup, Restored};
pub use codec::peer::MembershipChange;
pub use error::{BackupError, ClusterError};
pub use handle::Cluster;
pub use kv::writer::Fatal;
pub use options::{Compaction, Entry, FirstMembers, Options, SetupError, Storage, Timing};
pub use raft::types::Member;
