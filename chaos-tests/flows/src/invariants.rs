//! Invariants that must hold for a machine and its node record, no matter how a flow is
//! interrupted. A flow is a provisioning operation, such as a deployment or a cleaning.
//!
//! The checks learn what really happened from the fake machine's state and its journal (its list of
//! events). They read the node record only for what baton claims, such as that the node is
//! `available`.

use crate::machine::{Connections, ERASE_STEP, Edge, Event, INSTALL_STEPS, Machine, System};
use baton_model::hardware::DeployInterface;
use baton_model::ids::RequestId;
use baton_model::node::intent::IntentKind;
use baton_model::node::power::{Caller, PowerRequest, PowerState};
use baton_model::node::provision::ProvisionState as State;
use baton_model::node::ramdisk::{Ramdisk, boots_from_volume, is_medium_url};
use baton_model::node::record::NodeRecord;
use std::collections::BTreeSet;
use std::fmt;

/// A rule of provisioning that must survive every interruption.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Invariant {
    /// A machine that held an instance becomes `available` only after its disks were erased.
    Cleaned,
    /// `active` means: the image is written, the virtual medium is ejected, the token of the deploy
    /// agent is gone, and the machine has booted from its disk.
    Active,
    /// A firmware or RAID job is sent at most once.
    JobOnce,
    /// baton neither changes the power nor sends a job while a firmware or RAID job runs, whoever
    /// began it. Only an operator may switch a machine whose own job was left unfinished.
    JobUndisturbed,
    /// A machine with `disable_power_off` is never switched off, and a deployment does not change
    /// the power of a system that it has started by kexec.
    StaysOn,
    /// If a person powers a machine off during a flow, the machine stays off until the next
    /// request.
    StaysOff,
    /// No machine is in two tenants' networks, or in both a tenant's network and the deploy agent's
    /// network.
    OneNetwork,
    /// No network port, volume attachment, virtual medium or agent token is left behind.
    NothingLeft,
    /// The record always has the password that the BMC has. The BMC is given a password only once,
    /// and refuses at most two logins, which locks no account.
    Password,
    /// Every node reaches the stable state that the manual promises.
    AtRest,
}

/// An invariant that does not hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The violated invariant.
    pub invariant: Invariant,
    /// A description of the observed violation.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.invariant, self.text)
    }
}

impl Invariant {
    /// Checks one condition of this invariant.
    ///
    /// # Errors
    /// Returns a violation with `text` if `holds` is false.
    pub fn ensure(self, holds: bool, text: impl fmt::Display) -> Result<(), Violation> {
        if holds {
            return Ok(());
        }
        let (invariant, text) = (self, text.to_string());
        Err(Violation { invariant, text })
    }
}

/// The progress of an emergency stop without a majority. It can reach the machine after a flow has
/// proposed `active`, and before that is committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnrecordedStop {
    /// It has no result yet.
    Running,
    /// It has its result, and the machine has not started since.
    Ended,
}

/// Checks the invariants for one machine and its node as both change.
#[derive(Clone, Debug)]
pub struct Checker {
    /// `[conductor] automated_clean`
    cleans: bool,
    /// The number of journal entries that have been checked.
    checked: usize,
    state: State,
    has_tenant_data: bool,
    has_image: bool,
    /// Whether the running deployment has started its system by kexec.
    has_jumped: bool,
    /// The jobs that the BMC has accepted during the current flow.
    jobs: BTreeSet<String>,
    /// `Some` if a person powered the machine off while the node was in a waiting state, such as
    /// `clean wait`. The inner value is the ID of the node's latest request at that time. A later
    /// comparison with this ID shows whether a new request has arrived.
    switched_off: Option<Option<RequestId>>,
    /// Somebody other than baton has changed the power.
    was_switched: bool,
    /// While this is set, the machine may be off when its node becomes `active`.
    pub unrecorded_stop: Option<UnrecordedStop>,
    eject_was_refused: bool,
    /// A delayed request of a previous conductor has changed the machine's networks or volumes, and
    /// baton might not have repaired that yet.
    awaits_repair: bool,
}

impl Checker {
    /// A checker for this node. `cleans` is `[conductor] automated_clean`.
    #[must_use]
    pub fn new(node: &NodeRecord, cleans: bool) -> Self {
        Self {
            cleans,
            checked: 0,
            state: node.provision_state,
            has_tenant_data: node.provision_state.is_deployed(),
            has_image: false,
            has_jumped: false,
            jobs: BTreeSet::new(),
            switched_off: None,
            was_switched: false,
            unrecorded_stop: None,
            eject_was_refused: false,
            awaits_repair: false,
        }
    }

    /// Whether the disks hold data of a tenant.
    #[must_use]
    pub const fn has_tenant_data(&self) -> bool {
        self.has_tenant_data
    }

