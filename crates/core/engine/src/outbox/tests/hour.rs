//! Simulates an hour of faults in the delivery of power events to Nova, in virtual time and from a
//! seed. There are three conductors with their own replicas of one Raft log, a Nova that fails in
//! every known way, and a ledger of the events that Nova accepted. A *notifier* is the part of a
//! conductor that sends the events.
//!
//! Nova is down for twenty minutes; it returns bursts of 5xx and 429, refuses a token, fails single
//! events, is slow, and loses responses; some requests take many seconds to reach it. Sending
//! conductors are killed and restart, drain and serve again, and stop as on SIGTERM. One conductor
//! is cut off from the Raft log but not from Nova, and replicas lag.
//!
//! At the end, the last state delivered for each instance must be the state of its machine. The
//! changes of each instance must have arrived in order, and none must be lost. An event is allowed
//! to be delivered twice only if its first delivery got no response. Injected bugs prove that the
//! ledger detects violations.

mod ledger;

use super::*;
use crate::outbox::view::{event_view, may_send};
use baton_model::apply::apply;
use baton_model::command::{
    ActOnNode, ClaimEvents, Command, ConductorUp, DrainOrder, EventDone, NodeChange, OwnerToken,
    Proposal, ProposalId, ReleaseEvents,
};
use baton_model::ids::{LogIndex, StartCount};
use baton_model::node::record::NodeRecord;
use baton_model::state::{Change, ClusterState, ConductorStatus};
use ledger::{AcceptedEvent, Ledger};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

const HOUR: u64 = 3_600_000;
const INSTANCES: u128 = 90;
const CONDUCTORS: u64 = 3;
/// How long a conductor's session (its lease on nodes) lasts without renewal, in milliseconds. The
/// conductor stops acting `MARGIN` before the session expires, and the other conductors consider it
/// dead `MARGIN` after the expiry.
const TTL: u64 = 1_000;
const MARGIN: u64 = 250;
/// The client's time limit of a request.
const REQUEST_LIMIT: u64 = 20_000;

struct Rng(u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, n: u64) -> u64 {
        self.next() % n
    }
}

/// The bug that is injected into the conductors.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum InjectedBug {
    Nothing,
    /// A node's new conductor sends at once, without waiting for a request of the previous
    /// conductor that might still be in flight.
    NoWait,
    /// Occasionally an event that was never sent is reported as delivered.
    Lose,
    /// Events are handed over while a request for them is in flight.
    HandOverInFlight,
    /// A notifier loses its record of the requests in flight.
    Forget,
}

struct Conductor {
    id: u64,
    incarnation: u64,
    alive: bool,
    /// Whether the conductor is shutting down: it ends as soon as it is idle.
    stopping: bool,
    /// The position in the Raft log of this conductor's pending release (handover) of events. The
    /// conductor sees the outcome when it has applied that entry.
    release: Option<usize>,
    /// Whether the conductor is cut off from the Raft log and the leader. It can still reach Nova.
    cut: bool,
    lease_until: u64,
    /// Its replica of the state.
    state: ClusterState,
    applied: usize,
    touched: BTreeSet<Uuid>,
    everything: bool,
    core: Outbox,
}

