//! Carries notifications from the state machine to the message broker.
//!
//! ```text
//! state machine ──▶ inbox: records ──▶ backlog: messages ──▶ broker, one batch at a time
//! ```
//!
//! No stage waits for the next: what does not fit is dropped and counted. Records become messages
//! at once, because the size of a message is known, and it has no config drive.
//!
//! Sensor readings have a queue of their own. They are sent only while the backlog is empty, and
//! never again: newer ones follow.

mod envelope;
pub(crate) mod metrics;
mod sensors;

use baton_config::Config;
use baton_config::sections::NotificationLevel;
use baton_model::env::Env;
use baton_model::ids::{LogIndex, WallMs};
use baton_model::machine::Sensor;
use baton_model::node::record::NodeRecord;
use baton_model::notification::{Notification, Subject};
use baton_model::port::broker::{Broker, Message, SensorSink};
use baton_model::port::cluster::ChangeSink;
use baton_model::state::Change;
use envelope::{Envelope, level};
use metrics::NotificationMetrics;
use sensors::SensorData;
use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, Receiver, Sender, UnboundedReceiver, UnboundedSender};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Capacity of the inbox, which holds notifications not yet converted to messages. A conductor can
/// have 4096 Raft proposals in flight, and this allows four notifications for each proposal.
const INBOX_MAX: usize = 16_384;

/// Capacity of the inbox in bytes, because a notification keeps an old version of its record in
/// memory. It is enough for a thousand deployments with config drives.
const INBOX_BYTES_MAX: usize = 128 << 20;

/// Maximum number of messages in a batch. The sender waits for the broker's publisher confirms of a
/// whole batch together. After a lost connection the batch is sent again, so its messages can be
/// delivered twice.
const BATCH_MAX: usize = 200;

/// How long rejected messages are sent again. RabbitMQ rejects them while the server of a classic
/// queue restarts. It also does so for a full queue, which must not hold up the other queues.
const REJECTING_MAX: Duration = Duration::from_secs(30);

/// Capacity of the queue of sensor reads; one read has all sensors of one machine. If 10,000
/// machines are read per minute, the queue holds the reads of 12 s. A full queue takes about 10
/// MiB.
const READINGS_MAX: usize = 2048;

/// Sensor reads per batch. Other notifications wait for at most one such batch.
const READINGS_BATCH_MAX: usize = 32;

/// Maximum size of a message; larger ones are dropped. A message beyond RabbitMQ's limit (16 MiB by
/// default) would make every retry of its batch fail. Typical messages have 2 to 5 KiB.
const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// Bounds of the exponential backoff after a failure. A restart of RabbitMQ takes longer than the
/// maximum.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// How long a stopping conductor waits for the broker. A healthy broker needs milliseconds.
const FLUSH_LIMIT: Duration = Duration::from_secs(2);

