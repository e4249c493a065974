//! Reads which consoles a BMC offers. Sources: DSP2046 ComputerSystem, Manager and
//! ManagerNetworkProtocol.

use super::conversation::Conversation;
use super::decode::members;
use super::stream::Endpoint;
use super::system::oem_vendor;
use super::{CallScope, RedfishClient};
use crate::vendor::Vendor;
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::BmcError;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

/// Time limit for finding the consoles, which takes a login and five reads. Power commands to the
/// same BMC have to wait meanwhile.
const BUDGET: Duration = Duration::from_secs(30);

/// The consoles that a BMC offers for one Redfish system. JSON values that the BMC does not report
/// are null.
#[cfg_attr(
    not(feature = "ssh"),
    expect(dead_code, reason = "most fields are for SSH")
)]
pub(crate) struct ConsoleOffer {
    pub(crate) vendor: &'static Vendor,
    /// `SerialConsole.SSH` of the system.
    pub(crate) serial: Value,
    /// `SSH` in the manager's network protocols: the shell of the BMC itself.
    pub(crate) shell: Value,
    /// The system or its manager has a `GraphicalConsole` that is enabled.
    pub(crate) has_viewer: bool,
    /// The BMC manages more than one system.
    pub(crate) is_shared: bool,
}

/// The name or address of a BMC.
pub(crate) fn host(target: &RedfishTarget) -> &str {
    Endpoint::of(target).host
}

impl RedfishClient {
    pub(crate) async fn consoles(
        &self,
        target: &Arc<RedfishTarget>,
    ) -> Result<ConsoleOffer, BmcError> {
        let scope = CallScope::new(target, "find the console", BUDGET);
        scope
            .within(|| async {
                let mut held = self.hold(target).await;
                let offer = Box::pin(scope.conversation(&self.shared, &mut held).consoles()).await;
                self.release(held);
                offer
            })
            .await
    }
}

impl Conversation<'_> {
    async fn consoles(&mut self) -> Result<ConsoleOffer, BmcError> {
        let system = self.read_system().await?;
        let manager = match self.managers(&system).await?.first() {
            Some(path) => self.required(path).await?,
            None => Value::Null,
        };
        let protocols = self.linked(&manager, "/NetworkProtocol").await?;
        let root = self.required(&self.root_path()?).await?;
        let systems = self.linked(&root, "/Systems").await?;
        Ok(ConsoleOffer {
            is_shared: systems.is_some_and(|all| members(&all).len() > 1),
            // A build of OpenBMC with other ids has its name only in the manager.
            vendor: oem_vendor(&manager)
                .filter(|_| self.link.vendor.is_generic())
                .unwrap_or(self.link.vendor),
            has_viewer: [&system, &manager]
                .iter()
                .any(|one| one["GraphicalConsole"]["ServiceEnabled"] == true),
            serial: system["SerialConsole"]["SSH"].clone(),
            shell: protocols.unwrap_or_default()["SSH"].clone(),
        })
    }
}
