//! The options for starting a cluster member.

use crate::error::ClusterError;
use crate::identity::KnownPeers;
use crate::keys::{KeyError, Keys};
use crate::kv::mem::MemDisk;
use crate::peer::tcp::Tcp;
use crate::peer::tls::{Tls, TlsFiles};
use crate::peer::transport::Transport;
use crate::raft::types::Member;
use baton_config::Config;
use baton_config::sections::ClusterSection;
use baton_config::tls::CertificateError;
use baton_model::deadlines;
use baton_model::ids::ConductorId;
use baton_model::session::SessionPeriods;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The highest id that a founding member (one of the initial members) can have. The id of a later
/// member is this value plus a Raft log index, so that no id is reused.
pub const FOUNDING_ID_MAX: u64 = 16;

/// Where the Raft log, the replicated state and the identity (cluster id and conductor id) are
/// kept.
#[derive(Clone)]
pub enum Storage {
    /// In a directory, by sled.
    Directory(PathBuf),
    /// In memory, for simulation. This uses no thread and no file, and lets the simulation inject
    /// faults.
    Memory(MemDisk),
}

impl Storage {
    pub(crate) const fn is_directory(&self) -> bool {
        matches!(self, Self::Directory(_))
    }

    pub(crate) fn path(&self) -> &Path {
        match self {
            Self::Directory(dir) => dir,
            Self::Memory(_) => Path::new("memory"),
        }
    }
}

/// The first members of a new cluster, as listed in the configuration of each of them.
#[derive(Clone, Debug)]
pub struct FirstMembers {
    /// The id of this conductor, from 1 to [`FOUNDING_ID_MAX`].
    pub conductor: ConductorId,
    /// The id and `host:port` of each of the first members, including this conductor.
    pub addresses: BTreeMap<ConductorId, String>,
}

/// How a conductor founds or joins a cluster when it has no stored cluster id and conductor id yet.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The founding members, if this conductor is one of them. If the cluster already exists
    /// without this conductor, the conductor joins through the other founders.
    pub first: Option<FirstMembers>,
    /// The addresses of members through which to join.
    pub via: Vec<String>,
    /// How long to retry joining. A dead member with the same host name blocks the join until the
    /// leader has marked that member as down.
    pub join_timeout: Duration,
}

impl Entry {
    /// Returns all addresses through which this conductor can join, except its own address `own`.
    pub(crate) fn join_addresses(&self, own: &str, known: Option<&KnownPeers>) -> Vec<String> {
        let founders = self.first.iter().flat_map(|first| first.addresses.values());
        let known = known.into_iter().flat_map(|peers| &peers.addresses);
        let all = self.via.iter().chain(founders).chain(known);
        let mut ways: Vec<String> = all.filter(|address| *address != own).cloned().collect();
        ways.sort();
        ways.dedup();
        ways
    }
}

/// Raft's heartbeat and election timing. The heartbeat interval must be below a third of the
/// minimum election timeout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timing {
    /// The interval between heartbeats of the leader.
    pub heartbeat: Duration,
    /// The minimum election timeout.
    pub election_min: Duration,
    /// The maximum election timeout. It is also the duration of the leader lease: for this long
    /// after a message from the leader, a voter votes for no other candidate.
    pub election_max: Duration,
}

impl Default for Timing {
    /// Measured with these values on 2 busy CPU cores: failover takes about 0.9 s, and there are no
    /// spurious elections.
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(80),
            election_min: Duration::from_millis(250),
            election_max: Duration::from_millis(500),
        }
    }
}

/// The settings for snapshots and log compaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Compaction {
    /// The number of log entries between snapshots. After each snapshot, old entries are purged.
    pub snapshot_every: u64,
    /// The number of log entries that are kept although a snapshot already covers them. A briefly
    /// absent member can then catch up from the log, without a snapshot.
    pub keep: u64,
}

impl Default for Compaction {
    fn default() -> Self {
        Self {
            snapshot_every: 2000,
            keep: 20_000,
        }
    }
}

/// A file named in the `[cluster]` section of the configuration cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// A TLS certificate or its private key cannot be used.
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    /// The file with the encryption keys cannot be used.
    #[error(transparent)]
    Keys(#[from] KeyError),
}

