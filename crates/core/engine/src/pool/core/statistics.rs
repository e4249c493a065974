//! The statistics of the sync pool (the scheduler of BMC calls), for operators.

use super::super::stats::{BLOCKED_LOGINS_MAX, BlockedLogin, PoolStats, SLOWEST_MAX, SlowBmc};
use super::SyncPool;
use baton_model::env::Mono;
use std::time::Duration;

impl<T> SyncPool<T> {
    /// Returns the statistics. The function iterates over all BMCs, which takes about 10 ms for
    /// 100,000 BMCs. So use it for operators and metrics, not for scheduling decisions.
    #[must_use]
    pub fn stats(&self, now: Mono) -> PoolStats {
        let mut stats = PoolStats {
            limit: self.concurrency.limit(),
            in_flight: self.in_flight[0],
            suspects_in_flight: self.suspects_in_flight(),
            waiting: self.waiting,
            bmcs: self.bmcs.len(),
            silent: 0,
            breakers_open: 0,
            blocked_logins_total: 0,
            blocked_logins: Vec::new(),
            slowest: Vec::with_capacity(SLOWEST_MAX + 1),
            counters: self.counters.clone(),
        };
        for (key, state) in &self.bmcs {
            if state.is_suspect() {
                stats.silent += 1;
                stats.breakers_open += usize::from(state.is_open(&self.settings));
            } else if let Some(refusal) = state.refusals.newest() {
                stats.blocked_logins_total += 1;
                if stats.blocked_logins.len() < BLOCKED_LOGINS_MAX {
                    stats.blocked_logins.push(BlockedLogin {
                        bmc: *key,
                        node: refusal.node,
                        since: now.since(refusal.since),
                        retry_in: refusal.until.since(now),
                        error: refusal.error.to_string().into(),
                    });
                }
            }
            let slow = SlowBmc {
                bmc: *key,
                node: state.node,
                rtt: Duration::from_micros(u64::from(state.srtt_us())),
            };
            insert_slow(&mut stats.slowest, slow);
        }
        stats
    }
}

fn insert_slow(slowest: &mut Vec<SlowBmc>, slow: SlowBmc) {
    let least = slowest.last().map_or(Duration::ZERO, |row| row.rtt);
    if slow.rtt.is_zero() || (slowest.len() >= SLOWEST_MAX && slow.rtt <= least) {
        return;
    }
    let at = slowest.partition_point(|row| row.rtt >= slow.rtt);
    slowest.insert(at, slow);
    slowest.truncate(SLOWEST_MAX);
}
