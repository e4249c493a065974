//! `[oslo_messaging_notifications]` and `[oslo_messaging_rabbit]`: the broker that gets
//! notifications.

use crate::option::choice::choice;
use crate::option::kinds::TransportUrl;
use crate::option::raw::Nothing;
use crate::option::section::section;
use std::path::PathBuf;

choice! {
    /// The lowest level of the notifications that are sent.
    #[derive(PartialOrd, Ord)]
    pub enum NotificationLevel {
        /// All notifications are sent.
        Debug = "debug",
        /// All notifications are sent.
        Info = "info",
        /// Only notifications about failures are sent.
        Warning = "warning",
        /// Only notifications about failures are sent.
        Error = "error",
        /// Nothing is sent, because no notification has this level.
        Critical = "critical",
    }
}

choice! {
    /// How notifications are sent.
    pub enum NotificationDriver {
        /// In version 2 of the format of oslo.messaging.
        MessagingV2 = "messagingv2",
        /// Not at all.
        Noop = "noop",
    }
}

section! {
    /// Where notifications go, if `DEFAULT.notification_level` or `sensor_data.send_sensor_data` is
    /// set.
    pub struct NotificationsSection in "oslo_messaging_notifications";
    fixed because "the client of RabbitMQ is created when the conductor starts";

    /// Format of the messages. With `noop`, none are sent.
    driver: NotificationDriver = "messagingv2";
    /// The RabbitMQ servers: `rabbit://user:password@host:port,user:password@host:port/vhost`.
    /// Unset: `DEFAULT.transport_url`.
    transport_url: Option<TransportUrl> = Nothing;
    /// Topics that get the periodic sensor readings. Empty: they are not sent.
    topics: Vec<String> = ["notifications"];
}

section! {
    /// The connection to RabbitMQ, and how baton creates an exchange or a queue that is missing.
    /// Use the same values as the services that consume the notifications.
    pub struct RabbitSection in "oslo_messaging_rabbit";
    fixed because "the client of RabbitMQ is created when the conductor starts";

    /// Connect with TLS. The certificate of a server must be issued for its name in
    /// `transport_url`.
    ssl: bool = false;
    /// CA certificates for the servers, in PEM. Unset: those of the system.
    ssl_ca_file: Option<PathBuf> = Nothing;
    /// Client certificate, in PEM.
    ssl_cert_file: Option<PathBuf> = Nothing;
    /// Private key of the client certificate. Unset: the key is in `ssl_cert_file`.
    ssl_key_file: Option<PathBuf> = Nothing;
    /// The exchange and the queues survive a restart of RabbitMQ.
    amqp_durable_queues: bool = false;
    /// Create the queues as quorum queues. The queues and the exchange are then always durable.
    rabbit_quorum_queue: bool = false;
    /// How many times a quorum queue redelivers a message before dropping the message. 0: the
    /// default of RabbitMQ.
    rabbit_quorum_delivery_limit: u32 = 0;
}
