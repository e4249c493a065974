//! Boots from the virtual CD drive on BMCs where the standard boot target `Cd` means the physical
//! drive. Such a BMC selects the virtual drive through attributes of its Manager resource. The
//! table `[virtual_cd]` in `crates/clients/bmc/vendors/*.toml` defines which BMCs these are, and
//! names the attributes.

use super::conversation::Conversation;
use super::decode;
use super::resource::links;
use crate::vendor::VirtualCd;
use baton_model::machine::BmcError;
use hyper::{StatusCode, Uri};
use serde_json::{Map, Value, json};

/// Maximum number of a manager's attribute resources that are read. Dell's iDRACs have three.
const SETS_MAX: usize = 4;

/// The attributes that name the first boot device.
pub(super) struct FirstDevice {
    path: Uri,
    attributes: Value,
    names: &'static VirtualCd,
}

impl FirstDevice {
    /// Returns `None` unless the virtual drive is the first boot device. Otherwise returns
    /// `Some(true)` if it is the first device for all boots, and `Some(false)` if only for the next
    /// boot.
    pub(super) fn is_persistent(&self) -> Option<bool> {
        let text = |key: &str| self.attributes.get(key).and_then(Value::as_str);
        let [device, word] = &self.names.device;
        let is_virtual = text(device).is_some_and(|value| value.eq_ignore_ascii_case(word));
        let [once, yes, _] = &self.names.once;
        is_virtual.then(|| text(once) != Some(&**yes))
    }
}

impl Conversation<'_> {
    /// Reads the attributes that select the first boot device. Returns `None` if they are not
    /// needed, because the standard target `Cd` selects the virtual drive on this BMC.
    pub(super) async fn first_device(
        &mut self,
        system: &Value,
    ) -> Result<Option<FirstDevice>, BmcError> {
        let Some(names) = self.link.vendor.virtual_cd.as_ref() else {
            return Ok(None);
        };
        let managers = self.managers(system).await?;
        let Some(path) = managers.first() else {
            return Ok(None);
        };
        let manager = self.resource(path).await?.unwrap_or_default();
        let Some(firmware) = decode::text(&manager, "FirmwareVersion") else {
            return Ok(None);
        };
        let mut standard = names.standard_firmware.iter();
        if standard.any(|beginning| firmware.starts_with(&**beginning)) {
            return Ok(None);
        }
        let mut sets = links(&manager, &names.sets);
        if sets.is_empty() {
            let path = path.path().trim_end_matches('/');
            sets.extend(decode::link(&format!("{path}/{}", names.old_set)));
        }
        for path in sets.into_iter().take(SETS_MAX) {
            let found = self.resource(&path).await?;
            let attributes = found.and_then(|mut set| set.get_mut("Attributes").map(Value::take));
            if let Some(attributes) = attributes
                && attributes.get(&*names.device[0]).is_some()
            {
                return Ok(Some(FirstDevice {
                    path,
                    attributes,
                    names,
                }));
            }
        }
        Ok(None)
    }

    /// Returns to the firmware's own order, if the virtual drive is the first boot device.
    pub(super) async fn clear_virtual_cd(&mut self, first: FirstDevice) -> Result<(), BmcError> {
        if first.is_persistent().is_none() {
            return Ok(());
        }
        let body = json!({"Attributes": {&*first.names.device[0]: first.names.no_device}});
        self.change_unread(&first.path, &body).await
    }

    /// Makes the virtual drive the first boot device. Returns `false` if the BMC shows the
    /// attributes but responds to the change with 404.
    pub(super) async fn boot_virtual_cd(
        &mut self,
        first: FirstDevice,
        persistent: bool,
    ) -> Result<bool, BmcError> {
        let [device, word] = &first.names.device;
        let [once, yes, no] = &first.names.once;
        let once_word = if persistent { no } else { yes };
        let changes = [(device, word), (once, once_word)];
        let changes: Map<String, Value> = changes
            .into_iter()
            .map(|(name, word)| (name.to_string(), Value::from(&**word)))
            .collect();
        let body = json!({ "Attributes": changes });
        let response = self.try_change(&first.path, &body).await?;
        if response.status == StatusCode::NOT_FOUND {
            return Ok(false);
        }
        self.check_change(&response).map(|()| true)
    }
}
