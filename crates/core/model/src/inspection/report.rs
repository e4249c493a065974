//! The *report*: the stored data of a running inspection. It is one record of [`Kind::Report`],
//! which the API never shows.
//!
//! The deploy agent (IPA) sends the data of its inspection collectors only once, to any conductor,
//! and the data cannot be requested again. So the data is stored in the replicated state. The
//! report is deleted when the machine is booted again or the inspection ends.

use crate::json::Json;
use crate::level::Feature;
use crate::machine::WebCall;
use crate::node::edit::NodeEdit;
use crate::node::provision::ProvisionState;
use crate::node::ramdisk::Ramdisk;
use crate::node::record::NodeRecord;
use crate::object::{BODY_BYTES_MAX, Kind, Object, Objects};
use crate::state::ClusterState;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::sync::Arc;

/// The body of a `Kind::Report` object.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The data that the agent sent besides its inventory and logs.
    pub collected: Json,
    /// Whether a second, different report arrived for the same boot. One of the two then did not
    /// come from the real agent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_conflict: bool,
    /// The HTTP requests of `api-call` actions in inspection rules. They are sent after the results
    /// of the inspection are stored.
    pub calls: Vec<WebCall>,
    /// The edits of the node by inspection rules. They are applied after the requests in `calls`
    /// are sent.
    pub decided: Vec<NodeEdit>,
}

impl Report {
    /// Returns the report among `objects`, or an empty one.
    pub fn among(objects: &[Arc<Object>]) -> Self {
        let found = objects.iter().find(|object| object.kind == Kind::Report);
        found
            .and_then(|found| serde_json::from_str(found.json().text()).ok())
            .unwrap_or_default()
    }

    /// Returns the report in the form in which it is stored.
    pub fn body(&self) -> Json {
        let value = serde_json::to_value(self).unwrap_or_default();
        value.as_object().map_or(Json::EMPTY, Json::from_map)
    }
}

/// Returns the collector data to store. If `collected` is too large, or is `None` because it was
/// unreadable, returns an error in the agent's format instead.
#[must_use]
pub fn storable_data(collected: Option<Map<String, Value>>) -> Json {
    let all = collected.as_ref().map(Json::from_map);
    all.filter(|all| all.len() <= BODY_BYTES_MAX)
        .unwrap_or_else(|| {
            let error = format!(
                "the data of the collectors cannot be read or have more than {BODY_BYTES_MAX} bytes; name fewer in \
                 ipa-inspection-collectors"
            );
            Json::from_map(&Map::from_iter([("error".to_owned(), error.into())]))
        })
}

/// Whether the node is being inspected.
#[must_use]
pub const fn is_inspecting(node: &NodeRecord) -> bool {
    matches!(
        node.provision_state,
        ProvisionState::Inspecting | ProvisionState::InspectWait
    )
}

/// Returns the body of a node's report after receiving `collected`; `None` if nothing changes.
///
/// The agent sends this data before it has a token, so the sender is not authenticated. If a second
/// report differs from the first, neither is known to be genuine, and the report is marked with
/// `has_conflict`. Further reports are ignored.
#[must_use]
pub fn merge_report(state: &ClusterState, node: &NodeRecord, collected: &Json) -> Option<Json> {
    Ramdisk::of(node).filter(|ramdisk| is_inspecting(node) && ramdisk.url.is_none())?;
    let report = match state.objects().get(Kind::Report, node.id.0) {
        None => Report {
            collected: collected.clone(),
            ..Report::default()
        },
        Some(first) => {
            let first = Report::among(std::slice::from_ref(first));
            let is_conflict = state.has(Feature::ReportConflicts)
                && first.collected.to_map() != collected.to_map();
            (is_conflict && !first.has_conflict).then_some(Report {
                has_conflict: true,
                ..first
            })?
        }
    };
    Some(report.body())
}

/// Whether this change of a node makes its report outdated.
pub(crate) fn is_outdated(old: &NodeRecord, new: &NodeRecord) -> bool {
    let boot = |node| Ramdisk::of(node).map(|ramdisk| ramdisk.files_token().to_owned());
    !is_inspecting(new) || (boot(new).is_some() && boot(new) != boot(old))
}

/// Returns all records that the inspection of this node reads: inspection rules, ports, the
/// previous inventory and the report.
#[must_use]
pub fn inputs(objects: &Objects, node: &NodeRecord) -> Vec<Arc<Object>> {
    let own = [Kind::Port, Kind::Inventory, Kind::Report].into_iter();
    let own = own.flat_map(|kind| objects.of_node(node.id, kind, None));
    let rules = objects.after(Kind::InspectionRule, None);
    rules.chain(own).map(Arc::clone).collect()
}
