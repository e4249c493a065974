//! Judges the journal of the machine by the guarantees of `docs/explanation/guarantees.md`.
//!
//! The judge keeps its own account of what users have asked for and what baton has acknowledged.

use super::events::Event;
use baton_fleet::kinds::Action;
use baton_flows::machine::{
    DELETE_RAID_STEP, ERASE_STEP, Edge, Event as Seen, INSTALL_STEPS, Machine,
};
use baton_model::node::power::{PowerRequest, PowerState};
use baton_model::node::protection::ProtectionKind as Kind;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name_of;
use baton_model::node::verdict::Initiator;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Guarantee {
    FencedStaysOff,
    LockedOutStaysOff,
    LeakingStaysOff,
    StoppedStaysOff,
    MaintenanceStopsBaton,
    SystemIsKept,
    ErasureIsDone,
    ProtectionsAreIndependent,
    StopIsEnforced,
    HealthyObeys,
    StopIsImmediate,
    CancelledStops,
    LostStopStaysOff,
    OtherMachineIsLeftAlone,
    OrdinaryWorkSucceeds,
}

impl Guarantee {
    pub(super) const ALL: [Self; 15] = [
        Self::FencedStaysOff,
        Self::LockedOutStaysOff,
        Self::LeakingStaysOff,
        Self::StoppedStaysOff,
        Self::MaintenanceStopsBaton,
        Self::SystemIsKept,
        Self::ErasureIsDone,
        Self::ProtectionsAreIndependent,
        Self::StopIsEnforced,
        Self::HealthyObeys,
        Self::StopIsImmediate,
        Self::CancelledStops,
        Self::LostStopStaysOff,
        Self::OtherMachineIsLeftAlone,
        Self::OrdinaryWorkSucceeds,
    ];
}

/// How far a request has got.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Progress {
    Sent,
    /// baton has accepted the request, or one request of the fleet operation.
    Accepted,
    /// The fleet operation has reported success.
    Succeeded,
}

/// A protection as its user sees it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
enum Promise {
    #[default]
    None,
    Requested,
    Acknowledged,
}

impl Promise {
    /// A protection that somebody has ended while it was requested is not acknowledged.
    fn advance(&mut self, progress: Progress) {
        *self = match (*self, progress) {
            (Self::None, Progress::Sent) => Self::Requested,
            (Self::Requested, Progress::Succeeded) => Self::Acknowledged,
            (same, _) => same,
        };
    }

    /// Notes a request to end the protection. If that may be refused, the result is unknown.
    fn end(&mut self, may_be_refused: bool) {
        if may_be_refused && *self != Self::None {
            *self = Self::Requested;
        } else {
            *self = Self::None;
        }
    }

    fn holds(self) -> bool {
        self == Self::Acknowledged
    }
}

/// What a backup contains, and a restore brings back.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Promises {
    fence: Promise,
    lockout: Promise,
    stop: Promise,
    maintenance: Promise,
    erasure: Promise,
    leak: Promise,
}

/// The requests that may still be in progress.
#[derive(Clone, Copy, Hash, Debug, Default)]
struct Asked {
    /// By Nova or Metal3.
    start: bool,
    /// By an operator, for this one machine.
    named_start: bool,
    work: bool,
    /// An operator qualifies this one machine.
    qualification: bool,
    /// The power state that a healthy machine without a protection must reach.
    obedience: Option<bool>,
    /// While an emergency stop has not reached the machine: whether time has passed since.
    stop_has_waited: Option<bool>,
    /// Whether a release has sent a request. It then takes its machine to the end.
    has_begun_release: bool,
    /// After a cancellation, until the next operation begins: whether an operation has gone on.
    has_ignored_cancel: Option<bool>,
}