/// Sends the notifications of one conductor to the broker. It has to be registered with the Raft
/// state machine, which produces the notifications.
pub struct Notifications {
    /// `None`: nothing is sent.
    level: Option<NotificationLevel>,
    topics: u64,
    /// The queue to the sending task. A `None` item ends the task, after the task has sent all
    /// earlier notifications.
    inbox: Sender<Option<(Notification, OwnedSemaphorePermit)>>,
    inbox_bytes: Arc<Semaphore>,
    /// The number of topics for sensor readings. 0: no readings are sent.
    sensor_topics: u64,
    readings: Sender<SensorData>,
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
        let (readings, waiting) = mpsc::channel(READINGS_MAX);
        let sensor_topics = broker
            .as_ref()
            .map_or(0, |_| config.sensor_topics().len() as u64);
        if let Some(broker) = broker {
            let envelope = |topics: &[String]| Envelope {
                host: config.host(),
                topics: topics.into(),
                entropy: env.entropy.clone(),
            };
            let backlog = Backlog {
                envelope: envelope(topics),
                sensor_envelope: envelope(config.sensor_topics()),
                free_bytes: AtomicUsize::new((config.notifier.backlog_mib as usize) << 20),
                metrics: metrics.clone(),
            };
            runtime.spawn(backlog.run(records, waiting, broker));
        }
        Self {
            level,
            topics: topics.len() as u64,
            inbox,
            inbox_bytes: Arc::new(Semaphore::new(INBOX_BYTES_MAX)),
            sensor_topics,
            readings,
            metrics,
        }
    }

    /// Returns the sender's counters.
    #[must_use]
    pub fn metrics(&self) -> NotificationMetrics {
        self.metrics.clone()
    }

    /// Flushes pending notifications within a short timeout, and logs how many are lost.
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
        if !is_wanted {
            return;
        }
        let bytes = u32::try_from(free_form_bytes(&notification.subject)).unwrap_or(u32::MAX);
        if let Ok(permit) = self.inbox_bytes.clone().try_acquire_many_owned(bytes)
            && let Ok(slot) = self.inbox.try_reserve()
        {
            slot.send(Some((notification.clone(), permit)));
        } else {
            self.metrics.dropped.inc_by(self.topics);
        }
    }
}

/// Returns the size of the fields that users can make large.
fn free_form_bytes(subject: &Subject) -> usize {
    match subject {
        Subject::Object(object) => object.body.len(),
        Subject::Node(node) => {
            let own = [
                &node.driver_info,
                &node.driver_internal_info,
                &node.properties,
                node.instance_info.summary(),
                &node.target_raid_config,
            ];
            let kept =
                ["extra", "network_data"].map(|name| node.kept.get(name).unwrap_or_default());
            own.iter()
                .map(|json| json.len())
                .chain(kept.map(str::len))
                .sum()
        }
    }
}

impl SensorSink for Notifications {
    fn sensed(&self, node: &Arc<NodeRecord>, at: WallMs, sensors: &[Sensor]) {
        if self.sensor_topics > 0
            && let Ok(permit) = self.readings.try_reserve()
        {
            permit.send(SensorData {
                node: node.clone(),
                at,
                sensors: sensors.into(),
            });
        } else {
            self.metrics.dropped.inc_by(self.sensor_topics);
        }
    }
}

struct Backlog {
    envelope: Envelope,
    sensor_envelope: Envelope,
    /// Remaining byte budget of the message channel, including the batch in flight.
    free_bytes: AtomicUsize,
    metrics: NotificationMetrics,
}

impl Backlog {
    async fn run(
        self,
        mut inbox: Receiver<Option<(Notification, OwnedSemaphorePermit)>>,
        readings: Receiver<SensorData>,
        broker: impl Broker,
    ) {
        let (backlog, messages) = mpsc::unbounded_channel();
        let work = futures_util::future::join(
            self.fill(&mut inbox, backlog),
            self.send(messages, readings, broker),
        );
        tokio::select! {
            biased;
            () = self.metrics.keep_reporting() => {}
            _ = work => {}
        }
    }

    async fn fill(
        &self,
        inbox: &mut Receiver<Option<(Notification, OwnedSemaphorePermit)>>,
        backlog: UnboundedSender<Message>,
    ) {
        while let Some(Some((notification, _permit))) = inbox.recv().await {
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
            // Yield, because the API runs on the same threads as this task.
            tokio::task::yield_now().await;
        }
    }

