//! `POST /admin/v1/rollouts`: checks the request, groups its machines by rack and model, and stores
//! the rollout.

use super::summary;
use crate::admin::caller::Caller;
use crate::admin::error::AdminError;
use crate::admin::fleet::StringTable;
use crate::admin::typed::{JsonBody, JsonReply, JsonResult};
use crate::admin::{Admin, AdminState, baselines};
use crate::cluster::scan::blocking;
use crate::http::ident::parse_uuid;
use crate::http::identity::Identity;
use axum::Extension;
use axum::extract::State;
use baton_admin_types::{self as wire, RolloutRequest};
use baton_fleet::bulk::AT_ONCE_MAX;
use baton_model::ids::NodeId;
use baton_model::machine::BmcModel;
use baton_model::node::provision::ProvisionState::{Active, Available, Manageable};
use baton_model::node::record::NodeRecord;
use baton_model::object::{Kind, runbook};
use baton_model::precondition::Confirmation;
use baton_model::rollout::{MACHINES_MAX, Rollout, RolloutCommand, Selected, Settings};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum size of the body: `MACHINES_MAX` nodes with the longest names.
pub(in crate::admin) const BODY_BYTES_MAX: usize = 8 << 20;

/// The default of `at_once` and `per_rack`: an eighth of a full rack.
const LIMIT_DEFAULT: usize = 5;

/// A rollout acts as an administrator, whom the last of these identifies.
const ACTIONS_OF_ROLLOUT: [&str; 3] = [
    "baremetal:node:set_provision_state",
    "baremetal:node:update_instance_info",
    "baremetal:node:delete",
];

/// The part of a stored inventory that names the model. An inventory is large, and the rest of it
/// is skipped without building a tree.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredInventory {
    inventory: Inventory,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Inventory {
    system_vendor: Value,
}

/// Returns a text that is the same for machines of one model: by the vendor, the resource class,
/// the product of an inspection, and what the BMC has `reported`.
fn model(admin: &Admin, node: &NodeRecord, reported: Option<&BmcModel>) -> String {
    let stored = {
        let state = admin.ports.state.read();
        state.objects().get(Kind::Inventory, node.id.0).cloned()
    };
    let stored = stored.and_then(|stored| serde_json::from_str(stored.body.summary().text()).ok());
    let StoredInventory { inventory } = stored.unwrap_or_default();
    let vendor = node.properties.to_map().remove("vendor");
    let product = inventory.system_vendor.get("product_name");
    let reported = reported.map(|bmc| (&bmc.vendor, &bmc.model));
    format!(
        "{vendor:?} {product:?} {reported:?} {:?}",
        node.resource_class
    )
}

fn find_node(admin: &Admin, ident: &str) -> Result<Arc<NodeRecord>, AdminError> {
    // Unlike `Admin::node`, this never searches the fleet, which would take too long for thousands
    // of nodes.
    let state = admin.ports.state.read();
    let found = match parse_uuid(ident) {
        Some(uuid) => state.node(NodeId(uuid)),
        None => state.node_by_name(ident),
    };
    let missing = || AdminError::not_found(format!("Node {ident:.255} could not be found."));
    found.cloned().ok_or_else(missing)
}

