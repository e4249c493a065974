//! The parameters of a run.

use crate::plant::Plant;

/// What kinds of trouble it likes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum Temper {
    /// All of them.
    #[default]
    Mixed,
    /// Conductors that go on working without knowing that the others have gone on without them.
    Isolating,
}

/// An event that hits many machines at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum BadDay {
    /// Technicians switch the machines off; some are overheated.
    SwitchedOff,
    /// The same, after the operator has held all corrections.
    PlannedWork,
    /// The rack loses its power for some seconds.
    ShortOutage,
    /// The rack loses its power until all nodes have a fault.
    LongOutage,
    /// The cluster is restored from a backup in which running machines are free.
    Restore,
    /// One conductor reaches no BMC for a while.
    BrokenRoute,
    /// No conductor reaches any BMC for a while.
    DeadRack,
    /// All BMC passwords change: half of them in baton first, half of them on the BMC first.
    Rotation,
}

/// What a run is made of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Plan {
    /// Decides everything.
    pub seed: u64,
    /// Conductors.
    pub conductors: u64,
    /// Machines.
    pub machines: u64,
    /// Further machines, which run provisioning flows.
    pub flow_machines: u64,
    /// How long trouble lasts, in simulated milliseconds; zero for a run without any.
    pub trouble_ms: u64,
    /// What kinds of trouble.
    pub temper: Temper,
    /// A bug to plant.
    pub plant: Plant,
    /// The script that takes the place of random failures and requests.
    pub bad_day: Option<BadDay>,
}

impl Plan {
    /// Three conductors, six machines and twenty seconds of trouble.
    #[must_use]
    pub const fn of(seed: u64) -> Self {
        Self {
            seed,
            conductors: 3,
            machines: 6,
            flow_machines: 0,
            trouble_ms: 20_000,
            temper: Temper::Mixed,
            plant: Plant::None,
            bad_day: None,
        }
    }

    /// The same with six more machines that run flows, and a minute of trouble.
    #[must_use]
    pub const fn with_flows(seed: u64) -> Self {
        Self {
            flow_machines: 6,
            trouble_ms: 60_000,
            ..Self::of(seed)
        }
    }

    /// A bad day for a rack of forty machines.
    #[must_use]
    pub const fn on(day: BadDay, seed: u64) -> Self {
        Self {
            machines: 40,
            bad_day: Some(day),
            ..Self::of(seed)
        }
    }

    /// Whether conductors have `fast_track`: in runs with flows and an even seed.
    #[must_use]
    pub const fn has_fast_track(&self) -> bool {
        self.flow_machines > 0 && self.seed.is_multiple_of(2)
    }
}
