//! The change feed. When Raft log entries are applied, the feed collects the ids of the changed
//! records, until an actor (the reader) takes the ids.
//!
//! Each id is stored only once, so the size of the feed is bounded by the number of records,
//! however far the reader lags.

use baton_model::ids::{LogIndex, NodeId};
use baton_model::port::cluster::ChangeSink;
use baton_model::state::Change;
use futures_util::stream::{self, Stream};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use uuid::Uuid;

/// Minimum time between two notifications of the reader. At thousands of changes per second, each
/// notification then covers a few dozen changes.
const PACE: Duration = Duration::from_millis(10);

/// The changes since the last `take`.
#[derive(Debug, Default)]
pub(crate) struct Touched {
    /// Nodes that were created, changed or deleted.
    pub(crate) nodes: BTreeSet<NodeId>,
    /// Nova instances whose power event (a pending `power-update` for Nova) was added, changed or
    /// removed.
    pub(crate) instances: BTreeSet<Uuid>,
    /// Whether any node may now be assigned to a different conductor, so that all nodes must be
    /// checked.
    pub(crate) everything: bool,
    /// Whether the whole state was replaced, so that any record may have changed.
    pub(crate) replaced: bool,
}

/// Collects changes for one reader. The feed must be registered as a `ChangeSink` with the Raft
/// state machine.
#[derive(Default)]
pub struct ChangeFeed {
    touched: Mutex<Touched>,
    notify: Notify,
    /// Ends the pause of `PACE`.
    urgent: Notify,
}

/// Signals that there are changes; [`ChangeFeed::take`] returns them.
pub(crate) struct Changed;

impl ChangeFeed {
    /// Returns an endless stream that yields an item whenever there are new changes.
    pub(crate) fn changes(self: Arc<Self>) -> impl Stream<Item = Changed> {
        stream::unfold(self, |feed| async move {
            tokio::time::timeout(PACE, feed.urgent.notified())
                .await
                .ok();
            feed.notify.notified().await;
            Some((Changed, feed))
        })
    }

    /// Lets the reader have the next changes at once, because a request waits for them.
    pub(crate) fn expedite(&self) {
        self.urgent.notify_one();
    }

    /// Asks the reader to look at a node although it has not changed.
    pub(crate) fn touch(&self, node: NodeId) {
        self.touched().nodes.insert(node);
        self.notify.notify_one();
    }

    /// Returns the collected changes and clears them.
    pub(crate) fn take(&self) -> Touched {
        std::mem::take(&mut *self.touched())
    }

    fn touched(&self) -> MutexGuard<'_, Touched> {
        self.touched.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ChangeSink for ChangeFeed {
    fn applied(&self, _: LogIndex, changes: &[Change]) {
        let mut touched = self.touched();
        let mut any = false;
        for change in changes {
            any |= match change {
                Change::Node(node) => touched.nodes.insert(*node),
                Change::Outbox(instance) => touched.instances.insert(*instance),
                Change::Conductor(_) => !std::mem::replace(&mut touched.everything, true),
                // Changes of other records do not matter to the readers: they do not move nodes
                // between conductors, and affect neither node actors nor power events.
                _ => false,
            };
        }
        drop(touched);
        if any {
            self.notify.notify_one();
        }
    }

    fn reset(&self, _: LogIndex) {
        let mut touched = self.touched();
        (touched.everything, touched.replaced) = (true, true);
        drop(touched);
        self.notify.notify_one();
    }
}
