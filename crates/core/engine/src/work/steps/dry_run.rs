//! The dry run: validates a list of steps as a real request does, and has each step preview its
//! changes. It never plans an action, so it cannot change a machine.

use super::catalog::{is_agent_defined, resolve};
use super::preview::{Machine, NoPreview};
use super::request::{check, requested};
use baton_model::machine::Call;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name;
use baton_model::port::dry_run::{Plan, Reading, StepPlan};
use serde_json::{Map, Value};
use std::ops::ControlFlow;

/// See `WorkRules::dry_run`.
pub(crate) fn dry_run(
    node: &NodeRecord,
    verb: Verb,
    arguments: &Map<String, Value>,
    readings: &[Reading],
) -> ControlFlow<Plan, Call> {
    let mut machine = Machine::new(node.clone(), readings);
    // During automated cleaning, some names mean the deploy agent's steps. A dry run is always for
    // a manual request, which this target state marks.
    machine.node.target_provision_state = Some(ProvisionState::Manageable);
    let mut plan = Plan::default();
    // Only the node's conductor knows the limit of a `wait` step.
    if let Err(refused) = check(&machine.node, verb, arguments, u32::MAX) {
        plan.error = Some(refused.text.into());
        return ControlFlow::Break(plan);
    }
    let Some((flow, steps)) = requested(node, verb, arguments) else {
        return ControlFlow::Break(plan);
    };
    for step in &steps {
        let name = name(step);
        if is_agent_defined(&machine.node, flow, step) {
            machine.warnings.push(format!(
                "Step {name} is left to the deploy agent, and fails if the agent does not have it."
            ));
        }
        let preview = match resolve(&machine.node, flow, step) {
            Some(definition) => definition.step.preview(step, &mut machine),
            // Validation has found the step, but an earlier step has changed the record since.
            None => Err(NoPreview::Fails(
                "the interfaces of the node do not have this step".to_owned(),
            )),
        };
        plan.error = Some(match preview {
            Ok(preview) => {
                plan.steps.push(StepPlan {
                    step: name,
                    preview,
                });
                continue;
            }
            Err(NoPreview::Needs(call)) => return ControlFlow::Continue(*call),
            Err(NoPreview::Unknown(reason)) => format!("Step {name} cannot be planned: {reason}"),
            Err(NoPreview::Fails(reason)) if plan.steps.is_empty() => {
                format!("Step {name} would fail: {reason}")
            }
            Err(NoPreview::Fails(reason)) => {
                format!("The earlier steps would run, and then step {name} would fail: {reason}")
            }
        });
        break;
    }
    plan.warnings = machine.warnings;
    ControlFlow::Break(plan)
}

#[cfg(test)]
mod tests;
