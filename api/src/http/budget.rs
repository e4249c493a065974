//! Limits the memory that all request bodies together use, and each caller's share of it.
//!
//! Both the text of a body and its parsed JSON values count towards the limits. A handler makes a
//! few copies of both, which are not counted, so the process can need up to five times the limits.

use super::error::{ApiError, RETRY_AFTER_S};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The first this many bytes of each request are not counted; the connection's buffer is that large
/// anyway. So small requests, such as heartbeats and power requests, are never refused.
const FREE_BYTES: usize = 64 << 10;
/// The limit for one `Account`. It is enough for one body of the maximum size with the maximum
/// number of JSON values, or for a hundred typical config drives.
const ACCOUNT_BYTES_MAX: usize = 128 << 20;
/// The limit for all projects together. It is 64 MiB more than one account can use, so another
/// project still has room for a body of the maximum size.
const PROJECTS_BYTES_MAX: usize = 192 << 20;

/// The account that a body is charged to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Account {
    /// All callers of the paths that need no login.
    Anonymous,
    /// Authenticated callers of one project; `None` is shared by all callers without a project.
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

/// The part of the budget that one request uses. Dropping the reservation frees that part.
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
