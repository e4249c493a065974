//! Finds out how the events of a BMC can be received, and keeps baton's own subscription. Source:
//! DSP2046 EventService and EventDestination.

use super::conversation::Conversation;
use super::decode;
use super::event_stream::ALL_IN_USE;
use super::events::SUBSCRIPTIONS_MAX;
use super::pool::Subscription;
use super::resource::is_absent;
use baton_model::machine::{BmcError, EventRequest, EventSource};
use bytes::Bytes;
use hyper::header::LOCATION;
use hyper::{Method, Uri};
use serde_json::{Value, json};

/// The event types that tell of power changes. Older firmware needs them in a subscription, and
/// lists those that it knows.
const EVENT_TYPES: [&str; 2] = ["Alert", "StatusChange"];

impl Conversation<'_> {
    /// Handles `Call::WatchEvents`, which is bound to a session.
    pub(super) async fn watch_events(
        &mut self,
        request: &EventRequest,
    ) -> Result<EventSource, BmcError> {
        let session = self.link.session.clone();
        let source = self.event_source(request).await;
        // A 401 may only mean that the account lacks a right, so do not forget the session yet.
        self.link.session = session;
        match source {
            Err(BmcError::SessionOver { .. }) if self.has_session().await => {
                let reason = "the BMC denies this account its event service";
                Ok(EventSource::Unavailable(reason.into()))
            }
            source => source,
        }
    }

    /// Whether the BMC accepts the session. If not, the session is forgotten.
    async fn has_session(&mut self) -> bool {
        self.read_power().await.is_ok()
    }

    async fn event_source(&mut self, request: &EventRequest) -> Result<EventSource, BmcError> {
        let destination = request.destination.as_ref().map(|url| &**url.expose());
        self.image = destination.map(Into::into);
        if let Some(own) = self.link.subscription.clone()
            && Some(&*own.destination) == destination
            && let Some(found) = self.read_subscription(&own).await?
            // An iDRAC goes on listing a subscription that it has suspended.
            && found["Status"]["State"] != "Disabled"
        {
            return Ok(EventSource::Subscription { is_new: false });
        }
        let Some(service) = self.linked_from_root("/EventService").await? else {
            return Ok(EventSource::NotOffered);
        };
        // Also where none is wanted: a conductor that was killed may have left one.
        let collection = decode::link_at(&service, "/Subscriptions");
        if let Some(collection) = &collection {
            for path in self.subscriptions_of(request, collection).await? {
                let response = self.request(&Method::DELETE, &path, None).await?;
                if !is_absent(response.status) {
                    self.check_change(&response)?;
                }
            }
        }
        self.link.subscription = None;

        // Each of their nodes would take one of the BMC's 10 or 20 streams or subscriptions, and be
        // read at the events of all. Without `system_id`, the power read has found only one.
        let has_several_systems = self.target.system_id.is_some() && {
            let systems = self.linked_from_root("/Systems").await?;
            super::system::hosts(self.members(&systems.unwrap_or_default()).await?).len() > 1
        };
        let stream = service["ServerSentEventUri"].as_str();
        let stream = stream.filter(|path| request.wants_stream && decode::link(path).is_some());
        let unavailable = |reason: &str| Ok(EventSource::Unavailable(reason.into()));
        match (stream, collection.zip(destination)) {
            (None, None) => Ok(EventSource::NotOffered),
            _ if service["ServiceEnabled"] == false => {
                unavailable("the event service of the BMC is disabled")
            }
            _ if has_several_systems => unavailable("the BMC manages several systems"),
            (Some(path), _) if self.shared.streams.available_permits() > 0 => {
                Ok(EventSource::Stream(path.into()))
            }
            (_, Some((collection, destination))) => {
                self.create_subscription(request, &service, &collection, destination)
                    .await
            }
            (Some(_), None) => unavailable(ALL_IN_USE),
        }
    }

    async fn create_subscription(
        &mut self,
        request: &EventRequest,
        service: &Value,
        collection: &Uri,
        destination: &str,
    ) -> Result<EventSource, BmcError> {
        // No retry policy and no filter: an iLO refuses the one, and an iDRAC the other.
        let mut body =
            json!({"Destination": destination, "Protocol": "Redfish", "Context": "baton"});
        let types: Vec<&str> = decode::items(&service["EventTypesForSubscription"])
            .filter_map(Value::as_str)
            .filter(|name| EVENT_TYPES.contains(name))
            .collect();
        if !types.is_empty() {
            body["EventTypes"] = types.into();
        }
        let body = Bytes::from(body.to_string());
        let response = self.request(&Method::POST, collection, Some(body)).await?;
        if !response.status.is_success() {
            return Err(self.declined(&response));
        }
        let location = response.headers.get(LOCATION);
        let path = match location.and_then(|text| decode::link(text.to_str().ok()?)) {
            Some(path) => Some(path),
            None => self.subscriptions_of(request, collection).await?.pop(),
        };
        let Some(path) = path else {
            let reason = "the BMC accepts a subscription, but does not list it";
            return Ok(EventSource::Unavailable(reason.into()));
        };
        let destination = destination.into();
        self.link.subscription = Some(Box::new(Subscription { path, destination }));
        Ok(EventSource::Subscription { is_new: true })
    }

    /// Returns the paths of the subscriptions that conductors have made for the node.
    async fn subscriptions_of(
        &mut self,
        request: &EventRequest,
        collection: &Uri,
    ) -> Result<Vec<Uri>, BmcError> {
        let collection = self.resource(collection).await?.unwrap_or_default();
        let members = self.members(&collection).await?;
        let mut own = Vec::new();
        for path in members.into_iter().take(SUBSCRIPTIONS_MAX) {
            let found = self.resource(&path).await?.unwrap_or_default();
            if request.is_own(found["Destination"].as_str().unwrap_or_default()) {
                own.push(path);
            }
        }
        Ok(own)
    }

    /// Reads a subscription; `None` if it is gone. Its path may belong to another one by now.
    async fn read_subscription(&mut self, own: &Subscription) -> Result<Option<Value>, BmcError> {
        let found = self.resource(&own.path).await?;
        Ok(found.filter(|found| found["Destination"] == *own.destination))
    }

    /// Deletes the subscription that was made over this link, if the BMC still has it.
    pub(super) async fn delete_subscription(&mut self) -> Result<(), BmcError> {
        if let Some(own) = self.link.subscription.take()
            && self.read_subscription(&own).await?.is_some()
        {
            self.request(&Method::DELETE, &own.path, None).await?;
        }
        Ok(())
    }
}
