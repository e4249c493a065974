//! The requests that baton sends to machines, and their responses: [`Call`] has all requests, and
//! [`CallResponse`] all responses.
//!
//! The node's state machine creates a call. The same value passes through the node's actor and the
//! sync pool (the scheduler of all BMC calls) to the trait
//! [`Machines`](crate::port::machine::Machines). The response returns the same way. This module
//! also defines what those components need to know about a call: whether it changes anything,
//! whether the conductor must still have the right to manage the node, whether it may be repeated,
//! and its time limit.

mod agent;
mod bios_registry;
mod boot;
mod call;
mod command;
mod discard;
mod error;
mod event_log;
mod events;
mod health;
mod indicator;
mod inventory;
mod job;
mod leak_detectors;
mod power;
mod provision;
mod response;
mod sensor;
mod system_uuid;
mod task;

pub use agent::{AgentCall, AgentSteps, Flow, SystemPort};
pub use bios_registry::BiosRegistry;
pub use boot::{BootDevice, BootMode, BootOrder, BootState};
pub use call::{BmcSession, Call};
pub use command::{BmcCommand, ClockSetting, NewPassword};
pub use discard::{Discard, DiscardCounts};
pub use error::{BmcError, Delivery, ErrorClass, Silence};
pub use event_log::{LOG_ENTRIES_MAX, LogAlarm, LogEntry, LogPart, LogReport, LogSource};
pub use events::{Coverage, EventRequest, EventSource};
pub use health::Health;
pub use indicator::{Component, Indicator, IndicatorState};
pub use inventory::is_mac;
pub use job::{Controller, Drive, FirmwareFile, FirmwareSource, Job, NewVolume, Receipt, Volume};
pub use job::{SizeRule, VolumeLimits};
pub use leak_detectors::LeakDetectors;
pub use power::{PowerAction, PowerReading};
pub use provision::{Network, ProvisionCall, ProvisionError, Tenant, WebCall};
pub use response::{
    BmcModel, CallResponse, Faults, Findings, FirmwareInventory, FoundPort, Inventory, PowerRead,
};
pub use sensor::{
    Measure, Peaks, Sensor, SensorCounts, SensorDigest, SensorId, SensorKind, SensorPart,
    SensorReport, SensorSnapshot, SensorSource, Unit, may_be_meter,
};
pub use system_uuid::SystemUuid;
pub use task::{ListedTask, Task, TaskState};
