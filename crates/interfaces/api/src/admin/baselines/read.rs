//! `POST /admin/v1/nodes/{node}/firmware/read`: rereads BIOS settings and firmware versions, to
//! detect changes made directly on the machine.

use crate::admin::error::AdminError;
use crate::admin::typed::Accepted;
use crate::admin::{Admin, AdminState};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use baton_model::hardware::{BiosInterface, FirmwareInterface};
use baton_model::machine::{Call, CallResponse, Findings};
use baton_model::node::bios::PENDING;
use baton_model::node::record::NodeRecord;
use baton_model::object::{Kind, Object};
use baton_model::port::node::{NodeRequest, NodeResponse};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long the handler waits for the values to be recorded. Recording takes milliseconds, but a
/// power state read or a Raft election can delay it.
const LIMIT: Duration = Duration::from_secs(10);

fn is_recorded(admin: &Admin, node: &NodeRecord, found: &Findings) -> bool {
    let has_bios = node.interfaces.bios == BiosInterface::Redfish;
    let has_firmware = node.interfaces.firmware == FirmwareInterface::Redfish;
    let tables = [
        (Kind::Bios, has_bios, &found.bios, "value"),
        (
            Kind::Firmware,
            has_firmware,
            &found.firmware,
            "current_version",
        ),
    ];
    tables.into_iter().all(|(kind, is_stored, found, field)| {
        let Some(found) = found.as_ref().filter(|_| is_stored) else {
            return true;
        };
        let kept = recorded(admin, node, kind)
            .and_then(|kept| Some(kept.load_body().ok()?.to_map()))
            .unwrap_or_default();
        found.to_map().iter().all(|(name, row)| {
            kept.get(name)
                .is_some_and(|kept| kept[field] == row[field] && kept[PENDING] == row[PENDING])
        })
    })
}

/// Handles `POST /admin/v1/nodes/{node}/firmware/read`.
pub(in crate::admin) async fn now(
    State(admin): AdminState,
    Path(ident): Path<String>,
) -> Result<Accepted, AdminError> {
    let node = admin.node(&ident)?;
    record(&admin, &node).await?;
    Ok(Accepted)
}

/// Reads the values from the BMC. Returns after they are in this conductor's records, so that the
/// next comparison sees them.
pub(in crate::admin) async fn record(admin: &Admin, node: &NodeRecord) -> Result<(), AdminError> {
    // Refuse while an operation holds the node's lock. The values would be recorded only after that
    // operation, which could meanwhile have changed them on the machine.
    if node.is_locked() {
        let ident = node.label();
        let text = format!("Node {ident} is locked; try again when its operation has finished.");
        return Err(AdminError::conflict(text));
    }
    let request = NodeRequest::Ask(Call::ReadFirmware);
    if let NodeResponse::Machine(response) = admin.request(node.id, request).await?
        && let CallResponse::Firmware(found) = *response
    {
        let had_settings = recorded(admin, node, Kind::Bios).is_some();
        if had_settings && found.bios.is_none() && node.interfaces.bios == BiosInterface::Redfish {
            let text = "The BMC shows no BIOS settings now, so the recorded ones may be stale.";
            return Err(AdminError::new(StatusCode::BAD_GATEWAY, text));
        }
        let check = || is_recorded(admin, node, &found).then_some(());
        if timeout(LIMIT, admin.ports.changes.until(node.id, check))
            .await
            .is_ok()
        {
            return Ok(());
        }
    }
    let text = "The response of the BMC is not recorded yet; try again.";
    Err(AdminError::new(StatusCode::SERVICE_UNAVAILABLE, text))
}

fn recorded(admin: &Admin, node: &NodeRecord, kind: Kind) -> Option<Arc<Object>> {
    let state = admin.ports.state.read();
    state.objects().get(kind, node.id.0).cloned()
}
