//! Verifies a firmware update by comparing versions, and restarts a BMC whose new firmware is not
//! active yet.
//!
//! The version of the named component decides. If the step names none, or its version is unknown,
//! any part in the BMC's `FirmwareInventory` has to change.

use super::file_name;
use crate::work::steps::job::{JOB_LIMIT, JobRun, READY_LIMIT, RESULT_LIMIT, await_idle};
use crate::work::{Action, Next};
use baton_model::json::Json;
use baton_model::machine::{BmcCommand, Call, Findings, Job};
use baton_model::node::bios::findings;
use baton_model::node::jobs::{self, SentJob, Update, Versions};
use baton_model::object::{Kind, Object};
use std::sync::Arc;
use std::time::Duration;

/// How long to wait after an update that changes no version which baton can read: Ironic's
/// `firmware_update_reboot_delay`.
const UNVERIFIED_WAIT: Duration = Duration::from_secs(300);

/// How often a BMC is restarted to activate its firmware. The second restart replaces a first one
/// that was lost.
const BMC_RESTARTS_MAX: u64 = 2;

/// After a takeover, an announced restart may never have been sent. A BMC goes down within seconds
/// of that command, so it has not arrived if the old version still responds after this time.
const LOST_RESTART_WAIT: Duration = Duration::from_secs(60);

/// Versions as short as `1.0` are too common to link a file to one of a machine's many parts.
const COMMON_VERSION_LEN: usize = 3;

/// Distinguishes the parts of `FirmwareInventory` from the components in `CurrentJob::before`.
const PART: &str = "part:";

/// Extracts the versions from a table of firmware components.
pub(super) fn versions(components: Option<&Json>) -> Versions {
    let components = components.into_iter().flat_map(Json::to_map);
    components
        .filter_map(|(name, known)| Some((name, known["current_version"].as_str()?.to_owned())))
        .collect()
}

fn with_parts(mut versions: Versions, parts: &Versions) -> Versions {
    let parts = parts.iter();
    versions.extend(parts.map(|(name, version)| (format!("{PART}{name}"), version.clone())));
    versions
}

/// Returns the value for `CurrentJob::before`, given the components that the BMC shows.
pub(super) fn before(
    update: &Update,
    mut shown: Versions,
    parts: &Versions,
    objects: &[Arc<Object>],
) -> Versions {
    // HPE hides its network cards while the machine is off, so use the recorded version then.
    let recorded = objects.iter().find(|one| one.kind == Kind::Firmware);
    let mut recorded = versions(recorded.map(|one| one.json()));
    if let Some((name, version)) = update
        .component
        .as_deref()
        .and_then(|name| recorded.remove_entry(name))
    {
        shown.entry(name).or_insert(version);
    }
    match component(update, &shown) {
        Some(_) => shown,
        None => with_parts(shown, parts),
    }
}

/// Returns the name and the version of the update's component, if both are known.
fn component<'a>(update: &Update, versions: &'a Versions) -> Option<(&'a String, &'a String)> {
    versions.get_key_value(update.component.as_deref()?)
}

fn has_parts(versions: &Versions) -> bool {
    versions.keys().any(|name| name.starts_with(PART))
}

/// Returns the actions that wait for the new version.
pub(super) fn actions(update: &Update, before: &Versions, sent: &SentJob) -> Vec<Action> {
    let has_parts = has_parts(before);
    let wait = match update.wait {
        _ if sent.is_skipped || sent.is_unlisted => Duration::ZERO,
        Some(seconds) => Duration::from_secs(seconds),
        None if has_parts || component(update, before).is_some() => Duration::ZERO,
        None if update.component.is_some() => UNVERIFIED_WAIT,
        // If the step names no component, the file may be a BIOS, which is written while the
        // machine starts. So wait long enough for that.
        None => RESULT_LIMIT,
    };
    // If the BMC's task has not confirmed success, the BMC may still be writing firmware. So poll
    // for longer, which keeps the node locked.
    let limit = if sent.is_confirmed {
        RESULT_LIMIT
    } else {
        JOB_LIMIT
    };
    let call = if has_parts {
        Call::ReadFirmwareInventory
    } else {
        Call::ReadFirmware
    };
    vec![Action::Settle(wait), Action::poll(call, limit)]
}

