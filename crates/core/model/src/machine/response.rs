//! The responses to the calls (`Call`) that baton sends to a machine's BMC, its deploy agent and
//! related services.

use super::agent::AgentSteps;
use super::bios_registry::BiosRegistry;
use super::boot::{BootMode, BootState};
use super::call::BmcSession;
use super::event_log::LogPart;
use super::events::EventSource;
use super::health::Health;
use super::indicator::Indicator;
use super::job::{Controller, FirmwareFile, Receipt};
use super::power::PowerReading;
use super::sensor::{Sensor, SensorPart, SensorReport};
use super::system_uuid::SystemUuid;
use super::task::{ListedTask, Task};
use crate::driver::layout::LayoutHint;
use crate::json::Json;
use crate::level::Since;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The successful result of a [`Call`](super::Call).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CallResponse {
    /// Response to `ReadPower`.
    Power(PowerRead),
    /// Response to `Identify`.
    Model(BmcModel),
    /// Response to `ReadBoot`.
    Boot(BootState),
    /// Response to `ReadFirmware`.
    Firmware(Findings),
    /// Response to `ReadInventory`.
    Inventory(Box<Inventory>),
    /// Response to `ReadIndicators`.
    Indicators(Vec<Indicator>),
    /// Response to `ReadSubscriptions`: the subscriptions by id, with the fields that a client may
    /// see.
    Subscriptions(Json),
    /// The call has no result yet. For `Provision`, the operation is still running, and the text
    /// describes its progress. For `ReadBiosRegistry`, the text is the reason to retry later.
    Running(Box<str>),
    /// Response to `ListSteps`.
    Steps(AgentSteps),
    /// Response to `RunStep` with a step that changed RAID volumes: the current volumes.
    Raid(Json),
    /// Success without data. For `Provision`, the operation has finished. For `Send`, the BMC
    /// accepted the command, but its effect is not confirmed yet. For `EndSession`, the BMC session
    /// was ended or did not exist.
    Done,
    /// Response to `ReadResource`: the BMC's document; empty if there is no such resource.
    #[serde(serialize_with = "Since::<2>::variant")]
    Resource(Json),
    /// Response to `FindVif`.
    #[serde(serialize_with = "Since::<2>::variant")]
    PhysicalNetworks(Vec<Box<str>>),
    /// The BMC's response to `ReadSensors`: the readings of one source.
    #[serde(serialize_with = "Since::<2>::variant")]
    SensorPart(SensorPart),
    /// The response to `ReadSensors` that the node's conductor builds from the BMC's responses for
    /// all sensor sources.
    #[serde(serialize_with = "Since::<2>::variant")]
    Sensors(Box<SensorReport>),
    /// Response to `Send` with a job.
    #[serde(serialize_with = "Since::<2>::variant")]
    Receipt(Receipt),
    /// Response to `ReadTask`. Also the response to a job for which the BMC reports an outcome
    /// instead of a task: `Skipped`, or `Failed` for a server error.
    #[serde(serialize_with = "Since::<2>::variant")]
    Task(Task),
    /// Response to `ReadStorage`.
    #[serde(serialize_with = "Since::<2>::variant")]
    Storage(Vec<Controller>),
    /// Response to `PrepareFirmware`.
    #[serde(serialize_with = "Since::<2>::variant")]
    FirmwareFile(FirmwareFile),
    /// Response to `ReadMedia`: each drive as the API shows it.
    #[serde(serialize_with = "Since::<2>::variant")]
    Media(Vec<Json>),
    /// Response to `ReadLog`.
    #[serde(serialize_with = "Since::<2>::variant")]
    LogPart(Box<LogPart>),
    /// Response to `ReadBiosRegistry`: `None` if the BMC has no readable registry.
    #[serde(serialize_with = "Since::<2>::variant")]
    BiosRegistry(Option<BiosRegistry>),
    /// Response to `ReadTasks`: `None` if the BMC keeps no list.
    #[serde(serialize_with = "Since::<3>::variant")]
    Tasks(Option<Vec<ListedTask>>),
    /// Response to `ReadFirmwareInventory`.
    #[serde(serialize_with = "Since::<3>::variant")]
    FirmwareInventory(Box<FirmwareInventory>),
    /// Response to `RunStep` with `deploy.write_image`: the step was not started, because the image
    /// is a bootable container and the deploy interface is `autodetect`.
    #[serde(serialize_with = "Since::<3>::unit_variant")]
    Container,
    /// Response to `WatchEvents`.
    #[serde(serialize_with = "Since::<3>::variant")]
    Events(EventSource),
    /// Response to `ReadFaults`, `ReadLeaks` and `ReadDetectors`.
    #[serde(serialize_with = "Since::<4>::variant")]
    Faults(Faults),
    /// Response to `ReadSystemUuid`: `None` if the machine has none.
    #[serde(serialize_with = "Since::<4>::variant")]
    SystemUuid(Option<SystemUuid>),
    /// Response to `PrepareLive`: the files that were fetched or checked.
    #[serde(serialize_with = "Since::<7>::variant")]
    LiveSource(Box<crate::node::live::Source>),
    /// Response to `RunStep` with `deploy.erase_devices`.
    #[serde(serialize_with = "Since::<8>::variant")]
    Erased(Box<crate::disks::AgentErasure>),
    /// Response to `RunStep` with a step that installs the system: its disk, if the agent names it.
    #[serde(serialize_with = "Since::<8>::variant")]
    Installed(Option<Box<crate::disks::SystemDisk>>),
    /// Response to `RunStep` with a step that baton has added and can do without: the agent's
    /// error. It stays on this conductor.
    #[serde(serialize_with = "Since::<9>::variant")]
    StepFailed(Box<str>),
    /// Response to `ReadHttpBoot`: the override, and the URL if the BMC has one.
    #[serde(serialize_with = "Since::<9>::variant")]
    HttpBoot((BootState, Option<Box<str>>)),
    /// Response to `PrepareMedium`: nothing was prepared, because the other conductor is running.
    #[serde(serialize_with = "Since::<9>::unit_variant")]
    ServedByPeer,
    /// Response to `LoadKernel` and `StartKernel`: the agent has not jumped, and will not.
    #[serde(serialize_with = "Since::<10>::variant")]
    KexecRefused(Box<str>),
    /// Response to `StartKernel`: the agent is silent, so it may have jumped.
    #[serde(serialize_with = "Since::<10>::unit_variant")]
    MayHaveJumped,
}

