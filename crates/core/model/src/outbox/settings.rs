//! The settings and statistics of the outbox, which holds the power events that Nova has not
//! received yet. A power event tells Nova that a machine was powered on or off.

use std::collections::BTreeMap;
use std::time::Duration;

/// The batching and retry settings of the outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutboxSettings {
    /// The maximum number of events per request. Nova processes them one by one, about 10 ms each,
    /// so the default of 200 takes two seconds, far below any timeout. 200 events are 17 KiB, and
    /// Nova's default limit for a body is 112 KiB.
    pub batch_max: usize,
    /// How long an event waits for others to join its batch. Short compared with the minutes after
    /// which Nova would act on the old state.
    pub batch_wait: Duration,
    /// The limit of concurrent requests. No instance is in two of them at once. Four concurrent
    /// requests of 200 events each deliver 100,000 events in 15 s if Nova takes 100 ms per request.
    pub requests_max: usize,
    /// The first backoff after a failure; it doubles.
    pub backoff_min: Duration,
    /// The longest backoff, and so the longest delay after Nova has recovered.
    pub backoff_max: Duration,
    /// How long to wait before sending an event that the node's previous conductor could have sent
    /// too. That conductor could start a request for as long as it was allowed to act, and the
    /// request can then be in flight until its timeout. The wait covers both periods.
    pub handover_wait: Duration,
    /// How long after Nova's status 200 the server's power state is read back from Nova. With
    /// `None`, the status is trusted and nothing is read back.
    pub read_back: Option<Duration>,
    /// How often an event is sent again if the state that is read back from Nova still differs.
    pub repeats_max: u32,
}

impl Default for OutboxSettings {
    fn default() -> Self {
        Self {
            batch_max: 200,
            batch_wait: Duration::from_millis(50),
            requests_max: 4,
            backoff_min: Duration::from_secs(1),
            backoff_max: Duration::from_secs(60),
            handover_wait: Duration::from_millis(32_500),
            read_back: None,
            repeats_max: 3,
        }
    }
}

/// The delivery statistics for the power events of the nodes that this conductor manages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutboxStats {
    /// Undelivered events.
    pub depth: usize,
    /// How long this conductor has known of the oldest undelivered event.
    pub oldest: Duration,
    /// Events in requests that are in flight.
    pub in_flight: usize,
    /// Requests sent.
    pub requests: u64,
    /// Events that Nova accepted.
    pub accepted: u64,
    /// Events that Nova rejected permanently.
    pub rejected: u64,
    /// Events whose delivery attempt failed.
    pub failed: u64,
    /// Events that were sent again because the server's state in Nova still differed.
    pub repeated: u64,
    /// Numbers of events by result: Nova's status code for the event (`200`), or the failure of its
    /// whole request (`HTTP 503`, `timeout`).
    pub results: BTreeMap<Box<str>, u64>,
    /// Why the last request failed; kept until one succeeds.
    pub last_error: Option<Box<str>>,
    /// How long nothing is sent after the failure in `last_error`.
    pub pause: Duration,
    /// The current maximum number of events per request. It is lower than `batch_max` after Nova
    /// has responded with HTTP 413.
    pub batch_cap: usize,
}
