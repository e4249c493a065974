//! Decides whether this member is impaired. No I/O.
//!
//! Each rule compares the member with the others, so a cause that slows all of them equally impairs
//! none.

use baton_model::port::cluster::Impairment;
use std::time::Duration;

/// What a member sees at one check.
#[derive(Clone, Debug)]
pub(super) struct Observation {
    pub(super) own: MemberState,
    pub(super) last_log: u64,
    /// The round trip from which this member should give up its nodes, if it should at all.
    pub(super) round_trip_max: Option<Duration>,
    /// The number of voters in the membership.
    pub(super) voters: usize,
    /// The other voters that respond.
    pub(super) peers: Vec<MemberState>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct MemberState {
    pub(super) is_leader: bool,
    pub(super) applied: u64,
    pub(super) sync_time: Duration,
    /// Whether it has sent this member a request since the last check.
    pub(super) has_called: bool,
    /// Whether it has sent a large message of this member back since the last check.
    pub(super) has_echoed: bool,
    /// Whether any voter sends its large messages back.
    pub(super) gets_echoes: bool,
    /// The last round trip from this member to it.
    pub(super) round_trip: Option<Duration>,
    /// Its own [`Observation::quorum_round_trip`].
    pub(super) quorum_round_trip: Option<Duration>,
}

impl Observation {
    const fn majority(&self) -> usize {
        self.voters / 2 + 1
    }

    /// Whether the others could elect a leader without this member. A voter has to store its vote
    /// within `vote_timeout`.
    pub(super) fn others_can_elect(&self, vote_timeout: Duration) -> bool {
        let able = self
            .peers
            .iter()
            .filter(|peer| peer.sync_time < vote_timeout);
        able.count() >= self.majority()
    }

    /// The highest index that a majority of the voters has applied, without this member.
    fn applied_elsewhere(&self) -> u64 {
        let mut all = Vec::from_iter(self.peers.iter().map(|peer| peer.applied));
        all.sort_unstable();
        all.into_iter().nth_back(self.majority() - 1).unwrap_or(0)
    }

    /// The median of the other voters' sync times.
    fn sync_time_elsewhere(&self) -> Option<Duration> {
        let mut all = Vec::from_iter(self.peers.iter().map(|peer| peer.sync_time));
        all.sort_unstable();
        all.get(all.len() / 2).copied()
    }

    /// The time in which this member, as a voter, hears back from a majority.
    pub(super) fn quorum_round_trip(&self) -> Option<Duration> {
        let others = self.peers.iter().filter_map(|peer| peer.round_trip);
        let mut all = Vec::from_iter(others.chain([Duration::ZERO]));
        all.sort_unstable();
        all.get(self.majority() - 1).copied()
    }

    /// Whether the renewals of this member are too slow, and twice as fast without it.
    fn is_slow(&self) -> bool {
        let leader = self.peers.iter().find(|peer| peer.is_leader);
        let own = leader.map_or_else(|| self.quorum_round_trip(), |leader| leader.round_trip);
        let Some((own, max)) = own.zip(self.round_trip_max) else {
            return false;
        };
        let is_fast =
            |peer: &&MemberState| peer.quorum_round_trip.is_some_and(|time| time * 2 < own);
        own >= max
            && leader.is_none_or(|leader| is_fast(&leader))
            && self.peers.iter().filter(is_fast).count() >= self.majority()
    }

    fn is_unreachable(&self) -> bool {
        let mut silent = self.peers.iter().filter(|peer| !peer.has_called);
        silent.clone().count() >= self.majority() || silent.any(|peer| peer.is_leader)
    }

