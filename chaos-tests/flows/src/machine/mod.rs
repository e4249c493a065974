//! A fake machine with its BMC, its deploy agent, its switch port and its storage.
//!
//! The machine has no clock: the caller passes the time to [`Machine::advance`]. The machine
//! refuses the commands that a real machine refuses, and executes all others, however harmful. It
//! records its events in a list, the journal, in which tests can then find the harm.

mod account;
mod agent;
mod bmc;
mod foreign_update;
mod jobs;
mod network;
mod power;

pub use account::Account;
pub use agent::{DELETE_RAID_STEP, ERASE_STEP, INSTALL_STEPS};
pub use network::Connections;
pub use power::{Commands, Handling, Quirk, Switching};

use agent::Agent;
use baton_model::env::Mono;
use baton_model::machine::{BootDevice, BootOrder, PowerAction, SystemUuid};
use baton_model::node::live::Source;
use baton_model::node::provision::ProvisionState::{Deploying, Servicing, Unrescuing};
use baton_model::node::ramdisk::{Heartbeat, Ramdisk, boots_from_volume, is_medium_url};
use baton_model::node::record::NodeRecord;
use foreign_update::ForeignUpdate;
use jobs::Jobs;
pub use jobs::Vendor;
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use std::time::Duration;

/// The durations of a machine's activities.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Durations {
    /// The power-on self-test: from power-on until the firmware loads an operating system.
    pub self_test: Duration,
    /// Each step of the deploy agent.
    pub step: Duration,
    /// The interval between two heartbeats of the deploy agent.
    pub heartbeat: Duration,
    /// How long a firmware or RAID job writes to the hardware. This should be longer than power
    /// sync needs to restore a machine's recorded power state, so that tests notice if power sync
    /// disturbs a job.
    pub job: Duration,
}

/// An entry of a machine's journal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// The machine was powered on, powered off or reset.
    Power {
        /// The kind of change.
        edge: Edge,
        /// True if a conductor commanded the change, false if a person pressed the power button.
        is_commanded: bool,
        /// Whether a firmware or RAID job was writing to the hardware at that moment.
        in_job: bool,
    },
    /// The BMC has received a power command, or has not obeyed another command.
    Command(Option<PowerAction>, Handling),
    /// The BMC has accepted the job of this description.
    Job(String),
    /// The BMC has received a job while another one was writing.
    JobDuringJob,
    /// The deploy agent has completed the step of this name.
    Step(String),
    /// The deploy agent has started the system on the disk by kexec.
    Kexec,
    /// The BMC has refused to eject the medium.
    EjectRefused,
    /// A delayed request of a previous conductor has changed networks or volumes.
    LateRequest,
    /// The leak detector has become wet, or dry.
    Wet(bool),
    /// The BMC has fallen silent, or responds again.
    Silent(bool),
    /// The BMC has reported its leak detector as dry.
    DryReported,
    /// The silent BMC was asked for its leak detector.
    DetectorUnread,
    /// The BMC has reported a leak in a search for all hardware faults.
    LeakReported,
    /// The BMC has refused a login.
    LoginRefused,
    /// The BMC has changed its password.
    PasswordSet,
}

/// A change of the power.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Edge {
    /// From off to on.
    On,
    /// From on to off.
    Off,
    /// A restart without losing power.
    Reset,
}

/// The operating system that a machine runs, or will run after its self-test.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum System {
    /// The machine is off, or has found nothing to boot.
    Nothing,
    /// The operating system on the machine's disk.
    Disk,
    /// A tenant's instance that runs from a virtual medium or a remote volume.
    Live,
    /// The ramdisk with the deploy agent.
    Ramdisk,
    /// iPXE, which reboots the machine until its volume is attached.
    Rebooting,
}

