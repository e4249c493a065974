//! The provisioning operations ("flows") that simulated users request: their start states, requests
//! and target states.

use baton_flows::requests::{self, run_steps, step, verb, with_steps};
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::port::node::NodeRequest;

/// The kind of a provisioning flow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// The deployment of a new instance.
    Deploy,
    /// The deployment of the same instance again.
    Rebuild,
    /// The end of an instance, with automated cleaning.
    Undeploy,
    /// Automated cleaning of a manageable node.
    Provide,
    /// Manual cleaning by the agent.
    Clean,
    /// Servicing of a deployed machine, with a step that the deploy agent runs.
    Service,
    /// Inspection by the agent.
    Inspect,
    /// The boot of the rescue ramdisk.
    Rescue,
    /// The return from rescue to the instance.
    Unrescue,
    /// The adoption of a machine as it is.
    Adopt,
    /// A firmware update of the BMC and the BIOS, as a clean step or a service step.
    Firmware,
    /// The creation of a RAID volume, as a clean step or a service step.
    Raid,
    /// A change of a BIOS setting, as a clean step or a service step.
    Bios,
}

impl Kind {
    /// Every flow.
    pub const ALL: [Self; 13] = [
        Self::Deploy,
        Self::Rebuild,
        Self::Undeploy,
        Self::Provide,
        Self::Clean,
        Self::Service,
        Self::Inspect,
        Self::Rescue,
        Self::Unrescue,
        Self::Adopt,
        Self::Firmware,
        Self::Raid,
        Self::Bios,
    ];

    /// Returns the flow's name in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Deploy => "deploy",
            Self::Rebuild => "rebuild",
            Self::Undeploy => "undeploy",
            Self::Provide => "provide",
            Self::Clean => "clean",
            Self::Service => "service",
            Self::Inspect => "inspect",
            Self::Rescue => "rescue",
            Self::Unrescue => "unrescue",
            Self::Adopt => "adopt",
            Self::Firmware => "firmware",
            Self::Raid => "RAID",
            Self::Bios => "BIOS",
        }
    }

    /// Whether a user can request this flow for the node in its current state.
    pub(super) fn is_possible(self, node: &NodeRecord) -> bool {
        let state = node.provision_state;
        let is_allowed = state.after(self.verb(state)).is_some();
        match self {
            Self::Bios => is_allowed && &*node.driver == "redfish",
            Self::Firmware | Self::Raid => Self::Bios.is_possible(node) && !node.disable_power_off,
            // An adopted instance's ports and volumes would have been attached outside baton, which
            // the fake machine cannot model. So adopt only nodes without an instance and without
            // volumes.
            Self::Adopt => {
                is_allowed && node.instance_uuid.is_none() && !node.interfaces.has_volumes()
            }
            _ => is_allowed,
        }
    }

    const fn verb(self, state: State) -> Verb {
        match self {
            Self::Deploy => Verb::Deploy,
            Self::Rebuild => Verb::Rebuild,
            Self::Undeploy => Verb::Delete,
            Self::Provide => Verb::Provide,
            Self::Inspect => Verb::Inspect,
            Self::Rescue => Verb::Rescue,
            Self::Unrescue => Verb::Unrescue,
            Self::Adopt => Verb::Adopt,
            Self::Firmware | Self::Raid | Self::Bios if state.is_deployed() => Verb::Service,
            Self::Clean | Self::Firmware | Self::Raid | Self::Bios => Verb::Clean,
            Self::Service => Verb::Service,
        }
    }

    /// Returns the request that starts this flow for a node in `state`.
    pub(super) fn request(self, state: State) -> NodeRequest {
        let action = self.verb(state);
        let one = |name, arguments| run_steps(action, vec![step(name, &arguments, 90)]);
        match self {
            Self::Rescue => requests::rescue(),
            Self::Clean | Self::Service => with_steps(action, &["deploy.burnin_cpu"]),
            Self::Firmware => one("firmware.update", requests::firmware_arguments()),
            Self::Raid if action == Verb::Clean => with_steps(
                action,
                &["raid.delete_configuration", "raid.create_configuration"],
            ),
            Self::Raid => one("raid.apply_configuration", requests::raid_arguments()),
            Self::Bios => one("bios.apply_configuration", requests::bios_arguments()),
            _ => verb(action),
        }
    }

    /// Whether `state` is the target state of this flow.
    pub(super) fn ends_in(self, state: State) -> bool {
        match self {
            Self::Deploy | Self::Rebuild | Self::Service | Self::Unrescue | Self::Adopt => {
                state == State::Active
            }
            Self::Undeploy | Self::Provide => state == State::Available,
            Self::Clean | Self::Inspect => state == State::Manageable,
            Self::Rescue => state == State::Rescue,
            Self::Firmware | Self::Raid | Self::Bios => {
                matches!(state, State::Manageable | State::Active)
            }
        }
    }
}
