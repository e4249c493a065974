//! The parameters of a run.

use crate::plant::Plant;

/// The kinds of faults that the fault injector (`Nemesis`) chooses from.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum FaultMix {
    /// All kinds of faults.
    #[default]
    Mixed,
    /// Mostly pauses and partitions, in which a conductor keeps working after the others have taken
    /// over.
    Isolating,
}

/// An event that hits many machines at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum BadDay {
    /// Technicians switch the machines off; some are overheated.
    SwitchedOff,
    /// Technicians switch the machines off after the operator has suspended all corrections by
    /// power sync.
    PlannedWork,
    /// The rack loses its power for some seconds.
    ShortOutage,
    /// The rack loses its power for so long that every node's `fault` field is set.
    LongOutage,
    /// The cluster is restored from a backup that lists machines as unused although they are
    /// running now.
    Restore,
    /// One conductor reaches no BMC for a while.
    BrokenRoute,
    /// No conductor reaches any BMC for a while.
    DeadRack,
    /// All BMC passwords change. For half of the machines, the password changes in baton first; for
    /// the other half, on the BMC first.
    Rotation,
    /// Fleet operations run under faults, while other users stop and claim their machines.
    Operations,
    /// Disks, links or CPUs are slow, while clients request work and an operator stops machines.
    Slowness,
    /// nova-compute compares servers and serves tenants under faults, while operators switch the
    /// machines.
    Nova,
}

/// A subset of a list of up to 64 faults or events, by their positions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Subset {
    chosen: u64,
    /// Chosen members that are still drawn, and then skipped. So the rest of a run keeps its times.
    left_out: u64,
}

impl Subset {
    /// The whole list.
    pub const ALL: Self = Self {
        chosen: u64::MAX,
        left_out: 0,
    };

    /// Returns the subset with these positions.
    pub fn of(positions: impl IntoIterator<Item = usize>) -> Self {
        let chosen = positions.into_iter().map(|at| 1 << at).sum();
        Self {
            chosen,
            left_out: 0,
        }
    }

    pub(crate) const fn is_chosen(self, at: usize) -> bool {
        self.chosen >> at & 1 == 1
    }

    pub(crate) const fn has(self, at: usize) -> bool {
        self.is_chosen(at) && self.left_out >> at & 1 == 0
    }

    pub(crate) const fn leave_out(&mut self, at: usize) {
        self.left_out |= 1 << at;
    }
}

/// The parameters of one simulation run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Plan {
    /// The seed of all random choices.
    pub seed: u64,
    /// The number of conductors.
    pub conductors: u64,
    /// The number of machines that are only switched on and off.
    pub machines: u64,
    /// Further machines, which run provisioning flows.
    pub flow_machines: u64,
    /// Further machines, whose users stop, fence and start them.
    pub protected_machines: u64,
    /// What happens to those.
    pub events: Subset,
    /// The faults that can be injected.
    pub faults: Subset,
    /// The step of the simulated time. It must divide 10.
    pub tick_ms: u64,
    /// How long faults are injected, in simulated milliseconds; zero for a run without faults.
    pub faults_ms: u64,
    /// The kinds of faults to inject.
    pub fault_mix: FaultMix,
    /// The deliberate bug to enable, which the checks should detect.
    pub plant: Plant,
    /// A scripted event that replaces the random faults and requests.
    pub bad_day: Option<BadDay>,
}

impl Plan {
    /// Returns a plan with three conductors, six machines and twenty seconds of faults.
    #[must_use]
    pub const fn of(seed: u64) -> Self {
        Self {
            seed,
            conductors: 3,
            machines: 6,
            flow_machines: 0,
            protected_machines: 0,
            events: Subset::ALL,
            faults: Subset::ALL,
            tick_ms: 1,
            faults_ms: 20_000,
            fault_mix: FaultMix::Mixed,
            plant: Plant::None,
            bad_day: None,
        }
    }

    /// Like `of`, with six more machines that run flows, and a minute of faults.
    #[must_use]
    pub const fn with_flows(seed: u64) -> Self {
        Self {
            flow_machines: 6,
            faults_ms: 60_000,
            ..Self::of(seed)
        }
    }

    /// Returns a plan in which the event `day` hits a rack of forty machines.
    #[must_use]
    pub const fn on(day: BadDay, seed: u64) -> Self {
        Self {
            machines: 40,
            bad_day: Some(day),
            ..Self::of(seed)
        }
    }

    /// Returns a plan with fleet operations, which add their own machines.
    #[must_use]
    pub const fn with_operations(seed: u64) -> Self {
        Self {
            machines: 1,
            faults_ms: 40_000,
            ..Self::on(BadDay::Operations, seed)
        }
    }

    /// Returns a plan with slowness, which adds its own machines.
    #[must_use]
    pub const fn with_slowness(seed: u64, conductors: u64) -> Self {
        Self {
            conductors,
            machines: 1,
            ..Self::on(BadDay::Slowness, seed)
        }
    }

    /// Returns a plan in which nova-compute runs.
    #[must_use]
    pub const fn with_nova(seed: u64) -> Self {
        Self {
            machines: 6,
            ..Self::on(BadDay::Nova, seed)
        }
    }

    /// Whether the conductors' option `fast_track` is on. It is on if the run has flows and the
    /// seed is even.
    #[must_use]
    pub const fn has_fast_track(&self) -> bool {
        self.flow_machines > 0 && self.seed.is_multiple_of(2)
    }
}
