//! Adoption, which takes a node from `adopting` to `active`. It changes neither the power state nor
//! the disks of the machine.

use super::{Action, LockEntry, Next, NodeView, Rules, WorkKind, agent, by, files};
use baton_model::command::NodeChange;
use baton_model::hardware::{DeployInterface, Slot, Validation, fake, validate};
use baton_model::json::Json;
use baton_model::machine::{BootDevice, CallResponse, Network};
use baton_model::node::edit::Refused;
use baton_model::node::live::Source;
use baton_model::node::power::PowerCause;
use baton_model::node::provision::Verb;
use baton_model::node::ramdisk::{self, BootMethod};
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
        let (settings, mut actions) = (view.context.settings, Vec::new());
        // A live instance needs its files each time the machine starts. Other instances need no
        // files until they are rebuilt or cleaned.
        if node.interfaces.deploy == DeployInterface::Ramdisk {
            if let Validation::Bad(reason) = validate(node, Slot::Deploy, settings.provided) {
                return Next::Fail(reason.trim_end_matches('.').to_owned());
            }
            let prepare = files::prepare_live(view, true);
            actions.extend(prepare.map(|call| agent::poll_call(view, call)));
        }
        if ramdisk::may_still_be_running(node) {
            // Fast track has left the deploy ramdisk running. So eject the ramdisk's virtual
            // medium, and move the machine from the ramdisk's network to that of the instance.
            actions.extend(agent::eject(node));
            actions.extend(agent::connect(view, Network::Instance));
        }
        if node.has_intact_system && !ramdisk::is_live(node) && BootMethod::of(node).is_some() {
            // The aborted cleaning has made its ramdisk the boot device. Even a one-time device
            // stays set if the machine was switched off early enough.
            actions.extend(agent::boot_from(node, BootDevice::Disk, true).map(Action::TrySend));
        }
        if actions.is_empty() {
            return self.end(view, None);
        }
        Next::Run(actions)
    }

    fn end(&self, view: NodeView<'_>, response: Option<CallResponse>) -> Next {
        let known = view.power(view.node.power_state, PowerCause::Adoption);
        let live = Source::of(view.node).map(|_| {
            let mut info = view.node.driver_internal_info.to_map();
            files::record_live(view, response, &mut info);
            NodeChange::InternalInfo(Json::from_map(&info))
        });
        Next::Done(live.into_iter().chain([known, by(Verb::Done)]).collect())
    }

    fn needs_bmc(&self) -> bool {
        false
    }

    fn failure_message(&self, node: &NodeRecord, error: &str, _: bool) -> String {
        format!("Error while attempting to adopt node {}: {error}.", node.id)
    }
}
