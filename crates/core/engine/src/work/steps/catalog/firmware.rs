//! `firmware.update` and `management.update_firmware`: run one BMC job for each file, and verify
//! each job by reading the firmware versions. Source of the arguments: Ironic
//! `redfish/firmware_utils.py`.
//!
//! An update is attempted again only if it is certain that the BMC never received the file.

mod preview;
mod verify;

use super::{require_power_off, require_redfish};
use crate::work::steps::job::{JobRun, READY_LIMIT};
use crate::work::steps::preview::{Machine, PreviewResult};
use crate::work::steps::step::{Outcome, Step, StepRequest, StepResult, perform};
use crate::work::{Action, ActionResponse, Next, files};
use baton_model::machine::{Call, CallResponse, Findings, FirmwareInventory, Job, ProvisionCall};
use baton_model::node::bios::findings;
use baton_model::node::jobs::{Jobs, PlannedJob, Stage, Update, Versions};
use baton_model::url::Url;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use verify::versions;

/// The maximum number of files in one step. A server has about a dozen components with firmware.
const FILES_MAX: usize = 32;
/// The maximum value of a file's `wait` argument, in seconds: several times the boot time of a
/// server.
const WAIT_S_MAX: u64 = 3600;
/// The longest file name that is sent to a BMC. Some accept only 255 characters for the whole URL.
const NAME_MAX: usize = 100;

pub(super) struct UpdateFirmware;

impl Step for UpdateFirmware {
    type Progress = Jobs;

    fn validate(&self, request: StepRequest<'_>) -> Result<(), String> {
        require_redfish(request)?;
        parse_args(request.step)?;
        require_power_off(request)
    }

    fn preview(&self, step: &Value, machine: &mut Machine<'_>) -> PreviewResult {
        preview::update(step, machine)
    }

    fn begin(&self, run: JobRun<'_>) -> StepResult {
        if !run.has_progress() {
            files::url_for_bmc(run.view, "", "")?;
            // Fetch all files first, so that a bad last file does not leave the machine half
            // updated.
            return perform(parse_args(&run.step)?.iter().map(fetch).collect());
        }
        let Some(update) = run.current_update() else {
            return JobRun::begin_end();
        };
        if run.progress.current.stage == Stage::Fetch {
            return perform(vec![fetch(&update)]);
        }
        let job = job(&run, &update);
        run.begin_stage(job, |current, sent| {
            Ok(verify::actions(&update, &current.before, sent))
        })
    }

    fn on_response(&self, mut run: JobRun<'_>, read: ActionResponse<'_>) -> Result<Next, String> {
        let is_before_update = run.progress.current.stage == Stage::Look;
        match (read.response, run.current_update()) {
            (CallResponse::FirmwareFile(file), Some(_)) => {
                run.progress.current.file = Some(file.clone());
                Ok(run.enter(Stage::Look))
            }
            (CallResponse::FirmwareInventory(found), Some(update)) if is_before_update => {
                Ok(on_versions_before(run, &update, found))
            }
            (CallResponse::FirmwareInventory(found), Some(update)) => {
                verify::on_versions(run, &update, &found.findings, &found.parts, read.waited)
            }
            (CallResponse::Firmware(found), Some(update)) => {
                verify::on_versions(run, &update, found, &Versions::new(), read.waited)
            }
            _ => run.on_tasks(read),
        }
    }

    fn finish(&self, mut run: JobRun<'_>, last: Option<CallResponse>) -> StepResult {
        if run.has_progress() {
            return run.finish_stage(last);
        }
        // All files have been fetched and checked.
        let updates = parse_args(&run.step)?.into_iter();
        run.progress.left = updates.map(PlannedJob::Update).collect();
        Ok(Outcome::Pending(run.start_job(Vec::new())))
    }

    /// The step can be resumed after a takeover, because the node record has the progress of each
    /// BMC job.
    fn can_resume(&self) -> bool {
        true
    }
}

/// Whether the file is skipped, because its component has the file's `version` already.
pub(crate) fn is_installed(update: &Update, versions: &Versions) -> bool {
    let installed = update
        .component
        .as_deref()
        .and_then(|name| versions.get(name));
    installed.is_some_and(|installed| update.version.as_deref() == Some(installed))
}

/// Saves the versions that the result of the update will be compared with.
fn on_versions_before(mut run: JobRun<'_>, update: &Update, found: &FirmwareInventory) -> Next {
    let shown = versions(found.findings.firmware.as_ref());
    if let Some(reason) = unknown_card(update, &shown) {
        return Next::Fail(reason);
    }
    // Record them too, so that a component that is not in the record yet gets its initial version.
    let only_firmware = Findings {
        firmware: found.findings.firmware.clone(),
        ..Findings::default()
    };
    let changes = findings(run.view.node, only_firmware).collect();
    if is_installed(update, &shown) {
        return run.complete_job(changes);
    }
    let current = &mut run.progress.current;
    current.before = verify::before(update, shown, &found.parts, run.view.context.objects);
    if update.component.as_deref() == Some("bios") && update.targets.is_none() {
        current.bios_target.clone_from(&found.bios_target);
    }
    current.stage = Stage::Send;
    run.save(changes)
}