    async fn send(
        &self,
        mut backlog: UnboundedReceiver<Message>,
        mut readings: Receiver<SensorData>,
        mut broker: impl Broker,
    ) {
        // Send an empty batch first, so that wrong credentials for the broker are logged at
        // startup.
        deliver(&mut broker, &[], &mut None).await;
        // After a failure to send readings, the time until which they are paused.
        let mut paused = None;
        // Since when each batch has had a rejected message.
        let mut rejecting = None;
        loop {
            let (mut batch, mut reads) = (Vec::new(), Vec::new());
            let next_reads = async {
                if let Some(until) = paused {
                    sleep_until(until).await;
                }
                readings.recv_many(&mut reads, READINGS_BATCH_MAX).await
            };
            tokio::select! {
                biased;
                count = backlog.recv_many(&mut batch, BATCH_MAX) => if count == 0 {
                    return;
                },
                1.. = next_reads => {}
            }
            let lost = if reads.is_empty() {
                let rejected = deliver(&mut broker, &batch, &mut rejecting).await;
                for message in &batch {
                    self.free_bytes.fetch_add(message.body.len(), Relaxed);
                    self.metrics.waiting.dec();
                }
                rejected
            } else {
                batch.extend(
                    reads
                        .iter()
                        .flat_map(|read| read.messages(&self.sensor_envelope)),
                );
                let result = broker.publish(&batch).await;
                if let (Err(error), None) = (&result, paused) {
                    tracing::warn!(event = "notifications_failing", %error, "could not send sensor readings to RabbitMQ");
                }
                paused = result.is_err().then(|| Instant::now() + PAUSE_MAX);
                result.map_or(batch.len(), |rejected| rejected.len())
            };
            self.metrics.dropped.inc_by(lost as u64);
            self.metrics.sent.inc_by((batch.len() - lost) as u64);
        }
    }
}

/// Retries a batch until the broker responds, and its rejected messages until the broker has been
/// `rejecting` for too long. Returns the number of messages that stay rejected.
async fn deliver(
    broker: &mut impl Broker,
    batch: &[Message],
    rejecting: &mut Option<Instant>,
) -> usize {
    let (mut batch, mut pause, mut logged) = (Cow::Borrowed(batch), PAUSE_MIN, None);
    loop {
        match broker.publish(&batch).await {
            Ok(rejected) => {
                if logged.take().is_some() {
                    tracing::info!("RabbitMQ accepts notifications again");
                }
                *rejecting = (!rejected.is_empty()).then(|| rejecting.unwrap_or_else(Instant::now));
                if rejecting.is_none_or(|since| since.elapsed() >= REJECTING_MAX) {
                    return rejected.len();
                }
                batch = rejected.into_iter().map(|at| batch[at].clone()).collect();
            }
            Err(error) if logged.as_ref() == Some(&error) => {}
            Err(error) => {
                tracing::warn!(event = "notifications_failing", %error, "could not send notifications to RabbitMQ; retrying");
                logged = Some(error);
            }
        }
        sleep(pause).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::port::BoxFuture;

    /// Rejects the last message of each batch until a certain time, and counts the others.
    struct Rejecting {
        until: Instant,
        accepted: usize,
    }

    impl Broker for Rejecting {
        fn publish<'a>(
            &'a mut self,
            batch: &'a [Message],
        ) -> BoxFuture<'a, Result<Vec<usize>, String>> {
            let rejected = Vec::from_iter((Instant::now() < self.until).then(|| batch.len() - 1));
            self.accepted += batch.len() - rejected.len();
            Box::pin(async { Ok(rejected) })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rejected_messages_outlast_a_restart_and_a_full_queue_delays_only_one_batch() {
        let message = Message {
            queue: "q".into(),
            body: String::new(),
        };
        let batch = [message.clone(), message];
        for (seconds, lost) in [(20, 0), (3600, 1)] {
            let until = Instant::now() + Duration::from_secs(seconds);
            let (mut broker, mut since) = (Rejecting { until, accepted: 0 }, None);
            assert_eq!(deliver(&mut broker, &batch, &mut since).await, lost);
            let began = Instant::now();
            assert_eq!(deliver(&mut broker, &batch, &mut since).await, lost);
            assert_eq!(
                (began.elapsed(), broker.accepted),
                (Duration::ZERO, 4 - 2 * lost)
            );
        }
    }
}
