//! The state that the IPMI and Redfish front ends of one simulated BMC share: the machine, users,
//! faults, limits and counters.

use super::account::{Account, LoginGuard};
use super::activity::{Activity, Event, Harm};
use super::event_log::EventLog;
use super::fault::{FaultKind, Faults, Part};
use super::firmware::{Component, Firmware};
use super::hardware::Hardware;
use super::journal::{Origin, Outcome};
use super::machine::Machine;
use super::random::SplitMix;
use super::redfish::personality::Personality;
use super::replay::Replay;
use baton_bmc::ipmi::wire::code::CompletionCode;
use baton_bmc::vendor::Vendor;
use baton_model::env::Mono;
use baton_model::machine::{PowerAction, PowerReading};
use baton_model::secret::Secret;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A BMC's maximum numbers of sessions, and their idle timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of IPMI sessions, including those being opened.
    pub ipmi_sessions_max: u16,
    /// An IPMI session without traffic ends after this long (IPMI 2.0 §6.12.15: 60 s, ±3 s).
    pub ipmi_idle: Duration,
    /// Maximum number of Redfish sessions.
    pub redfish_sessions_max: u16,
    /// A Redfish session without traffic ends after this long.
    pub redfish_idle: Duration,
}

impl Default for Limits {
    /// At most 16 IPMI sessions, with an idle timeout of 60 s, and at most 16 Redfish sessions,
    /// with an idle timeout of 30 min. freeipmi and OpenBMC also allow about 16 IPMI sessions.
    fn default() -> Self {
        Self {
            ipmi_sessions_max: 16,
            ipmi_idle: Duration::from_secs(60),
            redfish_sessions_max: 16,
            redfish_idle: Duration::from_secs(1800),
        }
    }
}

impl Limits {
    /// Lowers the Redfish session limit and idle timeout to those of the simulated vendor, where
    /// they are known.
    #[must_use]
    pub fn capped_for(mut self, personality: &Personality) -> Self {
        if let Some(vendor) = Vendor::named(personality.file) {
            let most = vendor.sessions_max.unwrap_or(u16::MAX);
            self.redfish_sessions_max = self.redfish_sessions_max.min(most);
            let idle = vendor.sessions_idle.unwrap_or(Duration::MAX);
            self.redfish_idle = self.redfish_idle.min(idle);
        }
        self
    }
}

/// A BMC's statistics, since the start or the last reset of the counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counters {
    /// IPMI datagrams that arrived.
    pub datagrams: u64,
    /// IPMI datagrams sent back.
    pub answers: u64,
    /// IPMI datagrams that were malformed, were replayed, or belonged to no session.
    pub strays: u64,
    /// HTTP requests that arrived.
    pub requests: u64,
    /// Connections accepted.
    pub connections: u64,
    /// Bytes on Redfish connections in both directions, including those of TLS.
    pub tcp_bytes: u64,
    /// Full TLS handshakes.
    pub handshakes_full: u64,
    /// Resumed TLS handshakes.
    pub handshakes_resumed: u64,
    /// Power state reads that were answered.
    pub power_reads: u64,
    /// Power commands that arrived.
    pub power_commands: u64,
    /// Redfish events that were queued for a stream or a subscription.
    pub events: u64,
    /// Restarts of the BMC itself.
    pub bmc_restarts: u64,
    /// Entries of the kind [`Harm`] in the activity log.
    pub harms: u64,
    /// Logins that succeeded.
    pub logins: u64,
    /// Logins refused for their name or password.
    pub logins_refused: u64,
    /// Logins refused because of a lockout.
    pub logins_locked: u64,
    /// Sessions that the client closed.
    pub sessions_closed: u64,
    /// Sessions ended because they were idle.
    pub sessions_expired: u64,
    /// Sessions refused because the session limit was reached.
    pub sessions_refused: u64,
    /// Requests and responses that were dropped by an injected fault or by the simulated network
    /// switch.
    pub swallowed: u64,
}

impl Counters {
    /// Adds another BMC's counters, for totals.
    pub const fn add(&mut self, other: &Self) {
        self.datagrams += other.datagrams;
        self.answers += other.answers;
        self.strays += other.strays;
        self.requests += other.requests;
        self.connections += other.connections;
        self.tcp_bytes += other.tcp_bytes;
        self.handshakes_full += other.handshakes_full;
        self.handshakes_resumed += other.handshakes_resumed;
        self.power_reads += other.power_reads;
        self.power_commands += other.power_commands;
        self.events += other.events;
        self.bmc_restarts += other.bmc_restarts;
        self.harms += other.harms;
        self.logins += other.logins;
        self.logins_refused += other.logins_refused;
        self.logins_locked += other.logins_locked;
        self.sessions_closed += other.sessions_closed;
        self.sessions_expired += other.sessions_expired;
        self.sessions_refused += other.sessions_refused;
        self.swallowed += other.swallowed;
    }
}

/// When a BMC first and last received a power read or power command. Resetting the counters also
/// resets these times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Contacts {
    /// Time of the first read or command.
    pub first: Option<Mono>,
    /// Time of the latest read or command.
    pub last: Option<Mono>,
}

impl Contacts {
    fn record(&mut self, now: Mono) {
        self.first.get_or_insert(now);
        self.last = Some(now);
    }
}

/// The response to each IPMI request of one kind, in place of the simulated one.
#[derive(Clone, Copy, Debug)]
pub struct FixedResponse {
    /// The network function and the command.
    pub request: (u8, u8),
    /// The completion code.
    pub code: CompletionCode,
    /// The data.
    pub data: &'static [u8],
}

