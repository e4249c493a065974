//! Whether the RAID controllers are ready. While a machine starts, its BMC lists some of the
//! controllers, disks and volumes as if there were no others.

use crate::redfish::conversation::Conversation;
use crate::redfish::decode;
use crate::vendor::{Extensions, Vendor};
use baton_model::machine::BmcError;
use bytes::Bytes;
use hyper::Method;
use serde_json::{Value, json};
use std::time::Duration;

/// The pause for other calls to the BMC. It is short, because only the controllers are not ready.
const PAUSE: Duration = Duration::from_secs(1);

impl Conversation<'_> {
    pub(super) fn not_ready(&self, property: &str, value: &str) -> BmcError {
        BmcError::Busy {
            bmc: self.name(),
            reason: format!("the RAID controllers are not ready: {property} is {value}").into(),
            retry_after: Some(PAUSE),
        }
    }

    /// Checks the standard state of a Storage or StorageController resource.
    pub(super) fn check_has_started(&self, resource: &Value) -> Result<(), BmcError> {
        match resource["Status"]["State"].as_str() {
            Some(state @ ("Starting" | "Updating")) => Err(self.not_ready("State", state)),
            _ => Ok(()),
        }
    }

    /// Checks what the BMC reports for the whole machine.
    pub(super) async fn check_storage_is_ready(&mut self, system: &Value) -> Result<(), BmcError> {
        let status = self.storage_status(system).await?.unwrap_or_default();
        let vendors = Vendor::all().iter().map(Extensions::of);
        for (pointer, values) in vendors.flat_map(|oem| &oem.storage_not_ready) {
            let actual = system.pointer(pointer).or(status.pointer(pointer));
            let actual = actual.and_then(Value::as_str);
            if let Some(value) = values.iter().find(|value| Some(&***value) == actual) {
                return Err(self.not_ready(pointer.rsplit('/').next().unwrap_or_default(), value));
            }
        }
        Ok(())
    }

    /// Returns the response to the vendor's action `storage_status`, if the BMC has this action.
    async fn storage_status(&mut self, system: &Value) -> Result<Option<Value>, BmcError> {
        let Some(action) = &Extensions::of(self.link.vendor).storage_status else {
            return Ok(None);
        };
        let manager = match self.managers(system).await?.first() {
            Some(path) => self.resource(path).await?.unwrap_or_default(),
            None => Value::Null,
        };
        let service = self.linked(&manager, &action.link).await?;
        let target = service.and_then(|service| decode::action_target(&service, &action.action));
        let Some(target) = target else {
            return Ok(None);
        };
        let body = Bytes::from(json!(action.body).to_string());
        let response = self.request(&Method::POST, &target, Some(body)).await?;
        if response.status.is_server_error() {
            return Err(self.busy(&response));
        }
        Ok(decode::resource(&response.body).ok())
    }
}