    fn loses_large_packets(&self) -> bool {
        let others_do_not = |peer: &&MemberState| peer.gets_echoes && !peer.has_echoed;
        self.peers.iter().filter(others_do_not).count() >= self.majority()
    }
}

/// For how long each symptom has lasted. It adds up the intervals between checks instead of reading
/// a clock, so that a pause of the process is no symptom.
#[derive(Default)]
pub(super) struct Diagnosis {
    /// The own sync time, without the part that a pause may have added.
    sync_time: Duration,
    unreachable_for: Duration,
    slow_for: Duration,
    losing_large_packets_for: Duration,
    /// An index that the others have applied, and for how long this member has not.
    lag: (u64, Duration),
    /// The leader's applied index, and for how long later entries have waited.
    stall: (u64, Duration),
}

impl Diagnosis {
    /// Adds an observation that was made `interval` after the last one. Symptoms count from
    /// `timeout`.
    pub(super) fn update(
        &mut self,
        seen: &Observation,
        interval: Duration,
        timeout: Duration,
    ) -> Option<Impairment> {
        let own = seen.own;
        let extend = |lasted: &mut Duration, is_seen| {
            *lasted = if is_seen {
                *lasted + interval
            } else {
                Duration::ZERO
            };
        };
        // Twice the interval, because checks can be late.
        self.sync_time = own.sync_time.min(self.sync_time + 2 * interval);
        extend(&mut self.slow_for, seen.is_slow());
        extend(&mut self.unreachable_for, seen.is_unreachable());
        extend(
            &mut self.losing_large_packets_for,
            seen.loses_large_packets(),
        );
        self.lag = match self.lag {
            (target, waited) if own.applied < target => (target, waited + interval),
            _ => (seen.applied_elsewhere(), Duration::ZERO),
        };
        let could_commit = own.is_leader && seen.peers.len() >= seen.majority();
        self.stall = match self.stall {
            (index, waited) if could_commit && own.applied == index && index < seen.last_log => {
                (index, waited + interval)
            }
            _ => (own.applied, Duration::ZERO),
        };
        // An entry can wait for the sync in progress, for a vote and for a purge of the log, and
        // then for its own.
        let disk_timeout = timeout + 4 * seen.sync_time_elsewhere()?;
        if self.sync_time >= disk_timeout {
            Some(Impairment::DiskHangs)
        } else if self.unreachable_for >= timeout {
            Some(Impairment::Unreachable)
        } else if self.losing_large_packets_for >= timeout {
            Some(Impairment::LosesLargePackets)
        } else if self.slow_for >= timeout {
            Some(Impairment::Slow)
        } else if self.lag.1 >= disk_timeout {
            Some(Impairment::Lagging)
        } else if self.stall.1 >= disk_timeout {
            Some(Impairment::CannotCommit)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns the result after each of ten checks of a follower among three voters. `change` gets
    /// the number of the check, and a healthy observation in which each check applies ten entries.
    fn results(change: impl Fn(u32, &mut Observation)) -> Vec<Option<Impairment>> {
        let mut diagnosis = Diagnosis::default();
        let check = |number: u32| {
            let own = MemberState {
                is_leader: false,
                applied: u64::from(number) * 10,
                sync_time: Duration::ZERO,
                has_called: true,
                has_echoed: true,
                gets_echoes: true,
                round_trip: None,
                quorum_round_trip: None,
            };
            let mut seen = Observation {
                own,
                last_log: own.applied + 1,
                voters: 3,
                round_trip_max: Some(SECOND),
                peers: vec![own; 2],
            };
            seen.peers[0].is_leader = true;
            change(number, &mut seen);
            diagnosis.update(&seen, SECOND, 3 * SECOND)
        };
        (1..=10).map(check).collect()
    }

    /// The number of the first check that finds an impairment, and the impairment.
    fn first(change: impl Fn(u32, &mut Observation)) -> Option<(u32, Impairment)> {
        let mut all = (1..).zip(results(change));
        all.find_map(|(number, result)| Some((number, result?)))
    }

    fn lead(seen: &mut Observation) {
        (seen.own.is_leader, seen.peers[0].is_leader) = (true, false);
    }

    fn stall(seen: &mut Observation) {
        seen.own.applied = 0;
        seen.peers.iter_mut().for_each(|peer| peer.applied = 0);
    }

    #[test]
    fn a_member_that_keeps_up_is_not_impaired() {
        assert_eq!(first(|_, _| {}), None);
        assert_eq!(first(|_, seen| seen.own.applied -= 10), None);
        assert_eq!(first(|_, seen| lead(seen)), None);
    }

    #[test]
    fn a_pause_during_a_sync_is_no_hung_disk() {
        let paused = |number, seen: &mut Observation| {
            seen.own.sync_time = u32::from(number == 4) * 5 * SECOND;
        };
        assert_eq!(first(paused), None);
    }

    #[test]
    fn a_disk_hangs_only_if_the_others_do_not() {
        let found = first(|number, seen| seen.own.sync_time = number * SECOND);
        assert_eq!(found, Some((3, Impairment::DiskHangs)));
        let all = |number, seen: &mut Observation| {
            lead(seen);
            stall(seen);
            for member in seen.peers.iter_mut().chain([&mut seen.own]) {
                member.sync_time = number * SECOND;
            }
        };
        assert_eq!(first(all), None);
        let alone = |number, seen: &mut Observation| {
            (seen.voters, seen.own.sync_time) = (1, number * SECOND);
            seen.peers.clear();
        };
        assert_eq!(first(alone), None);
    }

    #[test]
    fn a_member_is_slow_only_if_the_others_are_fast_and_can_replace_it() {
        let is_slow = |others: Duration, change: fn(&mut Observation)| {
            let found = first(move |_, seen| {
                for peer in &mut seen.peers {
                    (peer.round_trip, peer.quorum_round_trip) = (Some(SECOND), Some(others));
                }
                change(seen);
            });
            found == Some((3, Impairment::Slow))
        };
        assert!(is_slow(Duration::ZERO, |_| {}) && is_slow(Duration::ZERO, lead));
        assert!(!is_slow(SECOND, |_| {}) && !is_slow(SECOND, lead));
        assert!(!is_slow(Duration::ZERO, |seen| seen.round_trip_max = None));
        assert!(!is_slow(Duration::ZERO, |seen| seen.peers[0]
            .quorum_round_trip =
            Some(SECOND)));
    }

    #[test]
    fn only_a_minority_can_lag() {
        let found = first(|_, seen| seen.own.applied = 0);
        assert_eq!(found, Some((4, Impairment::Lagging)));
        let slow = first(|number, seen| seen.own.applied = number.into());
        assert_eq!(slow, Some((4, Impairment::Lagging)));
        let both = |_, seen: &mut Observation| (seen.own.applied, seen.peers[1].applied) = (0, 0);
        assert_eq!(first(both), None);
    }

    #[test]
    fn a_member_must_be_reachable_for_the_leader_and_a_majority() {
        let found = results(|number, seen| seen.peers[0].has_called = number > 4);
        let unreachable = Some(Impairment::Unreachable);
        assert_eq!(found[..5], [None, None, unreachable, unreachable, None]);
        assert_eq!(first(|_, seen| seen.peers[1].has_called = false), None);
        let leader = |_, seen: &mut Observation| {
            lead(seen);
            (seen.peers[0].has_called, seen.peers[1].has_called) = (false, false);
        };
        assert_eq!(first(leader), Some((3, Impairment::Unreachable)));
    }

    #[test]
    fn large_packets_must_pass_to_a_majority_if_they_pass_between_the_others() {
        let lost = |peers: usize, others_get_echoes: bool| {
            first(move |_, seen| {
                lead(seen);
                for peer in &mut seen.peers[..peers] {
                    (peer.has_echoed, peer.gets_echoes) = (false, others_get_echoes);
                }
            })
        };
        assert_eq!(lost(2, true), Some((3, Impairment::LosesLargePackets)));
        assert_eq!(lost(1, true), None);
        assert_eq!(lost(2, false), None);
    }

    #[test]
    fn a_leader_that_commits_nothing_is_impaired_if_others_can_replace_it() {
        let stalled = |peers: usize| {
            first(move |_, seen| {
                lead(seen);
                stall(seen);
                seen.peers.truncate(peers);
            })
        };
        assert_eq!(stalled(2), Some((3, Impairment::CannotCommit)));
        assert_eq!(stalled(1), None);
    }
}
