//! The kinds of fleet operations. Each file has a row in the table of interferences, in
//! `chaos-tests`.

pub(crate) mod baseline;
pub mod deploy;
pub mod emergency;
pub mod enroll;
mod fence;
mod maintenance;
pub mod passwords;
mod power;
mod sync;

use crate::kind::Failure;
use crate::runner::Runner;
use baton_model::ids::NodeId;
use baton_model::node::power::PowerRequest;
use maintenance::Maintenance;

/// An operation on the nodes of a selector: `/admin/v1/bulk/{action}`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the kinds describe themselves")]
pub enum Action {
    Power(PowerRequest),
    EmergencyOff,
    Fence,
    Unfence,
    SetMaintenance,
    EndMaintenance,
    Sync,
    Deploy,
}

/// The actions by their names.
pub const ACTIONS: [(&str, Action); 12] = [
    ("on", Action::Power(PowerRequest::On)),
    ("off", Action::Power(PowerRequest::Off)),
    ("reboot", Action::Power(PowerRequest::Reboot)),
    ("soft-off", Action::Power(PowerRequest::SoftOff)),
    ("soft-reboot", Action::Power(PowerRequest::SoftReboot)),
    ("emergency-off", Action::EmergencyOff),
    ("fence", Action::Fence),
    ("unfence", Action::Unfence),
    ("set-maintenance", Action::SetMaintenance),
    ("end-maintenance", Action::EndMaintenance),
    ("sync", Action::Sync),
    ("deploy", Action::Deploy),
];

/// What some actions need.
pub struct Arguments {
    /// The reason for a maintenance.
    pub reason: Option<String>,
    /// A deployment whose image is verified.
    pub deploy: Option<deploy::Deploy>,
}

impl Action {
    /// Runs the action on one machine.
    ///
    /// # Errors
    /// Why the machine has failed.
    pub async fn run(
        self,
        runner: Runner,
        node: NodeId,
        arguments: &Arguments,
    ) -> Result<(), Failure> {
        let Arguments { reason, deploy } = arguments;
        match self {
            Self::Power(request) => runner.run(node, &power::Power(request)).await,
            Self::EmergencyOff => emergency::run(&runner, node, emergency::EmergencyOff).await,
            Self::Fence => emergency::run(&runner, node, fence::Fence).await,
            Self::Unfence => runner.run(node, &fence::Unfence).await,
            Self::SetMaintenance => runner.run(node, &Maintenance::Set(reason.clone())).await,
            Self::EndMaintenance => runner.run(node, &Maintenance::End).await,
            Self::Sync => runner.run(node, &sync::PowerSync).await,
            Self::Deploy => runner.run(node, deploy.as_ref().ok_or("no image")?).await,
        }
    }
}
