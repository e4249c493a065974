//! Serial consoles: which nodes have one, who may see what was printed, and what is kept of it. None of the text is in the log.

mod filter;
mod history;
mod screen;

pub use filter::Filter;
pub use history::{Excerpt, History};
pub use screen::Screen;

use crate::driver::console::{GRAPHICAL, IPMI, SSH};
use crate::ids::LogIndex;
use crate::node::provision::ProvisionState;
use crate::node::record::NodeRecord;
use uuid::Uuid;

/// Whether the node has a console interface that baton serves.
fn is_served(node: &NodeRecord) -> bool {
    matches!(&*node.interfaces.console, IPMI | SSH | GRAPHICAL)
}

/// Whether the node has such a console, and it is enabled.
#[must_use]
pub fn is_enabled(node: &NodeRecord) -> bool {
    node.console_enabled && is_served(node)
}

/// Whether this change of a record begins a [`Tenancy`] of a console.
pub(crate) fn has_new_tenant(old: Option<&NodeRecord>, new: &NodeRecord) -> bool {
    is_served(new)
        && old.is_none_or(|old| {
            old.interfaces.console != new.interfaces.console || Tenancy::of(old) != Tenancy::of(new)
        })
}

/// Who has a machine. When it changes, the history and all connections of its console end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tenancy {
    /// Tells two tenants apart who look the same, also on a conductor that has not seen the records between them.
    pub since: LogIndex,
    projects: [Option<Box<str>>; 2],
    instance: Option<Uuid>,
    /// Without Nova and Keystone, only the provision state tells one tenant from the next.
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Free,
    Deployed,
    /// The tenant has left, and the instance may still print.
    Leaving,
}

impl Tenancy {
    /// That of a node.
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
