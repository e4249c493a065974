//! Completes a node that has come from Ironic.

use super::Entry;
use crate::command::{ImportNode, Refusal, Reply};
use crate::node::provision::ProvisionState;
use crate::node::steps::LESSEE_IS_AUTOMATIC;
use crate::object::Kind;

impl Entry<'_> {
    /// Adds what the node lacks. An earlier version may have imported it long ago, so what baton
    /// has stored since then wins.
    pub(super) fn import(&mut self, import: &ImportNode) -> Result<Reply, Refusal> {
        let mut record = self.record(import.node)?;
        // Running work writes the whole `driver_internal_info`.
        if let Some(intent) = &record.intent {
            let host = self.state.host_of(intent.holder);
            return Err(Refusal::Locked { host });
        }
        let mut info = import.internal_info.to_map();
        if record.provision_state == ProvisionState::Enroll {
            record.raid_config = import.raid_config.clone();
        } else {
            // The boot device may have been set since, which removes its key.
            info.retain(|key, _| key == LESSEE_IS_AUTOMATIC);
        }
        info.extend(record.driver_internal_info.to_map());
        record.driver_internal_info = info.into();
        record.imported = Some(Box::new(import.imported.clone()));
        if import.is_cleaned {
            record.forget_unknown_data();
        }
        let has_inventory = self
            .state
            .objects()
            .get(Kind::Inventory, record.id.0)
            .is_some();
        if !has_inventory && !import.inventory.is_empty() {
            self.put_findings(record.id, Kind::Inventory, &import.inventory);
        }
        Ok(self.put(record))
    }
}
