//! `/admin/v1/import`: the parts of `baton import` that Ironic's API does not have.

use super::AdminState;
use super::error::AdminError;
use super::fleet::selected_in;
use super::typed::{JsonBody, JsonReply, JsonResult};
use crate::cluster::scan::blocking;
use crate::http::error::ApiError;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use baton_admin_types as wire;
use baton_model::command::{Command, ImportNode, Reply};
use baton_model::ids::{NodeId, WallMs};
use baton_model::json::Json;
use baton_model::level::Feature;
use baton_model::mask::{Audience, mask};
use baton_model::node::imported::INTERNAL_KEYS;
use baton_model::node::inspected::FINDINGS_BYTES_MAX;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::{Imported, NodeRecord};
use baton_model::state::{ClusterState, Stored};
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

pub(super) const PATH: &str = "/admin/v1/import";

/// The filters that a [`wire::ImportCandidate`] has the values for.
const FILTERS: [&str; 5] = ["class", "driver", "group", "rack", "state"];

/// Hashes the values that the API masks. The id gives nodes with one password different digests.
fn secrets_digest(node: NodeId, mut driver_info: Map<String, Value>) -> [u8; 32] {
    let mut shown = Value::Object(driver_info.clone());
    mask(&mut shown, Audience::Reader);
    driver_info.retain(|key, value| shown[key] != *value);
    Sha256::digest(format!("{node} {}", Value::Object(driver_info))).into()
}

/// `GET /admin/v1/import/nodes/{node}`
pub(super) async fn show(
    State(admin): AdminState,
    Path(ident): Path<String>,
) -> JsonResult<wire::ImportState> {
    admin.ports.proposer.barrier().await?;
    let node = admin.node(&ident)?;
    let present = secrets_digest(node.id, node.driver_info.to_map());
    let passwords_changed = node
        .imported
        .as_ref()
        .map(|imported| imported.secrets != present);
    Ok(JsonReply::of(&wire::ImportState { passwords_changed }))
}

/// `PUT /admin/v1/import/nodes/{node}`
pub(super) async fn complete(
    State(admin): AdminState,
    Path(ident): Path<String>,
    Query(query): Query<wire::ImportQuery>,
    body: JsonBody<wire::ImportRequest>,
) -> JsonResult<wire::ImportState> {
    let mut request = body.parse("the fields that `baton import` sends")?;
    let node = admin.node(&ident)?.id;
    request
        .driver_internal_info
        .retain(|key, _| INTERNAL_KEYS.contains(&key.as_str()));
    let import = ImportNode {
        node,
        imported: Imported {
            is_verified: request.verified,
            secrets: secrets_digest(node, request.driver_info),
        },
        internal_info: request.driver_internal_info.into(),
        raid_config: request.raid_config.into(),
        inventory: request.inventory.into(),
        is_cleaned: query.available && admin.ports.state.read().has(Feature::CompleteHolders),
    };
    if import.inventory.len() > FINDINGS_BYTES_MAX {
        let text = format!("An inventory can have at most {FINDINGS_BYTES_MAX} bytes.");
        return Err(AdminError::new(StatusCode::PAYLOAD_TOO_LARGE, text));
    }
    match admin
        .ports
        .proposer
        .propose(Command::NodeImport(Box::new(import)))
        .await?
    {
        Reply::Done { .. } => show(State(admin), Path(ident)).await,
        Reply::Refused(refusal) => Err(ApiError::refused(node, refusal).into()),
    }
}

fn record_of(serial: u64, node: wire::ImportCandidate) -> NodeRecord {
    let mut record = NodeRecord::new(NodeId(node.uuid), node.driver, WallMs(0));
    (record.serial, record.name, record.resource_class) = (serial, node.name, node.resource_class);
    record.conductor_group = node.conductor_group.unwrap_or_default();
    record.provision_state =
        ProvisionState::parse(&node.provision_state).unwrap_or(ProvisionState::Error);
    // Only the host counts, and this key takes it both alone and in a URL.
    record.interfaces.power = "redfish".into();
    record.driver_info = Json::from(Map::from_iter([(
        "redfish_address".to_owned(),
        node.bmc.into(),
    )]));
    record
}

/// `POST /admin/v1/import/select`
pub(super) async fn select(
    State(admin): AdminState,
    body: JsonBody<wire::ImportSelectRequest>,
) -> JsonResult<wire::ImportSelection> {
    let wire::ImportSelectRequest { select, nodes } =
        body.parse(r#"{"select": "r1-*", "nodes": [...]}"#)?;
    let mut filters = select
        .split_whitespace()
        .filter_map(|term| term.split_once(['!', '=', '<', '>']));
    if let Some((key, _)) = filters.find(|(key, _)| !FILTERS.contains(key)) {
        let text = format!(
            "`{key:.40}` cannot select nodes of Ironic; these can: {}",
            FILTERS.join(", ")
        );
        return Err(AdminError::of_select(text));
    }
    let mut state = ClusterState::default();
    let records = (1..)
        .zip(nodes)
        .map(|(serial, node)| record_of(serial, node));
    blocking(|| records.for_each(|record| state.load(Stored::Node(record.into()))));
    let nodes = selected_in(
        &admin,
        &crate::http::identity::Identity::Anonymous,
        &state,
        &select,
        baton_admin_types::Impact::Changes,
        false,
    )?
    .0
    .iter()
    .map(|node| node.id.0)
    .collect();
    Ok(JsonReply::of(&wire::ImportSelection { nodes }))
}
