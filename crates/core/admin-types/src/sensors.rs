//! The sensors and the event log of a machine.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Sensors {
    pub read_at: Option<String>,
    /// Whether newer values are being read.
    pub reading: bool,
    pub problem: Option<Box<str>>,
    pub sensors: Vec<Sensor>,
    pub highest: Vec<Peaks>,
    pub log: EventLog,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Sensor {
    pub kind: String,
    pub name: Box<str>,
    pub health: Option<String>,
    pub value: Option<f64>,
    pub unit: Option<String>,
}

/// The highest reading among the sensors of one kind, over time.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Peaks {
    pub kind: String,
    pub unit: String,
    pub points: Vec<Point>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Point {
    pub at: Option<String>,
    pub value: f64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct EventLog {
    pub total: Option<u64>,
    pub problem: Option<Box<str>>,
    pub entries: Vec<LogEntry>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct LogEntry {
    pub at: Option<String>,
    pub severity: String,
    pub message: Box<str>,
}