/// Handles the versions after the update. `waited` is how long they have been polled.
pub(super) fn on_versions(
    run: JobRun<'_>,
    update: &Update,
    found: &Findings,
    parts: &Versions,
    waited: Duration,
) -> Result<Next, String> {
    let (node, current) = (run.view.node, &run.progress.current);
    let sent = current.stage.sent().ok_or("the job was not sent")?;
    let now = with_parts(versions(found.firmware.as_ref()), parts);
    let Err(reason) = check_installed(update, &current.before, sent, &now, waited) else {
        return Ok(run.complete_job(findings(node, found.clone()).collect()));
    };
    if sent.is_skipped {
        return Ok(Next::Fail(format!(
            "the BMC has skipped the file as installed, but {reason}"
        )));
    }
    // No other job has these ids, because ids are revisions, and each job causes several.
    let announced =
        (1..=BMC_RESTARTS_MAX).find(|count| jobs::is_announced(node, current.id + count));
    let restarts = announced.unwrap_or_default();
    // Most BMCs restart by themselves, and must not be disturbed then. So unless the BMC asks for
    // the restart, wait until it is clear that none comes.
    let is_due = waited
        >= match restarts {
            0 if update.is_for_bmc() && sent.awaits_activation => Duration::ZERO,
            1 if run.view.taken_over => LOST_RESTART_WAIT,
            _ => READY_LIMIT,
        };
    let may_be_for_bmc =
        update.is_for_bmc() || update.component.is_none() && sent.awaits_activation;
    if may_be_for_bmc && sent.is_confirmed && is_due && restarts < BMC_RESTARTS_MAX {
        let restart = BmcCommand::Job(Box::new((current.id + restarts + 1, Job::RestartBmc)));
        return Ok(Next::Run(vec![await_idle(true), Action::Send(restart)]));
    }
    run.not_verified(reason)
}

fn check_installed(
    update: &Update,
    before: &Versions,
    sent: &SentJob,
    now: &Versions,
    waited: Duration,
) -> Result<(), String> {
    // A part that appears or disappears beside others of its name is no change of version.
    let count = |name: &str, versions: &str| {
        name.starts_with(PART)
            .then(|| versions.matches(", ").count())
    };
    let has_changed = |(name, old): (&String, &String)| {
        now.get(name)
            .is_some_and(|new| new != old && count(name, new) == count(name, old))
    };
    // Dell and others install the same version again without saying so. Only the file's name then
    // tells this from an update that has had no effect.
    let was_installed = |(_, old): (&String, &String)| {
        sent.is_confirmed && waited >= UNVERIFIED_WAIT && names_version(&file_name(update), old)
    };
    if super::is_installed(update, now) && sent.is_confirmed {
        return Ok(());
    }
    match component(update, before) {
        Some(previous) if has_changed(previous) => Ok(()),
        Some((name, old)) if update.version.is_some() => {
            Err(format!("{name} still has version {old}"))
        }
        _ if sent.is_skipped => Ok(()),
        Some(previous) if was_installed(previous) => Ok(()),
        Some((name, old)) => Err(format!("{name} still has version {old}")),
        None if has_parts(before) => {
            let is_installed = before.iter().any(|one| {
                has_changed(one) || one.1.len() > COMMON_VERSION_LEN && was_installed(one)
            });
            let reason = || "no version in the BMC's firmware inventory has changed".to_owned();
            is_installed.then_some(()).ok_or_else(reason)
        }
        None if sent.is_confirmed
            || update.component.is_none() && before.iter().any(has_changed) =>
        {
            Ok(())
        }
        None => Err(format!(
            "nothing shows that {} is installed",
            file_name(update)
        )),
    }
}

/// Returns the numbers with a dot in `text`, such as `2.72` in `U32 v2.72 (09/29/2022)`.
fn dotted_numbers(text: &str) -> impl Iterator<Item = &str> {
    let numbers = text.split(|c: char| !c.is_ascii_digit() && c != '.');
    numbers
        .map(|one| one.trim_matches('.'))
        .filter(|one| one.contains('.'))
}

/// Whether the name of a firmware file contains the number of this version.
fn names_version(file: &str, version: &str) -> bool {
    let number = dotted_numbers(version).next();
    number.is_some_and(|number| dotted_numbers(file).any(|one| one == number))
}

#[cfg(test)]
mod tests {
    use super::names_version;

    #[test]
    fn the_names_of_vendors_files_contain_their_versions() {
        for (file, version, expected) in [
            ("BIOS_4YHKW_WN64_2.19.1.EXE", "2.19.1", true),
            ("BIOS_4YHKW_WN64_2.19.1.EXE", "2.19", false),
            ("BIOS_4YHKW_WN64_12.19.1.EXE", "2.19.1", false),
            ("U32_2.72_09_29_2022.fwpkg", "U32 v2.72 (09/29/2022)", true),
            (
                "lnvgy_fw_xcc_afbt58b-5.70_anyos_noarch.uxz",
                "58B-5.70",
                true,
            ),
            ("ucs-c240m5-huu-4.1.3f.iso", "4.1(3d)", false),
            ("bios-1.bin", "1", false),
        ] {
            assert_eq!(names_version(file, version), expected, "{file} {version}");
        }
    }
}
