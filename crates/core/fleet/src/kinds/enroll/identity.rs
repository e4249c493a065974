//! Stores the UUID of a node's machine. With it, baton notices when the address of the BMC leads to
//! another machine, and sends that machine no command.

use super::fields::{add, pointer};
use crate::backend::Request;
use baton_model::hardware::bmc_target;
use baton_model::machine::SystemUuid;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use serde_json::json;

/// Returns the request that stores `found`, if the node lacks it. It replaces another UUID only if
/// the row has announced new hardware, and no other node is that machine.
pub(super) fn request(
    state: &ClusterState,
    node: &NodeRecord,
    found: SystemUuid,
    has_new_hardware: bool,
) -> Result<Option<Request>, String> {
    let target = bmc_target(node).map_err(|error| error.to_string())?;
    let key = target.system_uuid_key();
    if node.system_uuid().is_some_and(|own| own != found)
        && let Some(other) = state.node_by_system_uuid(found)
    {
        let name = other.label();
        return Err(format!(
            "the address of its BMC leads to the machine of {name}"
        ));
    }
    match target.system_uuid() {
        Some(stored) if stored == found => return Ok(None),
        Some(_) if !has_new_hardware => {
            return Err(format!(
                "the address of its BMC leads to another machine; after a change of the mainboard, \
                 give the row the new MAC address, or remove `{key}` from driver_info"
            ));
        }
        _ => {}
    }
    let patch = json!([add(&pointer("/driver_info", key), &json!(found))]);
    Ok(Some(Request::Patch(patch)))
}
