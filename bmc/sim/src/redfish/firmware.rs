//! Firmware files as a simulated BMC reads them, and the network card that has firmware.

use super::parts::collection;
use crate::core::Core;
use serde_json::{Value, json};
use std::time::Duration;

/// The time after a word such as `takes_ms=` in a file.
pub(crate) fn duration(file: &[u8], word: &str) -> Option<Duration> {
    let text = String::from_utf8_lossy(file);
    let digits = text
        .split_once(word)?
        .1
        .split(|c: char| !c.is_ascii_digit())
        .next()?;
    Some(Duration::from_millis(digits.parse::<u32>().ok()?.into()))
}

/// The name of the file in a complete form with the parameters that OpenBMC wants.
pub(super) fn uploaded(form: &str) -> Option<&str> {
    let (boundary, parts) = form.split_once("\r\n")?;
    let parts = parts.strip_suffix("--\r\n")?.strip_suffix(boundary)?;
    let part = |name| {
        let mut all = parts
            .split(boundary)
            .filter_map(|part| part.split_once("\r\n\r\n"));
        all.find(|(head, _)| head.contains(&format!("; name=\"{name}\"")))
    };
    let parameters: Value = serde_json::from_str(part("UpdateParameters")?.1).ok()?;
    parameters["Targets"][0]
        .as_str()?
        .strip_suffix("/Managers/bmc")?;
    part("UpdateFile")?
        .0
        .split_once("filename=\"")?
        .1
        .split('"')
        .next()
}

/// The network card or its collection, if `rest` of the path is that. It has no serial number, so all machines call it `nic:1`.
pub(super) fn adapter(
    core: &Core,
    rest: &str,
    here: impl Fn() -> String,
    version: Option<&str>,
) -> Option<Value> {
    match rest
        .strip_prefix("/Chassis/")?
        .strip_prefix(core.personality.chassis)?
    {
        "/NetworkAdapters" => Some(collection(&here(), "NetworkAdapter", 1..=1)),
        "/NetworkAdapters/1" => Some(json!({
            "@odata.id": here(), "@odata.type": "#NetworkAdapter.v1_5_0.NetworkAdapter", "Id": "1", "Name": "Network Adapter",
            "Manufacturer": "Baton", "Model": "Simulated Card", "Controllers": [{"FirmwarePackageVersion": version.unwrap_or("1.0")}],
        })),
        _ => None,
    }
}
