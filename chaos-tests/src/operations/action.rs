//! The fleet operations that the simulation runs: their machines, requests and effects.

use crate::farm::address;
use crate::flows::FlowMachine;
use baton_flows::judge::{Promised, Request, Sender};
use baton_flows::machine::Event;
use baton_model::compat::texts::FENCED;
use baton_model::hardware::bmc_target;
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::PowerState;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::ProvisionState as State;
use baton_model::node::record::NodeRecord;
use data_encoding::BASE64;
use serde_json::{Value, json};

/// The name of the baseline, and the trait of its nodes.
pub(super) const BASELINE: &str = "CUSTOM_BASELINE";

/// The image that the deployments write.
pub(crate) const IMAGE: &str = "file:///operator.raw";

const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIH8fdzXMIXm2CKsgpwcdHQoxTj1TpmKBNI8yQYsmyQkE test";

/// What an operator does to many machines.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// `baton power on`
    On,
    /// `baton power off`
    Off,
    /// `baton power reboot`
    Reboot,
    /// `baton power soft-off`
    SoftOff,
    /// `baton power soft-reboot`
    SoftReboot,
    /// `baton power off --emergency`
    Emergency,
    /// The same with `--lockout`.
    Lockout,
    /// `baton lift lockout`
    Lift,
    /// Fencing by a cluster manager.
    Fence,
    /// The end of fencing.
    Unfence,
    /// The start of a maintenance.
    SetMaintenance,
    /// The end of a maintenance.
    EndMaintenance,
    /// A read of the power state.
    Sync,
    /// A new password for the BMC.
    Passwords,
    /// `baton enroll` for nodes that exist, and are neither verified nor inspected.
    Enroll,
    /// `baton deploy --overwrite`
    Deploy,
    /// The same as a rollout.
    DetachedDeploy,
    /// A rollout of a BIOS setting.
    Baseline,
    /// `baton release`
    Release,
    /// `baton release --erase`
    Erase,
    /// The same as a rollout.
    DetachedErase,
    /// `baton rescue`
    Rescue,
    /// The end of a rescue.
    Unrescue,
    /// `baton edit`
    Edit,
    /// `baton retire`
    Retire,
    /// The end of a retirement.
    Unretire,
    /// `baton remove`
    Remove,
    /// `baton abort`
    Abort,
    /// `baton adopt`
    Adopt,
    /// `baton inspect`
    Inspect,
}

impl Action {
    /// Whether the cluster runs it, and not the conductor that has its client.
    #[must_use]
    pub const fn is_rollout(self) -> bool {
        matches!(
            self,
            Self::DetachedDeploy | Self::DetachedErase | Self::Baseline
        )
    }

    /// Returns what the manual says that it does.
    pub(crate) const fn meaning(self) -> Request {
        match self {
            Self::On | Self::Reboot | Self::SoftReboot => Request::Power(true, Sender::Operator),
            Self::Off | Self::SoftOff => Request::Power(false, Sender::Operator),
            Self::Emergency => Request::Protect(Promised::Stop),
            Self::Lockout => Request::Protect(Promised::Lockout),
            Self::Lift => Request::Lift(Promised::Lockout),
            Self::Fence => Request::Protect(Promised::Fence),
            Self::Unfence => Request::Unfence,
            Self::SetMaintenance => Request::Protect(Promised::Maintenance),
            Self::EndMaintenance => Request::EndMaintenance,
            Self::Erase | Self::DetachedErase => Request::Protect(Promised::Erasure),
            Self::Deploy | Self::DetachedDeploy | Self::Release => Request::Operation {
                gives_up_system: true,
            },
            Self::Sync | Self::Passwords | Self::Edit | Self::Remove => Request::Other,
            _ => Request::Operation {
                gives_up_system: false,
            },
        }
    }

    /// Changes a new node so that the action has something to do.
    pub(super) fn prepare(self, node: &mut NodeRecord) {
        match self {
            Self::Off
            | Self::SoftOff
            | Self::Reboot
            | Self::SoftReboot
            | Self::Emergency
            | Self::Lockout
            | Self::Fence => {
                node.power_state = Some(PowerState::On);
            }
            Self::On => node.power_state = Some(PowerState::Off),
            Self::Unfence => {
                (node.maintenance, node.maintenance_reason) = (true, Some(FENCED.into()));
                node.power_state = Some(PowerState::Off);
            }
            Self::EndMaintenance => node.maintenance = true,
            Self::Lift => NodeEdit::Protect((ProtectionKind::Lockout, None)).apply(node),
            Self::Unretire => node.retired = true,
            Self::Unrescue => node.provision_state = State::Rescue,
            Self::Abort => {
                node.provision_state = State::CleanHold;
                node.target_provision_state = Some(State::Manageable);
            }
            Self::Enroll => {
                (node.provision_state, node.power_state) = (State::Enroll, Some(PowerState::Off));
            }
            Self::Inspect => {
                (node.provision_state, node.power_state) =
                    (State::Available, Some(PowerState::Off));
            }
            Self::Baseline => node.traits = vec![BASELINE.into()],
            _ => {}
        }
    }

