//! Imports the records that belong to nodes (ports, port groups, VIFs, volumes and allocations) and
//! the records that belong to no node.

use super::{Move, name, picked};
use crate::{ClientError, list};

use serde_json::{Value, json};

/// The collections whose records belong to a node, each with the user-settable fields.
const PARTS: [(&str, &[&str]); 4] = [
    (
        "portgroups",
        &[
            "uuid",
            "node_uuid",
            "name",
            "address",
            "mode",
            "properties",
            "extra",
            "standalone_ports_supported",
        ],
    ),
    (
        "ports",
        &[
            "uuid",
            "node_uuid",
            "name",
            "address",
            "extra",
            "pxe_enabled",
            "local_link_connection",
            "physical_network",
            "portgroup_uuid",
            "is_smartnic",
        ],
    ),
    (
        "volume/connectors",
        &["uuid", "node_uuid", "type", "connector_id", "extra"],
    ),
    (
        "volume/targets",
        &[
            "uuid",
            "node_uuid",
            "volume_type",
            "volume_id",
            "boot_index",
            "properties",
            "extra",
        ],
    ),
];

/// The collections whose records belong to no node, each with a name for messages and the
/// user-settable fields.
const SHARED: [(&str, &str, &[&str]); 3] = [
    (
        "deploy_templates",
        "deploy template",
        &["uuid", "name", "steps", "extra"],
    ),
    (
        "runbooks",
        "runbook",
        &[
            "uuid",
            "name",
            "steps",
            "extra",
            "description",
            "public",
            "owner",
            "disable_ramdisk",
        ],
    ),
    (
        "inspection_rules",
        "inspection rule",
        &[
            "uuid",
            "description",
            "priority",
            "sensitive",
            "phase",
            "conditions",
            "actions",
        ],
    ),
];

impl Move<'_> {
    /// Copies the records that belong to no node (`SHARED`) and that baton lacks. If baton refuses
    /// a record, this causes a warning and does not stop the import of nodes.
    pub(super) async fn copy_shared_records(&self, is_trial: bool) -> Result<(), ClientError> {
        for (collection, word, keys) in SHARED {
            let path = format!("/v1/{collection}?detail=true");
            // An older Ironic lacks some of these collections.
            let Ok(found) = self.ironic.get(&path).await else {
                continue;
            };
            let mut copied = 0;
            for record in list(&found[collection]) {
                let uuid = record["uuid"].as_str().unwrap_or_default();
                if self.baton.has(collection, uuid).await? {
                    continue;
                }
                copied += 1;
                if is_trial {
                    continue;
                }
                let draft = picked(record, keys);
                let path = format!("/v1/{collection}");
                if let Err(error) = self.baton.post(&path, draft.into()).await {
                    copied -= 1;
                    (self.warn)(&format!("{word} {}: not copied: {error}", name(record)));
                }
            }
            if copied > 0 {
                let done = if is_trial {
                    "would be copied"
                } else {
                    "were copied"
                };
                (self.print)(&format!("{word}s that {done}: {copied}"));
            }
        }
        Ok(())
    }

    /// Copies the ports, port groups, volumes, VIFs and traits of a node that was just created in
    /// baton.
    pub(super) async fn create_parts(&self, node: &Value) -> Result<(), ClientError> {
        let uuid = node["uuid"].as_str().unwrap_or_default();
        let mut vifs = Vec::new();
        for (collection, keys) in PARTS {
            let path = format!("/v1/{collection}?node={uuid}&detail=true");
            let found = self.ironic.get(&path).await?;
            let key = collection.rsplit('/').next().unwrap_or_default();
            for part in list(&found[key]) {
                if let Some(vif) = part["internal_info"]["tenant_vif_port_id"].as_str() {
                    let place = format!("{}_uuid", key.trim_end_matches('s'));
                    vifs.push(json!({"id": vif, place: part["uuid"]}));
                }
                let part = picked(part, keys);
                let path = format!("/v1/{collection}");
                self.baton.post(&path, part.into()).await?;
            }
        }
        for vif in vifs {
            let path = format!("/v1/nodes/{uuid}/vifs");
            self.baton.post(&path, vif).await?;
        }
        let traits = json!({"traits": node["traits"]});
        let path = format!("/v1/nodes/{uuid}/traits");
        self.baton.put(&path, traits).await?;
        Ok(())
    }

    /// Copies the allocation of the node. The node's `instance_uuid` must already be set in baton.
    pub(super) async fn allocate(&self, node: &Value) -> Result<(), ClientError> {
        let Some(allocation) = node["allocation_uuid"].as_str() else {
            return Ok(());
        };
        let path = format!("/v1/allocations/{allocation}");
        let found = self.ironic.get(&path).await?;
        let mut draft = picked(&found, &["uuid", "name", "extra", "owner"]);
        draft.insert("node".to_owned(), node["uuid"].clone());
        self.baton.post("/v1/allocations", draft.into()).await?;
        Ok(())
    }
}