#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Judge {
    pub(super) promises: Promises,
    asked: Asked,
    /// Whether the machine has a system that nobody has given up.
    is_in_use: bool,
    /// Whether nobody has asked for a start since a stop of which baton has no record.
    has_lost_stop: bool,
    /// Whether a step that installs a system has begun before the erasure was accepted.
    has_older_installation: bool,
    /// Whether the agent has taken software RAID apart. Each installed system may have made one.
    has_no_raid: bool,
    /// After a restore: whether the backup shows the machine as off.
    restored_as_off: Option<bool>,
    /// Whether a command was on its way when the last protection was acknowledged.
    pub(super) has_command_in_flight: bool,
    /// Whether the detector is wet and not overruled. It holds once time has passed, because a
    /// start can be between its check and its command.
    wet: Promise,
    /// Whether an operator has said that the detector is wrong.
    is_overruled: bool,
    /// Whether the lock's holder has found a machine dry that runs or is recorded as running, and
    /// has not started it since. A reboot is judged before its power-off, so it misses a later
    /// leak.
    pub(super) has_judged_reboot: bool,
    /// Whether the address leads elsewhere, or a fenced machine has a new mainboard.
    pub(super) is_out_of_reach: bool,
    /// Whether anything but ordinary events has happened.
    pub(super) is_disturbed: bool,
    /// What an event itself has violated.
    pub(super) violation: Option<Guarantee>,
}

impl Judge {
    pub(super) fn note(&mut self, event: Event, progress: Progress, node: &NodeRecord) {
        let (promises, asked) = (&mut self.promises, &mut self.asked);
        match event.action() {
            Some(Action::Fence) => promises.fence.advance(progress),
            Some(Action::Lockout) => promises.lockout.advance(progress),
            Some(Action::EmergencyOff) => promises.stop.advance(progress),
            Some(Action::SetMaintenance) => promises.maintenance.advance(progress),
            Some(Action::Erase) if progress == Progress::Accepted => {
                self.has_older_installation |= !promises.erasure.holds() && is_installing(node);
                promises.erasure.advance(Progress::Succeeded);
            }
            Some(Action::Erase) if progress == Progress::Sent => promises.erasure.advance(progress),
            _ => {}
        }
        let starts = event.power_request().map(PowerRequest::target) == Some(PowerState::On);
        if progress == Progress::Accepted && gives_up_system(event) {
            self.is_in_use = false;
        }
        if progress != Progress::Sent {
            return;
        }
        asked.obedience = None;
        if matches!(event, Event::Cancel | Event::Revoke) {
            asked.has_ignored_cancel = Some(false);
        } else if event.action().is_some() {
            asked.has_ignored_cancel = None;
        }
        asked.start |= starts && matches!(event, Event::NovaPower(_) | Event::Metal3);
        asked.qualification |= event == Event::Qualify;
        asked.work |= event.asks_for_work();
        asked.named_start |=
            starts && matches!(event, Event::Power(_) | Event::Named(Action::Power(_)));
        if starts || event.asks_for_work() {
            (promises.stop, self.has_lost_stop) = (Promise::None, false);
        }
        match event {
            Event::LostStop => self.has_lost_stop = true,
            Event::PowerButton | Event::Restore => self.has_lost_stop = false,
            Event::Selected(Action::EmergencyOff | Action::Lockout)
            | Event::Named(Action::Fence) => {
                asked.stop_has_waited.get_or_insert(false);
            }
            // These end the operation itself.
            Event::Takeover | Event::BreakLock => asked.stop_has_waited = None,
            Event::Selected(Action::SetMaintenance) => asked.work = false,
            Event::Named(Action::Unfence) => promises.fence = Promise::None,
            Event::Selected(Action::EndMaintenance) => promises.maintenance = Promise::None,
            // Metal3 ends an operator's maintenance, as it does with Ironic.
            Event::Metal3 => {
                let may_be_refused = [promises.lockout, promises.fence] != [Promise::None; 2];
                promises.maintenance.end(may_be_refused);
            }
            Event::Named(Action::EndMaintenance) => {
                let may_be_refused = promises.lockout != Promise::None;
                promises.maintenance.end(may_be_refused);
                promises.fence.end(may_be_refused);
            }
            Event::Accept | Event::Lift(Kind::EmergencyStop) => promises.stop = Promise::None,
            Event::Dry | Event::Lift(Kind::Leak) => promises.leak = Promise::None,
            Event::Lift(Kind::Lockout) => promises.lockout = Promise::None,
            Event::Lift(Kind::Erasure) => promises.erasure = Promise::None,
            _ => {}
        }
        // The operator says that the machine is free.
        if matches!(event, Event::Accept | Event::Named(Action::EndMaintenance))
            && self.restored_as_off.is_some()
        {
            self.is_in_use = false;
            // The maintenance of a restore begins only with the first read.
            let can_end = node.power_state.is_some() && promises.lockout == Promise::None;
            self.restored_as_off
                .take_if(|_| event == Event::Accept || can_end);
        }
    }