    /// Checks the events since the previous check. Call this after each call that reaches the
    /// machine and after each change of the record.
    ///
    /// # Errors
    /// The first invariant that does not hold.
    pub fn observe(&mut self, node: &NodeRecord, machine: &Machine) -> Result<(), Violation> {
        let events = &machine.journal()[self.checked..];
        self.checked += events.len();
        for (_, event) in events {
            self.event(node, event)?;
        }
        let from = std::mem::replace(&mut self.state, node.provision_state);
        if from != self.state {
            self.moved(from, node, machine)?;
        }
        Self::password(node, machine)?;
        let connections = machine.connections();
        let count = connections.networks.len() + usize::from(connections.ramdisk);
        Invariant::OneNetwork.ensure(
            count <= 1 || self.awaits_repair,
            format_args!("{connections:?}"),
        )
    }

    fn password(node: &NodeRecord, machine: &Machine) -> Result<(), Violation> {
        let Some(account) = &machine.account else {
            return Ok(());
        };
        let ensure = |holds, text: &str| Invariant::Password.ensure(holds, text);
        let previous = node.previous_password().map(|one| one.entry.to_map());
        let mut known = previous
            .into_iter()
            .chain([node.driver_info.to_map()])
            .flatten();
        ensure(
            known.any(|(_, value)| value == *account.password),
            "the password is lost",
        )?;
        let count = |event| machine.count(&event);
        ensure(count(Event::PasswordSet) <= 1, "the password was set twice")?;
        ensure(count(Event::LoginRefused) <= 2, "three logins were refused")
    }

    fn event(&mut self, node: &NodeRecord, event: &Event) -> Result<(), Violation> {
        match event {
            Event::Power {
                edge,
                is_commanded,
                in_job,
            } => {
                let last_request = node.requests.last();
                let requested = match node.intent.as_ref().map(|intent| &intent.kind) {
                    Some(IntentKind::Power {
                        request,
                        caller: Some(Caller::Operator),
                        ..
                    }) => Some(*request),
                    _ => None,
                };
                let is_by_baton = *is_commanded && requested.is_none();
                self.was_switched |= !is_by_baton;
                self.unrecorded_stop
                    .take_if(|stop| *stop == UnrecordedStop::Ended && *edge == Edge::On);
                let is_allowed = !is_commanded || requested.is_some() && node.unfinished.job;
                Invariant::JobUndisturbed.ensure(
                    is_allowed || !in_job,
                    format_args!("{edge:?} while a job writes"),
                )?;
                Invariant::StaysOn.ensure(
                    !(*is_commanded && *edge == Edge::Off && node.disable_power_off),
                    "it was switched off",
                )?;
                let has_jumped = std::mem::take(&mut self.has_jumped);
                Invariant::StaysOn.ensure(
                    !(has_jumped && is_by_baton && node.has_provision_lock()),
                    format_args!("{edge:?} after kexec"),
                )?;
                let was_off = self.switched_off.take();
                Invariant::StaysOff.ensure(
                    !is_by_baton || was_off.is_none_or(|then| then.as_ref() != last_request),
                    "it was switched on without a request",
                )?;
                let is_wanted_off = !is_commanded || requested == Some(PowerRequest::Off);
                if is_wanted_off && node.provision_state.is_waiting() {
                    self.switched_off = Some(last_request.cloned());
                }
            }
            Event::Job(job) => {
                let is_new = self.jobs.insert(job.clone());
                Invariant::JobOnce.ensure(is_new, format_args!("{job} was sent twice"))?;
            }
            Event::JobDuringJob => Invariant::JobUndisturbed
                .ensure(false, "a job was sent while another one writes")?,
            Event::Step(step) if step == ERASE_STEP => {
                (self.has_tenant_data, self.has_image) = (false, false);
            }
            Event::Step(step) if INSTALL_STEPS.contains(&step.as_str()) => {
                (self.has_tenant_data, self.has_image) = (true, true);
            }
            Event::Step(_) | Event::Command(..) | Event::LoginRefused | Event::PasswordSet => {}
            Event::Wet(_) | Event::DryReported | Event::LeakReported => {}
            Event::Silent(_) | Event::DetectorUnread => {}
            Event::Kexec => self.has_jumped = true,
            Event::EjectRefused => self.eject_was_refused = true,
            Event::LateRequest => self.awaits_repair = true,
        }
        Ok(())
    }

    fn moved(
        &mut self,
        from: State,
        node: &NodeRecord,
        machine: &Machine,
    ) -> Result<(), Violation> {
        let is_real = node.interfaces.deploy != DeployInterface::Fake;
        if !from.is_working() && !from.is_waiting() {
            self.jobs.clear();
            self.has_image = false;
            self.has_jumped = false;
        }
        if from == State::Deleting && node.provision_state != State::Error {
            // If the BMC refused to eject the medium, the medium is allowed to stay, but only if no
            // project owns or leases the node.
            let may_keep = self.eject_was_refused && node.owner.is_none() && node.lessee.is_none();
            let is_empty = machine.medium().is_none() || may_keep;
            Invariant::NothingLeft.ensure(is_empty, "a medium has outlasted the undeployment")?;
        }
        match node.provision_state {
            State::Available if is_real && node.automated_clean.unwrap_or(self.cleans) => {
                Invariant::Cleaned.ensure(!self.has_tenant_data, "the disks were not erased")
            }
            State::Active if is_real => {
                self.has_tenant_data = true;
                self.active(from, node, machine)
            }
            _ => Ok(()),
        }
    }

