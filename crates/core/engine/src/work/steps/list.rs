//! Builds the step lists that users do not specify in full: those of automated cleaning and
//! deployment.

use super::catalog::{ALL, interface_of, is_agent_defined, progress_keys, resolve};
use super::step::RamdiskRole;
use baton_model::hardware::AGENT;
use baton_model::json::Json;
use baton_model::machine::Flow;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{Progress, flow_in_agent, name, name_of, string_field};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The order of interfaces among steps of equal priority (Ironic `conductor/steps.py`).
const ORDER: [&str; 7] = [
    "vendor",
    "power",
    "management",
    "firmware",
    "deploy",
    "bios",
    "raid",
];

/// Returns the steps of the catalog (baton's own steps) that the node's interfaces run by default
/// in this flow (cleaning, deployment or service).
fn default_steps(node: &NodeRecord, flow: Flow) -> Vec<Value> {
    ALL.iter()
        .filter(|definition| definition.flows.contains(&flow) && definition.priority > 0)
        .filter(|definition| definition.is_offered_by(node))
        .map(|definition| {
            let (interface, step) = definition.name_parts();
            json!({
                "interface": interface,
                "step": step,
                "args": {},
                "priority": definition.priority,
                "abortable": definition.abortable,
            })
        })
        .collect()
}

fn role(node: &NodeRecord, flow: Flow, step: &Value) -> RamdiskRole {
    resolve(node, flow, step).map_or(RamdiskRole::Unused, |definition| definition.ramdisk)
}

fn priority(step: &Value) -> u64 {
    step.get("priority").and_then(Value::as_u64).unwrap_or(0)
}

fn is_same(step: &Value, other: &Value) -> bool {
    let mut keys = ["interface", "step"].into_iter();
    keys.all(|key| string_field(step, key) == string_field(other, key))
}

fn sort(steps: &mut [Value]) {
    let interface_rank = |step: &Value| {
        let interface = string_field(step, "interface");
        ORDER.iter().position(|known| *known == interface)
    };
    steps.sort_by_key(|step| (std::cmp::Reverse(priority(step)), interface_rank(step)));
}

/// Returns the steps of automated cleaning in order: those of the node's interfaces, and `offers`,
/// the steps that the deploy agent has listed. `priorities` overrides the priorities of steps; its
/// keys have the form `interface.step`.
pub(crate) fn automated(
    node: &NodeRecord,
    offers: &[Json],
    priorities: &BTreeMap<Box<str>, u32>,
) -> Vec<Value> {
    let mut steps = default_steps(node, Flow::Clean);
    steps.extend(offers.iter().map(|step| Value::Object(step.to_map())));
    for step in &mut steps {
        if let Some(other) = priorities.get(&*name(step)) {
            step["priority"] = Value::from(*other);
        }
    }
    steps.retain(|step| priority(step) > 0);
    sort(&mut steps);
    steps
}

/// Whether a step that the deploy agent offers runs by default. It does if its priority is above 0,
/// and it belongs to an interface that the agent implements for this node (Ironic
/// `agent_base.get_steps` and its callers).
fn runs_by_default(node: &NodeRecord, offer: &Value) -> bool {
    let interface = string_field(offer, "interface");
    let is_agents = interface == "deploy" || interface_of(node, interface) == AGENT;
    is_agents && priority(offer) > 0
}