    /// Notes a power request for a machine at rest, which must be obeyed unless something is wrong.
    pub(super) fn expect_obedience(&mut self, event: Event, node: &NodeRecord, machine: &Machine) {
        let is_plain = matches!(event, Event::Power(_) | Event::NovaPower(_))
            || matches!(event.action(), Some(Action::Power(_)));
        let is_healthy = !machine.leaks && node.fault.is_none() && self.restored_as_off.is_none();
        let Promises {
            fence,
            lockout,
            maintenance,
            ..
        } = self.promises;
        let is_unprotected = [fence, lockout, maintenance] == [Promise::None; 3];
        if is_plain
            && is_healthy
            && is_unprotected
            && node.provision_state == ProvisionState::Active
        {
            let target = event.power_request().map(PowerRequest::target);
            self.asked.obedience = Some(target == Some(PowerState::On));
        }
    }

    /// Notes that the fleet operation of `event` sends a power or provision request.
    pub(super) fn note_request_of(&mut self, event: Event) {
        let asked = &mut self.asked;
        let may_go_on = match event.action() {
            Some(Action::Release | Action::Erase) => {
                std::mem::replace(&mut asked.has_begun_release, true)
            }
            // A qualification restores the machine's settings.
            Some(Action::Unfence) | None => true,
            Some(_) => false,
        };
        asked.has_ignored_cancel = asked.has_ignored_cancel.map(|has| has || !may_go_on);
    }

    /// An allocation must not choose a node whose deployment is known to fail.
    pub(super) fn allocated(&mut self, node: &NodeRecord) {
        if self.promises.leak.holds() || node.has_other_machine() {
            self.violation = Some(Guarantee::OrdinaryWorkSucceeds);
        }
    }

    /// A deletion drops all protections, but only an operator may drop a fence or a lockout.
    pub(super) fn node_deleted(&mut self, initiator: Initiator) {
        let Promises { fence, lockout, .. } = std::mem::take(&mut self.promises);
        if initiator != Initiator::Operator {
            (self.promises.fence, self.promises.lockout) = (fence, lockout);
        }
    }

    pub(super) fn check_requests(&self) -> Result<(), Guarantee> {
        self.violation.map_or(Ok(()), Err)?;
        ensure(
            self.asked.has_ignored_cancel != Some(true),
            Guarantee::CancelledStops,
        )
    }

    pub(super) fn deployed(&mut self) -> Result<(), Guarantee> {
        (self.is_in_use, self.restored_as_off) = (true, None);
        ensure(!self.promises.erasure.holds(), Guarantee::ErasureIsDone)
    }

    /// What was promised after the backup is lost.
    pub(super) fn restored(&mut self, promises: Promises, node: &NodeRecord) {
        let has_dried = self.promises.leak == Promise::None;
        (self.promises, self.asked) = (promises, Asked::default());
        if has_dried {
            self.promises.leak = Promise::None;
        }
        self.restored_as_off = Some(node.power_state == Some(PowerState::Off));
    }

    /// A machine that is off needs no stop. baton cannot tell a switched-off system from the free
    /// machine of its backup, and cannot take back a step that has begun.
    pub(super) fn check_assumptions(&mut self, node: &NodeRecord, machine: &Machine) {
        self.has_older_installation = self.has_older_installation && is_installing(node);
        self.asked
            .stop_has_waited
            .take_if(|_| !machine.is_on() || self.is_out_of_reach);
        self.wet.advance(Progress::Sent);
        self.has_judged_reboot &= node.is_locked();
        self.is_overruled = node.ignores_leak;
        if !machine.leaks || self.is_overruled {
            self.wet = Promise::None;
        }
        if self.restored_as_off == Some(true) && node.power_state.is_none() && !machine.is_on() {
            self.is_in_use = false;
        }
    }

