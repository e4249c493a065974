//! A complete simulated BMC: an IPMI and a Redfish front end that share their state (`Core`).
//! Injected faults act between these front ends and the network.
//!
//! This module does no I/O. The caller is either [`super::farm`], with real sockets, or the chaos
//! tests, with simulated time. For each request, the BMC returns a [`Reaction`] that tells the
//! caller to send a response after a delay, to send nothing, or to close the connection.

use super::account::{Account, LoginGuard};
use super::activity::Activity;
use super::core::{Contacts, Core, Counters, Limits};
use super::disk::Disk;
use super::event_log::EventLog;
use super::fault::{Fault, FaultKind, Faults, Repeated, UpdateFault};
use super::firmware::Firmware;
use super::ipmi::{Exchange, IpmiService};
use super::journal::Origin;
use super::machine::{Machine, Timing};
use super::random::SplitMix;
use super::redfish::RedfishService;
use super::redfish::message::{RedfishResponse, Request};
use super::redfish::personality::Personality;
use super::redfish::quirks::MediaBoot;
use super::redfish::recorded::Recorded;
use super::redfish::tree::Tree;
use super::replay::Replay;
use baton_model::env::Mono;
use baton_model::machine::PowerAction;
use baton_model::qualification::{Check, Verdict};
use hyper::Method;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A lost TCP segment is retransmitted after about this long (Linux: the minimum retransmission
/// timeout).
pub const TCP_RETRANSMIT: Duration = Duration::from_millis(200);

/// The time between the events of a flood: the resolution of the timers.
const FLOOD_PAUSE: Duration = Duration::from_millis(1);

/// The fewest entries of a journal. Jobs learn of boots from it, and a power cycle has three.
const JOURNAL_MIN: u16 = 3;

/// The settings from which a BMC is created.
#[derive(Clone, Debug)]
pub struct Blueprint {
    /// The users.
    pub accounts: Arc<[Account]>,
    /// The IPMI key K_G.
    pub kg: Option<Arc<[u8]>>,
    /// The vendor firmware to imitate.
    pub personality: &'static Personality,
    /// Session limits.
    pub limits: Limits,
    /// How long the machine's power changes take.
    pub timing: Timing,
    /// Whether the machine starts powered on.
    pub on: bool,
    /// How many entries the machine keeps in each of its two logs: the journal (power commands and
    /// power changes) and the activity log (boots and other events).
    pub journal_capacity: u16,
    /// The random seed that all BMCs of the simulator share. Each BMC combines the seed with its
    /// own number.
    pub seed: u64,
}

/// The network action that the caller must take after a BMC has handled a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Reaction<T> {
    /// Send this response after this delay.
    Respond(T, Duration),
    /// After this delay, send the beginning of this response and close the connection.
    Cut(T, Duration),
    /// Send nothing, and keep the connection open.
    Silence,
    /// Send nothing and close the connection.
    Hangup,
}

/// The source that a machine boots from, if not its disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootSource {
    /// The image in its virtual drive.
    Media(Box<str>),
    /// The network.
    Network,
}

/// A simulated BMC with its machine.
pub struct Bmc {
    /// The state shared by the IPMI and Redfish front ends.
    pub core: Core,
    ipmi: IpmiService,
    /// The time at which all IPMI requests received so far will have been processed.
    ipmi_free_at: Mono,
    pub(crate) redfish: RedfishService,
    pub(crate) disk: Disk,
}

impl Bmc {
    /// Creates a BMC that has just started. `number` is the index of its machine in the simulator.
    #[must_use]
    pub fn new(number: u32, blueprint: &Blueprint) -> Self {
        Self {
            core: Core {
                number,
                machine: Machine::new(
                    blueprint.on,
                    blueprint.timing,
                    blueprint.journal_capacity.max(JOURNAL_MIN),
                ),
                activity: Activity::new(blueprint.journal_capacity),
                accounts: Arc::clone(&blueprint.accounts),
                kg: blueprint.kg.clone(),
                guard: LoginGuard::default(),
                personality: blueprint.personality,
                faults: Faults::default(),
                fixed_response: None,
                limits: blueprint.limits.capped_for(blueprint.personality),
                counters: Counters::default(),
                writes: Default::default(),
                contacts: Contacts::default(),
                power_on_blocked_until: Mono(0),
                ssh_port: None,
                hardware: crate::hardware::Hardware::PLAIN,
                log: EventLog::default(),
                firmware: Firmware::default(),
                replay: None,
                rng: SplitMix::new(blueprint.seed, u64::from(number)),
            },
            ipmi: IpmiService::default(),
            ipmi_free_at: Mono(0),
            redfish: RedfishService::default(),
            disk: Disk::default(),
        }
    }

