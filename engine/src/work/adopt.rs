//! Adoption, which takes a node from `adopting` to `active`. It changes neither the power state nor
//! the disks of the machine.

use super::{LockEntry, Next, NodeView, Rules, WorkKind, agent, by};
use baton_model::hardware::{DeployInterface, Slot, Validation, fake, validate};
use baton_model::machine::{CallResponse, Network};
use baton_model::node::edit::Refused;
use baton_model::node::power::PowerCause;
use baton_model::node::provision::Verb;
use baton_model::node::ramdisk;
use baton_model::node::record::NodeRecord;

#[derive(Debug)]
pub(super) struct Adopt;

impl WorkKind for Adopt {
    fn check(&self, _: &NodeRecord, _: Rules) -> Result<(), Refused> {
        Ok(())
    }

    fn lock_entry(&self, view: NodeView<'_>) -> LockEntry {
        LockEntry::provision(agent::revoke(view))
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        let node = view.node;
        if let Some(error) = fake::failure(node, Slot::Deploy, "adopt") {
            return Next::Fail(error);
        }
        // With the deploy interface `ramdisk`, the instance boots from its ISO image each time, so
        // that image must be valid. Other instances are not validated: they need no boot image
        // until they are rebuilt or cleaned.
        if node.interfaces.deploy == DeployInterface::Ramdisk
            && let Validation::Bad(reason) =
                validate(node, Slot::Deploy, view.context.settings.provided)
        {
            return Next::Fail(reason.trim_end_matches('.').to_owned());
        }
        if ramdisk::is_left(node) {
            // Fast track has left the deploy ramdisk running. So eject the ramdisk's virtual
            // medium, and move the machine from the ramdisk's network to that of the instance.
            let network = agent::connect(view, Network::Instance);
            return Next::Run(agent::eject(node).into_iter().chain(network).collect());
        }
        self.end(view, None)
    }

    fn end(&self, view: NodeView<'_>, _: Option<CallResponse>) -> Next {
        let known = view.power(view.node.power_state, PowerCause::Adoption);
        Next::Done(vec![known, by(Verb::Done)])
    }

    fn failure_message(&self, node: &NodeRecord, error: &str, _: bool) -> String {
        format!("Error while attempting to adopt node {}: {error}.", node.id)
    }
}
