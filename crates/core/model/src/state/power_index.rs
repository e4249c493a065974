//! Two indexes that are derived from the node records. One has the nodes that wait in their rack's
//! queue to be powered on. The other has the nodes that the *brake* has stopped. Normally, baton
//! switches a machine back to its expected power state. The brake suspends this when too many
//! machines are in the wrong state within a short time.

use super::ClusterState;
use crate::ids::NodeId;
use crate::node::held::HoldReason;
use crate::node::queued::{AHEAD_MAX, QueueStatus};
use crate::node::record::NodeRecord;
use crate::shared_map::SharedSet;
use uuid::Uuid;

/// A position in the power-on queue of a rack: the rack, the Raft log position at which the node
/// was queued, and the node.
type QueuePosition = (Box<str>, u64, NodeId);

#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub(super) struct PowerIndex {
    starts: SharedSet<QueuePosition>,
    braked: SharedSet<NodeId>,
}

/// Returns the node's position in its rack's queue. While a node is locked for another operation,
/// it has no position, so that it does not block the queue. The node gets its old position back
/// afterwards.
fn queue_position(node: &NodeRecord) -> Option<QueuePosition> {
    let queued = node.queued.as_ref().filter(|_| !node.is_locked())?;
    Some((queued.rack.clone()?, queued.serial, node.id))
}

impl PowerIndex {
    /// Notes that a node was created, changed or deleted.
    pub(super) fn replace(&mut self, old: Option<&NodeRecord>, new: Option<&NodeRecord>) {
        let braked = |node: &NodeRecord| {
            (node.is_held_for(HoldReason::Brake) && node.can_resume()).then_some(node.id)
        };
        self.starts.rekey(
            old.and_then(queue_position),
            new.and_then(queue_position),
            (),
        );
        self.braked
            .rekey(old.and_then(braked), new.and_then(braked), ());
    }
}

impl ClusterState {
    /// Whether any node that the brake has stopped still awaits an operator's decision.
    #[must_use]
    pub fn is_braked(&self) -> bool {
        self.power.braked.len() > 0
    }

    /// Returns the status of the node's queued power change; `None` if it has none, or is locked.
    #[must_use]
    pub fn queue_status(&self, node: &NodeRecord) -> Option<QueueStatus> {
        let queued = node.queued.as_ref().filter(|_| !node.is_locked())?;
        let hold = self.corrections().hold.as_ref();
        if queued.caller.is_none() && hold.is_some_and(|hold| hold.serial > queued.serial) {
            return Some(QueueStatus::Held);
        }
        let Some(place) = queue_position(node) else {
            return Some(QueueStatus::Behind(0));
        };
        let first = (place.0.clone(), 0, NodeId(Uuid::nil()));
        let ahead = self.power.starts.range(first..place);
        // A node without a conductor cannot take its turn.
        let ahead = ahead.filter_map(|((_, _, id), ())| self.owner(self.node(*id)?));
        let ahead = ahead.take(AHEAD_MAX).count();
        Some(QueueStatus::Behind(
            u32::try_from(ahead).unwrap_or(u32::MAX),
        ))
    }
}
