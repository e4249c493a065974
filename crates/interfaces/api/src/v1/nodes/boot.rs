//! What a node boots from, and how: `…/management/boot_device`, `…/states/boot_mode`,
//! `…/states/secure_boot`.

use super::states_location;
use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use baton_model::hardware::ManagementInterface;
use baton_model::machine::{self, BmcCommand, BootDevice, BootMode, BootOrder, CallResponse};
use baton_model::node::boot;
use serde_json::json;

/// `GET …/boot_device`: reads from the BMC without waiting for the node's lock. The `fake`
/// interface returns a constant, and `noop` returns nulls.
pub(crate) async fn device(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let node = cluster.node(&call).await?;
    let (device, persistent) = match node.interfaces.management {
        ManagementInterface::Fake => (Some(BootDevice::Pxe), Some(false)),
        ManagementInterface::Noop => (None, None),
        _ => match cluster
            .query_bmc(&call, &node, machine::Call::ReadBoot)
            .await?
        {
            CallResponse::Boot(state) => (state.device, state.persistent),
            _ => return Err(ApiError::unexpected_reply()),
        },
    };
    Ok(Reply::of(&json!({
        "boot_device": device.map(BootDevice::as_str),
        "persistent": persistent,
    })))
}

/// `GET …/boot_device/supported`.
pub(crate) async fn supported(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let node = cluster.node(&call).await?;
    let devices = boot::devices_of(&node.interfaces.management)
        .ok_or_else(|| boot::unsupported(&node, "get_supported_boot_devices"))?;
    let names: Vec<&str> = devices.iter().map(|device| device.as_str()).collect();
    Ok(Reply::of(&json!({ "supported_boot_devices": names })))
}

/// `PUT …/boot_device`: responds once the BMC has accepted the setting.
pub(crate) async fn set_device(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let arguments = call.arguments(&["boot_device", "persistent"])?;
    let word = arguments.text("boot_device")?;
    let persistent = arguments.flag("persistent")?.unwrap_or(false);
    let node = cluster.node(&call).await?;
    if node.interfaces.management == ManagementInterface::Noop {
        return Ok(Reply::done(None));
    }
    let device = BootDevice::parse(word)
        .ok_or_else(|| ApiError::bad(format!("Invalid boot device {word} specified.")))?;
    if node.interfaces.management == ManagementInterface::Fake {
        boot::check_device(&node, device)?;
        return Ok(Reply::done(None));
    }
    let order = BootOrder {
        device,
        persistent,
        mode: boot::wanted_mode(&node),
    };
    let command = BmcCommand::SetBootDevice(order);
    cluster.send(&call, &node, command).await?;
    Ok(Reply::done(None))
}

/// `PUT …/states/boot_mode`.
pub(crate) async fn set_mode(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let arguments = call.arguments(&["target"])?;
    let target = arguments.text("target")?;
    let mode = BootMode::parse(target).ok_or_else(|| {
        ApiError::bad(format!(
            "Invalid boot mode {target} requested for node. Allowed boot modes are: bios, uefi"
        ))
    })?;
    start(&cluster, &call, BmcCommand::SetBootMode(mode)).await
}

/// `PUT …/states/secure_boot`.
pub(crate) async fn set_secure(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let on = call.arguments(&["target"])?.needed_flag("target")?;
    start(&cluster, &call, BmcCommand::SetSecureBoot(on)).await
}

/// Starts a BMC command that continues after the 202 response.
async fn start(cluster: &Cluster, call: &Call, command: BmcCommand) -> Result<Reply, ApiError> {
    let node = cluster.node(call).await?;
    cluster.send(call, &node, command).await?;
    Ok(Reply::accepted(Some(&states_location(call))))
}
