//! Power changes, for a user's request or for power sync that enforces the recorded state. The
//! module `plan` has the commands of each driver.
//!
//! Each command is *announced* before it is sent: it is committed to the Raft log. So a conductor
//! that takes over the node's lock knows what the *previous holder* of the lock may have sent.

use super::{
    Action, ActionResponse, CommandFailure, LockEntry, Next, NodeView, Remedy, Rules, WorkKind,
    agent, plan, safety,
};
use crate::relatives::Relatives;
use baton_model::command::NodeChange;
use baton_model::hardware::{PowerDriver, Slot, fake, supported_power_requests};
use baton_model::ids::WallMs;
use baton_model::machine::{BmcCommand, Call, CallResponse, Flow, PowerAction};
use baton_model::node::boot;
use baton_model::node::early_boot;
use baton_model::node::edit::Refused;
use baton_model::node::error_info::{ErrorInfo, ErrorKind};
use baton_model::node::intent::BmcWrite;
use baton_model::node::power::{Caller, FAILED, PowerCause, PowerRequest, PowerState};
use baton_model::node::provision::ProvisionState;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::node::unfinished::{PowerCleanup, Suspended, Unfinished};
use baton_model::node::verdict::{self, MustBeOff};
use baton_model::planted::planted;
use std::time::Duration;

/// How long to wait for a command of a previous holder or of older work to take effect. This is
/// longer than the off phase of a power cycle.
const LATE_EFFECT: Duration = Duration::from_secs(15);

/// A fence whose BMC fails ends this long after it has taken the lock. Pacemaker ends its agent
/// after 60 s, and only then tries its next device. The rest is for the way to the lock, and back.
const FENCE_LIMIT: Duration = Duration::from_secs(50);

#[derive(Clone, Copy, Debug)]
pub(super) struct Power {
    request: PowerRequest,
    timeout: Option<Duration>,
    /// Who has requested the power change; `None` for power sync.
    caller: Option<Caller>,
}

impl Power {
    pub(super) fn new(
        request: PowerRequest,
        timeout_s: Option<u32>,
        caller: Option<Caller>,
    ) -> Self {
        Self {
            request,
            timeout: timeout_s.map(|s| Duration::from_secs(u64::from(s))),
            caller,
        }
    }

    const fn cause(self) -> PowerCause {
        match self.caller {
            None => PowerCause::Sync,
            Some(Caller::Compute) => PowerCause::Compute,
            Some(_) => PowerCause::User,
        }
    }

    const fn is_by_sync(self) -> bool {
        self.caller.is_none()
    }

    /// Returns the action that first powers on the node's parent, or powers off its children,
    /// because a child cannot be on while its parent is off. As in Ironic, a soft power-off or a
    /// reboot affects only this node. Power sync never changes the power of other nodes.
    fn switch_relatives(self, view: NodeView<'_>) -> Option<Action> {
        let needs = match self.request {
            _ if self.is_by_sync() && !planted("sync-parents") => false,
            // The request comes from the parent, which holds its own lock and so cannot accept a
            // power request now.
            PowerRequest::On if self.caller == Some(Caller::Relative) => false,
            // Skip a parent that is on and in maintenance. If the parent is off and in maintenance,
            // it is asked and refuses, so this power-on fails.
            PowerRequest::On => view
                .context
                .parent
                .is_some_and(|parent| parent.is_off || !parent.in_maintenance),
            PowerRequest::Off => view.context.has_children,
            PowerRequest::Reboot | PowerRequest::SoftOff | PowerRequest::SoftReboot => false,
        };
        let targets = Relatives::SamePower;
        needs.then(|| Action::relatives(targets, self.request, 0, view.context.settings))
    }

    /// A machine that must be off gets no time for a shutdown, in which nothing else could repeat
    /// its stop. The exception is one that a cut could damage.
    fn plan(self, view: NodeView<'_>, seen: Option<PowerState>) -> Result<Vec<Action>, Refused> {
        let (request, timeout) = match self.request {
            PowerRequest::SoftOff
                if view.context.must_be_off(view.node).stands()
                    && verdict::decide_emergency(view.node).is_ok() =>
            {
                (PowerRequest::Off, None)
            }
            request => (request, self.timeout),
        };
        plan::plan(view.node, request, timeout, seen, view.context.settings)
    }

    fn actions(self, view: NodeView<'_>, seen: Option<PowerState>) -> Next {
        match self.plan(view, seen) {
            Ok(actions) => {
                let relatives = self.switch_relatives(view);
                Next::Run(relatives.into_iter().chain(actions).collect())
            }
            Err(refused) => Next::Fail(refused.text.into()),
        }
    }

