//! Work that attaches or detaches one VIF, and changes nothing else.

use super::{LockEntry, Next, NodeView, Rules, Step, WorkKind, agent};
use crate::machine::Answer;
use crate::node::edit::Refused;
use crate::node::record::NodeRecord;

#[derive(Debug)]
pub(super) struct Connect {
    /// The VIF to detach; `None` to attach the VIFs in the record.
    pub(super) detach: Option<Box<str>>,
}

impl WorkKind for Connect {
    fn check(&self, node: &NodeRecord, _: Rules) -> Result<(), Refused> {
        if self.detach.is_some() || node.provision_state.is_deployed() {
            return Ok(());
        }
        let text = format!(
            "Node {} has become {} meanwhile; try again.",
            node.id, node.provision_state
        );
        Err(Refused::new(409, text))
    }

    fn opening(&self, _: NodeView<'_>) -> LockEntry {
        LockEntry {
            limit: Step::ANSWER_LIMIT,
            changes: Vec::new(),
            first: None,
        }
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        Next::Do(Vec::from_iter(agent::reconnect(view)))
    }

    fn end(&self, _: NodeView<'_>, _: Option<Answer>) -> Next {
        Next::Done(Vec::new())
    }

    fn failure(&self, _: &NodeRecord, error: &str, _: bool) -> String {
        match &self.detach {
            None => format!("Unable to attach VIF: {error}"),
            Some(vif) => format!("Unable to detach VIF {vif}: {error}"),
        }
    }

    fn is_awaited(&self) -> bool {
        true
    }
}
