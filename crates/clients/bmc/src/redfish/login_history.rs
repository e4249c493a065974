//! What the client remembers about its logins to each BMC account (address and user name). It is
//! not kept in the `Link`, because the `Link` is replaced when the password changes.

use super::pool::RedfishSession;
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::BmcError;
use baton_model::port::machine::LOGIN_WAIT;
use baton_model::secret::Secret;
use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of accounts: ten times the number of nodes in the largest cluster. The map then
/// takes about 200 MiB. When it is full, it is cleared.
const ACCOUNTS_MAX: usize = 1 << 20;

/// The longest time for which a known BMC counts failed logins: that of a GB200.
const LOCKOUT_WINDOW: Duration = Duration::from_secs(600);

/// An iDRAC 9 blocks a client after three failed logins in 60 s. The rest is a margin.
const SHORT_LOCKOUT_WINDOW: Duration = Duration::from_secs(75);

/// Why the BMC has opened no session.
#[derive(Clone, Copy)]
pub(super) enum LoginFailure {
    SessionsFull,
    Busy,
    /// An error that the BMC may also give for a wrong password, such as 500.
    Other,
}

/// The failed login of a call that goes on with basic authentication.
pub(super) struct Fallback {
    pub(super) failure: LoginFailure,
    pub(super) login_error: BmcError,
}

/// The outcome of basic authentication in place of a session that the BMC could not open.
#[derive(Clone, Copy)]
pub(super) enum BasicState {
    /// The response is still missing.
    Sent(Instant),
    Accepted,
    /// The caller has not counted this refusal, because the password may be right.
    Refused(Instant),
    /// Like `Refused`, just after it was accepted: the BMC is rather restarting than reconfigured.
    Interrupted(Instant),
}

#[derive(Default)]
pub(super) struct Account {
    /// The password that has opened the last session.
    pub(super) session_password: Option<Secret<Box<str>>>,
    /// The last fallback to basic authentication, and its password.
    pub(super) basic: Option<(Secret<Box<str>>, BasicState)>,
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
        self.session_password.is_none() && !is_tried && !self.is_basic_blocked(target)
    }

    pub(super) fn record_session(&mut self, target: &RedfishTarget, session: &Arc<RedfishSession>) {
        self.session_password = Some(target.password.clone());
        self.session = Arc::downgrade(session);
        // An operator can switch basic authentication off before it is needed again.
        self.basic
            .take_if(|(_, state)| matches!(state, BasicState::Accepted));
    }

    /// Whether a call may fall back to basic authentication. If its outcome is open, the other
    /// systems of the BMC have to wait for it.
    pub(super) fn try_basic(&mut self, target: &RedfishTarget) -> bool {
        if self.is_basic_blocked(target) {
            return false;
        }
        if !matches!(self.basic_state(target), Some(BasicState::Accepted)) {
            self.basic = Some((target.password.clone(), BasicState::Sent(Instant::now())));
        }
        true
    }

    /// Notes a 401 for a fallback, which says nothing about the password.
    pub(super) fn refuse_basic(&mut self, target: &RedfishTarget) {
        let now = Instant::now();
        let state = match self.basic_state(target) {
            // The calls of several systems can be refused at once.
            Some(BasicState::Accepted | BasicState::Interrupted(_)) => BasicState::Interrupted(now),
            _ => BasicState::Refused(now),
        };
        self.basic = Some((target.password.clone(), state));
        // That explains it if the BMC delays the next login.
        self.refused_at = Some(now);
    }

    /// Returns how long to send no login, if the BMC has refused a fallback and then a login.
    pub(super) fn login_pause(&self, target: &RedfishTarget) -> Option<Duration> {
        let (BasicState::Refused(first) | BasicState::Interrupted(first)) =
            self.basic_state(target)?
        else {
            return None;
        };
        let is_refused_again = self.refused_at.is_some_and(|last| last > first);
        let pause = SHORT_LOCKOUT_WINDOW.checked_sub(first.elapsed());
        pause.filter(|_| is_refused_again)
    }

    fn is_basic_blocked(&self, target: &RedfishTarget) -> bool {
        match self.basic_state(target) {
            Some(BasicState::Sent(at)) => at.elapsed() < LOGIN_WAIT,
            Some(BasicState::Refused(at)) => at.elapsed() < LOCKOUT_WINDOW,
            Some(BasicState::Interrupted(at)) => at.elapsed() < SHORT_LOCKOUT_WINDOW,
            Some(BasicState::Accepted) | None => false,
        }
    }

    fn basic_state(&self, target: &RedfishTarget) -> Option<BasicState> {
        let (password, state) = self.basic.as_ref()?;
        (*password == target.password).then_some(*state)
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
