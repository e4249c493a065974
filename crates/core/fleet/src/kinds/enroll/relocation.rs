//! Moves an enrolled node to the new address of its BMC. The record changes only after the machine
//! at that address has shown the node's UUID, so a wrong row costs neither password nor address.

use super::login::{BmcAccess, Detector};
use baton_model::hardware::bmc_target;
use baton_model::json::Json;
use baton_model::machine::{Call, CallResponse};
use baton_model::node::record::NodeRecord;
use std::time::Duration;

/// For a login and a few reads, on a slow BMC.
const READ_LIMIT: Duration = Duration::from_secs(30);

/// Checks that the node's own machine responds to `login`. This sends the row's password.
pub(super) async fn check(
    detector: &Detector,
    node: &NodeRecord,
    login: &BmcAccess,
) -> Result<(), String> {
    let moved = NodeRecord {
        driver_info: Json::from_map(&login.info),
        ..node.clone()
    };
    let target = bmc_target(&moved).map_err(|error| error.to_string())?;
    let read = detector
        .machines
        .call(&target, &Call::ReadSystemUuid, READ_LIMIT);
    let cause = match read.await {
        Ok(CallResponse::SystemUuid(found @ Some(_))) if found == node.system_uuid() => {
            return Ok(());
        }
        Ok(_) => "another machine responds at the new one".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(format!(
        "the name belongs to node {}, which keeps its BMC address: {cause}",
        node.label()
    ))
}
