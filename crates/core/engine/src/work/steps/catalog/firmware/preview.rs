//! The dry run of a firmware update. It does not fetch the files.

use super::{is_installed, parse_args, unknown_card, versions};
use crate::work::steps::preview::{Machine, NoPreview, PreviewResult};
use baton_model::machine::{Call, CallResponse};
use baton_model::port::dry_run::{Change, PlannedFile, Preview, Restart};
use baton_model::url::Url;
use serde_json::Value;

pub(super) fn update(step: &Value, machine: &mut Machine<'_>) -> PreviewResult {
    let CallResponse::Firmware(found) = machine.read(Call::ReadFirmware)? else {
        return Err(NoPreview::unexpected_response());
    };
    let installed = machine
        .versions
        .get_or_insert_with(|| versions(found.firmware.as_ref()));
    let (mut changes, mut restart) = (Vec::new(), Restart::No);
    for update in parse_args(step).map_err(NoPreview::Fails)? {
        if let Some(reason) = unknown_card(&update, installed) {
            return Err(NoPreview::Fails(reason));
        }
        let component = update.component.as_deref();
        let current = component.and_then(|name| installed.get(name));
        let current = current.filter(|version| !version.is_empty());
        let file = PlannedFile {
            component: update.component.clone(),
            current_version: current.map(|version| version.as_str().into()),
            version: update.version.clone(),
            url: Url::split(&update.source.url).to_string(),
        };
        if is_installed(&update, installed) {
            changes.push(Change::SkipFirmware(file));
            continue;
        }
        if !update.is_for_bmc() {
            restart = Restart::Yes;
        }
        match component {
            Some(name) => {
                let version = file.version.as_deref().unwrap_or_default();
                let known = installed.entry(name.to_owned());
                known.and_modify(|known| *known = version.to_owned());
            }
            // The file can be for any component.
            None => installed.values_mut().for_each(String::clear),
        }
        changes.push(Change::UpdateFirmware(file));
    }
    Ok(Some(Preview { changes, restart }))
}
