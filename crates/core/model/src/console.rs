//! Serial consoles: which nodes have one, and who may see the output. The output is never in the
//! Raft log.

use crate::ids::LogIndex;
use crate::node::provision::ProvisionState;
use crate::node::record::NodeRecord;
use uuid::Uuid;

/// Whether the node has a console that baton serves, and that console is enabled.
#[must_use]
pub fn is_enabled(node: &NodeRecord) -> bool {
    node.console_enabled && node.interfaces.console.is_served()
}

/// Whether the change from `old` to `new` starts a new [`Tenancy`] of the node's console.
pub(crate) fn has_new_tenant(old: Option<&NodeRecord>, new: &NodeRecord) -> bool {
    new.interfaces.console.is_served()
        && old.is_none_or(|old| {
            old.interfaces.console != new.interfaces.console || Tenancy::of(old) != Tenancy::of(new)
        })
}

/// Identifies the current tenant of a machine. When it changes, the console's history is dropped
/// and its connections are closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tenancy {
    /// The Raft log index at which this tenancy began. It distinguishes two tenancies whose other
    /// fields are equal. So a conductor notices the change even if it did not see the node's
    /// intermediate states.
    pub since: LogIndex,
    projects: [Option<Box<str>>; 2],
    instance: Option<Uuid>,
    /// Without Nova and Keystone, only the provision state distinguishes one tenant from the next.
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Free,
    Deployed,
    /// The instance is being torn down, but its operating system can still print to the console.
    Leaving,
}

impl Tenancy {
    /// Returns the tenancy of a node.
    #[must_use]
    pub fn of(node: &NodeRecord) -> Self {
        use ProvisionState as S;
        let stage = match node.provision_state {
            S::Enroll | S::Verifying | S::Manageable | S::Available => Stage::Free,
            S::Inspecting | S::InspectWait | S::InspectFailed => Stage::Free,
            S::Cleaning | S::CleanWait | S::CleanHold | S::CleanFailed => Stage::Free,
            S::Deploying | S::WaitCallBack | S::DeployHold | S::DeployFailed => Stage::Deployed,
            S::Adopting | S::AdoptFailed | S::Active => Stage::Deployed,
            S::Rescuing | S::RescueWait | S::RescueFailed | S::Rescue => Stage::Deployed,
            S::Unrescuing | S::UnrescueFailed => Stage::Deployed,
            S::Servicing | S::ServiceWait | S::ServiceHold | S::ServiceFailed => Stage::Deployed,
            S::Deleting | S::Error => Stage::Leaving,
        };
        Self {
            since: node.tenant_since,
            projects: [node.owner.clone(), node.lessee.clone()],
            instance: node.instance_uuid,
            stage,
        }
    }
}
