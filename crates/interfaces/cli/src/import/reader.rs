//! Reads Ironic for `baton observe`, and judges its nodes by the rules of an import.

use super::draft::{self, Draft};
use super::records::{is_masked, name, remove_masked, text};
use crate::{AdminClient, ClientError};
use baton_model::hardware::{DeployInterface, HardwareType, Slot, general_interface, general_type};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;

/// The fields of a node that are read again and again.
const CHANGING: &str = "fields=uuid,provision_state,power_state,target_power_state,reservation,maintenance,instance_uuid";

/// The interfaces that a node can have in baton, but not use.
const ONLY_NAMES: [&str; 2] = [
    DeployInterface::Anaconda.as_str(),
    DeployInterface::Ansible.as_str(),
];

/// A client of Ironic that can only list records, which it does with `GET`.
pub(crate) struct IronicReader {
    client: AdminClient,
    /// The part of a query that includes child nodes, which API version 1.83 has added.
    children: &'static str,
}

/// A node of Ironic.
#[derive(Default)]
pub(crate) struct IronicNode {
    pub(crate) fields: Value,
    pub(crate) macs: Vec<String>,
    has_masked_volume: bool,
}

impl IronicReader {
    pub(crate) async fn new(client: AdminClient) -> Result<Self, ClientError> {
        let children = match client.api_version().await? {
            83.. => "&include_children=true",
            _ => "",
        };
        Ok(Self { client, children })
    }

    /// Returns the fields of all nodes that change in daily use.
    pub(crate) async fn states(&self) -> Result<Vec<Value>, ClientError> {
        // Repeating a refused login could lock the account.
        if self.client.client.was_refused.load(Ordering::Relaxed) {
            return Err(ClientError::new(
                "Ironic has refused the credentials; start the command again with valid ones",
            ));
        }
        let query = format!("{CHANGING}{}", self.children);
        self.client.list_all("nodes", &query).await
    }

    pub(crate) async fn nodes(&self) -> Result<Vec<IronicNode>, ClientError> {
        // Ironic needs seconds for a page of its default size, during which others wait.
        let query = format!("detail=true&limit=200{}", self.children);
        let mut macs = BTreeMap::<String, Vec<String>>::new();
        let ports = self
            .client
            .list_all("ports", "fields=uuid,node_uuid,address");
        for port in ports.await? {
            let of_node = macs.entry(text(&port, "node_uuid").into()).or_default();
            of_node.push(text(&port, "address").into());
        }
        let mut nodes = Vec::new();
        for fields in self.client.list_all("nodes", &query).await? {
            let (uuid, mut has_masked_volume) = (text(&fields, "uuid"), false);
            if draft::check_masked_volume(&fields).is_err() {
                let query = format!("node={uuid}&detail=true");
                for mut target in self.client.list_all("volume/targets", &query).await? {
                    has_masked_volume |= !remove_masked(&mut target, "properties").is_empty();
                }
            }
            nodes.push(IronicNode {
                macs: macs.remove(uuid).unwrap_or_default(),
                has_masked_volume,
                fields,
            });
        }
        Ok(nodes)
    }
}

impl IronicNode {
    pub(crate) fn name(&self) -> &str {
        name(&self.fields)
    }

    pub(crate) fn text(&self, key: &str) -> &str {
        text(&self.fields, key)
    }

    /// Returns the node as an entry of an inventory file; `None` if it has no BMC. `secrets` has
    /// the unmasked `driver_info` of all nodes. Without it, the entry has no password.
    pub(crate) fn entry(
        &self,
        secrets: Option<&BTreeMap<String, Value>>,
    ) -> Result<Option<Value>, String> {
        let mut node = self.fields.clone();
        // A machine can be read in any state.
        node["provision_state"] = "enroll".into();
        if let (None, Some(info)) = (secrets, node["driver_info"].as_object_mut()) {
            info.retain(|_, value| !is_masked(value));
        }
        let draft = Draft::of(&node, secrets.and_then(|all| all.get(self.text("uuid"))))?;
        let driver @ ("ipmi" | "redfish") = draft.driver() else {
            return Ok(None);
        };
        let info = draft.node["driver_info"].as_object();
        let mut info = info.cloned().unwrap_or_default();
        info.retain(|key, value| match (key.as_str(), value.as_str()) {
            // The file is on Ironic's host. The user decides about the certificate instead.
            ("redfish_verify_ca", Some(file)) if file.starts_with('/') => Path::new(file).exists(),
            _ => key.starts_with(driver),
        });
        // A name must not be a UUID.
        let unnamed = || format!("node-{}", self.text("uuid"));
        let name = node["name"].as_str().map_or_else(unnamed, str::to_owned);
        Ok(Some(
            json!({"uuid": node["uuid"], "name": name, "driver": driver, "driver_info": info}),
        ))
    }

    /// Returns what would prevent a move, or be lost in it, whatever baton's configuration is.
    pub(crate) fn obstacles(&self) -> Vec<String> {
        let node = &self.fields;
        let mut found = Vec::from_iter(draft::check_state(node).err());
        let volume = draft::check_masked_volume(node).err();
        found.extend(volume.filter(|_| self.has_masked_volume).map(String::from));
        found.extend(draft::check_allocation(node).err().map(String::from));
        let Some(kind) = general_type(self.text("driver")).and_then(HardwareType::find) else {
            return found;
        };
        for slot in Slot::ALL {
            let key = format!("{}_interface", slot.as_str());
            if let Some(name) = node[&key].as_str()
                && (ONLY_NAMES.contains(&name)
                    || !kind.accepts(slot, general_interface(slot, name).unwrap_or(name)))
            {
                found.push(format!("baton has no {key} `{name}` for its driver"));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn credentials_that_ironic_refuses_are_not_sent_again() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            for (status, body) in [(503, "{}"), (200, "{}"), (401, "<html>"), (200, "{}")] {
                let (mut stream, _) = listener.accept().await.unwrap();
                assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
                let response = format!("HTTP/1.1 {status} X\r\nConnection: close\r\n\r\n{body}");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        let ironic = IronicReader {
            client: crate::import::login::tests::without_login(&url).await,
            children: "",
        };
        for succeeds in [false, true, false, false] {
            assert_eq!(ironic.states().await.is_ok(), succeeds);
        }
    }

    #[test]
    fn each_obstacle_to_a_move_is_named_and_the_machine_is_still_observed() {
        let node = IronicNode {
            fields: json!({
                "uuid": "1", "driver": "ilo", "provision_state": "clean failed", "allocation_uuid": "2",
                "storage_interface": "cinder", "deploy_interface": "ansible", "power_interface": "ilo",
                "driver_info": {"ilo_address": "a", "ilo_password": "******", "ilo_verify_ca": "/absent"},
            }),
            macs: Vec::new(),
            has_masked_volume: true,
        };
        let (found, causes) = (
            node.obstacles(),
            ["clean failed", "volume", "allocation", "ansible"],
        );
        assert_eq!(found.len(), causes.len(), "{found:?}");
        assert!(
            found
                .iter()
                .zip(causes)
                .all(|(text, cause)| text.contains(cause))
        );
        let entry = node.entry(None).unwrap().unwrap();
        assert_eq!(entry["driver_info"], json!({"redfish_address": "a"}));
        assert!(node.entry(Some(&BTreeMap::new())).is_err());
    }
}
