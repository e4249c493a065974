//! The event subscriptions of a simulated BMC.

use super::ROOT;
use super::message::{RedfishResponse, Request, only_get};
use super::parts::collection;
use hyper::Method;
use serde_json::{Map, Value, json};

/// Maximum number of subscriptions of one BMC.
const SUBSCRIPTIONS_MAX: usize = 8;

/// The event subscriptions of one BMC.
#[derive(Clone, Debug, Default)]
pub struct EventSubscriptions {
    subscriptions: Vec<(u32, Map<String, Value>)>,
    last: u32,
}

impl EventSubscriptions {
    /// Handles `EventService` and its subresources.
    pub(super) fn events(
        &mut self,
        request: &Request<'_>,
        below: (Option<&str>, Option<&str>),
    ) -> RedfishResponse {
        let base = format!("{}{ROOT}/EventService", request.prefix);
        match below {
            (None, None) => only_get(request, || {
                json!({
                    "@odata.id": base,
                    "@odata.type": "#EventService.v1_7_0.EventService",
                    "Id": "EventService", "Name": "Event Service", "ServiceEnabled": true,
                    "Subscriptions": {"@odata.id": format!("{base}/Subscriptions")},
                })
            }),
            (Some("Subscriptions"), None) if request.method == Method::POST => {
                self.subscribe(&base, request.body)
            }
            (Some("Subscriptions"), None) => only_get(request, || {
                let ids = self.subscriptions.iter().map(|(id, _)| id);
                let mut all = collection(&format!("{base}/Subscriptions"), "EventDestination", ids);
                all["Name"] = "Event Subscriptions".into();
                all
            }),
            (Some("Subscriptions"), Some(id)) => self.subscription(request, id),
            _nowhere => RedfishResponse::not_found(request.path),
        }
    }

    fn subscribe(&mut self, base: &str, body: &[u8]) -> RedfishResponse {
        let Ok(Value::Object(mut body)) = serde_json::from_slice(body) else {
            return RedfishResponse::bad_request("MalformedJSON", "The body is no JSON object.");
        };
        if !body.get("Destination").is_some_and(Value::is_string) {
            return RedfishResponse::missing_property("Destination");
        }
        if self.subscriptions.len() >= SUBSCRIPTIONS_MAX {
            let text = "The resource cannot be created: the limit is reached.";
            return RedfishResponse::bad_request("ResourceExhaustion", text);
        }
        self.last += 1;
        let id = self.last;
        body.insert("Id".to_owned(), id.to_string().into());
        body.insert("Name".to_owned(), "Subscription".into());
        let shown = Value::Object(body.clone()).to_string();
        self.subscriptions.push((id, body));
        RedfishResponse {
            status: 201,
            location: Some(format!("{base}/Subscriptions/{id}")),
            body: shown.into_bytes(),
            ..RedfishResponse::default()
        }
    }

    fn subscription(&mut self, request: &Request<'_>, id: &str) -> RedfishResponse {
        let found = self
            .subscriptions
            .iter()
            .position(|(known, _)| known.to_string() == id);
        match (found, request.method) {
            (None, _) => RedfishResponse::not_found(request.path),
            (Some(at), &Method::DELETE) => {
                self.subscriptions.remove(at);
                RedfishResponse::empty(204)
            }
            (Some(at), _) => only_get(request, || {
                let found = self.subscriptions.get(at);
                found.map_or(Value::Null, |(_, body)| Value::Object(body.clone()))
            }),
        }
    }
}