impl Conductor {
    fn session(&self) -> Session {
        Session {
            conductor: ConductorId(self.id),
            incarnation: Incarnation(self.incarnation),
        }
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// A machine changes its state.
    Change,
    /// The conductor with this id applies new Raft log entries, renews its lease, and runs its
    /// notifier.
    Step(u64),
    /// A request reaches Nova.
    Arrive(u64),
    /// The response or error of a request reaches the conductor that sent the request.
    Reply(u64),
    Kill,
    /// An operator moves all nodes off a conductor for a while.
    Drain,
    Undrain(u64),
    /// A conductor gets SIGTERM.
    Stop,
    /// The shutdown deadline of this conductor and incarnation has passed.
    End(u64, u64),
    Start(u64),
    Cut(bool),
    /// The cluster session of a conductor that was killed or cut off expires.
    Expire(u64, u64),
}

struct Flight {
    sender: (u64, u64),
    batch: u64,
    items: Vec<(Uuid, u64, PowerState)>,
    result: Option<Result<Vec<ItemResult>, ComputeError>>,
}

struct World {
    now: u64,
    rng: Rng,
    timers: BinaryHeap<Reverse<(u64, u64, Event)>>,
    count: u64,
    log: Vec<Proposal>,
    /// The committed cluster state, without any replica's lag.
    truth: ClusterState,
    conductors: Vec<Conductor>,
    flights: BTreeMap<u64, Flight>,
    ledger: Ledger,
    kills: u32,
    /// The number of events that live senders have handed over.
    handed: usize,
    plant: InjectedBug,
}

impl World {
    fn new(seed: u64, plant: InjectedBug) -> Self {
        let mut world = Self {
            now: 0,
            rng: Rng(seed),
            timers: BinaryHeap::new(),
            count: 0,
            log: Vec::new(),
            truth: ClusterState::default(),
            conductors: Vec::new(),
            flights: BTreeMap::new(),
            ledger: Ledger::default(),
            kills: 0,
            handed: 0,
            plant,
        };
        world.commit(Command::RaiseLevel(baton_model::level::LEVEL));
        for id in 1..=CONDUCTORS {
            world.conductors.push(Conductor {
                id,
                incarnation: 0,
                alive: false,
                stopping: false,
                release: None,
                cut: false,
                lease_until: 0,
                state: ClusterState::default(),
                applied: 0,
                touched: BTreeSet::new(),
                everything: true,
                core: Outbox::new(OutboxSettings::default()),
            });
            world.start(id);
            world.at(0, Event::Step(id));
        }
        for n in 1..=INSTANCES {
            let id = NodeId(Uuid::from_u128(n));
            let mut node = NodeRecord::new(id, "fake-hardware".into(), WallMs(0));
            node.instance_uuid = Some(Uuid::from_u128(n));
            world.commit(Command::NodeCreate(Box::new(node)));
        }
        world.at(10, Event::Change);
        for minute in [3, 9, 14, 22, 27, 31, 34, 38, 46, 49, 52] {
            world.at(minute * 60_000 + 7, Event::Kill);
        }
        for minute in [2, 11, 26, 29, 36, 45, 48, 50, 55] {
            world.at(minute * 60_000 + 13_000, Event::Drain);
        }
        for minute in [1, 12, 28, 35, 37, 47, 57] {
            world.at(minute * 60_000 + 31_000, Event::Stop);
        }
        for (at, cut) in [(41 * 60_000, true), (43 * 60_000, false)] {
            world.at(at, Event::Cut(cut));
        }
        world
    }

    fn at(&mut self, after: u64, event: Event) {
        self.count += 1;
        self.timers
            .push(Reverse((self.now + after, self.count, event)));
    }

    fn commit(&mut self, command: Command) {
        let proposal = Proposal {
            id: ProposalId {
                conductor: ConductorId(9),
                starts: StartCount(1),
                seq: self.log.len() as u64,
            },
            at: WallMs(self.now),
            command,
        };
        let index = LogIndex(self.log.len() as u64 + 1);
        self.log.push(proposal.clone());
        apply(&mut self.truth, index, proposal);
    }

    fn conductor(&mut self, id: u64) -> &mut Conductor {
        &mut self.conductors[usize::try_from(id - 1).expect("small")]
    }

    fn settings(&self) -> OutboxSettings {
        let mut settings = OutboxSettings::default();
        if self.plant == InjectedBug::NoWait {
            settings.handover_wait = Duration::ZERO;
        }
        settings
    }

    /// Picks a random serving conductor: one that is alive, connected, and neither stopping nor
    /// drained. Returns `None` unless at least two are serving.
    fn serving(&mut self) -> Option<u64> {
        let serves = |one: &&Conductor| one.alive && !one.cut && !one.stopping;
        let host = |one: &&Conductor| !self.truth.is_drained(&format!("conductor-{}", one.id));
        let all: Vec<u64> = self
            .conductors
            .iter()
            .filter(serves)
            .filter(host)
            .map(|one| one.id)
            .collect();
        let at = usize::try_from(self.rng.below(all.len().max(1) as u64)).expect("small");
        all.get(at).copied().filter(|_| all.len() > 1)
    }

    // --- Plans of the operators ------------------------------------------------------------------

