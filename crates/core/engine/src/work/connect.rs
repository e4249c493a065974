//! The kind of work (operation under the node's lock) that attaches or detaches one VIF, and
//! changes nothing else.

use super::{Action, LockEntry, Next, NodeView, Rules, WorkKind, agent};
use baton_model::machine::CallResponse;
use baton_model::node::edit::Refused;
use baton_model::node::record::NodeRecord;

#[derive(Debug)]
pub(super) struct Connect {
    /// The VIF to detach; `None` to attach the VIFs in the record.
    pub(super) detach: Option<Box<str>>,
}

impl WorkKind for Connect {
    fn check(&self, node: &NodeRecord, _: Rules) -> Result<(), Refused> {
        let state = node.provision_state;
        if self.detach.is_some() || state.is_deployed() || state.reserves_vifs() {
            return Ok(());
        }
        let text = format!(
            "Node {} has become {} meanwhile; try again.",
            node.id, node.provision_state
        );
        Err(Refused::new(409, text))
    }

    fn lock_entry(&self, _: NodeView<'_>) -> LockEntry {
        LockEntry::new(Action::RESPONSE_TIMEOUT, Vec::new())
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        Next::Run(Vec::from_iter(agent::reconnect(view)))
    }

    fn end(&self, _: NodeView<'_>, _: Option<CallResponse>) -> Next {
        Next::Done(Vec::new())
    }

    fn failure_message(&self, _: &NodeRecord, error: &str, _: bool) -> String {
        match &self.detach {
            None => format!("Unable to attach VIF: {error}"),
            Some(vif) => format!("Unable to detach VIF {vif}: {error}"),
        }
    }

    fn is_awaited(&self) -> bool {
        true
    }
}
