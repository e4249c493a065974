//! Adapts the limit of concurrent BMC calls to what the management network can carry. The limit
//! grows while throughput rises, and is cut by a fraction on timeouts or growing round-trip times.
//!
//! Measurements are collected and judged in time *windows*. *Loss* is the share of calls that time
//! out. *Inflation* is the ratio of a call's round-trip time to the shortest one of its BMC. A
//! *slot* is the room for one call under the limit.
//!
//! Timeouts alone are a bad signal: a rack without power times out at any load, and lowering the
//! limit for that rack would slow down calls to all healthy BMCs. So each decrease is a *trial*. If
//! the lower limit also lowers throughput, our load did not cause the timeouts. Then the limit is
//! restored, and the observed loss is tolerated for a while.
//!
//! Increases are checked too. A *milestone* is the last limit at which throughput was seen to rise.
//! When the limit has grown a quarter beyond the milestone, throughput must have risen again. If it
//! has not, throughput has reached a *plateau*, and the limit returns to the milestone.
//!
//! Throughput is calculated as the response rate of one occupied slot times the limit (Little's
//! law). Counting responses per second of wall time would not work. Power sync sends its reads in a
//! few bursts and is then idle, so that count would only measure how many reads are requested. That
//! number is the same at any limit, so every decrease would look harmless, and the limit would only
//! ever go down.
//!
//! A call to a slow BMC occupies its slot for long, and causes no more load than a quick one. A
//! takeover cannot wait for several windows of such calls. So until an overload is seen, the limit
//! *ramps* up at once, in proportion to the round-trip time without load.
//!
//! Invariant: `limit_min <= limit <= limit_max`, and a limit that is not reached is never raised.

use baton_model::duration::millis;
use baton_model::env::Mono;
use baton_model::settings::PoolSettings;
use std::time::Duration;

/// All round-trip times up to this value count as equal. The value is not lower, because a few
/// milliseconds of queueing in the network do no harm, and avoiding them would need a limit so low
/// that each burst of reads is split into many. It is not higher, because a small network switch
/// would then drop datagrams before the growing round-trip times revealed its queue.
pub(super) const QUICK: Duration = Duration::from_millis(5);
/// The minimum time that a call counts as occupying a slot. Shorter times mostly reflect this
/// process and the resolution of its clock, not the network.
const SLOT_TIME_MIN: Duration = Duration::from_millis(10);
/// Shortest window over which throughput is judged: two hundred round trips of 2.5 ms.
const WINDOW_MIN: Duration = Duration::from_millis(500);
/// A window with fewer outcomes (responses and timeouts) than this is extended. The relative noise
/// of a rate that is measured from N outcomes is 1/√N, so 100 outcomes give 10 %.
const WINDOW_OUTCOMES: u64 = 100;
/// After a change of the limit, the next window begins when the calls from before the change have
/// returned. The wait for those calls is about one round trip, and at most this long.
const SETTLE_MAX: Duration = Duration::from_secs(1);
/// The longest window. It ensures that the limit is adapted even if too few calls end to reach
/// `WINDOW_OUTCOMES`.
const WINDOW_MAX: Duration = Duration::from_secs(2);
/// A window of maximum length with fewer outcomes than this is ignored.
const OUTCOMES_MIN: u64 = 8;
/// Loss above this value is a sign of overload. Ordinary packet loss stays far below it, because a
/// call times out only after several retransmissions: on a network that loses 5 % of its packets,
/// fewer than 1 in 10,000 calls time out.
const LOSS_PERMILLE: u64 = 20;
/// The minimum number of timeouts in a window to count as loss.
const SILENCES_MIN: u64 = 3;
/// Loss above this value halves the limit.
const HEAVY_LOSS_PERMILLE: u64 = 200;
/// Inflation above this value is a sign of overload. When round trips take twice as long as on an
/// idle network, half of the calls in flight are waiting in queues.
const INFLATION_PERMILLE: u64 = 2000;
/// The limit still grows at an inflation up to this value.
const GROW_INFLATION_PERMILLE: u64 = 1500;
/// The cap on the inflation of a single call, so that one hanging call does not dominate the mean.
const SAMPLE_PERMILLE_MAX: u64 = 8000;
/// After an increase has brought too little throughput (a plateau), the limit is not raised for
/// this long.
const PLATEAU_REST: Duration = Duration::from_secs(5);
/// The limit can be lowered while no job is waiting for a slot. Such a limit was not measured under
/// load, so it might be too low. It is distrusted after no job has had to wait for this long. When
/// jobs then have to wait again, as in a takeover, the limit grows quickly (slow start).
const STALE_AFTER: Duration = Duration::from_secs(30);
/// If a trial shows that our load does not cause the loss, the loss is tolerated for this long. The
/// time doubles after each further trial with that result, up to `TOLERATE_MAX`.
const TOLERATE_MIN: Duration = Duration::from_secs(30);
/// The longest time for which loss that is not caused by our load is tolerated before the next
/// trial. A trial runs one window of 500 ms at 70 % of the limit. Losing 30 % of 500 ms every 4
/// minutes costs about 0.1 % of throughput.
const TOLERATE_MAX: Duration = Duration::from_secs(240);

