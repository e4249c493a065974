//! Authorization of the steps in a provision request.

use crate::cluster::{Cluster, node_tenancy};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::policy::Action;
use crate::http::query::Arguments;
use crate::options::ApiOptions;
use crate::resource::authority::check_reserved;
use baton_model::authority::reserved;
use baton_model::ids::NodeId;
use baton_model::machine::Flow;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{is_for_children, named_children};
use serde_json::{Map, Value};

/// Each request argument that holds a list of steps, with the policy action that a caller needs to
/// list such steps directly instead of using a runbook (Ironic `api/controllers/v1/node.py`,
/// `provision`).
const STEPS: [(&str, Option<Action>); 3] = [
    (
        "clean_steps",
        Some("baremetal:node:set_provision_state:clean_steps"),
    ),
    (
        "service_steps",
        Some("baremetal:node:set_provision_state:service_steps"),
    ),
    ("deploy_steps", None),
];

/// The source of a request's steps.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StepSource {
    /// The caller lists the steps in the request.
    Caller,
    /// A runbook that a project has made for itself.
    Project,
    /// A runbook of the operators. Permission to use the runbook covers all its steps.
    Operators,
}

impl StepSource {
    /// Checks that the caller may run these steps on this node.
    pub(super) fn check(
        self,
        call: &Call,
        node: &NodeRecord,
        list: Option<Action>,
        steps: &[Value],
    ) -> Result<(), ApiError> {
        if self == Self::Operators || steps.is_empty() {
            return Ok(());
        }
        if let Some(action) = list.filter(|_| self == Self::Caller) {
            call.access.check_also(action, || node_tenancy(node))?;
        }
        if let Some(found) = reserved::in_steps(steps).filter(|_| call.access.is_limited()) {
            check_reserved(call, &found, &node_tenancy(node))?;
        }
        for step in steps {
            call.access.check_step(&name(step), || node_tenancy(node))?;
        }
        Ok(())
    }
}

/// Returns `interface.step`, as policies and options name a step.
fn name(step: &Value) -> String {
    let text = |key: &str| step[key].as_str().unwrap_or_default();
    format!("{}.{}", text("interface"), text("step"))
}

/// Checks that the configuration does not disallow any of the steps, including those of runbooks
/// and templates.
pub(crate) fn check_allowed(
    options: &ApiOptions,
    arguments: &Map<String, Value>,
) -> Result<(), ApiError> {
    for (flow, disallowed) in &options.disallowed_steps {
        let (deploys, flow) = (*flow == Flow::Deploy, flow.as_str());
        let lists = [
            arguments.get(&format!("{flow}_steps")),
            arguments.get("template_steps").filter(|_| deploys),
        ];
        let steps = lists
            .into_iter()
            .flatten()
            .filter_map(Value::as_array)
            .flatten();
        // Priority 0 disables a deploy step.
        let mut names = steps
            .filter(|step| !deploys || step["priority"] != 0)
            .map(name);
        if let Some(step) = names.find(|name| disallowed.contains(name)) {
            return Err(ApiError::bad(format!(
                "The {flow} step '{step}' is not allowed: it is listed in [api]disallow_{flow}_steps."
            )));
        }
    }
    Ok(())
}

/// Checks that the caller may run the steps listed in the request.
pub(super) fn check_choice(
    call: &Call,
    node: &NodeRecord,
    arguments: &Arguments,
) -> Result<(), ApiError> {
    if arguments.get("runbook").is_some() {
        return Ok(());
    }
    for (list, action) in STEPS {
        if let Some(Value::Array(steps)) = arguments.get(list) {
            StepSource::Caller.check(call, node, action, steps)?;
        }
    }
    Ok(())
}

/// Some steps have `execute_on_child_nodes`. Checks that the caller is allowed to run those steps
/// on the child nodes.
pub(super) fn check_children(
    cluster: &Cluster,
    call: &Call,
    node: &NodeRecord,
    arguments: &Map<String, Value>,
    chooser: StepSource,
) -> Result<(), ApiError> {
    let lists = STEPS.into_iter();
    let steps = lists.filter_map(|(key, action)| Some((action, arguments.get(key)?.as_array()?)));
    let mut steps = steps
        .flat_map(|(action, steps)| steps.iter().map(move |step| (action, step)))
        .filter(|(_, step)| is_for_children(step))
        .peekable();
    if steps.peek().is_none() {
        return Ok(());
    }
    let state = cluster.state();
    let children: Vec<_> = state.children_of(node.id).collect();
    for (list, step) in steps {
        let named = named_children(step);
        let is_meant = |id| named.as_ref().is_none_or(|named| named.contains(&id));
        for child in children.iter().filter(|child| is_meant(child.id)) {
            let action = "baremetal:node:set_provision_state";
            call.access.check_also(action, || node_tenancy(child))?;
            chooser.check(call, child, list, std::slice::from_ref(step))?;
        }
        let is_child = |id: &NodeId| children.iter().any(|child| child.id == *id);
        if let Some(other) = named.iter().flatten().find(|id| !is_child(id)) {
            let text = format!("Node {other} is not a child node of node {}.", node.id);
            return Err(ApiError::bad(text));
        }
    }
    Ok(())
}