fn fetch(update: &Update) -> Action {
    let call = Call::Provision(ProvisionCall::PrepareFirmware(update.source.clone()));
    Action::poll(call, READY_LIMIT)
}

/// Returns the URL from which the BMC fetches the file.
fn address(run: &JobRun<'_>, update: &Update) -> Result<String, String> {
    let name = format!("firmware/{}", file_name(update));
    files::url_for_bmc(run.view, &run.progress.current.token, &name)
}

/// Returns the job that makes the BMC fetch the file from this conductor. If the file was uploaded
/// to the BMC instead, returns the job that finishes the upload.
fn job(run: &JobRun<'_>, update: &Update) -> Result<Job, String> {
    let current = &run.progress.current;
    if let Some(upload) = &current.upload {
        return Ok(Job::FinishUpload(upload.clone()));
    }
    let bios_target = current.bios_target.clone().map(|path| vec![path]);
    Ok(Job::Flash {
        address: address(run, update)?.into(),
        targets: update.targets.clone().or(bios_target),
    })
}

/// Parses the files of a step. An error is the rest of a sentence that begins with the name of the
/// step.
fn parse_args(step: &Value) -> Result<Vec<Update>, String> {
    let (key, needed) = if step["interface"] == "firmware" {
        ("settings", "component")
    } else {
        ("firmware_images", "checksum")
    };
    let shape =
        || format!("needs args.{key}, a list of 1 to {FILES_MAX} objects with url and {needed}.");
    let list = step["args"][key].as_array();
    let list = list.filter(|list| (1..=FILES_MAX).contains(&list.len()));
    let read = |item: &Value| {
        let given = item.as_object().filter(|_| item[needed].is_string());
        let known = [
            "url",
            "component",
            "checksum",
            "wait",
            "source",
            "targets",
            "version",
        ];
        if let Some(other) = given
            .ok_or_else(shape)?
            .keys()
            .find(|key| !known.contains(&key.as_str()))
        {
            return Err(format!("does not know '{other:.40}' in args.{key}."));
        }
        let update = Update::deserialize(item).map_err(|_| shape())?;
        check_update(&update)?;
        Ok(update)
    };
    let all: Vec<Update> = list
        .ok_or_else(shape)?
        .iter()
        .map(read)
        .collect::<Result<_, _>>()?;
    let different: BTreeSet<_> = all
        .iter()
        .map(|one| (&one.source.url, &one.targets))
        .collect();
    if different.len() < all.len() {
        return Err("names a file twice. The BMC updates all parts that it fits, so name one of them, or set targets.".to_owned());
    }
    Ok(all)
}

fn check_update(update: &Update) -> Result<(), String> {
    let is_checksum = |text: &str| {
        matches!(text.len(), 40 | 64 | 128) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    let is_component = |name: &str| matches!(name, "bios" | "bmc") || name.starts_with("nic:");
    let url = Url::split(&update.source.url);
    if !url.is_web() && !url.has_scheme("file") {
        Err("needs a url that begins with http://, https:// or file://.".to_owned())
    } else if !update.source.checksum.as_deref().is_none_or(is_checksum) {
        Err("needs a SHA-1, SHA-256 or SHA-512 checksum.".to_owned())
    } else if !update.component.as_deref().is_none_or(is_component) {
        Err("knows the components bios, bmc and nic:ID.".to_owned())
    } else if update.version.is_some() && update.component.is_none() {
        Err("needs a component for a file with a version.".to_owned())
    } else if update
        .wait
        .is_some_and(|wait| !(1..=WAIT_S_MAX).contains(&wait))
    {
        Err(format!("may wait between 1 and {WAIT_S_MAX} seconds."))
    } else if update
        .targets
        .iter()
        .flatten()
        .any(|path| !path.starts_with('/'))
    {
        Err("needs Redfish paths in targets.".to_owned())
    } else {
        Ok(())
    }
}

/// Returns the sanitized file name from the URL. The name matters because BMCs detect the kind of
/// firmware by the file extension.
fn file_name(update: &Update) -> String {
    let path = update
        .source
        .url
        .split(['?', '#'])
        .next()
        .unwrap_or_default();
    let mut name = path
        .split('/')
        .skip(3)
        .last()
        .unwrap_or_default()
        .to_owned();
    name.retain(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
    match name[name.len().saturating_sub(NAME_MAX)..].trim_start_matches('.') {
        "" => "firmware.bin".to_owned(),
        name => name.to_owned(),
    }
}

/// Returns an error if this file is for a NIC, and the BMC lists NICs but not that one. Such an
/// update could not be verified.
fn unknown_card(update: &Update, shown: &Versions) -> Option<String> {
    let is_card = |name: &&str| name.starts_with("nic:");
    let name = update.component.as_deref().filter(is_card)?;
    let cards: Vec<_> = shown.keys().map(String::as_str).filter(is_card).collect();
    (!cards.is_empty() && !cards.contains(&name))
        .then(|| format!("the machine has no {name}, but {}", cards.join(", ")))
}
