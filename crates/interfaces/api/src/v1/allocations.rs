//! `/v1/allocations`. An allocation claims a node that fits its criteria. This module also has the
//! search for such nodes, and the routes below `/v1/nodes/{node}/allocation`.

use super::object::{
    CREATED, Draft, LINKS, ObjectItem, Row, Source, UPDATED, UUID, by, input, name, object, shown,
};
use crate::cluster::{Change, Cluster, Handle, find_node, scan, visible_node};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use crate::resource::edit::{created, draft};
use crate::resource::filter::Filter;
use crate::resource::form::Form;
use crate::resource::item::{Editable, Item as _};
use crate::resource::select::Selection;
use crate::resource::table::{Detail, ItemEdit, Resource, actions};
use baton_model::command::Command;
use baton_model::ids::NodeId;
use baton_model::machine::Health;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::object::allocation::{self, Allocate, CHOICES_MAX};
use baton_model::object::{Kind, Object, ObjectCommand};
use baton_model::state::{Attribute, ClusterState};
use serde_json::Value;
use std::sync::Arc;

pub(crate) static ALLOCATIONS: Resource<ObjectItem> = Resource {
    source: Source::all(Kind::Allocation).named_since(1),
    path: "allocations",
    word: "allocation",
    fields: &[
        UUID,
        CREATED,
        UPDATED,
        LINKS,
        name(1, Form::Name),
        at_creation("resource_class", 1, Form::Text(80)),
        at_creation("traits", 1, Form::Traits)
            .default("[]")
            .unsortable(),
        at_creation("candidate_nodes", 1, Form::Texts)
            .default("[]")
            .unsortable(),
        Row::own("node_uuid", 1, |o, thing, _| {
            o.opt_uuid(thing.node.map(|node| node.0))
        }),
        input("node", 1, Form::Text(255)),
        shown("state", 1).default("\"allocating\""),
        object("extra", 1),
        shown("last_error", 1),
        at_creation("owner", 60, Form::Text(255)),
    ],
    summary: &[],
    detail: Detail::Whole,
    filters: &[
        // An unknown node gives 400 in this filter, like an unknown node in a request body.
        Filter::new("node", 1, |filters, param| {
            filters.source.node = Some(resolve_node(param.state, param.call, param.value)?);
            Ok(())
        }),
        by("resource_class", 1),
        by("state", 1),
        by("owner", 60),
    ],
    check,
    actions: actions!("allocation", "list_all"),
};

/// Declares a field that can be set only when the allocation is created.
const fn at_creation(name: &'static str, since: u16, form: Form) -> Row {
    Row::kept(name, since, form).create()
}

/// Resolves a node's name or UUID; an unknown node gives 400.
fn resolve_node(state: &ClusterState, call: &Call, ident: &str) -> Result<NodeId, ApiError> {
    find_node(state, call, ident)
        .map(|node| node.id)
        .map_err(|error| ApiError::bad(error.text))
}

/// Replaces the names of candidate nodes with UUIDs.
fn check(edit: &mut ItemEdit<'_>) -> Result<(), ApiError> {
    let Some(Value::Array(candidates)) = edit.after.get_mut("candidate_nodes") else {
        return Ok(());
    };
    let state = edit.cluster.state();
    let mut unknown = Vec::new();
    for candidate in candidates.iter_mut() {
        let ident = candidate.as_str().unwrap_or_default();
        match find_node(&state, edit.call, ident) {
            Ok(node) => *candidate = Value::from(node.id.to_string()),
            Err(_) => unknown.push(ident.to_owned()),
        }
    }
    if unknown.is_empty() {
        return Ok(());
    }
    let unknown = unknown.join(", ");
    Err(ApiError::bad(format!("Nodes cannot be found: {unknown}")))
}

/// Validates and returns the node for a backfilled allocation, which is one that is created for an
/// already deployed node (Ironic `conductor/allocations.py`, `_do_backfill_allocation`).
fn backfilled(
    cluster: &Cluster,
    call: &Call,
    draft: &mut Draft,
    ident: &str,
) -> Result<NodeId, ApiError> {
    let state = cluster.state();
    let id = resolve_node(&state, call, ident)?;
    let Some(node) = state.node(id) else {
        return Ok(id);
    };
    let criteria = allocation::AllocationCriteria::of(&draft.body);
    let has_class =
        criteria.resource_class.is_none() || criteria.resource_class == node.resource_class;
    let is_candidate = criteria.candidates.is_empty() || criteria.candidates.contains(&id);
    for (fits, what) in [
        (has_class, "resource class"),
        (criteria.fits_traits(node), "traits"),
        (is_candidate, "candidate nodes"),
    ] {
        if !fits {
            return Err(ApiError::bad(format!(
                "Cannot backfill an allocation for node {id}: it does not match the requested {what}."
            )));
        }
    }
    // If the request gives no UUID, a backfilled allocation gets the UUID of the node's instance.
    if let (Some(instance), true) = (node.instance_uuid, call.json()?["uuid"].is_null()) {
        draft.object.id = instance;
    }
    Ok(id)
}

