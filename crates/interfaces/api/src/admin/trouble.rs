//! The problems of a node that need an operator. All reports take them from [`findings`], so that
//! they agree.

use super::failed_stop;
use super::reported::Reported;
use baton_fleet::kinds::deploy::has_failed_reinstallation;
use baton_model::ids::WallMs;
use baton_model::machine::Health;
use baton_model::node::held::{Held, HoldReason};
use baton_model::node::power::PowerState;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::{Fault, NodeRecord, Onsets};
use baton_model::ownership::without_route;
use baton_model::port::power::LiveProblem;
use baton_model::state::ClusterState;

/// When a system that has not reported its start is a problem, in minutes after its deployment. It
/// begins with the default of `baton deploy --wait`, and ends because some images never report.
const SILENT_SYSTEM_MINUTES: std::ops::Range<u64> = 20..24 * 60;

/// Returns the health of a machine if it is worse than `Ok`. Nodes in maintenance are excluded,
/// because an operator already attends to them, and power sync does not refresh their health.
pub(super) fn bad_health(node: &NodeRecord) -> Option<Health> {
    node.health()
        .filter(|health| *health > Health::Ok && !node.maintenance)
}

/// Whether the node's log alarm is open, that is, the BMC has recently logged a critical event.
/// Nodes in maintenance are excluded, because power sync does not clear their alarm.
pub(super) fn has_log_alarm(node: &NodeRecord) -> bool {
    node.log_alarm.as_ref().is_some_and(|alarm| alarm.is_open) && !node.maintenance
}

/// A node is held when power sync stops restoring its power state and waits for an operator's
/// decision. Returns the current reason for that. A hardware fault overrides the original reason,
/// unless the original reason is that the cluster was restored from a backup.
pub(super) const fn held_for(held: &Held) -> HoldReason {
    match held.reason {
        HoldReason::Restore => HoldReason::Restore,
        _ if held.fault.is_some() => HoldReason::Fault,
        reason => reason,
    }
}

