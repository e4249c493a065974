//! Enrolls the machine of one row. Each step is chosen from the node as it is, so a later run
//! continues an interrupted one, and finds nothing to do after a complete one.

use super::login::{AUTH_TYPE, Found};
use super::matching::Entry;
use super::plan::{Changes, IS_RUNNING, Inspection, Planner, is_enrolling, refusal};
use crate::admin::bulk::forward::{Forwarder, Refusal};
use crate::admin::bulk::lines::{Failure, Progress};
use crate::admin::bulk::wait::{current, provision, retrying, settled};
use crate::admin::error::AdminError;
use crate::admin::racks;
use crate::http::ident::parse_uuid;
use axum::http::Method;
use baton_model::ids::NodeId;
use baton_model::machine::{Call, CallResponse, PowerReading};
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::{NodeRequest, NodeResponse};
use futures_util::TryFutureExt as _;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Maximum number of machines that one run has booted for an inspection: the default of the other
/// bulk actions.
const BOOTS_MAX: usize = 50;

/// A running enrollment.
pub(super) struct Run {
    planner: Planner,
    api: Forwarder,
    boots: Semaphore,
}

impl Run {
    pub(super) fn new(planner: Planner, api: Forwarder) -> Self {
        Self {
            planner,
            api,
            boots: Semaphore::new(BOOTS_MAX),
        }
    }

    pub(super) async fn enroll(&self, entry: Entry, progress: &Progress) -> Result<(), Failure> {
        let admin = &self.planner.admin;
        if let Some(node) = self.planner.node(&entry).filter(|node| is_enrolling(node)) {
            settled(admin, node.id, progress).await?;
        }
        let plan = self.planner.plan(&entry, &mut Found::default()).await?;
        if let Some(sha256) = plan.login.unaccepted {
            let text = format!(
                "no known CA has issued the certificate of the BMC; accept it with `--trust {sha256}`"
            );
            return Err(text.into());
        }
        let id = self.change(entry.node, plan.changes).await?;
        let mut node = current(admin, id).await?;
        if node.provision_state == ProvisionState::Enroll {
            node = self.request(id, "manage", progress).await?;
            if plan.login.has_no_fallback {
                let patch = json!([{"op": "remove", "path": format!("/driver_info/{AUTH_TYPE}")}]);
                let path = format!("/v1/nodes/{id}");
                self.send(Method::PATCH, &path, patch).await?;
            }
        }
        self.inspect(node, progress).await
    }

    /// Creates or edits the node, and returns its id.
    async fn change(&self, mut id: Option<NodeId>, changes: Changes) -> Result<NodeId, Failure> {
        if let Some(edit) = changes.edit {
            let node = self.send(edit.method, &edit.path, edit.body).await?;
            id = node["uuid"].as_str().and_then(parse_uuid).map(NodeId);
        }
        let id = id.ok_or("the API has not named the new node")?;
        if let Some(rack) = changes.rack {
            let set = || {
                let set = racks::set(&self.planner.admin, id, Some(rack.clone()));
                set.map_err(|AdminError { status, text }| Refusal { status, text })
            };
            retrying(Refusal::is_temporary, set).await?;
        }
        for mut port in changes.ports {
            port.insert("node_uuid".to_owned(), json!(id));
            self.send(Method::POST, "/v1/ports", port.into()).await?;
        }
        if let Some(traits) = changes.traits {
            let path = format!("/v1/nodes/{id}/traits");
            self.send(Method::PUT, &path, json!({"traits": traits}))
                .await?;
        }
        Ok(id)
    }

    /// Repeats a request that the cluster cannot take now. Names and MAC addresses are unique, so a
    /// request that had its effect after all creates nothing twice.
    async fn send(&self, method: Method, path: &str, body: Value) -> Result<Value, Refusal> {
        let send = || self.api.request(method.clone(), path, body.clone());
        retrying(Refusal::is_temporary, send).await
    }

    /// Sends a provision request that must leave the node `manageable`.
    async fn request(
        &self,
        id: NodeId,
        verb: &str,
        progress: &Progress,
    ) -> Result<Arc<NodeRecord>, String> {
        let body = json!({"target": verb});
        let node = provision(&self.planner.admin, &self.api, id, body, progress).await?;
        let state = node.provision_state;
        if !matches!(
            state,
            ProvisionState::Enroll | ProvisionState::InspectFailed
        ) {
            return Ok(node);
        }
        // If the budget of refused logins has held a retry back, `last_error` says for how long.
        let refusal = refusal(&node).filter(|_| !self.planner.retries_logins);
        let error = refusal.or_else(|| node.last_error.as_deref().map(Into::into));
        Err(error.unwrap_or_else(|| format!("`{verb}` has left the node in state `{state}`")))
    }

    async fn inspect(&self, mut node: Arc<NodeRecord>, progress: &Progress) -> Result<(), Failure> {
        let (id, mut permit) = (node.id, None);
        if self.planner.inspection(&node) == Inspection::InBand {
            permit = Some(self.boots.acquire().await);
            if progress.is_cancelled() {
                return Err("cancelled".into());
            }
            node = current(&self.planner.admin, id).await?;
        }
        let mut inspection = self.planner.inspection(&node);
        if inspection == Inspection::InBand && !self.is_off(id).await? {
            inspection = Inspection::Impossible(IS_RUNNING);
        }
        if matches!(inspection, Inspection::InBand | Inspection::OutOfBand) {
            let result = self.request(id, "inspect", progress).await;
            node = current(&self.planner.admin, id).await?;
            inspection = self.planner.inspection(&node);
            match result {
                Ok(_) => {}
                Err(error) if node.provision_state != ProvisionState::InspectFailed => {
                    return Err(error.into());
                }
                Err(error) if self.planner.has_port(&node) => {
                    progress.report(&format!("its hardware stays unknown: {error}"));
                }
                Err(error) => {
                    return Err(format!("{error}; or add a MAC address to the row").into());
                }
            }
        }
        drop(permit);
        if node.provision_state == ProvisionState::InspectFailed && !node.maintenance {
            self.request(id, "manage", progress).await?;
        }
        if let Inspection::Impossible(reason) = inspection {
            progress.report(&format!("its MAC addresses are unknown: {reason}"));
        }
        Ok(())
    }

    /// Asks the BMC, because the recorded power state can be a minute old.
    async fn is_off(&self, id: NodeId) -> Result<bool, String> {
        let request = NodeRequest::Ask(Call::ReadPower);
        let response = self.planner.admin.request(id, request).await;
        Ok(match response.map_err(|error| error.to_string())? {
            NodeResponse::Machine(response) => {
                matches!(*response, CallResponse::Power(read) if read.power == PowerReading::Off)
            }
            _ => false,
        })
    }
}