/// The options for starting a member.
pub struct Options {
    /// This conductor's host name, unique in the cluster.
    pub host_name: String,
    /// Where the Raft log, the replicated state, the cluster id and the conductor id are stored.
    pub storage: Storage,
    /// The keys that encrypt the storage.
    pub keys: Keys,
    /// Opens and accepts the connections between conductors.
    pub transport: Arc<dyn Transport>,
    /// The `host:port` on which to listen for peers.
    pub listen: String,
    /// `host:port` by which peers reach this member.
    pub address: String,
    /// How to found or join a cluster if the storage is empty.
    pub entry: Entry,
    /// Heartbeat and election timing.
    pub timing: Timing,
    /// Snapshots and log compaction.
    pub compaction: Compaction,
    /// The size of all records from which this member refuses requests that add data. The size
    /// limit of the log follows from it.
    pub quota_bytes: u64,
    /// How long a conductor's session (its right to manage nodes) lasts after a renewal. The value
    /// must be the same on every member.
    pub sessions: SessionPeriods,
    /// See [`deadlines::SEND`].
    pub request_timeout: Duration,
    /// See [`deadlines::OUTCOME`].
    pub outcome_timeout: Duration,
    /// A voter that is unreachable for this long is replaced by a learner. `None`, for tests,
    /// disables all automatic maintenance of the membership, including the removal of the records
    /// of conductors that are no longer members.
    pub voter_lost_after: Option<Duration>,
}

impl Options {
    /// Builds the options from the configuration.
    ///
    /// # Errors
    /// [`SetupError`]
    pub fn from_config(config: &Config) -> Result<Self, SetupError> {
        // The pattern names every option of the section, so that adding an option without using it
        // here is a compile error.
        let ClusterSection {
            data_dir,
            listen,
            advertise,
            heartbeat_interval_ms,
            election_timeout_min_ms,
            election_timeout_max_ms,
            snapshot_logs,
            snapshot_logs_kept,
            quota_mib,
            voter_lost_after_ms,
            ca_file,
            cert_file,
            key_file,
            conductor_id,
            peers,
            join,
            encryption_key_file,
            // Read for the host facts.
            backup_directory: _,
            local_options: _,
            site_name: _,
            // Read by `Config::session_periods`.
            session_ttl_ms: _,
        } = &config.cluster;
        let tls = match (ca_file, cert_file, key_file) {
            (Some(authority), Some(certificate), Some(key)) => Some(Tls::load(&TlsFiles {
                certificate: certificate.clone(),
                key: key.clone(),
                authority: authority.clone(),
            })?),
            _ => None,
        };
        let addresses = peers.iter().map(|peer| (peer.id, peer.address.clone()));
        let addresses: BTreeMap<ConductorId, String> = addresses.collect();
        let mut via = join.clone();
        via.extend(addresses.values().cloned());
        let first = conductor_id.filter(|_| !peers.is_empty()).map(|id| {
            let conductor = ConductorId(id);
            FirstMembers {
                conductor,
                addresses,
            }
        });
        Ok(Self {
            host_name: config.host(),
            storage: Storage::Directory(data_dir.clone()),
            keys: Keys::read(encryption_key_file.as_deref())?,
            transport: Arc::new(Tcp::new(tls)),
            listen: listen.to_string(),
            address: advertise
                .as_ref()
                .map_or_else(|| listen.to_string(), ToString::to_string),
            entry: Entry {
                first,
                via,
                join_timeout: deadlines::JOIN,
            },
            timing: Timing {
                heartbeat: *heartbeat_interval_ms,
                election_min: *election_timeout_min_ms,
                election_max: *election_timeout_max_ms,
            },
            compaction: Compaction {
                snapshot_every: *snapshot_logs,
                keep: *snapshot_logs_kept,
            },
            quota_bytes: match quota_mib {
                // With indexes, actors and sled's cache, records take about three times their size.
                0 => baton_config::resources::memory_bytes() / 3,
                mib => mib << 20,
            },
            sessions: config.session_periods(),
            request_timeout: deadlines::SEND,
            outcome_timeout: deadlines::OUTCOME,
            voter_lost_after: Some(*voter_lost_after_ms),
        })
    }

    /// Returns this member's host name and address for the Raft membership.
    ///
    /// # Errors
    /// Peers cannot reach the address.
    pub fn member(&self) -> Result<Member, ClusterError> {
        let parsed = self.address.parse::<SocketAddr>();
        if parsed.is_ok_and(|address| address.ip().is_unspecified()) {
            return Err(ClusterError::Options {
                detail: format!(
                    "peers cannot reach {}; name the address that they can reach",
                    self.address
                ),
            });
        }
        Ok(Member {
            host: self.host_name.clone(),
            address: self.address.clone(),
        })
    }
}
