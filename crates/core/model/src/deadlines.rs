//! How long one conductor waits for another, and why (ADR 68).
//!
//! A deadline ends a wait only when a later response would be of no use. It does not detect a dead
//! connection: a link does that earlier, without discarding a response. The deadlines of
//! heartbeats, elections and sessions follow from the options in `[cluster]`.

use std::time::Duration;

// --- Requests of clients -------------------------------------------------------------------------

/// How long a proposal or a read looks for a leader: enough for a few elections. A proposal that no
/// leader has got by then is certainly not applied.
pub const SEND: Duration = Duration::from_secs(5);

/// How long a request that was sent is followed. It covers a stall of 30 s and the election after
/// it, and ends before the minute for which proxies commonly wait.
pub const OUTCOME: Duration = Duration::from_secs(55);

/// How long a request is retried to find the node's owner: two seconds for another conductor to
/// take the node over, and one second for the node's new actor to respond. Retries are safe,
/// because the request keeps its id and the owner uses the id to detect duplicates.
pub const OWNER_SEARCH: Duration = Duration::from_secs(3);

/// The time that a conductor gets to respond, in addition to the wait for the node's lock. The
/// margin includes a second for committing a Raft log entry.
pub const OWNER_RESPONSE: Duration = Duration::from_secs(5);

// --- Sessions and elections ----------------------------------------------------------------------

/// What the leader adds to each session while its quorum is slow. A renewal takes up to three round
/// trips, and with the default timers, no leader can commit if one takes 500 ms. It is less than
/// half of the wait before a power-off without a majority, so each conductor notices that outage.
pub const SESSION_EXTENSION: Duration = Duration::from_millis(1500);

/// How long a measured delay lengthens other deadlines. Overload comes in waves, but a takeover
/// should soon be quick again.
pub const SLOWNESS_KEPT: Duration = Duration::from_secs(10);

/// How long a candidate waits for a vote, and a voter at most for the result. Each can take three
/// syncs, and the disk of a member counts as hung if one takes 5 s.
pub const VOTE: Duration = Duration::from_secs(15);

/// How long a stopping leader waits for the leadership transfer, which takes about 16 ms.
pub const TRANSFER_AT_SHUTDOWN: Duration = Duration::from_secs(1);

/// Timeout of a leadership transfer. A transfer takes about 16 ms; a failed transfer also needs an
/// election.
pub const TRANSFER: Duration = Duration::from_secs(5);

/// The longest commit with syncs of 2 s: the leader and a follower each finish one sync, and make
/// another.
pub const SLOW_COMMIT: Duration = Duration::from_secs(8);

/// How long a stopping conductor without a lease waits for a commit: enough for an election.
pub const COMMIT_AT_SHUTDOWN: Duration = Duration::from_secs(2);

// --- Connections ---------------------------------------------------------------------------------

/// The timeouts of the attempts to connect that can run at the same time. The first suits a distant
/// or busy peer. But if its first packet is lost, TCP waits a second before it sends it again, so
/// the shorter ones find out sooner that an interruption has ended.
pub const CONNECT: [Duration; 3] = [
    Duration::from_secs(5),
    Duration::from_millis(500),
    Duration::from_millis(100),
];

/// Timeout of the handshake. A caller that takes longer is gone, or is not a conductor.
pub const GREETING: Duration = Duration::from_secs(5);

/// How long a connection on which responses are due may be silent before another is tried, even if
/// the peer is known to be slow. TCP waits as long before it repeats its first packet.
pub const SILENCE_MAX: Duration = Duration::from_secs(1);

/// The timeout of a health request. A clock reading is wrong by at most half of it, which is within
/// `CLOCK_TOLERANCE_MS`.
pub const HEALTH: Duration = Duration::from_secs(1);

// --- Replication ---------------------------------------------------------------------------------

/// The timeout for a follower to store entries adapts to its disk from this value on. A timeout
/// below its sync time would never be met, because each retry has new entries too. A needlessly
/// long one would delay the replacement of a dead connection.
pub const APPEND_MIN: Duration = Duration::from_secs(1);

/// See [`APPEND_MIN`].
pub const APPEND_MAX: Duration = Duration::from_secs(10);

/// Timeout for one part of a snapshot; the receiver has to decode 1 MiB.
pub const SNAPSHOT_PART: Duration = Duration::from_secs(10);

/// Timeout for installing a snapshot, without the time for its records.
pub const SNAPSHOT_INSTALL: Duration = Duration::from_secs(120);

/// The additional time for each record of a snapshot. One takes about 30 µs; the rest is a margin
/// for a slow disk.
pub const SNAPSHOT_RECORD: Duration = Duration::from_micros(200);

/// Timeout for the copy of a damaged value: enough for the largest value at 30 Mbit/s.
pub const VALUE: Duration = Duration::from_secs(5);

// --- Membership ----------------------------------------------------------------------------------

/// Timeout of a discovery request (`Request::Look`).
pub const DISCOVERY: Duration = Duration::from_secs(2);

/// Timeout for opening a TCP connection: enough for a round trip and one lost packet.
pub const DISCOVERY_CONNECT: Duration = Duration::from_millis(1500);

/// Timeout of one admission request to one member. It must be enough for the leader to write one or
/// two Raft log entries for the new member.
pub const ADMISSION: Duration = Duration::from_secs(15);

/// Timeout for a join or reserve request that is forwarded to the leader. It is below
/// [`ADMISSION`], so that the new member gets the error.
pub const FORWARDED_ADMISSION: Duration = Duration::from_secs(10);

/// How long a new member retries joining. A dead member with the same host name blocks the join
/// until the leader has marked that member as down, which takes only seconds.
pub const JOIN: Duration = Duration::from_secs(30);

/// Timeout of a membership change. A new member must catch up first, possibly from a snapshot.
pub const MEMBERSHIP: Duration = Duration::from_secs(180);

/// Timeout of one attempt to update the address. It leaves time for an election and for the leader
/// to commit one log entry.
pub const ADDRESS_CHANGE: Duration = Duration::from_secs(5);

/// How long to wait for the leader's quorum check: an election, and [`SLOW_COMMIT`].
pub const QUORUM_CHECK: Duration = Duration::from_secs(12);

/// Timeout of a removal, which takes up to four commits. With [`QUORUM_CHECK`], it is below
/// [`OUTCOME`].
pub const REMOVAL: Duration = SLOW_COMMIT.saturating_mul(4);

// --- Other calls ---------------------------------------------------------------------------------

/// Timeout of a call of the admin API: half of what the command line waits for a read.
pub const ADMIN_CALL: Duration = Duration::from_secs(10);

/// Timeout for fetching the report of another conductor. It is short because the other conductor
/// builds the report from memory.
pub const POWER_REPORT: Duration = Duration::from_secs(3);

/// Timeout for a member to say whether it has pending power-offs.
///
/// A new connection between sites needs a fifth of it. A host
/// that is down delays the first command of a starting conductor by this time.
pub const PENDING_OFFS: Duration = Duration::from_secs(1);

/// How long an emergency power-off waits for another member. One that runs responds within
/// milliseconds.
pub const MAJORITY_SEARCH: Duration = Duration::from_millis(500);

/// Timeout of one request for console output: enough for 1 MiB at 4 Mbit/s.
pub const CONSOLE_CALL: Duration = Duration::from_secs(2);

/// How long a console waits for other conductors to send its history: enough to fetch the full
/// histories of 1,000 consoles at 200 Mbit/s.
pub const CONSOLE_HISTORY: Duration = Duration::from_secs(10);
