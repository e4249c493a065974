//! Showing, creating, patching and deleting one item of any resource.
//!
//! A patch is applied to the stored values of the fields that it names, with their secrets
//! unmasked. The result is proposed to Raft together with the revision of the item that was read,
//! and is refused if the item has changed in the meantime. So a patch is atomic, and concurrent
//! patches do not overwrite each other.

use super::authority::authorize;
use super::field::Field;
use super::form::{Form, unexpected_key};
use super::item::{Editable, Item};
use super::select::Selection;
use super::table::{ItemEdit, Resource};
use crate::cluster::{Change, Cluster, find_node};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::patch::Patch;
use crate::http::policy::ResourceOwnership;
use crate::http::reply::Reply;
use serde_json::{Map, Value};

/// Handles `GET` of one item.
pub(crate) async fn show<T: Item>(
    cluster: &Cluster,
    call: &Call,
    resource: &'static Resource<T>,
) -> Result<Reply, ApiError> {
    let selection = Selection::of_one(call, resource)?;
    let mut item = item(cluster, call, resource).await?;
    item.complete(cluster, call).await;
    Ok(Reply::json(selection.document(call, &item)))
}

/// The item that the first segment of the path names.
pub(crate) async fn item<T: Item>(
    cluster: &Cluster,
    call: &Call,
    resource: &'static Resource<T>,
) -> Result<T, ApiError> {
    cluster.fresh().await?;
    find(cluster, call, resource, call.segment(0))
}

/// Looks up an item in this conductor's copy of the replicated state, without first waiting for the
/// copy to be up to date.
pub(crate) fn find<T: Item>(
    cluster: &Cluster,
    call: &Call,
    resource: &'static Resource<T>,
    ident: &str,
) -> Result<T, ApiError> {
    T::find(&cluster.state(), &resource.source, call, ident)
}

/// Handles `DELETE` of one item.
pub(crate) async fn delete<T: Editable>(
    cluster: &Cluster,
    call: &Call,
    resource: &'static Resource<T>,
) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let item = item(cluster, call, resource).await?;
    let what = format!("{} {}", resource.word, item.ident());
    cluster
        .propose(Some(call), what, &item.delete(cluster, call))
        .await?;
    Ok(Reply::done(None))
}

/// `POST` to the collection. With `dry_run=true`, an addition of baton, only validates the body and
/// the caller's permissions. The item's node need not exist yet, unless the caller is limited to a
/// project.
pub(crate) async fn create<T: Editable>(
    cluster: &Cluster,
    call: &Call,
    resource: &'static Resource<T>,
) -> Result<Reply, ApiError> {
    call.query.only(&["dry_run"])?;
    let Some(ident) = insert(cluster, call, resource, call.json()?).await? else {
        return Ok(Reply::done(None));
    };
    // If the item was deleted in the meantime, the response is 404.
    let item = find(cluster, call, resource, &ident)?;
    Ok(created(call, resource, &item))
}

/// Creates an item, and returns its identifier; `None` after a dry run.
pub(crate) async fn insert<T: Editable>(
    cluster: &Cluster,
    call: &Call,
    resource: &'static Resource<T>,
    body: Value,
) -> Result<Option<String>, ApiError> {
    let draft = draft(cluster, call, resource, body).await?;
    let (ident, mut change) = T::create(cluster, call, draft)?;
    check_nodes(cluster, call, resource, &change)?;
    authorize(cluster, call, &mut change)?;
    if call.query.flag("dry_run")? == Some(true) {
        return Ok(None);
    }
    let what = format!("{} {ident}", resource.word);
    cluster.propose(Some(call), what, &change).await?;
    Ok(Some(ident))
}

