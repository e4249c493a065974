//! The *cluster time*: the median of the members' wall clocks. Everything that a conductor stores
//! or compares with a stored time uses it, so one wrong clock is outvoted (ADR 51).

use crate::codec::peer::ClockReading;
use crate::raft::types::RaftId;
use baton_model::env::{Clock, Mono};
use baton_model::ids::WallMs;
use baton_model::port::cluster::CLOCK_TOLERANCE_MS;
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

impl ClockReading {
    /// How far the host's clock is ahead of the cluster time.
    pub(crate) fn offset_ms(self) -> i64 {
        let offset = self.host.0.checked_signed_diff(self.cluster.0);
        offset.unwrap_or(i64::MAX)
    }
}

/// A [`Clock`] whose wall time is the cluster time.
pub(crate) struct ClusterClock {
    host: Arc<dyn Clock>,
    /// The last reading of each other member, and when it was taken. It advances with this host's
    /// monotonic clock. So it counts while that member is down, and if this host's wall clock
    /// jumps, the cluster time is not wrong even until the next reading.
    peers: RwLock<BTreeMap<RaftId, (ClockReading, Mono)>>,
}

impl ClusterClock {
    pub(crate) fn new(host: Arc<dyn Clock>) -> Self {
        let peers = RwLock::default();
        Self { host, peers }
    }

    pub(super) fn record(&self, id: RaftId, reading: ClockReading, at: Mono) {
        let mut peers = self.peers.write().unwrap_or_else(PoisonError::into_inner);
        peers.insert(id, (reading, at));
    }

    pub(super) fn retain(&self, is_member: impl Fn(&RaftId) -> bool) {
        let mut peers = self.peers.write().unwrap_or_else(PoisonError::into_inner);
        peers.retain(|id, _| is_member(id));
    }

    pub(super) fn read(&self) -> ClockReading {
        let [earlier, _] = self.medians();
        earlier
    }

    /// Returns the lower and the upper median. They differ if no member can break a tie. The
    /// lower one is the cluster time, because it lets nothing that is stored expire early.
    fn medians(&self) -> [ClockReading; 2] {
        let (host, now) = (self.host.wall(), self.host.now());
        let peers = self.peers.read().unwrap_or_else(PoisonError::into_inner);
        let advanced = |time: WallMs, at: Mono| time.0.saturating_add(now.0.saturating_sub(at.0));
        let others = peers.values().map(|(one, at)| advanced(one.host, *at));
        let mut times = Vec::from_iter(others.chain([host.0]));
        let clocks = times.len() as u64;
        // With an even number, a member that knows more clocks breaks the tie.
        if clocks.is_multiple_of(2) {
            let best = peers.values().max_by_key(|(one, _)| one.clocks);
            let best = best.filter(|(one, _)| one.clocks > clocks);
            times.extend(best.map(|(one, at)| advanced(one.cluster, *at)));
        }
        times.sort_unstable();
        [times[(times.len() - 1) / 2], times[times.len() / 2]].map(|median| {
            let is_right = median.abs_diff(host.0) <= CLOCK_TOLERANCE_MS;
            ClockReading {
                host,
                cluster: if is_right { host } else { WallMs(median) },
                clocks,
            }
        })
    }
}

impl Clock for ClusterClock {
    fn now(&self) -> Mono {
        self.host.now()
    }

    fn wall(&self) -> WallMs {
        self.read().cluster
    }

    fn latest_wall(&self) -> WallMs {
        let [_, later] = self.medians();
        later.cluster
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RIGHT: u64 = 1_000_000_000;
    const HOUR: u64 = 3_600_000;

    /// A host whose monotonic clock is at one minute.
    struct Host(u64);

    impl Clock for Host {
        fn now(&self) -> Mono {
            Mono(60_000)
        }
        fn wall(&self) -> WallMs {
            WallMs(self.0)
        }
    }

    /// Returns the cluster time of a host that has read `peers` a minute ago. Each of them knew
    /// `clocks` clocks, and the right time.
    fn time(own: u64, peers: &[u64], clocks: u64) -> u64 {
        clock(own, peers, clocks).wall().0
    }

    fn clock(own: u64, peers: &[u64], clocks: u64) -> ClusterClock {
        let clock = ClusterClock::new(Arc::new(Host(own)));
        for (id, peer) in (1..).zip(peers) {
            let reading = ClockReading {
                host: WallMs(peer - 60_000),
                cluster: WallMs(RIGHT - 60_000),
                clocks,
            };
            clock.record(id, reading, Mono(0));
        }
        clock
    }

    #[test]
    fn a_protection_counts_from_the_later_of_two_clocks() {
        assert_eq!(clock(RIGHT - HOUR, &[RIGHT], 2).latest_wall().0, RIGHT);
        assert_eq!(clock(RIGHT, &[RIGHT - HOUR], 2).latest_wall().0, RIGHT);
        assert_eq!(clock(RIGHT + HOUR, &[RIGHT; 2], 3).latest_wall().0, RIGHT);
    }

    #[test]
    fn one_wrong_clock_is_outvoted() {
        for wrong in [RIGHT + HOUR, RIGHT - HOUR] {
            assert_eq!(time(wrong, &[RIGHT, RIGHT], 3), RIGHT);
            assert_eq!(time(RIGHT, &[wrong, RIGHT], 3), RIGHT);
            assert_eq!(time(wrong, &[RIGHT; 3], 4), RIGHT);
            // After a restart, while the third member is down.
            assert_eq!(time(wrong, &[RIGHT], 3), RIGHT);
            assert_eq!(time(RIGHT, &[wrong], 3), RIGHT);
        }
    }

    #[test]
    fn two_members_agree_on_the_earlier_time() {
        assert_eq!(time(RIGHT + HOUR, &[RIGHT], 2), RIGHT);
        assert_eq!(time(RIGHT, &[RIGHT + HOUR], 2), RIGHT);
    }

    #[test]
    fn a_clock_within_the_tolerance_is_used_as_it_is() {
        assert_eq!(time(RIGHT + 300, &[RIGHT, RIGHT], 3), RIGHT + 300);
        assert_eq!(time(RIGHT, &[], 0), RIGHT);
    }
}