    fn active(&self, from: State, node: &NodeRecord, machine: &Machine) -> Result<(), Violation> {
        let ensure = |holds, text: &str| Invariant::Active.ensure(holds, text);
        ensure(Ramdisk::of(node).is_none(), "the token is still valid")?;
        if from == State::Adopting {
            return Ok(());
        }
        let is_live = node.interfaces.deploy == DeployInterface::Ramdisk || boots_from_volume(node);
        let instance = if is_live { System::Live } else { System::Disk };
        let system = machine.system(node);
        ensure(!self.has_medium(machine), "the ramdisk is still inserted")?;
        // Service steps are allowed to leave the machine off, but not running the ramdisk.
        let was_serviced = !matches!(from, State::Deploying | State::Unrescuing);
        // A late request can take the volume away from a machine that is about to boot from it.
        let awaits_volume = self.awaits_repair && system == System::Rebooting;
        let may_be_off = was_serviced || self.unrecorded_stop.is_some() && !machine.is_on();
        ensure(
            system == instance || awaits_volume || may_be_off && system != System::Ramdisk,
            &format!("the machine runs {system:?}"),
        )?;
        ensure(
            from != State::Deploying || is_live || self.has_image,
            "no image was written",
        )
    }

    fn has_medium(&self, machine: &Machine) -> bool {
        machine.medium().is_some_and(is_medium_url) && !self.eject_was_refused
    }

    /// Checks a node at the end of a test, when its flow has had enough time to finish. That time
    /// includes the clean-up, and the repair of what delayed requests have changed.
    ///
    /// # Errors
    /// The first invariant that does not hold.
    pub fn at_rest(&mut self, node: &NodeRecord, machine: &Machine) -> Result<(), Violation> {
        let state = node.provision_state;
        let is_held = matches!(
            state,
            State::DeployHold | State::CleanHold | State::ServiceHold
        );
        Invariant::AtRest.ensure(
            !node.is_locked() && !state.is_working() && (is_held || !state.is_waiting()),
            format_args!("the node is still '{state}', locked: {}", node.is_locked()),
        )?;
        let actual = if machine.is_on() {
            PowerState::On
        } else {
            PowerState::Off
        };
        Invariant::AtRest.ensure(
            node.power_state.is_none_or(|recorded| recorded == actual),
            format_args!("the record does not say `{actual}`"),
        )?;
        if is_held {
            return Ok(());
        }
        self.awaits_repair = false;
        self.nothing_left(node, machine)
    }

    fn nothing_left(&self, node: &NodeRecord, machine: &Machine) -> Result<(), Violation> {
        let ensure = |holds, text: &str| Invariant::NothingLeft.ensure(holds, text);
        let (state, found) = (node.provision_state, machine.connections());
        let mut wanted = Connections::of(node);
        if Ramdisk::of(node).is_some() {
            // With fast track, the deploy agent keeps running between flows. So the ramdisk's
            // virtual medium and the agent's network port stay too.
            let is_free = matches!(state, State::Manageable | State::Available);
            ensure(is_free, "the token is still valid")?;
            ensure(
                machine.agent_serves() || self.was_switched,
                "the agent is gone",
            )?;
            wanted.ramdisk = found.ramdisk;
        } else {
            // baton sends no command to a BMC that might still run a job, so the medium can still
            // be inserted.
            let is_ejected = !self.has_medium(machine) || node.unfinished.job;
            ensure(is_ejected, "the ramdisk is still inserted")?;
        }
        if state == State::DeployFailed {
            // The instance still exists, and a failed rebuild might not have touched it. So the
            // instance's own networks and volumes are allowed to remain.
            let own = BTreeSet::from_iter(node.instance_uuid);
            wanted.networks = &found.networks & &own;
            wanted.volumes = &found.volumes & &own;
        }
        ensure(*found == wanted, &format!("{found:?} in '{state}'"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Durations;
    use baton_model::ids::NodeId;
    use uuid::Uuid;

    #[test]
    fn an_unrecorded_stop_excuses_a_machine_only_until_its_next_start() {
        let violated = Err(Invariant::Active);
        for (stop, has_started, expected) in [
            (None, false, violated),
            (Some(UnrecordedStop::Running), true, Ok(())),
            (Some(UnrecordedStop::Ended), false, Ok(())),
            (Some(UnrecordedStop::Ended), true, violated),
        ] {
            let mut node = crate::nodes::redfish(NodeId(Uuid::nil()), "bmc", State::Unrescuing);
            let mut machine = Machine::new(&node, false, Durations::default());
            let mut checker = Checker::new(&node, true);
            checker.unrecorded_stop = stop;
            if has_started {
                machine.switch_on_by_hand();
                machine.switch_off_by_hand();
            }
            node.provision_state = State::Active;
            let result = checker.observe(&node, &machine);
            let result = result.map_err(|violation| violation.invariant);
            assert_eq!(result, expected, "{stop:?}, started: {has_started}");
        }
    }
}
