//! The table of all *checks*: the reads at the BMC before a command (ADR 71). A row says when its
//! check applies, what it reads, how long it may take, and what its failure means.
//! `docs/explanation/checks.md` has the same table, and `runner/check.rs` carries it out.
//!
//! Evidence forbids a command, and missing evidence does not. A reboot is judged before its
//! power-off.

use super::medium::{self, Replacement};
use super::{Contact, safety};
use crate::interface::Context;
use baton_model::hardware::PowerDriver;
use baton_model::machine::{BmcCommand, Call, PowerAction, ProvisionCall};
use baton_model::node::power::{Caller, PowerCause, PowerState};
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::Initiator;
use std::time::Duration;

/// Checks may add 10 s to a request. A tenant's start of a machine that has gone off by itself has
/// the most: these two, and 1.5 s for a chassis that hangs.
const LEAKS_LIMIT: Duration = Duration::from_secs(3);
const FAULTS_LIMIT: Duration = Duration::from_secs(5);

/// For the tasks between the two halves of a reboot, whose paths are known by then. That allows six
/// requests to a BMC of 1 s.
const REBOOT_UPDATES_LIMIT: Duration = Duration::from_secs(8);

/// For the virtual drives, of which a BMC has up to ten: twenty requests to a BMC of 1 s.
const MEDIUM_LIMIT: Duration = Duration::from_secs(20);

/// For a check without a budget: about a hundred requests to a BMC of 1 s.
const LONG_LIMIT: Duration = Duration::from_secs(110);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Check {
    /// Opens the BMC session for the command, and shows which machine the address leads to.
    Session,
    Leaks,
    /// Sensors of heat, fans and supplies.
    Faults,
    /// The URL from which a live instance boots.
    Medium,
    /// Whether the conductor with that URL is running, or else this one has the files.
    MediumFiles,
    /// Firmware updates that the BMC runs.
    Updates,
    /// An announced job counts as sent after a takeover, so the reads that it needs come first.
    Job,
}

/// What happens if a check fails or runs out of time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OnFailure {
    /// The command is sent.
    Proceed,
    /// The check is repeated a few times, and then the command is sent.
    RetryThenProceed,
    /// The check is retried like a command, and then the work fails.
    RetryThenFail,
    /// The work fails.
    Fail,
}

#[derive(Clone, Debug)]
pub(super) struct Row {
    pub(super) call: Call,
    /// `None` for the usual timeout of the call.
    pub(super) limit: Option<Duration>,
    pub(super) on_failure: OnFailure,
}

/// The command that is to be sent, and what is known about its machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct Situation<'a> {
    pub(super) node: &'a NodeRecord,
    pub(super) context: Context<'a>,
    pub(super) contact: &'a Contact,
    pub(super) command: &'a BmcCommand,
    /// Whether the work starts the machine after this command.
    pub(super) start_follows: bool,
    /// Whether the work has switched the machine off for a reboot.
    pub(super) is_rebooting: bool,
    pub(super) is_urgent: bool,
    /// Whether the conductor has stalled since the BMC has listed its tasks.
    pub(super) has_stalled: bool,
    /// Whether the work changes the boot medium after this command.
    pub(super) changes_medium: bool,
    pub(super) replacement: Option<&'a Replacement>,
}

impl Check {
    /// In the order in which they are made. The tasks come late, because their result lasts least.
    pub(super) const ALL: [Self; 7] = [
        Self::Session,
        Self::Leaks,
        Self::Faults,
        Self::Medium,
        Self::MediumFiles,
        Self::Updates,
        Self::Job,
    ];

    /// Returns the row, if the check applies.
    pub(super) fn row(self, case: Situation<'_>) -> Option<Row> {
        use OnFailure::{Fail, Proceed, RetryThenFail, RetryThenProceed};
        let (node, detectors) = (case.node, &case.contact.detectors);
        let is_by_sync = Initiator::of_lock(node) == Initiator::PowerSync;
        let (call, limit, on_failure) = match (self, case.command) {
            (Self::Session, _) if case.needs_power_read() => (Call::ReadPower, None, RetryThenFail),
            (Self::Leaks, _) if case.looks_for_leak() => match detectors.known(node) {
                Some(_) if case.contact.was_off() => {
                    (detectors.call(node), Some(LONG_LIMIT), RetryThenFail)
                }
                _ => (detectors.call(node), Some(LEAKS_LIMIT), Proceed),
            },
            (Self::Faults, _) if case.looks_for_faults() && is_by_sync => {
                (Call::ReadFaults, Some(LONG_LIMIT), Proceed)
            }
            (Self::Faults, _) if case.looks_for_faults() => {
                (Call::ReadFaults, Some(FAULTS_LIMIT), Proceed)
            }
            (Self::Medium, _) if case.may_boot_present_medium() => {
                (medium::read_call(node)?, Some(MEDIUM_LIMIT), Proceed)
            }
            (Self::MediumFiles, _) if !case.is_urgent => {
                let prepare = ProvisionCall::PrepareMedium(case.replacement?.former.clone());
                (Call::Provision(prepare), Some(LONG_LIMIT), Fail)
            }
            (Self::Updates, _) if case.awaits_updates() && case.ends_reboot() => {
                (Call::ReadTasks, Some(REBOOT_UPDATES_LIMIT), Proceed)
            }
            (Self::Updates, _) if case.awaits_updates() => {
                (Call::ReadTasks, Some(LONG_LIMIT), RetryThenProceed)
            }
            (Self::Job, BmcCommand::Job(job)) => (Call::PrepareJob(job.clone()), None, Proceed),
            _ => return None,
        };
        Some(Row {
            call,
            limit,
            on_failure,
        })
    }

