//! The event service of a simulated BMC: its subscriptions, its streams of server-sent events, and
//! the events that power changes cause. The farm carries the events over the network.
//!
//! Sources: DSP0266 §Eventing; bmcweb `eventservice_sse.hpp` and `server_sent_event_impl.hpp`; for
//! the vendors, those in [`EventService`].

use super::ROOT;
use super::message::{RedfishResponse, Request, date, only_get};
use super::parts::collection;
use super::quirks::EventService;
use crate::core::Core;
use crate::journal::{Edge, JournalEvent};
use baton_model::env::Mono;
use bytes::Bytes;
use hyper::Method;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// Maximum number of subscriptions, including streams, as on an iDRAC and on OpenBMC.
const SUBSCRIPTIONS_MAX: usize = 20;
/// Maximum number of streams, as on OpenBMC.
const STREAMS_MAX: usize = 10;
/// Maximum number of events that wait for one client; further ones are lost. OpenBMC keeps as many.
const QUEUE_MAX: usize = 200;
/// `DeliveryRetryAttempts` of most recorded BMCs.
pub(crate) const RETRIES: u32 = 3;

/// A stream or a push subscription that the last request has created.
pub(crate) enum Client {
    /// The frames of a stream.
    Stream(Receiver<Bytes>),
    /// A destination, and the bodies to send there.
    Push(String, Receiver<Bytes>),
}

#[derive(Clone, Debug)]
struct Subscription {
    id: u32,
    is_stream: bool,
    shown: Map<String, Value>,
    /// The way to the client, once the farm has taken its other end. When the farm drops that end,
    /// the subscription is deleted.
    queue: Option<Sender<Bytes>>,
}

/// The event service of one BMC.
#[derive(Clone, Debug, Default)]
pub struct EventSubscriptions {
    subscriptions: Vec<Subscription>,
    /// Streams that the BMC has forgotten without closing them.
    dead: Vec<Sender<Bytes>>,
    /// `ServiceEnabled`, if a client has changed it.
    pub(super) is_enabled: Option<bool>,
    last: u32,
    last_event: u64,
    /// The last entry of the machine's journal that was looked at.
    published: u64,
}

impl EventSubscriptions {
    fn open(&self) -> impl Iterator<Item = &Subscription> {
        let all = self.subscriptions.iter();
        all.filter(|one| !one.queue.as_ref().is_some_and(Sender::is_closed))
    }

    /// Returns the number of open streams, including dead ones.
    #[must_use]
    pub fn streams(&self) -> usize {
        let dead = self.dead.iter().filter(|queue| !queue.is_closed());
        self.open().filter(|one| one.is_stream).count() + dead.count()
    }

    /// Returns the destinations of the push subscriptions.
    pub fn destinations(&self) -> impl Iterator<Item = &str> {
        self.open()
            .filter_map(|one| one.shown.get("Destination")?.as_str())
    }

    /// Closes all streams, as a restart does. Push subscriptions outlast it.
    pub(crate) fn close_streams(&mut self) {
        self.subscriptions.retain(|one| !one.is_stream);
        self.dead.clear();
    }

    /// Forgets the open streams, but leaves their connections open.
    pub(crate) fn forget_streams(&mut self) {
        let streams = self.subscriptions.extract_if(.., |one| one.is_stream);
        self.dead.retain(|queue| !queue.is_closed());
        self.dead.extend(streams.filter_map(|one| one.queue));
    }

    /// Deletes the push subscriptions.
    pub(crate) fn lose_subscriptions(&mut self) {
        self.subscriptions.retain(|one| one.is_stream);
    }

    /// Returns the client that the last request has created.
    pub(crate) fn take_client(&mut self) -> Option<Client> {
        let new = self.subscriptions.last_mut();
        let new = new.filter(|one| one.queue.is_none())?;
        let (sender, receiver) = channel(QUEUE_MAX);
        new.queue = Some(sender);
        Some(match new.shown.get("Destination").and_then(Value::as_str) {
            Some(destination) => Client::Push(destination.into(), receiver),
            None => Client::Stream(receiver),
        })
    }

    /// Sends an event for each power change since the last call.
    pub(crate) fn publish(&mut self, core: &mut Core, now: Mono) {
        let journal = core.machine.journal(now);
        let since = std::mem::replace(&mut self.published, journal.written());
        let edges = journal.after(since).filter_map(|entry| match entry.event {
            JournalEvent::Edge(Edge::On) => Some(true),
            JournalEvent::Edge(Edge::Off) => Some(false),
            _ => None,
        });
        for is_on in edges.collect::<Vec<_>>() {
            self.send(core, now, is_on);
        }
    }

    /// Tells all clients that the machine was switched.
    pub(crate) fn send(&mut self, core: &mut Core, now: Mono, is_on: bool) {
        let vendor = &core.personality.quirks.events;
        if !self.is_enabled.unwrap_or(vendor.is_enabled) || core.faults.unreachable(now) {
            return;
        }
        self.last_event += 1;
        let id = self.last_event;
        for one in self.open() {
            let event = json!({
                "@odata.type": "#Event.v1_4_0.Event", "Id": id.to_string(), "Name": "Event Log",
                "Context": one.shown.get("Context"),
                "Events": [{
                    "EventId": id.to_string(), "EventTimestamp": date(now), "MemberId": "0",
                    "MessageId": if is_on { vendor.on } else { vendor.off }, "MessageArgs": [],
                }],
            });
            let mut text = format!("{event:#}");
            if one.is_stream {
                text = format!("id: {id}\ndata: {}\n\n", text.replace('\n', "\ndata: "));
            }
            let sent = one.queue.as_ref().map(|queue| queue.try_send(text.into()));
            core.counters.events += u64::from(matches!(sent, Some(Ok(()))));
        }
    }

