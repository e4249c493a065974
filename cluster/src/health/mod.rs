//! The health of the members. Each member asks every other for its [`HealthReport`] twice a second.
//! From the reports it calculates the cluster time ([`clock`]), and finds out whether it is
//! impaired ([`diagnosis`]). An impaired member gives up its session, and as the leader it steps
//! down (ADR 50).

mod checks;
pub(crate) mod clock;
mod diagnosis;

use self::clock::ClusterClock;
use crate::codec::peer::{HealthReport, Request};
use crate::kv::Store;
use crate::kv::safety_copy::FREE_BYTES_MIN;
use crate::raft::types::RaftId;
use crate::raft::usage::Usage;
use crate::watch;
use baton_model::duration::millis;
use baton_model::ids::LogIndex;
use baton_model::port::cluster::{
    HostFacts, Impairment, MemberHealth, SLOW_SYNC_MS, StorageHealth,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The interval of health requests and of the diagnosis.
const INTERVAL: Duration = Duration::from_millis(500);

/// Failures are reported when they have lasted this long. A restart or an election takes less.
const FAILURE_REPORTED_AFTER: Duration = Duration::from_secs(2);

/// A failure is no longer reported if no request has been tried for this long.
const FAILURE_VALID_FOR: Duration = Duration::from_secs(10);

/// The number of round trips of which the shortest is reported. The others may include time in
/// which a process did not run.
const ROUND_TRIPS_KEPT: usize = 8;

/// From this time on, an error names a write or a round trip as its likely cause.
const SLOW: Duration = Duration::from_millis(SLOW_SYNC_MS);

/// An unbroken series of failed requests.
struct Failures {
    /// When the first was sent.
    since: Instant,
    last: Instant,
    reason: Box<str>,
}

impl Failures {
    /// Continues or ends the series in `slot` with the outcome of a request.
    fn record(slot: &mut Option<Self>, sent: Instant, error: Option<&str>) {
        let series = slot.take().filter(Self::is_recent);
        *slot = error.map(|reason| Self {
            since: series.map_or(sent, |series| series.since),
            last: Instant::now(),
            reason: reason.into(),
        });
    }

    fn is_recent(&self) -> bool {
        self.last.elapsed() < FAILURE_VALID_FOR
    }

    fn reported(&self) -> Option<Box<str>> {
        let has_lasted = self.last - self.since >= FAILURE_REPORTED_AFTER;
        (has_lasted && self.is_recent()).then(|| self.reason.clone())
    }
}

/// The results of the health requests to one other member.
#[derive(Default)]
struct Peer {
    /// `None` if the last request has failed.
    report: Option<HealthReport>,
    round_trips: VecDeque<Duration>,
    failures: Option<Failures>,
}

impl Peer {
    fn round_trip(&self) -> Option<Duration> {
        self.round_trips.iter().min().copied()
    }
}

#[derive(Default)]
struct State {
    peers: BTreeMap<RaftId, Peer>,
    /// The voters that have responded to an echo request since the last check.
    echoes: BTreeSet<RaftId>,
    gets_echoes: bool,
    is_leader: bool,
    quorum_round_trip: Option<Duration>,
    impairment: Option<Impairment>,
    /// Of this member's proposals, reads and renewals. One kind can fail while the others work.
    failures: [Option<Failures>; 3],
    host: Option<Box<HostFacts>>,
    /// Without the figures that [`Health::storage`] measures.
    storage: StorageHealth,
}

/// What this member knows about its own health and that of the others.
pub(crate) struct Health {
    clock: Arc<ClusterClock>,
    store: Store,
    usage: Arc<Usage>,
    applied: watch::Receiver<u64>,
    /// How long a symptom must last before it counts as an impairment.
    timeout: Duration,
    state: Mutex<State>,
}

impl Health {
    pub(crate) fn new(
        clock: Arc<ClusterClock>,
        store: Store,
        usage: Arc<Usage>,
        quota_bytes: u64,
        applied: watch::Receiver<u64>,
        election_max: Duration,
    ) -> Self {
        let mut state = State::default();
        state.storage.quota_bytes = quota_bytes;
        state.storage.floor_bytes = FREE_BYTES_MIN;
        Self {
            clock,
            store,
            usage,
            applied,
            // 2.5 s by default: longer than two elections, and with the intervals and the expiry of
            // the session still below 5 s.
            timeout: election_max * 5,
            state: Mutex::new(state),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn impairment(&self) -> Option<Impairment> {
        self.state().impairment
    }

    /// Whether a write has been in progress for so long that the disk is not merely slow.
    pub(crate) fn is_disk_hung(&self) -> bool {
        self.store.write_age() >= self.timeout * 2
    }

    /// Describes the slowest disk or link of the cluster, if it can explain a failed request.
    pub(crate) fn slowness(&self) -> Option<String> {
        let mut all = vec![(
            self.store.sync_time(),
            "a disk write of this conductor".to_owned(),
        )];
        for (id, peer) in &self.state().peers {
            let Some(report) = &peer.report else { continue };
            all.push((
                Duration::from_millis(report.sync_ms),
                format!("a disk write of conductor {id}"),
            ));
            all.extend(
                peer.round_trip()
                    .map(|time| (time, format!("a round trip to conductor {id}"))),
            );
        }
        let (time, what) = all.into_iter().max().filter(|(time, _)| *time >= SLOW)?;
        Some(format!("{what} takes {} ms", millis(time)))
    }

    /// Records the outcome of a request to the leader.
    pub(crate) fn record_request(&self, request: &Request, sent: Instant, error: Option<&str>) {
        let kind = match request {
            Request::Propose(_) => 0,
            Request::ReadIndex => 1,
            Request::Renew(_) => 2,
            _ => return,
        };
        Failures::record(&mut self.state().failures[kind], sent, error);
    }

    fn storage(&self, state: &State) -> StorageHealth {
        StorageHealth {
            free_bytes: self.store.free_bytes(),
            record_bytes: self.usage.bytes(),
            ..state.storage.clone()
        }
    }

    pub(crate) fn update_storage(&self, update: impl FnOnce(&mut StorageHealth)) {
        update(&mut self.state().storage);
    }

    /// Returns the free space above the floor of another member, or of this one for `None`. A
    /// member that reports nothing counts as having any room.
    pub(crate) fn disk_room(&self, peer: Option<RaftId>) -> u64 {
        let state = self.state();
        let reported = |id| {
            Some(
                state
                    .peers
                    .get(&id)?
                    .report
                    .as_ref()?
                    .storage
                    .as_ref()?
                    .room_bytes(),
            )
        };
        match peer {
            Some(id) => reported(id).unwrap_or(u64::MAX),
            None => self.storage(&state).room_bytes(),
        }
    }

    pub(crate) fn report(&self) -> HealthReport {
        let state = self.state();
        HealthReport {
            clock: self.clock.read(),
            is_leader: state.is_leader,
            applied: *self.applied.borrow(),
            sync_ms: millis(self.store.sync_time()),
            gets_echoes: state.gets_echoes,
            impairment: state.impairment,
            request_error: state.failures.iter().flatten().find_map(Failures::reported),
            host: state.host.clone(),
            quorum_round_trip: state.quorum_round_trip,
            storage: Some(Box::new(self.storage(&state))),
        }
    }

    /// This member's health, for operators.
    pub(crate) fn own(&self) -> MemberHealth {
        self.report().for_operators(None)
    }

    /// Another member's health, for operators. `None` if it does not respond.
    pub(crate) fn of_peer(&self, id: RaftId) -> Option<MemberHealth> {
        let state = self.state();
        let peer = state.peers.get(&id)?;
        Some(peer.report.clone()?.for_operators(peer.round_trip()))
    }

    /// Why the health requests to another member fail, if they have failed for a while.
    pub(crate) fn connection_error(&self, id: RaftId) -> Option<Box<str>> {
        self.state().peers.get(&id)?.failures.as_ref()?.reported()
    }
}

impl HealthReport {
    fn for_operators(self, round_trip: Option<Duration>) -> MemberHealth {
        MemberHealth {
            applied: LogIndex(self.applied),
            sync_ms: self.sync_ms,
            round_trip_ms: round_trip.map(millis),
            clock_offset_ms: self.clock.offset_ms(),
            impairment: self.impairment,
            request_error: self.request_error,
            host: self.host.map(|facts| *facts),
            storage: self.storage.map(|storage| *storage),
        }
    }
}
