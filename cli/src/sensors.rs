//! Formats the sensors and the event log of a machine for `baton node`.

use super::status::{display_text, fields};
use super::{AdminClient, POLL_INTERVAL, list};
use serde_json::Value;
use std::time::Duration;
use tokio::time::Instant;

/// How long to wait for new readings. It is short, so that a dead BMC does not delay the rest of
/// the output.
const READING_TIMEOUT: Duration = Duration::from_secs(2);

/// Number of the newest entries of the BMC's event log that are shown regardless of severity. The
/// number is small, so that the output fits on one screen.
const NEWEST_MAX: usize = 5;

impl AdminClient {
    /// Fetches the sensor readings of a node. Returns JSON null on failure, for example if the
    /// conductor runs an older version that cannot read sensors.
    pub(super) async fn sensors(&self, node: &str) -> Value {
        let path = format!("/admin/v1/nodes/{node}/sensors");
        let deadline = Instant::now() + READING_TIMEOUT;
        loop {
            let response = self.get(&path).await.unwrap_or_default();
            if response["reading"] != true || Instant::now() >= deadline {
                return response;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Formats the highest current sensor value per unit of measurement, each sensor that is not OK,
/// and the reason why readings are missing, if any.
pub(super) fn lines(response: &Value) -> Vec<String> {
    let amount = |of: &Value, unit: &Value| {
        Some(format!("{} {}", of["value"].as_f64()?, display_text(unit)))
    };
    let (all, mut lines) = (list(&response["sensors"]), Vec::new());
    if let Some(at) = response["read_at"].as_str() {
        lines.push(format!("{}, read at {at}", all.len()));
    }
    let highest = list(&response["highest"]).iter();
    let highest: Vec<String> = highest
        .filter_map(|one| amount(list(&one["points"]).last()?, &one["unit"]))
        .collect();
    lines.extend((!highest.is_empty()).then(|| format!("highest: {}", highest.join(", "))));
    for sensor in all {
        if let Some(health) = sensor["health"].as_str().filter(|health| *health != "OK") {
            let value = amount(sensor, &sensor["unit"]).map(|text| format!(", {text}"));
            let name = display_text(&sensor["name"]);
            lines.push(format!("{health}: {name}{}", value.unwrap_or_default()));
        }
    }
    lines.extend(response["problem"].as_str().map(str::to_owned));
    if response["reading"] == true {
        lines.push("reading; try again in a moment".to_owned());
    }
    lines
}

/// Formats the newest entries of the event log, and older ones that are critical.
pub(super) fn events(response: &Value) -> Vec<String> {
    let log = &response["log"];
    let total = log["total"].as_u64();
    let mut lines = Vec::from_iter(total.map(|n| format!("{n} in the event log of the BMC")));
    for (row, entry) in list(&log["entries"]).iter().enumerate() {
        if row < NEWEST_MAX || entry["severity"] == "Critical" {
            let [at, severity, message] = fields(entry, ["at", "severity", "message"]);
            lines.push(format!("{at}  {severity}: {message}"));
        }
    }
    lines.extend(log["problem"].as_str().map(str::to_owned));
    lines
}
