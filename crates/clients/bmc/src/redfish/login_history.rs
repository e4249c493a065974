//! What the client remembers about its logins to each BMC account (address and user name). It is
//! not kept in the `Link`, because the `Link` is replaced when the password changes.

use super::pool::RedfishSession;
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::BmcError;
use baton_model::secret::Secret;
use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of accounts: ten times the number of nodes in the largest cluster. The map then
/// takes about 100 MiB. When it is full, it is cleared.
const ACCOUNTS_MAX: usize = 1 << 20;

/// The longest time for which a known BMC counts failed logins: that of a GB200.
const LOCKOUT_WINDOW: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Account {
    pub(super) has_had_session: bool,
    /// The newest session, until it has ended or no link uses it.
    pub(super) session: Weak<RedfishSession>,
    /// A session that a read-only client could not close. It is used instead of a further one.
    pub(super) unclosed: Option<Arc<RedfishSession>>,
    /// When the BMC last refused a login.
    pub(super) refused_at: Option<Instant>,
    /// The password that was last refused both for a session and for basic authentication.
    pub(super) refused_twice: Option<Secret<Box<str>>>,
    /// Why a read-only client no longer uses this account.
    pub(super) refusal: Option<Box<BmcError>>,
}

impl Account {
    /// Whether basic authentication might work after a session was refused.
    pub(super) fn may_need_basic(&self, target: &RedfishTarget) -> bool {
        let is_tried = self.refused_twice.as_ref() == Some(&target.password)
            && self
                .refused_at
                .is_some_and(|at| at.elapsed() < LOCKOUT_WINDOW);
        !self.has_had_session && !is_tried
    }
}

/// The accounts, by their hash.
#[derive(Default)]
pub(super) struct LoginHistory(Mutex<HashMap<u64, Account>>);

impl LoginHistory {
    pub(super) fn with<T>(
        &self,
        target: &RedfishTarget,
        access: impl FnOnce(&mut Account) -> T,
    ) -> T {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= ACCOUNTS_MAX {
            known.clear();
        }
        let key = known.hasher().hash_one((&target.origin, &target.username));
        access(known.entry(key).or_default())
    }
}