/// Handles `POST /admin/v1/rollouts`.
pub(in crate::admin) async fn run(
    State(admin): AdminState,
    identity: Option<Extension<Identity>>,
    body: JsonBody<RolloutRequest>,
) -> JsonResult<wire::Rollout> {
    let example = r#"{"runbook": "<name>", "nodes": {"<name>": {"provision_state": "available"}}}"#;
    let request = body.parse(example)?;
    admin.ports.proposer.barrier().await?;
    check_count(request.nodes.len())?;
    let baseline = baselines::named(&admin, &request.runbook)?;
    if request
        .runbook_revision
        .is_some_and(|seen| seen != baseline.revision.0)
    {
        let text = "The runbook has changed since the comparison; nothing was changed.";
        return Err(AdminError::conflict(text));
    }
    let traits = runbook::traits(&baseline);
    let (mut nodes, mut seen) = (Vec::new(), Vec::new());
    for (ident, confirmed) in &request.nodes {
        tokio::task::coop::consume_budget().await;
        let node = find_node(&admin, ident)?;
        let mut states = [Manageable, Available, Active].into_iter();
        let Some(state) = states.find(|state| state.as_str() == confirmed.provision_state) else {
            let text = format!("Node {ident} must be manageable, available or active.");
            return Err(AdminError::bad(text));
        };
        if !node.traits.iter().any(|one| traits.contains(one)) {
            let text = format!("Node {ident} has no trait of {}.", request.runbook);
            return Err(AdminError::bad(text));
        }
        nodes.push(node);
        seen.push((state, confirmed.protected));
    }
    let mut machines = blocking(|| select(&admin, &nodes, &BTreeMap::new()));
    for (machine, seen) in machines.iter_mut().zip(seen) {
        (machine.state, machine.protected) = seen;
    }
    let limit = |given: Option<usize>| given.unwrap_or(LIMIT_DEFAULT).clamp(1, AT_ONCE_MAX);
    let settings = Settings {
        runbook: request.runbook.into(),
        confirmed: (baseline.id, baseline.revision),
        at_once: limit(request.at_once),
        per_rack: limit(request.per_rack),
        widened: 0,
        failures: request.failures,
        user: identity.and_then(|Extension(identity)| identity.user()),
        confirmation: admin
            .ports
            .state
            .copy()
            .confirm(nodes.iter().map(Arc::as_ref), admin.ports.env.clock.wall())
            .with_preview(request.as_of),
        deployment: None,
        erases: false,
    };
    Ok(JsonReply::of(&store(&admin, settings, machines).await?))
}

/// Checks that a caller may store a bulk action on these nodes as a rollout, and returns its pace.
pub(in crate::admin) fn settings(
    caller: &Caller,
    nodes: &[Arc<NodeRecord>],
    confirmation: Confirmation,
    request: &wire::BulkRequest,
) -> Result<Settings, AdminError> {
    check_count(nodes.len())?;
    for action in ACTIONS_OF_ROLLOUT {
        nodes
            .iter()
            .try_for_each(|node| caller.check(action, node))?;
    }
    let at_once = request.at_once.clamp(1, AT_ONCE_MAX);
    Ok(Settings {
        at_once,
        per_rack: at_once,
        failures: request.failures,
        user: caller.login(),
        confirmation,
        ..Settings::default()
    })
}

fn check_count(count: usize) -> Result<(), AdminError> {
    if !(1..=MACHINES_MAX).contains(&count) {
        let text = format!("A rollout has 1 to {MACHINES_MAX} nodes, not {count}.");
        return Err(AdminError::bad(text));
    }
    Ok(())
}

/// Returns the nodes as they are, each with its rack and its model.
pub(in crate::admin) fn select(
    admin: &Admin,
    nodes: &[Arc<NodeRecord>],
    reported: &BTreeMap<NodeId, BmcModel>,
) -> Vec<Selected> {
    let [mut racks, mut models] = <[StringTable; 2]>::default();
    let selected = nodes.iter().map(|node| Selected {
        node: node.id,
        state: node.provision_state,
        protected: node.protected,
        rack: racks.index_of(&node.rack()),
        model: models.index_of(&model(admin, node, reported.get(&node.id))),
    });
    selected.collect()
}

pub(in crate::admin) async fn store(
    admin: &Admin,
    settings: Settings,
    machines: Vec<Selected>,
) -> Result<wire::Rollout, AdminError> {
    let first = machines.first().copied();
    let command = RolloutCommand::Create(Box::new(settings), machines);
    admin.change_rollouts(command).await?;
    // The new rollout has reserved its machines, so no later one begins with the same machine.
    let state = admin.ports.state.read();
    let rollouts = state.rollouts();
    let is_new = |one: &&Rollout| rollouts.machines(one.id).next().map(|one| one.selected) == first;
    let created = rollouts.iter().rev().find(is_new);
    let created = created.ok_or_else(|| AdminError::not_found("The rollout was removed."))?;
    Ok(summary(rollouts, created))
}
