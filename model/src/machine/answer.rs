//! What a machine can answer.

use super::agent::AgentSteps;
use super::bios_registry::BiosRegistry;
use super::boot::{BootMode, BootState};
use super::call::BmcSession;
use super::event_log::LogPart;
use super::health::Health;
use super::indicator::Indicator;
use super::job::{Controller, FirmwareFile, Receipt, Task};
use super::power::PowerReading;
use super::sensor::{SensorPart, SensorReport};
use crate::json::Json;
use crate::level::Since;
use serde::{Deserialize, Serialize};

/// The good end of a [`Call`](super::Call).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// To `ReadPower`.
    Power(PowerRead),
    /// To `Identify`.
    Identity(BmcIdentity),
    /// To `ReadBoot`.
    Boot(BootState),
    /// To `ReadFirmware`.
    Firmware(Findings),
    /// To `ReadInventory`.
    Inventory(Box<Inventory>),
    /// To `ReadIndicators`.
    Indicators(Vec<Indicator>),
    /// To `ReadSubscriptions`: each by its id, with the fields that a client may see.
    Subscriptions(Json),
    /// To `Agent`: it is being done. What is known of it. To `ReadBiosRegistry`: why it has to be asked for again later.
    Running(Box<str>),
    /// To `Agent`, with `ListSteps`.
    Steps(AgentSteps),
    /// To `Agent`, with a step that has changed RAID volumes: which there are now.
    Raid(Json),
    /// To `Agent`: it is done. To `Send`: the BMC accepted the command. Its effect is still to be read. To `EndSession`: the BMC knows no such
    /// session (any more).
    Done,
    /// To `ReadResource`: what the BMC answered; empty if it has no such resource.
    #[serde(serialize_with = "Since::<2>::variant")]
    Resource(Json),
    /// To `Agent`, with `FindVif`.
    #[serde(serialize_with = "Since::<2>::variant")]
    PhysicalNetworks(Vec<Box<str>>),
    /// To `ReadSensors`, from the BMC: what this one source tells.
    #[serde(serialize_with = "Since::<2>::variant")]
    SensorPart(SensorPart),
    /// To `ReadSensors`, from the conductor of the node: what all sources have told.
    #[serde(serialize_with = "Since::<2>::variant")]
    Sensors(Box<SensorReport>),
    /// To `Send`, with a job.
    #[serde(serialize_with = "Since::<2>::variant")]
    Receipt(Receipt),
    /// To `ReadTask`.
    #[serde(serialize_with = "Since::<2>::variant")]
    Task(Task),
    /// To `ReadStorage`.
    #[serde(serialize_with = "Since::<2>::variant")]
    Storage(Vec<Controller>),
    /// To `Agent`, with `PrepareFirmware`.
    #[serde(serialize_with = "Since::<2>::variant")]
    FirmwareFile(FirmwareFile),
    /// To `ReadMedia`: each drive as the API shows it.
    #[serde(serialize_with = "Since::<2>::variant")]
    Media(Vec<Json>),
    /// To `ReadLog`.
    #[serde(serialize_with = "Since::<2>::variant")]
    LogPart(Box<LogPart>),
    /// To `ReadBiosRegistry`: `None` if the BMC has none that can be read.
    #[serde(serialize_with = "Since::<2>::variant")]
    BiosRegistry(Option<BiosRegistry>),
}

/// What a read of the power state tells.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PowerRead {
    /// The power state.
    pub power: PowerReading,
    /// The session that is open with the BMC after the read, if it is known: the one that a command would leave in.
    pub session: Option<BmcSession>,
    /// The health of the machine, if the same answer tells it.
    #[serde(with = "Since::<2>")]
    pub health: Option<Health>,
}

impl PowerRead {
    /// A read that says nothing of health.
    #[must_use]
    pub const fn new(power: PowerReading, session: Option<BmcSession>) -> Self {
        Self {
            power,
            session,
            health: None,
        }
    }
}

/// What a BMC says about itself.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BmcIdentity {
    /// Who made it, as Ironic records it: the name in ipmitool's table, or the system's `Manufacturer`.
    pub vendor: Option<Box<str>>,
    /// Model or device id.
    pub model: Option<Box<str>>,
    /// Firmware version.
    pub firmware: Option<Box<str>>,
}

/// What a BMC says about the firmware of its machine: objects by name, with the fields that the API shows.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Findings {
    /// BIOS settings; `None` if it has none to show.
    pub bios: Option<Json>,
    /// The BMC says that a reset of the settings waits for the machine to start.
    pub reset_pending: bool,
    /// Firmware components; `None` if it tells of none.
    pub firmware: Option<Json>,
}

/// A network port of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FoundPort {
    /// Its MAC address in lower case.
    pub mac: Box<str>,
    /// The port of the switch that its cable leads to, as `local_link_connection`; empty if that is not known.
    pub link: Json,
}

impl From<&str> for FoundPort {
    fn from(mac: &str) -> Self {
        Self {
            mac: mac.into(),
            link: Json::EMPTY,
        }
    }
}

/// What a machine is made of, as far as its BMC knows.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// Memory in MiB.
    pub memory_mb: Option<u64>,
    /// Logical processors.
    pub cpus: Option<u64>,
    /// The word for their architecture, such as `x86_64`.
    pub cpu_arch: Option<Box<str>>,
    /// The disk that an image would be written to, in GiB, less one for what a partition table takes.
    pub local_gb: u64,
    /// How the firmware boots.
    pub boot_mode: Option<BootMode>,
    /// Who made the machine.
    pub vendor: Option<Box<str>>,
    /// Network ports that are not switched off.
    pub ports: Vec<FoundPort>,
    /// Everything, as the API shows it.
    pub document: Json,
}
