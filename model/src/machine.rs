//! The language for machines: [`Call`] is everything that can be said to one, [`Answer`] everything that it can answer.
//!
//! The node core makes a call, and the same value travels through the node actor and the sync pool to the port
//! ([`Machines`](crate::port::machine::Machines)); the answer travels back the same way. What the parts on the way need to
//! know of a call (does it change anything, does it need the lease, may it be repeated, how long may it take) are
//! properties of the call, and stand here.

mod agent;
mod answer;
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
mod sensor;

pub use agent::{AgentCall, AgentFailure, AgentSteps, Flow, Network, Tenant, WebCall};
pub use answer::{Answer, BmcIdentity, Findings, FoundPort, Inventory, PowerRead};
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
pub use sensor::{
    Measure, Peaks, Sensor, SensorCounts, SensorDigest, SensorId, SensorKind, SensorPart,
    SensorReport, SensorSource, Unit,
};