/// The ramp adds a quarter of the initial limit once in this time. By default that starts 1,280
/// calls a second, which is about what one core can log in with TLS.
const RAMP_STEP: Duration = Duration::from_millis(25);
/// The round-trip time that the initial limit suits. With twice that time, the ramp ends at twice
/// the limit.
const RAMP_BASE_RTT: Duration = Duration::from_millis(25);
/// The ramp ends at this multiple of the initial limit at the latest, because it has no feedback.
/// With 4, calls time out behind a simulated switch for 1,500 packets a second.
const RAMP_FACTOR_MAX: u64 = 3;

/// The adaptive concurrency limit. It searches for the knee, where more concurrency stops
/// increasing throughput.
#[derive(Clone, Debug)]
pub(super) struct AdaptiveLimit {
    limit: usize,
    initial: usize,
    min: usize,
    max: usize,
    /// Whether no overload was seen yet. The limit then grows by 50 % per window instead of 12.5 %.
    slow_start: bool,
    /// The limit at which the ramp ends.
    ramp_end: usize,
    /// The earliest time of the ramp's next step.
    next_ramp_step: Mono,
    window: Window,
    trial: Option<Trial>,
    /// The last limit at which throughput was seen to rise, and the throughput at that limit (0:
    /// not measured yet).
    milestone: (usize, u64),
    rest_until: Mono,
    /// When the limit last delayed a job.
    bound_at: Mono,
    /// Whether the limit was lowered while it delayed no job.
    doubtful: bool,
    /// When the limit was last lowered. Calls that started earlier reflect the previous load, and
    /// are ignored.
    lowered_at: Mono,
    tolerated: Tolerated,
    /// The inflation that is normal without overload. It is the lowest mean inflation that any
    /// window has had, and drifts up slowly.
    baseline_permille: u64,
    /// The number of calls in flight, and when that number was last recorded.
    flying: (usize, Mono),
}

#[derive(Clone, Copy, Debug, Default)]
struct Window {
    since: Mono,
    answers: u64,
    silences: u64,
    inflation_sum: u64,
    samples: u64,
    rtt_sum: u64,
    /// The round-trip times of the `samples`, without their inflation.
    best_rtt_sum: u64,
    bound: bool,
    peak: usize,
    /// The total time for which slots were occupied.
    taken_ms: u64,
}

impl Window {
    /// Returns the throughput, in responses per thousand seconds, if `limit` slots were always
    /// occupied.
    fn rate(&self, limit: usize) -> u64 {
        let limit = u64::try_from(limit).unwrap_or(u64::MAX);
        let least_ms = self.answers.saturating_mul(millis(SLOT_TIME_MIN));
        let answers = self.answers.saturating_mul(1_000_000);
        answers.saturating_mul(limit) / self.taken_ms.max(least_ms).max(1)
    }
}

#[derive(Clone, Copy, Debug)]
struct Trial {
    limit: usize,
    rate: u64,
    cut_permille: u64,
}

#[derive(Clone, Copy, Debug)]
struct Tolerated {
    until: Mono,
    loss_permille: u64,
    inflation_permille: u64,
    next: Duration,
}

impl AdaptiveLimit {
    pub(super) fn new(settings: &PoolSettings, now: Mono) -> Self {
        Self {
            limit: settings.limit_initial,
            initial: settings.limit_initial,
            min: settings.limit_min,
            max: settings.limit_max,
            slow_start: true,
            ramp_end: 0,
            next_ramp_step: now,
            window: Window {
                since: now,
                ..Window::default()
            },
            trial: None,
            milestone: (settings.limit_initial, 0),
            rest_until: now,
            bound_at: now,
            doubtful: false,
            lowered_at: now,
            tolerated: Tolerated {
                until: now,
                loss_permille: 0,
                inflation_permille: 0,
                next: TOLERATE_MIN,
            },
            baseline_permille: SAMPLE_PERMILLE_MAX,
            flying: (0, now),
        }
    }

    /// Applies new bounds, and clamps the current limit to them.
    pub(super) fn configure(&mut self, settings: &PoolSettings) {
        self.initial = settings.limit_initial;
        self.min = settings.limit_min;
        self.max = settings.limit_max;
        self.limit = self.limit.clamp(self.min, self.max);
        self.trial = None;
        self.milestone = (self.limit, 0);
    }

    /// Returns the number of calls that may be in flight.
    pub(super) const fn limit(&self) -> usize {
        self.limit
    }