/// A problem of a node that needs an operator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NodeProblem<'a> {
    /// The machine must be off, and was last seen on.
    FailedStop,
    NoConductor,
    /// With the conductor that cannot reach the BMC.
    NoRoute(&'a str),
    PreviousPassword,
    OverdueLock,
    /// The node's power state waits for an operator's decision. The fields are the reason and the
    /// current power state.
    Held(HoldReason, Option<PowerState>),
    Protected(ProtectionKind),
    /// The protection `erasure` of a node that is `FailedIntact`.
    ErasureNotBegun,
    /// An erasure between projects has passed a disk.
    UnerasedDisk,
    Login,
    Fault(&'static str),
    Failed(&'static str),
    /// In this failed state, after an undeployment that has not touched the disks.
    FailedIntact(&'static str),
    /// In this failed state, which can be that of a backup. The machine may be in use.
    FailedInUse(&'static str),
    /// In `deploy failed`, with data that nobody has given up.
    FailedReinstallation,
    NotVerified,
    Health(Health),
    /// Critical health that has begun together with that of other machines in the rack.
    RackHealth,
    Log,
    /// The deploy agent does not call in this provision state.
    Boot(&'static str),
    /// The system that `baton deploy` has installed has not reported its start.
    SilentSystem,
    Update,
    Silent,
    /// The power state is older than this many seconds.
    Stale(u64),
}

/// A problem that one node has.
pub(super) struct Finding<'a> {
    pub(super) kind: NodeProblem<'a>,
    pub(super) since: Option<WallMs>,
    pub(super) error: Option<&'a str>,
}

/// Whether the node's image probably runs the script that reports a start.
pub(super) fn can_report_start(node: &NodeRecord) -> bool {
    let installed = node.installed_image();
    let url = installed.get("image_source").and_then(|url| url.as_str());
    url.is_none_or(|url| baton_inventory::distribution::program(url).reports_start())
}

/// Returns all problems of a node.
pub(super) fn findings<'a>(
    state: &'a ClusterState,
    node: &'a NodeRecord,
    reported: &'a Reported,
    now: WallMs,
) -> Vec<Finding<'a>> {
    let mut found = Vec::new();
    let mut add = |kind, since, error| found.push(Finding { kind, since, error });
    let is_bmc_silent = matches!(
        reported.problems.get(&node.id),
        Some((_, LiveProblem::Bmc(_)))
    );
    if let Some(since) = failed_stop::since(node, is_bmc_silent, now) {
        add(NodeProblem::FailedStop, Some(since), None);
    }
    if let Some(held) = node.awaiting_decision() {
        let reason = held_for(held);
        // After a restore, `held.since` is the time of the backup.
        let since = (reason != HoldReason::Restore).then_some(held.since);
        add(NodeProblem::Held(reason, node.power_state), since, None);
    }
    let management = NodeProblem::management_problem(node);
    for protection in node.protections().iter() {
        let is_reported = match protection.kind {
            // The summary counts the nodes in maintenance.
            ProtectionKind::Maintenance => false,
            // These three can be problems of their own.
            ProtectionKind::Restore => !node.is_held_for(HoldReason::Restore),
            ProtectionKind::Fault(fault) => node.fault != Some(fault),
            ProtectionKind::Leak => {
                node.awaiting_decision().map(held_for) != Some(HoldReason::Fault)
            }
            ProtectionKind::Erasure if matches!(management, Some(NodeProblem::FailedIntact(_))) => {
                add(NodeProblem::ErasureNotBegun, Some(protection.since), None);
                false
            }
            ProtectionKind::Erasure => {
                !node.has_provision_lock() && !node.is_held_for(HoldReason::Restore)
            }
            _ => true,
        };
        if is_reported {
            add(
                NodeProblem::Protected(protection.kind),
                Some(protection.since),
                None,
            );
        }
    }
    if let Some(kind) = management {
        let since = match kind {
            NodeProblem::Login => Onsets::of(node).login,
            NodeProblem::Fault(_) => Onsets::of(node).fault,
            _ => node.provision_updated_at,
        };
        add(kind, since, node.error_cause());
    }
    if node.has_passed_disk() {
        add(NodeProblem::UnerasedDisk, None, None);
    }
    if let Some(health) = bad_health(node) {
        add(NodeProblem::Health(health), Onsets::of(node).health, None);
    }
    if has_log_alarm(node) {
        let since = node.log_alarm.as_ref().map(|alarm| alarm.at);
        add(NodeProblem::Log, since, None);
    }
    if let (Some(system), Some(since)) = (&node.system, node.provision_updated_at)
        && system.started.is_none()
        && (node.provision_state, node.power_state)
            == (ProvisionState::Active, Some(PowerState::On))
        && !node.maintenance
        && SILENT_SYSTEM_MINUTES.contains(&(now.0.saturating_sub(since.0) / 60_000))
        && can_report_start(node)
    {
        add(NodeProblem::SilentSystem, Some(since), None);
    }
    if let Some((since, problem)) = reported.problems.get(&node.id) {
        let (kind, text) = match problem {
            LiveProblem::Boot(text) => (NodeProblem::Boot(node.provision_state.as_str()), text),
            LiveProblem::Update(task) => (NodeProblem::Update, task),
            LiveProblem::Bmc(text) => (NodeProblem::Silent, text),
        };
        // A lockout and a fence count as maintenance, but they rely on the BMC.
        let is_attended = node.protections().iter().any(|protection| {
            let kind = protection.kind;
            kind.is_maintenance()
                && !matches!(kind, ProtectionKind::Lockout | ProtectionKind::Fence)
        });
        let is_known = management.is_some() || is_attended;
        if kind != NodeProblem::Silent || !is_known {
            add(kind, Some(*since), Some(&**text));
        }
    }
    if reported.stale.contains(&node.id) {
        add(
            NodeProblem::Stale(reported.stale_after.as_secs()),
            None,
            None,
        );
    }
    if state.owner(node).is_none() {
        add(NodeProblem::NoConductor, None, None);
    }
    for (host, since) in without_route(state.conductors(), node) {
        add(NodeProblem::NoRoute(host), Some(since), None);
    }
    if let Some(since) = node.relies_on_previous_password() {
        add(NodeProblem::PreviousPassword, Some(since), None);
    }
    if let Some(intent) = &node.intent
        && now.0.saturating_sub(intent.since.0) > u64::from(intent.limit_s) * 1000
    {
        add(NodeProblem::OverdueLock, Some(intent.since), None);
    }
    found
}

impl NodeProblem<'_> {
    /// A refused login, a fault and a failed state share the node's last error, so only one counts.
    fn management_problem(node: &NodeRecord) -> Option<Self> {
        let state = node.provision_state;
        if node.login_refused.is_some() {
            Some(Self::Login)
        } else if let Some(fault) = node.fault.filter(|fault| *fault == Fault::Power) {
            Some(Self::Fault(fault.as_str()))
        } else if state.is_failed() && node.is_held_for(HoldReason::Restore)
            || state == ProvisionState::DeployFailed && node.instance_uuid.is_some()
        {
            Some(Self::FailedInUse(state.as_str()))
        } else if has_failed_reinstallation(node) {
            Some(Self::FailedReinstallation)
        } else if state == ProvisionState::CleanFailed && node.has_intact_system {
            Some(Self::FailedIntact(state.as_str()))
        } else if state.is_failed() {
            Some(Self::Failed(state.as_str()))
        } else {
            let not_verified = state == ProvisionState::Enroll && node.last_error.is_some();
            let fault = node.fault.map(|fault| Self::Fault(fault.as_str()));
            fault.or(not_verified.then_some(Self::NotVerified))
        }
    }

    pub(super) fn description(self) -> String {
        match self {
            Self::Held(reason, power) => {
                let power = power_word(power);
                match reason {
                    HoldReason::Brake => format!("unexpectedly {power}, left {power} by the brake"),
                    HoldReason::Hold => format!("switched {power} while corrections were held"),
                    HoldReason::Fault => format!("left {power} because of a hardware fault"),
                    HoldReason::Repeated => format!("{power} for the third time within an hour"),
                    HoldReason::Outage => format!("{power} after a power outage"),
                    HoldReason::Restore => {
                        format!("free in the backup and may be in use now, with power {power}")
                    }
                }
            }
            Self::Protected(kind) => kind.description().to_owned(),
            Self::ErasureNotBegun => Self::Protected(ProtectionKind::Erasure).description(),
            Self::UnerasedDisk => "disk that was not erased between projects".to_owned(),
            Self::FailedStop => "must be off, but may still run".to_owned(),
            Self::NoConductor => "machine without a conductor".to_owned(),
            Self::NoRoute(host) => {
                format!("BMC not reachable from conductor {host}, but from another one")
            }
            Self::PreviousPassword => "managed with the previous password of the BMC".to_owned(),
            Self::OverdueLock => "lock beyond its time limit".to_owned(),
            Self::Boot(state) => format!("stuck in {state}"),
            Self::Update => "not switched while the BMC runs an update".to_owned(),
            Self::SilentSystem => "installed system has not reported its start".to_owned(),
            Self::Silent => "unresponsive BMC".to_owned(),
            Self::Stale(seconds) => format!("power state not read for {seconds} s"),
            Self::Login => "login refused by the BMC".to_owned(),
            Self::Fault(fault) => fault.to_owned(),
            Self::Failed(state) | Self::FailedIntact(state) | Self::FailedInUse(state) => {
                state.to_owned()
            }
            Self::FailedReinstallation => ProvisionState::DeployFailed.as_str().to_owned(),
            Self::NotVerified => "not manageable yet".to_owned(),
            Self::Log => "critical event in the log of the BMC".to_owned(),
            Self::Health(health) => format!("hardware health {}", health.as_str()),
            Self::RackHealth => "hardware health Critical at the same time".to_owned(),
        }
    }

    /// Returns a selector that includes the nodes with this problem; empty if there is none.
    pub(super) fn select(self) -> String {
        match self {
            Self::Held(reason, power) => {
                format!("held={} power={}", reason.as_str(), power_word(power))
            }
            Self::Protected(kind) => format!("protection={}", kind.as_str()),
            Self::ErasureNotBegun => Self::Protected(ProtectionKind::Erasure).select(),
            Self::FailedStop => "protection=emergency-stop,lockout,fence power!=off".to_owned(),
            Self::NoConductor => "conductor=none".to_owned(),
            Self::NoRoute(_) => "route=broken".to_owned(),
            Self::PreviousPassword => "login=previous".to_owned(),
            Self::OverdueLock => "locked=yes".to_owned(),
            Self::Silent
            | Self::SilentSystem
            | Self::UnerasedDisk
            | Self::Update
            | Self::Stale(_) => String::new(),
            Self::Login => "login=refused".to_owned(),
            Self::Fault(fault) => format!("fault={}", fault.replace(' ', "-")),
            Self::Failed(state)
            | Self::FailedIntact(state)
            | Self::FailedInUse(state)
            | Self::Boot(state) => format!("state={}", state.replace(' ', "-")),
            Self::FailedReinstallation => "state=deploy-failed".to_owned(),
            Self::NotVerified => "state=enroll error!=".to_owned(),
            Self::Log => "event=critical".to_owned(),
            Self::RackHealth => Self::Health(Health::Critical).select(),
            Self::Health(health) => {
                format!("health={} maintenance=no", health.as_str().to_lowercase())
            }
        }
    }

    /// Returns the decisions that an operator can make for a node with this problem, as paths below
    /// `/admin/v1/corrections`.
    pub(super) const fn decisions(self) -> &'static [&'static str] {
        match self {
            Self::Held(HoldReason::Restore, _) => &["accept"],
            Self::Held(..) => &["resume", "accept"],
            _ => &[],
        }
    }

    /// Returns the bulk actions that [`Self::help`] suggests.
    pub(super) fn actions(self) -> &'static [&'static str] {
        use ProvisionState::{CleanFailed, DeployFailed, RescueFailed, UnrescueFailed};
        let is = |state: ProvisionState| self == Self::Failed(state.as_str());
        match self {
            Self::Boot(_) => &["abort"],
            Self::FailedReinstallation => &["deploy"],
            Self::SilentSystem => &["reboot"],
            Self::Health(_) => &["set-maintenance"],
            Self::RackHealth => &["soft-off", "emergency-off"],
            Self::Silent => &["sync"],
            Self::Held(HoldReason::Restore, _) | Self::FailedIntact(_) => &["adopt"],
            Self::Protected(ProtectionKind::Erasure) => &["erase"],
            _ if is(CleanFailed) => &["end-maintenance", "release"],
            _ if is(DeployFailed) => &["deploy", "release"],
            _ if is(RescueFailed) || is(UnrescueFailed) => &["rescue", "unrescue"],
            _ => &[],
        }
    }

    pub(super) fn help(self) -> &'static str {
        match self {
            Self::Protected(kind) => kind.remedy(),
            Self::ErasureNotBegun => {
                "If the system is still needed, run `baton lift erasure NAME` before you adopt it."
            }
            Self::UnerasedDisk => {
                "`baton node NAME` shows the disk in the history. While the agent sees it and cannot erase it, no other project gets the machine. Replace or unmap the disk; `baton release NAME --erase` erases a LUN that no other node has shown. If it is gone, or its data may pass on, run `baton lift erasure NAME`."
            }
            Self::FailedStop => {
                "The power-off has not worked; `baton node NAME` shows why. Cut the power at the PDU, then run `baton maintenance on NAME --reason TEXT`, which ends this entry and keeps a lockout."
            }
            Self::NoConductor => "Start a conductor in their conductor group.",
            Self::NoRoute(_) => {
                "Check the routes and the firewall of this conductor. Others manage these nodes, unless they are pinned. They return some minutes after the repair."
            }
            Self::PreviousPassword => {
                "The BMC refuses the stored password. Change it on the BMC, or store the right one with `baton password set`."
            }
            Self::OverdueLock => {
                "`baton lock list` shows the operation; `baton lock break` ends it."
            }
            Self::Boot(_) => {
                "`baton node NAME` shows the details. baton repeats the boot once. `baton abort NAME` ends the wait."
            }
            Self::SilentSystem => {
                "`baton console NAME` shows its boot. If that has failed, reboot it, and check the image. For an image that cannot report, this ends after a day."
            }
            Self::Update => {
                "Wait for the end of the task. If it hangs, `baton ignore-update NAME` overrides it."
            }
            Self::Silent => {
                "Check its network and its power. `baton doctor NAME` calls the BMC again."
            }
            Self::Stale(_) => "`baton node NAME` shows the last error of the BMC.",
            Self::Held(HoldReason::Brake, _) => {
                "Many machines changed at once, so power sync has not corrected these. Find the cause. `baton corrections resume` switches them back; `baton corrections accept` keeps their state."
            }
            Self::Held(HoldReason::Hold, _) => {
                "After the work, `baton corrections resume` switches them back; `baton corrections accept` keeps their state."
            }
            Self::Held(HoldReason::Fault, _) => {
                "`baton corrections` shows the fault. After the repair, `baton corrections resume` starts the machine; `baton corrections accept` leaves it off."
            }
            Self::Held(HoldReason::Repeated, _) => {
                "A processor may overheat: `baton node NAME` shows the event log. `baton corrections resume` starts the machine; `baton corrections accept` leaves it off."
            }
            Self::Held(HoldReason::Outage, _) => {
                "They ran before their BMCs or the conductors stopped responding, or before their BMCs ignored a start; `baton node NAME` shows which. When power and cooling are stable, `baton corrections resume` starts them; `baton corrections accept` leaves them off."
            }
            Self::Held(HoldReason::Restore, _) => {
                "They cannot be allocated, cleaned or deployed. Run `baton adopt NAME` for those that are in use; `baton corrections accept NAME` frees the others."
            }
            Self::Login => {
                "Store the right password with `baton password set`. If the BMC was corrected instead, run `baton maintenance on NAME`, then `off`."
            }
            Self::Fault("power failure") => {
                "`baton node NAME` shows the error. If the BMCs do not respond, check their network and their power. The fault clears automatically when they respond."
            }
            Self::Failed(state) if state == ProvisionState::CleanFailed.as_str() => {
                "Correct the cause, then run `baton maintenance off NAME` and `baton release NAME`. To keep what is left on the disks, run `baton adopt NAME` instead."
            }
            Self::Failed(state) if state == ProvisionState::DeployFailed.as_str() => {
                "Correct the cause, then run `baton deploy NAME` again, or `baton release NAME`."
            }
            Self::Failed(state)
                if state == ProvisionState::RescueFailed.as_str()
                    || state == ProvisionState::UnrescueFailed.as_str() =>
            {
                "Correct the cause, then run `baton rescue NAME`, or `baton rescue NAME --end`."
            }
            Self::FailedIntact(_) => {
                "The erasure had not begun. If the system is still needed, run `baton adopt NAME` and `baton power on NAME`. Otherwise correct the cause, and repeat the operation."
            }
            Self::FailedReinstallation => {
                "Correct the cause, then run `baton deploy NAME --keep-data`, which keeps the data disks. `baton release` and `--overwrite` erase them."
            }
            Self::FailedInUse(_) => {
                "The machine may be in use: it has an instance, or this state is from a backup. Check it first; `baton node NAME` shows what happened."
            }
            Self::NotVerified => {
                "Correct the cause, then run `baton enroll` with its row, or `baremetal node manage NAME`."
            }
            Self::Log => {
                "`baton node NAME` and the node history show the event. This ends after a day, or when the log is cleared."
            }
            Self::RackHealth => {
                "Check the cooling and the power of the rack first; `baton node NAME` shows the sensors. If it overheats, shut its machines down, or run `baton power off --emergency rack=RACK`."
            }
            Self::Health(_) => {
                "`baton node NAME` shows the sensors that are not OK. Repair the machine, or set the node to maintenance until then."
            }
            Self::Fault(_) | Self::Failed(_) => {
                "`baton node NAME` shows what happened. Correct the cause, and retry the operation."
            }
        }
    }
}

