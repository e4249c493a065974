//! The work that begins or ends an early boot (ADR 81). It holds the lock only until the machine is
//! on, so that a deployment or any other request can take the machine while it boots.

use super::{Action, LockEntry, Next, NodeView, Rules, WorkKind, agent};
use baton_model::command::NodeChange;
use baton_model::hardware::Slot;
use baton_model::machine::CallResponse;
use baton_model::node::early_boot;
use baton_model::node::edit::Refused;
use baton_model::node::intent::EarlyBoot;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::forget_ramdisk;
use baton_model::node::unfinished::PowerCleanup;
use std::time::Duration;

/// Allows for the boot files, a virtual medium and two power changes, as the clean-up does.
const LIMIT: Duration = Duration::from_secs(600);

/// A technician may need the machine as it is. The timeout then follows the maintenance.
fn switch_off(node: &NodeRecord) -> Vec<NodeChange> {
    match node.maintenance {
        true => Vec::new(),
        false => early_boot::end(node, Some(PowerCleanup::Stop)),
    }
}

impl WorkKind for EarlyBoot {
    fn check(&self, node: &NodeRecord, rules: Rules) -> Result<(), Refused> {
        match self {
            Self::End => Ok(()),
            Self::Start if early_boot::is_possible(node, rules.provided) => {
                agent::check(node, rules, "deploy", &[Slot::Power, Slot::Boot])
            }
            Self::Start => {
                let text = format!("Node {} is not free and off.", node.id);
                Err(Refused::new(400, text))
            }
        }
    }

    fn lock_entry(&self, view: NodeView<'_>) -> LockEntry {
        // The machine is off, so the agent of a former boot is gone.
        let former = forget_ramdisk(view.node).filter(|_| *self == Self::Start);
        LockEntry::new(LIMIT, Vec::from_iter(former))
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        let node = view.node;
        // After a takeover, the machine would ask the former conductor for its files. The
        // power-off of a parent would stop its children.
        if *self == Self::End || view.taken_over || view.context.has_children {
            return Next::Done(switch_off(node));
        }
        match Ramdisk::of(node) {
            Some(ramdisk) => agent::boot_actions(view, &ramdisk).map_or_else(Next::Fail, Next::Run),
            None => Next::Run(vec![Action::IfPower {
                on: vec![Action::Then(Next::Done(Vec::new()))],
                off: vec![Action::Then(agent::prepare_boot(view))],
            }]),
        }
    }

    fn end(&self, view: NodeView<'_>, _: Option<CallResponse>) -> Next {
        Next::Done(vec![view.power(Some(PowerState::On), PowerCause::Step)])
    }

    fn failure_message(&self, _: &NodeRecord, error: &str, _: bool) -> String {
        format!("Failed to boot the deploy agent ahead of a deployment: {error}")
    }

    fn failure_changes(&self, node: &NodeRecord) -> Vec<NodeChange> {
        switch_off(node)
    }
}