    /// Returns the path below `/admin/v1`, and the body. If the action has such options, it takes
    /// one machine at a time, and tolerates all failures.
    #[must_use]
    pub fn request(self, nodes: &[NodeRecord]) -> (&'static str, Value) {
        let names: Vec<&str> = nodes.iter().map(super::name).collect();
        let mut body = json!({"select": names.join(" "), "at_once": 1, "failures": nodes.len()});
        let file = |password: &str| {
            let rows = nodes.iter().zip(&names).map(|(node, name)| {
                let target = bmc_target(node);
                let bmc = target.as_ref().map_or("", address);
                format!("{name},{bmc},a,{password}\n")
            });
            let text = format!("name,bmc,username,password\n{}", rows.collect::<String>());
            BASE64.encode(text.as_bytes())
        };
        let path = match self {
            Self::On => "bulk/on",
            Self::Off => "bulk/off",
            Self::Reboot => "bulk/reboot",
            Self::SoftOff => "bulk/soft-off",
            Self::SoftReboot => "bulk/soft-reboot",
            Self::Emergency => "bulk/emergency-off",
            Self::Lockout => "bulk/lockout",
            Self::Lift => {
                body["protection"] = "lockout".into();
                "bulk/lift"
            }
            Self::Fence => "bulk/fence",
            Self::Unfence => "bulk/unfence",
            Self::SetMaintenance => "bulk/set-maintenance",
            Self::EndMaintenance => "bulk/end-maintenance",
            Self::Sync => "bulk/sync",
            Self::Release => "bulk/release",
            Self::Erase | Self::DetachedErase => {
                body["detach"] = self.is_rollout().into();
                "bulk/erase"
            }
            Self::Retire => "bulk/retire",
            Self::Unretire => "bulk/unretire",
            Self::Unrescue => "bulk/unrescue",
            Self::Remove => "bulk/remove",
            Self::Abort => "bulk/abort",
            Self::Adopt => "bulk/adopt",
            Self::Inspect => "bulk/inspect",
            Self::Rescue => {
                body["rescue_password"] = "secret".into();
                "bulk/rescue"
            }
            Self::Edit => {
                body["edit"] =
                    json!({"patch": [{"op": "add", "path": "/resource_class", "value": "edited"}]});
                "bulk/edit"
            }
            Self::Passwords => {
                (body["action"], body["file"]) = ("rotate".into(), file("Rotated-1234").into());
                "bulk/passwords"
            }
            Self::Enroll => {
                body = json!({"file": file("b")});
                "enroll"
            }
            Self::Deploy | Self::DetachedDeploy => {
                body["deploy"] = json!({"image": IMAGE, "ssh_keys": [KEY], "overwrite": true});
                if self.is_rollout() {
                    body["deploy"]["detach"] = true.into();
                }
                "bulk/deploy"
            }
            Self::Baseline => {
                let state = |node: &NodeRecord| json!({"provision_state": node.provision_state});
                let confirmed: Value = names.iter().copied().zip(nodes.iter().map(state)).collect();
                body = json!({"runbook": BASELINE, "nodes": confirmed, "at_once": 1, "failures": nodes.len()});
                "rollouts"
            }
        };
        (path, body)
    }

    /// Whether the machine is as the action wants it, after any number of runs.
    #[must_use]
    pub fn is_finished(self, machine: &FlowMachine) -> bool {
        let runs_in = |state| machine.node().provision_state == state && machine.hardware().is_on();
        match self {
            Self::Deploy | Self::DetachedDeploy => {
                machine.writes_of(IMAGE).count() > 0 && runs_in(State::Active)
            }
            Self::Rescue => runs_in(State::Rescue),
            Self::Unrescue => runs_in(State::Active),
            Self::Enroll | Self::Inspect => machine.has_sent_inventory,
            _ => self.has_effect(machine, 0, true),
        }
    }

    /// Whether the action, requested at the time `since`, has had its effect exactly once.
    #[must_use]
    pub fn has_effect(self, machine: &FlowMachine, since: u64, has_node: bool) -> bool {
        let (node, hardware) = (machine.node(), machine.hardware());
        let has_started = machine.starts().count() == 1;
        match self {
            Self::On | Self::Reboot | Self::SoftReboot | Self::Unfence => has_started,
            Self::Off | Self::SoftOff | Self::Emergency => !hardware.is_on(),
            Self::Lift => !node.must_stay_off(),
            Self::Fence | Self::Lockout => !hardware.is_on() && node.maintenance,
            Self::SetMaintenance => node.maintenance,
            Self::EndMaintenance => !node.maintenance,
            Self::Sync => machine.read_at > since,
            Self::Passwords => machine
                .events
                .iter()
                .any(|one| one.event == Event::PasswordSet),
            Self::Enroll => has_started && machine.has_sent_inventory,
            Self::Deploy | Self::DetachedDeploy => {
                machine.writes_of(IMAGE).count() == 1 && node.provision_state == State::Active
            }
            Self::Release | Self::Erase | Self::DetachedErase => {
                let is_erasure = |event: &Event| matches!(event, Event::Step(step) if step.contains("erase_devices"));
                machine.events.iter().any(|one| is_erasure(&one.event))
                    && node.provision_state == State::Available
            }
            Self::Rescue => has_started && node.provision_state == State::Rescue,
            Self::Unrescue => has_started && node.provision_state == State::Active,
            Self::Edit => node.resource_class.as_deref() == Some("edited"),
            Self::Retire => node.retired,
            Self::Unretire => !node.retired,
            Self::Remove => !has_node,
            Self::Abort => !has_started && node.provision_state == State::CleanFailed,
            Self::Adopt => !has_started && node.provision_state == State::Active,
            Self::Inspect => {
                has_started
                    && machine.has_sent_inventory
                    && node.provision_state == State::Available
                    && !hardware.is_on()
            }
            Self::Baseline => hardware.bios()["Hyperthreading"] == "On",
        }
    }
}