/// `POST /v1/allocations`. As in Ironic, the response shows the allocation as `allocating`, and the
/// next read shows the result. A backfilled allocation shows its node immediately.
pub(crate) async fn create(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let mut draft = draft(&cluster, &call, &ALLOCATIONS, call.json()?).await?;
    let node = draft.body.remove("node");
    let backfill = match node.as_ref().and_then(Value::as_str) {
        Some(_) if !call.version.has(58) => {
            return Err(ApiError::bad(
                "Cannot set \"node\" with this API version: backfilling allocations needs 1.58",
            ));
        }
        Some(ident) => Some(backfilled(&cluster, &call, &mut draft, ident)?),
        None if draft.body.contains_key("resource_class") => None,
        None => {
            return Err(ApiError::bad(
                "The resource_class field is mandatory when not backfilling",
            ));
        }
    };
    let criteria = allocation::AllocationCriteria::of(&draft.body);
    let object = draft.finish();
    cluster
        .change(Some(&call), format!("allocation {}", object.id), || {
            // The search is repeated if other allocations took all of the found nodes.
            let (choices, failure) = match backfill {
                Some(_) => (Vec::new(), Box::from("")),
                None => search(&cluster, &call, &object, &criteria),
            };
            let allocate = Allocate {
                object: object.clone(),
                choices,
                backfill,
                failure,
            };
            Ok(Some(Change {
                nodes: Vec::new(),
                command: Command::Object(ObjectCommand::Allocate(Box::new(allocate))),
            }))
        })
        .await?;
    let made = if backfill.is_some() {
        let state = cluster.state();
        state.objects().get(Kind::Allocation, object.id).cloned()
    } else {
        None
    };
    let made = ObjectItem::from(made.unwrap_or_else(|| Arc::new(object)));
    Ok(created(&call, &ALLOCATIONS, &made))
}

/// Returns the healthiest matching nodes in random order, and the error message to use if none can
/// be allocated.
fn search(
    cluster: &Cluster,
    call: &Call,
    object: &Object,
    criteria: &allocation::AllocationCriteria,
) -> (Vec<NodeId>, Box<str>) {
    let (mut of_class, mut fitting) = (0_usize, Vec::<NodeId>::new());
    let (mut namesake, mut best) = (None, Health::Critical);
    let mut consider = |node: &NodeRecord| {
        if !criteria.may_choose(node) {
            return;
        }
        of_class += 1;
        if criteria.fits_traits(node) {
            if node.name.is_some() && node.name == object.name {
                namesake = Some(node.id);
            }
            let health = node.health().unwrap_or(Health::Ok);
            if health < best {
                best = health;
                fitting.clear();
            }
            if health == best {
                fitting.push(node.id);
            }
        }
    };
    if criteria.candidates.is_empty() {
        let state = cluster.copy();
        scan::each(
            state.nodes_with(Attribute::ProvisionState(ProvisionState::Available)),
            |node| {
                consider(node);
                true
            },
        );
    } else {
        let state = cluster.state();
        for node in criteria.candidates.iter().filter_map(|id| state.node(*id)) {
            consider(node);
        }
    }
    let entropy = &cluster.env.entropy;
    let wanted = fitting.len().min(CHOICES_MAX);
    for at in 0..wanted {
        let span = u64::try_from(fitting.len() - at).unwrap_or(1).max(1);
        let step = usize::try_from(entropy.next_u64() % span).unwrap_or(0);
        fitting.swap(at, at + step);
    }
    fitting.truncate(CHOICES_MAX);
    if let Some(id) = namesake.filter(|_| call.version.has(79)) {
        fitting.retain(|other| *other != id);
        fitting.insert(0, id);
    }
    let class = criteria.resource_class.as_deref().unwrap_or_default();
    let reason = if of_class > 0 {
        format!(
            "no suitable nodes have the requested traits {}",
            criteria.traits.join(", ")
        )
    } else if criteria.candidates.is_empty() {
        format!("no available nodes match the resource class {class}")
    } else {
        format!("none of the requested nodes are available and match the resource class {class}")
    };
    let failure = format!("Failed to process allocation {}: {reason}.", object.id);
    (fitting, failure.into())
}

async fn of_node(cluster: &Cluster, call: &Call) -> Result<ObjectItem, ApiError> {
    cluster.fresh().await?;
    let state = cluster.state();
    let node = visible_node(&state, call, call.segment(0))?;
    let found = node.allocation_uuid;
    let found = found
        .and_then(|id| state.objects().get(Kind::Allocation, id))
        .ok_or_else(|| {
            ApiError::not_found(format!("Allocation for node {} was not found", node.id))
        })?;
    call.access.check(|| ObjectItem::ownership(&state, found))?;
    Ok(ObjectItem::from(Arc::clone(found)))
}

/// `GET /v1/nodes/{node}/allocation`.
pub(crate) async fn show(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let selection = Selection::of_one(&call, &ALLOCATIONS)?;
    let allocation = of_node(&cluster, &call).await?;
    Ok(Reply::json(selection.document(&call, &allocation)))
}

/// `DELETE /v1/nodes/{node}/allocation`.
pub(crate) async fn delete(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let allocation = of_node(&cluster, &call).await?;
    let what = format!("allocation {}", allocation.id);
    cluster
        .propose(Some(&call), what, &allocation.delete(&cluster, &call))
        .await?;
    Ok(Reply::done(None))
}
