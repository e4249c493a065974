//! The nemesis is the fault injector: it decides which faults happen, when, and for how long.
//!
//! At random intervals it picks a random fault and schedules the actions that undo it. Faults can
//! overlap. A fault that is not applicable, such as killing a dead process, is skipped and traced.
//! [`Nemesis::heal`] undoes all faults that are still active.

mod display;
mod inject;

pub use inject::Injection;

pub use crate::plan::FaultMix;
use crate::plan::Subset;
use crate::timeline::Timeline;
use crate::trace::Trace;
use crate::world::World;
use crate::world::net::Host;
use baton_flows::rng::Rng;
use std::collections::BTreeMap;
use std::fmt;

/// The range of the pause between two injected faults, in milliseconds.
const PAUSE_MS: (u64, u64) = (300, 2500);

/// The attempts to draw a fault of the subset. The rarest one is drawn once in 50 attempts.
const DRAWS_MAX: usize = 200;

/// How long after the end of a fault a conductor can need to recover from it: for its start, an
/// election and a takeover.
pub(crate) const RECOVERY_MS: u64 = 3000;

/// An action that ends an injected fault.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Undo {
    /// Start this host's conductor.
    Start(Host),
    /// Let this host's process go on.
    Resume(Host),
    /// Reconnect these links.
    Join(Vec<(Host, Host)>),
    /// Remove the added delay from these links.
    Faster(Vec<(Host, Host)>),
    /// This BMC responds again.
    Unsilence(Box<str>),
    /// This host reaches the BMCs again.
    ReachBmcs(Host),
    /// Operators undrain this host, so that it manages nodes again.
    Undrain(Host),
    /// This disk has room again.
    FreeDisk(Host),
    /// The compute service is back.
    ComputeUp,
    /// The compute service is fast again.
    ComputeFast,
}

impl fmt::Display for FaultMix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::plant::write_name(self, f)
    }
}

/// The fault injector of the simulation.
pub struct Nemesis {
    randomness: Rng,
    trace: Trace,
    active_mix: Option<FaultMix>,
    faults: Subset,
    /// When each host has recovered from the faults so far.
    recovers_at: BTreeMap<Host, u64>,
    next_at: u64,
    undo: Timeline<Undo>,
    /// How often each kind of injection was made.
    pub made: BTreeMap<&'static str, u64>,
}

impl Nemesis {
    /// Creates a nemesis that injects nothing until `enable` is called.
    #[must_use]
    pub fn new(randomness: Rng, trace: Trace, faults: Subset) -> Self {
        Self {
            randomness,
            trace,
            active_mix: None,
            faults,
            recovers_at: BTreeMap::new(),
            next_at: 0,
            undo: Timeline::default(),
            made: BTreeMap::new(),
        }
    }

    /// Starts injecting faults.
    pub fn enable(&mut self, now: u64, fault_mix: FaultMix) {
        self.active_mix = Some(fault_mix);
        self.next_at = now + self.randomness.between(PAUSE_MS.0, PAUSE_MS.1);
    }

    /// Whether the conductor of `host` has a fault, or may still be recovering from one.
    pub(crate) fn is_failing(&self, host: Host, now: u64) -> bool {
        self.recovers_at.get(&host).is_some_and(|at| now < *at)
    }

    /// Notes a fault of a host that lasts until this time.
    pub(crate) fn note_failure(&mut self, host: Host, until: u64) {
        let recovers_at = self.recovers_at.entry(host).or_default();
        *recovers_at = (until + RECOVERY_MS).max(*recovers_at);
    }