    /// Returns what the check looks for, if its failure belongs into the node's history. A job
    /// repeats its reads.
    pub(super) const fn subject(self) -> Option<&'static str> {
        match self {
            Self::Leaks => Some("a leak"),
            Self::Faults => Some("hardware faults"),
            Self::Updates => Some("firmware updates"),
            Self::Medium => Some("an outdated boot medium"),
            Self::Session | Self::MediumFiles | Self::Job => None,
        }
    }
}

impl Situation<'_> {
    /// Whether the command is the power-off of a reboot.
    pub(super) fn begins_reboot(self) -> bool {
        use PowerAction::{Off, SoftOff};
        matches!(self.command, BmcCommand::Power(Off | SoftOff))
            && self.start_follows
            && !self.contact.was_off()
    }

    /// Whether the command is the start of a reboot, and no update is known to be in its way.
    fn ends_reboot(self) -> bool {
        self.is_rebooting && self.command.is_start() && !self.contact.updates.is_blocking()
    }

    /// Whether the command starts a machine that has gone off by itself, and no operator has asked
    /// for that. If a check forbids such a start, the node is held.
    pub(super) fn undoes_stop(self) -> bool {
        let node = self.node;
        let is_unexpected = node.held.is_some()
            || node.power_state == Some(PowerState::On)
            || (node.power_source).is_some_and(|source| source.cause == PowerCause::Sync);
        let is_automatic = match Initiator::of_lock(node) {
            Initiator::PowerSync => true,
            Initiator::Compute | Initiator::Program | Initiator::Fleet => is_unexpected,
            _ => false,
        };
        is_automatic
            && self.command.is_start()
            && !self.is_rebooting
            && self.contact.was_off()
            && self.context.has_safeguards()
    }

    /// Returns the reboot of the node's possible stop, if that concerns the command.
    pub(super) fn possible_stop(self) -> Option<u64> {
        let applies = matches!(self.command, BmcCommand::Power(_)) && !self.is_urgent;
        self.context.possible_stop.filter(|_| applies)
    }

    fn needs_power_read(self) -> bool {
        let is_unseen = |reboot| self.contact.has_run_after(reboot).is_none();
        self.contact.session(self.context.now).is_none()
            || self.possible_stop().is_some_and(is_unseen)
    }

    /// An operator may start a wet machine.
    fn looks_for_leak(self) -> bool {
        let (node, context) = (self.node, self.context);
        let judges_start = self.command.is_start() && !self.is_rebooting || self.begins_reboot();
        let may_have_detectors = !self.contact.detectors.are_absent(node);
        if self.undoes_stop() {
            // The sensors include any detector that the last search has missed.
            return PowerDriver::of(node) == PowerDriver::Redfish
                && (may_have_detectors || !self.looks_for_faults());
        }
        judges_start
            && may_have_detectors
            && Initiator::of_lock(node) != Initiator::Operator
            && safety::checks_leaks(node, context)
    }

    /// The start of a reboot is checked again, because another conductor may have begun the reboot.
    fn may_boot_present_medium(self) -> bool {
        (self.command.is_start() || self.begins_reboot()) && !self.changes_medium && !self.is_urgent
    }

    fn looks_for_faults(self) -> bool {
        let initiator = Initiator::of_lock(self.node);
        self.undoes_stop() && matches!(initiator, Initiator::PowerSync | Initiator::Compute)
    }

    fn awaits_updates(self) -> bool {
        let (node, context) = (self.node, self.context);
        // This is how operators stop a machine during baton's own job.
        let is_forced = node.unfinished.job && node.lock_caller().is_some_and(Caller::is_operator);
        let can_harm = match self.command {
            BmcCommand::Power(action) => *action != PowerAction::Nmi,
            BmcCommand::Job(job) => self.has_stalled && job.1.writes(),
            _ => false,
        };
        can_harm
            && PowerDriver::of(node) == PowerDriver::Redfish
            && !context.settings.safeguards.update_timeout.is_zero()
            && !is_forced
            && !self.is_urgent
    }
}
