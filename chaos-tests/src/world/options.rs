//! The options of a simulated cluster member.

use super::net::{Host, Net, address_of};
use super::stream::SimTransport;
use crate::settings;
use baton_cluster::keys::Keys;
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::{Compaction, Entry, FirstMembers, Options, Storage, Timing};
use baton_model::deadlines;
use baton_model::ids::ConductorId;
use std::sync::Arc;
use std::time::Duration;

/// How long a new member retries joining.
const JOIN_TIMEOUT: Duration = Duration::from_secs(8);

/// How long a Raft voter must be unreachable to count as lost. This has no effect here: a lost
/// voter is replaced only if a learner is waiting to become a voter, and the simulation has no such
/// learner.
const VOTER_LOST_AFTER: Duration = Duration::from_secs(30);

/// Returns the cluster options of `host`. Every host is always configured as an initial member,
/// even one that comes back with an empty disk.
pub(super) fn options(net: &Net, hosts: &[Host], host: Host, name: &str, disk: MemDisk) -> Options {
    let addresses = hosts
        .iter()
        .map(|host| (ConductorId(*host), address_of(*host)));
    Options {
        host_name: name.to_owned(),
        storage: Storage::Memory(disk),
        transport: Arc::new(SimTransport::new(net.clone(), host)),
        listen: address_of(host),
        address: address_of(host),
        entry: Entry {
            first: Some(FirstMembers {
                conductor: ConductorId(host),
                addresses: addresses.collect(),
            }),
            via: Vec::new(),
            join_timeout: JOIN_TIMEOUT,
        },
        timing: Timing::default(),
        quota_bytes: 1 << 30,
        compaction: Compaction {
            snapshot_every: settings::SNAPSHOT_EVERY,
            keep: settings::LOGS_KEPT,
        },
        sessions: settings::SESSIONS,
        request_timeout: deadlines::SEND,
        outcome_timeout: deadlines::OUTCOME,
        keys: Keys::default(),
        voter_lost_after: Some(VOTER_LOST_AFTER),
    }
}
