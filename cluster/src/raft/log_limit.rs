//! Purges the Raft log. openraft would count only entries, and ignore snapshots that it is sending.
//!
//! Above a limit in bytes, the oldest entries are always purged. That is impossible while they are
//! not applied, or are being sent to a slow follower. So from twice the limit, new entries wait.

use super::core::Raft;
use super::log_store::LogStore;
use super::network::Peers;
use super::usage::Usage;
use crate::budget::SMALL_BYTES_MAX;
use crate::codec::peer::{Hello, HelloResponse, LeaderError, Purpose, Request, Response};
use crate::kv::BATCH_BYTES_MAX;
use crate::peer::server::{Caller, RequestHandler};
use crate::watch;
use baton_model::port::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The lowest limit: four entries of the largest size.
const LIMIT_MIN: usize = 4 << 20;

/// The highest limit: with the default options, the log of small proposals stays below it.
const LIMIT_MAX: usize = 256 << 20;

/// Pause between two purges, in which new entries are written. It allows 400 MiB/s.
const PAUSE: Duration = Duration::from_millis(10);

/// The most entries of one purge after a snapshot. They delay new entries by about 8 ms.
const PURGE_ENTRIES: u64 = 500;

/// The highest indexes up to which a purge was requested.
#[derive(Default)]
struct Requested {
    index: u64,
    as_leader: u64,
}

impl Requested {
    fn note(&mut self, index: u64, is_leader: bool) {
        self.index = self.index.max(index);
        if is_leader {
            self.as_leader = self.index;
        }
    }

    /// Returns the index to request for a purge up to `index`. A leader postpones the purge of
    /// entries that it is sending. After it has stepped down, only a higher index resumes that.
    fn effective(&self, index: u64, is_leader: bool) -> u64 {
        if is_leader {
            index
        } else {
            index.max(self.as_leader + 1)
        }
    }
}

#[derive(Clone)]
pub(crate) struct LogLimit {
    log: LogStore,
    limit: usize,
}

impl LogLimit {
    pub(crate) fn new(log: LogStore, quota_bytes: u64) -> Self {
        let limit = usize::try_from(quota_bytes / 8).unwrap_or(LIMIT_MAX);
        let limit = limit.clamp(LIMIT_MIN, LIMIT_MAX);
        Self { log, limit }
    }

    /// Returns the response to a request for which the log has no room. Its sender retries.
    pub(crate) fn refusal(&self, caller: Purpose, request: &Request) -> Option<Response> {
        let reason = || "the log is full, because a conductor or its disk is slow".to_owned();
        match request {
            Request::Propose(bytes) if !self.admits_proposal(bytes.0.len()) => {
                Some(Response::NotDone(LeaderError::Wait(reason())))
            }
            Request::Append(_) if caller != Purpose::Heartbeat && !self.admits_append() => {
                Some(Response::Failed(reason()))
            }
            _ => None,
        }
    }

    /// Whether the leader may add an entry of this size now. Small entries have more room.
    fn admits_proposal(&self, bytes: usize) -> bool {
        if bytes <= SMALL_BYTES_MAX {
            self.log.bytes() < 3 * self.limit
        } else {
            self.log.bytes() < 2 * self.limit && !self.log.waits_for_disk()
        }
    }

    /// Whether a follower may accept entries now. Uncommitted entries do not count, because it can
    /// take further entries to commit them.
    fn admits_append(&self) -> bool {
        self.log.bytes() < 3 * self.limit || self.log.committed_bytes() < 3 * self.limit
    }

    /// Takes snapshots and purges the log as needed, until Raft stops. `keep` entries stay before
    /// the last snapshot.
    pub(crate) async fn compact(
        self,
        raft: Raft,
        peers: Peers,
        keep: u64,
        usage: Arc<Usage>,
        mut applied: watch::Receiver<u64>,
    ) {
        let mut requested = Requested::default();
        loop {
            let (is_leader, [snapshot, purged]) = {
                let metrics = raft.metrics();
                let metrics = metrics.borrow();
                let ids = [metrics.snapshot, metrics.purged];
                (
                    metrics.state.is_leader(),
                    ids.map(|id| id.map_or(0, |id| id.index)),
                )
            };
            requested.note(purged, is_leader);
            let covered = snapshot
                .saturating_sub(keep)
                .min(requested.index + PURGE_ENTRIES);
            let covered = (covered > requested.index && !peers.needs_log()).then_some(covered);
            let oldest = (self.log.bytes() > self.limit)
                .then(|| self.log.index_at(BATCH_BYTES_MAX.min(self.limit / 2)))
                .map(|index| requested.effective(index, is_leader).min(*applied.borrow()));
            let triggered = if usage.changed.load(Relaxed) > self.limit || oldest > Some(snapshot) {
                raft.trigger().snapshot().await
            } else if let Some(index) = covered.or(oldest) {
                requested.note(index, is_leader);
                raft.trigger().purge_log(index).await
            } else if applied.changed().await.is_ok() {
                continue;
            } else {
                return;
            };
            if triggered.is_err() {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Passes on the requests of other conductors for which the log has room.
pub(crate) struct LimitedHandler(pub(crate) LogLimit, pub(crate) Arc<dyn RequestHandler>);

impl RequestHandler for LimitedHandler {
    fn greet<'a>(&'a self, hello: &'a Hello) -> BoxFuture<'a, HelloResponse> {
        self.1.greet(hello)
    }

    fn handle(&self, caller: Caller, request: Request) -> BoxFuture<'_, Response> {
        match self.0.refusal(caller.purpose, &request) {
            Some(response) => Box::pin(std::future::ready(response)),
            None => self.1.handle(caller, request),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_leader_requests_one_entry_more_than_it_has_postponed() {
        let mut requested = Requested::default();
        requested.note(700, true);
        assert_eq!(requested.effective(20, true), 20);
        assert_eq!(requested.effective(20, false), 701);
        requested.note(701, false);
        assert_eq!(requested.effective(20, false), 701);
        assert_eq!(requested.effective(900, false), 900);
    }
}
