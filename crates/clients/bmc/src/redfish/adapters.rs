//! Reads the firmware versions of network cards (NICs). Sources: DSP2046 NetworkAdapter; Ironic
//! `redfish/firmware.py` for the names of the firmware components.

use super::conversation::Conversation;
use super::decode;
use serde_json::{Value, json};
use tokio::time::Instant;

/// Maximum number of network cards that are read. A server with eight GPUs has ten cards.
const CARDS_MAX: usize = 32;

/// Converts a card into a named firmware component, if the card reports a version.
fn component(card: &Value) -> Option<(String, Value)> {
    let mut controllers = card["Controllers"].as_array()?.iter();
    let version = controllers.find_map(|one| decode::text(one, "FirmwarePackageVersion"))?;
    let text = |key| decode::text(card, key);
    let id = text("SerialNumber").or_else(|| text("Id"))?;
    let component = json!({
        "initial_version": version, "current_version": version,
        "vendor": text("Manufacturer"), "model": text("Model"), "serial_number": text("SerialNumber"),
    });
    Some((format!("nic:{id}"), component))
}

impl Conversation<'_> {
    /// Reads the network cards in the chassis of a Redfish system. Returns an empty list if the
    /// read fails or takes more than half of the call's remaining time. The reason is that on HPE
    /// servers this read fails until the machine has booted. The same call also reads the BIOS, and
    /// must still succeed in that case.
    pub(super) async fn read_adapters(&mut self, system: &Value) -> Vec<(String, Value)> {
        let limit = self.scope.deadline.duration_since(Instant::now()) / 2;
        let read = async {
            let chassis = self.linked(system, "/Links/Chassis/0").await.ok()??;
            self.each_of(&chassis, "/NetworkAdapters", CARDS_MAX, component)
                .await
                .ok()
        };
        let cards = tokio::time::timeout(limit, read).await;
        cards.ok().flatten().unwrap_or_default()
    }
}