    /// Runs the undo actions and the injection that are due.
    pub(crate) fn tick(world: &mut World) {
        let now = world.now();
        world.nemesis.undo.advance(now);
        while let Some(undo) = world.nemesis.undo.take_due() {
            Self::undo(world, &undo);
        }
        if let Some((host, for_ms)) = world.fleet().take_pause() {
            Self::inject(world, &Injection::Pause { host, for_ms });
        }
        if let Some(fault_mix) = world.nemesis.active_mix
            && now >= world.nemesis.next_at
        {
            let nemesis = &mut world.nemesis;
            nemesis.next_at = now + nemesis.randomness.between(PAUSE_MS.0, PAUSE_MS.1);
            let (mut chance, faults) = (nemesis.randomness.clone(), nemesis.faults);
            let drawn = (0..DRAWS_MAX).find_map(|_| {
                let injection = Injection::draw(world, fault_mix, &mut chance);
                let at = Injection::NAMES
                    .iter()
                    .position(|one| *one == injection.name());
                let at = at.expect("each fault has its name in the list");
                faults.is_chosen(at).then_some((injection, at))
            });
            world.nemesis.randomness = chance;
            if let Some((injection, _)) = drawn.filter(|(_, at)| faults.has(*at)) {
                Self::inject(world, &injection);
            }
        }
    }

    /// Injects a fault now, or traces why it is skipped.
    pub fn inject(world: &mut World, injection: &Injection) {
        match injection.apply(world) {
            Ok(undo) => {
                world
                    .nemesis
                    .trace
                    .log(format_args!("NEMESIS: {injection}"));
                *world.nemesis.made.entry(injection.name()).or_default() += 1;
                let longest = undo.iter().map(|(after_ms, _)| *after_ms).max();
                let until = world.now() + longest.unwrap_or_default();
                for host in world.hosts() {
                    if injection.reaches(host) {
                        world.nemesis.note_failure(host, until);
                    }
                }
                for (after_ms, undo) in undo {
                    world.nemesis.undo.send(after_ms, undo);
                }
            }
            Err(reason) => {
                world
                    .nemesis
                    .trace
                    .log(format_args!("nemesis skips {injection}: {reason}"));
                *world.nemesis.made.entry("skipped").or_default() += 1;
            }
        }
    }

    /// Stops injecting faults and undoes all active ones.
    pub fn heal(world: &mut World) {
        world.nemesis.active_mix = None;
        world.fleet().clear_breakpoints();
        for disk in world.hosts().iter().filter_map(|host| world.disk(*host)) {
            disk.cancel_failure();
        }
        world.nemesis.trace.log("NEMESIS sleeps; all is undone");
        for undo in world.nemesis.undo.take_all() {
            Self::undo(world, &undo);
        }
    }

    fn undo(world: &mut World, undo: &Undo) {
        let log = |what: String| world.trace().log(format_args!("healed: {what}"));
        match undo {
            Undo::Start(host) => world.start(*host),
            Undo::Resume(host) => {
                if world.is_paused(*host) {
                    log(format!("conductor {host} goes on"));
                    world.resume(*host);
                }
            }
            Undo::Join(links) => {
                log(format!("joined {links:?}"));
                for (from, to) in links {
                    world.net().set_cut(*from, *to, false);
                }
            }
            Undo::Faster(links) => {
                log(format!("usual speed on {links:?}"));
                for (from, to) in links {
                    world.net().set_slower(*from, *to, 0);
                }
            }
            Undo::Unsilence(address) => {
                log(format!("BMC {address} answers"));
                world.farm().set_silent(address, false);
                world.fleet().set_silent(address, false);
            }
            Undo::Undrain(host) => {
                log(format!("conductor {host} is to serve again"));
                world.to_be_drained.remove(host);
            }
            Undo::FreeDisk(host) => {
                log(format!("the disk of conductor {host} has room"));
                if let Some(disk) = world.disk(*host) {
                    disk.set_full(false);
                }
            }
            Undo::ComputeUp => {
                log("compute is back".to_owned());
                world.nova().set_down(false);
            }
            Undo::ComputeFast => {
                log("compute is fast".to_owned());
                world.nova().set_slow(false);
            }
            Undo::ReachBmcs(host) => {
                log(format!("conductor {host} reaches the BMCs"));
                world.farm().set_cut(*host, false);
            }
        }
    }
}
