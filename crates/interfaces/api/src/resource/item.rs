//! The Rust traits that connect nodes, conductors and all other resources (called objects) to the
//! generic code for listing, showing and editing.

use crate::cluster::{Change, Cluster};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::patch::Patch;
use crate::http::policy::{Access, Action, ResourceOwnership};
use baton_model::state::ClusterState;
use serde_json::Value;
use std::ops::Bound;

/// Records, each with its serial (its position in creation order).
pub(crate) type Records<'a, R> = Box<dyn Iterator<Item = (u64, &'a R)> + 'a>;

/// The order of a list.
#[derive(Clone, Copy)]
pub(crate) struct Order {
    /// The field to sort by; `None` means creation order.
    pub(crate) field: Option<&'static str>,
    pub(crate) descending: bool,
}

impl Order {
    /// Returns the range of the keys that follow `marker` in this order.
    pub(crate) fn beyond<K>(self, marker: Option<K>) -> (Bound<K>, Bound<K>) {
        let marker = marker.map_or(Bound::Unbounded, Bound::Excluded);
        if self.descending {
            (Bound::Unbounded, marker)
        } else {
            (marker, Bound::Unbounded)
        }
    }
}

/// An item of an API resource: a replicated record, plus data derived from the rest of the state.
pub(crate) trait Item: Sized + Send + Sync + 'static {
    /// The type of the replicated record.
    type Record: Send + Sync;
    /// Selects the records that a list scans: all of a kind, or those in an index.
    type Source: Clone + Send + Sync;
    /// A new or changed item before it is proposed to Raft.
    type Draft: Send + Sync;

    /// Whether the pagination parameter `marker` of a list has to be a UUID.
    const MARKED_BY_UUID: bool = true;

    /// Returns a copy of the state that has the records of `source`, and that of the marker.
    fn state(cluster: &Cluster, _: &Self::Source, _marker: Option<&str>) -> ClusterState {
        cluster.copy()
    }

    /// Narrows `source` to an index that has all the records that the caller sees.
    fn narrow(_: &mut Self::Source, _: &Access) {}

    /// Returns the records in creation order, each with its serial (its position in that order). If
    /// `after` is given, starts after the record with that serial.
    fn records<'a>(
        state: &'a ClusterState,
        source: &'a Self::Source,
        after: Option<u64>,
    ) -> impl Iterator<Item = (u64, &'a Self::Record)>;

    /// Returns the records after `marker` in `order`, if an index has that order.
    fn records_in_order<'a>(
        state: &'a ClusterState,
        source: &'a Self::Source,
        order: Order,
        marker: Option<&'a Self>,
    ) -> Option<Records<'a, Self::Record>> {
        let is_default = order.field.is_none() && !order.descending;
        is_default.then(|| Box::new(Self::records(state, source, marker.map(Self::serial))) as _)
    }

    /// The item of a record.
    fn of(state: &ClusterState, serial: u64, record: &Self::Record) -> Self;

    /// Finds the item named by `ident`, which comes from a path or from the pagination parameter
    /// `marker`.
    fn find(
        state: &ClusterState,
        source: &Self::Source,
        call: &Call,
        ident: &str,
    ) -> Result<Self, ApiError>;

    /// Returns the item's position in creation order.
    fn serial(&self) -> u64;

    /// Returns the immutable identifier used in paths and markers.
    fn ident(&self) -> String;

    /// Returns the JSON text of a field in the record's JSON map, which holds the fields that have
    /// no Rust field of their own.
    fn kept(&self, name: &str) -> Option<&str>;

    /// Returns the ownership of a record, for policy checks.
    fn ownership(_: &ClusterState, _: &Self::Record) -> ResourceOwnership {
        ResourceOwnership::unowned()
    }

    fn record(&self) -> &Self::Record;

    /// Adds live data from the node's conductor. Called only when a single item is shown.
    fn complete(&mut self, _: &Cluster, _: &Call) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Returns the JSON to show instead of a field that this caller may not see; `None` if the
    /// field is visible.
    fn withheld(&self, _field: &str, _: &Access) -> Option<&'static str> {
        None
    }
}

/// An item that clients create, patch and delete.
pub(crate) trait Editable: Item {
    /// The query parameters that a PATCH accepts.
    const PATCH_PARAMETERS: &'static [&'static str] = &[];

    /// Returns the draft of a new item, with defaults.
    fn blank(cluster: &Cluster, source: &Self::Source) -> Self::Draft;

    /// Returns a draft for changing this item.
    fn draft(&self) -> Self::Draft;

    /// Puts a value into the JSON map of the draft's record; null removes the value.
    fn keep(draft: &mut Self::Draft, name: &'static str, value: Value);

    /// Returns the new item's identifier and the change that creates it.
    fn create(
        cluster: &Cluster,
        call: &Call,
        draft: Self::Draft,
    ) -> Result<(String, Change), ApiError>;

    /// Returns the change that turns this item into the draft; `None` if they are equal.
    fn replace(
        &self,
        cluster: &Cluster,
        call: &Call,
        draft: Self::Draft,
    ) -> Result<Option<Change>, ApiError>;

    /// Propagates a committed patch to the external services that hold a copy of the item.
    fn publish(
        &self,
        _: &Cluster,
        _: &Call,
        _: &Patch,
    ) -> impl Future<Output = Result<(), ApiError>> + Send {
        async { Ok(()) }
    }

    /// Returns the additional policy action that is required to set this field.
    fn guard(_: &Self::Source, _field: &str) -> Option<Action> {
        None
    }

    /// Returns the change that deletes this item.
    fn delete(&self, cluster: &Cluster, call: &Call) -> Change;
}