/// Returns the word for a power state in a node selector, such as `on` in `power=on`.
pub(super) const fn power_word(state: Option<PowerState>) -> &'static str {
    match state {
        Some(PowerState::On) => "on",
        Some(PowerState::Off) => "off",
        Some(PowerState::Error) | None => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_maintenance_hides_an_unresponsive_bmc_but_a_lockout_does_not() {
        for (kind, is_reported) in [
            (ProtectionKind::Lockout, true),
            (ProtectionKind::Fence, true),
            (ProtectionKind::Maintenance, false),
        ] {
            let node = failed_stop::tests::running(&[kind]);
            let mut reported = Reported::default();
            let silence = LiveProblem::Bmc("no response".into());
            reported.problems.insert(node.id, (WallMs(0), silence));
            let state = crate::empty_state();
            let found = findings(&state, &node, &reported, WallMs(0));
            let is_silent = |finding: &Finding<'_>| finding.kind == NodeProblem::Silent;
            assert_eq!(found.iter().any(is_silent), is_reported, "{kind:?}");
        }
    }

    #[test]
    fn a_system_that_never_reports_is_a_problem_for_a_day() {
        let node = NodeRecord {
            provision_state: ProvisionState::Active,
            provision_updated_at: Some(WallMs(0)),
            power_state: Some(PowerState::On),
            system: serde_json::from_value(json!({"token": "a"})).unwrap(),
            ..NodeRecord::default()
        };
        let (state, reported) = (crate::empty_state(), Reported::default());
        let is_reported = |minutes: u64| {
            let found = findings(&state, &node, &reported, WallMs(minutes * 60_000));
            found
                .iter()
                .any(|one| one.kind == NodeProblem::SilentSystem)
        };
        assert_eq!([19, 20, 1440].map(is_reported), [false, true, false]);
    }
}