/// The state of one fake machine, with a journal of its events.
#[derive(Clone, Debug)]
pub struct Machine {
    /// The account of the BMC; with `None`, it accepts any password.
    pub account: Option<Account>,
    /// Whether the clock of the BMC has been set.
    pub is_clock_set: bool,
    /// Whether the BMC has sessions, which it has not with basic authentication.
    pub has_sessions: bool,
    /// The UUID of its mainboard.
    pub uuid: Option<SystemUuid>,
    /// How it changes its power after a command.
    pub switching: Switching,
    /// Whether its system hangs, and so ignores a shutdown.
    pub hangs: bool,
    /// The next command that the BMC does not obey.
    pub quirk: Option<Quirk>,
    /// The number of coming hard power-offs that the BMC confirms and drops.
    pub dropped_stops: u8,
    /// When its silent BMC responds again.
    silent_until: Option<Mono>,
    /// Whether its leak detector is wet. The machine starts all the same.
    leaks: bool,
    /// When the commanded change of the power happens.
    switches_at: Option<Mono>,
    durations: Durations,
    now: Mono,
    is_on: bool,
    /// When the self-test ends, and the device that is booted then.
    self_test: Option<(Mono, BootDevice)>,
    system: System,
    agent: Option<Agent>,
    boot_order: Option<BootOrder>,
    medium: Option<Box<str>>,
    http_boot: Option<Box<str>>,
    bios: Map<String, Value>,
    /// The BIOS settings that take effect at the next boot.
    next_bios: Option<Map<String, Value>>,
    sessions: BTreeSet<u32>,
    last_session: u32,
    jobs: Jobs,
    foreign: ForeignUpdate,
    connections: Connections,
    /// The step at which the agent will fail. It fails only one time.
    failing_step: Option<String>,
    /// The number of upcoming ramdisk boots that hang.
    hanging_boots: u32,
    journal: Vec<(Mono, Event)>,
}

impl Machine {
    /// Creates the machine that a node describes, with a running instance if the node is deployed.
    #[must_use]
    pub fn new(node: &NodeRecord, is_on: bool, durations: Durations) -> Self {
        Self {
            account: None,
            is_clock_set: false,
            leaks: false,
            has_sessions: true,
            uuid: None,
            switching: Switching::default(),
            hangs: false,
            quirk: None,
            dropped_stops: 0,
            silent_until: None,
            switches_at: None,
            durations,
            now: Mono(0),
            is_on,
            self_test: None,
            system: if is_on { System::Disk } else { System::Nothing },
            agent: None,
            boot_order: None,
            medium: None,
            http_boot: None,
            bios: Map::from_iter([("Hyperthreading".to_owned(), "Off".into())]),
            next_bios: None,
            sessions: BTreeSet::new(),
            last_session: 0,
            jobs: Jobs::new(durations.job),
            foreign: ForeignUpdate::default(),
            connections: Connections::of(node),
            failing_step: None,
            hanging_boots: 0,
            journal: Vec::new(),
        }
    }

    /// Makes the deploy agent fail the next time it runs this step.
    pub fn fail_at(&mut self, step: &str) {
        self.failing_step = Some(step.to_owned());
    }

    /// Makes the next `count` boots of a ramdisk hang, so that no agent starts.
    pub const fn hang_boots(&mut self, count: u32) {
        self.hanging_boots = count;
    }

    /// Puts a medium into the virtual drive, as a tenant would.
    pub fn insert_medium(&mut self, url: &str) {
        self.medium = Some(url.into());
    }

    /// Returns all events of the machine, the oldest first.
    #[must_use]
    pub fn journal(&self) -> &[(Mono, Event)] {
        &self.journal
    }

    /// Returns how often the journal has this event.
    #[must_use]
    pub fn count(&self, event: &Event) -> usize {
        self.journal()
            .iter()
            .filter(|(_, one)| one == event)
            .count()
    }

    /// Whether the machine is powered on.
    #[must_use]
    pub const fn is_on(&self) -> bool {
        self.is_on
    }

    /// Returns the BIOS settings that are in effect.
    #[must_use]
    pub const fn bios(&self) -> &Map<String, Value> {
        &self.bios
    }

    /// Returns the URL of the medium in the virtual drive.
    #[must_use]
    pub fn medium(&self) -> Option<&str> {
        self.medium.as_deref()
    }

    /// Returns the networks and volumes that the machine is connected to.
    #[must_use]
    pub const fn connections(&self) -> &Connections {
        &self.connections
    }

    /// Returns the operating system that the machine runs, or will run after its self-test. The
    /// record `node` determines which boot files the conductors serve to the machine.
    #[must_use]
    pub fn system(&self, node: &NodeRecord) -> System {
        match (self.self_test, self.system) {
            (Some((_, device)), _) => self.load(device, node),
            (None, System::Rebooting) if self.connections.has_volumes() => System::Live,
            (None, system) => system,
        }
    }

