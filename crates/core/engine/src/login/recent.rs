//! The logins that one BMC has refused to this conductor.
//!
//! [`Attempt::admit`](super::Attempt::admit) judges a call by the refusals in the node records. But
//! a call can wait in the sync pool while another one is refused, and without a majority no refusal
//! reaches the records. So the pool asks [`RecentRefusals`] just before it starts a call.

use baton_model::driver::BmcTarget;
use baton_model::env::Mono;
use baton_model::ids::{LogIndex, NodeId};
use baton_model::machine::BmcError;
use baton_model::node::record::NodeRecord;
use std::fmt;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

/// How many refusals of one BMC are kept: one for each blade of a large chassis. Beyond that the
/// oldest is dropped, which the node records have by then.
const REFUSALS_MAX: usize = 16;

/// An emergency power-off may repeat a refused login once, because some BMCs refuse the right
/// password now and then. A third refusal can lock the account.
const EMERGENCY_REFUSALS_MAX: u8 = 2;

/// Identifies a user name and a password. It is never stored or logged.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct CredentialsKey(u64);

impl CredentialsKey {
    /// Returns the key of the credentials in `target`.
    #[must_use]
    pub fn of(target: &BmcTarget) -> Self {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        Self(hasher.hash_one(super::credentials(target)))
    }
}

impl fmt::Debug for CredentialsKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CredentialsKey")
    }
}

/// With which credentials a call logs in, and why it may do so after they were refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Permit {
    /// The credentials of the call.
    pub credentials: CredentialsKey,
    /// The log index of the last sign of a repair, such as a user's request. Each such sign allows
    /// one login with refused credentials.
    pub reason: LogIndex,
    /// Whether the call belongs to an emergency power-off, which needs no `reason`.
    pub is_emergency: bool,
}

impl Permit {
    /// Returns the permit for a call of `node` to `target`.
    #[must_use]
    pub fn of(node: &NodeRecord, target: &BmcTarget) -> Self {
        Self {
            credentials: CredentialsKey::of(target),
            reason: node.reason_to_log_in(),
            is_emergency: false,
        }
    }
}

/// The last refused login of a node.
#[derive(Clone, Debug)]
pub(crate) struct RecentRefusal {
    pub(crate) node: NodeId,
    pub(crate) error: BmcError,
    /// When the BMC first refused these credentials.
    pub(crate) since: Mono,
    /// Until when the credentials need a reason to be tried.
    pub(crate) until: Mono,
    credentials: CredentialsKey,
    /// The newest reason that has had its login, and how many logins were refused since.
    reason: LogIndex,
    count: u8,
}

/// The refusals of one BMC, the newest last. No two have the same credentials.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecentRefusals(Vec<RecentRefusal>);

impl RecentRefusals {
    pub(crate) fn newest(&self) -> Option<&RecentRefusal> {
        self.0.last()
    }

    pub(crate) fn of(&self, credentials: CredentialsKey) -> Option<&RecentRefusal> {
        self.0.iter().find(|one| one.credentials == credentials)
    }

    /// Returns the refusal that forbids a login with `permit`. Other credentials never do.
    pub(crate) fn against(&self, permit: Permit, now: Mono) -> Option<&RecentRefusal> {
        self.of(permit.credentials).filter(|refusal| {
            let may_repeat = permit.is_emergency && refusal.count < EMERGENCY_REFUSALS_MAX;
            now < refusal.until && permit.reason <= refusal.reason && !may_repeat
        })
    }

    /// Whether the refusal of a login with `permit` would be no news.
    pub(crate) fn has(&self, permit: Permit) -> bool {
        self.of(permit.credentials)
            .is_some_and(|refusal| permit.reason <= refusal.reason)
    }

    /// Adds a refusal, which forbids the same login for `pause`.
    pub(crate) fn add(
        &mut self,
        node: NodeId,
        permit: Permit,
        error: BmcError,
        now: Mono,
        pause: Duration,
    ) {
        let earlier = self.of(permit.credentials);
        let repeated = earlier.filter(|one| now < one.until && permit.reason <= one.reason);
        let refusal = RecentRefusal {
            node,
            error,
            since: earlier.map_or(now, |one| one.since),
            until: now + pause,
            credentials: permit.credentials,
            reason: earlier.map_or(permit.reason, |one| one.reason.max(permit.reason)),
            count: repeated.map_or(1, |one| one.count.saturating_add(1)),
        };
        self.remove(node, permit.credentials);
        if self.0.len() == REFUSALS_MAX {
            self.0.remove(0);
        }
        self.0.push(refusal);
    }

    /// Removes the refusal of `credentials`, and that of whatever `node` has used before them.
    pub(crate) fn remove(&mut self, node: NodeId, credentials: CredentialsKey) {
        self.0
            .retain(|one| one.node != node && one.credentials != credentials);
        self.0.shrink_to_fit();
    }

    /// Removes the refusal of a node that no longer uses the BMC.
    pub(crate) fn remove_node(&mut self, node: NodeId) {
        self.0.retain(|one| one.node != node);
    }
}
