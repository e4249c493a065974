//! Copies what Ironic's API shows but cannot set: whether the lease ends with the instance, the
//! boot device that is repeated, the RAID configuration and the inventory.

use super::Move;
use super::records::text;
use crate::ClientError;
use baton_admin_types::{ImportRequest, ImportState};
use baton_model::node::imported::INTERNAL_KEYS;
use baton_model::node::inspected::FINDINGS_BYTES_MAX;
use baton_model::node::steps::LESSEE_IS_AUTOMATIC;
use hyper::Method;
use serde_json::{Value, json};

fn path(node: &Value) -> String {
    format!("/admin/v1/import/nodes/{}", text(node, "uuid"))
}

/// Whether Ironic would have ended the lease of its node (`there`) with the instance, while baton
/// (`here`) would let the same lessee keep the machine.
pub(super) fn has_endless_lease(here: &Value, there: &Value) -> bool {
    let is_automatic = |node: &Value| node["driver_internal_info"][LESSEE_IS_AUTOMATIC] == true;
    is_automatic(there)
        && !is_automatic(here)
        && here["lessee"].is_string()
        && here["lessee"] == there["lessee"]
}

impl Move<'_> {
    /// Reads these parts of Ironic's `node`. `driver_info` is the converted one, with passwords.
    pub(super) async fn read_internal(
        &self,
        node: &Value,
        driver_info: &Value,
        notes: &mut Vec<String>,
    ) -> Result<ImportRequest, ClientError> {
        let object = |value: &Value| value.as_object().cloned().unwrap_or_default();
        let path = format!("/v1/nodes/{}/inventory", text(node, "uuid"));
        let (status, body) = self.ironic.send(Method::GET, &path, None).await?;
        let inventory = match self.ironic.checked(status, body) {
            Ok(large) if large.to_string().len() > FINDINGS_BYTES_MAX => {
                Err(format!("it has over {} KiB", FINDINGS_BYTES_MAX >> 10))
            }
            Ok(inventory) => Ok(object(&inventory)),
            Err(_) if status == 404 => Ok(object(&Value::Null)),
            Err(error) => Err(error.to_string()),
        };
        let inventory =
            inventory.map_err(|cause| notes.push(format!("its inventory is not copied: {cause}")));
        let mut driver_internal_info = object(&node["driver_internal_info"]);
        if text(&node["driver_internal_info"], "content").starts_with("** Redacted") {
            notes.push(
                "Ironic hides its driver_internal_info, so a lease will not end with its instance"
                    .to_owned(),
            );
        }
        driver_internal_info.retain(|key, _| INTERNAL_KEYS.contains(&key.as_str()));
        Ok(ImportRequest {
            verified: node["provision_state"] != "enroll",
            driver_info: object(driver_info),
            driver_internal_info,
            raid_config: object(&node["raid_config"]),
            inventory: inventory.unwrap_or_default(),
        })
    }

    pub(super) async fn store_internal(
        &self,
        node: &Value,
        parts: &ImportRequest,
    ) -> Result<(), ClientError> {
        let is_available = text(node, "provision_state") == "available";
        let path = format!("{}?available={is_available}", path(node));
        self.baton.put(&path, json!(parts)).await.map(drop)
    }

    /// `None` if baton has not stored these parts of the node.
    pub(super) async fn have_passwords_changed(
        &self,
        node: &Value,
    ) -> Result<Option<bool>, ClientError> {
        Ok(self
            .baton
            .fetch::<ImportState>(&path(node))
            .await?
            .passwords_changed)
    }

    /// Adds these parts to a node that an earlier version has moved. Returns notes about that.
    pub(super) async fn complete_moved(
        &self,
        here: &Value,
        there: &Value,
        is_trial: bool,
    ) -> Result<Vec<String>, ClientError> {
        if self.have_passwords_changed(there).await?.is_some() {
            return Ok(Vec::new());
        }
        let lacks_lease = has_endless_lease(here, there);
        let parts = if lacks_lease {
            "the end of its lease, and any inventory"
        } else {
            "any inventory"
        };
        let draft = match self.draft(there).await {
            Ok(draft) if !is_trial => draft,
            _ => return Ok(vec![format!("--move with --driver-info adds {parts}")]),
        };
        let mut notes = vec![format!("added {parts}")];
        let mut internal = self
            .read_internal(there, &draft.node["driver_info"], &mut notes)
            .await?;
        // Otherwise an operator has leased the node to another project since.
        internal.driver_internal_info.retain(|_, _| lacks_lease);
        self.store_internal(there, &internal).await?;
        Ok(notes)
    }
}