/// Returns the updated step list of a flow (cleaning, deployment or service) after the deploy agent
/// has listed its own steps, `offers`. Steps that have begun and steps from the user are kept.
/// Automated cleaning and deployment also get the agent's default steps.
pub(crate) fn with_offers(
    node: &NodeRecord,
    progress: &Progress,
    flow: Flow,
    offers: &[Json],
    priorities: &BTreeMap<Box<str>, u32>,
) -> Vec<Value> {
    let (begun, rest) = progress.split();
    let is_new = |step: &Value| !begun.iter().chain(rest).any(|known| is_same(known, step));
    let mut all = begun.to_vec();
    match flow {
        Flow::Clean if !progress.is_explicit(node) => {
            let cleaning = automated(node, offers, priorities).into_iter();
            all.extend(cleaning.filter(|step| !begun.iter().any(|known| is_same(known, step))));
        }
        Flow::Deploy => {
            let ends = |step: &Value| role(node, flow, step) == RamdiskRole::ShutDown;
            let end = rest.iter().position(ends).unwrap_or(rest.len());
            let (inside, outside) = rest.split_at(end);
            let mut inside = inside.to_vec();
            let offers = offers.iter().map(|offer| Value::Object(offer.to_map()));
            inside.extend(offers.filter(|offer| {
                runs_by_default(node, offer) && is_new(offer) && !progress.leaves_out(&name(offer))
            }));
            sort(&mut inside);
            all.extend(inside);
            all.extend_from_slice(outside);
        }
        Flow::Clean | Flow::Service => all.extend_from_slice(rest),
    }
    // Remove the JSON keys under which baton saves the progress of a step, in case the agent has
    // set them. The saved progress names files that baton serves. The agent runs on a tenant's
    // machine, so it must not be able to choose those files.
    for step in all
        .iter_mut()
        .skip(begun.len())
        .filter_map(Value::as_object_mut)
    {
        step.retain(|key, _| progress_keys().all(|reserved| key != reserved));
    }
    // For the agent's steps, take `abortable` from the agent's list, even if the step comes from a
    // user's request (Ironic `_validate_user_step`).
    let own = all.iter_mut().filter(|step| {
        is_agent_defined(node, flow, step) && flow_in_agent(node, flow, step) == flow
    });
    for step in own {
        let mut offers = offers.iter().map(|offer| Value::Object(offer.to_map()));
        let offer = offers.find(|offer| is_same(offer, step));
        step["abortable"] = offer.is_some_and(|offer| offer["abortable"] == true).into();
    }
    all
}

/// Whether a remaining step of this flow needs the deploy agent.
pub(crate) fn needs_agent_again(node: &NodeRecord, flow: Flow) -> bool {
    let progress = Progress::of(node, flow);
    let mut roles = progress.split().1.iter().map(|step| role(node, flow, step));
    roles.any(|role| matches!(role, RamdiskRole::AgentStep | RamdiskRole::AgentCommands))
}

/// Returns the name of the first step that needs the deploy agent but is not among its `offers`.
pub(crate) fn unlisted(
    node: &NodeRecord,
    flow: Flow,
    steps: &[Value],
    offers: &[Json],
) -> Option<String> {
    let offers: Vec<String> = offers.iter().map(name_of).collect();
    let mut names = steps
        .iter()
        .filter(|step| role(node, flow, step) == RamdiskRole::AgentStep)
        .filter(|step| flow_in_agent(node, flow, step) == flow)
        .map(name);
    names.find(|name| !offers.contains(name))
}

/// Returns the steps of a deployment in order: the node's default steps, overridden by deploy
/// templates and then by the user's steps. A priority of 0 disables a step.
pub(crate) fn deploy(node: &NodeRecord, arguments: &Map<String, Value>) -> Vec<Value> {
    let overrides = requested_steps(arguments);
    let mut steps = default_steps(node, Flow::Deploy);
    steps.retain(|step| !overrides.iter().any(|other| is_same(other, step)));
    steps.extend(overrides);
    steps.retain(|step| priority(step) > 0);
    sort(&mut steps);
    steps
}

/// Returns the names of the disabled deploy steps, which are skipped even if the deploy agent
/// offers them.
pub(super) fn left_out(arguments: &Map<String, Value>) -> Vec<String> {
    let overrides = requested_steps(arguments);
    let unwanted = overrides.iter().filter(|step| priority(step) == 0);
    unwanted.map(name).collect()
}

/// Merges the deploy steps of templates and of the user. The user's steps take precedence.
fn requested_steps(arguments: &Map<String, Value>) -> Vec<Value> {
    let mut merged: Vec<Value> = Vec::new();
    for key in ["template_steps", "deploy_steps"] {
        let given = arguments.get(key).and_then(Value::as_array);
        for step in given.into_iter().flatten() {
            merged.retain(|other| !is_same(other, step));
            merged.push(step.clone());
        }
    }
    merged
}