    fn done(self, view: NodeView<'_>, state: Option<PowerState>) -> Next {
        let node = view.node;
        let mut changes = vec![
            view.power(state, self.cause()),
            NodeChange::TargetPower(None),
        ];
        // A power change by power sync must not erase a `last_error` that explains why provisioning
        // has failed.
        if !self.is_by_sync() || !node.provision_state.is_failed() {
            changes.push(NodeChange::LastError(None));
        }
        if state == Some(PowerState::On) {
            changes.extend(boot::after_boot(node).map(NodeChange::InternalInfo));
        }
        Next::Done(changes)
    }

    /// Returns the changes by which a power request affects other operations on the node: a pending
    /// clean-up after a failure, or an operation that has released the lock while it waits for the
    /// machine.
    fn interrupts(self, view: NodeView<'_>) -> Vec<NodeChange> {
        let node = view.node;
        if Ramdisk::is_early(node) && !self.is_by_sync() {
            // A machine ignores a soft power-off during its self-test.
            let stops = self.request.target() == PowerState::Off;
            return early_boot::end(node, stops.then_some(PowerCleanup::Stop));
        }
        // The request decides the power state, so cancel the power change of a pending clean-up.
        let mut left = Unfinished {
            power: None,
            ..node.unfinished
        };
        if node.provision_state.is_waiting() && self.request != PowerRequest::On {
            let runs_step = left.suspended.is_some()
                && Flow::of(node.provision_state).is_some()
                && Ramdisk::of(node).is_some_and(|ramdisk| ramdisk.url.is_some());
            if !runs_step {
                return agent::revoke(view);
            }
            left.suspended = Some(Suspended::Fail);
        }
        Vec::from_iter(left.change(node))
    }

    /// Returns the last command that a previous holder announced for this reboot, if that command
    /// may have restarted the machine.
    fn interrupted(self, view: NodeView<'_>) -> Option<&BmcWrite> {
        let write = view.announced()?;
        let restarts = match write.command {
            // The power-on was not announced yet, so the reboot can safely start over.
            BmcCommand::Power(PowerAction::Off | PowerAction::SoftOff) => false,
            BmcCommand::Power(_) => true,
            _ => false,
        };
        (view.taken_over && self.request.is_reboot() && restarts).then_some(write)
    }

    /// Completes an interrupted reboot. A machine that is off is switched on. A machine that is on
    /// counts as restarted only if the BMC is known to have accepted the command; otherwise the
    /// result is unknown and the work fails. It also fails if the machine is paused, for which
    /// `seen` is on but `is_reached` is false.
    fn after_interruption(
        self,
        view: NodeView<'_>,
        write: &BmcWrite,
        seen: Option<PowerState>,
        is_reached: bool,
    ) -> Next {
        // A power-on is the second half of a reboot, so the machine was off before it.
        let is_certain = write.accepted || write.command == BmcCommand::Power(PowerAction::On);
        match seen {
            Some(PowerState::Off) => {
                Next::Run(agent::switch(view, PowerAction::On, PowerState::On))
            }
            Some(PowerState::On) if !is_reached => {
                Next::Fail(format!("the machine is paused after `{}`", write.command))
            }
            Some(PowerState::On) if is_certain => self.done(view, seen),
            _ => Next::Fail(format!(
                "the conductor failed or the BMC did not respond after `{}` was recorded in {}. The machine is {}, but it is not known \
                 whether it was restarted. Repeat the request if necessary",
                write.command,
                write.session,
                seen.map_or("in an unknown power state", PowerState::as_str)
            )),
        }
    }
}

impl WorkKind for Power {
    fn check(&self, node: &NodeRecord, rules: Rules) -> Result<(), Refused> {
        let request = self.request;
        // The parent would refuse the power-on too, but checking here fails the request at once.
        if let (PowerRequest::On, Some(parent), Some(id)) =
            (request, rules.parent, node.parent_node)
            && parent.is_off
            && parent.in_maintenance
        {
            return Err(Refused::parent_in_maintenance(id));
        }
        let is_cleaning = matches!(
            node.provision_state,
            ProvisionState::Cleaning | ProvisionState::CleanWait
        );
        if is_cleaning && !self.caller.is_some_and(Caller::is_emergency) {
            return Err(Refused::in_state(node.id, request, node.provision_state));
        }
        let supported = supported_power_requests(&node.interfaces.power);
        if !supported.contains(&request) {
            let list: Vec<String> = supported.iter().map(|one| format!("'{one}'")).collect();
            let text = format!(
                "The driver {} does not support the power state, {request}. The power interface {} of node {} supports: [{}].",
                node.driver,
                node.interfaces.power,
                node.id,
                list.join(", ")
            );
            return Err(Refused::new(400, text));
        }
        let facts = safety::facts(node);
        let verdict = facts.decide(node, self.caller.into(), verdict::Action::Power(request));
        verdict.into_result()?;
        plan::plan(node, request, None, None, &Default::default()).map(drop)
    }

