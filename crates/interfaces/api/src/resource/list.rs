//! Lists: filters, sorting, pages.
//!
//! Each page is read from one copy of the state.

use super::field::Field;
use super::filter::FilterSet;
use super::item::{Item, Order, Records};
use super::page::{PARAMETERS, Page};
use super::select::Selection;
use super::table::{Detail, Resource};
use crate::cluster::{Cluster, scan};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::ident::parse_uuid;
use crate::http::policy::ResourceOwnership;
use crate::http::reply::Reply;
use baton_model::state::ClusterState;
use std::collections::BTreeMap;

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
    let _permit = cluster.lists.acquire().await;
    let marker = call.query.get("marker");
    let state = &T::state(cluster, &filters.source, marker);
    filters.read(state, call, resource.filters)?;
    T::narrow(&mut filters.source, &call.access);
    let marker = marker
        .map(|marker| marked(state, call, resource, marker))
        .transpose()?;
    if let Some(mut items) = filters.only.take() {
        items.retain(|item| call.access.sees(|| T::ownership(state, item.record())));
        return Ok(Reply::json(selection.list(call, &items, None)));
    }
    let order = Order {
        field: sort.map(|field| field.name),
        descending: page.descending,
    };
    let mut items = Vec::new();
    if let Some(records) = T::records_in_order(state, &filters.source, order, marker.as_ref()) {
        each_matching(state, call, &filters, records, |item| {
            items.push(item);
            items.len() < page.limit
        });
    } else {
        items = sorted(state, call, &filters, sort, &page, marker.as_ref());
    }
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

/// Visits the items that match the filters and are visible to the caller, until `visit` returns
/// `false`.
fn each_matching<T: Item>(
    state: &ClusterState,
    call: &Call,
    filters: &FilterSet<T>,
    records: Records<'_, T::Record>,
    mut visit: impl FnMut(T) -> bool,
) {
    // Caches, for each combination of owner and lessee, whether the caller can see such an item. A
    // fleet belongs to few projects, and a cache lookup is faster than evaluating the policy rule.
    let mut known = BTreeMap::new();
    let mut sees = |of: ResourceOwnership| {
        let judge = |of: &ResourceOwnership| call.access.sees(|| of.clone());
        *known.entry(of).or_insert_with_key(judge)
    };
    let sees_all = !call.access.is_limited();
    scan::each(records, |(serial, record)| {
        let matches =
            filters.passes(state, record) && (sees_all || sees(T::ownership(state, record)));
        !matches || visit(T::of(state, serial, record))
    });
}

/// Returns the requested page, sorted by an unindexed field. Items with equal values are ordered
/// by creation. It visits all records, but keeps at most two pages of them.
fn sorted<T: Item>(
    state: &ClusterState,
    call: &Call,
    filters: &FilterSet<T>,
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
    let compare = |a: &(Vec<u8>, u64), b: &(Vec<u8>, u64)| {
        if page.descending { b.cmp(a) } else { a.cmp(b) }
    };
    let marker = marker.map(key);
    let mut first = Vec::new();
    let records = Box::new(T::records(state, &filters.source, None));
    each_matching(state, call, filters, records, |item| {
        let key = key(&item);
        if marker
            .as_ref()
            .is_none_or(|marker| compare(&key, marker).is_gt())
        {
            first.push((key, item));
        }
        if first.len() / 2 >= page.limit {
            first.select_nth_unstable_by(page.limit, |a, b| compare(&a.0, &b.0));
            first.truncate(page.limit);
        }
        true
    });
    first.sort_unstable_by(|a, b| compare(&a.0, &b.0));
    let page_of = first.into_iter().take(page.limit);
    page_of.map(|(_, item)| item).collect()
}