/// The state that the IPMI and Redfish front ends of a BMC share.
#[derive(Clone, Debug)]
pub struct Core {
    /// The number of the machine within the simulator, from 0.
    pub number: u32,
    /// The machine that this BMC controls.
    pub machine: Machine,
    /// The machine's events other than power changes.
    pub activity: Activity,
    /// The accounts that may log in.
    pub accounts: Arc<[Account]>,
    /// The BMC key K_G of IPMI, if this BMC has one.
    pub kg: Option<Arc<[u8]>>,
    /// Counts failed logins, and tracks the lockout that they can cause.
    pub guard: LoginGuard,
    /// The vendor firmware that this BMC imitates.
    pub personality: &'static Personality,
    /// The injected faults.
    pub faults: Faults,
    /// Set by tests that spoil one IPMI command.
    pub fixed_response: Option<FixedResponse>,
    pub(crate) hardware: Hardware,
    pub(crate) log: EventLog,
    pub(crate) firmware: Firmware,
    pub(crate) replay: Option<Box<Replay>>,
    /// Session limits.
    pub limits: Limits,
    /// Request and session statistics.
    pub counters: Counters,
    /// For each user, the number of requests other than reads, logins and their own logouts.
    pub writes: BTreeMap<Arc<str>, u64>,
    /// Times of the first and last power read or command.
    pub contacts: Contacts,
    /// The BMC refuses power-on commands before this time.
    pub power_on_blocked_until: Mono,
    /// The port of its SSH server, if it has one.
    pub ssh_port: Option<u16>,
    /// The BMC's random number generator.
    pub rng: SplitMix,
}

impl Core {
    /// Returns the power state that the BMC reports, which an injected fault may falsify.
    pub fn reported(&mut self, now: Mono) -> PowerReading {
        self.counters.power_reads += 1;
        self.contacts.record(now);
        self.shown(now)
    }

    /// Like [`Self::reported`], but does not count as a read of the power state.
    pub(crate) fn shown(&mut self, now: Mono) -> PowerReading {
        match self.faults.claim(now) {
            Some(claim) => claim,
            None => match self.machine.power(now) {
                PowerReading::PoweringOn if self.personality.hides_start() => PowerReading::Off,
                reading => reading,
            },
        }
    }

    /// Returns the broken part if the system's health and IPMI's fault flags show it.
    pub(crate) fn summarized_fault(&self) -> Option<Part> {
        self.faults
            .broken()
            .filter(|_| !self.personality.is_openbmc())
    }

    /// Passes a power command to the machine, unless an injected fault makes the BMC ignore or
    /// refuse it.
    pub fn command(&mut self, now: Mono, action: PowerAction, origin: Origin) -> Outcome {
        self.counters.power_commands += 1;
        self.contacts.record(now);
        // x86-power-control drops each command while it holds the button.
        if self.faults.has(FaultKind::IgnoresCommands) || self.machine.is_button_held(now) {
            self.machine.ignored(now, action, origin);
            return Outcome::Ignored;
        }
        if action == PowerAction::On && now < self.power_on_blocked_until {
            return Outcome::Busy;
        }
        let outcome = if action == PowerAction::Off && self.personality.is_openbmc() {
            self.machine.hold_button(now, origin)
        } else {
            self.machine.command(now, action, origin)
        };
        if action == PowerAction::Off && outcome == Outcome::Started {
            self.power_on_blocked_until = now + self.faults.power_on_delay();
        }
        outcome
    }

    /// Returns the version of the firmware that a component runs.
    pub(crate) fn version(&self, component: Component) -> &str {
        self.firmware.active(component).unwrap_or(match component {
            Component::Bios | Component::Bmc => self.personality.firmware,
            Component::Nic => "1.0",
        })
    }

    pub(crate) fn record_harm(&mut self, now: Mono, harm: Harm, job: String) {
        self.counters.harms += 1;
        self.activity.write(now, Event::Harm { harm, job });
    }

    /// Decides at random whether the next request fails with an injected internal error.
    pub fn fails_request(&mut self) -> bool {
        let fraction = self.faults.fraction(FaultKind::InternalError);
        self.rng.happens(fraction)
    }

    /// Whether the BMC accepts a login attempt now; false during a lockout.
    pub fn admits(&mut self, now: Mono) -> bool {
        let admitted = self.guard.admits(now, self.faults.lockout());
        if !admitted {
            self.counters.logins_locked += 1;
        }
        admitted
    }

    /// Records a failed login.
    pub fn bad_login(&mut self, now: Mono) {
        self.counters.logins_refused += 1;
        self.guard.record_failure(now, self.faults.lockout());
    }

    /// Records a successful login.
    pub const fn good_login(&mut self) {
        self.counters.logins += 1;
        self.guard.record_success();
    }

    /// The account of this name.
    #[must_use]
    pub fn account(&self, name: &str) -> Option<&Account> {
        self.accounts.iter().find(|account| &*account.name == name)
    }

    /// Changes the password of the account with this index. Returns `false` if the firmware does
    /// not allow the length.
    pub(crate) fn set_password(&mut self, index: usize, password: &str) -> bool {
        let (shortest, longest) = self.personality.quirks.accounts.length;
        let is_allowed = (shortest..=longest).contains(&password.len());
        let account = Arc::make_mut(&mut self.accounts).get_mut(index);
        let Some(account) = account.filter(|_| is_allowed) else {
            return false;
        };
        account.password = Secret::new(password.into());
        self.faults.clear(FaultKind::FactoryPassword);
        true
    }

    /// The machine's globally unique id: the same bytes over IPMI and Redfish.
    #[must_use]
    pub fn guid(&self) -> [u8; 16] {
        let mut guid = *b"baton-\x40sim\x80\0\0\0\0\0"; // version nibble 4, variant nibble 8
        let (_, tail) = guid.split_at_mut(12);
        tail.copy_from_slice(&self.number.to_be_bytes());
        guid
    }
}
