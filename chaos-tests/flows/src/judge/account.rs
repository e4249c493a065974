//! The judge's account of what baton has promised. A request counts from its response, and while it
//! is open, nothing is promised that it could end.

use super::Unhashed;
use super::request::{Promised, Request, Sender};
use baton_model::env::Mono;

/// Identifies a request. The caller of the judge chooses it.
pub type Ticket = u64;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub(super) enum Level {
    #[default]
    None,
    /// No user can tell whether the node has it.
    Possible,
    Acknowledged,
}

/// What a backup contains, and a restore brings back.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Promises {
    levels: [Level; Promised::ALL.len()],
    /// Whether an operator has said that the leak detector is wrong.
    pub(super) is_overruled: bool,
}

impl Promises {
    pub(super) const fn level(&mut self, promised: Promised) -> &mut Level {
        &mut self.levels[promised as usize]
    }

    pub(super) fn doubt(&mut self, promised: Promised) {
        let level = self.level(promised);
        *level = Level::Possible.min(*level);
    }
}

/// A request without its last response.
#[derive(Clone, Copy, Hash, Debug)]
pub(super) struct Open {
    ticket: Unhashed<Ticket>,
    pub(super) request: Request,
    /// For each kind, whether a request for it was sent after this one.
    is_older_than: [bool; Promised::ALL.len()],
    pub(super) is_accepted: bool,
    /// Whether a newer request has ended what this one begins.
    pub(super) is_overtaken: bool,
    /// Whether a start that was accepted before its response can be newer than its maintenance.
    has_seen_start: bool,
    /// Whether its client has stopped waiting, so that it can overtake newer requests.
    pub(super) is_delayed: bool,
    /// When a request that will get no response can no longer arrive.
    expires: Unhashed<Option<Mono>>,
    pub(super) is_cancelled: bool,
    /// Whether this operation has sent a power or provision request.
    pub(super) has_begun: bool,
}

impl Open {
    fn may_end(&self, promised: Promised) -> bool {
        self.request.ends(promised) && (!self.is_older_than[promised as usize] || self.is_delayed)
    }

    /// A single request is as old as its acceptance.
    fn may_start_in_maintenance(&self) -> bool {
        let is_older = self.is_older_than[Promised::Maintenance as usize] && !self.is_delayed;
        match self.request {
            Request::Power(_, Sender::Selector) | Request::Unfence => false,
            request if request.is_operation() => !is_older,
            request => request.starts() && !(is_older && self.is_accepted),
        }
    }

    const fn names_machine(&self) -> bool {
        matches!(
            self.request,
            Request::Power(true, Sender::Operator) | Request::Qualify
        )
    }
}

#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Account {
    pub(super) promises: Promises,
    /// The oldest first.
    pub(super) open: Vec<Open>,
    /// Whether a request that is newer than the maintenance may still start the machine.
    has_newer_start: bool,
    /// Whether a request that names the machine may still start it.
    has_named_start: bool,
}

impl Account {
    pub(super) fn find(&mut self, ticket: Ticket) -> Option<&mut Open> {
        self.open.iter_mut().find(|one| one.ticket.0 == ticket)
    }

    pub(super) fn is_acknowledged(&self, promised: Promised) -> bool {
        self.promises.levels[promised as usize] == Level::Acknowledged
    }

    /// Whether the node has it for certain.
    pub(super) fn holds(&self, promised: Promised) -> bool {
        self.is_acknowledged(promised) && !self.may_end(promised)
    }

    /// Whether an open request can end it.
    pub(super) fn may_end(&self, promised: Promised) -> bool {
        self.open.iter().any(|open| open.may_end(promised))
    }

    /// Whether the node would have it for certain, if no request were delayed.
    pub(super) fn holds_but_for_delay(&self, promised: Promised) -> bool {
        let is_newer = |one: &Open| one.may_end(promised) && !one.is_older_than[promised as usize];
        self.is_acknowledged(promised) && !self.open.iter().any(is_newer)
    }

