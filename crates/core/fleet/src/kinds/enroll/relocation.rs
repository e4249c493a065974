//! Moves an enrolled node to the new address of its BMC. The record changes only after the node's
//! own machine has responded there, so a wrong row costs neither password nor address.

use super::login::{BmcAccess, Detector};
use crate::kind::Failure;
use baton_model::hardware::bmc_target;
use baton_model::json::Json;
use baton_model::machine::{BmcError, Call, CallResponse};
use baton_model::nic;
use baton_model::node::identity::names_lead_to_two_bmcs;
use baton_model::node::record::NodeRecord;
use baton_model::port::machine::Machines;
use baton_model::state::StateView;
use std::time::Duration;

/// For a login and a few reads, on a slow BMC.
const READ_LIMIT: Duration = Duration::from_secs(30);

/// For the former address, at which usually nothing responds any more.
const FORMER_LIMIT: Duration = Duration::from_secs(5);

/// Checks that the node's own machine responds to `login`. This sends the row's password. Returns
/// the result, and whether the BMC has accepted the password, if that is known.
pub(super) async fn check(
    detector: &Detector,
    state: &StateView,
    node: &NodeRecord,
    login: &BmcAccess,
) -> Result<(Result<(), String>, Option<bool>), Failure> {
    let moved = NodeRecord {
        driver_info: Json::from_map(&login.info),
        ..node.clone()
    };
    let (machines, target) = (&*detector.machines, bmc_target(&moved));
    let target = target.map_err(|error| error.to_string())?;
    let read = machines
        .call(&target, &Call::ReadSystemUuid, READ_LIMIT)
        .await;
    let is_accepted = match &read {
        Ok(_) => Some(true),
        Err(error) => matches!(error, BmcError::Refused { .. }).then_some(false),
    };
    let cause = match read {
        Ok(response) if has_uuid_of(node, &response) => doubt(machines, state, node, &moved)
            .await
            .map(str::to_owned),
        Ok(_) => Some("another machine responds at the new one".to_owned()),
        Err(error) => Some(error.to_string()),
    };
    let label = node.label();
    let error = cause.map(|cause| {
        format!("the name belongs to node {label}, which keeps its BMC address: {cause}")
    });
    Ok((error.map_or(Ok(()), Err), is_accepted))
}

fn has_uuid_of(node: &NodeRecord, response: &CallResponse) -> bool {
    matches!(response, CallResponse::SystemUuid(found @ Some(_)) if *found == node.system_uuid())
}

/// Returns why the node's UUID at the address of `moved` can be that of another board.
async fn doubt(
    machines: &dyn Machines,
    state: &StateView,
    node: &NodeRecord,
    moved: &NodeRecord,
) -> Option<&'static str> {
    let (former, target) = (bmc_target(node).ok()?, bmc_target(moved).ok()?);
    let twin = state
        .read()
        .other_with_system_uuid(node.id, node.system_uuid()?)
        .map(|one| one.id);
    if twin.is_some() {
        let is_own =
            |mac: &str| nic::node_of(&state.read(), mac).is_some_and(|one| one.id == node.id);
        let read = machines
            .call(&target, &Call::ReadInventory, READ_LIMIT)
            .await;
        let has_card = matches!(read, Ok(CallResponse::Inventory(found)) if found.ports.iter().any(|port| is_own(&port.mac)));
        return (!has_card).then_some(
            "another node has the same UUID, and the BMC at the new one lists no port of this node; if the address is right, use `baton edit --bmc`",
        );
    }
    let is_other_bmc =
        !node.may_be_machine_of(moved) || names_lead_to_two_bmcs(machines, node, moved).await;
    let read = || machines.call(&former, &Call::ReadSystemUuid, FORMER_LIMIT);
    (is_other_bmc && read().await.is_ok_and(|response| has_uuid_of(node, &response))).then_some(
        "its machine still responds there, so the new one may be another board with the same UUID; if the address is right, use `baton edit --bmc`",
    )
}