/// Validates the request body and builds a draft: the new item before it is proposed to Raft.
pub(crate) async fn draft<T: Editable>(
    cluster: &Cluster,
    call: &Call,
    resource: &'static Resource<T>,
    body: Value,
) -> Result<T::Draft, ApiError> {
    let Value::Object(mut given) = body else {
        return Err(resource.schema("the body is not of type 'object'"));
    };
    let mut too_new = false;
    for key in given.keys() {
        let field = resource.field(key).filter(|field| field.create);
        let field = field.ok_or_else(|| resource.schema(&unexpected_key(key)))?;
        too_new |= !call.version.has(field.since);
    }
    if too_new {
        return Err(ApiError::not_acceptable());
    }
    // Null is treated as absent.
    given.retain(|_, value| !value.is_null());
    if resource.field(OWNER).is_some() {
        assign_owner(call, resource, &mut given)?;
    }
    cluster.fresh().await?;
    let mut edit = ItemEdit {
        cluster,
        call,
        patch: None,
        before: Map::new(),
        stored: &|_| None,
        after: given,
    };
    (resource.check)(&mut edit)?;
    let mut draft = T::blank(cluster, &resource.source);
    for field in resource.fields {
        match edit.after.get(field.name) {
            Some(value) => field.set(&mut draft, validated(call, resource, field, value)?),
            None if field.required => {
                let text = format!("'{}' is a required property", field.name);
                return Err(resource.schema(&text));
            }
            None if field.is_kept() => field.set(&mut draft, field.default_value()),
            None => {}
        }
    }
    Ok(draft)
}

fn validated<T: Item>(
    call: &Call,
    resource: &Resource<T>,
    field: &Field<T>,
    value: &Value,
) -> Result<Value, ApiError> {
    let taken = field.form.validate(call, field.name, value);
    taken.map_err(|text| match field.form {
        // Ironic checks these formats after the schema.
        Form::Mac | Form::Uuid if value.is_string() => ApiError::bad(text),
        Form::Schema(_) => ApiError::bad(format!("Schema error for {}: {text}", field.name)),
        _ => resource.schema(&text),
    })
}

/// 201 with a new item.
pub(crate) fn created<T: Item>(call: &Call, resource: &'static Resource<T>, item: &T) -> Reply {
    let location = format!("{}/v1/{}/{}", call.base, resource.path, item.ident());
    let document = Selection::full(call, resource).document(call, item);
    Reply::created(&location, document)
}

/// Handles `PATCH` of one item.
pub(crate) async fn update<T: Editable>(
    cluster: &Cluster,
    call: &Call,
    resource: &'static Resource<T>,
) -> Result<Reply, ApiError> {
    call.query.only(T::PATCH_PARAMETERS)?;
    let new = apply_patch(cluster, call, resource, Patch::parse(&call.body)?).await?;
    let document = Selection::full(call, resource).document(call, &new);
    Ok(Reply::json(document))
}

/// Patches the item that the first segment of the path names, and returns it.
pub(crate) async fn apply_patch<T: Editable>(
    cluster: &Cluster,
    call: &Call,
    resource: &'static Resource<T>,
    patch: Patch,
) -> Result<T, ApiError> {
    for operation in patch.operations() {
        match resource.field(operation.root()).filter(|field| field.patch) {
            Some(field) if !call.version.has(field.since) => return Err(ApiError::not_acceptable()),
            Some(_) => {}
            None => return Err(unknown_root(call, resource, &operation.path)),
        }
    }
    let ident = item(cluster, call, resource).await?.ident();
    cluster
        .change(Some(call), format!("{} {ident}", resource.word), || {
            let old = find(cluster, call, resource, &ident)?;
            let draft = patched(cluster, call, resource, &old, &patch)?;
            let mut change = old.replace(cluster, call, draft)?;
            if let Some(change) = &mut change {
                check_nodes(cluster, call, resource, change)?;
                authorize(cluster, call, change)?;
            }
            Ok(change)
        })
        .await?;
    let new = find(cluster, call, resource, &ident)?;
    new.publish(cluster, call, &patch).await?;
    Ok(new)
}

