//! The state that the sockets, the control endpoint and the `Farm` handle of the BMC simulator
//! share: the BMCs, their addresses, the clock and the simulated network switch.

use super::addressing::{BoundEndpoints, MachineCounts};
use crate::bmc::Bmc;
use crate::core::Counters;
use crate::switch::{Passage, Switch, SwitchLimits};
use baton_model::env::Mono;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Machines in a rack: one of 42 units has room for these and two switches.
const RACK_MACHINES: u32 = 40;

/// The name and the BMC addresses of a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MachineInfo {
    /// Its number.
    pub number: u32,
    /// Its name, such as `sim-00007`.
    pub name: String,
    /// The name of the vendor firmware that its BMC imitates.
    pub personality: &'static str,
    /// Its IPMI address and port, if it supports IPMI.
    pub ipmi: Option<SocketAddr>,
    /// The value for `redfish_address`, if it supports Redfish.
    pub redfish: Option<String>,
    /// The value for `redfish_system_id`.
    pub redfish_system_id: Option<String>,
}

impl MachineInfo {
    /// Returns the name of its rack: `r1` for the first 40 machines, and so on.
    #[must_use]
    pub fn rack(&self) -> String {
        format!("r{}", self.number / RACK_MACHINES + 1)
    }
}

/// The state that the sockets, the control endpoint and the `Farm` handle share.
pub(crate) struct Shared {
    pub(super) bmcs: Box<[Mutex<Bmc>]>,
    pub(super) counts: MachineCounts,
    pub(super) ipmi: BoundEndpoints,
    pub(super) redfish: BoundEndpoints,
    pub(super) tls: bool,
    pub(super) ca_pem: Option<String>,
    pub(super) started: Instant,
    pub(crate) seed: u64,
    /// Whether `switch` is `Some`. If there is no network switch, `pass_switch` reads only this
    /// flag, and need not lock the `switch` mutex for every packet.
    pub(super) switched: AtomicBool,
    pub(super) switch: Mutex<Option<Switch>>,
}

impl Shared {
    pub(crate) fn now(&self) -> Mono {
        Mono(u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// The BMC of a machine.
    pub(crate) fn bmc(&self, machine: u32) -> Option<MutexGuard<'_, Bmc>> {
        let slot = self.bmcs.get(usize::try_from(machine).ok()?)?;
        Some(slot.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) const fn total(&self) -> u32 {
        self.counts.total()
    }

    pub(crate) fn ca_pem(&self) -> Option<&str> {
        self.ca_pem.as_deref()
    }

    pub(crate) fn speaks(&self, machine: u32) -> (bool, bool) {
        (
            self.counts.ipmi_ordinal(machine).is_some(),
            self.counts.redfish_ordinal(machine).is_some(),
        )
    }

    pub(crate) fn info(&self, number: u32) -> Option<MachineInfo> {
        let personality = self.bmc(number)?.core.personality;
        let ipmi = self
            .counts
            .ipmi_ordinal(number)
            .and_then(|ordinal| self.ipmi.of(ordinal));
        let ordinal = self.counts.redfish_ordinal(number);
        let at = ordinal.and_then(|ordinal| self.redfish.of(ordinal));
        let scheme = if self.tls { "https" } else { "http" };
        let by_path = matches!(self.redfish, BoundEndpoints::Paths { .. });
        let root = by_path.then(|| format!("/bmc/{number}/redfish/v1"));
        let redfish =
            at.map(|at| format!("{scheme}://{at}{}", root.as_deref().unwrap_or_default()));
        let root = root.as_deref().unwrap_or("/redfish/v1");
        let redfish_system_id = at.map(|_| format!("{root}/Systems/{}", personality.system));
        Some(MachineInfo {
            number,
            name: format!("sim-{number:05}"),
            personality: personality.name,
            ipmi,
            redfish,
            redfish_system_id,
        })
    }

    /// Returns the summed counters of all BMCs, the total number of edges (actual changes of a
    /// machine's power), and the total number of power commands.
    pub(crate) fn totals(&self) -> (Counters, u64, u64) {
        let now = self.now();
        let mut sum = Counters::default();
        let (mut edges, mut commands) = (0, 0);
        for machine in 0..self.total() {
            if let Some(mut bmc) = self.bmc(machine) {
                sum.add(&bmc.core.counters);
                let journal = bmc.core.machine.journal(now);
                edges += journal.edges();
                commands += journal.commands();
            }
        }
        (sum, edges, commands)
    }

    pub(crate) fn set_switch(&self, limits: Option<SwitchLimits>) {
        let mut switch = self.switch.lock().unwrap_or_else(PoisonError::into_inner);
        *switch = limits.map(Switch::new);
        self.switched.store(switch.is_some(), Ordering::Release);
    }

    /// Returns the switch's limits and its numbers of forwarded and dropped packets.
    pub(crate) fn switch(&self) -> Option<(SwitchLimits, u64, u64)> {
        let switch = self.switch.lock().unwrap_or_else(PoisonError::into_inner);
        switch.as_ref().map(|s| (s.limits(), s.passed(), s.lost()))
    }

    /// Passes a request and its response through the switch. Returns the queueing delay, or `None`
    /// if either packet was dropped.
    pub(super) fn pass_switch(&self) -> Option<Duration> {
        if !self.switched.load(Ordering::Acquire) {
            return Some(Duration::ZERO);
        }
        let mut switch = self.switch.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(switch) = switch.as_mut() else {
            return Some(Duration::ZERO);
        };
        let now_us = u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX);
        match (switch.pass(now_us), switch.pass(now_us)) {
            (Passage::After(_), Passage::After(us)) => Some(Duration::from_micros(us)),
            (Passage::Lost, _) | (_, Passage::Lost) => None,
        }
    }
}
