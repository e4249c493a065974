//! Retransmission timeouts: a round-trip estimate per BMC with exponential backoff, after RFC 6298
//! §2.

use std::time::Duration;

/// Timeout for a BMC without a round-trip estimate. Most BMCs respond within a few milliseconds.
pub(super) const FIRST: Duration = Duration::from_millis(600);
/// Minimum timeout. Even a BMC that usually responds in 1 ms can stall briefly, as it has one small
/// processor.
const MIN: Duration = Duration::from_millis(250);
/// Maximum timeout after backoff, so that a request is still sent several times in a call that
/// lasts only a few seconds.
const MAX: Duration = Duration::from_secs(2);
/// Maximum timeout for a BMC whose measured round trip is longer than [`MAX`]. Such a BMC needs
/// longer timeouts: some BMCs process every retransmission in turn, and would never catch up if
/// copies arrived faster than they are answered. The limit is 10 s because no call lasts much
/// longer.
const SLOWEST: Duration = Duration::from_secs(10);
/// Maximum number of times that a timeout is doubled. Four doublings take even the shortest timeout
/// (`MIN`) past [`MAX`].
const DOUBLINGS_MAX: u32 = 4;

/// Minimum timeout for a key exchange message. OpenBMC checks the password before it responds,
/// which takes 200 ms, and more than a second under load (openbmc-test-automation issue 2111).
pub(super) const EXCHANGE_MIN: Duration = Duration::from_secs(2);
/// The key exchange timeout doubles after this many unanswered logins, and not after each one. An
/// unanswered login is more likely caused by packet loss than by a fast BMC that has suddenly
/// become slow.
const LOGINS_PER_DOUBLING: u32 = 2;
/// Replaces `EXCHANGE_MIN` for RAKP 3 at a BMC that has had a session: it has checked the password,
/// and RAKP 2 has just shown its load. A call then has time for more logins if packets are lost.
const PROOF_MIN: Duration = Duration::from_secs(1);
/// After this many logins, the BMC is more likely slow, and RAKP 3 gets as long as RAKP 1.
const QUICK_PROOFS_MAX: u32 = 3;

/// Smoothed round-trip time and its variation.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Timing {
    estimate: Option<(Duration, Duration)>,
}

impl Timing {
    /// Records a round trip, measured from the first send of the message. If a packet was lost and
    /// retransmitted, the sample is too long, but later samples correct the estimate. RFC 6298 §3
    /// ignores the samples of retransmitted messages. That is not done here, because every message
    /// to a slow BMC is retransmitted, so baton would never learn that the BMC is slow.
    pub(super) fn observe(&mut self, round_trip: Duration) {
        self.estimate = Some(match self.estimate {
            None => (round_trip, round_trip / 2),
            Some((smoothed, variation)) => {
                let error = smoothed.abs_diff(round_trip);
                (
                    smoothed * 7 / 8 + round_trip / 8,
                    variation * 3 / 4 + error / 4,
                )
            }
        });
    }

    /// Returns the time after which a response is overdue, or `None` if there is no estimate yet.
    fn overdue(&self) -> Option<Duration> {
        self.estimate
            .map(|(smoothed, variation)| smoothed + variation * 4)
    }

    /// How long to wait after the `sent`-th send of one message (counted from 1).
    pub(super) fn wait(&self, sent: u32) -> Duration {
        let first = self
            .overdue()
            .map_or(FIRST, |overdue| overdue.clamp(MIN, SLOWEST));
        let doublings = sent.saturating_sub(1).min(DOUBLINGS_MAX);
        first.saturating_mul(1 << doublings).min(first.max(MAX))
    }

    /// Returns the timeout for a key exchange (RAKP) message. `begun` is the number of consecutive
    /// logins begun so far, including the current one.
    pub(super) fn exchange_wait(&self, begun: u32) -> Duration {
        let first = self.overdue().unwrap_or_default();
        let doublings = begun.saturating_sub(1) / LOGINS_PER_DOUBLING;
        first
            .max(EXCHANGE_MIN)
            .saturating_mul(1 << doublings.min(DOUBLINGS_MAX))
            .min(SLOWEST)
    }

    /// Like `exchange_wait`, for RAKP 3 at a BMC that has had a session.
    pub(super) fn proof_wait(&self, begun: u32) -> Duration {
        match self.overdue() {
            Some(overdue) if overdue < PROOF_MIN && begun <= QUICK_PROOFS_MAX => PROOF_MIN,
            _ => self.exchange_wait(begun),
        }
    }

    /// The smoothed round trip, once one is known.
    pub(super) fn smoothed(&self) -> Option<Duration> {
        self.estimate.map(|(smoothed, _)| smoothed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(round_trip: Duration) -> Timing {
        let mut timing = Timing::default();
        for _ in 0..50 {
            timing.observe(round_trip);
        }
        timing
    }

    #[test]
    fn waits_grow_and_end() {
        let timing = Timing::default();
        assert_eq!(timing.wait(1), FIRST);
        assert_eq!(timing.wait(2), FIRST * 2);
        assert_eq!(timing.wait(9), MAX);
        let quick = after(Duration::from_millis(2));
        assert_eq!((quick.wait(1), quick.wait(9)), (MIN, MAX));
        let slow = after(Duration::from_secs(3));
        assert!(slow.wait(1) >= Duration::from_secs(3));
        assert_eq!(slow.wait(9), slow.wait(1), "it is not asked more often");
        assert_eq!(after(Duration::from_secs(99)).wait(1), SLOWEST);
    }

    #[test]
    fn a_login_waits_for_two_seconds_and_longer_only_for_slow_bmcs() {
        let quick = after(Duration::from_millis(2));
        for timing in [Timing::default(), quick] {
            let waits = [1, 2, 3, 4, 5].map(|begun| timing.exchange_wait(begun).as_secs());
            assert_eq!(waits, [2, 2, 4, 4, 8]);
        }
        let slow = after(Duration::from_secs(4));
        assert!(slow.exchange_wait(1) >= Duration::from_secs(4));
        assert_eq!(
            [1, 3, 4].map(|begun| quick.proof_wait(begun).as_secs()),
            [1, 1, 4]
        );
        assert_eq!(slow.proof_wait(1), slow.exchange_wait(1));
        assert_eq!(slow.exchange_wait(20), SLOWEST);
    }
}
