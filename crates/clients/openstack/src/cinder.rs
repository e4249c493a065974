//! [`CinderClient`]: attaches volumes of OpenStack's block storage service to machines.
//!
//! baton keeps no record of its attachments. It creates them in Cinder with the node's UUID as the
//! instance UUID, and finds them again by that UUID. So any conductor can continue an interrupted
//! operation, and baton does not store the attachments' passwords.

use crate::login::ServiceLogin;
use crate::rest::{Dialect, Rest, escaped, text};
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::machine::{ProvisionError, Tenant};
use baton_model::port::BoxFuture;
use baton_model::port::volume::{Attachments, Exports, Volumes};
use baton_model::secret::Secret;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Microversion 3.44 introduced `os-complete`.
const CINDER: Dialect = Dialect {
    name: "Cinder",
    version: "v3",
    microversion: Some("volume 3.44"),
    transient_conflicts: &[],
    // Before Cinder deletes an attachment, it asks Nova whether a server uses it
    // (`attachment_deletion_allowed` in `volume/api.py`). In a cloud without Nova, that check fails
    // with HTTP 500.
    asks_nova: true,
    roles: "the role `admin`",
};

/// How long an attachment may stay `reserved` after its request: three times the 60 s for which
/// Cinder's API waits for its volume service by default.
const STORAGE_WAIT: Duration = Duration::from_secs(180);

/// A client of Cinder that implements `Volumes`.
pub struct CinderClient(Rest, Mutex<Requested>);

/// When the attachments without a response were requested, by node and volume.
type Requested = BTreeMap<(NodeId, Box<str>), Instant>;

impl CinderClient {
    /// Creates a client without opening a connection.
    #[must_use]
    pub fn new(login: ServiceLogin) -> Self {
        Self(Rest::new(CINDER, login), Mutex::default())
    }

    /// The attachments that baton has made for a machine.
    async fn attachments(&self, node: NodeId) -> Result<Vec<Value>, ProvisionError> {
        let path = format!("attachments/detail?all_tenants=1&instance_id={node}");
        let mut all = self.0.list(&path, "attachments").await?;
        // Cinder's operator can disable query filters, so the response could include the
        // attachments of other instances. Filter again here.
        all.retain(|one| one["instance"] == node.to_string());
        Ok(all)
    }

    async fn attach_one(
        &self,
        request: &Attachments,
        id: &str,
        tenant: &Tenant,
    ) -> Result<(), ProvisionError> {
        let missing = || {
            ProvisionError::permanent(format!("Cinder has no volume {id} that this node may use"))
        };
        let volume = self
            .0
            .find(&format!("volumes/{}", escaped(id)), "volume")
            .await?;
        let volume = volume.ok_or_else(missing)?;
        let mut users = volume["attachments"].as_array().into_iter().flatten();
        if users.any(|one| {
            request
                .instance
                .is_some_and(|id| one["server_id"] == id.to_string())
        }) {
            return Ok(());
        }
        // Cinder's response names the volume's project only if baton's login has the right to see
        // other projects.
        let project = volume["os-vol-tenant-attr:tenant_id"].as_str();
        if !tenant.may_use(project) {
            return Err(missing());
        }
        if let status @ ("creating" | "downloading" | "detaching") = text(&volume["status"]) {
            return Err(ProvisionError::transient(format!(
                "volume {id} is still {status} in Cinder"
            )));
        }
        let body = json!({"attachment": {
            "volume_uuid": id, "instance_uuid": request.node.to_string(), "connector": request.connector.to_map(),
        }});
        self.note_request(request.node, id, true);
        let (made, is_open) = self.0.create("attachments", body, "attachment").await;
        self.note_request(request.node, id, is_open);
        self.complete(&made?).await
    }

    async fn complete(&self, attachment: &Value) -> Result<(), ProvisionError> {
        let path = format!("attachments/{}/action", text(&attachment["id"]));
        self.0
            .call_if_exists("POST", &path, json!({"os-complete": null}))
            .await
    }

    /// Whether Cinder may still be working on the request that has created an attachment.
    fn is_in_progress(&self, node: NodeId, volume: &str) -> bool {
        let mut requested = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        requested.retain(|_, at| at.elapsed() < STORAGE_WAIT);
        requested.contains_key(&(node, volume.into()))
    }

    fn note_request(&self, node: NodeId, volume: &str, is_open: bool) {
        let mut requested = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        requested
            .retain(|key, at| (key.0, &*key.1) != (node, volume) && at.elapsed() < STORAGE_WAIT);
        if is_open {
            requested.insert((node, volume.into()), Instant::now());
        }
    }
}

impl Volumes for CinderClient {
    fn attach(&self, request: Attachments) -> BoxFuture<'_, Result<(), ProvisionError>> {
        Box::pin(async move {
            let mut missing = request.volumes.clone();
            for one in self.attachments(request.node).await? {
                let wanted = missing.iter().position(|(id, _)| one["volume_id"] == **id);
                match (wanted, text(&one["status"])) {
                    (Some(at), "attached") => drop(missing.remove(at)),
                    // The storage has exported the volume, but the response came too late.
                    (Some(at), "attaching") if one["connection_info"].is_object() => {
                        self.complete(&one).await?;
                        missing.remove(at);
                    }
                    (Some(at), "reserved") if self.is_in_progress(request.node, &missing[at].0) => {
                        return Err(ProvisionError::transient(format!(
                            "Cinder has not exported volume {} yet",
                            missing[at].0
                        )));
                    }
                    // An attachment that was left incomplete is deleted and created again.
                    _ => {
                        let path = format!("attachments/{}", text(&one["id"]));
                        self.0.call_if_exists("DELETE", &path, Value::Null).await?;
                    }
                }
            }
            for (id, tenant) in &missing {
                self.attach_one(&request, id, tenant).await?;
            }
            Ok(())
        })
    }

    fn exports(&self, node: NodeId) -> BoxFuture<'_, Result<Exports, ProvisionError>> {
        Box::pin(async move {
            let export = |one: &Value| {
                let info = Json::from_map(one["connection_info"].as_object()?);
                Some((text(&one["volume_id"]).into(), Secret::new(info)))
            };
            Ok(self
                .attachments(node)
                .await?
                .iter()
                .filter_map(export)
                .collect())
        })
    }
}
