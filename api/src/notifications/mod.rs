//! Carries notifications from the state machine to the message broker.
//!
//! ```text
//! state machine ──▶ inbox: records ──▶ backlog: messages ──▶ broker, one batch at a time
//! ```
//!
//! No stage waits for the next: what does not fit is dropped and counted. Records become messages at once, because the size of a
//! message is known, and it has no config drive.

mod envelope;
pub(crate) mod metrics;

use baton_config::Config;
use baton_config::sections::NotificationLevel;
use baton_model::env::Env;
use baton_model::ids::LogIndex;
use baton_model::notification::Notification;
use baton_model::port::broker::{Broker, Message};
use baton_model::port::cluster::ChangeSink;
use baton_model::state::Change;
use envelope::{Envelope, level};
use metrics::NotificationMetrics;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, Receiver, Sender, UnboundedReceiver, UnboundedSender};
use tokio::time::{sleep, timeout};

/// Notifications that are no messages yet: four for each of the 4096 proposals that a conductor can have in progress.
const INBOX_MAX: usize = 16_384;

/// Messages that share one wait for confirms. As many can arrive twice after a lost connection.
const BATCH_MAX: usize = 200;

/// A message beyond the limit of RabbitMQ (16 MiB by default) would fail its batch for ever. Usual ones have 2 to 5 KiB.
const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// The pause after a failure doubles between these. A restart of RabbitMQ takes longer than the second one.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// How long a conductor that stops waits for the broker. A working one needs milliseconds.
const FLUSH_LIMIT: Duration = Duration::from_secs(2);

/// The sender of one conductor. It has to be registered with the state machine.
pub struct Notifications {
    /// `None`: nothing is sent.
    level: Option<NotificationLevel>,
    topics: u64,
    /// `None` ends the task, after it has sent what came before.
    inbox: Sender<Option<Notification>>,
    metrics: NotificationMetrics,
}

impl Notifications {
    /// Starts to send on `runtime`, if there is a broker.
    pub fn start(
        config: &Config,
        env: &Env,
        broker: Option<impl Broker + 'static>,
        runtime: &Handle,
    ) -> Self {
        let (inbox, records) = mpsc::channel(INBOX_MAX);
        let topics = &config.default.versioned_notifications_topics;
        let metrics = NotificationMetrics::default();
        let level = config
            .default
            .notification_level
            .filter(|_| broker.is_some());
        if let Some(broker) = broker {
            let backlog = Backlog {
                envelope: Envelope {
                    host: config.host(),
                    topics: topics.clone(),
                    entropy: env.entropy.clone(),
                },
                free_bytes: AtomicUsize::new((config.notifier.backlog_mib as usize) << 20),
                metrics: metrics.clone(),
            };
            runtime.spawn(backlog.run(records, broker));
        }
        Self {
            level,
            topics: topics.len() as u64,
            inbox,
            metrics,
        }
    }

    /// Its numbers.
    #[must_use]
    pub fn metrics(&self) -> NotificationMetrics {
        self.metrics.clone()
    }

    /// Sends what is waiting, if the broker takes it soon, and logs what is lost.
    pub async fn stop(&self) {
        let flushed = timeout(FLUSH_LIMIT, async {
            drop(self.inbox.send(None).await);
            self.inbox.closed().await;
        });
        if flushed.await.is_err() {
            self.metrics
                .dropped
                .inc_by(self.metrics.waiting.get().unsigned_abs());
        }
        self.metrics.report();
    }
}

impl ChangeSink for Notifications {
    fn applied(&self, _: LogIndex, _: &[Change]) {}

    fn reset(&self, _: LogIndex) {}

    fn wants_notifications(&self) -> bool {
        self.level.is_some()
    }

    fn notify(&self, notification: &Notification) {
        let is_wanted = self
            .level
            .is_some_and(|least| level(notification).0 >= least);
        if is_wanted && self.inbox.try_send(Some(notification.clone())).is_err() {
            self.metrics.dropped.inc_by(self.topics);
        }
    }
}

struct Backlog {
    envelope: Envelope,
    /// The bound of the channel of messages, together with the batch that is being sent.
    free_bytes: AtomicUsize,
    metrics: NotificationMetrics,
}

impl Backlog {
    async fn run(self, mut inbox: Receiver<Option<Notification>>, broker: impl Broker) {
        let (backlog, messages) = mpsc::unbounded_channel();
        let work =
            futures_util::future::join(self.fill(&mut inbox, backlog), self.send(messages, broker));
        tokio::select! {
            biased;
            () = self.metrics.keep_reporting() => {}
            _ = work => {}
        }
    }

    async fn fill(
        &self,
        inbox: &mut Receiver<Option<Notification>>,
        backlog: UnboundedSender<Message>,
    ) {
        while let Some(Some(notification)) = inbox.recv().await {
            for message in self.envelope.messages(&notification) {
                let bytes = message.body.len();
                if bytes <= self.free_bytes.load(Relaxed).min(MESSAGE_BYTES_MAX)
                    && backlog.send(message).is_ok()
                {
                    self.free_bytes.fetch_sub(bytes, Relaxed);
                    self.metrics.waiting.inc();
                } else {
                    self.metrics.dropped.inc();
                }
            }
            // The API and Raft run on the same threads.
            tokio::task::yield_now().await;
        }
    }

    async fn send(&self, mut backlog: UnboundedReceiver<Message>, mut broker: impl Broker) {
        // The first batch is empty, so that a wrong login is logged at the start.
        let mut batch = Vec::new();
        loop {
            let rejected = deliver(&mut broker, &batch).await;
            self.metrics.dropped.inc_by(rejected as u64);
            self.metrics.sent.inc_by((batch.len() - rejected) as u64);
            for message in batch.drain(..) {
                self.free_bytes.fetch_add(message.body.len(), Relaxed);
                self.metrics.waiting.dec();
            }
            if backlog.recv_many(&mut batch, BATCH_MAX).await == 0 {
                return;
            }
        }
    }
}

/// Repeats a batch until the broker has answered it; how many messages it has rejected.
async fn deliver(broker: &mut impl Broker, batch: &[Message]) -> usize {
    let (mut pause, mut logged) = (PAUSE_MIN, None);
    loop {
        match broker.publish(batch).await {
            Ok(rejected) => {
                if logged.is_some() {
                    tracing::info!("RabbitMQ takes notifications again");
                }
                return rejected;
            }
            Err(error) if logged.as_ref() == Some(&error) => {}
            Err(error) => {
                tracing::warn!(event = "notifications_failing", %error, "could not send notifications to RabbitMQ; trying again");
                logged = Some(error);
            }
        }
        sleep(pause).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
}
