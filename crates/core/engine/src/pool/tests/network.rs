//! Simulates a management network of known capacity, to test that the sync pool (the scheduler of
//! BMC calls) finds the best concurrency limit, and that outages hardly affect healthy BMCs. The
//! best limit is the *knee*, above which more concurrency brings no more throughput.

use super::*;
use std::collections::BTreeMap;

/// A network switch that passes `per_second` calls per second, queues `queue` further calls, and
/// drops the rest.
#[derive(Clone, Copy)]
struct Switch {
    per_second: u64,
    queue: u64,
    rtt_us: u64,
    /// The percentage of BMCs that do not answer during the outage.
    dead_percent: u64,
    /// The start and end of the outage, in seconds.
    outage: (u64, u64),
    /// The number of BMCs behind the switch.
    bmcs: u64,
    /// The interval between reads of each BMC; 0 means again at once.
    interval_us: u64,
    /// The length of a *beat*. Time is divided into beats, and all reads that are due within the
    /// same beat are submitted together.
    beat_us: u64,
}

const FOR_EVER: (u64, u64) = (0, 1_000_000);

/// A switch whose BMCs are read continuously.
const BUSY: Switch = Switch {
    per_second: 1_000,
    queue: 100,
    rtt_us: 20_000,
    dead_percent: 0,
    outage: FOR_EVER,
    bmcs: 3_000,
    interval_us: 0,
    beat_us: 1,
};

/// 20,000 BMCs that are read once a minute, over a switch with capacity to spare.
const CALM: Switch = Switch {
    rtt_us: 5_000,
    bmcs: 20_000,
    interval_us: 60_000_000,
    ..BUSY
};

/// The 10,000 machines of one conductor, each read every 16 s, in bursts that are a quarter of a
/// second apart. The capacity is that of a BMC simulator with half a CPU core.
const BEATS: Switch = Switch {
    per_second: 30_000,
    queue: 1_000,
    rtt_us: 600,
    bmcs: 10_000,
    interval_us: 16_000_000,
    beat_us: 256_000,
    ..BUSY
};

struct World {
    switch: Switch,
    pool: SyncPool<()>,
    now_us: u64,
    busy_until_us: u64,
    /// The scheduled events by time: the end of a call, or the next read of a BMC.
    agenda: BTreeMap<(u64, u64), SimEvent>,
    sequence: u64,
    answers: u64,
    /// When the read of each BMC was due. `answered_us` has the time of each BMC's last response.
    due_us: Vec<u64>,
    answered_us: Vec<u64>,
    /// The latency of each read, from its due time to its response. BMCs that the outage affects
    /// are left out.
    lags_us: Vec<u64>,
}

/// The first delay before a client retransmits.
const RETRY_US: u64 = 500_000;

#[derive(Clone, Copy)]
struct Call {
    id: JobId,
    sent_us: u64,
    gives_up_us: u64,
    pause_us: u64,
}

enum SimEvent {
    Answer(JobId, u64),
    /// The retransmission of a call, with the arrival time of the response to an earlier datagram.
    Again(Call, u64),
    Silence(JobId),
    ReadDue(u64),
}

impl World {
    fn new(switch: Switch, settings: PoolSettings) -> Self {
        let count = usize::try_from(switch.bmcs).unwrap();
        let mut world = Self {
            switch,
            pool: SyncPool::new(settings, 11, START),
            now_us: START.0 * 1000,
            busy_until_us: 0,
            agenda: BTreeMap::new(),
            sequence: 0,
            answers: 0,
            due_us: vec![0; count],
            answered_us: vec![0; count],
            lags_us: Vec::new(),
        };
        let apart_us = (switch.interval_us / switch.bmcs).max(10);
        for bmc in 0..switch.bmcs {
            let after = (bmc * apart_us).next_multiple_of(switch.beat_us);
            world.plan(world.now_us + after, SimEvent::ReadDue(bmc));
        }
        world
    }

    fn plan(&mut self, at_us: u64, happening: SimEvent) {
        self.sequence += 1;
        self.agenda.insert((at_us, self.sequence), happening);
    }

    fn carry_out(&mut self, effects: &mut Vec<Effect<()>>) {
        for effect in effects.drain(..) {
            match effect {
                Effect::Start { id, budget } => self.send(id, budget),
                Effect::Reject { job, refusal, .. } => {
                    let pause = refusal.retry_in().unwrap_or(ms(100)).max(ms(10));
                    let at = self.now_us + u64::try_from(pause.as_micros()).unwrap_or(u64::MAX);
                    self.schedule_read(job.endpoint.bmc.0, at);
                }
            }
        }
    }

