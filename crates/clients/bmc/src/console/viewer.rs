//! Builds the URL of the console viewer in the BMC's own web interface. The URL contains no
//! credentials, and nothing from the BMC's responses. The person who opens the URL logs in at the
//! BMC.

use super::logins::Attempts;
use crate::reconnect::keep_connected;
use crate::redfish::RedfishClient;
use crate::redfish::console::host;
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::BmcError;
use baton_model::port::console::Terminal;
use std::sync::Arc;

/// Passes the URL of the viewer to `terminal`. Retries until the BMC has reported whether it has a
/// viewer.
pub(crate) async fn find(
    redfish: &RedfishClient,
    target: &Arc<RedfishTarget>,
    login: Attempts<'_>,
    terminal: &dyn Terminal,
) {
    keep_connected(terminal, || async {
        let offer = login.guard(host(target), redfish.consoles(target)).await?;
        if !offer.has_viewer {
            return Err(BmcError::Unsupported {
                bmc: host(target).into(),
                operation: "graphical console",
                reason: "it names no GraphicalConsole that is enabled".into(),
            });
        }
        terminal.found_viewer(format!("{}/{}", target.origin, offer.vendor.viewer));
        terminal.connected(Ok(()));
        Ok(())
    })
    .await;
}
