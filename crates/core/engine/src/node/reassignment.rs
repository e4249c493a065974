//! Cleans an `available` machine that has gone to another project, so that the first deployment of
//! that project does not wait for the erasure (ADR 80).

use super::{AfterCommit, NodeCore};
use crate::interface::{Context, Effect};
use crate::work::{self, steps::handover};
use baton_model::command::by;
use baton_model::json::Json;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::port::node::NodeRequest;

impl NodeCore {
    /// Starts that cleaning if it is due. Returns whether it was started.
    pub(super) fn erase_after_edit(&mut self, context: Context<'_>, out: &mut Vec<Effect>) -> bool {
        let node = &self.record;
        let is_due = node.holders().is_reassigned
            && !(node.retired || node.protected || context.relative_flashes)
            && node.protections().is_empty()
            && (handover::provided(context.settings, node).erases_after_edit(node)).is_some();
        if !is_due {
            return false;
        }
        let manageable = NodeRecord {
            provision_state: ProvisionState::Manageable,
            ..NodeRecord::clone(node)
        };
        let provide = NodeRequest::Provision {
            verb: Verb::Provide,
            arguments: Json::EMPTY,
        };
        let Some((kind, work)) = work::of_request(&manageable, &provide) else {
            return false;
        };
        let expect = Some(node.revision);
        self.lock_requested_at = context.now;
        let mut changes = self.open_intent(context, kind, &*work, None);
        changes.extend([by(Verb::Manage), by(Verb::Provide)]);
        let then = AfterCommit::Start {
            caller: None,
            is_awaited: work.is_awaited(),
        };
        self.propose(expect, changes, then, out);
        true
    }
}