    /// Schedules the next read of a BMC: after its interval, or at `at` if it is read continuously.
    fn schedule_read(&mut self, bmc: u64, at: u64) {
        let due = self.due_us[index(bmc)] + self.switch.interval_us;
        let at = if self.switch.interval_us == 0 {
            at
        } else {
            due.max(self.now_us)
        };
        self.plan(at, SimEvent::ReadDue(bmc));
    }

    fn is_dead(&self, bmc: u64) -> bool {
        let (from, until) = self.switch.outage;
        let now = (self.now_us - START.0 * 1000) / 1_000_000;
        bmc % 100 < self.switch.dead_percent && (from..until).contains(&now)
    }

    fn send(&mut self, id: JobId, budget: Duration) {
        let gives_up = self.now_us + u64::try_from(budget.as_micros()).unwrap_or(u64::MAX);
        let call = Call {
            id,
            sent_us: self.now_us,
            gives_up_us: gives_up,
            pause_us: RETRY_US,
        };
        self.transmit(call);
    }

    /// Sends one datagram of a call. Without a response, the client retransmits after a pause that
    /// doubles each time.
    fn transmit(&mut self, call: Call) {
        let bmc = self
            .pool
            .job(call.id)
            .expect("a started job")
            .0
            .endpoint
            .bmc
            .0;
        let service_us = 1_000_000 / self.switch.per_second;
        let backlog = self.busy_until_us.saturating_sub(self.now_us) / service_us;
        let lost = self.is_dead(bmc) || backlog >= self.switch.queue;
        let mut answer_at = u64::MAX;
        if !lost {
            self.busy_until_us = self.busy_until_us.max(self.now_us) + service_us;
            // Round trips differ a little from call to call.
            let spread = self.switch.rtt_us / 4 * (self.sequence * 7919 % 100) / 100;
            answer_at = self.busy_until_us + self.switch.rtt_us + spread;
        }
        let again_at = self.now_us + call.pause_us;
        if answer_at <= again_at.min(call.gives_up_us) {
            self.plan(
                answer_at,
                SimEvent::Answer(call.id, answer_at - call.sent_us),
            );
        } else if again_at < call.gives_up_us {
            // Schedule a retransmission. The response to the datagram just sent can still arrive
            // before the response to the retransmission, and then completes the call.
            let pause_us = call.pause_us * 2;
            self.plan(
                again_at,
                SimEvent::Again(Call { pause_us, ..call }, answer_at),
            );
        } else {
            self.plan(call.gives_up_us, SimEvent::Silence(call.id));
        }
    }

    fn transmit_again(&mut self, call: Call, answer_at: u64) {
        if answer_at <= call.gives_up_us {
            let service_us = 1_000_000 / self.switch.per_second;
            let backlog = self.busy_until_us.saturating_sub(self.now_us) / service_us;
            if backlog < self.switch.queue {
                self.busy_until_us = self.busy_until_us.max(self.now_us) + service_us;
            }
            self.plan(
                answer_at,
                SimEvent::Answer(call.id, answer_at - call.sent_us),
            );
        } else {
            self.transmit(call);
        }
    }

    fn run_until(&mut self, end: Duration) {
        let end_us = START.0 * 1000 + u64::try_from(end.as_micros()).unwrap_or(u64::MAX);
        let mut effects = Vec::new();
        loop {
            let woken = self.pool.wake_at().map(|at| (at.0 * 1000).max(self.now_us));
            let next = self.agenda.first_key_value().map(|((at, _), _)| *at);
            let at = [woken, next].into_iter().flatten().min().unwrap_or(end_us);
            if at >= end_us {
                self.now_us = end_us;
                return;
            }
            let first = next.filter(|next| *next <= at).is_some();
            self.now_us = at;
            let now = Mono(at / 1000);
            match self
                .agenda
                .first_entry()
                .filter(|_| first)
                .map(|entry| entry.remove())
            {
                None => self.pool.tick(Mono(at.div_ceil(1000)), &mut effects),
                Some(SimEvent::ReadDue(bmc)) => {
                    self.due_us[index(bmc)] = at;
                    self.pool
                        .submit(now, job(now, bmc, Priority::Sync), (), &mut effects);
                }
                Some(SimEvent::Answer(id, rtt)) => {
                    self.answers += 1;
                    self.end(now, id, rtt, Outcome::Answered, &mut effects);
                }
                Some(SimEvent::Again(call, answer_at)) => {
                    // The retransmission loads the switch even if the response to an earlier
                    // datagram is already on its way.
                    self.transmit_again(call, answer_at);
                }
                Some(SimEvent::Silence(id)) => {
                    self.end(now, id, 0, Outcome::Failed(&silent()), &mut effects);
                }
            }
            self.carry_out(&mut effects);
        }
    }

