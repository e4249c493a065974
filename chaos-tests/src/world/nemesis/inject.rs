//! The kinds of faults, their probabilities, and how each is injected and undone.

use super::{FaultMix, Undo};
use crate::flows::Breakpoint;
use crate::world::World;
use crate::world::net::Host;
use baton_flows::rng::Rng;

/// How long a dead conductor stays down, in milliseconds. The range covers everything from a
/// restart by a service manager to a reboot of the host.
const AWAY_MS: (u64, u64) = (200, 5000);

/// How long a process is paused: from very briefly to well beyond the time after which the cluster
/// ends a silent conductor's session.
const PAUSE_MS: (u64, u64) = (50, 5000);

/// How long the network is cut.
const CUT_MS: (u64, u64) = (100, 6000);

/// How long a BMC is silent, or out of reach.
const SILENT_MS: (u64, u64) = (500, 8000);

/// How long a conductor is drained: long enough to span its restarts.
const DRAIN_MS: (u64, u64) = (300, 9000);

/// How long a conductor is paused at a `Breakpoint` in a provisioning flow. The shortest pause is
/// enough for another conductor to take over the node. The longest pause lasts until the new
/// conductor has finished the flow and has repaired the machine's networks for the first time.
const BREAKPOINT_MS: (u64, u64) = (2000, 20_000);

/// One fault, with its parameters.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Injection {
    /// `kill -9`, and a start after a while.
    Kill {
        /// The host whose process is killed.
        host: Host,
        /// The time until the restart.
        away_ms: u64,
    },
    /// Hosts lose their power, and with it their unsynced writes except for some of the oldest.
    PowerCut {
        /// For each host: the host, its downtime, and the percentage of its unsynced writes that
        /// survive.
        hosts: Vec<(Host, u64, u64)>,
    },
    /// `SIGSTOP` and `SIGCONT`.
    Pause {
        /// The host whose process is paused.
        host: Host,
        /// The duration of the pause.
        for_ms: u64,
    },
    /// Some network links carry no packets. A link is one direction between two hosts.
    Cut {
        /// The affected links, as sender and receiver.
        links: Vec<(Host, Host)>,
        /// The duration of the partition.
        for_ms: u64,
    },
    /// One host's network is slow.
    Slow {
        /// The affected links, as sender and receiver.
        links: Vec<(Host, Host)>,
        /// The added delay.
        by_ms: u64,
        /// The duration of the fault.
        for_ms: u64,
    },
    /// Somebody presses a machine's power button.
    Press {
        /// The machine's BMC.
        address: Box<str>,
    },
    /// A BMC stops responding.
    Silence {
        /// The address of the BMC.
        address: Box<str>,
        /// The duration of the fault.
        for_ms: u64,
    },
    /// An operator drains a conductor for a while.
    Drain {
        /// The host to drain.
        host: Host,
        /// The duration of the drain.
        for_ms: u64,
    },
    /// A disk is full.
    DiskFull {
        /// The host of the disk.
        host: Host,
        /// The duration of the fault.
        for_ms: u64,
    },
    /// The next sync of a disk fails.
    FailSync {
        /// The host of the disk.
        host: Host,
    },
    /// A conductor dies and its disk is lost; it comes back with an empty one.
    LoseDisk {
        /// The host that loses its disk.
        host: Host,
        /// The time until the restart.
        away_ms: u64,
    },
    /// The compute service drops or rejects all requests.
    ComputeDown {
        /// The duration of the fault.
        for_ms: u64,
    },
    /// The compute service takes seconds to respond.
    ComputeSlow {
        /// The duration of the fault.
        for_ms: u64,
    },
    /// An operator moves the leadership.
    HandOver {
        /// The host of the new leader.
        to: Host,
    },
    /// An operator removes a running conductor by force. The conductor comes back as a new member.
    Remove {
        /// The host of the conductor.
        host: Host,
    },
    /// The next conductor that reaches `point` in a provisioning flow is paused there.
    PauseAt {
        /// The point at which the conductor is paused.
        point: Breakpoint,
        /// The duration of the pause.
        for_ms: u64,
    },
    /// A conductor reaches no BMC, and no deploy agent.
    NoBmcs {
        /// The host that is cut off.
        host: Host,
        /// The duration of the fault.
        for_ms: u64,
    },
}