    fn order(&mut self, id: u64, drained: bool) {
        let host = format!("conductor-{id}").into();
        self.commit(Command::DrainOrder(DrainOrder { host, drained }));
    }

    fn drain(&mut self) {
        if let Some(id) = self.serving() {
            self.order(id, true);
            let span = 500 + self.rng.below(20_000);
            self.at(span, Event::Undrain(id));
        }
    }

    /// Simulates SIGTERM: the conductor drains its nodes, finishes the requests in flight, and
    /// ends.
    fn stop(&mut self) {
        if let Some(id) = self.serving() {
            let conductor = self.conductor(id);
            conductor.stopping = true;
            let (session, life) = (conductor.session(), conductor.incarnation);
            self.commit(Command::ConductorDraining(session));
            self.at(5_000, Event::End(id, life));
        }
    }

    fn end(&mut self, id: u64, life: u64) {
        let conductor = self.conductor(id);
        if conductor.alive && conductor.incarnation == life && conductor.stopping {
            conductor.alive = false;
            let session = conductor.session();
            self.commit(Command::ConductorDown(session));
            let back = 1_000 + self.rng.below(5_000);
            self.at(back, Event::Start(id));
        }
    }

    // --- Faults of the conductors ----------------------------------------------------------------

    fn start(&mut self, id: u64) {
        let (now, ttl) = (self.now, TTL - MARGIN);
        let settings = self.settings();
        let conductor = self.conductor(id);
        conductor.incarnation += 1;
        conductor.alive = true;
        conductor.stopping = false;
        conductor.release = None;
        conductor.lease_until = now + ttl;
        conductor.core = Outbox::new(settings);
        conductor.everything = true;
        let up = ConductorUp {
            session: conductor.session(),
            host: format!("conductor-{id}").into(),
            group: "".into(),
            rack: "".into(),
            drivers: vec!["fake-hardware".into()],
            version: "1".into(),
            page: "".into(),
        };
        self.commit(Command::ConductorUp(up));
    }

    /// Kills a conductor that has a request in flight.
    fn kill(&mut self) {
        let sending = self.flights.values().find(|flight| {
            let (id, life) = flight.sender;
            let conductor = &self.conductors[usize::try_from(id - 1).expect("small")];
            let lives = conductor.alive && conductor.incarnation == life && !conductor.stopping;
            flight.result.is_none() && lives && !conductor.cut
        });
        let alive = self.conductors.iter().filter(|one| one.alive).count();
        let Some(id) = sending.map(|flight| flight.sender.0).filter(|_| alive > 1) else {
            // No conductor is sending right now, so retry shortly.
            self.at(5, Event::Kill);
            return;
        };
        self.kills += 1;
        let conductor = self.conductor(id);
        conductor.alive = false;
        let life = conductor.incarnation;
        self.at(TTL + MARGIN, Event::Expire(id, life));
        let back = 2_000 + self.rng.below(60_000);
        self.at(back, Event::Start(id));
    }

    fn expire(&mut self, id: u64, life: u64) {
        let conductor = self.conductor(id);
        let session = conductor.session();
        if conductor.incarnation == life && (!conductor.alive || conductor.cut) {
            self.commit(Command::ConductorDown(session));
        }
    }

    fn cut(&mut self, cut: bool) {
        let conductor = self.conductor(2);
        conductor.cut = cut;
        let (life, alive) = (conductor.incarnation, conductor.alive);
        if cut {
            self.at(TTL + MARGIN, Event::Expire(2, life));
        } else if alive {
            // Its session has expired, so it starts a new one.
            self.start(2);
        }
    }

    // --- Machines --------------------------------------------------------------------------------

    fn change(&mut self) {
        if self.now >= HOUR {
            return;
        }
        let n = 1 + u128::from(self.rng.below(u64::try_from(INSTANCES).expect("small")));
        let node = self
            .truth
            .node(NodeId(Uuid::from_u128(n)))
            .expect("it exists");
        let session = self.truth.owner_session(node);
        if let Some(session) = session {
            let id = session.conductor.0;
            let owner = &self.conductors[usize::try_from(id - 1).expect("small")];
            if owner.alive && !owner.cut {
                let state = match node.power_state {
                    Some(PowerState::On) => PowerState::Off,
                    Some(PowerState::Off | PowerState::Error) | None => PowerState::On,
                };
                let token = OwnerToken {
                    session,
                    epoch: node.epoch,
                };
                let node = node.id;
                self.commit(Command::NodeAct(ActOnNode {
                    node,
                    token,
                    expect: None,
                    changes: vec![NodeChange::Power {
                        state: Some(state),
                        cause: PowerCause::User,
                        notify: true,
                    }],
                }));
            }
        }
        let pause = 20 + self.rng.below(600);
        self.at(pause, Event::Change);
    }