    fn lock_entry(&self, view: NodeView<'_>) -> LockEntry {
        let settings = view.context.settings;
        let target = self.request.target();
        let seen = view.reading.map(PowerState::from_reading);
        let mut limit = plan::limit(self.request, self.timeout, settings);
        let mut first = None;
        if let Some(Action::SwitchRelatives { limit: more, .. }) = self.switch_relatives(view) {
            // The power of the parent or child nodes is changed first, so add the time limit for
            // that.
            limit += more;
        } else if let Some(seen) = seen
            && (self.request.is_reboot() || seen != Some(target))
            && let Ok(actions) = self.plan(view, seen)
            && let Some(Action::Send(command)) = actions.into_iter().next()
        {
            first = Some(command);
        }
        let mut changes = vec![NodeChange::TargetPower(Some(target))];
        if !self.is_by_sync() {
            changes.push(NodeChange::LastError(None));
            changes.extend(self.interrupts(view));
        }
        LockEntry {
            limit,
            changes,
            first,
        }
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        let node = view.node;
        // Power sync is no longer allowed to act on the node, for example because the node is in
        // maintenance by now.
        let is_stop = self.request == PowerRequest::Off
            && view.context.must_be_off(node) == MustBeOff::Stopped;
        if self.is_by_sync() && !view.context.is_synced(node) && !is_stop {
            return Next::Done(vec![NodeChange::TargetPower(None)]);
        }
        if let Some(error) = fake::failure(node, Slot::Power, "power") {
            return Next::Fail(error);
        }
        let is_reset = self.request == PowerRequest::Reboot && node.disable_power_off;
        if PowerDriver::of(node).has_bmc() && (!is_reset || self.interrupted(view).is_some()) {
            Next::Run(vec![Action::call(Call::ReadPower)])
        } else {
            self.actions(view, None)
        }
    }

    fn on_response(&self, view: NodeView<'_>, read: ActionResponse<'_>) -> Result<Next, Box<str>> {
        let seen = read.power();
        let target = self.request.target();
        let is_reached =
            matches!(read.response, CallResponse::Power(read) if target.is_reached(read.power));
        if let Some(write) = self.interrupted(view) {
            return Ok(self.after_interruption(view, write, seen, is_reached));
        }
        if self.request.is_reboot() || !is_reached {
            return Ok(self.actions(view, seen));
        }
        let previous = view.node.stale_write.as_ref();
        let leads_to = previous.and_then(|write| write.command.leads_to());
        let leads_elsewhere = leads_to.is_some_and(|to| PowerState::from_reading(to) != seen);
        if leads_elsewhere && read.waited < LATE_EFFECT {
            return Err(
                "a command of the former conductor may still change the power state".into(),
            );
        }
        // A stop must not report success while the machine has yet to follow an older start.
        let is_recent = |at: WallMs| {
            Duration::from_millis(view.context.wall.0.saturating_sub(at.0)).max(read.waited)
                < LATE_EFFECT
        };
        if self.caller.is_some_and(Caller::is_emergency)
            && view.node.last_start.is_some_and(is_recent)
        {
            return Err("an older start may still switch the machine on".into());
        }
        Ok(self.done(view, seen))
    }

    fn end(&self, view: NodeView<'_>, _: Option<CallResponse>) -> Next {
        self.done(view, Some(self.request.target()))
    }

    /// Retries for as long as the timeout of the request.
    fn retry_timeout(&self, view: NodeView<'_>) -> Duration {
        self.timeout.unwrap_or(view.context.settings.change_timeout)
    }

    fn allows_slow_start(&self) -> bool {
        self.timeout.is_none() && self.caller != Some(Caller::Fence)
    }

    fn retry_limit(&self) -> Option<Duration> {
        (self.caller == Some(Caller::Fence)).then_some(FENCE_LIMIT)
    }

    /// Power sync does not wait: the update may return the machine to its recorded state.
    fn update_wait_max(&self, view: NodeView<'_>) -> Option<Duration> {
        Some(
            self.caller
                .map_or(Duration::ZERO, |_| self.retry_timeout(view)),
        )
    }

