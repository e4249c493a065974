//! Lists: filters, sorting, pages.
//!
//! The state is read in chunks, so that a scan of a large fleet never blocks the state machine. As
//! in Ironic, a page is therefore not a consistent snapshot.

use super::field::Field;
use super::filter::FilterSet;
use super::item::Item;
use super::page::{PARAMETERS, Page};
use super::select::Selection;
use super::table::{Detail, Resource};
use crate::cluster::Cluster;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::ident::parse_uuid;
use crate::http::policy::ResourceOwnership;
use crate::http::reply::Reply;
use baton_model::state::ClusterState;
use std::collections::BTreeMap;

/// Records visited per acquisition of the state lock. A record takes about 50 ns, so a chunk delays
/// the state machine by 0.1 ms, which is less than one fsync takes.
const CHUNK: usize = 2048;

/// Visits records in creation order, one chunk at a time, until `visit` returns `false`.
pub(crate) fn scan<T: Item>(
    cluster: &Cluster,
    source: &T::Source,
    mut after: Option<u64>,
    mut visit: impl FnMut(&ClusterState, u64, &T::Record) -> bool,
) {
    loop {
        let state = cluster.state();
        let mut seen = 0;
        for (serial, record) in T::records(&state, source, after).take(CHUNK) {
            if !visit(&state, serial, record) {
                return;
            }
            seen += 1;
            after = Some(serial);
        }
        if seen < CHUNK {
            return;
        }
    }
}

/// Handles a list request. `filters` has the filters that the path implies. A path that ends in
/// `/detail` returns all fields.
pub(crate) async fn list<T: Item>(
    cluster: &Cluster,
    call: &Call,
    resource: &'static Resource<T>,
    mut filters: FilterSet<T>,
) -> Result<Reply, ApiError> {
    let whole = call.path.ends_with("/detail");
    let mut known: Vec<&str> = resource.filters.iter().map(|filter| filter.key).collect();
    known.extend(PARAMETERS);
    if !whole {
        known.push("fields");
        if resource.detail != Detail::Whole {
            known.push("detail");
        }
    }
    call.query.only(&known)?;
    let selection = if whole {
        Selection::full(call, resource)
    } else {
        Selection::of_list(call, resource)?
    };
    let page = Page::read(call, cluster.options().max_limit)?;
    let sort = sort_field(call, resource)?;
    cluster.fresh().await?;
    let marker = {
        let state = cluster.state();
        filters.read(&state, call, resource.filters)?;
        call.query
            .get("marker")
            .map(|marker| marked(&state, call, resource, marker))
            .transpose()?
    };
    if let Some(mut items) = filters.only.take() {
        let state = cluster.state();
        items.retain(|item| call.access.sees(|| T::ownership(&state, item.record())));
        drop(state);
        return Ok(Reply::json(selection.list(call, &items, None)));
    }
    let items = if sort.is_none() && !page.descending {
        let after = marker.as_ref().map(Item::serial);
        matching(cluster, call, &filters, after, page.limit)
    } else {
        let all = matching(cluster, call, &filters, None, usize::MAX);
        sorted(call, all, sort, &page, marker.as_ref())
    };
    Ok(Reply::json(selection.list(call, &items, Some(&page))))
}

/// Returns the field to sort by; `None` means creation order.
fn sort_field<T: Item>(
    call: &Call,
    resource: &'static Resource<T>,
) -> Result<Option<&'static Field<T>>, ApiError> {
    let Some(key) = call.query.get("sort_key").filter(|key| *key != "id") else {
        return Ok(None);
    };
    match resource.field(key).filter(|field| field.sortable) {
        None => Err(ApiError::bad(format!(
            "The sort_key value {key} is an invalid field for sorting"
        ))),
        Some(field) if !call.version.has(field.since) => Err(ApiError::not_acceptable()),
        Some(field) => Ok(Some(field)),
    }
}

/// Returns the item that the parameter `marker` names. The page begins after this item.
fn marked<T: Item>(
    state: &ClusterState,
    call: &Call,
    resource: &'static Resource<T>,
    marker: &str,
) -> Result<T, ApiError> {
    if T::MARKED_BY_UUID && parse_uuid(marker).is_none() {
        return Err(ApiError::bad(format!("Expected UUID for marker: {marker}")));
    }
    T::find(state, &resource.source, call, marker)
}

/// Returns the first items in creation order that match the filters and are visible to the caller.
fn matching<T: Item>(
    cluster: &Cluster,
    call: &Call,
    filters: &FilterSet<T>,
    after: Option<u64>,
    limit: usize,
) -> Vec<T> {
    let mut items = Vec::new();
    // Caches, for each combination of owner and lessee, whether the caller can see such an item. A
    // fleet belongs to few projects, and a cache lookup is faster than evaluating the policy rule.
    let mut known = BTreeMap::new();
    let mut sees = |of: ResourceOwnership| {
        let judge = |of: &ResourceOwnership| call.access.sees(|| of.clone());
        *known.entry(of).or_insert_with_key(judge)
    };
    let sees_all = !call.access.is_limited();
    scan::<T>(cluster, &filters.source, after, |state, serial, record| {
        if filters.passes(state, record) && (sees_all || sees(T::ownership(state, record))) {
            items.push(T::of(state, serial, record));
        }
        items.len() < limit
    });
    items
}

/// Sorts `items` as the request asks, and returns the requested page. Items with equal values are
/// ordered by creation.
fn sorted<T: Item>(
    call: &Call,
    items: Vec<T>,
    sort: Option<&Field<T>>,
    page: &Page,
    marker: Option<&T>,
) -> Vec<T> {
    let key = |item: &T| {
        // The sort order must not reveal hidden values.
        let is_hidden = |field: &Field<T>| {
            call.access.has_restricted_fields() && item.withheld(field.name, &call.access).is_some()
        };
        let sort = sort.filter(|field| !is_hidden(field));
        let value = sort.map(|field| field.sort_key(item));
        (value.unwrap_or_default(), item.serial())
    };
    let mut items: Vec<_> = items.into_iter().map(|item| (key(&item), item)).collect();
    items.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    if page.descending {
        items.reverse();
    }
    let marker = marker.map(key);
    let is_beyond = |key: &(Vec<u8>, u64)| match &marker {
        None => true,
        Some(marker) if page.descending => key < marker,
        Some(marker) => key > marker,
    };
    let page_of = items.into_iter().filter(|(key, _)| is_beyond(key));
    page_of.take(page.limit).map(|(_, item)| item).collect()
}