    /// Makes the BMC replay the recorded responses in `tree`.
    #[must_use]
    pub fn replaying(mut self, tree: Arc<Tree>) -> Self {
        self.core.replay = tree.transcript.clone().map(|one| Replay::new(one).into());
        self.redfish.recorded = (!tree.is_ipmi()).then(|| Recorded::new(tree).into());
        self
    }

    // --- IPMI ------------------------------------------------------------------------------------

    /// Handles an IPMI datagram. `out` must be empty on entry; if the result is
    /// `Reaction::Respond`, `out` holds the bytes to send. `clear` is a scratch buffer for
    /// decrypted data.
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
        if faulty && (core.faults.unreachable(now) || fault_occurs(core, FaultKind::Loss)) {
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
            if fault_occurs(core, FaultKind::Loss) {
                core.counters.swallowed += 1;
                return Reaction::Silence;
            }
            if fault_occurs(core, FaultKind::Garbage) {
                scramble(core, out);
            }
            if fault_occurs(core, FaultKind::ResetMidBody) {
                out.truncate(out.len() / 2);
            }
            delay += core.faults.delay(&mut core.rng);
        }
        core.counters.answers += 1;
        Reaction::Respond((), delay)
    }

    // --- Redfish ---------------------------------------------------------------------------------

    /// Handles an HTTP request.
    pub fn request(&mut self, now: Mono, request: &Request<'_>) -> Reaction<RedfishResponse> {
        self.settle(now);
        let core = &mut self.core;
        core.counters.requests += 1;
        if core.replay.is_some() {
            let replayed = self.redfish.replay(core, now, request);
            return replayed.map_or(Reaction::Silence, |(one, delay)| {
                Reaction::Respond(one, delay)
            });
        }
        if core.faults.is_empty() {
            return Reaction::Respond(self.redfish.handle(core, now, request), Duration::ZERO);
        }
        if core.faults.unreachable(now) {
            core.counters.swallowed += 1;
            return if core.faults.has(FaultKind::Silent) {
                Reaction::Silence
            } else {
                Reaction::Hangup
            };
        }
        if let Some(
            lost @ (UpdateFault::LostRequest | UpdateFault::LostResponse | UpdateFault::NoResponse),
        ) = core.faults.update()
            && request.method == Method::POST
            && request.path.contains("/UpdateService/")
        {
            core.faults.clear(FaultKind::Update);
            core.counters.swallowed += 1;
            if lost != UpdateFault::LostRequest {
                self.redfish.handle(core, now, request);
            }
            return if lost == UpdateFault::NoResponse {
                Reaction::Silence
            } else {
                Reaction::Hangup
            };
        }
        let mut answer = self.redfish.handle(core, now, request);
        let mut delay = core.faults.delay(&mut core.rng);
        if fault_occurs(core, FaultKind::Loss) {
            delay += TCP_RETRANSMIT;
        }
        if fault_occurs(core, FaultKind::Garbage) {
            scramble(core, &mut answer.body);
        }
        if fault_occurs(core, FaultKind::ResetMidBody) {
            return Reaction::Cut(answer, delay);
        }
        Reaction::Respond(answer, delay)
    }

    /// Advances the firmware and RAID jobs to `now`.
    pub fn settle(&mut self, now: Mono) {
        if self.redfish.jobs.settle(&mut self.core, now) {
            self.restart();
        }
    }

    fn restart(&mut self) {
        self.end_sessions();
        self.redfish.subscriptions.close_streams();
    }

    /// Sends the Redfish events that are due, and returns when the next one is.
    pub(crate) fn publish(&mut self, now: Mono) -> Option<Mono> {
        let (core, events) = (&mut self.core, &mut self.redfish.subscriptions);
        events.publish(core, now);
        if !core.faults.has(FaultKind::EventFlood) {
            return core.machine.next_change();
        }
        events.send(core, now, false);
        Some(now + FLOOD_PAUSE)
    }

    /// Handles the end of a firmware download. `file` is `None` if the download failed.
    pub(crate) fn fetched(&mut self, now: Mono, address: &str, file: Option<&[u8]>) {
        self.settle(now);
        self.redfish
            .jobs
            .fetched(&mut self.core, now, address, file);
    }

    /// Returns the source of the current boot, or `None` for the disk. Consumes a one-time boot
    /// override.
    pub fn boots_from(&mut self, now: Mono) -> Option<BootSource> {
        let source = self.boot_source(now);
        let Some(replay) = &self.core.replay else {
            return source.filter(|_| !self.core.faults.has(FaultKind::NoBoot));
        };
        // The real machine may have followed settings that only its vendor knows.
        let recorded = self.redfish.recorded.as_mut();
        let (check, real) = match recorded.and_then(|one| one.boots_from(&self.core).1) {
            Some(image) => (Check::MediaBoot, BootSource::Media(image.into())),
            None => (Check::NetworkBoot, BootSource::Network),
        };
        match replay.verdict(check) {
            Some(Verdict::Passed) => Some(real),
            Some(Verdict::Failed) => None,
            _ => source,
        }
    }

    fn boot_source(&mut self, now: Mono) -> Option<BootSource> {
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
        let keeps = self.core.faults.has(FaultKind::KeepsBootDevice);
        if boot.enabled == "Once" && !keeps {
            boot.enabled = "Disabled";
        }
        let is_medium = match self.core.personality.quirks.media_boot {
            MediaBoot::Target(word) => target == word,
            MediaBoot::Attribute => redfish.first_device.is_virtual,
        };
        if !redfish.first_device.is_persistent {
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
                .boots_over_network(&self.core, keeps)
                .then_some(BootSource::Network),
        }
    }

    // --- Control ---------------------------------------------------------------------------------

    /// Injects a fault. A `Reboot` fault immediately ends all IPMI and Redfish sessions.
    pub fn inject(&mut self, now: Mono, fault: Fault) {
        self.settle(now);
        self.redfish.jobs.inject(&mut self.core, now, fault);
        match fault {
            Fault::Reboot { .. } => self.restart(),
            Fault::Broken { part } => self.core.log.add(now, part),
            Fault::DeadStreams => self.redfish.subscriptions.forget_streams(),
            Fault::LostSubscriptions => self.redfish.subscriptions.lose_subscriptions(),
            Fault::EventFlood => self.core.machine.notify(),
            _ => {}
        }
        self.core.faults.set(now, fault);
        if fault.kind() == FaultKind::Lockout {
            self.core.guard = LoginGuard::default();
        }
    }

    /// Ends every IPMI and Redfish session on this BMC, as a firmware bug or an operator might.
    pub fn end_sessions(&mut self) {
        self.ipmi.clear_sessions();
        self.redfish.sessions.clear();
    }

    /// Changes the power state at once, without a command to the BMC.
    pub fn force_power(&mut self, now: Mono, on: bool) {
        self.core.machine.force(now, on, Origin::BEHIND_THE_BACK);
    }

    /// Sends the machine an ordinary power command on behalf of the simulator's HTTP control
    /// endpoint.
    pub fn control(&mut self, now: Mono, action: PowerAction, origin: Origin) {
        self.core.machine.command(now, action, origin);
    }

    /// Replaces the user accounts, like an operator who rotates passwords. Open BMC sessions remain
    /// valid.
    pub fn set_accounts(&mut self, accounts: Arc<[Account]>) {
        self.core.accounts = accounts;
        self.core.guard = LoginGuard::default();
    }

    /// Returns the IPMI front end.
    #[must_use]
    pub const fn ipmi(&self) -> &IpmiService {
        &self.ipmi
    }

    /// Returns the Redfish front end.
    #[must_use]
    pub const fn redfish(&self) -> &RedfishService {
        &self.redfish
    }
}

fn fault_occurs(core: &mut Core, kind: FaultKind) -> bool {
    let fraction = core.faults.fraction(kind);
    core.rng.happens(fraction)
}

/// Replaces a response with random bytes of a random length.
fn scramble(core: &mut Core, bytes: &mut Vec<u8>) {
    let length = usize::try_from(core.rng.below(96)).unwrap_or(0) + 1;
    bytes.clear();
    while bytes.len() < length {
        bytes.extend_from_slice(&core.rng.bytes16());
    }
    bytes.truncate(length);
}
