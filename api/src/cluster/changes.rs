//! `Changes` notifies two kinds of listeners. Waiting requests learn that the replicated state has
//! changed. Watchers (clients of `GET /admin/v1/watch`) learn which nodes have changed.

use baton_model::ids::{LogIndex, NodeId};
use baton_model::port::cluster::ChangeSink;
use baton_model::state::Change;
use tokio::sync::{broadcast, watch};

/// How many changes a watcher can lag behind before it gets a `reset` event and must read
/// everything again. At a thousand changes a second, that is four seconds.
const BEHIND_MAX: usize = 4096;

/// An update for watchers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WatchUpdate {
    /// This node was created, changed or deleted.
    Node(NodeId),
    /// Anything may have changed.
    Reset,
    /// This conductor is shutting down.
    End,
}

/// Signals every applied Raft log entry. Register this object with the state machine and pass it to
/// the API; a request that waits for a node's lock checks the lock again after each signal.
#[derive(Debug)]
pub struct Changes {
    applied_index: watch::Sender<LogIndex>,
    updates: broadcast::Sender<WatchUpdate>,
}

impl Default for Changes {
    fn default() -> Self {
        Self {
            applied_index: watch::channel(LogIndex(0)).0,
            updates: broadcast::channel(BEHIND_MAX).0,
        }
    }
}

impl Changes {
    /// Returns a receiver that is notified of Raft log entries applied from now on.
    pub(crate) fn listen(&self) -> watch::Receiver<LogIndex> {
        self.applied_index.subscribe()
    }

    /// Ends the streams of watchers, which would otherwise delay the shutdown.
    pub(crate) fn end(&self) {
        drop(self.updates.send(WatchUpdate::End));
    }

    /// Returns a receiver for the nodes changed from now on.
    pub(crate) fn subscribe_updates(&self) -> broadcast::Receiver<WatchUpdate> {
        self.updates.subscribe()
    }
}

impl ChangeSink for Changes {
    fn applied(&self, index: LogIndex, changes: &[Change]) {
        // Usually neither channel has a receiver, and this method then costs only two atomic loads.
        if self.applied_index.receiver_count() > 0 {
            self.applied_index.send_replace(index);
        }
        if self.updates.receiver_count() > 0 {
            for change in changes {
                if let Change::Node(id) = change {
                    // The send fails if the last watcher has just disconnected, which is harmless.
                    drop(self.updates.send(WatchUpdate::Node(*id)));
                }
            }
        }
    }

    fn reset(&self, index: LogIndex) {
        self.applied_index.send_replace(index);
        drop(self.updates.send(WatchUpdate::Reset));
    }
}
