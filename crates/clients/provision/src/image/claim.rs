//! [`Claim`]: decides whether a conductor copies a file, waits for another conductor, or makes the
//! file itself. It has no I/O, and reads no clock.
//!
//! A conductor waits only for work that it would not do faster: work in its own conductor group,
//! from the same source, that advances. It begins only if it has seen no other claim while it had
//! one itself. Of several claims, that of the lowest id stays.

use baton_model::ids::ConductorId;
use std::collections::BTreeSet;
use std::time::Duration;

/// Other conductors do not wait for work that has not advanced for this long. Its disk may hang.
pub(super) const STALLED_AFTER: Duration = Duration::from_secs(30);

/// The work of a conductor on a file.
pub(super) struct Work<'a> {
    /// The server of a download. It is empty for a conversion, and for a local file.
    pub(super) source: &'a str,
    /// Whether the conductor makes the file, or is about to.
    pub(super) is_claimed: bool,
    /// The time since the work has last advanced.
    pub(super) idle: Duration,
}

impl Work<'_> {
    /// Whether a conductor that would get the file from `source` should wait for this work.
    pub(super) fn is_worth_waiting(&self, source: Option<&str>) -> bool {
        let is_same = source.is_none_or(|source| source == self.source);
        is_same && self.is_claimed && self.idle < STALLED_AFTER
    }
}

/// What another conductor says about a file.
#[derive(Clone, Debug)]
pub(super) struct Offer {
    pub(super) from: ConductorId,
    pub(super) is_of_own_group: bool,
    /// The key under which it has the file; `None` if it has work that is worth waiting for.
    pub(super) key: Option<Box<str>>,
}

/// What to do. After all but `Begin`, the conductor asks the others again.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    Copy(ConductorId, Box<str>),
    Wait,
    Ask,
    Begin,
}

/// The search of one conductor for one file.
pub(super) struct Claim {
    me: ConductorId,
    /// Other conductors must see this value before they are asked.
    pub(super) is_claimed: bool,
    /// Each copy is tried once, which bounds the search.
    tried: BTreeSet<(ConductorId, Box<str>)>,
}

impl Claim {
    pub(super) const fn new(me: ConductorId) -> Self {
        Self {
            me,
            is_claimed: true,
            tried: BTreeSet::new(),
        }
    }

    pub(super) fn next(&mut self, offers: &[Offer]) -> Next {
        let (near, far): (Vec<_>, Vec<_>) = offers.iter().partition(|one| one.is_of_own_group);
        for offer in near.iter().chain(&far) {
            if let Some(key) = &offer.key
                && self.tried.insert((offer.from, key.clone()))
            {
                return Next::Copy(offer.from, key.clone());
            }
        }
        let makers = near.iter().filter(|one| one.key.is_none());
        match makers.map(|one| one.from).min() {
            Some(maker) => {
                self.is_claimed &= self.me < maker;
                Next::Wait
            }
            None if self.is_claimed => Next::Begin,
            None => {
                self.is_claimed = true;
                Next::Ask
            }
        }
    }
}
