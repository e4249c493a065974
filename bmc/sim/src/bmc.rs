//! One whole simulated BMC: its two faces over one core, with the injected faults between them and the wire.
//!
//! Pure as well: sockets are in [`super::farm`], simulated time in the chaos harness. Whoever drives it carries out
//! the [`Reaction`]: waits, sends, keeps silent or breaks the connection.

use super::account::{Account, Guard};
use super::activity::Activity;
use super::core::{Contacts, Core, Counters, Limits};
use super::draw::Draw;
use super::event_log::EventLog;
use super::fault::{Fault, FaultKind, Faults, Repeated};
use super::ipmi::{Exchange, IpmiFace};
use super::journal::Origin;
use super::machine::{Machine, Timing};
use super::redfish::RedfishFace;
use super::redfish::habits::MediaBoot;
use super::redfish::message::{Answer, Request};
use super::redfish::personality::Personality;
use super::redfish::recorded::Recorded;
use super::redfish::tree::Tree;
use baton_model::env::Mono;
use baton_model::machine::PowerAction;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A lost TCP segment comes again after about this long (Linux: the minimum retransmission timeout).
pub const TCP_RETRANSMIT: Duration = Duration::from_millis(200);

/// What a new BMC is made from.
#[derive(Clone, Debug)]
pub struct Blueprint {
    /// The users.
    pub accounts: Arc<[Account]>,
    /// The IPMI key K_G.
    pub kg: Option<Arc<[u8]>>,
    /// Whose firmware it imitates.
    pub personality: &'static Personality,
    /// Session limits.
    pub limits: Limits,
    /// Delays of the machine.
    pub timing: Timing,
    /// Whether the machine starts powered on.
    pub on: bool,
    /// How many journal entries are kept.
    pub journal_room: u16,
    /// Seed of the farm.
    pub seed: u64,
}

/// What the driver of a BMC has to do.
#[derive(Clone, Debug, PartialEq)]
pub enum Reaction<T> {
    /// Send this after this long.
    Answer(T, Duration),
    /// Send the beginning of this after this long and break off.
    Cut(T, Duration),
    /// Say nothing, and keep a connection open.
    Silence,
    /// Say nothing and break the connection.
    Hangup,
}

/// What a machine boots from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootSource {
    /// The image in its virtual drive.
    Media(Box<str>),
    /// The network.
    Network,
}

/// The BMC.
pub struct Bmc {
    /// What both faces share.
    pub core: Core,
    ipmi: IpmiFace,
    /// When it has carried out all IPMI requests that have come.
    ipmi_free_at: Mono,
    pub(crate) redfish: RedfishFace,
}

impl Bmc {
    /// A BMC fresh from power-on.
    #[must_use]
    pub fn new(number: u32, blueprint: &Blueprint) -> Self {
        Self {
            core: Core {
                number,
                machine: Machine::new(blueprint.on, blueprint.timing, blueprint.journal_room),
                activity: Activity::new(blueprint.journal_room),
                accounts: Arc::clone(&blueprint.accounts),
                kg: blueprint.kg.clone(),
                guard: Guard::default(),
                personality: blueprint.personality,
                faults: Faults::default(),
                limits: blueprint.limits.played_by(blueprint.personality),
                counters: Counters::default(),
                contacts: Contacts::default(),
                rests_until: Mono(0),
                ssh_port: None,
                log: EventLog::default(),
                draw: Draw::new(blueprint.seed, u64::from(number)),
            },
            ipmi: IpmiFace::default(),
            ipmi_free_at: Mono(0),
            redfish: RedfishFace::default(),
        }
    }

    /// The same with Redfish as it was recorded.
    #[must_use]
    pub fn playing(mut self, tree: Arc<Tree>) -> Self {
        self.redfish.recorded = Some(Recorded::new(tree).into());
        self
    }

    // --- IPMI -----------------------------------------------------------------------------------

