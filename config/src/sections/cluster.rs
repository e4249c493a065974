//! `[cluster]`: this conductor as a member of the cluster: its id and addresses, storage, Raft
//! timers.

use crate::option::kinds::{HostPort, Millis, Peer};
use crate::option::raw::Nothing;
use crate::option::section::section;
use std::net::SocketAddr;
use std::path::PathBuf;

section! {
    /// This conductor as a member of the cluster: storage, addresses, TLS, and how fast the cluster
    /// detects a failed conductor.
    pub struct ClusterSection in "cluster";
    fixed because "a conductor reads its identity, storage and timers when it starts, and all conductors must have the same timers";

    /// Directory of this conductor's copy of the replicated records. Each conductor needs a
    /// directory of its own.
    data_dir: PathBuf = "/var/lib/baton", ours;
    /// Id of this conductor in `peers`. Needed only if the cluster is created with `peers`. A
    /// conductor that joins later, or that has lost its disk, gets a new id from the cluster.
    conductor_id: Option<u64> = Nothing, ours, min(1);
    /// Address and port on which this conductor listens for the other conductors.
    listen: SocketAddr = "127.0.0.1:6387", ours;
    /// Address under which the other conductors reach this one. Unset: `listen`.
    advertise: Option<HostPort> = Nothing, ours;
    /// Initial members of a new cluster, including this conductor, each as `id@host:port`. The list
    /// must be the same on all listed conductors. They create the cluster as soon as all of them
    /// are running. A conductor that is already a member ignores this option.
    peers: Vec<Peer> = [], ours;
    /// Addresses of members through which this conductor joins the cluster if its `data_dir` is
    /// empty or was lost. If neither `join` nor `peers` is set and `data_dir` is empty, run
    /// `baton cluster init` or `baton cluster join` before starting the conductor.
    join: Vec<HostPort> = [], ours;
    /// Time without contact after which a voting member counts as lost. A non-voting member
    /// (learner) then replaces it as a voter. Up to five conductors vote. Further conductors are
    /// learners; they manage nodes like the voters do.
    voter_lost_after_ms: Millis = 30_000, ours, range(1000, 86_400_000);
    /// Interval between two heartbeats of the leader.
    heartbeat_interval_ms: Millis = 80, ours, range(10, 10_000);
    /// Minimum election timeout. After a heartbeat from the leader, a member first waits for the
    /// leader's lease to end, and then for at least this time, before it starts an election. With
    /// heartbeats of 80 ms and election timeouts of 250 to 500 ms, the cluster replaces a lost
    /// leader in about 0.9 s. If the conductors are in different sites, use heartbeats of 250 ms
    /// and election timeouts of 1000 to 2000 ms.
    election_timeout_min_ms: Millis = 250, ours, range(50, 60_000);
    /// Maximum election timeout; see `election_timeout_min_ms`. It is also the duration of the
    /// leader's lease: for this long after a heartbeat, a member votes for no other candidate.
    election_timeout_max_ms: Millis = 500, ours, range(100, 60_000);
    /// Duration of a conductor's session, which is its right to manage nodes. The conductor renews
    /// the session continually. If renewals fail, the conductor stops managing its nodes after 80 %
    /// of this duration, and the other conductors take the nodes over after 120 % of this duration.
    /// With 500 ms and the default election timeouts, the takeover happens after about 0.6 s, or
    /// after about 1 s if the lost conductor was the Raft leader. If the conductors are in
    /// different sites, use 2500 ms.
    session_ttl_ms: Millis = 500, ours, range(200, 60_000);
    /// Number of Raft log entries between two snapshots. A larger number makes snapshots rarer, but
    /// the log gets longer, and disk space is given back later.
    snapshot_logs: u64 = 2000, ours, range(100, 20_000);
    /// Number of Raft log entries that are kept after a snapshot, for members that are behind.
    /// The default lasts for a reboot of 15 minutes, at 20 writes a second.
    /// More are kept while a member receives a snapshot, and fewer if the log would exceed an
    /// eighth of `quota_mib`, or 256 MiB.
    snapshot_logs_kept: u64 = 20_000, ours, range(0, 200_000);
    /// Size of all records, in MiB, from which this conductor refuses requests that add data.
    /// Deletions, power changes and running work continue. 0 means a third of the memory that the
    /// process can use. With more than that, the conductor can run out of memory.
    quota_mib: u64 = 0, ours, range(0, 16_777_216);
    /// File with the keys that encrypt the data directory and backups, which contain the passwords
    /// of BMCs. `baton cluster key` prints a new key. The file has one key per line. baton encrypts
    /// with the first key, and can decrypt with any of them. If systemd provides the file with
    /// `LoadCredential=keys:…`, use the path `/run/credentials/baton.service/keys`. Unset: nothing
    /// is encrypted.
    encryption_key_file: Option<PathBuf> = Nothing, ours;
    /// Directory that gets a backup each day. `baton status` reports it if its newest backup is two
    /// days old. baton's user must be able to list it. Unset: backups are not watched.
    backup_directory: Option<PathBuf> = Nothing, ours;
    /// The name of the site, which `baton status`, each question and the dashboard show. Unset: the
    /// first of the conductors' host names.
    site_name: Option<String> = Nothing, ours;
    /// Options that differ between conductors on purpose, each as `section.key`, so that `baton
    /// status` does not report them. Set it on all conductors.
    local_options: Vec<String> = [], ours;
    /// CA certificate of the cluster, PEM. With `ca_file`, `cert_file` and `key_file`, conductors
    /// authenticate each other with TLS. Without them, `listen` must be a loopback address.
    /// `baton cluster certs` creates all three files.
    ca_file: Option<PathBuf> = Nothing, ours;
    /// Certificate of this conductor, PEM. It must be issued for the name in `[DEFAULT] host`.
    /// baton loads renewed files, also that of the CA, without a restart.
    cert_file: Option<PathBuf> = Nothing, ours;
    /// Private key of this conductor, PEM.
    key_file: Option<PathBuf> = Nothing, ours;
}
