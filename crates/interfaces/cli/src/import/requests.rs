//! The requests of an import. Ironic and baton have the same API, so most of them go to either.

use crate::{AdminClient, ClientError, error_text, list};
use hyper::Method;
use serde_json::{Value, json};
use std::time::Duration;

/// Timeout for a node to reach a stable state. It allows for retries of requests to unresponsive
/// BMCs.
const LIMIT: Duration = Duration::from_secs(300);
/// How long to wait for a locked node. Ironic's power sync holds the lock for up to a minute if the
/// BMC is slow.
pub(super) const LOCK_WAIT: Duration = Duration::from_secs(90);

impl AdminClient {
    /// Enables retries while a node is locked, because an operation that an interrupted move has
    /// started can still hold the lock.
    pub(crate) const fn waiting_for_locks(mut self) -> Self {
        self.lock_wait = LOCK_WAIT;
        self
    }

    /// Returns the minor number of the newest API version.
    pub(super) async fn api_version(&self) -> Result<u16, ClientError> {
        let root = self.get("/v1/").await?;
        let version = root["version"]["version"].as_str();
        let minor = version.and_then(|version| version.strip_prefix("1.")?.parse().ok());
        let base = self.client.base();
        minor
            .ok_or_else(|| ClientError::new(format!("{base}/v1/ names no version of Ironic's API")))
    }

    /// Returns the records on all pages of a list.
    pub(crate) async fn list_all(
        &self,
        collection: &str,
        query: &str,
    ) -> Result<Vec<Value>, ClientError> {
        let mut all = Vec::new();
        let listed = self.list_each(collection, query, |record| all.push(record));
        listed.await.map(|()| all)
    }

    /// Like [`Self::list_all`], but keeps only one page in memory.
    pub(crate) async fn list_each(
        &self,
        collection: &str,
        query: &str,
        mut on_record: impl FnMut(Value),
    ) -> Result<(), ClientError> {
        let key = collection.rsplit('/').next().unwrap_or_default();
        let mut marker = String::new();
        loop {
            let mut page = self
                .get(&format!("/v1/{collection}?{query}{marker}"))
                .await?;
            // The link in `next` is not followed, because a proxy can make its address wrong.
            let last = list(&page[key])
                .last()
                .and_then(|last| last["uuid"].as_str());
            let next = last.filter(|_| page["next"].is_string());
            let next = next.map(|last| format!("&marker={last}"));
            if let Some(Value::Array(records)) = page.get_mut(key) {
                records.drain(..).for_each(&mut on_record);
            }
            match next {
                Some(next) => marker = next,
                None => return Ok(()),
            }
        }
    }

    /// Returns a record. `None` stands only for a 404 whose body has the API's error format; any
    /// other failure is an error.
    pub(super) async fn find(
        &self,
        collection: &str,
        ident: &str,
    ) -> Result<Option<Value>, ClientError> {
        let path = format!("/v1/{collection}/{ident}");
        let (status, body) = self.send(Method::GET, &path, None).await?;
        if status == 404 && error_text(&body).is_some() {
            return Ok(None);
        }
        self.checked(status, body).map(Some)
    }

    /// Waits until no operation runs on the node, and returns the node.
    pub(super) async fn wait_until_idle(&self, node: &str) -> Result<Value, ClientError> {
        let is_idle = |node: &Value| {
            // A state such as `adopt failed` keeps its target.
            let state = node["provision_state"].as_str().unwrap_or_default();
            let has_ended = node["target_provision_state"].is_null() || state.ends_with(" failed");
            has_ended && node["reservation"].is_null()
        };
        self.poll_until(&format!("/v1/nodes/{node}"), LIMIT, is_idle)
            .await
    }

    /// Requests the provision action `verb`, and waits until the node is in `state`.
    pub(super) async fn provision(
        &self,
        node: &str,
        verb: &str,
        state: &str,
    ) -> Result<(), ClientError> {
        let path = format!("/v1/nodes/{node}/states/provision");
        self.put(&path, json!({"target": verb})).await?;
        let shown = self.wait_until_idle(node).await?;
        if shown["provision_state"] == state {
            return Ok(());
        }
        let error = shown["last_error"].as_str().unwrap_or("unknown reason");
        Err(ClientError::new(error))
    }

    /// Puts a node into maintenance, or ends the maintenance if `reason` is `None`.
    pub(super) async fn maintain(
        &self,
        node: &str,
        reason: Option<&str>,
    ) -> Result<(), ClientError> {
        let path = format!("/v1/nodes/{node}/maintenance");
        let response = match reason {
            Some("") => self.put(&path, json!({})).await,
            Some(reason) => self.put(&path, json!({"reason": reason})).await,
            None => self.request(Method::DELETE, &path, None).await,
        };
        response.map(drop)
    }

    /// Sets fields of a node in one request.
    pub(super) async fn set(
        &self,
        node: &str,
        fields: &[(&str, &Value)],
    ) -> Result<(), ClientError> {
        let patch = fields
            .iter()
            .map(|(key, value)| json!({"op": "add", "path": format!("/{key}"), "value": value}))
            .collect();
        let path = format!("/v1/nodes/{node}");
        self.request(Method::PATCH, &path, Some(patch))
            .await
            .map(drop)
    }

    /// Protects the node if the document `like` shows it as protected, with the same reason.
    pub(super) async fn protect(&self, like: &Value) -> Result<(), ClientError> {
        if like["protected"] != true {
            return Ok(());
        }
        let fields = ["protected", "protected_reason"].map(|key| (key, &like[key]));
        self.set(like["uuid"].as_str().unwrap_or_default(), &fields)
            .await
    }
}