impl Injection {
    /// Picks a random fault. `apply` can still find that the fault is not applicable.
    pub fn draw(world: &World, fault_mix: FaultMix, chance: &mut Rng) -> Self {
        let hosts = world.hosts();
        let any = |chance: &mut Rng| chance.pick(&hosts).copied().unwrap_or(1);
        // Picks the host for a fault: the leader with a probability of 50 %, and otherwise a random
        // host.
        let victim = |chance: &mut Rng| {
            let leader = world.leader().filter(|_| chance.chance(50));
            leader.unwrap_or_else(|| any(chance))
        };
        let span = |chance: &mut Rng, (low, high): (u64, u64)| {
            // Drawing the upper bound first makes short durations more likely.
            let scale = chance.between(low, high);
            chance.between(low, scale)
        };
        let addresses = world.farm().addresses();
        let machine = |chance: &mut Rng| chance.pick(&addresses).cloned().unwrap_or_default();
        let mut bmcs = world.fleet().each(|machine| Box::from(machine.address()));
        if !bmcs.is_empty() {
            let point = match (chance.below(100), fault_mix) {
                (0..2, _) => Some(Breakpoint::AfterJob),
                (2..10, _) | (10..25, FaultMix::Isolating) => Some(Breakpoint::BeforeConnect),
                _ => None,
            };
            if let Some(point) = point {
                let for_ms = chance.between(BREAKPOINT_MS.0, BREAKPOINT_MS.1);
                return Self::PauseAt { point, for_ms };
            }
        }
        bmcs.extend(addresses.iter().cloned());
        let kind = match fault_mix {
            FaultMix::Mixed => chance.below(151),
            // Only pauses, partitions, presses of a power button (to which a conductor must react)
            // and leadership transfers. Each number selects an arm of the `match` below.
            FaultMix::Isolating => *chance.pick(&[26, 44, 44, 68, 136]).unwrap_or(&44),
        };
        match kind {
            0..14 => Self::Kill {
                host: victim(chance),
                away_ms: span(chance, AWAY_MS),
            },
            14..22 => Self::PowerCut {
                hosts: vec![(victim(chance), span(chance, AWAY_MS), chance.below(101))],
            },
            22..26 => Self::PowerCut {
                hosts: hosts
                    .iter()
                    .map(|host| (*host, span(chance, AWAY_MS), chance.below(101)))
                    .collect(),
            },
            26..44 => Self::Pause {
                host: victim(chance),
                for_ms: span(chance, PAUSE_MS),
            },
            44..62 => Self::Cut {
                links: cut(&hosts, victim(chance), chance),
                for_ms: span(chance, CUT_MS),
            },
            62..68 => {
                let host = victim(chance);
                Self::Slow {
                    links: both_ways(&hosts, host),
                    by_ms: chance.between(5, 150),
                    for_ms: span(chance, CUT_MS),
                }
            }
            68..84 => Self::Press {
                address: machine(chance),
            },
            84..94 => Self::Silence {
                address: chance.pick(&bmcs).cloned().unwrap_or_default(),
                for_ms: span(chance, SILENT_MS),
            },
            94..100 => Self::NoBmcs {
                host: any(chance),
                for_ms: span(chance, SILENT_MS),
            },
            100..109 => Self::Drain {
                host: victim(chance),
                for_ms: span(chance, DRAIN_MS),
            },
            109..114 => Self::DiskFull {
                host: victim(chance),
                for_ms: span(chance, AWAY_MS),
            },
            114..118 => Self::FailSync {
                host: victim(chance),
            },
            118..124 => Self::ComputeDown {
                for_ms: span(chance, SILENT_MS),
            },
            124..130 => Self::ComputeSlow {
                for_ms: span(chance, SILENT_MS),
            },
            130..136 => Self::LoseDisk {
                host: victim(chance),
                away_ms: span(chance, AWAY_MS),
            },
            136..148 => Self::HandOver { to: any(chance) },
            _ => Self::Remove {
                host: victim(chance),
            },
        }
    }

    /// Whether the fault keeps the conductor of this host from its work.
    pub(super) fn reaches(&self, conductor: Host) -> bool {
        match self {
            Self::Kill { host, .. }
            | Self::Pause { host, .. }
            | Self::Drain { host, .. }
            | Self::DiskFull { host, .. }
            | Self::FailSync { host }
            | Self::LoseDisk { host, .. }
            | Self::Remove { host }
            | Self::NoBmcs { host, .. }
            | Self::HandOver { to: host } => *host == conductor,
            Self::PowerCut { hosts } => hosts.iter().any(|(host, ..)| *host == conductor),
            // The hosts at the far ends of several links still reach each other.
            Self::Cut { links, .. } | Self::Slow { links, .. } => links
                .iter()
                .all(|(from, to)| *from == conductor || *to == conductor),
            Self::Press { .. }
            | Self::Silence { .. }
            | Self::ComputeDown { .. }
            | Self::ComputeSlow { .. }
            | Self::PauseAt { .. } => false,
        }
    }