    /// Records the response to a call that began at `started`. `inflation` is the ratio of its
    /// round-trip time to the BMC's best one, in thousandths, if known.
    pub(super) fn answered(&mut self, now: Mono, started: Mono, inflation: Option<u64>) {
        if now < self.window.since {
            return;
        }
        self.window.answers = self.window.answers.saturating_add(1);
        let rtt = millis(now.since(started));
        self.window.rtt_sum += rtt;
        if let Some(inflation) = inflation.filter(|_| started >= self.lowered_at) {
            self.window.samples = self.window.samples.saturating_add(1);
            self.window.best_rtt_sum += rtt * 1000 / inflation.max(1000);
            self.window.inflation_sum += inflation.clamp(1000, SAMPLE_PERMILLE_MAX);
        }
    }

    /// Records the timeout of a call to a previously responsive BMC. Calls that started before the
    /// last decrease of the limit are ignored. A timeout takes seconds, so the timeouts from one
    /// overload would otherwise fall into many windows, and lower the limit in each.
    pub(super) fn silent(&mut self, started: Mono) {
        if started >= self.lowered_at {
            self.window.silences = self.window.silences.saturating_add(1);
        }
    }

    /// Records that a job had to wait because of the limit.
    pub(super) const fn bound(&mut self) {
        self.window.bound = true;
    }

    /// Records the current number of calls in flight.
    pub(super) fn in_flight(&mut self, now: Mono, count: usize) {
        let (before, since) = self.flying;
        let span = millis(now.since(since.max(self.window.since)));
        let places = u64::try_from(before).unwrap_or(u64::MAX);
        self.window.taken_ms += span.saturating_mul(places);
        self.window.peak = self.window.peak.max(count);
        self.flying = (count, now);
    }

    /// Returns the time of the next step of the ramp, or the latest end of the window if the
    /// limit has delayed a job and a call has ended in it.
    pub(super) fn due(&self) -> Option<Mono> {
        let window = &self.window;
        let is_used = window.bound && window.answers + window.silences > 0;
        let end = is_used.then(|| window.since + WINDOW_MAX);
        end.into_iter().chain(self.ramp_due()).min()
    }

    /// Sets both ends of the next ramp from a window in which no job had to wait.
    fn prepare_ramp(&mut self, window: Window) {
        let Some(rtt) = window.best_rtt_sum.checked_div(window.samples) else {
            return;
        };
        let factor = (rtt / millis(RAMP_BASE_RTT)).min(RAMP_FACTOR_MAX);
        self.ramp_end = self.initial * usize::try_from(factor).unwrap_or(1);
        if self.slow_start && factor > 1 {
            self.limit = self.limit.min(self.initial.max(2 * window.peak));
        }
    }

    fn ramp_due(&self) -> Option<Mono> {
        let is_due =
            self.slow_start && self.window.bound && self.limit < self.ramp_end.min(self.max);
        is_due.then_some(self.next_ramp_step)
    }

    /// Continues the ramp, and judges the window if it is complete.
    pub(super) fn advance(&mut self, now: Mono) {
        if self.ramp_due().is_some_and(|at| at <= now) {
            self.limit = (self.limit + self.initial.div_ceil(4)).min(self.max);
            (self.milestone, self.next_ramp_step) = ((self.limit, 0), now + RAMP_STEP);
            self.window.bound = false;
        }
        let elapsed = now.since(self.window.since);
        let outcomes = self.window.answers + self.window.silences;
        let full = elapsed >= WINDOW_MIN && outcomes >= WINDOW_OUTCOMES;
        if !full && elapsed < WINDOW_MAX {
            return;
        }
        self.in_flight(now, self.flying.0);
        let window = std::mem::take(&mut self.window);
        self.window.since = now;
        if outcomes < OUTCOMES_MIN {
            if !window.bound {
                self.void_trial();
            }
            self.trial = None;
            return;
        }
        let limit = self.limit;
        self.judge(now, window);
        if self.limit != limit {
            let rtt = window.rtt_sum.checked_div(window.answers);
            self.window.since = now + Duration::from_millis(rtt.unwrap_or(0)).min(SETTLE_MAX);
        }
    }

