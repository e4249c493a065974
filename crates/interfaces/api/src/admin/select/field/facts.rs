//! The columns of `baton nodes` that are no field of the Bare Metal API, as filters.

use crate::admin::details;
use baton_admin_types::Details;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use serde_json::{Value, json};

/// A named column.
pub(in crate::admin::select) struct Fact {
    name: &'static str,
    /// Whether its value comes from an inspection. Without one, the value is unknown.
    is_inspected: bool,
    value: fn(&NodeRecord, Details) -> Value,
}

const fn fact(
    name: &'static str,
    is_inspected: bool,
    value: fn(&NodeRecord, Details) -> Value,
) -> Fact {
    Fact {
        name,
        is_inspected,
        value,
    }
}

static ALL: [Fact; 10] = [
    fact("address", false, |node, details| address(node, &details)),
    fact("bmc", false, |_, details| json!(details.bmc)),
    fact("mac", false, |_, details| json!(details.mac)),
    fact("macs", false, |_, details| json!(details.macs)),
    fact("resource-class", false, |_, details| {
        json!(details.resource_class)
    }),
    fact("model", true, |_, details| json!(details.model)),
    fact("serial", true, |_, details| json!(details.serial)),
    fact("cpus", true, |_, details| json!(details.cpus)),
    fact("memory-mb", true, |_, details| json!(details.memory_mb)),
    fact("disks", true, |_, details| {
        details.disks.iter().map(ToString::to_string).collect()
    }),
];

fn address(node: &NodeRecord, details: &Details) -> Value {
    let started = node.deployed_system().and_then(|system| system.started);
    json!(
        started
            .map(|started| started.address)
            .or(details.static_ip())
    )
}

impl Fact {
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        ALL.iter().find(|fact| fact.name == name)
    }

    /// Returns the names of all.
    pub(in crate::admin::select) fn names() -> impl Iterator<Item = &'static str> {
        ALL.iter().map(|fact| fact.name)
    }

    /// See [`super::FieldReader::value`].
    pub(super) fn of(&self, state: &ClusterState, node: &NodeRecord) -> Option<Value> {
        let value = (self.value)(
            node,
            details::without_problems(state, node, self.is_inspected),
        );
        let is_missing = value.is_null() || value.as_array().is_some_and(Vec::is_empty);
        (!(self.is_inspected && is_missing)).then_some(value)
    }
}
