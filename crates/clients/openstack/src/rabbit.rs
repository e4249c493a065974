//! The client of RabbitMQ. It publishes to a topic exchange, as oslo.messaging does. It also
//! declares a queue for each routing key, so that RabbitMQ keeps the messages until a consumer
//! connects.

mod channel;

use amqprs::channel::{ExchangeDeclareArguments, QueueBindArguments, QueueDeclareArguments};
use amqprs::connection::{Connection, OpenConnectionArguments};
use amqprs::tls::TlsAdaptor;
use amqprs::{FieldTable, FieldValue};
use baton_config::sections::RabbitSection;
use baton_config::tls::{self, CertificateError};
use baton_config::{Config, TransportHost, TransportUrl};
use baton_model::port::BoxFuture;
use baton_model::port::broker::{Broker, Message};
use channel::{Channel, RabbitError};
use futures_util::FutureExt as _;
use rustls::ClientConfig;
use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for connecting and logging in at one server, which normally takes milliseconds. The
/// timeout leaves room for one lost DNS response, which costs 5 s.
const CONNECT_LIMIT: Duration = Duration::from_secs(10);

/// The heartbeat interval; the connection is closed after two intervals of silence. RabbitMQ
/// recommends 5 to 20 s.
const HEARTBEAT_S: u16 = 10;

/// Timeout for publishing a batch to a server that still sends heartbeats. The timeout is long
/// because RabbitMQ stops reading from publishers while it lacks memory or disk space. Reconnecting
/// would not help then, and would only send a duplicate of the batch.
const PUBLISH_LIMIT: Duration = Duration::from_secs(600);

/// The client of one RabbitMQ cluster. It has one connection at most.
pub struct RabbitClient {
    /// The URL with the list of servers. The list is rotated after each failure, so its first host
    /// is the one in use, or the next to try.
    url: TransportUrl,
    exchange: String,
    options: RabbitSection,
    tls: Option<Arc<ClientConfig>>,
    /// The name under which RabbitMQ lists this client's connection.
    name: String,
    link: Option<Link>,
}

struct Link {
    channel: Channel,
    connection: Connection,
    /// The queues that are known to be bound to the exchange.
    queues: BTreeSet<String>,
}

impl RabbitClient {
    /// The client, not connected yet; `None` if no notifications are to be sent.
    ///
    /// # Errors
    /// If a certificate or key of `[oslo_messaging_rabbit]` cannot be used.
    pub fn from_config(config: &Config) -> Result<Option<Self>, CertificateError> {
        let Some(url) = config.notification_url() else {
            return Ok(None);
        };
        let options = &config.oslo_messaging_rabbit;
        Ok(Some(Self {
            url: url.clone(),
            exchange: config.default.control_exchange.clone(),
            options: options.clone(),
            tls: options
                .ssl
                .then(|| tls_of(options).map(Arc::new))
                .transpose()?,
            name: format!("baton {}", config.host()),
            link: None,
        }))
    }

    async fn connect(&self, host: &TransportHost) -> Result<Link, RabbitError> {
        let mut login =
            OpenConnectionArguments::new(&host.name, host.port, &host.user, host.password.expose());
        login
            .virtual_host(&self.url.vhost)
            .connection_name(&self.name)
            .heartbeat(HEARTBEAT_S);
        if let Some(tls) = &self.tls {
            let name = host.name.trim_matches(['[', ']']).to_owned();
            login.tls_adaptor(TlsAdaptor::new(Arc::clone(tls).into(), name));
        }
        let connection = Connection::open(&login).await.map_err(RabbitError::Login)?;
        Ok(Link {
            channel: Channel::open(&connection).await?,
            connection,
            queues: BTreeSet::new(),
        })
    }

    /// Creates the exchange and the queue `name` if they are missing, and binds the queue to the
    /// exchange.
    async fn declare(&self, link: &mut Link, name: &str) -> Result<(), RabbitError> {
        let Link {
            channel,
            connection,
            ..
        } = link;
        let durable = self.options.amqp_durable_queues || self.options.rabbit_quorum_queue;
        let exchange = ExchangeDeclareArguments::new(&self.exchange, "topic")
            .durable(durable)
            .finish();
        let outcome = channel.amqp.exchange_declare(exchange).await;
        channel.declared(connection, outcome).await?;
        let queue = QueueDeclareArguments::new(name)
            .durable(durable)
            .arguments(queue_arguments(&self.options))
            .finish();
        let outcome = channel.amqp.queue_declare(queue).await;
        channel.declared(connection, outcome.map(drop)).await?;
        let binding = QueueBindArguments::new(name, &self.exchange, name);
        let outcome = channel.amqp.queue_bind(binding).await;
        outcome.map_err(|error| channel.cause(error))
    }

    /// Publishes a batch to one server. The connection is kept for reuse only if that succeeds.
    async fn publish_at(
        &mut self,
        host: &TransportHost,
        batch: &[Message],
    ) -> Result<Vec<usize>, RabbitError> {
        let mut link = match self.link.take().filter(|link| link.connection.is_open()) {
            Some(link) => link,
            None => within(CONNECT_LIMIT, self.connect(host)).await?,
        };
        let rejected = within(PUBLISH_LIMIT, async {
            for message in batch {
                if link.queues.insert(message.queue.clone()) {
                    self.declare(&mut link, &message.queue).await?;
                }
            }
            link.channel.publish(&self.exchange, batch).await
        })
        .await?;
        self.link = Some(link);
        Ok(rejected)
    }
}

impl Broker for RabbitClient {
    fn publish<'a>(
        &'a mut self,
        batch: &'a [Message],
    ) -> BoxFuture<'a, Result<Vec<usize>, String>> {
        Box::pin(async move {
            let mut errors = Vec::new();
            for host in self.url.hosts.clone() {
                match self.publish_at(&host, batch).await {
                    Ok(rejected) => return Ok(rejected),
                    Err(error) => errors.push(format!("{}:{}: {error}", host.name, host.port)),
                }
                self.url.hosts.rotate_left(1);
            }
            Err(errors.join("; "))
        })
    }
}

/// Runs a call of the AMQP library with a timeout. Also catches panics, because the library panics
/// on some unexpected responses.
fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, RabbitError>>,
) -> impl Future<Output = Result<T, RabbitError>> {
    let work = AssertUnwindSafe(Box::pin(work)).catch_unwind();
    tokio::time::timeout(limit, work).map(move |outcome| {
        outcome
            .map_err(|_| RabbitError::Silent(limit))?
            .map_err(|_| RabbitError::Garbled)?
    })
}

fn queue_arguments(options: &RabbitSection) -> FieldTable {
    let mut table = FieldTable::new();
    let mut set =
        |name: &str, value| table.insert(name.try_into().expect("the name is short"), value);
    if options.rabbit_quorum_queue {
        set("x-queue-type", FieldValue::from("quorum"));
        if let limit @ 1.. = options.rabbit_quorum_delivery_limit {
            set("x-delivery-limit", FieldValue::l(limit.into()));
        }
    }
    table
}

#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs during the start")
)]
fn tls_of(options: &RabbitSection) -> Result<ClientConfig, CertificateError> {
    let trust = tls::client(options.ssl_ca_file.as_deref(), false)?;
    let Some(certificate) = &options.ssl_cert_file else {
        return Ok(trust.with_no_client_auth());
    };
    let key = options.ssl_key_file.as_ref().unwrap_or(certificate);
    Ok(trust.with_client_cert_resolver(tls::client_certificate(certificate, key)?))
}
