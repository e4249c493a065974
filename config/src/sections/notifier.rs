//! `[notifier]`: delivery of power events to Nova, and of notifications to RabbitMQ.

use crate::option::kinds::{Millis, Seconds};
use crate::option::raw::Nothing;
use crate::option::section::section;

section! {
    /// Delivery of power events, which tell Nova that the machine of an instance was powered on or
    /// off. baton stores an event together with the power change and sends events in batches. The
    /// option `backlog_mib` is the exception in this section: it is about notifications to
    /// RabbitMQ.
    pub struct NotifierSection in "notifier";
    fixed because "the notifier is created when the conductor starts";

    /// Maximum number of events in one request to Nova. 1000 events need 88 KB; Nova accepts 112
    /// KiB by default.
    batch_max: u32 = 200, ours, live, range(1, 1000);
    /// How long the first event of a batch waits for further events.
    batch_wait_ms: Millis = 50, ours, live, range(0, 10_000);
    /// Maximum number of concurrent requests to Nova. Events for the same instance are never sent
    /// in two concurrent requests.
    requests_max: u32 = 4, ours, live, range(1, 64);
    /// How long after sending an event baton reads the instance's power state from Nova, to check
    /// that Nova has applied the event. Nova ignores power events while a task is running on the
    /// instance; baton then sends the event again. 0: do not check.
    read_back_after: Seconds = 0, ours, live, range(0, 600);
    /// How many times baton sends an event again if Nova has not applied it.
    read_back_repeats: u32 = 3, ours, live, range(0, 100);
    /// User name under which Nova calls baton's API: its HTTP Basic user, or the name that a proxy
    /// in front of baton sends in `X-User-Name`. baton asks Nova who is behind each stop of this
    /// user, so that Nova's periodic comparison stops no machine that should run. Until Nova has
    /// accepted a power event, this user sees the previous power state. Unset: baton asks about
    /// the stops of the user `nova` and of the program nova-compute, but refuses none for an event
    /// that waits.
    compute_user: Option<String> = Nothing, ours;
    /// How long after a start that Nova has not learned of baton refuses a stop by `compute_user`,
    /// if Nova does not say who is behind that stop. Nova compares every 600 s by default.
    race_window: Seconds = 600, ours, range(0, 86_400);
    /// Memory for notifications that RabbitMQ has not confirmed yet, in MiB. When this memory is
    /// full, baton drops new notifications. A notification about a node needs 2 to 5 KiB for each
    /// topic.
    backlog_mib: u32 = 64, ours, range(1, 2048);
}