    fn judge(&mut self, now: Mono, window: Window) {
        if window.answers == 0 {
            return self.blackout(now);
        }
        let rate = window.rate(self.limit);
        let loss = window.silences * 1000 / (window.answers + window.silences);
        let inflation = window
            .inflation_sum
            .checked_div(window.samples)
            .map_or(1000, |mean| self.over_baseline(mean));

        if window.bound {
            if self.doubtful && now.since(self.bound_at) >= STALE_AFTER {
                self.doubtful = false;
                self.slow_start = true;
                self.milestone = (self.limit, 0);
            }
            self.bound_at = now;
        } else {
            self.void_trial();
            self.prepare_ramp(window);
        }
        if let Some(trial) = self.trial.take() {
            // The relative drop in throughput is compared with the relative cut of the limit. If
            // the drop is more than 60 % of the cut (18 % for a cut of 30 %), the slots were doing
            // useful work, so our load was not the cause. Restore the limit.
            let bearable = 1000 - trial.cut_permille * 6 / 10;
            if rate < trial.rate * bearable / 1000 {
                self.limit = trial.limit;
                self.milestone = (self.limit, 0);
                self.tolerated.until = now + self.tolerated.next;
                self.tolerated.loss_permille = loss.max(LOSS_PERMILLE) * 3 / 2;
                self.tolerated.inflation_permille = inflation.max(INFLATION_PERMILLE) * 5 / 4;
                self.tolerated.next = (self.tolerated.next * 2).min(TOLERATE_MAX);
                return;
            }
            self.slow_start = false;
            self.milestone = (self.limit, rate);
        }

        let tolerant = now < self.tolerated.until;
        let (loss_max, inflation_max) = if tolerant {
            let tolerated = self.tolerated;
            (
                tolerated.loss_permille.max(LOSS_PERMILLE),
                tolerated.inflation_permille.max(INFLATION_PERMILLE),
            )
        } else {
            (LOSS_PERMILLE, INFLATION_PERMILLE)
        };
        let lossy = window.silences >= SILENCES_MIN && loss > loss_max;
        let slow = window.bound && inflation > inflation_max;
        if lossy || slow {
            let cut = match (lossy, loss > HEAVY_LOSS_PERMILLE) {
                (true, true) => 500,
                (true, false) => 300,
                (false, _) => 200,
            };
            self.cut(now, window, cut);
        } else if window.bound && (inflation <= GROW_INFLATION_PERMILLE || tolerant) {
            self.grow(now, rate);
        }
    }

    /// Handles a window without any response: lowers the limit to its initial value if it is
    /// higher, and starts again with slow start.
    fn blackout(&mut self, now: Mono) {
        self.limit = self.initial.min(self.limit);
        self.ramp_end = 0;
        self.slow_start = true;
        self.trial = None;
        self.milestone = (self.limit, 0);
        self.rest_until = now;
        self.tolerated.until = now;
    }

    /// Cancels a trial and restores the previous limit, because there were too few calls to test
    /// the lower limit.
    fn void_trial(&mut self) {
        if let Some(trial) = self.trial.take() {
            self.limit = trial.limit;
            self.milestone = (self.limit, 0);
        }
    }

    fn cut(&mut self, now: Mono, window: Window, cut_permille: u64) {
        let from = if window.bound {
            self.limit
        } else {
            self.limit.min(window.peak)
        };
        let kept = usize::try_from(1000 - cut_permille).unwrap_or(1000);
        let to = (from * kept / 1000).clamp(self.min, self.max);
        // Cut only to a limit below the peak number of calls in flight. A higher limit would change
        // nothing, so its trial would prove nothing.
        if to < self.limit.min(window.peak) {
            self.trial = Some(Trial {
                limit: self.limit,
                rate: window.rate(from),
                cut_permille,
            });
            (self.limit, self.ramp_end) = (to, 0);
            self.lowered_at = now;
            self.doubtful |= !window.bound;
        }
    }

    fn grow(&mut self, now: Mono, rate: u64) {
        let (limit, measured) = self.milestone;
        if measured == 0 || self.limit < limit {
            self.milestone = (self.limit, rate);
        } else if self.limit * 4 >= limit * 5 {
            // On an idle network, throughput grows in proportion to the limit. Require at least
            // three tenths of that growth. For example, if the limit is 50 % above the milestone,
            // throughput must have risen by 15 %.
            let gain = (self.limit - limit) * 300 / limit;
            let wanted = 1000 + u64::try_from(gain).unwrap_or(1000);
            if rate < measured * wanted / 1000 {
                self.limit = limit;
                self.milestone = (limit, 0);
                self.slow_start = false;
                self.rest_until = now + PLATEAU_REST;
                return;
            }
            self.milestone = (self.limit, rate);
            self.tolerated.next = TOLERATE_MIN;
        }
        if now >= self.rest_until {
            let share = if self.slow_start { 2 } else { 8 };
            self.limit = (self.limit + (self.limit / share).max(1)).min(self.max);
        }
    }

    /// Returns `inflation` relative to its baseline without overload. The round-trip times of some
    /// BMCs always vary; only a change of that variation indicates load.
    fn over_baseline(&mut self, inflation: u64) -> u64 {
        let drifted = self.baseline_permille + self.baseline_permille / 500;
        self.baseline_permille = drifted.min(inflation).max(1000);
        inflation * 1000 / self.baseline_permille
    }
}
