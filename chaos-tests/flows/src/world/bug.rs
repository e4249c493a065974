//! Deliberate bugs, which the checks have to find. Each is inserted between the node core (the code
//! that decides what happens next with a node) and the simulated world.

use crate::machine::{ERASE_STEP, Event, Handling, Machine, System};
use baton_model::command::NodeChange;
use baton_model::machine::{
    AgentCall, BmcCommand, Call, CallResponse, Network, PowerAction, PowerReading, ProvisionCall,
};
use baton_model::node::identity::Identity;
use baton_model::node::power::PowerState;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name_of;
use baton_model::port::node::NodeRequest;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// The step that erases disks counts as done, and is never sent.
    SkipErase,
    /// The step that writes the image counts as done, and is never sent.
    SkipImage,
    KeepMedium,
    KeepToken,
    /// A command to reset the machine is dropped if the deploy agent is running.
    NoRestart,
    SendJobTwice,
    /// A provisioning operation that ends while a BMC job runs does not put the node into
    /// maintenance.
    ForgetJob,
    /// The BMC is not asked for its tasks.
    SkipTasks,
    /// A reset is sent as a power cycle.
    CycleForReset,
    /// A request that powers the machine off is recorded as if the machine stayed on.
    ForgetPowerOff,
    /// A machine does not leave the network of its tenant.
    KeepTenantPort,
    /// The effects of a previous conductor's delayed requests are not repaired.
    NoRepair,
    /// The previous password is dropped although the BMC still has it.
    DropPreviousPassword,
    SetPasswordTwice,
    /// Breaking the node's lock does not end the operation that held the lock.
    BreakLeavesState,
    /// A request that can start the machine ends this protection.
    RequestLifts(ProtectionKind),
    /// The end of one protection ends all that show as maintenance.
    LiftEndsAll,
    /// Power sync does not learn of an emergency stop, and takes it for a power loss.
    HideStop,
    /// Running work does not learn of a maintenance.
    HideMaintenance,
    /// Power sync reads no machine in maintenance.
    SkipReadInMaintenance,
    /// A power-on counts as sent, and is never sent.
    DropStart,
    /// The same for a power-off.
    DropStop,
    /// A cancellation or a revocation does not reach the operation.
    IgnoreCancel,
    /// A conductor does not commit its reboot.
    ForgetReboot,
    /// A reboot after an orderly shutdown counts as one after a crash.
    ForgetShutdown,
    /// No UUID is compared.
    SkipIdentity,
    /// A new mainboard counts as another node's machine.
    RejectMainboard,
    /// The leak detectors are not read before a start.
    SkipLeaks,
    /// A power request counts as newer than every protection.
    ForgetOrder,
    /// Power sync misses the start of a machine whose work is suspended.
    MissStartWhileWaiting,
    /// A power-off that the BMC has dropped is not sent again for 100 s.
    StopOnce,
}

impl Bug {
    /// Returns what the node core learns in place of `identity`.
    pub const fn identity(self, identity: Identity) -> Option<Identity> {
        match (self, identity) {
            (Self::SkipIdentity, _) => None,
            (Self::RejectMainboard, Identity::InDoubt(uuid)) => Some(Identity::Other(Some(uuid))),
            _ => Some(identity),
        }
    }

    /// Returns the protection that this request ends by mistake.
    pub fn lifts(self, request: &NodeRequest) -> Option<ProtectionKind> {
        let starts = match request.inner() {
            NodeRequest::Power { request, .. } => request.target() == PowerState::On,
            NodeRequest::Provision { verb, .. } => *verb != Verb::Manage,
            _ => false,
        };
        match self {
            Self::RequestLifts(kind) if starts => Some(kind),
            _ => None,
        }
    }

    /// Returns the calls that reach the machine in place of `call`.
    pub fn calls(self, call: &Call, machine: &Machine, node: &NodeRecord) -> Vec<Call> {
        let mut changed = call.clone();
        let is_dropped = match (self, &mut changed) {
            (
                Self::SkipErase,
                Call::Provision(ProvisionCall::Agent(AgentCall::RunStep { step, .. })),
            ) => name_of(step) == ERASE_STEP,
            (Self::SkipImage, Call::Provision(ProvisionCall::Agent(AgentCall::RunStep { .. })))
            | (Self::KeepTenantPort, Call::Provision(ProvisionCall::Connect(Network::Nothing))) => {
                true
            }
            (Self::SkipTasks, Call::ReadTasks)
            | (Self::SkipLeaks, Call::ReadLeaks | Call::ReadDetectors(_)) => true,
            (Self::SkipReadInMaintenance, Call::ReadPower) => node.maintenance && !node.is_locked(),
            (_, Call::Send { command, .. }) => match (self, &*command) {
                (Self::SendJobTwice, BmcCommand::Job(_))
                | (Self::SetPasswordTwice, BmcCommand::SetPassword(_)) => {
                    return vec![call.clone(); 2];
                }
                (Self::CycleForReset, BmcCommand::Power(PowerAction::Reset)) => {
                    *command = BmcCommand::Power(PowerAction::Cycle);
                    false
                }
                (Self::KeepMedium, BmcCommand::EjectMedia(_))
                | (Self::DropStop, BmcCommand::Power(PowerAction::Off))
                | (Self::DropStart, BmcCommand::Power(PowerAction::On)) => true,
                (Self::StopOnce, BmcCommand::Power(PowerAction::Off)) => {
                    let dropped = Event::Command(Some(PowerAction::Off), Handling::Dropped);
                    machine.journal().last().is_some_and(|(at, event)| {
                        *event == dropped && machine.now().since(*at).as_secs() < 100
                    })
                }
                (Self::NoRestart, BmcCommand::Power(PowerAction::Reset)) => {
                    machine.system(node) == System::Ramdisk
                }
                _ => false,
            },
            _ => false,
        };
        Vec::from_iter((!is_dropped).then_some(changed))
    }

    /// Applies this bug to the response to a call.
    pub fn change_response(self, response: &mut CallResponse, node: &NodeRecord) {
        if let (Self::MissStartWhileWaiting, CallResponse::Power(read)) = (self, response)
            && node.provision_state.is_waiting()
            && !node.is_locked()
            && node.power_state == Some(PowerState::Off)
        {
            read.power = PowerReading::Off;
        }
    }

    /// Applies this bug to the node changes of a proposed Raft log entry, before the entry is
    /// committed.
    pub fn change_entry(self, changes: &mut Vec<NodeChange>) {
        let ends_power_request = changes.contains(&NodeChange::TargetPower(None));
        changes.retain_mut(|change| match (self, change) {
            (Self::KeepToken, NodeChange::ForgetRamdisk)
            | (Self::ForgetJob, NodeChange::EnterMaintenance { .. }) => false,
            (Self::ForgetPowerOff, NodeChange::Power { state, .. }) if ends_power_request => {
                *state = Some(PowerState::On);
                true
            }
            (Self::ForgetPowerOff, NodeChange::TargetPower(Some(target))) => {
                *target = PowerState::On;
                true
            }
            (Self::BreakLeavesState, NodeChange::Provision { verb, .. }) => *verb != Verb::Fail,
            (Self::DropPreviousPassword, NodeChange::Logins(report)) => {
                report.stage = None;
                true
            }
            (Self::NoRepair, NodeChange::Unfinished(left)) => {
                left.late_requests = false;
                true
            }
            _ => true,
        });
    }
}
