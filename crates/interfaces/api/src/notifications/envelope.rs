//! Converts a notification to messages of oslo.messaging's driver `messagingv2`, one for each
//! topic.

use crate::http::ident::random_uuid;
use crate::v1::payloads::payload;
use baton_config::sections::NotificationLevel;
use baton_model::env::Entropy;
use baton_model::ids::WallMs;
use baton_model::notification::{Action, Notification, Status};
use baton_model::port::broker::Message;
use jiff::Timestamp;
use serde::Serialize;
use serde_json::json;
use std::sync::Arc;

/// The data that all messages of a conductor share.
pub(super) struct Envelope {
    pub(super) host: String,
    pub(super) topics: Vec<String>,
    pub(super) entropy: Arc<dyn Entropy>,
}

/// Returns the level of a notification and its name.
pub(super) const fn level(notification: &Notification) -> (NotificationLevel, &'static str) {
    match notification.status {
        Status::Error => (NotificationLevel::Error, "error"),
        Status::Start | Status::End | Status::Success => (NotificationLevel::Info, "info"),
    }
}

impl Envelope {
    pub(super) fn messages(&self, notification: &Notification) -> Vec<Message> {
        let Some((subject, payload)) = payload(notification) else {
            return Vec::new();
        };
        let Notification {
            action, status, at, ..
        } = notification;
        // Consumers of notifications filter by the name of the Ironic service that sent them, so
        // use the name that Ironic would.
        let service = match action {
            Action::Create | Action::Update | Action::Delete | Action::MaintenanceSet => "api",
            Action::PowerSet(_) | Action::PowerStateCorrected(_) | Action::ProvisionSet { .. } => {
                "conductor"
            }
        };
        let event_type = format!(
            "baremetal.{subject}.{}.{}",
            action.as_str(),
            status.as_str()
        );
        self.wrap((service, &event_type), level(notification).1, *at, payload)
    }

    /// Builds one message per topic for an event of an Ironic service.
    pub(super) fn wrap(
        &self,
        (service, event_type): (&str, &str),
        level: &str,
        at: WallMs,
        payload: impl Serialize,
    ) -> Vec<Message> {
        let at = Timestamp::from_millisecond(at.0.cast_signed()).unwrap_or_default();
        let mut message = json!({
            "message_id": random_uuid(&*self.entropy),
            "publisher_id": format!("ironic-{service}.{}", self.host),
            "event_type": event_type,
            "priority": level.to_uppercase(),
            "timestamp": at.strftime("%Y-%m-%d %H:%M:%S%.6f").to_string(),
            "payload": payload,
        });
        let for_topic = |topic| {
            // Each message gets its own `_unique_id`, because an oslo.messaging listener skips a
            // message whose id it has recently seen, even on another topic.
            message["_unique_id"] = random_uuid(&*self.entropy).simple().to_string().into();
            let mut body =
                json!({"oslo.version": "2.0", "oslo.message": message.to_string()}).to_string();
            // The memory limit for unsent messages counts only the length of each body, so spare
            // capacity would be uncounted memory.
            body.shrink_to_fit();
            Message {
                queue: format!("{topic}.{level}"),
                body,
            }
        };
        self.topics.iter().map(for_topic).collect()
    }
}
