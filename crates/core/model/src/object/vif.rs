//! The virtual interfaces (VIFs) of an instance. As in Ironic, the id of a VIF is stored in the
//! `internal_info` of the port or port group that it uses (`drivers/modules/network/common.py`).

use super::{Kind, Object};
use crate::ids::NodeId;
use crate::json::Json;
use crate::state::ClusterState;
use serde_json::{Value, json};
use std::sync::Arc;

/// The key of the VIF's id in `internal_info`.
const VIF: &str = "tenant_vif_port_id";

/// The VIF that uses a port or port group.
#[must_use]
pub fn vif_of(port: &Object) -> Option<String> {
    // Searching the raw JSON text for the key is much faster than parsing the body.
    if !port.json().text().contains(VIF) {
        return None;
    }
    let body = port.fields();
    Some(body.get("internal_info")?.get(VIF)?.as_str()?.to_owned())
}

/// Returns a copy of the port or port group with this VIF attached, or with its VIF removed for
/// `None`.
#[must_use]
pub fn with_vif(port: &Object, vif: Option<&str>) -> Object {
    let mut body = port.fields();
    let info = body.entry("internal_info").or_insert_with(|| json!({}));
    if let Value::Object(info) = info {
        match vif {
            Some(vif) => info.insert(VIF.to_owned(), vif.into()),
            None => info.remove(VIF),
        };
    }
    Object {
        body: Json::from_map(&body).into(),
        ..port.clone()
    }
}

/// Returns the objects that a VIF of this node can attach to: its ports, then its port groups.
pub fn ports_and_groups(state: &ClusterState, node: NodeId) -> impl Iterator<Item = &Arc<Object>> {
    let objects = state.objects();
    let ports = objects.of_node(node, Kind::Port, None);
    ports.chain(objects.of_node(node, Kind::Portgroup, None))
}
