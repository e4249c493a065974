//! When the troubles of a node began. `apply` keeps these times, so that an attempt that fails again does not change them.

use super::record::{Fault, NodeRecord, Onsets};
use crate::ids::WallMs;
use crate::machine::Health;

impl Onsets {
    /// Those of a node. For a trouble that an older version has recorded, the last change of the node is the best guess.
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

    /// What the record keeps after a change at this time: nothing, if the node has no trouble.
    pub(crate) fn after(old: &NodeRecord, new: &NodeRecord, at: WallMs) -> Option<Box<Self>> {
        let before = Self::of(old);
        let since = |known: Option<WallMs>, is_same: bool| known.filter(|_| is_same).unwrap_or(at);
        // Each attempt takes the refusal out of the record before anybody knows whether the login works.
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
