//! *Onsets*: the times at which a node's problems began (a fault, a refused BMC login, bad hardware
//! health). The onsets are recomputed whenever a Raft log entry changes the node. If the same
//! failure is recorded again, its onset stays the same.

use super::record::{Fault, NodeRecord, Onsets};
use crate::ids::WallMs;
use crate::machine::Health;

impl Onsets {
    /// Returns the onsets of a node. A problem that an older version of baton recorded has no
    /// stored onset, so the time of the node's last change is used as an estimate.
    #[must_use]
    pub fn of(node: &NodeRecord) -> Self {
        let known = node.onsets.as_deref().copied().unwrap_or_default();
        let guess = |has: bool| node.updated_at.filter(|_| has);
        Self {
            fault: known.fault.or(guess(node.fault.is_some())),
            login: known.login.or(guess(node.login_refused.is_some())),
            health: known.health.or(guess(node.health() > Some(Health::Ok))),
        }
    }

    /// Returns the value to store after a change at time `at`; `None` if the node has no problem.
    pub(crate) fn after(old: &NodeRecord, new: &NodeRecord, at: WallMs) -> Option<Box<Self>> {
        let before = Self::of(old);
        let since = |known: Option<WallMs>, is_same: bool| known.filter(|_| is_same).unwrap_or(at);
        // Each login attempt clears `login_refused` before its result is known. So keep the onset
        // while an attempt could be running: while the node is locked or has a power fault.
        let is_in_doubt = new.is_locked() || new.fault == Some(Fault::Power);
        let onsets = Self {
            fault: new
                .fault
                .map(|_| since(before.fault, old.fault == new.fault)),
            login: match new.login_refused {
                Some(_) => before.login.or(Some(at)),
                None => before.login.filter(|_| is_in_doubt),
            },
            health: (new.health() > Some(Health::Ok))
                .then(|| since(before.health, old.health() == new.health())),
        };
        (onsets != Self::default()).then(|| Box::new(onsets))
    }
}
