//! [`Fault`]: what is slow in one run, where, and for how long.

use crate::world::World;
use crate::world::net::Host;
use baton_flows::rng::Rng;
use std::time::Duration;

const DELAY_MAX_MS: u64 = 30_000;

/// The slowest disk sync, round trip and wait for the CPU with which the manual promises progress.
const SYNC_MAX_MS: u64 = 2000;
const ROUND_TRIP_MAX_MS: u64 = 300;
const CPU_WAIT_MAX_MS: u64 = 100;

/// The pause of the leader that causes an election.
const LEADER_PAUSE_MS: u64 = 2000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Resource {
    /// Each sync takes the delay.
    Disk,
    /// Each round trip to another conductor takes the delay.
    Link,
    /// The process runs for a millisecond after each delay.
    Cpu,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Scope {
    Follower,
    Leader,
    All,
}

#[derive(Clone, Debug)]
pub(super) struct Fault {
    pub(super) resource: Resource,
    pub(super) scope: Scope,
    pub(super) delay_ms: u64,
    /// Otherwise the resource stalls once, for the delay.
    pub(super) is_lasting: bool,
    /// When the leader is paused, counted from the start of the fault.
    pub(super) election_ms: Option<u64>,
    pub(super) hosts: Vec<Host>,
    paused_leader: Option<Host>,
}

/// Draws a delay on a logarithmic scale: each power of two is equally likely.
const fn draw_delay(random: &mut Rng) -> u64 {
    loop {
        let low = 1 << random.below(DELAY_MAX_MS.ilog2() as u64 + 1);
        let delay = low + random.below(low);
        if delay <= DELAY_MAX_MS {
            return delay;
        }
    }
}

impl Fault {
    pub(super) fn draw(world: &World, random: &mut Rng) -> Self {
        let (mut hosts, leader) = (world.hosts(), world.leader().unwrap_or(1));
        let is_alone = hosts.len() == 1;
        let resource = match random.below(3) {
            0 => Resource::Cpu,
            1 if !is_alone => Resource::Link,
            _ => Resource::Disk,
        };
        let scope = match random.below(4) {
            0 if !is_alone => Scope::Follower,
            1 if !is_alone => Scope::Leader,
            _ => Scope::All,
        };
        match scope {
            Scope::Follower => hosts = vec![leader % hosts.len() as u64 + 1],
            Scope::Leader => hosts = vec![leader],
            Scope::All => {}
        }
        Self {
            resource,
            scope,
            delay_ms: draw_delay(random),
            is_lasting: random.chance(60),
            election_ms: random.chance(30).then(|| random.below(4000)),
            hosts,
            paused_leader: None,
        }
    }

    /// Whether all work must succeed while the fault lasts.
    pub(super) fn allows_progress(&self) -> bool {
        !self.is_lasting || self.scope != Scope::All || !self.exceeds_limit()
    }

    pub(super) const fn exceeds_limit(&self) -> bool {
        let limit_ms = match self.resource {
            Resource::Disk => SYNC_MAX_MS,
            Resource::Link => ROUND_TRIP_MAX_MS,
            Resource::Cpu => CPU_WAIT_MAX_MS,
        };
        self.delay_ms > limit_ms
    }

    /// Injects what is due `elapsed_ms` after the start of the fault.
    pub(super) fn tick(&mut self, world: &mut World, elapsed_ms: u64) {
        let is_active = self.is_lasting || elapsed_ms < self.delay_ms;
        if elapsed_ms == 0 || elapsed_ms == self.delay_ms {
            self.set_delays(world, is_active);
        }
        match self.election_ms.and_then(|at| elapsed_ms.checked_sub(at)) {
            Some(0) => self.paused_leader = world.leader(),
            Some(LEADER_PAUSE_MS) => self.paused_leader = None,
            _ => {}
        }
        for host in world.hosts() {
            // The hosts do not get the CPU at the same moment.
            let turn = elapsed_ms + self.delay_ms * host / 7;
            let has_turn = self.is_lasting && turn.is_multiple_of(self.delay_ms + 1);
            let is_starved = self.resource == Resource::Cpu && self.hosts.contains(&host);
            if is_starved && is_active && !has_turn || self.paused_leader == Some(host) {
                world.pause(host);
            } else {
                world.resume(host);
            }
        }
    }

    pub(super) fn end(&self, world: &mut World) {
        self.set_delays(world, false);
        for host in world.hosts() {
            world.resume(host);
        }
    }

    fn set_delays(&self, world: &World, is_active: bool) {
        let delay_ms = if is_active { self.delay_ms } else { 0 };
        for &host in &self.hosts {
            if let (Resource::Disk, Some(disk)) = (self.resource, world.disk(host)) {
                disk.set_sync_delay(Duration::from_millis(delay_ms));
            }
            let both_ways = |other| [(host, other), (other, host)];
            for (from, to) in world.hosts().into_iter().flat_map(both_ways) {
                match self.resource {
                    Resource::Link if self.is_lasting => {
                        world.net().set_slower(from, to, delay_ms / 2);
                    }
                    Resource::Link => world.net().set_cut(from, to, is_active),
                    Resource::Disk | Resource::Cpu => {}
                }
            }
        }
    }
}
