//! Fault injection. Faults are picked one after another from a weighted table, with a seeded random
//! number generator.
//!
//! Each injection has a random number stream of its own, so a skipped injection does not change the
//! later ones.

mod clocks;
mod disks;
mod links;
mod load;
mod members;
mod neutron;
mod processes;
mod storage;

pub(super) use load::EDITED_NODE;

use super::Plan;
use super::history::Ms;
use super::member::{HOLD, StartFaults};
use super::world::{Injection, Outcome, World, pause};
use super::{network, watch};
use baton_flows::rng::Rng;

/// How long a grey failure lasts at least: longer than the 5 s in which baton must react.
const GREY_MS: Ms = 7000;
/// How long a grey failure waits until all members are up. One that has often lost its session
/// comes back late on purpose.
const SETTLE_MS: Ms = 40_000;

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
    Grey(Grey, Target),
}

/// A grey failure: the processes keep running, but work only in part. It begins in a healthy
/// cluster, and lasts until each probe (`probes.rs`) has its result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Grey {
    Delay,
    HungDisk,
    ClosedPort,
    LostLargePackets,
    ClockAhead,
    ClockBehind,
    LargeValues,
    MemoryLimit,
    DamagedValues,
    HungDirectories,
    FaultyJoin,
}

/// The members that a grey failure hits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Target {
    Any,
    Follower,
    Leader,
    All,
}

impl Fault {
    const fn hits_all(self) -> bool {
        matches!(
            self,
            Self::KillAll
                | Self::StopAll
                | Self::FullDisks
                | Self::Upgrade
                | Self::Grey(_, Target::All)
        )
    }
}

/// The weight and the name of each fault. Those of weight 0 would take most of a round, and occur
/// only if `--only` names them.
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
    (2, Fault::Grey(Grey::Delay, Target::Any), "delay"),
    (
        1,
        Fault::Grey(Grey::HungDisk, Target::Follower),
        "hung follower disk",
    ),
    (
        1,
        Fault::Grey(Grey::HungDisk, Target::Leader),
        "hung leader disk",
    ),
    (0, Fault::Grey(Grey::HungDisk, Target::All), "hung disks"),
    (
        1,
        Fault::Grey(Grey::ClosedPort, Target::Follower),
        "closed follower port",
    ),
    (
        1,
        Fault::Grey(Grey::ClosedPort, Target::Leader),
        "closed leader port",
    ),
    (
        0,
        Fault::Grey(Grey::ClosedPort, Target::All),
        "closed ports",
    ),
    (
        1,
        Fault::Grey(Grey::LostLargePackets, Target::Follower),
        "follower mtu",
    ),
    (
        1,
        Fault::Grey(Grey::LostLargePackets, Target::Leader),
        "leader mtu",
    ),
    (1, Fault::Grey(Grey::ClockAhead, Target::Any), "clock ahead"),
    (
        1,
        Fault::Grey(Grey::ClockBehind, Target::Any),
        "clock behind",
    ),
    (
        1,
        Fault::Grey(Grey::LargeValues, Target::All),
        "large values",
    ),
    (
        0,
        Fault::Grey(Grey::MemoryLimit, Target::All),
        "memory limit",
    ),
    (
        0,
        Fault::Grey(Grey::DamagedValues, Target::All),
        "damaged values",
    ),
    (
        0,
        Fault::Grey(Grey::HungDirectories, Target::All),
        "hung directories",
    ),
    (0, Fault::Grey(Grey::FaultyJoin, Target::All), "faulty join"),
];

/// Whether the plan has a fault for which the members need all their directories.
pub(super) fn hangs_directories(plan: &Plan) -> bool {
    let mut planned = FAULTS
        .iter()
        .filter(|(.., name)| plan.only.iter().any(|one| one == name));
    planned.any(|(_, fault, _)| {
        matches!(
            fault,
            Fault::Grey(Grey::HungDirectories | Grey::FaultyJoin, _)
        )
    })
}

/// The names of all faults.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    FAULTS.iter().map(|(_, _, name)| *name)
}

/// The context of one injection.
struct Injector<'a> {
    world: &'a World,
    plan: &'a Plan,
    rng: Rng,
    /// The member that the fault targets.
    victim: usize,
    /// The number of earlier faults of the same kind in this round.
    before: u64,
}

/// The result of an injection that had no error.
enum Injected {
    /// The fault was injected; holds details for the report.
    Yes(String),
    No(String),
}