    // --- A conductor -----------------------------------------------------------------------------

    fn step(&mut self, id: u64) {
        let now = self.now;
        let lag = self.lag(id);
        let pause = 5 + self.rng.below(40);
        self.at(pause, Event::Step(id));
        let log: Vec<(usize, Proposal)> = {
            let conductor = self.conductor(id);
            let from = conductor.applied;
            let reached = |proposal: &&Proposal| proposal.at.0 + lag <= now;
            let cut = self.conductors[usize::try_from(id - 1).expect("small")].cut;
            let entries = self.log[from..].iter().filter(|_| !cut);
            let entries = entries.take_while(reached).cloned().enumerate();
            entries.map(|(n, one)| (from + n, one)).collect()
        };
        let conductor = self.conductor(id);
        for (at, proposal) in log {
            let applied = apply(&mut conductor.state, LogIndex(at as u64 + 1), proposal);
            conductor.applied = at + 1;
            for change in applied.changes {
                match change {
                    Change::Outbox(instance) => drop(conductor.touched.insert(instance)),
                    Change::Conductor(_) => conductor.everything = true,
                    _ => {}
                }
            }
        }
        if !conductor.alive {
            return;
        }
        if conductor
            .release
            .is_some_and(|entry| entry <= conductor.applied)
        {
            conductor.release = None;
            conductor.core.released();
            conductor.everything = true;
        }
        if !conductor.cut {
            conductor.lease_until = now + TTL - MARGIN;
        }
        self.run_notifier(id);
        let conductor = self.conductor(id);
        let drains = conductor.state.conductor(ConductorId(id));
        let drains = drains.is_some_and(|record| record.status == ConductorStatus::Draining);
        if conductor.stopping && drains && conductor.core.is_idle() {
            let life = conductor.incarnation;
            self.at(0, Event::End(id, life));
        }
    }

    /// Returns how many milliseconds the conductor's replica lags behind the Raft log. For one
    /// minute, one conductor lags by seconds and still has its lease.
    fn lag(&mut self, id: u64) -> u64 {
        if id == 1 && (53 * 60_000..54 * 60_000).contains(&self.now) {
            4_000
        } else {
            1 + self.rng.below(30)
        }
    }

