//! `Changes` notifies two kinds of listeners. Waiting requests learn that their node has
//! changed. Watchers (clients of `GET /admin/v1/watch`) learn which nodes have changed.

use baton_model::ids::{LogIndex, NodeId};
use baton_model::port::cluster::ChangeSink;
use baton_model::state::Change;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, broadcast};
use uuid::Uuid;

/// How many changes a watcher can lag behind before it gets a `reset` event and must read
/// everything again. At a thousand changes a second, that is four seconds.
const BEHIND_MAX: usize = 4096;

/// Requests that wait for one node share this many channels. A bulk action works on at most as many
/// nodes at once, so a change wakes about one request.
const NODE_CHANNELS: usize = 1024;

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

/// Signals the changes of nodes. Register this object with the state machine and pass it to
/// the API; a request that waits for a node's lock checks the lock again after each signal.
#[derive(Debug)]
pub struct Changes {
    updates: broadcast::Sender<WatchUpdate>,
    /// Unlike `watch`, these wake their tasks in a fixed order, which the simulation needs.
    nodes: Vec<Notify>,
}

impl Default for Changes {
    fn default() -> Self {
        Self {
            updates: broadcast::channel(BEHIND_MAX).0,
            nodes: (0..NODE_CHANNELS).map(|_| Notify::new()).collect(),
        }
    }
}

impl Changes {
    /// Waits until `check` returns a value. It is called again after each change of the node, or of
    /// an object with the node's UUID, such as its BIOS settings.
    pub(crate) async fn until<T>(&self, node: NodeId, check: impl Fn() -> Option<T>) -> T {
        loop {
            let changed = self.changed(node);
            if let Some(found) = check() {
                return found;
            }
            changed.await;
        }
    }

    pub(crate) fn changed(&self, node: NodeId) -> Notified<'_> {
        self.channel_of(node.0).notified()
    }

    pub(crate) fn wake_all(&self) {
        for channel in &self.nodes {
            channel.notify_waiters();
        }
    }

    fn channel_of(&self, id: Uuid) -> &Notify {
        let [.., high, low] = id.into_bytes();
        &self.nodes[usize::from(u16::from_be_bytes([high, low])) % NODE_CHANNELS]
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
    fn applied(&self, _: LogIndex, changes: &[Change]) {
        // Usually no channel has a waiter, and a change then costs only an uncontended lock.
        for change in changes {
            match change {
                Change::Node(NodeId(id)) | Change::Object(_, id) => {
                    self.channel_of(*id).notify_waiters();
                }
                // The level decides which locks block a request.
                Change::Level => self.wake_all(),
                _ => {}
            }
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

    fn reset(&self, _: LogIndex) {
        drop(self.updates.send(WatchUpdate::Reset));
        self.wake_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::object::Kind;
    use futures_util::FutureExt as _;
    use std::cell::Cell;
    use std::pin::pin;

    #[test]
    fn a_request_that_waits_for_a_node_is_not_woken_by_other_nodes() {
        let [node, other] = [1, 2].map(|id| NodeId(Uuid::from_u128(id)));
        let (changes, checks) = (Changes::default(), Cell::new(0));
        let mut waiting = pin!(changes.until(node, || {
            checks.set(checks.get() + 1);
            None::<()>
        }));
        for (change, wanted) in [
            (Some(Change::Drained), 1),
            (Some(Change::Node(other)), 1),
            (Some(Change::Node(node)), 2),
            (Some(Change::Object(Kind::Bios, node.0)), 3),
            (Some(Change::Level), 4),
            (None, 5),
        ] {
            match change {
                Some(change) => changes.applied(LogIndex(1), &[change]),
                None => changes.reset(LogIndex(1)),
            }
            assert_eq!(waiting.as_mut().now_or_never(), None);
            assert_eq!(checks.get(), wanted, "{change:?}");
        }
    }
}