    fn end(
        &mut self,
        now: Mono,
        id: JobId,
        rtt: u64,
        outcome: Outcome<'_>,
        out: &mut Vec<Effect<()>>,
    ) {
        let rtt = Duration::from_micros(rtt);
        let ended = self
            .pool
            .finished(now, id, rtt, outcome, out)
            .expect("in flight");
        let bmc = ended.job.endpoint.bmc.0;
        if matches!(outcome, Outcome::Answered) {
            self.answered_us[index(bmc)] = self.now_us;
            if bmc % 100 >= self.switch.dead_percent {
                self.lags_us.push(self.now_us - self.due_us[index(bmc)]);
            }
        }
        self.schedule_read(bmc, self.now_us + 1_000);
    }

    /// Runs the simulation, and returns the responses per second between second `from` and second
    /// `to`.
    fn rate(&mut self, from: u64, to: u64) -> u64 {
        self.run_until(secs(from));
        let before = self.answers;
        self.run_until(secs(to));
        (self.answers - before) / (to - from)
    }
}

fn index(bmc: u64) -> usize {
    usize::try_from(bmc).unwrap()
}

/// Returns settings in which only the concurrency limit restricts the pool.
fn unpaced() -> PoolSettings {
    PoolSettings {
        packets_per_second: 100_000_000,
        packets_burst: 100_000_000,
        block_max: 4_096,
        block_suspects_max: 4_096,
        ..PoolSettings::default()
    }
}

fn fixed(limit: usize) -> PoolSettings {
    PoolSettings {
        limit_initial: limit,
        limit_min: limit,
        limit_max: limit,
        user_reserve: 0,
        ..unpaced()
    }
}

fn from(limit: usize) -> PoolSettings {
    PoolSettings {
        limit_initial: limit,
        ..unpaced()
    }
}

/// Returns the best throughput of any fixed limit on this switch. Each limit that is tried is a
/// third higher than the one before.
fn best_fixed(switch: Switch) -> u64 {
    let limits = std::iter::successors(Some(8usize), |limit| Some(limit * 4 / 3));
    let rate = |limit| World::new(switch, fixed(limit)).rate(5, 15);
    limits
        .take_while(|limit| *limit < 600)
        .map(rate)
        .max()
        .unwrap_or(0)
}

