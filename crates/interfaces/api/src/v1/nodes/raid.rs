//! `PUT /v1/nodes/{node}/states/raid`: the target RAID configuration, stored for the next cleaning.

use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use axum::http::StatusCode;
use baton_model::hardware::RaidInterface;
use baton_model::json::Json;
use baton_model::node::boot::unsupported;
use baton_model::node::edit::NodeEdit;
use serde_json::{Map, Value};

/// Serves the request.
pub(crate) async fn set(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    store(&cluster, &call, call.json()?).await?;
    Ok(Reply::done(None))
}

/// Validates and stores the target RAID configuration.
pub(crate) async fn store(cluster: &Cluster, call: &Call, config: Value) -> Result<(), ApiError> {
    let Value::Object(config) = config else {
        return Err(ApiError::bad(
            "The RAID configuration must be a JSON object.",
        ));
    };
    check(&config)?;
    let config = Json::from_map(&config);
    cluster
        .edit(call, |node| {
            if matches!(
                node.interfaces.raid,
                RaidInterface::Unset | RaidInterface::NoRaid
            ) {
                let text = unsupported(node, "raid").text.into_string();
                return Err(ApiError::new(StatusCode::NOT_FOUND, text));
            }
            let changes = node.target_raid_config != config;
            let edit = changes.then(|| NodeEdit::TargetRaidConfig(config.clone()));
            Ok(Vec::from_iter(edit))
        })
        .await?;
    Ok(())
}

/// Checks the required keys of each logical disk (Ironic `drivers/raid_config_schema.json`).
fn check(config: &Map<String, Value>) -> Result<(), ApiError> {
    let bad = |text: &str| ApiError::bad(format!("RAID config validation error: {text}"));
    if config.is_empty() {
        return Ok(());
    }
    let disks = config
        .get("logical_disks")
        .and_then(Value::as_array)
        .ok_or_else(|| bad("'logical_disks' is a required property"))?;
    for disk in disks {
        let size = disk
            .get("size_gb")
            .ok_or_else(|| bad("'size_gb' is a required property"))?;
        if size.as_u64().is_none_or(|size| size == 0) && size.as_str() != Some("MAX") {
            return Err(bad("size_gb is neither a positive number nor 'MAX'"));
        }
        if disk.get("raid_level").and_then(Value::as_str).is_none() {
            return Err(bad("'raid_level' is a required property"));
        }
    }
    Ok(())
}
