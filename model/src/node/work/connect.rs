//! Work that changes nothing but networks and volumes: for a VIF of a running instance, and after other work has failed.

use super::{LockEntry, Next, NodeView, Rules, Step, WorkKind, agent};
use crate::command::NodeChange;
use crate::hardware::Provided;
use crate::machine::{AgentCall, Answer, Call, Network};
use crate::node::cleanup;
use crate::node::edit::Refused;
use crate::node::intent::Rewiring;
use crate::node::provision::Verb;
use crate::node::record::NodeRecord;

/// What is added to `last_error` while the clean-up fails.
const NOT_CLEANED_UP: &str =
    " The machine may still have its former networks and volumes; baton keeps trying: ";

/// Adds the mark for a clean-up to changes that end work early.
pub(in crate::node) fn owe_clean_up(
    node: &NodeRecord,
    provided: Provided,
    changes: &mut Vec<NodeChange>,
) {
    let ends = |change: &NodeChange| {
        matches!(
            change,
            NodeChange::Provision {
                verb: Verb::Fail | Verb::Abort,
                ..
            }
        )
    };
    if !changes.iter().any(ends)
        || !cleanup::would_be_needed(node)
        || !agent::is_connected(node, provided)
    {
        return;
    }
    changes.insert(
        0,
        NodeChange::InternalInfo(node.driver_internal_info.clone()),
    );
    for change in changes {
        if let NodeChange::InternalInfo(info) = change {
            *info = cleanup::marked(info, true);
        }
    }
}

/// `last_error` as the failed work has left it.
fn first_error(node: &NodeRecord) -> &str {
    let error = node.last_error.as_deref().unwrap_or_default();
    error
        .split_once(NOT_CLEANED_UP)
        .map_or(error, |(first, _)| first)
}

#[derive(Debug)]
pub(in crate::node) struct Connect(pub(in crate::node) Rewiring);

impl WorkKind for Connect {
    fn check(&self, node: &NodeRecord, _: Rules) -> Result<(), Refused> {
        if node.provision_state.is_deployed() {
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

    /// One attempt: the lock is not held while a service is away.
    fn begin(&self, view: NodeView<'_>) -> Next {
        // `apply` marks a node whose lock is broken without knowing the configuration.
        if !agent::is_connected(view.node, view.context.knobs.provided) {
            return self.end(view, None);
        }
        let network = if view.node.provision_state.is_deployed() {
            Network::Instance
        } else {
            Network::Nothing
        };
        Next::Do(vec![Step::ask(Call::Agent(AgentCall::Connect(network)))])
    }

    fn end(&self, view: NodeView<'_>, _: Option<Answer>) -> Next {
        if self.0 != Rewiring::CleanUp {
            return Next::Done(Vec::new());
        }
        let error = Some(first_error(view.node)).filter(|error| !error.is_empty());
        Next::Done(vec![
            NodeChange::InternalInfo(cleanup::marked(&view.node.driver_internal_info, false)),
            NodeChange::LastError(error.map(Into::into)),
        ])
    }

    fn failure(&self, node: &NodeRecord, error: &str, _: bool) -> String {
        match &self.0 {
            Rewiring::CleanUp => format!("{}{NOT_CLEANED_UP}{error}", first_error(node)),
            Rewiring::Attach => format!("Unable to attach VIF: {error}"),
            Rewiring::Detach(vif) => format!("Unable to detach VIF {vif}: {error}"),
        }
    }

    fn is_awaited(&self) -> bool {
        true
    }
}