    pub(super) fn lacks(&self, promised: Promised) -> bool {
        self.promises.levels[promised as usize] == Level::None
    }

    pub(super) fn allows_start_in_maintenance(&self) -> bool {
        self.has_newer_start || self.open.iter().any(Open::may_start_in_maintenance)
    }

    pub(super) fn has_named_start(&self) -> bool {
        self.has_named_start || self.open.iter().any(Open::names_machine)
    }

    /// Returns what holds for certain.
    pub(super) fn certain(&self) -> Promises {
        let mut promises = self.promises;
        for promised in Promised::ALL.into_iter().filter(|one| !self.holds(*one)) {
            promises.doubt(promised);
        }
        promises
    }

    pub(super) fn sent(&mut self, ticket: Ticket, request: Request) {
        // A maintenance that is set again is no newer than it was.
        let repeats = request == Request::Protect(Promised::Maintenance)
            && !self.lacks(Promised::Maintenance);
        if let Request::Protect(promised) = request {
            if !self.holds(promised) {
                *self.promises.level(promised) = Level::Possible;
            }
            for older in &mut self.open {
                older.is_older_than[promised as usize] |= !repeats;
            }
        }
        self.open.push(Open {
            ticket: Unhashed(ticket),
            request,
            is_older_than: Default::default(),
            is_accepted: false,
            is_overtaken: false,
            has_seen_start: repeats,
            is_delayed: false,
            expires: Unhashed(None),
            is_cancelled: false,
            has_begun: false,
        });
    }

    /// Returns the request as it was before this acceptance.
    pub(super) fn accepted(&mut self, ticket: Ticket) -> Option<Open> {
        let open = self.find(ticket)?;
        let before = *open;
        open.is_accepted = true;
        for promised in Promised::ALL.into_iter().filter(|one| before.may_end(*one)) {
            self.promises.doubt(promised);
            for other in &mut self.open {
                other.is_overtaken |= other.request == Request::Protect(promised);
            }
        }
        if before.may_start_in_maintenance() {
            self.has_newer_start = true;
            for other in &mut self.open {
                other.has_seen_start = true;
            }
        }
        self.has_named_start |= before.names_machine();
        self.promises.is_overruled |= before.request == Request::Lift(Promised::Leak);
        Some(before)
    }

    /// Returns the request.
    pub(super) fn ended(&mut self, ticket: Ticket, is_success: bool) -> Option<Request> {
        let at = self.open.iter().position(|one| one.ticket.0 == ticket)?;
        let ended = self.open.remove(at);
        for promised in Promised::ALL.into_iter().filter(|_| is_success) {
            let begins = Request::Protect(promised);
            if ended.request == begins && promised != Promised::Erasure && !ended.is_overtaken {
                *self.promises.level(promised) = Level::Acknowledged;
                self.has_newer_start &= promised != Promised::Maintenance || ended.has_seen_start;
            } else if ended.request.ends(promised)
                && !self.is_acknowledged(promised)
                && !ended.is_older_than[promised as usize]
                && self.open.iter().all(|one| one.request != begins)
            {
                *self.promises.level(promised) = Level::None;
            }
        }
        Some(ended.request)
    }

    pub(super) fn lose(&mut self, ticket: Ticket, expires: Mono) {
        if let Some(open) = self.find(ticket) {
            (open.is_delayed, open.expires) = (true, Unhashed(Some(expires)));
        }
    }

    /// Returns a lost request that can no longer arrive.
    pub(super) fn expired(&self, now: Mono) -> Option<Ticket> {
        let mut open = self.open.iter();
        let expired = open.find(|one| one.expires.0.is_some_and(|at| at <= now));
        expired.map(|one| one.ticket.0)
    }

    /// Notes that no accepted request has anything left to do.
    pub(super) const fn rest(&mut self) {
        (self.has_newer_start, self.has_named_start) = (false, false);
    }
}
