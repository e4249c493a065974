//! `Changes`: notifies waiting requests that the replicated state has changed, and watchers which
//! nodes changed.

use baton_model::ids::{LogIndex, NodeId};
use baton_model::port::cluster::ChangeSink;
use baton_model::state::Change;
use tokio::sync::{broadcast, watch};

/// How many changes a watcher may lag behind before it gets a reset. At a thousand changes a
/// second, that is four seconds.
const BEHIND_MAX: usize = 4096;

/// An update for watchers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Told {
    /// This node was created, changed or deleted.
    Node(NodeId),
    /// Anything may have changed.
    Reset,
    /// This conductor is shutting down.
    End,
}

/// Signals every applied log entry. Register it with the state machine and pass it to the API; a
/// request that waits for a lock checks again after each signal.
#[derive(Debug)]
pub struct Changes {
    bell: watch::Sender<LogIndex>,
    told: broadcast::Sender<Told>,
}

impl Default for Changes {
    fn default() -> Self {
        Self {
            bell: watch::channel(LogIndex(0)).0,
            told: broadcast::channel(BEHIND_MAX).0,
        }
    }
}

impl Changes {
    /// Returns a receiver that is notified of entries applied from now on.
    pub(crate) fn listen(&self) -> watch::Receiver<LogIndex> {
        self.bell.subscribe()
    }

    /// Ends the streams of watchers, which would otherwise delay the shutdown.
    pub(crate) fn end(&self) {
        drop(self.told.send(Told::End));
    }

    /// Returns a receiver for the nodes changed from now on.
    pub(crate) fn told(&self) -> broadcast::Receiver<Told> {
        self.told.subscribe()
    }
}

impl ChangeSink for Changes {
    fn applied(&self, index: LogIndex, changes: &[Change]) {
        // Usually there are no receivers, and then this costs two atomic loads.
        if self.bell.receiver_count() > 0 {
            self.bell.send_replace(index);
        }
        if self.told.receiver_count() > 0 {
            for change in changes {
                if let Change::Node(id) = change {
                    // The last watcher may just have gone.
                    drop(self.told.send(Told::Node(*id)));
                }
            }
        }
    }

    fn reset(&self, index: LogIndex) {
        self.bell.send_replace(index);
        drop(self.told.send(Told::Reset));
    }
}
