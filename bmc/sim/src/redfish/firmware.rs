//! Firmware updates on a simulated BMC: parses firmware files, and serves the Redfish resource of
//! the NIC whose firmware can be updated.

use super::parts::collection;
use crate::core::Core;
use serde_json::{Value, json};
use std::time::Duration;

/// Returns the number of milliseconds that is written after `key` (such as `takes_ms=`) in a
/// simulated firmware file. Tests use such keys to control how long an update takes.
pub(crate) fn duration(file: &[u8], key: &str) -> Option<Duration> {
    let text = String::from_utf8_lossy(file);
    let digits = text
        .split_once(key)?
        .1
        .split(|c: char| !c.is_ascii_digit())
        .next()?;
    Some(Duration::from_millis(digits.parse::<u32>().ok()?.into()))
}

/// Returns the file name in a multipart form, if the form is complete and has the parameters that
/// OpenBMC requires.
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

/// Returns the `NetworkAdapter` resource of the NIC, or the collection that contains it, if the
/// path `rest` names one of the two. The NIC has no serial number, so baton derives the name of its
/// firmware component from the resource id. That name is `nic:1` on all machines.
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
