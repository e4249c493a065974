//! The records that the APIs of the observer show: the conductor's, with Ironic's states.
//!
//! The conductor's own records stay `manageable`. With Ironic's states, it would time out
//! deployments that it does not run, and would not read machines in maintenance.

use baton_model::ids::{LogIndex, NodeId};
use baton_model::node::provision::ProvisionState;
use baton_model::port::cluster::ChangeSink;
use baton_model::state::{Change, StateView, Stored};
use serde_json::Value;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// The fields of Ironic's node that are shown.
const FIELDS: [&str; 3] = ["provision_state", "instance_uuid", "maintenance"];

type Overrides = HashMap<NodeId, [Value; FIELDS.len()]>;

/// Keeps the shown records up to date.
#[derive(Default)]
pub struct ShownState {
    view: StateView,
    /// The conductor's records, and the sink that tells the APIs about changes.
    conductor: OnceLock<(StateView, Arc<dyn ChangeSink>)>,
    /// Its lock also orders the writes to `view`.
    overrides: Mutex<Overrides>,
}

fn with_overrides(mut record: Stored, overrides: &Overrides) -> Stored {
    if let Stored::Node(node) = &mut record
        && let Some([state, instance, maintenance]) = overrides.get(&node.id)
    {
        let node = Arc::make_mut(node);
        // The report has the cause of a failed inspection. It says nothing about the machine's use.
        if node.provision_state == ProvisionState::InspectFailed {
            (node.last_error, node.last_error_info) = (None, None);
        }
        let state = state.as_str().and_then(ProvisionState::parse);
        node.provision_state = state.unwrap_or(ProvisionState::Manageable);
        (node.target_provision_state, node.provision_updated_at) = (None, None);
        node.instance_uuid = instance.as_str().and_then(|uuid| uuid.parse().ok());
        if *maintenance == true {
            (node.maintenance, node.maintenance_reason) = (true, Some("set in Ironic".into()));
        }
    }
    record
}

impl ShownState {
    /// Returns the records to show in place of `source`. `watchers` learns of Ironic's changes.
    pub fn follow(&self, source: StateView, watchers: Arc<dyn ChangeSink>) -> StateView {
        self.conductor.get_or_init(|| (source, watchers));
        self.reset(LogIndex(0));
        self.view.clone()
    }

    fn overrides(&self) -> MutexGuard<'_, Overrides> {
        self.overrides
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Shows an enrolled node with the `fields` that Ironic has; null without Ironic.
    pub(super) fn set(&self, node: NodeId, fields: &Value) {
        let new = FIELDS.map(|key| fields[key].clone());
        let old = self.overrides().insert(node, new.clone());
        if let Some((_, watchers)) = self.conductor.get().filter(|_| old != Some(new)) {
            self.applied(LogIndex(0), &[Change::Node(node)]);
            watchers.applied(LogIndex(0), &[Change::Node(node)]);
        }
    }
}

impl ChangeSink for ShownState {
    fn applied(&self, index: LogIndex, changes: &[Change]) {
        let Some((source, _)) = self.conductor.get() else {
            return;
        };
        let overrides = self.overrides();
        let records: Option<Vec<_>> = changes
            .iter()
            .map(|key| source.read().stored(*key))
            .collect();
        // An observer rarely deletes a record.
        let Some(records) = records else {
            drop(overrides);
            return self.reset(index);
        };
        let mut view = self.view.write();
        for record in records {
            view.load(with_overrides(record, &overrides));
        }
    }

    fn reset(&self, _: LogIndex) {
        let Some((source, _)) = self.conductor.get() else {
            return;
        };
        let overrides = self.overrides();
        let mut state = source.copy();
        for node in overrides.keys() {
            if let Some(record) = state.stored(Change::Node(*node)) {
                state.load(with_overrides(record, &overrides));
            }
        }
        *self.view.write() = state;
    }
}
