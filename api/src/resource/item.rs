//! What the framework needs to know about nodes, conductors and objects.

use crate::cluster::{Change, Cluster};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::patch::Patch;
use crate::http::policy::{Access, Action, Belonging};
use baton_model::state::ClusterState;
use serde_json::Value;

/// Something that clients see: a record of the replicated state, with what the rest of the state says about it.
pub(crate) trait Item: Sized + Send + Sync + 'static {
    /// The record.
    type Record: Send + Sync;
    /// What a list goes through: all of a kind, or what an index finds.
    type Source: Clone + Send + Sync;
    /// A new or changed one on its way to a proposal.
    type Draft: Send + Sync;

    /// Whether a list's marker has to be a uuid.
    const MARKED_BY_UUID: bool = true;

    /// Records in creation order, each with its serial, after the one with serial `after`.
    fn records<'a>(
        state: &'a ClusterState,
        source: &'a Self::Source,
        after: Option<u64>,
    ) -> impl Iterator<Item = (u64, &'a Self::Record)>;

    /// The item of a record.
    fn of(state: &ClusterState, serial: u64, record: &Self::Record) -> Self;

    /// The item that a path or marker names.
    fn find(
        state: &ClusterState,
        source: &Self::Source,
        call: &Call,
        ident: &str,
    ) -> Result<Self, ApiError>;

    /// Its place in creation order.
    fn serial(&self) -> u64;

    /// What names it in paths and markers, and never changes.
    fn ident(&self) -> String;

    /// The JSON text of a field that is kept in the record's map.
    fn kept(&self, name: &str) -> Option<&str>;

    /// Whose a record is.
    fn whose(_: &ClusterState, _: &Self::Record) -> Belonging {
        Belonging::nobodys()
    }

    /// Its record.
    fn record(&self) -> &Self::Record;

    /// Adds what only a running conductor knows, when this one item is shown.
    fn complete(&mut self, _: &Cluster, _: &Call) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// What a caller with this access gets in place of a field; `None`: the field.
    fn withheld(&self, _field: &str, _: &Access) -> Option<&'static str> {
        None
    }
}

/// An item that clients create, patch and delete.
pub(crate) trait Editable: Item {
    /// A new one with its defaults.
    fn blank(cluster: &Cluster, source: &Self::Source) -> Self::Draft;

    /// This one, to be changed.
    fn draft(&self) -> Self::Draft;

    /// Puts a value into the record's map; null removes it.
    fn keep(draft: &mut Self::Draft, name: &'static str, value: Value);

    /// What creates the draft, and its ident.
    fn create(
        cluster: &Cluster,
        call: &Call,
        draft: Self::Draft,
    ) -> Result<(String, Change), ApiError>;

    /// What makes the draft of this one; `None` if they are the same.
    fn replace(
        &self,
        cluster: &Cluster,
        call: &Call,
        draft: Self::Draft,
    ) -> Result<Option<Change>, ApiError>;

    /// Takes what `patch` has stored to the services that have a copy of it.
    fn publish(
        &self,
        _: &Cluster,
        _: &Call,
        _: &Patch,
    ) -> impl Future<Output = Result<(), ApiError>> + Send {
        async { Ok(()) }
    }

    /// The action that somebody has to be allowed who patches this field, besides that of the request.
    fn guard(_: &Self::Source, _field: &str) -> Option<Action> {
        None
    }

    /// What deletes this one.
    fn delete(&self, cluster: &Cluster) -> Change;
}
