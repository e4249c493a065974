//! The farm: a set of simulated BMCs that listen on real sockets. The farm owns the listeners, the
//! clock and the tasks, and has no IPMI, Redfish or power logic. The state of each BMC is behind
//! one mutex, which is held briefly and never across an await.

mod addressing;
pub mod config;
mod http;
mod shared;
#[cfg(feature = "ssh")]
mod ssh;
mod tls;
mod udp;

use super::bmc::{Blueprint, Bmc};
use super::control;
use super::core::Counters;
use super::fault::{Fault, FaultError};
use super::guest;
use super::redfish::tree::TreeError;
use super::switch::SwitchLimits;
use addressing::MachineCounts;
use baton_model::env::Mono;
use baton_model::machine::PowerReading;
use config::{FarmConfig, Initial};
pub use shared::MachineInfo;
pub(crate) use shared::Shared;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use tokio::net::TcpListener;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// An error that prevents a farm from starting.
#[derive(Debug, thiserror::Error)]
pub enum FarmError {
    /// The configuration is invalid.
    #[error("{0}")]
    Config(String),
    /// A socket could not be bound.
    #[error("cannot listen on {at} for {what}")]
    Bind {
        /// The service that needs the socket.
        what: &'static str,
        /// The address to bind.
        at: SocketAddr,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// The limit of open files is too low to give each BMC its own socket.
    #[error(
        "cannot open socket number {opened} of {wanted} for {what}: the limit of open files is reached; raise it \
         (`ulimit -n {}`) or give each BMC an address instead of a port, which needs few sockets",
        u64::from(*wanted) * 2 + 1000
    )]
    TooManyFiles {
        /// The service that needs the sockets.
        what: &'static str,
        /// How many were opened.
        opened: u32,
        /// How many are needed.
        wanted: u32,
    },
    /// The CA certificate could not be written.
    #[error("cannot write the CA certificate to {}", path.display())]
    CaFile {
        /// The path of the file.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// The spreadsheet of a rehearsal could not be written.
    #[error("cannot write the list of machines to {}", path.display())]
    Spreadsheet {
        /// The path of the file.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// A directory of recorded Redfish responses cannot be loaded.
    #[error(transparent)]
    Tree(#[from] TreeError),
    /// A certificate could not be made.
    #[error("cannot make a certificate for the simulated BMCs: {0}")]
    Certificate(String),
}

/// `EMFILE` and `ENFILE` of Linux: this process, or the system, has too many open files.
const TOO_MANY_FILES: [i32; 2] = [24, 23];

impl FarmError {
    fn bind(
        what: &'static str,
        at: SocketAddr,
        opened: u32,
        wanted: u32,
        source: io::Error,
    ) -> Self {
        if source
            .raw_os_error()
            .is_some_and(|code| TOO_MANY_FILES.contains(&code))
        {
            Self::TooManyFiles {
                what,
                opened,
                wanted,
            }
        } else {
            Self::Bind { what, at, source }
        }
    }
}

/// A running farm. Dropping it stops it without waiting.
pub struct Farm {
    shared: Arc<Shared>,
    control: Option<SocketAddr>,
    boots: bool,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Farm {
    /// Binds every socket and starts to serve.
    ///
    /// # Errors
    /// The configuration is invalid, a socket cannot be bound, or the CA file cannot be written.
    pub async fn start(config: FarmConfig) -> Result<Self, FarmError> {
        let counts = MachineCounts::of(&config)?;
        addressing::check(config.ipmi_layout, counts.ipmi(), "ipmi")?;
        addressing::check(config.redfish_layout, counts.redfish(), "redfish")?;
        if config.personalities.is_empty() {
            return Err(FarmError::Config("no personality is given".into()));
        }
        let udp = udp::bind(config.ipmi_layout, counts.ipmi())?;
        let tcp = http::bind(config.redfish_layout, counts.redfish())?;
        let mut control = None;
        if let Some(at) = config.control {
            let failed = |source| FarmError::bind("the control endpoint", at, 0, 1, source);
            control = Some(TcpListener::bind(at).await.map_err(failed)?);
        }
        let control_at = control.as_ref().and_then(|one| one.local_addr().ok());
        let tls = if config.tls && counts.redfish() > 0 {
            Some(Arc::new(tls::Tls::new(&config)?))
        } else {
            None
        };
        let shared = Arc::new(Shared {
            bmcs: build(&config, counts),
            counts,
            ipmi: udp.endpoints(),
            redfish: tcp.endpoints(),
            tls: config.tls,
            ca_pem: tls
                .as_ref()
                .filter(|_| !config.self_signed)
                .map(|tls| tls.ca_pem().to_owned()),
            started: Instant::now(),
            seed: config.seed,
            switched: AtomicBool::new(false),
            switch: Mutex::new(None),
        });
        #[cfg(feature = "ssh")]
        ssh::assign_ports(&shared);
        shared.set_switch(config.switch);
        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        udp.start(&shared, &stop, &tasks)?;
        tcp.start(&shared, tls.as_ref(), &stop, &tasks)?;
        let boots = config.guests.is_some();
        if let Some(guests) = config.guests {
            tasks.spawn(guest::run(Arc::clone(&shared), guests, stop.clone()));
        }
        if let Some(listener) = control {
            tasks.spawn(control::serve(Arc::clone(&shared), listener, stop.clone()));
        }
        Ok(Self {
            shared,
            control: control_at,
            boots,
            stop,
            tasks,
        })
    }

    /// All machines.
    pub fn machines(&self) -> impl Iterator<Item = MachineInfo> + '_ {
        (0..self.shared.total()).filter_map(|number| self.shared.info(number))
    }

    /// One machine.
    #[must_use]
    pub fn machine(&self, number: u32) -> Option<MachineInfo> {
        self.shared.info(number)
    }

    /// Whether the machines boot software (a simulated deploy agent or an external program),
    /// instead of having only a power state.
    #[must_use]
    pub const fn boots(&self) -> bool {
        self.boots
    }

    /// Where the control endpoint listens.
    #[must_use]
    pub const fn control(&self) -> Option<SocketAddr> {
        self.control
    }

    /// Returns the CA certificate, if Redfish uses TLS with certificates from the CA.
    #[must_use]
    pub fn ca_pem(&self) -> Option<&str> {
        self.shared.ca_pem()
    }

    /// Returns the time on the farm's clock. The machines' logs of power commands and power changes
    /// use this clock for their timestamps.
    #[must_use]
    pub fn now(&self) -> Mono {
        self.shared.now()
    }

    /// Calls `f` with one BMC locked; returns `None` if there is no such machine. Keep `f` short:
    /// the BMC handles no request meanwhile.
    pub fn with<R>(&self, machine: u32, f: impl FnOnce(&mut Bmc, Mono) -> R) -> Option<R> {
        let mut bmc = self.shared.bmc(machine)?;
        let now = self.shared.now();
        Some(f(&mut bmc, now))
    }

    /// The true power state of a machine.
    #[must_use]
    pub fn power(&self, machine: u32) -> Option<PowerReading> {
        self.with(machine, |bmc, now| bmc.core.machine.power(now))
    }

    /// Changes the power state at once, without a command to the BMC. Ignores an unknown machine.
    pub fn force_power(&self, machine: u32, on: bool) {
        self.with(machine, |bmc, now| bmc.force_power(now, on));
    }

    /// Injects a fault into one BMC. Ignores an unknown machine.
    ///
    /// # Errors
    /// A parameter of the fault is out of range.
    pub fn inject(&self, machine: u32, fault: Fault) -> Result<(), FaultError> {
        fault.check()?;
        self.with(machine, |bmc, now| bmc.inject(now, fault));
        Ok(())
    }

    /// Clears all faults of one BMC.
    pub fn heal(&self, machine: u32) {
        self.with(machine, |bmc, _| bmc.core.faults.clear_all());
    }

    /// Returns the sum of the counters of all BMCs.
    #[must_use]
    pub fn totals(&self) -> Counters {
        self.shared.totals().0
    }

    /// Returns the total number of edges (actual changes of a machine's power) of all machines,
    /// regardless of their cause.
    #[must_use]
    pub fn edges(&self) -> u64 {
        self.shared.totals().1
    }

    /// Sets or removes the simulated network switch that limits the traffic of all BMCs.
    pub fn set_switch(&self, limits: Option<SwitchLimits>) {
        self.shared.set_switch(limits);
    }

    /// Serves until `until` is cancelled, then stops.
    pub async fn run(self, until: CancellationToken) {
        until.cancelled().await;
        self.stop().await;
    }

    /// Closes every socket and waits for the tasks.
    pub async fn stop(self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

impl Drop for Farm {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

fn build(config: &FarmConfig, counts: MachineCounts) -> Box<[Mutex<Bmc>]> {
    let mut blueprint = Blueprint {
        accounts: config.accounts.clone().into(),
        kg: config.kg.as_ref().map(|kg| kg.expose().as_slice().into()),
        personality: &super::redfish::personality::GENERIC,
        limits: config.limits,
        timing: config.timing,
        on: false,
        journal_capacity: config.journal_capacity,
        seed: config.seed,
    };
    let (of_ipmi, of_redfish): (Vec<_>, _) = config.trees.iter().partition(|one| one.is_ipmi());
    (0..counts.total())
        .zip(config.personalities.iter().cycle())
        .map(|(number, personality)| {
            let (ordinal, trees) = match counts.redfish_ordinal(number) {
                None => (number, &of_ipmi),
                Some(ordinal) => (ordinal, &of_redfish),
            };
            let ordinal = usize::try_from(ordinal).ok();
            let tree = ordinal.and_then(|one| trees.get(one.checked_rem(trees.len())?));
            blueprint.personality = personality;
            blueprint.on = match config.initial {
                Initial::On => true,
                Initial::Off => false,
                Initial::Alternate => number % 2 == 0,
                Initial::Recorded => tree.is_some_and(|tree| tree.is_on()),
            };
            let mut bmc = Bmc::new(number, &blueprint);
            if config.vendor_hardware {
                bmc.core.hardware = crate::hardware::Hardware::of(personality);
            }
            Mutex::new(match tree {
                Some(tree) => bmc.replaying(Arc::clone(tree)),
                None => bmc,
            })
        })
        .collect()
}
