//! Tries each password of a file on a few BMCs first. If the BMCs ask a directory such as LDAP, a
//! typing error that is sent to all of them locks the account for the whole fleet.

use super::matching::{has_other_credentials, is_verified};
use super::row::Wanted;
use crate::kind::Failure;
use baton_model::ids::NodeId;
use baton_model::node::record::NodeRecord;
use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::Semaphore;

/// How many BMCs get a password that none has accepted yet. Directories usually lock an account
/// after five to ten failures, and fewer BMCs could well have another password than the rest.
const BMCS_MAX: usize = 4;

/// The trials of one run, by a hash of user name and password.
#[derive(Default)]
pub(super) struct Trials(Mutex<HashMap<u64, Arc<Trial>>>);

struct Trial {
    /// Closed when the trial is decided.
    permits: Semaphore,
    refusals: AtomicUsize,
}

/// The result of a verification, with the node after it.
pub(super) struct Verification {
    pub(super) node: Arc<NodeRecord>,
    pub(super) result: Result<(), Failure>,
}

impl Verification {
    fn into_result(self) -> Result<NodeId, Failure> {
        self.result.map(|()| self.node.id)
    }
}

impl Trials {
    /// Runs `verify` when it may send the row's password. `node` is the row's node before that.
    pub(super) async fn run(
        &self,
        wanted: &Wanted,
        node: Option<&NodeRecord>,
        verify: impl Future<Output = Result<Verification, Failure>>,
    ) -> Result<NodeId, Failure> {
        // A BMC that has refused in an earlier run leaves its place to a further one.
        let is_known = |node: &NodeRecord| {
            is_verified(node)
                || node.login_refused.is_some() && !has_other_credentials(node, wanted)
        };
        if wanted.password.is_none() || node.is_some_and(is_known) {
            return verify.await?.into_result();
        }
        let attempt = async {
            let verification = verify.await?;
            let node = &verification.node;
            let is_accepted = is_verified(node) || node.has_expired_password();
            let is_decided = is_accepted || node.login_refused.is_some();
            Ok((
                verification.into_result(),
                is_decided.then_some(is_accepted),
            ))
        };
        self.try_password(wanted, attempt).await?
    }

    /// Runs `attempt` when it may send the row's password. Beside its result, it returns whether
    /// the BMC has accepted the password, if that is known.
    pub(super) async fn try_password<T>(
        &self,
        wanted: &Wanted,
        attempt: impl Future<Output = Result<(T, Option<bool>), Failure>>,
    ) -> Result<T, Failure> {
        let trial = self.of(wanted);
        let permit = trial.permits.acquire().await;
        if trial.refusals.load(SeqCst) == BMCS_MAX {
            return Err(format!(
                "not tried, because {BMCS_MAX} other BMCs have refused this user name and password, and \
                 none has accepted them; correct them, or repeat the command to try the next {BMCS_MAX}"
            ).into());
        }
        let (result, is_accepted) = attempt.await?;
        match (permit, is_accepted) {
            (Ok(_), Some(true)) => trial.permits.close(),
            (Ok(permit), Some(false)) => {
                permit.forget();
                if trial.refusals.fetch_add(1, SeqCst) + 1 == BMCS_MAX {
                    trial.permits.close();
                }
            }
            _ => {}
        }
        Ok(result)
    }

    fn of(&self, wanted: &Wanted) -> Arc<Trial> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let password = wanted.password.as_ref().map(|password| password.expose());
        let key = all.hasher().hash_one((&wanted.username, password));
        let trial = all.entry(key).or_insert_with(|| {
            Arc::new(Trial {
                permits: Semaphore::new(BMCS_MAX),
                refusals: AtomicUsize::new(0),
            })
        });
        Arc::clone(trial)
    }
}