    /// Injects the fault. Returns its undo actions with their delays, or the reason why the fault
    /// is not applicable.
    pub(super) fn apply(&self, world: &mut World) -> Result<Vec<(u64, Undo)>, &'static str> {
        match self {
            Self::Kill { host, away_ms } => {
                if !world.processes().contains_key(host) {
                    return Err("it does not run");
                }
                world.kill(*host);
                Ok(vec![(*away_ms, Undo::Start(*host))])
            }
            Self::PowerCut { hosts } => {
                let mut undo = Vec::new();
                for (host, away_ms, kept) in hosts {
                    let unsynced = u64::try_from(world.unsynced(*host)).unwrap_or(0);
                    let kept = usize::try_from(unsynced * kept / 100).unwrap_or(0);
                    world.cut_power(*host, kept);
                    undo.push((*away_ms, Undo::Start(*host)));
                }
                Ok(undo)
            }
            Self::Pause { host, for_ms } => {
                if !world.processes().contains_key(host) || world.is_paused(*host) {
                    return Err("it does not run");
                }
                world.pause(*host);
                Ok(vec![(*for_ms, Undo::Resume(*host))])
            }
            Self::Cut { links, for_ms } => {
                for (from, to) in links {
                    world.net().set_cut(*from, *to, true);
                }
                Ok(vec![(*for_ms, Undo::Join(links.clone()))])
            }
            Self::Slow {
                links,
                by_ms,
                for_ms,
            } => {
                for (from, to) in links {
                    world.net().set_slower(*from, *to, *by_ms);
                }
                Ok(vec![(*for_ms, Undo::Faster(links.clone()))])
            }
            Self::Press { address } => {
                world.farm().press(address);
                Ok(Vec::new())
            }
            Self::Silence { address, for_ms } => {
                world.farm().set_silent(address, true);
                world.fleet().set_silent(address, true);
                Ok(vec![(*for_ms, Undo::Unsilence(address.clone()))])
            }
            Self::Drain { host, for_ms } => {
                if world.to_be_drained.len() + 1 >= world.hosts().len() {
                    return Err("somebody has to serve");
                }
                if !world.to_be_drained.insert(*host) {
                    return Err("it is drained already");
                }
                Ok(vec![(*for_ms, Undo::Undrain(*host))])
            }
            Self::DiskFull { host, for_ms } => {
                let disk = world.disk(*host).ok_or("it has no disk")?;
                disk.set_full(true);
                Ok(vec![(*for_ms, Undo::FreeDisk(*host))])
            }
            Self::FailSync { host } => {
                let disk = world.disk(*host).ok_or("it has no disk")?;
                disk.fail_next_sync();
                Ok(Vec::new())
            }
            Self::LoseDisk { host, away_ms } => {
                if world.hosts().len() < 3 || !world.is_whole() {
                    return Err("a majority has to remember");
                }
                world.kill(*host);
                world.lose_disk(*host);
                Ok(vec![(*away_ms, Undo::Start(*host))])
            }
            Self::HandOver { to } => {
                world.move_leader(*to)?;
                Ok(Vec::new())
            }
            Self::Remove { host } => {
                if world.hosts().len() < 3 || !world.is_whole() {
                    return Err("a majority has to remember");
                }
                world.remove_member(*host)?;
                Ok(Vec::new())
            }
            Self::ComputeDown { for_ms } => {
                world.nova().set_down(true);
                Ok(vec![(*for_ms, Undo::ComputeUp)])
            }
            Self::ComputeSlow { for_ms } => {
                world.nova().set_slow(true);
                Ok(vec![(*for_ms, Undo::ComputeFast)])
            }
            Self::PauseAt { point, for_ms } => {
                world.fleet().set_breakpoint(*point, *for_ms);
                Ok(Vec::new())
            }
            Self::NoBmcs { host, for_ms } => {
                world.farm().set_cut(*host, true);
                Ok(vec![(*for_ms, Undo::ReachBmcs(*host))])
            }
        }
    }
}

fn both_ways(hosts: &[Host], host: Host) -> Vec<(Host, Host)> {
    let others = hosts.iter().copied().filter(|other| *other != host);
    others
        .flat_map(|other| [(host, other), (other, host)])
        .collect()
}

/// Returns the links to cut, with a random choice among three cases: all links of `host`; all its
/// links in one direction; or the links between `host` and one peer. In the last case, the other
/// hosts still reach both.
fn cut(hosts: &[Host], host: Host, chance: &mut Rng) -> Vec<(Host, Host)> {
    let all = both_ways(hosts, host);
    match chance.below(10) {
        0..5 => all,
        5..7 => all.into_iter().filter(|(from, _)| *from == host).collect(),
        7..8 => all.into_iter().filter(|(_, to)| *to == host).collect(),
        _ => {
            let others: Vec<Host> = hosts
                .iter()
                .copied()
                .filter(|other| *other != host)
                .collect();
            let other = chance.pick(&others).copied().unwrap_or(host);
            vec![(host, other), (other, host)]
        }
    }
}
