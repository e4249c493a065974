//! `POST /admin/v1/rollouts`: checks the request, groups its machines by rack and model, and stores
//! the rollout.

use super::summary;
use crate::admin::error::{AdminError, AdminResult};
use crate::admin::fleet::StringTable;
use crate::admin::{Admin, AdminState, baselines};
use crate::http::ident::parse_uuid;
use crate::http::identity::Identity;
use crate::http::reply::Reply;
use axum::Extension;
use axum::extract::State;
use baton_model::ids::{NodeId, Revision};
use baton_model::level::Feature;
use baton_model::node::provision::ProvisionState::{self, Active, Available, Manageable};
use baton_model::node::record::NodeRecord;
use baton_model::object::{Kind, runbook};
use baton_model::rollout::{MACHINES_MAX, Rollout, RolloutCommand, Selected, Settings};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum size of the body: `MACHINES_MAX` nodes with the longest names.
pub(in crate::admin) const BODY_BYTES_MAX: usize = 8 << 20;

/// The most machines in progress at a time, the same as in a bulk action.
const AT_ONCE_MAX: usize = 1024;

/// The default of `at_once` and `per_rack`: an eighth of a full rack.
const LIMIT_DEFAULT: usize = 5;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewRollout {
    runbook: String,
    runbook_revision: Option<Revision>,
    /// By name or UUID. They are started in this order, as far as the limits allow.
    nodes: BTreeMap<String, Confirmed>,
    at_once: Option<usize>,
    per_rack: Option<usize>,
    #[serde(default)]
    failures: usize,
}

/// A node as the caller has seen it. It is skipped if it is different at its turn, so that a node
/// which was deployed meanwhile is not restarted.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Confirmed {
    provision_state: ProvisionState,
    #[serde(default)]
    protected: bool,
}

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

/// Returns a text that is the same for machines of one model. Only an inspection finds the product
/// name, so the vendor and the resource class count too.
fn model(admin: &Admin, node: &NodeRecord) -> String {
    let stored = {
        let state = admin.ports.state.read();
        state.objects().get(Kind::Inventory, node.id.0).cloned()
    };
    let stored = stored.and_then(|stored| serde_json::from_str(stored.body.as_str()).ok());
    let StoredInventory { inventory } = stored.unwrap_or_default();
    let vendor = node.properties.to_map().remove("vendor");
    let product = inventory.system_vendor.get("product_name");
    format!("{vendor:?} {product:?} {:?}", node.resource_class)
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
    body: Bytes,
) -> AdminResult {
    let example = r#"{"runbook": "<name>", "nodes": {"<name>": {"provision_state": "available"}}}"#;
    let request: NewRollout = AdminError::parse(&body, example)?;
    admin.ports.proposer.barrier().await?;
    admin.needs(Feature::Rollouts, "A rollout")?;
    let count = request.nodes.len();
    if !(1..=MACHINES_MAX).contains(&count) {
        let text = format!("A rollout has 1 to {MACHINES_MAX} nodes, not {count}.");
        return Err(AdminError::bad(text));
    }
    let baseline = baselines::named(&admin, &request.runbook)?;
    if request
        .runbook_revision
        .is_some_and(|seen| seen != baseline.revision)
    {
        let text = "The runbook has changed since the comparison; nothing was changed.";
        return Err(AdminError::conflict(text));
    }
    let traits = runbook::traits(&baseline);
    let [mut racks, mut models] = <[StringTable; 2]>::default();
    let mut machines = Vec::with_capacity(count);
    for (ident, confirmed) in &request.nodes {
        tokio::task::coop::consume_budget().await;
        let node = find_node(&admin, ident)?;
        if !matches!(confirmed.provision_state, Manageable | Available | Active) {
            let text = format!("Node {ident} must be manageable, available or active.");
            return Err(AdminError::bad(text));
        }
        if !node.traits.iter().any(|one| traits.contains(one)) {
            let text = format!("Node {ident} has no trait of {}.", request.runbook);
            return Err(AdminError::bad(text));
        }
        machines.push(Selected {
            node: node.id,
            state: confirmed.provision_state,
            protected: confirmed.protected,
            rack: racks.index_of(&node.rack()),
            model: models.index_of(&model(&admin, &node)),
        });
    }
    let limit = |given: Option<usize>| given.unwrap_or(LIMIT_DEFAULT).clamp(1, AT_ONCE_MAX);
    let settings = Settings {
        runbook: request.runbook.into(),
        confirmed: (baseline.id, baseline.revision),
        at_once: limit(request.at_once),
        per_rack: limit(request.per_rack),
        failures: request.failures,
        user: identity.and_then(|Extension(identity)| identity.user()),
    };
    let first = machines.first().copied();
    let command = RolloutCommand::Create(Box::new(settings), machines);
    admin.change_rollouts(command).await?;
    // The new rollout has reserved its machines, so no later one begins with the same machine.
    let state = admin.ports.state.read();
    let rollouts = state.rollouts();
    let is_new = |one: &&Rollout| rollouts.machines(one.id).next().map(|one| one.selected) == first;
    let created = rollouts.iter().rev().find(is_new);
    let created = created.ok_or_else(|| AdminError::not_found("The rollout was removed."))?;
    Ok(Reply::of(&summary(rollouts, created)))
}