fn finds_the_knee(switch: Switch) {
    let best = best_fixed(switch);
    for start in [8, 32, 100, 500, 2048] {
        let mut world = World::new(switch, from(start));
        let rate = world.rate(60, 80);
        let limit = world.pool.stats(Mono(world.now_us / 1000)).limit;
        assert!(
            rate * 10 >= best * 9,
            "from {start}: {rate} of {best} at limit {limit}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn the_knee_of_a_switch_with_long_queues() {
    finds_the_knee(Switch { queue: 500, ..BUSY });
}

#[test]
#[ignore = "slow"]
fn the_knee_of_a_switch_with_short_queues() {
    finds_the_knee(Switch { queue: 16, ..BUSY });
}

/// The pool does not treat round-trip times up to `QUICK` (5 ms) as a sign of overload. The
/// round-trip times of this switch exceed `QUICK` only when the switch's queue is nearly full.
#[test]
#[ignore = "slow"]
fn the_knee_of_a_quick_switch_with_short_queues() {
    finds_the_knee(Switch {
        queue: 16,
        rtt_us: 2_000,
        ..BUSY
    });
}

#[test]
#[ignore = "slow"]
fn the_knee_of_a_slow_fleet() {
    finds_the_knee(Switch {
        per_second: 800,
        rtt_us: 300_000,
        ..BUSY
    });
}

#[test]
#[ignore = "slow"]
fn dead_bmcs_do_not_hide_the_knee() {
    finds_the_knee(Switch {
        rtt_us: 50_000,
        dead_percent: 10,
        ..BUSY
    });
}

/// The switch has spare capacity here, so the responses per second equal the rate at which reads
/// become due, at any concurrency limit. Throughput thus does not show the pool which limit is
/// best.
#[test]
fn a_whole_beat_fits_into_the_limit_even_after_a_tenth_of_the_fleet_fell_silent() {
    let together = 10_000 * 256 / 16_000;
    for start in [8, 128] {
        let switch = Switch {
            dead_percent: 10,
            outage: (60, FOR_EVER.1),
            ..BEATS
        };
        let mut world = World::new(switch, from(start));
        let limit = |world: &World| world.pool.stats(Mono(world.now_us / 1000)).limit;
        world.run_until(secs(60));
        assert!(limit(&world) >= together, "from {start}: {}", limit(&world));
        world.run_until(secs(120));
        assert!(
            limit(&world) >= together * 9 / 10,
            "from {start}, some silent: {}",
            limit(&world)
        );
    }
}

/// Makes all reads due after 300 s, as a takeover does. Returns the milliseconds until the BMCs
/// that no outage affects are read.
fn read_all_at_once(world: &mut World) -> u64 {
    let begin = world.now_us;
    for happening in std::mem::take(&mut world.agenda).into_values() {
        world.plan(begin, happening);
    }
    let has_unread = |world: &World| {
        let mut all = world.answered_us.iter().zip(0..);
        all.any(|(at, bmc)| bmc % 100 >= 10 && *at < begin)
    };
    let mut took = 0;
    while has_unread(world) && took < 60_000 {
        took += 100;
        world.run_until(secs(300) + ms(took));
    }
    took
}

#[test]
fn a_takeover_reads_slow_bmcs_in_few_round_trips_and_loses_no_call_on_a_weak_switch() {
    for (per_second, took_max) in [(30_000, 2_500), (1_500, 5_000)] {
        let switch = Switch {
            per_second,
            queue: 300,
            rtt_us: 300_000,
            interval_us: 120_000_000,
            ..BUSY
        };
        let mut world = World::new(switch, PoolSettings::default());
        world.run_until(secs(300));
        let took = read_all_at_once(&mut world);
        assert!(took <= took_max, "{took} ms with {per_second} packets");
        let stats = world.pool.stats(Mono(world.now_us / 1000));
        assert_eq!(stats.counters.silent, 0);
    }
}

#[test]
fn the_reads_of_a_takeover_yield_to_users_but_only_at_first() {
    let switch = Switch {
        rtt_us: 300_000,
        interval_us: 120_000_000,
        ..BUSY
    };
    let mut world = World::new(switch, PoolSettings::default());
    world.run_until(secs(300));
    let (pool, now) = (world.pool, Mono(world.now_us / 1000));
    let mut fixture = PoolFixture {
        pool,
        now,
        out: Vec::new(),
    };
    for bmc in 5000..15_000 {
        fixture.submit(job(now, bmc, Priority::Sync));
    }
    // The ramp has ended before the first request arrives.
    for _ in 0..12 {
        fixture.pass(ms(25));
    }
    let initial = PoolSettings::default().limit_initial;
    let mut running = fixture.started();
    assert!(running.len() > 2 * initial);
    for round in 1..=20 {
        let request = fixture.submit(job(fixture.now, 20_000 + round, Priority::User));
        for call in running {
            let PoolFixture { pool, now, out } = &mut fixture;
            pool.finished(*now, call, ms(300), Outcome::Answered, out);
        }
        fixture.pool.assert_sound();
        running = fixture.started();
        assert!(running.contains(&request));
        // Five seconds are over after 16 rounds. The guard against starvation can add one call.
        assert_eq!(running.len() <= initial + 1, round <= 16, "round {round}");
        fixture.pass(ms(300));
    }
}

/// A small fleet needs so few concurrent calls that none waits for the concurrency limit. When a
/// rack fails, its timeouts look like packet loss from overload, so the pool lowers the limit
/// needlessly. Later, the conductor takes over nodes from another conductor and reads them all at
/// once. The lowered limit must not slow down that burst.
#[test]
fn a_limit_that_was_lowered_while_little_was_wanted_is_found_again_at_once() {
    let switch = Switch {
        per_second: 10_000,
        rtt_us: 100_000,
        bmcs: 3_000,
        interval_us: 120_000_000,
        beat_us: 256_000,
        dead_percent: 10,
        outage: (130, FOR_EVER.1),
        ..BUSY
    };
    let burst = |outage| {
        // Short timeouts make the limit drop.
        let settings = PoolSettings {
            login_timeout_min: secs(2),
            ..PoolSettings::default()
        };
        let mut world = World::new(Switch { outage, ..switch }, settings);
        world.run_until(secs(300));
        let limit = world.pool.stats(Mono(world.now_us / 1000)).limit;
        (limit, read_all_at_once(&mut world))
    };
    let (whole, whole_took) = burst((0, 0));
    let (holed, holed_took) = burst(switch.outage);
    assert!(holed < whole, "the scene: {holed} of {whole}");
    assert!(
        holed_took <= whole_took + 5_000,
        "{holed_took} ms from {holed}, {whole_took} ms from {whole}"
    );
}

/// Returns the 99th percentile of the read latency of healthy BMCs, in microseconds.
fn lag_p99(switch: Switch) -> u64 {
    let mut world = World::new(switch, PoolSettings::default());
    world.run_until(secs(100));
    world.lags_us.clear();
    world.run_until(secs(400));
    let lags = &mut world.lags_us;
    lags.sort_unstable();
    lags[lags.len() * 99 / 100]
}

#[test]
fn the_healthy_do_not_notice_that_a_tenth_of_the_fleet_is_gone() {
    let whole = lag_p99(Switch {
        dead_percent: 10,
        outage: (0, 0),
        ..CALM
    });
    let holed = lag_p99(Switch {
        dead_percent: 10,
        outage: (120, 1_000_000),
        ..CALM
    });
    // Just before it is replaced, a power reading is as old as the read interval (60 s) plus the
    // read latency. The outage is allowed to add 300 ms to the latency, which is half a percent of
    // that age.
    assert!(holed <= whole + 300_000, "{holed} us instead of {whole} us");
}

#[test]
fn after_a_blackout_everybody_is_read_again_and_nothing_is_flooded() {
    let switch = Switch {
        dead_percent: 100,
        outage: (120, 300),
        ..CALM
    };
    let mut world = World::new(switch, PoolSettings::default());
    world.run_until(secs(320));
    let silent = world.pool.stats(Mono(world.now_us / 1000)).counters.silent;
    assert!(silent > 20_000, "{silent}");
    // Wait for the longest pause of a circuit breaker (120 s), plus the read interval (60 s).
    world.run_until(secs(320 + 120 + 60));
    let stats = world.pool.stats(Mono(world.now_us / 1000));
    let forgotten = world
        .answered_us
        .iter()
        .filter(|at| **at < 300_000_000)
        .count();
    assert_eq!((forgotten, stats.breakers_open), (0, 0));
    assert_eq!(
        stats.counters.silent, silent,
        "calls were lost after the return"
    );
}

/// When all conductors start at once or the network recovers, every node is due at the same moment.
/// Nothing spreads the reads here, so only the pool keeps them from flooding the switch.
#[test]
fn a_whole_fleet_that_is_due_at_once_leaves_in_turns() {
    let mut world = World::new(CALM, PoolSettings::default());
    let events = std::mem::take(&mut world.agenda);
    for event in events.into_values() {
        world.plan(world.now_us, event);
    }
    let mut most = 0;
    for tenth in 1..=450 {
        world.run_until(ms(tenth * 100));
        let stats = world.pool.stats(Mono(world.now_us / 1000));
        most = most.max(stats.in_flight);
    }
    // 20,000 reads at 1,000 per second take 20 s at best. While the pool searches for the best
    // limit, a few calls lose all their datagrams.
    let stats = world.pool.stats(Mono(world.now_us / 1000));
    let unread = world.answered_us.iter().filter(|at| **at == 0).count();
    let silent = stats.counters.silent;
    assert!(
        unread <= 100 && silent <= 100,
        "{unread} unread, {silent} silent"
    );
    // The BMCs that are still unread get their next read when all other BMCs do. After that read,
    // none must be left out.
    world.run_until(secs(170));
    let stats = world.pool.stats(Mono(world.now_us / 1000));
    let stale = world.answered_us.iter().filter(|at| **at < 60_000_000);
    assert_eq!((stale.count(), stats.breakers_open), (0, 0));
    assert!(most <= 512, "{most} conversations at once");
}
