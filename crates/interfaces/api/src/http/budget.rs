//! Limits the memory that the bodies of requests or of responses use, and each caller's share.
//!
//! Both the text of a body and its parsed JSON values count towards the limits. A handler makes a
//! few copies of both, which are not counted, so the process can need up to five times the limits.

use super::error::{ApiError, RETRY_AFTER_S};
use axum::body::Body;
use axum::http::Method;
use axum::response::Response;
use bytes::Bytes;
use hyper::body::Body as _;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The first this many bytes of each request are not counted; the connection's buffer is that large
/// anyway. So small requests, such as heartbeats and power requests, are never refused.
const FREE_BYTES: usize = 64 << 10;
/// The limit for one `Account`. It is enough for one body of the maximum size with the maximum
/// number of JSON values, or for a hundred typical config drives.
const ACCOUNT_BYTES_MAX: usize = 128 << 20;

/// The account that a body is charged to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Account {
    /// All callers of the paths that need no login.
    Anonymous,
    /// Authenticated callers of one project; `None` is shared by all callers without a project.
    Project(Option<Box<str>>),
}

/// The bytes in use, by account.
#[derive(Clone)]
pub(crate) struct Budget {
    used: Arc<Mutex<BTreeMap<Account, usize>>>,
    /// The limit for one account. All projects together can use half as much again, so that one of
    /// them leaves room for the others.
    account_max: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(ACCOUNT_BYTES_MAX)
    }
}

impl Budget {
    pub(crate) fn new(account_max: usize) -> Self {
        let used = Arc::default();
        Self { used, account_max }
    }

    /// Charges `response` until its client has read it, or fails. Streams are not
    /// charged, because they are produced as they are read.
    pub(crate) async fn charge(
        &self,
        account: Account,
        method: &Method,
        response: Response,
    ) -> Result<Response, ApiError> {
        let bytes = response.body().size_hint().exact().unwrap_or(0);
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        if bytes <= FREE_BYTES {
            return Ok(response);
        }
        let mut reservation = self.reservation(account);
        let error = if method.is_safe() {
            // Leave room for the responses to changes, which a client cannot simply repeat.
            reservation.budget.account_max -= self.account_max / 4;
            let text = "Too many large responses are being sent; please retry.";
            ApiError::unavailable(text, RETRY_AFTER_S)
        } else {
            // Not 503, after which clients would make the change again.
            ApiError::internal(
                "The request was processed, but its response was dropped: too many large responses are being sent.",
            )
        };
        let (parts, body) = response.into_parts();
        if reservation.grow_to(bytes.min(self.account_max / 2)).is_ok()
            && let Ok(body) = axum::body::to_bytes(body, bytes).await
        {
            return Ok(Response::from_parts(
                parts,
                Body::from(reservation.attach(body)),
            ));
        }
        Err(error)
    }

    /// An empty reservation.
    pub(crate) fn reservation(&self, account: Account) -> Reservation {
        Reservation {
            budget: self.clone(),
            account,
            bytes: 0,
        }
    }
}

/// The part of the budget that one request uses. Dropping the reservation frees that part.
pub(crate) struct Reservation {
    budget: Budget,
    account: Account,
    bytes: usize,
}

struct Reserved {
    bytes: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Reservation {
    /// Keeps the reservation until the last clone of the result is dropped.
    pub(crate) fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Reserved {
            bytes,
            _reservation: self,
        })
    }

    /// Grows to this size, or fails with 503.
    pub(crate) fn grow_to(&mut self, bytes: usize) -> Result<(), ApiError> {
        let more = bytes.saturating_sub(FREE_BYTES + self.bytes);
        if more == 0 {
            return Ok(());
        }
        let mut used = self
            .budget
            .used
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let of = |account: &Account| used.get(account).copied().unwrap_or(0);
        let of_projects = used.values().sum::<usize>() - of(&Account::Anonymous);
        let max = self.budget.account_max;
        if of(&self.account) + more > max
            || self.account != Account::Anonymous && of_projects + more > max + max / 2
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
            let mut used = self
                .budget
                .used
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            let left = used.remove(&self.account).unwrap_or(0) - self.bytes;
            used.extend((left > 0).then(|| (self.account.clone(), left)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_read_is_to_be_retried_if_its_response_is_dropped() {
        let budget = Budget::new(1 << 20);
        let mut all = budget.reservation(Account::Anonymous);
        all.grow_to(FREE_BYTES + (1 << 20)).expect("its share");
        for (method, status) in [(Method::GET, 503), (Method::POST, 500)] {
            let response = Response::new(Body::from(vec![0; 4 * FREE_BYTES]));
            let charged = budget.charge(Account::Anonymous, &method, response).await;
            assert_eq!(charged.expect_err("no room").status, status);
        }
    }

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
        assert!(budget.used.lock().expect("not poisoned").is_empty());
    }
}
