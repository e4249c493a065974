//! The boot medium of a live instance that conductors serve. The BMC keeps the URL that one
//! conductor has given it, as a virtual CD or for UEFI HTTP boot. This module decides from a read
//! of the BMC whether a start needs another URL, and `runner/medium.rs` replaces it.

use super::NodeView;
use super::files::{self, LIVE_ISO};
use baton_model::command::NodeChange;
use baton_model::hardware::PowerDriver;
use baton_model::json::Json;
use baton_model::machine::{BmcCommand, BootDevice, BootOrder, Call, CallResponse, Flow};
use baton_model::node::boot;
use baton_model::node::live::{Served, is_same_server};
use baton_model::node::ramdisk::{BootMethod, Ramdisk};
use baton_model::node::record::NodeRecord;
use serde_json::{Map, Value};

/// A medium that does not come from this conductor.
#[derive(Clone, Debug)]
pub(super) struct Replacement {
    /// The base URL that the BMC has; `None` if a replacement has left the drive empty.
    pub(super) former: Option<Box<str>>,
    /// The command that gives the BMC the URL of this conductor, or why there is no such URL.
    pub(super) command: Result<BmcCommand, String>,
}

/// Returns the call that reads the URL, if a start by the node's work boots a served medium.
pub(super) fn read_call(node: &NodeRecord) -> Option<Call> {
    let call = match BootMethod::of(node)? {
        BootMethod::Media => Call::ReadMedia,
        BootMethod::Http => Call::ReadHttpBoot,
        BootMethod::Network => return None,
    };
    let keeps_instance = !node.has_provision_lock()
        || matches!(
            Flow::of(node.provision_state),
            Some(Flow::Deploy | Flow::Service)
        );
    let boots_medium = keeps_instance
        && PowerDriver::of(node) == PowerDriver::Redfish
        && Served::of(node).is_some()
        && Ramdisk::of(node).is_none();
    boots_medium.then_some(call)
}

/// Interprets the response to [`read_call`]. Returns `None` if the BMC has the URL of this
/// conductor, or if a user has ejected the medium or chosen another one.
pub(super) fn replacement(view: NodeView<'_>, response: &CallResponse) -> Option<Replacement> {
    let node = view.node;
    let served = Served::of(node)?;
    let path = format!("/{}/{}/{LIVE_ISO}", node.id, served.token);
    let own = files::instance_medium(view);
    let foreign_base = |url: &str| {
        let is_own = own.as_ref().is_ok_and(|own| is_same_server(own, url));
        url.strip_suffix(&path)
            .filter(|_| !is_own)
            .map(Box::<str>::from)
    };
    match response {
        CallResponse::Media(drives) => {
            let cds: Vec<_> = drives.iter().map(Json::to_map).filter(holds_cd).collect();
            let former = cds
                .iter()
                .find_map(|cd| foreign_base(cd.get("image")?.as_str()?));
            let is_needed = former.is_some() || cds.is_empty() && served.is_being_replaced;
            let command = own.map(|url| BmcCommand::InsertMedia(url.into()));
            is_needed.then_some(Replacement { former, command })
        }
        CallResponse::HttpBoot((state, url)) => {
            let device = BootDevice::UefiHttp;
            let is_selected = state.device == Some(device);
            if !is_selected && boot::remembered(node) != Some(device) {
                return None;
            }
            let former = Some(foreign_base(url.as_deref()?)?);
            let order = BootOrder {
                device,
                persistent: is_selected && state.persistent == Some(true),
                mode: boot::wanted_mode(node),
            };
            let command = own.map(|url| BmcCommand::SetHttpBoot(Box::new((order, url.into()))));
            Some(Replacement { former, command })
        }
        _ => None,
    }
}

/// Whether a drive of `CallResponse::Media` has a medium that can be a CD.
fn holds_cd(drive: &Map<String, Value>) -> bool {
    let types = drive.get("media_types").and_then(Value::as_array);
    let takes_cds = types.is_none_or(|types| {
        types.is_empty() || types.iter().any(|name| name == "CD" || name == "DVD")
    });
    takes_cds && drive.get("inserted") == Some(&Value::Bool(true))
}

/// Returns the change that sets [`Served::is_being_replaced`], unless it has that value.
pub(super) fn record_replacing(node: &NodeRecord, is_replacing: bool) -> Option<NodeChange> {
    let mut served = Served::of(node).filter(|served| served.is_being_replaced != is_replacing)?;
    served.is_being_replaced = is_replacing;
    let mut info = node.driver_internal_info.to_map();
    served.store(&mut info);
    Some(NodeChange::InternalInfo(Json::from_map(&info)))
}