    /// Takes a datagram. On [`Reaction::Answer`] the bytes to send are in `out`, which the caller hands in empty;
    /// `clear` is scratch room.
    pub fn datagram(
        &mut self,
        now: Mono,
        remote: SocketAddr,
        datagram: &[u8],
        clear: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> Reaction<()> {
        let core = &mut self.core;
        core.counters.datagrams += 1;
        let faulty = !core.faults.is_empty();
        if faulty && (core.faults.unreachable(now) || chance(core, FaultKind::Loss)) {
            core.counters.swallowed += 1;
            return Reaction::Silence;
        }
        let mut exchange = Exchange {
            now,
            remote,
            clear,
            out,
        };
        let work = self.ipmi.receive(core, datagram, &mut exchange);
        let mut done = now + work;
        if faulty && core.faults.command_time().1 == Repeated::Queued {
            done = self.ipmi_free_at.max(now) + work;
            self.ipmi_free_at = done;
        }
        if out.is_empty() {
            return Reaction::Silence;
        }
        let mut delay = done.since(now);
        if faulty {
            if chance(core, FaultKind::Loss) {
                core.counters.swallowed += 1;
                return Reaction::Silence;
            }
            if chance(core, FaultKind::Garbage) {
                scramble(core, out);
            }
            if chance(core, FaultKind::ResetMidBody) {
                out.truncate(out.len() / 2);
            }
            delay += core.faults.delay(&mut core.draw);
        }
        core.counters.answers += 1;
        Reaction::Answer((), delay)
    }

    // --- Redfish --------------------------------------------------------------------------------

    /// Takes an HTTP request.
    pub fn request(&mut self, now: Mono, request: &Request<'_>) -> Reaction<Answer> {
        let core = &mut self.core;
        core.counters.requests += 1;
        if core.faults.is_empty() {
            return Reaction::Answer(self.redfish.answer(core, now, request), Duration::ZERO);
        }
        if core.faults.unreachable(now) {
            core.counters.swallowed += 1;
            return if core.faults.has(FaultKind::Silent) {
                Reaction::Silence
            } else {
                Reaction::Hangup
            };
        }
        let mut answer = self.redfish.answer(core, now, request);
        let mut delay = core.faults.delay(&mut core.draw);
        if chance(core, FaultKind::Loss) {
            delay += TCP_RETRANSMIT;
        }
        if chance(core, FaultKind::Garbage) {
            scramble(core, &mut answer.body);
        }
        if chance(core, FaultKind::ResetMidBody) {
            return Reaction::Cut(answer, delay);
        }
        Reaction::Answer(answer, delay)
    }

    /// What the machine boots from now, unless from its disk. What was chosen for one boot is forgotten.
    pub fn boots_from(&mut self, now: Mono) -> Option<BootSource> {
        let redfish = &mut self.redfish;
        if let Some(recorded) = &mut redfish.recorded {
            return match recorded.boots_from(&self.core) {
                (target, Some(image)) if target.contains("Cd") => {
                    Some(BootSource::Media(image.into()))
                }
                (target, _) => (target == "Pxe").then_some(BootSource::Network),
            };
        }
        let boot = &mut redfish.boot;
        let target = if boot.enabled == "Disabled" {
            "None"
        } else {
            boot.target
        };
        if boot.enabled == "Once" {
            boot.enabled = "Disabled";
        }
        let is_medium = match self.core.personality.habits.media_boot {
            MediaBoot::Target(word) => target == word,
            MediaBoot::Attribute => redfish.first_device.is_virtual,
        };
        if !redfish.first_device.stays {
            redfish.first_device.is_virtual = false;
        }
        match (is_medium, redfish.media.image(now), target) {
            (true, Some(image), _) => Some(BootSource::Media(image.into())),
            (_, _, "UefiHttp") => redfish
                .boot
                .http_uri
                .as_deref()
                .map(|uri| BootSource::Media(uri.into())),
            (_, _, "Pxe") => Some(BootSource::Network),
            _ => self
                .ipmi
                .boots_over_network()
                .then_some(BootSource::Network),
        }
    }

    // --- Control --------------------------------------------------------------------------------

    /// Injects a fault. A reboot ends all sessions at once.
    pub fn inject(&mut self, now: Mono, fault: Fault) {
        if fault.kind() == FaultKind::Reboot {
            self.ipmi.forget_sessions();
            self.redfish.sessions.clear();
        }
        if let Fault::Broken { part } = fault {
            self.core.log.add(now, part);
        }
        self.core.faults.set(now, fault);
        if fault.kind() == FaultKind::Lockout {
            self.core.guard = Guard::default();
        }
    }

    /// Ends every session, as a firmware bug or an impatient operator does.
    pub fn end_sessions(&mut self) {
        self.ipmi.forget_sessions();
        self.redfish.sessions.clear();
    }

    /// Changes the power behind everybody's back.
    pub fn force_power(&mut self, now: Mono, on: bool) {
        self.core.machine.force(now, on, Origin::BEHIND_THE_BACK);
    }

    /// Sends the machine an ordinary command from the control endpoint.
    pub fn control(&mut self, now: Mono, action: PowerAction, origin: Origin) {
        self.core.machine.command(now, action, origin);
    }

    /// Replaces the users, as an operator who rotates passwords does. Open sessions stay.
    pub fn set_accounts(&mut self, accounts: Arc<[Account]>) {
        self.core.accounts = accounts;
        self.core.guard = Guard::default();
    }

    /// The IPMI face, to look at.
    #[must_use]
    pub const fn ipmi(&self) -> &IpmiFace {
        &self.ipmi
    }

    /// The Redfish face, to look at.
    #[must_use]
    pub const fn redfish(&self) -> &RedfishFace {
        &self.redfish
    }
}

fn chance(core: &mut Core, kind: FaultKind) -> bool {
    let fraction = core.faults.fraction(kind);
    core.draw.happens(fraction)
}

/// Turns an answer into noise of a length of its own.
fn scramble(core: &mut Core, bytes: &mut Vec<u8>) {
    let length = usize::try_from(core.draw.below(96)).unwrap_or(0) + 1;
    bytes.clear();
    while bytes.len() < length {
        bytes.extend_from_slice(&core.draw.bytes16());
    }
    bytes.truncate(length);
}