    /// Does the work of the notifier actor.
    fn run_notifier(&mut self, id: u64) {
        let mono = Mono(self.now);
        let conductor = self.conductor(id);
        let me = conductor.session();
        let mut touched = std::mem::take(&mut conductor.touched);
        if std::mem::take(&mut conductor.everything) {
            touched.extend(conductor.state.outbox().map(|event| event.instance));
            touched.extend(conductor.core.known());
        }
        for instance in touched {
            let known = event_view(&conductor.state, me, instance);
            conductor.core.update(mono, instance, known);
        }
        let written = self.log.len();
        let conductor = self.conductor(id);
        let (claims, mut done) = (conductor.core.claims(mono), conductor.core.done());
        let mut events = conductor.core.releases(mono);
        if self.plant == InjectedBug::HandOverInFlight {
            let state = &self.conductor(id).state;
            let mine = state.outbox().filter(|event| event.sender == me);
            events = mine.map(|event| (event.instance, event.seq)).collect();
        }
        if self.plant == InjectedBug::Lose && self.rng.below(2_000) == 0 {
            let state = &self.conductor(id).state;
            done.extend(state.outbox().take(1).map(|event| EventDone {
                instance: event.instance,
                seq: event.seq,
                outcome: EventOutcome::Delivered(Delivery::Accepted),
                in_doubt: false,
            }));
        }
        if self.plant == InjectedBug::Forget && self.rng.below(500) == 0 {
            let settings = self.settings();
            self.conductor(id).core = Outbox::new(settings);
            self.conductor(id).everything = true;
        }
        let conductor = self.conductor(id);
        if !conductor.cut {
            if !events.is_empty() && conductor.release.is_none() {
                conductor.release = Some(written + 1);
                let before = self.truth.clone();
                self.commit(Command::EventsRelease(ReleaseEvents {
                    session: me,
                    events,
                }));
                let moved = self.truth.outbox().filter(|event| {
                    let former = before.outbox_of(event.instance);
                    former.is_some_and(|former| former.sender != event.sender)
                });
                self.handed += moved.count();
            }
            if !claims.is_empty() {
                let claim = ClaimEvents {
                    session: me,
                    instances: claims,
                };
                self.commit(Command::EventsClaim(claim));
            }
            if !done.is_empty() {
                self.ledger.done(&self.truth, &done);
                self.commit(Command::EventsDone(done));
            }
        }
        loop {
            let now = self.now;
            let conductor = self.conductor(id);
            if now >= conductor.lease_until {
                return;
            }
            let Some(batch) = conductor.core.next_batch(mono) else {
                return;
            };
            let allowed = may_send(&conductor.state, me, &batch.events);
            let seq_of = |update: &baton_model::port::compute::PowerUpdate| {
                let event = conductor.state.outbox_of(update.instance);
                event.map_or(0, |event| event.seq)
            };
            let items = batch
                .events
                .iter()
                .map(|update| (update.instance, seq_of(update), update.state))
                .collect();
            let flight = Flight {
                sender: (id, me.incarnation.0),
                batch: batch.id,
                items,
                result: None,
            };
            self.count += 1;
            let key = self.count;
            self.flights.insert(key, flight);
            if allowed {
                // Some requests hang in a proxy, and arrive even after their sender has died.
                let way = match self.rng.below(20) {
                    0 => 1 + self.rng.below(15_000),
                    _ => 1 + self.rng.below(200),
                };
                self.at(way, Event::Arrive(key));
            } else {
                self.answer(key, Err(ComputeError::Withheld), 1);
            }
        }
    }

    // --- The service -----------------------------------------------------------------------------

    fn answer(&mut self, key: u64, result: Result<Vec<ItemResult>, ComputeError>, after: u64) {
        if let Some(flight) = self.flights.get_mut(&key) {
            flight.result = Some(result);
        }
        self.at(after, Event::Reply(key));
    }

    fn arrive(&mut self, key: u64) {
        let minute = self.now / 60_000;
        let Some(flight) = self.flights.get(&key) else {
            return;
        };
        let items = flight.items.clone();
        let status = |code| unavailable(UnavailableCause::Status(code));
        let roll = self.rng.below(100);
        match minute {
            // Down for twenty minutes: connections fail or time out.
            5..=24 if roll < 50 => {
                return self.answer(key, unavailable(UnavailableCause::Unreachable), 3);
            }
            5..=24 => {
                return self.answer(key, unavailable(UnavailableCause::Timeout), REQUEST_LIMIT);
            }
            // A burst of errors.
            26..=32 if roll < 30 => return self.answer(key, batch_error(500), 50),
            26..=32 if roll < 50 => return self.answer(key, status(503), 50),
            26..=32 if roll < 60 => return self.answer(key, status(429), 50),
            26..=32 if roll < 65 => return self.answer(key, status(409), 50),
            // The token was revoked, and the identity service is slow to give another.
            33 if roll < 60 => {
                let refused = ComputeError::Refused {
                    code: 401,
                    reason: "token".into(),
                };
                return self.answer(key, Err(refused), 30);
            }
            _ => {}
        }
        let mut results = Vec::with_capacity(items.len());
        for (instance, seq, state) in items {
            // For a few minutes, Nova fails individual events within a successful request.
            let code = match self.rng.below(100) {
                0..=9 if (44..=47).contains(&minute) => 500,
                10..=14 if (44..=47).contains(&minute) => 422,
                _ => 200,
            };
            results.push(ItemResult(code));
            if code == 200 {
                let accepted = AcceptedEvent {
                    at: self.now,
                    seq,
                    state,
                    flight: key,
                };
                self.ledger.record(instance, accepted);
            }
        }
        // Nova has accepted the events, but the response may be late or lost.
        match minute {
            35..=39 if roll < 25 => self.answer(key, unavailable(UnavailableCause::Reset), 20),
            35..=39 if roll < 35 => {
                self.answer(key, unavailable(UnavailableCause::Timeout), REQUEST_LIMIT)
            }
            48..=50 => {
                let took = 2_000 + self.rng.below(24_000);
                if took >= REQUEST_LIMIT {
                    self.answer(key, unavailable(UnavailableCause::Timeout), REQUEST_LIMIT);
                } else {
                    self.answer(key, Ok(results), took);
                }
            }
            _ => {
                let took = 20 + self.rng.below(150);
                self.answer(key, Ok(results), took);
            }
        }
    }

