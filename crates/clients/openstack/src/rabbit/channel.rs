//! An AMQP channel with publisher confirms. The AMQP library reports the server's confirms and
//! refusals to a callback; this module turns them into the `Result` of the call that caused them.

use amqprs::callbacks::ChannelCallback;
use amqprs::channel::{BasicPublishArguments, Channel as Amqp, ConfirmSelectArguments};
use amqprs::connection::Connection;
use amqprs::error::Error;
use amqprs::{Ack, BasicProperties, Cancel, CloseChannel, Nack, Return};
use baton_model::port::broker::Message;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::watch;

/// The AMQP reply code for declaring an exchange or queue that already exists with other
/// properties.
const PRECONDITION_FAILED: u16 = 406;

/// An error in publishing a batch to one server.
#[derive(Debug, thiserror::Error)]
pub(super) enum RabbitError {
    // A wrong password also ends up here, without a specific error: RabbitMQ just closes the
    // connection.
    #[error(
        "could not log in ({0}): if RabbitMQ runs there, check user, password, virtual host and `ssl`"
    )]
    Login(Error),
    #[error("no answer within {} s", .0.as_secs())]
    Silent(Duration),
    #[error("its answer could not be read")]
    Garbled,
    #[error("the connection was lost; the log of RabbitMQ may say why")]
    Lost,
    #[error("it answers {0} {1}")]
    Refused(u16, String),
}

impl From<Error> for RabbitError {
    /// Discards the library's error. After the login, such an error only says which of the
    /// library's internal queues is closed, which is useless to an operator.
    fn from(_: Error) -> Self {
        Self::Lost
    }
}

/// The confirms and refusals that the server has sent on a channel.
#[derive(Default)]
struct Confirms {
    /// The delivery tags of the unconfirmed messages.
    open: BTreeSet<u64>,
    /// The delivery tags of the messages in the current batch that a queue rejected.
    rejected: BTreeSet<u64>,
    refusal: Option<(u16, String)>,
    is_closed: bool,
}

pub(super) struct Channel {
    pub(super) amqp: Amqp,
    confirms: watch::Sender<Confirms>,
    /// The delivery tag of the last message; the server numbers the messages of a channel from 1.
    published: u64,
}

impl Channel {
    pub(super) async fn open(connection: &Connection) -> Result<Self, RabbitError> {
        let amqp = connection.open_channel(None).await?;
        let confirms = watch::Sender::default();
        amqp.register_callback(Callback(confirms.clone())).await?;
        amqp.confirm_select(ConfirmSelectArguments::new(false))
            .await?;
        Ok(Self {
            amqp,
            confirms,
            published: 0,
        })
    }

    /// Returns the server's refusal that caused `error`, if there is one; otherwise converts
    /// `error`.
    pub(super) fn cause(&self, error: Error) -> RabbitError {
        match self.confirms.borrow().refusal.clone() {
            Some((code, text)) => RabbitError::Refused(code, text),
            None => error.into(),
        }
    }

    /// Handles the outcome of declaring an exchange or queue. If the exchange or queue already
    /// exists with other properties, baton uses it as it is. The server closes the channel in that
    /// case, so this function opens a new channel.
    pub(super) async fn declared(
        &mut self,
        connection: &Connection,
        outcome: Result<(), Error>,
    ) -> Result<(), RabbitError> {
        match outcome.map_err(|error| self.cause(error)) {
            Err(RabbitError::Refused(PRECONDITION_FAILED, _)) => {
                *self = Self::open(connection).await?;
                Ok(())
            }
            other => other,
        }
    }

    /// Publishes all messages, waits for their confirms, and returns the positions of the
    /// rejected messages.
    pub(super) async fn publish(
        &mut self,
        exchange: &str,
        batch: &[Message],
    ) -> Result<Vec<usize>, RabbitError> {
        let properties = BasicProperties::default()
            .with_content_type("application/json")
            .with_content_encoding("utf-8")
            .with_persistence(true)
            .finish();
        let tags = (self.published + 1..).take(batch.len());
        self.confirms.send_modify(|answers| {
            answers.open = tags.clone().collect();
            answers.rejected.clear();
        });
        for message in batch {
            self.published += 1;
            // If someone has deleted the queue, `mandatory` makes the server return the message
            // instead of dropping it silently. The publish then fails, and the next connection
            // declares the queue again.
            let route = BasicPublishArguments::new(exchange, &message.queue)
                .mandatory(true)
                .finish();
            let body = message.body.clone().into_bytes();
            let outcome = self
                .amqp
                .basic_publish(properties.clone(), body, route)
                .await;
            outcome.map_err(|error| self.cause(error))?;
        }
        let mut confirms = self.confirms.subscribe();
        let is_over = |confirms: &Confirms| confirms.open.is_empty() || confirms.is_closed;
        let confirms = confirms
            .wait_for(is_over)
            .await
            .map_err(|_| RabbitError::Lost)?;
        match confirms.refusal.clone() {
            Some((code, text)) => Err(RabbitError::Refused(code, text)),
            None if confirms.open.is_empty() => {
                let rejected = tags
                    .enumerate()
                    .filter(|(_, tag)| confirms.rejected.contains(tag));
                Ok(rejected.map(|(position, _)| position).collect())
            }
            None => Err(RabbitError::Lost),
        }
    }
}

impl Confirms {
    /// Marks message `number` as confirmed, and with `multiple` all earlier messages too. Returns
    /// those that were still unconfirmed.
    fn settle(&mut self, number: u64, multiple: bool) -> Vec<u64> {
        let first = if multiple { 0 } else { number };
        self.open.extract_if(first..=number, |_| true).collect()
    }
}

/// Receives the server's confirms and refusals. The AMQP library drops this callback when the
/// channel or the connection ends.
struct Callback(watch::Sender<Confirms>);

impl Callback {
    fn refuse(&self, code: u16, text: &str) {
        self.0
            .send_modify(|confirms| confirms.refusal = Some((code, text.to_owned())));
    }
}

impl Drop for Callback {
    fn drop(&mut self) {
        self.0.send_modify(|confirms| confirms.is_closed = true);
    }
}

#[async_trait::async_trait]
impl ChannelCallback for Callback {
    async fn close(&mut self, _: &Amqp, close: CloseChannel) -> Result<(), Error> {
        self.refuse(close.reply_code(), close.reply_text());
        Ok(())
    }

    async fn cancel(&mut self, _: &Amqp, _: Cancel) -> Result<(), Error> {
        Ok(())
    }

    async fn flow(&mut self, _: &Amqp, active: bool) -> Result<bool, Error> {
        Ok(active)
    }

    async fn publish_ack(&mut self, _: &Amqp, ack: Ack) {
        self.0.send_modify(|confirms| {
            confirms.settle(ack.delivery_tag(), ack.mutiple());
        });
    }

    async fn publish_nack(&mut self, _: &Amqp, nack: Nack) {
        self.0.send_modify(|confirms| {
            let rejected = confirms.settle(nack.delivery_tag(), nack.multiple());
            confirms.rejected.extend(rejected);
        });
    }

    async fn publish_return(&mut self, _: &Amqp, back: Return, _: BasicProperties, _: Vec<u8>) {
        self.refuse(back.reply_code(), back.reply_text());
    }
}