impl CallResponse {
    /// Whether the response shows that the BMC accepts the credentials. Power sync and the steps
    /// with BMC jobs get one of these responses soon after any login.
    #[must_use]
    pub const fn proves_login(&self) -> bool {
        matches!(self, Self::Power(_) | Self::Tasks(_))
    }
}

/// The result of a search for hardware faults. Only the node's conductor needs it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Faults {
    /// The sensors and parts that are not healthy.
    pub sensors: Vec<Sensor>,
    /// Whether a sensor that can forbid a start may be unread.
    #[serde(skip)]
    pub has_gaps: bool,
    /// Whether a leak detector may be unread.
    #[serde(skip)]
    pub may_lack_detectors: bool,
    /// The leak detectors that the BMC has shown.
    #[serde(skip)]
    pub detectors: super::LeakDetectors,
}

impl From<Vec<Sensor>> for Faults {
    fn from(sensors: Vec<Sensor>) -> Self {
        Self {
            sensors,
            ..Self::default()
        }
    }
}

/// The result of reading the power state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PowerRead {
    /// The power state.
    pub power: PowerReading,
    /// The BMC session that is open after the read, if known. The next command would be sent in
    /// that session.
    pub session: Option<BmcSession>,
    /// The health of the machine, if the same response contains it.
    #[serde(with = "Since::<2>")]
    pub health: Option<Health>,
    /// The paths that the client knows by now. They are not sent to other conductors.
    #[serde(skip)]
    pub layout: LayoutHint,
    /// The UUID of the machine, if it has one. It is not sent to other conductors.
    #[serde(skip)]
    pub uuid: Option<SystemUuid>,
    /// Why `uuid` is missing although the machine is known to have one.
    #[serde(skip)]
    pub uuid_error: Option<Box<super::BmcError>>,
    /// Whether the conductor has found that another node with this UUID is another machine.
    #[serde(skip)]
    pub differs_from_twin: bool,
    /// Whether the BMC is known to show a start only after minutes.
    #[serde(skip)]
    pub starts_slowly: bool,
}

impl PowerRead {
    /// Creates a result without health.
    #[must_use]
    pub const fn new(power: PowerReading, session: Option<BmcSession>) -> Self {
        Self {
            power,
            session,
            health: None,
            layout: LayoutHint(None),
            uuid: None,
            uuid_error: None,
            differs_from_twin: false,
            starts_slowly: false,
        }
    }
}

/// The vendor, model and firmware version of a BMC.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BmcModel {
    /// The vendor, as Ironic records it: the name in ipmitool's table, or the system's
    /// `Manufacturer`.
    pub vendor: Option<Box<str>>,
    /// Model or device id.
    pub model: Option<Box<str>>,
    /// Firmware version.
    pub firmware: Option<Box<str>>,
}

/// The BIOS settings and firmware components that a BMC reports, by name, with the fields that the
/// API shows.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Findings {
    /// BIOS settings; `None` if the BMC reports none.
    pub bios: Option<Json>,
    /// Whether a reset of the settings is pending until the machine starts.
    pub reset_pending: bool,
    /// Firmware components; `None` if the BMC reports none.
    pub firmware: Option<Json>,
}

/// What the BMC reports about the firmware that it can update.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FirmwareInventory {
    /// The same as the response to `ReadFirmware`.
    pub findings: Findings,
    /// The running versions in Redfish's `FirmwareInventory`, by the name of the part. The versions
    /// of parts with the same name are sorted, and joined with `, `.
    pub parts: BTreeMap<String, String>,
    /// The path that `Targets` has to name for a BIOS, on a BMC that takes any other file as its
    /// own firmware. Such a BMC needs the machine to be off while it writes the BIOS.
    pub bios_target: Option<Box<str>>,
}

/// A network port of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FoundPort {
    /// Its MAC address in lower case.
    pub mac: Box<str>,
    /// The port of the switch that its cable leads to, as `local_link_connection`; empty if that is
    /// not known.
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

/// The hardware of a machine, as far as its BMC reports it.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// Memory in MiB.
    pub memory_mb: Option<u64>,
    /// Logical processors.
    pub cpus: Option<u64>,
    /// The CPU architecture, such as `x86_64`.
    pub cpu_arch: Option<Box<str>>,
    /// The size of the disk that an image would be written to, in GiB, minus 1 GiB for the
    /// partition table.
    pub local_gb: u64,
    /// How the firmware boots.
    pub boot_mode: Option<BootMode>,
    /// The manufacturer of the machine.
    pub vendor: Option<Box<str>>,
    /// The NIC ports that are not disabled.
    pub ports: Vec<FoundPort>,
    /// The complete inventory, as the API shows it.
    pub document: Json,
}
impl Inventory {
    /// Returns the disks of an agent's inventory.
    #[must_use]
    pub fn disk_inventory(&self) -> crate::disks::DiskInventory {
        crate::disks::DiskInventory::of(&self.document.to_map().into())
    }
}
