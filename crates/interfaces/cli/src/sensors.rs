//! Formats the sensors and the event log of a machine for `baton node`.

use super::status::cells;
use super::{AdminClient, POLL_INTERVAL};
use baton_admin_types as wire;
use std::time::Duration;
use tokio::time::Instant;

/// How long to wait for new readings. It is short, so that a dead BMC does not delay the rest of
/// the output.
const READING_TIMEOUT: Duration = Duration::from_secs(2);

/// Number of the newest entries of the BMC's event log that are shown regardless of severity. The
/// number is small, so that the output fits on one screen.
const NEWEST_MAX: usize = 5;

impl AdminClient {
    /// Fetches the sensor readings of a node. Returns `None` on failure.
    pub(super) async fn sensors(&self, node: &str) -> Option<wire::Sensors> {
        let path = format!("/admin/v1/nodes/{node}/sensors");
        let deadline = Instant::now() + READING_TIMEOUT;
        loop {
            let response: wire::Sensors = self.fetch(&path).await.ok()?;
            if !response.reading || Instant::now() >= deadline {
                return Some(response);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Formats the highest current sensor value per unit of measurement, each sensor that is not OK,
/// and the reason why readings are missing, if any.
pub(super) fn lines(response: &wire::Sensors) -> Vec<String> {
    let (all, mut lines) = (&response.sensors, Vec::new());
    if let Some(at) = response.read_at.as_deref() {
        lines.push(format!("{}, read at {at}", all.len()));
    }
    let highest = response.highest.iter();
    let highest: Vec<String> = highest
        .filter_map(|one| Some(format!("{} {}", one.points.last()?.value, one.unit)))
        .collect();
    lines.extend((!highest.is_empty()).then(|| format!("highest: {}", highest.join(", "))));
    for sensor in all {
        if let Some(health) = sensor.health.as_deref().filter(|health| *health != "OK") {
            let [name, unit] = cells![sensor.name, sensor.unit];
            let value = sensor.value.map(|value| format!(", {value} {unit}"));
            lines.push(format!("{health}: {name}{}", value.unwrap_or_default()));
        }
    }
    lines.extend(response.problem.as_deref().map(str::to_owned));
    if response.reading {
        lines.push("reading; try again in a moment".to_owned());
    }
    lines
}

/// Formats the newest entries of the event log, and older ones that are critical.
pub(super) fn events(log: &wire::EventLog) -> Vec<String> {
    let total = log.total;
    let mut lines = Vec::from_iter(total.map(|n| format!("{n} in the event log of the BMC")));
    for (row, entry) in log.entries.iter().enumerate() {
        if row < NEWEST_MAX || entry.severity == "Critical" {
            let [at, severity, message] = cells![entry.at, entry.severity, entry.message];
            lines.push(format!("{at}  {severity}: {message}"));
        }
    }
    lines.extend(log.problem.as_deref().map(str::to_owned));
    lines
}
