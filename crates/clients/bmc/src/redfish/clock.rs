//! Reads and sets the clock of a BMC. Source: DSP2046 Manager.

use super::change::version_in;
use super::conversation::Conversation;
use super::decode;
use baton_model::machine::{BmcError, ClockSetting};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use serde_json::{Value, json};

/// By how many seconds a correct clock can differ, as in Ironic.
const TOLERANCE_S: i64 = 1;

/// Parses a time. One without an offset, such as `"2025-01-02 03:04:05 "` of a Cisco M4, is taken
/// as UTC.
pub(super) fn parse_time(text: &str) -> Option<Timestamp> {
    let text = text.trim();
    let without_offset = || Offset::UTC.to_timestamp(text.parse::<DateTime>()?);
    text.parse().or_else(|_| without_offset()).ok()
}

/// Whether the manager's clock shows `time`, plus at most what has passed since `start`.
fn shows(manager: &Value, time: Timestamp, start: Timestamp) -> bool {
    let allowed = -TOLERANCE_S..=Timestamp::now().as_second() - start.as_second() + TOLERANCE_S;
    let shown = manager["DateTime"].as_str().and_then(parse_time);
    shown.is_some_and(|shown| allowed.contains(&(shown.as_second() - time.as_second())))
}

impl Conversation<'_> {
    /// Sets the clock, and reads it back to detect a BMC that ignores the change. The current time
    /// is that of this host, because a time in the command would age in the queue of BMC calls.
    pub(super) async fn set_clock(&mut self, setting: &ClockSetting) -> Result<(), BmcError> {
        let system = self.read_system().await?;
        let path = self.first_manager_path(&system).await?;
        let start = Timestamp::now();
        let response = self.get(&path).await?;
        let manager = decode::resource(&response.body).map_err(|reason| self.garbled(&reason))?;
        if setting.only_if_wrong && shows(&manager, start, start) {
            return Ok(());
        }

        let version = version_in(&response.headers);
        let start = Timestamp::now();
        let current = format!("{:.0}", start.display_with_offset(Offset::UTC));
        let time = setting.time.as_deref().unwrap_or(&current);
        let mut body = json!({"DateTime": time});
        // The offset can be read-only, so it is sent only if it has to change.
        if let Some(offset) = setting.offset.as_deref()
            && manager["DateTimeLocalOffset"] != offset
        {
            body["DateTimeLocalOffset"] = offset.into();
        }
        let response = self.change(&path, version, &body).await?;
        self.check_change(&response)?;

        let manager = self.required(&path).await?;
        if parse_time(time).is_some_and(|time| shows(&manager, time, start)) {
            return Ok(());
        }
        let shown = &manager["DateTime"];
        let reason = format!("its clock shows {shown} instead of {time}; check its NTP settings");
        Err(BmcError::Declined {
            bmc: self.name(),
            operation: self.scope.operation,
            reason: self.clean(&reason),
        })
    }
}