/// Draws one of the faults that the plan allows.
fn draw(plan: &Plan, rng: &mut Rng) -> Option<&'static (u64, Fault, &'static str)> {
    let weight = |(weight, fault, name): &(u64, Fault, &str)| {
        if *fault == Fault::LateNetworkRequest && plan.flow_machines == 0 {
            0
        } else if plan.only.iter().any(|only| only == name) {
            (*weight).max(1)
        } else if plan.only.is_empty() {
            *weight
        } else {
            0
        }
    };
    let mut left = rng.below(FAULTS.iter().map(weight).sum::<u64>().max(1));
    FAULTS.iter().find(|row| {
        let hit = left < weight(row);
        left = left.saturating_sub(weight(row));
        hit
    })
}

/// Injects the faults of the plan.
pub(super) async fn run(world: &World, plan: &Plan, rng: Rng) {
    let end = world.now() + plan.faults_ms;
    for number in 0_usize.. {
        let mut rng = rng.child(&format!("injection {number}"));
        pause(rng.between(100, 1500)).await;
        let next = if plan.once {
            let wanted = plan.only.get(number);
            wanted.and_then(|wanted| FAULTS.iter().find(|(.., name)| name == wanted))
        } else {
            draw(plan, &mut rng).filter(|_| world.now() < end)
        };
        let Some((_, fault, name)) = next else {
            return;
        };
        let is_ready = !matches!(fault, Fault::Grey(..)) || world.settled(SETTLE_MS).await;
        let victim = victim(world, &mut rng);
        let start = world.now();
        let made = |one: &&Injection| one.name == *name;
        let before = world.records().injections.iter().filter(made).count() as u64;
        let mut scene = Injector {
            world,
            plan,
            rng,
            victim,
            before,
        };
        let made = if is_ready {
            scene.inject(*fault).await
        } else {
            Ok(Injected::No("not every member is up".to_owned()))
        };
        let (detail, outcome) = match made {
            Ok(Injected::Yes(detail)) => (detail, Outcome::Installed),
            Ok(Injected::No(reason)) => (String::new(), Outcome::Skipped(reason)),
            Err(error) => (String::new(), Outcome::Indeterminate(format!("{error:#}"))),
        };
        world.records().injections.push(Injection {
            start,
            end: world.now(),
            name,
            members: scene.members_hit(*fault),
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
            Fault::FullDisk | Fault::FullDisks => self.fill(&self.members_hit(fault)).await,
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
            Fault::Grey(grey, target) => Box::pin(self.inject_grey(grey, target)).await,
        }
    }

    async fn inject_grey(&mut self, grey: Grey, target: Target) -> anyhow::Result<Injected> {
        if (target != Target::All || grey == Grey::FaultyJoin) && self.world.members.len() < 3 {
            return Ok(Injected::No("it needs three members".to_owned()));
        }
        let sample = watch::sample(self.world, self.victim).await;
        let Some(leader) = sample.and_then(|sample| sample.leader) else {
            return Ok(Injected::No("there is no leader".to_owned()));
        };
        match target {
            Target::Leader => self.victim = leader,
            Target::Follower if self.victim == leader => self.victim = self.helper(),
            Target::Follower | Target::Any | Target::All => {}
        }
        let members = self.members_hit(Fault::Grey(grey, target));
        match grey {
            Grey::Delay => self.delay().await,
            Grey::HungDisk => self.hung_disk(&members).await,
            Grey::ClosedPort => self.closed_port(&members).await,
            Grey::LostLargePackets => self.lost_large_packets().await,
            Grey::ClockAhead => self.clock_in_hold(2 * clocks::HOLD_S).await,
            Grey::ClockBehind => self.clock_in_hold(-2 * clocks::HOLD_S).await,
            Grey::LargeValues => self.large_values(1, GREY_MS).await,
            Grey::MemoryLimit => self.memory_limit().await,
            Grey::DamagedValues => self.damaged_values(&members).await,
            Grey::HungDirectories => self.hung_directories().await,
            Grey::FaultyJoin => self.faulty_join(&members).await,
        }
    }

    fn members_hit(&self, fault: Fault) -> Vec<usize> {
        if fault.hits_all() {
            (1..=self.world.members.len()).collect()
        } else {
            vec![self.victim]
        }
    }

    /// Waits for a random time between `low` and `high`, and returns that time.
    async fn hold(&mut self, low: Ms, high: Ms) -> Ms {
        let ms = self.rng.between(low, high);
        pause(ms).await;
        ms
    }
}

/// Undoes all remaining faults and starts the members that do not run.
pub(super) async fn end(world: &World) -> anyhow::Result<()> {
    network::heal(world.members.len()).await?;
    for member in &world.members {
        for fault in ["clock", "fsync", disks::HANG, storage::STALL, HOLD] {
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