    fn reply(&mut self, key: u64) {
        let Some(flight) = self.flights.remove(&key) else {
            return;
        };
        let (id, life) = flight.sender;
        let (now, spread) = (Mono(self.now), self.rng.next());
        let conductor = self.conductor(id);
        if !conductor.alive || conductor.incarnation != life {
            return;
        }
        let Some(result) = flight.result else { return };
        conductor
            .core
            .handle_response(now, flight.batch, &result, spread);
        if !conductor.cut && result.is_ok() {
            self.ledger.answered(key, (id, life));
        }
    }

    fn run(&mut self) -> Result<(), String> {
        while let Some(Reverse((at, _, event))) = self.timers.pop() {
            self.now = at;
            match event {
                Event::Change => self.change(),
                Event::Step(id) => self.step(id),
                Event::Arrive(key) => self.arrive(key),
                Event::Reply(key) => self.reply(key),
                Event::Kill => self.kill(),
                Event::Drain => self.drain(),
                Event::Undrain(id) => self.order(id, false),
                Event::Stop => self.stop(),
                Event::End(id, life) => self.end(id, life),
                Event::Start(id) => self.start(id),
                Event::Cut(cut) => self.cut(cut),
                Event::Expire(id, life) => self.expire(id, life),
            }
            if self.now >= HOUR && self.truth.outbox_len() == 0 && self.flights.is_empty() {
                return Ok(());
            }
            if self.now >= HOUR + 300_000 {
                return Err("it does not drain".to_owned());
            }
        }
        Ok(())
    }
}

#[test]
fn an_hour_of_faults_ends_with_every_state_told_in_order_and_nothing_lost() {
    for seed in 1..=3 {
        let mut world = World::new(seed, InjectedBug::Nothing);
        world.run().unwrap();
        assert!(world.kills >= 10, "{} kills", world.kills);
        assert!(world.handed > 0, "no event was handed over by its sender");
        let (events, repeats) = world.ledger.check(&world.truth).unwrap();
        assert!(events > 5_000, "{events} events reached the service");
        assert!(repeats > 0, "lost answers make repeats");
        assert_eq!(world.truth.dead_letters().count(), 0);
    }
}

/// Asserts that some seed detects the injected bug, with one of these messages.
fn assert_caught(plant: InjectedBug, messages: &[&str]) {
    let found = (1..=5).find_map(|seed| {
        let mut world = World::new(seed, plant);
        world
            .run()
            .and_then(|()| world.ledger.check(&world.truth))
            .err()
    });
    let found = found.unwrap_or_else(|| panic!("{plant:?} was not caught"));
    let is_it = messages.iter().any(|words| found.contains(words));
    assert!(is_it, "{plant:?}: {found}");
}

#[test]
fn the_ledger_catches_successors_that_do_not_wait() {
    assert_caught(InjectedBug::NoWait, &["out of order", "told again"]);
}

#[test]
fn the_ledger_catches_lost_events() {
    assert_caught(InjectedBug::Lose, &["not its machine's", "never told"]);
}

#[test]
fn the_ledger_catches_notifiers_that_forget_what_is_under_way() {
    assert_caught(InjectedBug::Forget, &["out of order", "told"]);
}

mod nightly {
    use super::*;

    /// This test takes two minutes, because few seeds have a handover at the moment that exposes
    /// the bug.
    /// Quicker: `the_ledger_catches_notifiers_that_forget`.
    #[test]
    #[ignore = "slow"]
    fn the_ledger_catches_events_handed_over_while_they_are_under_way() {
        assert_caught(InjectedBug::HandOverInFlight, &["out of order", "told"]);
    }
}
