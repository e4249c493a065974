//! `/v1/nodes/{node}/vmedia`. The `fake` management interface accepts requests and does nothing, as
//! in Ironic. The BMC gets the image's URL unchanged, so the BMC itself must be able to reach that
//! URL.

use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use baton_model::authority::authors::record_medium_author;
use baton_model::hardware::ManagementInterface;
use baton_model::machine::{self, BmcCommand, CallResponse};
use baton_model::mask::MASK;
use baton_model::node::boot::unsupported;
use baton_model::node::record::NodeRecord;
use baton_model::url::Url;
use serde_json::Value;

/// The device types of the API, each with its kind in [`BmcCommand::EjectMedia`].
const MEDIA: [(&str, &str); 3] = [("cdrom", "cd"), ("disk", "usb"), ("floppy", "floppy")];

fn kind_of(device: &str) -> Result<&'static str, ApiError> {
    let found = MEDIA.iter().find(|(name, _)| *name == device);
    found.map(|(_, kind)| *kind).ok_or_else(|| {
        let names = MEDIA.map(|(name, _)| name);
        ApiError::bad(format!("'{device}' is not one of {names:?}"))
    })
}

/// Refuses a lessee's request to insert a medium unless the node is deployed. Only an undeployment
/// ejects all media, so a medium inserted at another time would stay in the machine for the next
/// project.
fn check_insert(call: &Call, node: &NodeRecord) -> Result<(), ApiError> {
    let project = call.access.project()?;
    if project.is_none() || project == node.owner.as_deref() || node.provision_state.is_deployed() {
        return Ok(());
    }
    Err(ApiError::conflict(format!(
        "A lessee can attach virtual media to node {} only while it is deployed, not in state \"{}\".",
        node.id, node.provision_state
    )))
}

/// Inserts a medium and records its author. A project is recorded first, because a request that
/// fails may still have inserted the medium. For the same reason, an operator is recorded last.
async fn send_insert(
    cluster: &Cluster,
    call: &Call,
    node: &NodeRecord,
    command: BmcCommand,
) -> Result<(), ApiError> {
    let project = call.access.project()?;
    let note = |node: &NodeRecord| Ok(Vec::from_iter(record_medium_author(node, project)));
    if project.is_some() {
        cluster.edit(call, note).await?;
    }
    cluster.send(call, node, command).await?;
    if project.is_none() {
        cluster.edit(call, note).await?;
    }
    Ok(())
}

/// Sends the command to insert or eject virtual media.
async fn change(cluster: &Cluster, call: &Call, command: BmcCommand) -> Result<Reply, ApiError> {
    let node = cluster.node(call).await?;
    let is_insert = matches!(command, BmcCommand::InsertMedia(_));
    if is_insert {
        check_insert(call, &node)?;
    }
    match node.interfaces.management {
        ManagementInterface::Fake => {}
        ManagementInterface::Redfish if is_insert => {
            send_insert(cluster, call, &node, command).await?
        }
        ManagementInterface::Redfish => drop(cluster.send(call, &node, command).await?),
        _ => return Err(unsupported(&node, "virtual media").into()),
    }
    Ok(Reply::done(None))
}

/// `GET …/vmedia`.
pub(crate) async fn list(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?;
    if node.interfaces.management != ManagementInterface::Redfish {
        return Err(unsupported(&node, "get_virtual_media").into());
    }
    let read = machine::Call::ReadMedia;
    let CallResponse::Media(drives) = cluster.query_bmc(&call, &node, read).await? else {
        return Err(ApiError::unexpected_reply());
    };
    let id = node.id.to_string();
    let drives = drives.iter().map(|drive| {
        let mut drive = drive.to_map();
        if let Some(Value::String(image)) = drive.get_mut("image") {
            // If baton serves the medium, its URL is masked, because the ISO image contains the
            // deploy agent's token, or can contain secrets of the instance.
            let parts = image.split_once(&format!("/{id}/"));
            let served = parts.and_then(|(conductor, file)| {
                let mut names = ["/boot.iso", "/live.iso"].into_iter();
                let name = names.find(|name| file.contains(name))?;
                Some(format!("{conductor}/{id}/{MASK}{name}"))
            });
            let url = served.unwrap_or_else(|| image.clone());
            *image = Url::split(&url).to_string();
        }
        Value::Object(drive)
    });
    Ok(Reply::of(&drives.collect::<Value>()))
}

/// `POST …/vmedia`.
pub(crate) async fn insert(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let arguments = call.arguments(&["device_type", "image_url", "image_download_source"])?;
    let device = arguments.text("device_type")?;
    kind_of(device)?;
    let image = arguments.text("image_url")?;
    if Url::split(image).scheme().is_none() {
        return Err(ApiError::bad("image_url is not a URL"));
    }
    if device != "cdrom" {
        let text = format!("baton can insert a 'cdrom', not a '{device}'");
        return Err(ApiError::bad(text));
    }
    let command = BmcCommand::InsertMedia(image.into());
    change(&cluster, &call, command).await
}

/// `DELETE …/vmedia`; the devices are in the query or in a body. Without any, all are ejected.
pub(crate) async fn eject(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let arguments = call.arguments(&["device_types"])?;
    let devices = match arguments.get("device_types") {
        None => Vec::new(),
        Some(Value::String(list)) => list.split(',').collect(),
        Some(Value::Array(list)) => list
            .iter()
            .map(|item| item.as_str().unwrap_or_default())
            .collect(),
        Some(_) => return Err(ApiError::bad("device_types must be a list")),
    };
    let mut kinds = devices
        .into_iter()
        .map(kind_of)
        .collect::<Result<Vec<_>, _>>()?;
    kinds.sort_unstable();
    kinds.dedup();
    let command = BmcCommand::EjectMedia((!kinds.is_empty()).then(|| kinds.join(",").into()));
    change(&cluster, &call, command).await
}