    /// Handles `EventService` and its subresources, and the path of the stream. `rest` is the path
    /// below the service root.
    pub(super) fn handle(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
        rest: &str,
    ) -> Option<RedfishResponse> {
        let vendor = &core.personality.quirks.events;
        let below = rest.strip_prefix("/EventService");
        if below.is_none() && vendor.stream != Some(rest) {
            return None;
        }
        self.publish(core, now);
        self.subscriptions
            .retain(|one| !one.queue.as_ref().is_some_and(Sender::is_closed));
        let base = format!("{}{ROOT}/EventService", request.prefix);
        Some(match (below.unwrap_or_default(), request.method) {
            (_, &Method::GET) if vendor.stream == Some(rest) => self.stream(),
            ("", &Method::PATCH) => match request.json()["ServiceEnabled"].as_bool() {
                Some(is_enabled) => {
                    self.is_enabled = Some(is_enabled);
                    RedfishResponse::empty(204)
                }
                None => RedfishResponse::missing_property("ServiceEnabled"),
            },
            ("", _) => only_get(request, || self.service(vendor, request.prefix, &base)),
            ("/Subscriptions", &Method::POST) => self.subscribe(vendor, &base, request),
            ("/Subscriptions", _) => only_get(request, || {
                let ids = self.subscriptions.iter().map(|one| one.id);
                let mut all = collection(&format!("{base}/Subscriptions"), "EventDestination", ids);
                all["Name"] = "Event Subscriptions".into();
                all
            }),
            (below, _) => self.subscription(request, below.strip_prefix("/Subscriptions/")),
        })
    }

    fn service(&self, vendor: &EventService, prefix: &str, base: &str) -> Value {
        let mut service = json!({
            "@odata.id": base,
            "@odata.type": "#EventService.v1_7_0.EventService",
            "Id": "EventService", "Name": "Event Service",
            "ServiceEnabled": self.is_enabled.unwrap_or(vendor.is_enabled),
            "DeliveryRetryAttempts": RETRIES, "DeliveryRetryIntervalSeconds": vendor.retry_s,
            "Subscriptions": {"@odata.id": format!("{base}/Subscriptions")},
        });
        if let Some(path) = vendor.stream {
            service["ServerSentEventUri"] = format!("{prefix}{ROOT}{path}").into();
        }
        service
    }

    fn add(&mut self, is_stream: bool, mut shown: Map<String, Value>) -> Value {
        self.last += 1;
        shown.insert("Id".to_owned(), self.last.to_string().into());
        shown.insert("Name".to_owned(), "Subscription".into());
        self.subscriptions.push(Subscription {
            id: self.last,
            is_stream,
            shown: shown.clone(),
            queue: None,
        });
        Value::Object(shown)
    }

    /// Accepts a stream. One too many gets the same response, which then ends at once.
    pub(super) fn stream(&mut self) -> RedfishResponse {
        let streams = self.open().filter(|one| one.is_stream).count();
        if streams < STREAMS_MAX && self.subscriptions.len() < SUBSCRIPTIONS_MAX {
            let shown = Map::from_iter([("SubscriptionType".to_owned(), "SSE".into())]);
            self.add(true, shown);
        }
        RedfishResponse {
            is_stream: true,
            ..RedfishResponse::empty(200)
        }
    }

    fn subscribe(
        &mut self,
        vendor: &EventService,
        base: &str,
        request: &Request<'_>,
    ) -> RedfishResponse {
        let Value::Object(mut body) = request.json() else {
            return RedfishResponse::malformed();
        };
        let Some(destination) = body.get("Destination").and_then(Value::as_str) else {
            return RedfishResponse::missing_property("Destination");
        };
        if vendor.needs_https && !destination.starts_with("https://") {
            let text = "The value of the property Destination is not an HTTPS address.";
            return RedfishResponse::bad_request("PropertyValueFormatError", text);
        }
        if let Some(name) = vendor.refused.iter().find(|name| body.contains_key(**name)) {
            return RedfishResponse::unknown_property(name);
        }
        if self.subscriptions.len() >= SUBSCRIPTIONS_MAX {
            let text = "The resource cannot be created: the limit is reached.";
            return RedfishResponse::bad_request("ResourceExhaustion", text);
        }
        if !vendor.keeps_context {
            body.remove("Context");
        }
        let shown = self.add(false, body);
        RedfishResponse {
            status: 201,
            location: Some(format!("{base}/Subscriptions/{}", self.last)),
            ..RedfishResponse::json(&shown)
        }
    }

    fn subscription(&mut self, request: &Request<'_>, id: Option<&str>) -> RedfishResponse {
        let id = id.and_then(|id| id.parse().ok());
        let Some(found) = self.subscriptions.iter().find(|one| Some(one.id) == id) else {
            return RedfishResponse::not_found(request.path);
        };
        if request.method != Method::DELETE {
            return only_get(request, || Value::Object(found.shown.clone()));
        }
        self.subscriptions.retain(|one| Some(one.id) != id);
        RedfishResponse::empty(204)
    }
}
