//! `firmware.update` and `management.update_firmware`: run one BMC job for each file, and verify
//! each job by reading the firmware versions. Source of the arguments: Ironic
//! `redfish/firmware_utils.py`.
//!
//! An update is attempted again only if it is certain that the BMC never received the file.

mod preview;

use super::{require_power_off, require_redfish};
use crate::work::steps::job::{JOB_LIMIT, JobRun, READY_LIMIT, RESULT_LIMIT};
use crate::work::steps::preview::{Machine, PreviewResult};
use crate::work::steps::step::{Outcome, Step, StepRequest, StepResult, perform};
use crate::work::{Action, ActionResponse, Next};
use baton_model::json::Json;
use baton_model::machine::{Call, CallResponse, Findings, Job, ProvisionCall, Task, TaskState};
use baton_model::node::bios::findings;
use baton_model::node::jobs::{CurrentJob, Jobs, PlannedJob, Stage, Update, Versions};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// The maximum number of files in one step. A server has about a dozen components with firmware.
const FILES_MAX: usize = 32;
/// The maximum value of a file's `wait` argument, in seconds: several times the boot time of a
/// server.
const WAIT_S_MAX: u64 = 3600;
/// The longest file name that is sent to a BMC. Some accept only 255 characters for the whole URL.
const NAME_MAX: usize = 100;
/// How long to wait after an update of firmware whose version cannot be read: Ironic's
/// `firmware_update_reboot_delay`.
const UNVERIFIED_WAIT: Duration = Duration::from_secs(300);
/// The maximum number of attempts to transfer one file to a BMC. The conductor that manages the
/// node serves the file, so a restart of that conductor breaks the transfer. A rolling restart of
/// three conductors can break three attempts, which leaves a fourth.
const TRANSFERS_MAX: u8 = 4;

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
            files_url(&run)?;
            // Fetch all files first, so that a bad last file does not leave the machine half
            // updated.
            return perform(parse_args(&run.step)?.iter().map(fetch).collect());
        }
        let Some(update) = current_update(&run) else {
            return run.done(Vec::new());
        };
        if run.progress.current.stage == Stage::Fetch {
            return perform(vec![fetch(&update)]);
        }
        let (job, verify) = (job(&run, &update), verify(&update, &run.progress.current));
        run.begin_stage(job, Ok(verify))
    }

    fn on_response(&self, mut run: JobRun<'_>, read: ActionResponse<'_>) -> Result<Next, String> {
        let Some(update) = current_update(&run) else {
            return Ok(Next::Continue);
        };
        let (node, current) = (run.view.node, &mut run.progress.current);
        match read.response {
            CallResponse::FirmwareFile(file) => {
                current.file = Some(file.clone());
                Ok(run.enter(Stage::Look))
            }
            CallResponse::Firmware(found) if current.stage == Stage::Look => {
                current.before = versions(found);
                if let Some(reason) = unknown_card(&update, &current.before) {
                    return Ok(Next::Fail(reason));
                }
                current.stage = Stage::Send;
                // Store the versions from before the update, so that a component that is not in the
                // node record yet gets its initial version.
                let versions = Findings {
                    firmware: found.firmware.clone(),
                    ..Findings::default()
                };
                Ok(run.save(findings(node, versions).collect()))
            }
            CallResponse::Task(task) => on_task(run, &update, task),
            CallResponse::Firmware(found) => {
                check_installed(
                    &update,
                    &current.before,
                    &versions(found),
                    current.is_confirmed,
                )
                .map_err(|reason| run.not_verified(reason))?;
                Ok(run.complete_job(findings(node, found.clone()).collect()))
            }
            _ => Ok(Next::Continue),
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

fn current_update(run: &JobRun<'_>) -> Option<Update> {
    match run.progress.left.front()? {
        PlannedJob::Update(update) => Some(update.clone()),
        PlannedJob::Job(_) => None,
    }
}

fn fetch(update: &Update) -> Action {
    let call = Call::Provision(ProvisionCall::PrepareFirmware(update.source.clone()));
    Action::poll(call, READY_LIMIT)
}

fn files_url<'a>(run: &JobRun<'a>) -> Result<&'a str, &'static str> {
    let url = run.view.context.settings.files_url.as_deref();
    url.ok_or("BMCs cannot fetch files from this conductor; set `listen` in [deploy]")
}

/// Returns the job that makes the BMC fetch the file from this conductor. If the file was uploaded
/// to the BMC instead, returns the job that finishes the upload.
fn job(run: &JobRun<'_>, update: &Update) -> Result<Job, String> {
    let current = &run.progress.current;
    if let Some(upload) = &current.upload {
        return Ok(Job::FinishUpload(upload.clone()));
    }
    let (url, node, token) = (files_url(run)?, run.view.node.id, &current.token);
    Ok(Job::Flash {
        address: format!("{url}/{node}/{token}/firmware/{}", file_name(update)).into(),
        targets: update.targets.clone(),
    })
}

/// Handles the state of the BMC's task. Some states need different handling for a firmware update;
/// all others go to the common `JobRun::on_task`.
fn on_task(mut run: JobRun<'_>, update: &Update, task: &Task) -> Result<Next, String> {
    let is_before_restart = !run.progress.current.was_restarted;
    // Firmware other than the BMC's own becomes active when the machine starts.
    let needs_restart = is_before_restart && update.component.as_deref() != Some("bmc");
    let message = &task.message;
    match task.state {
        TaskState::Waiting if needs_restart && task.wants_restart => run.power_off(0),
        TaskState::Done if needs_restart || run.awaits_restart() => {
            run.power_off(update.wait.unwrap_or_default())
        }
        TaskState::Uploaded => {
            let current = &mut run.progress.current;
            current.upload = current.receipt.take().and_then(|receipt| receipt.task);
            current.id = run.view.node.revision.0;
            Ok(run.enter(Stage::Send))
        }
        TaskState::NotReceived if is_before_restart => {
            run.progress.failed_transfers += 1;
            if run.progress.failed_transfers < TRANSFERS_MAX {
                // The new job serves the file from this conductor.
                return Ok(run.start_job(Vec::new()));
            }
            Ok(Next::Fail(format!(
                "the file did not reach the BMC in {TRANSFERS_MAX} attempts, and nothing of it was \
                 installed: {message}"
            )))
        }
        TaskState::Failed if is_before_restart && run.view.taken_over => Ok(Next::Fail(format!(
            "the task of the BMC failed after the conductor that served its file was replaced, \
             which may have broken the download: {message}"
        ))),
        _ => run.on_task(task),
    }
}

/// Returns the actions that wait for the new version.
fn verify(update: &Update, current: &CurrentJob) -> Vec<Action> {
    let wait = match (update.wait, previous_version(update, &current.before)) {
        (Some(seconds), _) => Duration::from_secs(seconds),
        (None, Some(_)) => Duration::ZERO,
        (None, None) if update.component.is_some() => UNVERIFIED_WAIT,
        // If the step names no component, the file may be a BIOS, which is written while the
        // machine starts. So wait long enough for that.
        (None, None) => RESULT_LIMIT,
    };
    // If the BMC's task has not confirmed success, the BMC may still be writing firmware. So poll
    // for longer, which keeps the node locked.
    let limit = if current.is_confirmed {
        RESULT_LIMIT
    } else {
        JOB_LIMIT
    };
    vec![
        Action::Settle(wait),
        Action::poll(Call::ReadFirmware, limit),
    ]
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
        let known = ["url", "component", "checksum", "wait", "source", "targets"];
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

/// Extracts the firmware versions from the data of a BMC.
fn versions(found: &Findings) -> Versions {
    let components = found.firmware.iter().flat_map(Json::to_map);
    components
        .filter_map(|(name, known)| Some((name, known["current_version"].as_str()?.to_owned())))
        .collect()
}

fn check_update(update: &Update) -> Result<(), String> {
    let is_checksum = |text: &str| {
        matches!(text.len(), 40 | 64 | 128) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    let is_component = |name: &str| matches!(name, "bios" | "bmc") || name.starts_with("nic:");
    if !matches!(
        update.source.url.split_once("://"),
        Some(("http" | "https" | "file", _))
    ) {
        Err("needs a url that begins with http://, https:// or file://.".to_owned())
    } else if !update.source.checksum.as_deref().is_none_or(is_checksum) {
        Err("needs a SHA-1, SHA-256 or SHA-512 checksum.".to_owned())
    } else if !update.component.as_deref().is_none_or(is_component) {
        Err("knows the components bios, bmc and nic:ID.".to_owned())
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

/// Returns the component and its version before the update, if the BMC has reported one.
fn previous_version<'a>(update: &Update, before: &'a Versions) -> Option<(&'a String, &'a String)> {
    before.get_key_value(update.component.as_deref()?)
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

/// Checks that the update is installed, by comparing the versions. `is_confirmed` is set if the
/// BMC's task has succeeded.
fn check_installed(
    update: &Update,
    before: &Versions,
    now: &Versions,
    is_confirmed: bool,
) -> Result<(), String> {
    let has_changed = |(name, old): (&String, &String)| now.get(name).is_some_and(|new| new != old);
    match previous_version(update, before) {
        Some(previous) if has_changed(previous) => Ok(()),
        Some((name, old)) => Err(format!("{name} still has version {old}")),
        None if is_confirmed || update.component.is_none() && before.iter().any(has_changed) => {
            Ok(())
        }
        None => Err(format!(
            "nothing shows that {} is installed",
            file_name(update)
        )),
    }
}