/// The owner field of resources that belong to a project directly, not through their node.
const OWNER: &str = "owner";

/// Makes the project of a project-scoped caller the owner of a new item. Also checks the policy for
/// each field in the body that needs a permission of its own (see `Editable::guard`).
fn assign_owner<T: Editable>(
    call: &Call,
    resource: &Resource<T>,
    given: &mut Map<String, Value>,
) -> Result<(), ApiError> {
    let Some(project) = call.access.project()? else {
        return Ok(());
    };
    let owner = given.insert(OWNER.to_owned(), Value::from(project));
    let is_own = owner.is_none_or(|owner| owner == project);
    let of = || ResourceOwnership::made_by(Some(project));
    let mut guards = given.keys().filter(|key| *key != OWNER || !is_own);
    guards.try_for_each(|key| {
        let guard = T::guard(&resource.source, key);
        guard.map_or(Ok(()), |action| call.access.check_also(action, of))
    })
}

/// Checks that the caller may perform the action on all nodes that the change affects.
fn check_nodes<T: Item>(
    cluster: &Cluster,
    call: &Call,
    resource: &Resource<T>,
    change: &Change,
) -> Result<(), ApiError> {
    if !call.access.is_limited() || resource.field(OWNER).is_some() {
        return Ok(());
    }
    let state = cluster.state();
    if change.nodes.is_empty() {
        return call.access.check(ResourceOwnership::unowned);
    }
    for node in &change.nodes {
        find_node(&state, call, &node.to_string())?;
    }
    Ok(())
}

fn unknown_root<T: Item>(call: &Call, resource: &Resource<T>, path: &str) -> ApiError {
    let mut known: Vec<String> = resource
        .fields
        .iter()
        .filter(|field| field.patch && call.version.has(field.since))
        .map(|field| format!("/{}", field.name))
        .collect();
    known.sort_unstable();
    let path: String = path.chars().take(255).collect();
    ApiError::bad(format!(
        "Cannot patch {path}. Only the following can be updated: {}",
        known.join(", ")
    ))
}

/// Applies a patch to an item and returns the validated draft.
fn patched<T: Editable>(
    cluster: &Cluster,
    call: &Call,
    resource: &'static Resource<T>,
    old: &T,
    patch: &Patch,
) -> Result<T::Draft, ApiError> {
    let roots = patch.roots();
    {
        let state = cluster.state();
        let guard = |root: &&str| T::guard(&resource.source, root);
        for action in roots.iter().filter_map(guard) {
            call.access
                .check_also(action, || T::ownership(&state, old.record()))?;
        }
    }
    let named = |field: &&Field<T>| roots.contains(field.name);
    let fields: Vec<&Field<T>> = resource.fields.iter().filter(named).collect();
    let before: Map<String, Value> = fields
        .iter()
        .map(|field| (field.name.to_owned(), field.value(old)))
        .collect();
    let mut after = before.clone();
    patch.apply(&mut after)?;
    for field in &fields {
        if let (Some(new), Some(stored)) = (after.get_mut(field.name), before.get(field.name)) {
            field.unmask(new, stored);
        }
    }
    let mut edit = ItemEdit {
        cluster,
        call,
        patch: Some(patch),
        before,
        stored: &|name| Some(resource.field(name)?.value(old)),
        after,
    };
    (resource.check)(&mut edit)?;
    let mut draft = old.draft();
    for field in fields {
        let value = match edit.after.get(field.name) {
            same if same == edit.before.get(field.name) => continue,
            Some(value) if !value.is_null() => validated(call, resource, field, value)?,
            Some(_) | None if field.required => {
                return Err(ApiError::bad(format!(
                    "'/{}' is a mandatory field and can not be removed.",
                    field.name
                )));
            }
            Some(_) | None => field.default_value(),
        };
        field.set(&mut draft, value);
    }
    Ok(draft)
}
