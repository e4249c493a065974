//! Event subscriptions of a BMC. Sources: DSP2046 EventService and EventDestination; Ironic
//! `redfish/vendor.py` for the fields that clients see.

use super::conversation::Conversation;
use super::decode;
use baton_model::json::Json;
use baton_model::machine::BmcError;
use bytes::Bytes;
use hyper::{Method, Uri};
use serde_json::{Map, Value, json};

/// Maximum number of subscriptions that are read. A BMC can store about twenty.
pub(super) const SUBSCRIPTIONS_MAX: usize = 32;

/// The fields of a subscription that API clients are allowed to see. HTTP headers are omitted
/// because they can contain secrets.
const SHOWN: [&str; 5] = ["Id", "Context", "Protocol", "Destination", "EventTypes"];

fn shown(subscription: &Value) -> Value {
    let fields = SHOWN.iter().filter_map(|key| {
        let value = subscription.get(*key)?;
        Some(((*key).to_owned(), value.clone()))
    });
    Value::Object(fields.collect())
}

impl Conversation<'_> {
    /// Reads the collection of subscriptions, and returns its path and content.
    async fn subscriptions(&mut self) -> Result<(Uri, Value), BmcError> {
        let service = self.linked_from_root("/EventService").await?;
        let path = service.and_then(|service| decode::link_at(&service, "/Subscriptions"));
        let path = path.ok_or_else(|| self.unsupported("it has no event service"))?;
        let collection = self.resource(&path).await?;
        let collection =
            collection.ok_or_else(|| self.unsupported("its subscriptions are not there"))?;
        Ok((path, collection))
    }

    /// Reads the subscriptions, and returns a JSON object with two keys. `collection` is the list
    /// that API clients see. `by_id` maps the id of each subscription to its fields.
    pub(super) async fn read_subscriptions(&mut self) -> Result<Json, BmcError> {
        let (path, collection) = self.subscriptions().await?;
        let members = self.members(&collection).await?;
        let listed: Vec<Value> = members
            .iter()
            .map(|path| json!({"@odata.id": path.path()}))
            .collect();
        let read = |subscription: &Value| {
            let id = decode::text(subscription, "Id")?;
            Some((id.into_string(), shown(subscription)))
        };
        let by_id = Map::from_iter(self.each(&members, SUBSCRIPTIONS_MAX, read).await?);
        let document = json!({
            "collection": {
                "@odata.id": path.path(),
                "@odata.type": collection.get("@odata.type"),
                "Name": collection.get("Name"),
                "Members": listed,
                "Members@odata.count": listed.len(),
            },
            "by_id": by_id,
        });
        Ok(document.as_object().map_or(Json::EMPTY, Json::from_map))
    }

    /// Makes a subscription.
    pub(super) async fn subscribe(&mut self, subscription: &Json) -> Result<(), BmcError> {
        let (path, _) = self.subscriptions().await?;
        let body = Bytes::from(subscription.text().to_owned());
        let response = self.request(&Method::POST, &path, Some(body)).await?;
        self.check_change(&response)
    }

    /// Deletes a subscription.
    pub(super) async fn unsubscribe(&mut self, id: &str) -> Result<(), BmcError> {
        let (_, collection) = self.subscriptions().await?;
        // Only a path that the BMC lists is deleted, so a crafted id cannot address another
        // resource.
        let path = self
            .members(&collection)
            .await?
            .into_iter()
            .find(|path| path.path().trim_end_matches('/').rsplit('/').next() == Some(id))
            .ok_or_else(|| self.unsupported(&format!("it has no subscription {id}")))?;
        let response = self.request(&Method::DELETE, &path, None).await?;
        self.check_change(&response)
    }
}
