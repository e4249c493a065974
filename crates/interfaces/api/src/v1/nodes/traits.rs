//! `/v1/nodes/{node}/traits`.

use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use crate::resource::form::check_trait;
use baton_model::node::edit::NodeEdit;
use serde_json::{Value, json};

/// Maximum number of traits of one node (Ironic `api/controllers/v1/node.py`).
const TRAITS_MAX: usize = 50;

/// A change to the traits of a node or a runbook.
pub(crate) enum TraitEdit<'a> {
    Replace(Vec<Box<str>>),
    Add(&'a str),
    Remove(&'a str),
}

impl TraitEdit<'_> {
    /// Leaves the traits sorted and unique.
    pub(crate) fn apply(&self, traits: &mut Vec<Box<str>>) {
        match self {
            Self::Replace(wanted) => traits.clone_from(wanted),
            Self::Add(name) => traits.push(Box::from(*name)),
            Self::Remove(name) => traits.retain(|known| **known != **name),
        }
        traits.sort();
        traits.dedup();
    }
}

/// Refuses an invalid trait name.
pub(crate) fn check(name: &str) -> Result<(), ApiError> {
    check_trait(name).map_err(|text| ApiError::bad(format!("Invalid trait: {text}")))
}

/// The traits in the body, each checked.
pub(crate) fn wanted(call: &Call) -> Result<Vec<Box<str>>, ApiError> {
    let arguments = call.arguments(&["traits"])?;
    let items = match arguments.get("traits") {
        Some(Value::Array(items)) => items,
        Some(_) => return Err(ApiError::bad("traits must be a list")),
        None => return Err(ApiError::missing("traits")),
    };
    parse(items)
}

/// Checks each trait of a list.
pub(crate) fn parse(items: &[Value]) -> Result<Vec<Box<str>>, ApiError> {
    let mut wanted = Vec::new();
    for item in items {
        let name = item
            .as_str()
            .ok_or_else(|| ApiError::bad("traits must be a list of strings"))?;
        check(name)?;
        wanted.push(name.into());
    }
    Ok(wanted)
}

pub(crate) async fn store(
    cluster: &Cluster,
    call: &Call,
    edit: TraitEdit<'_>,
) -> Result<(), ApiError> {
    cluster
        .edit(call, |node| {
            let mut traits = node.traits.clone();
            edit.apply(&mut traits);
            // Ironic refuses this for a node, but not for a runbook.
            if let TraitEdit::Remove(name) = edit
                && traits == node.traits
            {
                let text = format!("Node {} doesn't have a trait '{name}'", call.segment(0));
                return Err(ApiError::not_found(text));
            }
            if traits.len() > TRAITS_MAX {
                return Err(ApiError::bad(format!(
                    "Error setting traits of node {}: maximum number of traits per node ({} vs. {TRAITS_MAX})",
                    node.id,
                    traits.len()
                )));
            }
            let changes = traits != node.traits;
            Ok(Vec::from_iter(changes.then_some(NodeEdit::Traits(traits))))
        })
        .await
}

/// `GET …/traits`.
pub(crate) async fn list(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let node = cluster.node(&call).await?;
    Ok(Reply::of(&json!({"traits": node.traits})))
}

/// `PUT …/traits`: replaces all traits of the node.
pub(crate) async fn replace(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    store(&cluster, &call, TraitEdit::Replace(wanted(&call)?)).await?;
    Ok(Reply::done(None))
}

/// `DELETE …/traits`: removes all traits of the node.
pub(crate) async fn clear(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    store(&cluster, &call, TraitEdit::Replace(Vec::new())).await?;
    Ok(Reply::done(None))
}

/// `PUT …/traits/{trait}`.
pub(crate) async fn add(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let arguments = call.arguments(&["traits"])?;
    if arguments.get("traits").is_some() {
        return Err(ApiError::bad(
            "A single node trait may be added via PUT /v1/nodes/<node identifier>/traits/<trait> with no body, or all \
             node traits may be replaced via PUT /v1/nodes/<node identifier>/traits with the list of new traits \
             specified in the request body.",
        ));
    }
    let name = call.segment(1);
    check(name)?;
    store(&cluster, &call, TraitEdit::Add(name)).await?;
    let location = format!("{}/v1/nodes/{}/traits/{name}", call.base, call.segment(0));
    Ok(Reply::done(Some(&location)))
}

/// `DELETE …/traits/{trait}`.
pub(crate) async fn remove(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    store(&cluster, &call, TraitEdit::Remove(call.segment(1))).await?;
    Ok(Reply::done(None))
}
