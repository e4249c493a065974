//! Fault injection. Faults are picked one after another from a weighted table, with a seeded random
//! number generator.
//!
//! Each injection has a random number stream of its own, so a skipped injection does not change the
//! later ones.

mod disks;
mod links;
mod members;
mod neutron;
mod processes;

use super::history::Ms;
use super::member::{HOLD, StartFaults};
use super::network;
use super::world::{Injection, Outcome, World, pause};
use super::{Plan, Programs};
use crate::rng::Rng;

/// A kind of fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    Kill,
    KillAll,
    StopAll,
    Pause,
    LateCommand,
    LateNetworkRequest,
    Isolate,
    OneWay,
    Bridge,
    FullDisk,
    FullDisks,
    FileCall,
    FailingSync,
    FewFiles,
    OldCopy,
    FlippedBit,
    Clock,
    Drain,
    Leave,
    Upgrade,
    Plug,
}

impl Fault {
    const fn hits_all(self) -> bool {
        matches!(
            self,
            Self::KillAll | Self::StopAll | Self::FullDisks | Self::Upgrade
        )
    }
}

/// The weight and the name of each fault.
const FAULTS: &[(u64, Fault, &str)] = &[
    (10, Fault::Kill, "kill"),
    (3, Fault::KillAll, "kill all"),
    (2, Fault::StopAll, "restart all"),
    (10, Fault::Pause, "pause"),
    (5, Fault::LateCommand, "late command"),
    (7, Fault::Isolate, "isolate"),
    (6, Fault::OneWay, "one way"),
    (5, Fault::Bridge, "bridge"),
    (4, Fault::FullDisk, "full disk"),
    (2, Fault::FullDisks, "full disks"),
    (10, Fault::FileCall, "file call"),
    (2, Fault::FailingSync, "failing sync"),
    (4, Fault::FewFiles, "few files"),
    (4, Fault::OldCopy, "old copy"),
    (4, Fault::FlippedBit, "flipped bit"),
    (4, Fault::Clock, "clock"),
    (4, Fault::Drain, "drain"),
    (3, Fault::Leave, "leave"),
    (3, Fault::Upgrade, "upgrade"),
    (8, Fault::Plug, "plug"),
    (6, Fault::LateNetworkRequest, "late network request"),
];

/// The names of all faults.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    FAULTS.iter().map(|(_, _, name)| *name)
}

/// The context of one injection.
struct Injector<'a> {
    world: &'a World,
    programs: &'a Programs,
    rng: Rng,
    /// The member that the fault targets.
    victim: usize,
    /// The seed of the round (one test of a new cluster). `before` is the number of earlier faults
    /// of the same kind in this round.
    seed: u64,
    before: u64,
}

/// The result of an injection that had no error.
enum Injected {
    /// The fault was injected; holds details for the report.
    Yes(String),
    No(String),
}

/// Injects faults for the duration given in the plan.
pub(super) async fn run(world: &World, plan: &Plan, rng: Rng) {
    let end = world.now() + plan.faults_ms;
    let wanted = |name: &str| plan.only.is_empty() || plan.only.iter().any(|only| only == name);
    let is_possible = |fault: Fault| fault != Fault::LateNetworkRequest || plan.flow_machines > 0;
    let table = FAULTS
        .iter()
        .filter(|(_, fault, name)| wanted(name) && is_possible(*fault));
    let table: Vec<_> = table.collect();
    let total = table.iter().map(|(weight, ..)| weight).sum();
    for number in 0_u64.. {
        let mut rng = rng.child(&format!("injection {number}"));
        pause(rng.between(100, 1500)).await;
        if world.now() >= end || total == 0 {
            return;
        }
        let mut left = rng.below(total);
        let drawn = table.iter().find(|(weight, ..)| {
            let hit = left < *weight;
            left = left.saturating_sub(*weight);
            hit
        });
        let Some((_, fault, name)) = drawn else {
            return;
        };
        let victim = victim(world, &mut rng);
        let start = world.now();
        let made = |one: &&Injection| one.name == *name;
        let before = world.records().injections.iter().filter(made).count() as u64;
        let mut scene = Injector {
            world,
            programs: &plan.programs,
            rng,
            victim,
            seed: plan.seed,
            before,
        };
        let made = scene.inject(*fault).await;
        let (detail, outcome) = match made {
            Ok(Injected::Yes(detail)) => (detail, Outcome::Installed),
            Ok(Injected::No(reason)) => (String::new(), Outcome::Skipped(reason)),
            Err(error) => (String::new(), Outcome::Indeterminate(format!("{error:#}"))),
        };
        world.records().injections.push(Injection {
            start,
            end: world.now(),
            name,
            members: if fault.hits_all() {
                (1..=world.members.len()).collect()
            } else {
                vec![scene.victim]
            },
            detail,
            outcome,
        });
    }
}

