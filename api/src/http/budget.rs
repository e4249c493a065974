//! The memory that request bodies may take at the same time, and each caller's share of it.
//!
//! A body counts with its text and with its parsed values. A handler makes a few copies of both, so
//! the process needs up to five times these numbers.

use super::error::{ApiError, RETRY_AFTER_S};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// Bytes per request that are not counted: as much as the buffer of its connection. So heartbeats
/// and power requests are never refused.
const FREE_BYTES: usize = 64 << 10;
/// For one account: the largest body with the most values, or a hundred usual config drives.
const ACCOUNT_BYTES_MAX: usize = 128 << 20;
/// The limit for all projects together. It is 64 MiB more than one account can use, so another
/// project still has room for a body of the maximum size.
const PROJECTS_BYTES_MAX: usize = 192 << 20;

/// The account that a body is charged to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Account {
    /// All callers of the paths that need no login.
    Anonymous,
    /// Callers who have logged in; `None` for all without a project.
    Project(Option<Box<str>>),
}

/// The bytes in use, by account.
#[derive(Clone, Default)]
pub(super) struct Budget(Arc<Mutex<BTreeMap<Account, usize>>>);

impl Budget {
    /// An empty reservation.
    pub(super) fn reservation(&self, account: Account) -> Reservation {
        Reservation {
            budget: self.clone(),
            account,
            bytes: 0,
        }
    }
}

/// A part of the budget, until it is dropped.
pub(super) struct Reservation {
    budget: Budget,
    account: Account,
    bytes: usize,
}

impl Reservation {
    /// Grows to this size, or fails with 503.
    pub(super) fn grow_to(&mut self, bytes: usize) -> Result<(), ApiError> {
        let more = bytes.saturating_sub(FREE_BYTES + self.bytes);
        if more == 0 {
            return Ok(());
        }
        let mut used = self.budget.0.lock().unwrap_or_else(PoisonError::into_inner);
        let of = |account: &Account| used.get(account).copied().unwrap_or(0);
        let of_projects = used.values().sum::<usize>() - of(&Account::Anonymous);
        if of(&self.account) + more > ACCOUNT_BYTES_MAX
            || self.account != Account::Anonymous && of_projects + more > PROJECTS_BYTES_MAX
        {
            let text = "Too many concurrent large requests; please retry.";
            return Err(ApiError::unavailable(text, RETRY_AFTER_S));
        }
        *used.entry(self.account.clone()).or_default() += more;
        self.bytes += more;
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.bytes > 0 {
            let mut used = self.budget.0.lock().unwrap_or_else(PoisonError::into_inner);
            let left = used.remove(&self.account).unwrap_or(0) - self.bytes;
            used.extend((left > 0).then(|| (self.account.clone(), left)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_account_can_take_the_room_of_the_others() {
        let budget = Budget::default();
        let take = |account: Account, mib: usize| {
            let mut reservation = budget.reservation(account);
            let grown = reservation.grow_to(FREE_BYTES + (mib << 20));
            grown.ok().map(|()| reservation)
        };
        let project = |name: &str| Account::Project(Some(name.into()));
        let anonymous = take(Account::Anonymous, 128).expect("its share");
        assert!(take(Account::Anonymous, 1).is_none());
        assert!(take(Account::Anonymous, 0).is_some(), "a heartbeat");
        let red = take(project("red"), 128).expect("its share");
        assert!(take(project("red"), 1).is_none());
        let blue = take(project("blue"), 64).expect("the rest");
        assert!(take(project("green"), 1).is_none());
        drop((anonymous, red, blue));
        assert!(budget.0.lock().expect("not poisoned").is_empty());
    }
}