    fn min_retry_delay(&self, view: NodeView<'_>, failure: CommandFailure<'_>) -> Option<Duration> {
        failure.boot_retry_delay(view)
    }

    fn on_command_failure(&self, _: NodeView<'_>, failure: CommandFailure<'_>) -> Remedy {
        if failure.is_in_doubt() {
            Remedy::Recheck
        } else {
            Remedy::None
        }
    }

    fn failure_info(&self, _: &NodeRecord) -> ErrorInfo {
        ErrorKind::Power.into()
    }

    fn failure_message(&self, _: &NodeRecord, error: &str, is_read_error: bool) -> String {
        let request = self.request;
        // Ironic does not read the power state before a reboot, so a failed read gets the message
        // of a failed reboot.
        if is_read_error && !request.is_reboot() {
            return format!("{FAILED} to '{request}': {error}");
        }
        let target = request.target();
        format!("{FAILED} to '{target}' by '{request}': {error}")
    }

    fn failure_changes(&self, _: &NodeRecord) -> Vec<NodeChange> {
        vec![NodeChange::TargetPower(None)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::Context;
    use baton_model::env::Mono;
    use baton_model::ids::{ConductorId, Epoch, Incarnation, IntentId, NodeId};
    use baton_model::machine::{BmcSession, PowerRead, PowerReading};
    use baton_model::node::intent::{Intent, IntentKind};
    use baton_model::settings::NodeSettings;
    use uuid::Uuid;

    /// Returns what a conductor decides when it takes over a reboot and reads `power`.
    /// `write` is the last command that the previous holder announced.
    fn resumed(write: BmcWrite, power: PowerReading) -> Next {
        let mut node = NodeRecord::new(NodeId(Uuid::nil()), "redfish".into(), WallMs(0));
        node.interfaces.power = "redfish".into();
        node.intent = Some(Box::new(Intent {
            id: IntentId(1),
            kind: IntentKind::Power {
                request: PowerRequest::Reboot,
                timeout_s: None,
                caller: Some(Caller::Operator),
            },
            holder: ConductorId(1),
            incarnation: Incarnation(1),
            epoch: Epoch(1),
            since: WallMs(0),
            limit_s: 60,
            request: None,
            write: Some(write),
        }));
        let settings = NodeSettings::default();
        let view = NodeView {
            node: &node,
            password_stage: None,
            boot: None,
            context: Context {
                now: Mono(0),
                wall: WallMs(0),
                lease_until: Mono(1),
                is_owner: true,
                is_locked_by_other: false,
                has_children: false,
                relative_flashes: false,
                identity: None,
                possible_stop: None,
                turn: None,
                parent: None,
                usual_boot: None,
                objects: &[],
                level: baton_model::level::LEVEL,
                settings: &settings,
                host: "one",
                randomness: [0; 6],
                event_randomness: [1, 2],
            },
            reading: None,
            last_heartbeat: None,
            taken_over: true,
        };
        let response = CallResponse::Power(PowerRead::new(power, None));
        let outcome = ActionResponse {
            response: &response,
            waited: Duration::ZERO,
            is_last: true,
        };
        let work = Power::new(PowerRequest::Reboot, None, Some(Caller::Operator));
        work.on_response(view, outcome).expect("it decides at once")
    }

    #[test]
    fn an_interrupted_reboot_fails_if_the_machine_is_paused() {
        let write = BmcWrite {
            session: BmcSession::Unbound,
            command: BmcCommand::Power(PowerAction::Reset),
            accepted: true,
        };
        let next = resumed(write, PowerReading::Paused);
        assert!(
            matches!(&next, Next::Fail(error) if error.contains("paused")),
            "{next:?}"
        );
    }

    /// The conductor that takes over a reboot reaches a decision for every command that may have
    /// been announced. The reboot fails only if the command must not be repeated and the BMC is not
    /// known to have accepted it.
    #[test]
    fn every_interrupted_reboot_is_decided() {
        use PowerAction::{Cycle, Nmi, Off, On, Reset, SoftOff, SoftReset};
        for action in [On, Off, SoftOff, Reset, Cycle, SoftReset, Nmi] {
            for accepted in [false, true] {
                let write = BmcWrite {
                    session: BmcSession::Unbound,
                    command: BmcCommand::Power(action),
                    accepted,
                };
                let doubt = !write.command.is_repeatable() && !accepted;
                let in_doubt = matches!(resumed(write, PowerReading::On), Next::Fail(_));
                assert_eq!(in_doubt, doubt, "{action}");
            }
        }
    }
}