/// Picks the member that a fault targets: with a chance of 40 % the Raft leader, and otherwise a
/// random member.
fn victim(world: &World, rng: &mut Rng) -> usize {
    let any = usize::try_from(rng.between(1, world.members.len() as u64)).unwrap_or(1);
    let leads = rng.chance(40);
    let leader = world
        .records()
        .samples
        .last()
        .and_then(|sample| sample.leader);
    leader.filter(|_| leads).unwrap_or(any)
}

impl Injector<'_> {
    async fn inject(&mut self, fault: Fault) -> anyhow::Result<Injected> {
        match fault {
            Fault::Kill => self.kill().await,
            Fault::KillAll => self.kill_all().await,
            Fault::StopAll => self.restart_all().await,
            Fault::Pause => self.pause().await,
            Fault::LateCommand => self.late_command().await,
            Fault::LateNetworkRequest => self.late_network_request().await,
            Fault::Isolate => self.isolate().await,
            Fault::OneWay => self.one_way().await,
            Fault::Bridge => self.bridge().await,
            Fault::FullDisk => self.fill(&[self.victim]).await,
            Fault::FullDisks => {
                let all: Vec<usize> = (1..=self.world.members.len()).collect();
                self.fill(&all).await
            }
            Fault::FileCall => self.file_call().await,
            Fault::FailingSync => self.failing_sync().await,
            Fault::FewFiles => self.few_files().await,
            Fault::OldCopy => self.old_copy().await,
            Fault::FlippedBit => self.flipped_bit().await,
            Fault::Clock => self.clock().await,
            Fault::Drain => self.drain().await,
            Fault::Leave => self.leave().await,
            Fault::Upgrade => self.upgrade().await,
            Fault::Plug => self.plug().await,
        }
    }

    /// Waits for a random time between `low` and `high`, and returns that time.
    async fn hold(&mut self, low: Ms, high: Ms) -> Ms {
        let ms = self.rng.between(low, high);
        pause(ms).await;
        ms
    }

    /// Waits until every member is up again; returns false after `limit`. Call this before
    /// injecting a fault that destroys a member's data. If two members lost their data at the same
    /// time, committed data could be lost without any bug in baton.
    async fn settled(&self, limit: Ms) -> bool {
        let end = self.world.now() + limit;
        while self.world.now() < end {
            if self.world.all_up().await {
                return true;
            }
            pause(300).await;
        }
        false
    }
}

/// Undoes all remaining faults and starts the members that do not run.
pub(super) async fn end(world: &World) -> anyhow::Result<()> {
    network::heal(world.members.len()).await?;
    for member in &world.members {
        for fault in ["clock", "fsync", HOLD] {
            drop(std::fs::remove_file(member.fault(fault)));
        }
        drop(std::fs::remove_file(member.data().join(disks::FILLER)));
        if member.is_running() {
            member.signal("CONT").await?;
        } else {
            member.start(&StartFaults::default())?;
        }
    }
    Ok(())
}
