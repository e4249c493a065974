//! Replication: openraft over sled, the storage formats, and the peer protocol between conductors.
//!
//! Only this crate uses openraft, sled and bincode. `baton_model` defines the replicated state and
//! how commands change it; this crate stores the state, replicates it and provides it to readers.
//! The central invariant: a proposal (a requested change of the state) is acknowledged only after a
//! majority of the voters has written and fsynced its log entry.

mod assemble;
pub mod backup;
mod bootstrap;
mod budget;
mod calls;
pub mod codec;
pub mod error;
pub mod handle;
mod handshake;
mod health;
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
mod peer_service;
pub mod raft;
mod read_only;
mod repair;
mod session_extension;
mod session_tracker;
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
