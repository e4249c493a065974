//! The protocol for machines: [`Call`] has all requests, and [`CallResponse`] all responses.
//!
//! The node core creates a call, and the same value passes through the node actor and the sync pool
//! to the port ([`Machines`](crate::port::machine::Machines)); the response returns the same way.
//! The properties of a call that those parts need (whether it changes anything, needs the lease or
//! may be repeated, and its time limit) are defined here.

mod agent;
mod bios_registry;
mod boot;
mod call;
mod command;
mod error;
mod event_log;
mod health;
mod indicator;
mod inventory;
mod job;
mod power;
mod provision;
mod response;
mod sensor;

pub use agent::{AgentCall, AgentSteps, Flow};
pub use bios_registry::BiosRegistry;
pub use boot::{BootDevice, BootMode, BootOrder, BootState};
pub use call::{BmcSession, Call};
pub use command::BmcCommand;
pub use error::{BmcError, ErrorClass};
pub use event_log::{LOG_ENTRIES_MAX, LogAlarm, LogEntry, LogPart, LogReport, LogSource};
pub use health::Health;
pub use indicator::{Component, Indicator, IndicatorState};
pub use job::{
    Controller, Drive, FirmwareFile, FirmwareSource, Job, NewVolume, Receipt, Task, TaskState,
    Volume,
};
pub use power::{PowerAction, PowerReading};
pub use provision::{Network, ProvisionCall, ProvisionError, Tenant, WebCall};
pub use response::{BmcIdentity, CallResponse, Findings, FoundPort, Inventory, PowerRead};
pub use sensor::{
    Measure, Peaks, Sensor, SensorCounts, SensorDigest, SensorId, SensorKind, SensorPart,
    SensorReport, SensorSource, Unit,
};
