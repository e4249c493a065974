//! Implements `WorkRules`, the trait through which other crates use the engine's decisions without
//! depending on this crate.

use crate::interface::Environment;
use crate::node::check_request;
use crate::work::early_end::{self, Cause};
use crate::work::{Rules, steps};
use baton_model::command::{BreakLock, NodeChange};
use baton_model::hardware::Provided;
use baton_model::machine::{Call, Flow};
use baton_model::node::edit::Refused;
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::object::Object;
use baton_model::port::dry_run::{Plan, Reading};
use baton_model::port::node::NodeRequest;
use baton_model::port::work::WorkRules;
use baton_model::state::ClusterState;
use serde_json::{Map, Value};
use std::ops::ControlFlow;

/// The only implementation of [`WorkRules`].
#[derive(Debug)]
pub struct EngineRules;

impl WorkRules for EngineRules {
    fn check_request(
        &self,
        node: &NodeRecord,
        request: &NodeRequest,
        provided: Provided,
        allows_unmanaged: bool,
    ) -> Result<(), Refused> {
        let rules = Rules {
            provided,
            allows_unmanaged,
            ..Rules::default()
        };
        check_request(node, request, rules)
    }

    fn break_lock(
        &self,
        state: &ClusterState,
        node: &NodeRecord,
        reason: &str,
    ) -> Option<BreakLock> {
        early_end::break_lock(state, node, reason)
    }

    fn end_after_restore(&self, node: &NodeRecord, error: &str) -> Vec<NodeChange> {
        early_end::end_early(node, Cause::Restore, error, Environment::default())
    }

    fn needs_agent_again(&self, node: &NodeRecord, flow: Flow) -> bool {
        steps::needs_agent_again(node, flow)
    }

    fn boots_agent(
        &self,
        node: &NodeRecord,
        verb: Verb,
        arguments: &Map<String, Value>,
        provided: Provided,
        runbook: Option<&Object>,
    ) -> bool {
        steps::boots_agent(node, verb, arguments, provided, runbook)
    }

    fn dry_run(
        &self,
        node: &NodeRecord,
        verb: Verb,
        arguments: &Map<String, Value>,
        readings: &[Reading],
    ) -> ControlFlow<Plan, Call> {
        steps::dry_run(node, verb, arguments, readings)
    }
}