    /// Whether its leak detector is wet.
    #[must_use]
    pub const fn leaks(&self) -> bool {
        self.leaks
    }

    /// Makes the leak detector wet or dry.
    pub fn set_leak(&mut self, leaks: bool) {
        if std::mem::replace(&mut self.leaks, leaks) != leaks {
            self.record(Event::Wet(leaks));
        }
    }

    /// Whether its BMC does not respond.
    #[must_use]
    pub const fn is_silent(&self) -> bool {
        self.silent_until.is_some()
    }

    /// Makes its BMC respond to nothing until `end`.
    pub fn silence_until(&mut self, end: Mono) {
        if self.silent_until.replace(end).is_none() {
            self.record(Event::Silent(true));
        }
    }

    /// Whether the deploy agent is going to fail at a step.
    #[must_use]
    pub const fn will_fail(&self) -> bool {
        self.failing_step.is_some()
    }

    pub(crate) const fn now(&self) -> Mono {
        self.now
    }

    /// Lets time pass until `now`. Returns the heartbeat of its deploy agent, if one is due.
    pub fn advance(&mut self, now: Mono, node: &NodeRecord) -> Option<Heartbeat> {
        self.advance_power(now);
        self.now = now;
        if self.silent_until.take_if(|end| *end <= now).is_some() {
            self.record(Event::Silent(false));
        }
        self.jobs.advance(now);
        self.advance_foreign_update();
        if let Some((_, device)) = self.self_test.take_if(|(end, _)| *end <= now) {
            self.system = self.load(device, node);
            if self.system == System::Ramdisk {
                self.start_agent(device, node);
            }
        }
        self.advance_agent()
    }

    /// When [`advance`](Self::advance) next has something to do.
    #[must_use]
    pub fn next_event(&self) -> Option<Mono> {
        let self_test = self.self_test.map(|(end, _)| end);
        let agent = self.agent.as_ref().and_then(Agent::next_event);
        [
            self.switches_at,
            self.silent_until,
            self_test,
            agent,
            self.jobs.next_event(),
            self.foreign.ends_at,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    fn record(&mut self, event: Event) {
        self.journal.push((self.now, event));
    }

    fn image(&self, device: BootDevice) -> Option<&str> {
        match device {
            BootDevice::Cdrom => self.medium.as_deref(),
            BootDevice::UefiHttp => self.http_boot.as_deref(),
            _ => None,
        }
    }

    /// Returns the operating system that the machine boots from `device`. If `device` has nothing
    /// to boot, the firmware falls back to the disk.
    fn load(&self, device: BootDevice, node: &NodeRecord) -> System {
        let is_network = device == BootDevice::Pxe;
        // Conductors serve a ramdisk over the network only until the agent in that ramdisk has
        // called back.
        let is_served = || Ramdisk::of(node).is_some_and(|ramdisk| ramdisk.url.is_none());
        let state = node.provision_state;
        let has_volume_script = boots_from_volume(node)
            && (state.is_deployed() || matches!(state, Deploying | Servicing | Unrescuing));
        match self.image(device) {
            Some(url) if is_medium_url(url) => System::Ramdisk,
            Some(_) => System::Live,
            None if is_network && is_served() => System::Ramdisk,
            None if is_network && boots_from_volume(node) && self.connections.has_volumes() => {
                System::Live
            }
            None if is_network && has_volume_script => System::Rebooting,
            None if is_network && Source::of(node).is_some() => System::Live,
            None => System::Disk,
        }
    }

    /// Starts the agent if it can get a valid token. An ISO image has a token built in, which is
    /// valid only for the boot that the image was built for. After a network boot, the agent gets
    /// its token from the lookup API.
    fn start_agent(&mut self, device: BootDevice, node: &NodeRecord) {
        if self.hanging_boots > 0 {
            self.hanging_boots -= 1;
            return;
        }
        let is_its_own = |ramdisk: &Ramdisk| {
            let image = self.image(device);
            image.is_none_or(|url| url.contains(ramdisk.files_token()))
        };
        let ramdisk = Ramdisk::of(node).filter(is_its_own);
        self.agent = ramdisk.map(|ramdisk| Agent::new(ramdisk.token(), self.now));
    }
}