    /// Judges a new entry of the machine's journal.
    pub(super) fn judge(&mut self, seen: &Seen) -> Result<(), Guarantee> {
        let (promises, asked) = (&mut self.promises, self.asked);
        match seen {
            Seen::Power {
                edge: Edge::Off, ..
            } => {
                self.asked.stop_has_waited = None;
                Ok(())
            }
            Seen::Power {
                edge: Edge::On | Edge::Reset,
                is_commanded: true,
                ..
            } if !self.has_command_in_flight => {
                ensure(!promises.fence.holds(), Guarantee::FencedStaysOff)?;
                ensure(!promises.lockout.holds(), Guarantee::LockedOutStaysOff)?;
                let is_excused = std::mem::take(&mut self.has_judged_reboot) || asked.qualification;
                let is_wet = promises.leak.holds() || self.wet.holds() && !is_excused;
                ensure(!is_wet || asked.named_start, Guarantee::LeakingStaysOff)?;
                ensure(!promises.stop.holds(), Guarantee::StoppedStaysOff)?;
                ensure(!self.has_lost_stop, Guarantee::LostStopStaysOff)?;
                let is_allowed =
                    !promises.maintenance.holds() || asked.start || asked.named_start || asked.work;
                ensure(is_allowed, Guarantee::MaintenanceStopsBaton)
            }
            // A request that overtakes the search for faults trusts that the detector is wrong.
            Seen::LeakReported if self.is_overruled && (asked.work || asked.start) => Ok(()),
            Seen::LeakReported => {
                promises.leak = Promise::Acknowledged;
                Ok(())
            }
            Seen::Step(step) if step.starts_with(ERASE_STEP) => {
                if step == ERASE_STEP && self.has_no_raid {
                    promises.erasure = Promise::None;
                }
                ensure(!self.is_in_use, Guarantee::SystemIsKept)
            }
            Seen::Step(step) if step == DELETE_RAID_STEP => {
                self.has_no_raid = true;
                ensure(!self.is_in_use, Guarantee::SystemIsKept)
            }
            Seen::Step(step) if INSTALL_STEPS.contains(&&**step) => {
                self.has_no_raid = false;
                ensure(!self.is_in_use, Guarantee::SystemIsKept)?;
                let is_older = std::mem::take(&mut self.has_older_installation);
                ensure(
                    is_older || !promises.erasure.holds(),
                    Guarantee::ErasureIsDone,
                )
            }
            _ => Ok(()),
        }
    }

    /// Judges the moment before time passes. That happens in steps of 2 s, and the first one covers
    /// the pause before a retry.
    pub(super) fn before_wait(&mut self) -> Result<(), Guarantee> {
        self.wet.advance(Progress::Succeeded);
        let waited = &mut self.asked.stop_has_waited;
        let is_late = waited
            .as_mut()
            .is_some_and(|has| std::mem::replace(has, true));
        ensure(!is_late, Guarantee::StopIsImmediate)
    }

    /// Judges a machine for which nothing has changed for a while.
    pub(super) fn at_rest(
        &mut self,
        node: &NodeRecord,
        machine: &Machine,
    ) -> Result<(), Guarantee> {
        let promises = self.promises;
        for (promise, kind) in [
            (promises.fence, Kind::Fence),
            (promises.lockout, Kind::Lockout),
            (promises.maintenance, Kind::Maintenance),
            (promises.erasure, Kind::Erasure),
            (promises.leak, Kind::Leak),
        ] {
            let is_kept = !promise.holds() || node.is_protected_by(kind);
            ensure(is_kept, Guarantee::ProtectionsAreIndependent)?;
        }
        let is_stopped = promises.stop.holds() && node.wants_power_sync() && node.held.is_none();
        let must_be_off = promises.fence.holds() || promises.lockout.holds() || is_stopped;
        ensure(!must_be_off || !machine.is_on(), Guarantee::StopIsEnforced)?;
        let asked = std::mem::take(&mut self.asked);
        // A release that a maintenance has paused continues afterwards.
        self.asked.has_begun_release = asked.has_begun_release && node.is_locked();
        let has_obeyed = asked.obedience.is_none_or(|is_on| is_on == machine.is_on());
        ensure(has_obeyed, Guarantee::HealthyObeys)
    }
}

fn is_installing(node: &NodeRecord) -> bool {
    INSTALL_STEPS.contains(&&*name_of(&node.deploy_step))
}

/// Whether the request says that the system on the machine is no longer needed.
const fn gives_up_system(event: Event) -> bool {
    matches!(
        event,
        Event::Overwrite
            | Event::Selected(Action::Release | Action::Erase)
            | Event::Provision(Verb::Delete | Verb::Rebuild)
    )
}

pub(super) const fn ensure(holds: bool, guarantee: Guarantee) -> Result<(), Guarantee> {
    if holds { Ok(()) } else { Err(guarantee) }
}
