//! Decides which files conductors serve, and from which URL a BMC fetches an ISO image or firmware.

use super::NodeView;
use baton_model::machine::{CallResponse, ProvisionCall};
use baton_model::node::live::{self, Served, Source};
use baton_model::node::ramdisk::{Ramdisk, boots_iso, external_url, operator_iso_url};
use baton_model::url::is_web_url;
use serde_json::{Map, Value};

/// The file name of the medium of a live instance.
pub(super) const LIVE_ISO: &str = "live.iso";

/// Returns the URL of a file that conductors serve to the node's BMC.
pub(super) fn url_for_bmc(view: NodeView<'_>, token: &str, name: &str) -> Result<String, String> {
    let (node, settings) = (view.node, view.context.settings);
    let url = settings.files_url.as_deref().ok_or(
        "machines and BMCs cannot fetch files from this conductor; set `listen` in [deploy]",
    )?;
    let of_node = external_url(node);
    let external = of_node.as_deref().or(settings.external_url.as_deref());
    let url = external.unwrap_or(url);
    Ok(format!("{url}/{}/{token}/{name}", node.id))
}

/// Returns the configured choice whether conductors serve an ISO image that the BMC could fetch
/// itself; `None` if they cannot.
fn serves_isos(view: NodeView<'_>) -> Option<bool> {
    let settings = view.context.settings;
    settings.files_url.is_some().then_some(settings.serves_isos)
}

/// Returns the URL of an operator's ISO image with the deploy agent, if the BMC gets it unchanged.
fn direct_ramdisk_url(view: NodeView<'_>) -> Option<String> {
    operator_iso_url(view.node).filter(|url| is_web_url(url) && serves_isos(view) != Some(true))
}

/// Whether the files with the deploy agent come from conductors.
pub(super) fn serves_ramdisk(view: NodeView<'_>) -> bool {
    view.context.settings.files_url.is_some() && direct_ramdisk_url(view).is_none()
}

/// Returns the URL of the ISO image for this boot of the deploy agent; `None` if the machine boots
/// from the network.
pub(super) fn ramdisk_medium(
    view: NodeView<'_>,
    ramdisk: &Ramdisk,
) -> Result<Option<String>, String> {
    if let Some(url) = direct_ramdisk_url(view) {
        return Ok(Some(url));
    }
    let url = url_for_bmc(view, ramdisk.files_token(), "boot.iso")?;
    Ok(boots_iso(view.node).then_some(url))
}

/// Returns the call that fetches or checks the files of a new live instance; `None` for an image
/// that the BMC fetches itself, unless `checks_all` is set.
pub(super) fn prepare_live(view: NodeView<'_>, checks_all: bool) -> Option<ProvisionCall> {
    let is_served = live::is_to_be_served(view.node, serves_isos(view));
    // Without `deploy.listen`, a conductor fetches no files, so it cannot check any.
    let checks = checks_all && view.context.settings.files_url.is_some();
    (is_served || checks || live::must_be_served(view.node))
        .then_some(ProvisionCall::PrepareLive { is_served })
}

/// Stores in `info`, a `driver_internal_info`, whether conductors serve the files of a new live
/// instance. Those of the former instance are no longer served. `response` is that to
/// [`prepare_live`].
pub(super) fn record_live(
    view: NodeView<'_>,
    response: Option<CallResponse>,
    info: &mut Map<String, Value>,
) {
    let is_served = live::is_to_be_served(view.node, serves_isos(view));
    let source = match response {
        Some(CallResponse::LiveSource(source)) => Some(*source),
        _ => Source::of(view.node),
    };
    match source.filter(|_| is_served) {
        Some(source) => Served::begin(info, source, &view.context.randomness),
        None => Served::forget(info),
    }
}

/// Returns the URL of the ISO image from which a live instance runs.
pub(super) fn instance_medium(view: NodeView<'_>) -> Result<String, String> {
    if let Some(served) = Served::of(view.node) {
        return url_for_bmc(view, &served.token, LIVE_ISO);
    }
    let source = Source::of(view.node);
    let url = source.as_ref().and_then(Source::direct_url);
    let missing = "the instance has no boot_iso that its BMC can fetch";
    Ok(url.ok_or(missing)?.to_owned())
}
