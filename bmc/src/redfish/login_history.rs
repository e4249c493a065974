//! What the client remembers about its logins to each BMC account (address and user name). It is
//! not kept in the `Link`, because the `Link` is replaced when the password changes.

use baton_model::driver::redfish::RedfishTarget;
use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::sync::{Mutex, PoisonError};
use tokio::time::Instant;

/// Maximum number of accounts: ten times the number of nodes in the largest cluster. The map then
/// takes 66 MiB. When it is full, it is cleared.
const ACCOUNTS_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Account {
    pub(super) has_had_session: bool,
    /// When the BMC last refused a login.
    pub(super) refused_at: Option<Instant>,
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
