//! Operations on hosts: starting, killing and pausing their processes, and cutting their power or
//! replacing their disks.

use super::net::Host;
use super::process::Process;
use super::{HONEST_SYNC_ONE_IN, World};
use crate::plant::Plant;
use baton_cluster::kv::mem::MemDisk;
use baton_model::port::cluster::{ClusterStatus as _, MemberReport, MemberRole};

impl World {
    /// Starts the conductor of a host that has none.
    pub fn start(&mut self, host: Host) {
        let Some(state) = self.hosts.get_mut(&host) else {
            return;
        };
        if self.processes.contains_key(&host) {
            return;
        }
        state.boots += 1;
        state.paused_since = None;
        self.shared.net.set_power(host, true);
        let chance = self
            .randomness
            .child(&format!("host {host} boot {}", state.boots));
        self.shared
            .trace
            .log(format_args!("conductor {host} starts"));
        let process = Process::start(&self.shared, host, state.boots, state.disk.clone(), chance);
        self.processes.insert(host, process);
    }

    /// `kill -9`: ends the process. The operating system keeps running, so unsynced writes survive.
    pub fn kill(&mut self, host: Host) {
        if self.processes.contains_key(&host) {
            self.shared.net.kill(host, true);
            drop(self.processes.remove(&host));
        }
    }

    /// Cuts the power of a host. Its peers get no TCP reset, and only the `kept` oldest unsynced
    /// writes survive.
    pub fn cut_power(&mut self, host: Host, kept: usize) {
        if self.processes.contains_key(&host) {
            self.shared.net.kill(host, false);
            drop(self.processes.remove(&host));
        }
        self.shared.net.set_power(host, false);
        if let Some(state) = self.hosts.get(&host) {
            state.disk.cut_power(kept);
        }
    }

    /// Gives a host whose process has ended a new, empty disk. Do not call this while another host
    /// is still catching up after losing its disk: committed data that was only on those two disks
    /// would be lost.
    pub fn lose_disk(&mut self, host: Host) {
        if let Some(state) = self.hosts.get_mut(&host) {
            state.disk = MemDisk::default();
            if self.shared.plant == Plant::AckBeforeSync {
                state.disk.sync_only_every(HONEST_SYNC_ONE_IN);
            }
        }
    }

    /// Whether every host is a Raft voter and has applied all log entries, so that losing one disk
    /// loses no committed data. A host whose removal has been requested does not count.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        let conductors = self.conductors();
        let everybody = conductors.len() == self.hosts.len()
            && std::sync::Arc::strong_count(&self.removals) == 1
            && !self
                .hosts
                .values()
                .any(|state| state.paused_since.is_some());
        everybody
            && conductors.values().all(|conductor| {
                let report = conductor.cluster.report();
                let votes = |member: &&MemberReport| {
                    matches!(member.role, MemberRole::Leader | MemberRole::Follower)
                };
                report.members.len() == self.hosts.len()
                    && report.members.iter().filter(votes).count() == self.hosts.len()
                    && report.applied.0 >= self.shared.oracle.last_index()
            })
    }

    /// Returns the number of the host's unsynced disk writes, which a power cut could lose.
    #[must_use]
    pub fn unsynced(&self, host: Host) -> usize {
        self.hosts
            .get(&host)
            .map_or(0, |state| state.disk.buffered())
    }

    /// `SIGSTOP`.
    pub fn pause(&mut self, host: Host) {
        if let Some(state) = self.hosts.get_mut(&host)
            && self.processes.contains_key(&host)
        {
            state.paused_since = state.paused_since.or(Some(self.now));
        }
    }

    /// `SIGCONT`.
    pub fn resume(&mut self, host: Host) {
        if let Some(state) = self.hosts.get_mut(&host)
            && let Some(since) = state.paused_since.take()
            && let Some(process) = self.processes.get_mut(&host)
        {
            process.skip(self.now - since);
        }
    }

    /// Whether a host's process is stopped.
    #[must_use]
    pub fn is_paused(&self, host: Host) -> bool {
        self.hosts
            .get(&host)
            .is_some_and(|state| state.paused_since.is_some())
    }
}
