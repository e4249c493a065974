//! The user accounts of a simulated BMC, and their lockout after repeated failed logins.

use baton_model::driver::ipmi::Privilege;
use baton_model::env::Mono;
use baton_model::secret::Secret;
use std::sync::Arc;
use std::time::Duration;

/// The id of the first account. In IPMI, user 1 is the anonymous user.
pub(crate) const FIRST_ID: u8 = 2;

/// A user account of a BMC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The user name. IPMI allows an empty name.
    pub name: Arc<str>,
    /// The password; IPMI uses its first 20 bytes.
    pub password: Secret<Box<str>>,
    /// The highest privilege level that this user is allowed to use.
    pub privilege: Privilege,
}

impl Account {
    /// An administrator.
    #[must_use]
    pub fn administrator(name: &str, password: &str) -> Self {
        Self {
            name: name.into(),
            password: Secret::new(password.into()),
            privilege: Privilege::Administrator,
        }
    }
}

/// A lockout policy: after `after` consecutive failed logins, all logins are refused for the
/// duration `length`. Each login attempt during the lockout restarts that duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lockout {
    /// Number of consecutive failed logins that starts the lockout; at least 1.
    pub after: u32,
    /// Duration of the lockout, counted from the last attempt.
    pub length: Duration,
}

/// Counts failed logins and tracks whether logins are locked out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoginGuard {
    bad: u32,
    locked_until: Option<Mono>,
}

impl LoginGuard {
    /// Whether the BMC accepts a login attempt now. During a lockout, this returns false and
    /// restarts the lockout.
    pub fn admits(&mut self, now: Mono, rule: Option<Lockout>) -> bool {
        let Some(rule) = rule else {
            *self = Self::default();
            return true;
        };
        match self.locked_until {
            Some(until) if now < until => {
                self.locked_until = Some(now + rule.length);
                false
            }
            Some(_) => {
                *self = Self::default();
                true
            }
            None => true,
        }
    }

    /// Records a login that failed because of its name or password.
    pub fn record_failure(&mut self, now: Mono, rule: Option<Lockout>) {
        let Some(rule) = rule else { return };
        self.bad = self.bad.saturating_add(1);
        if self.bad >= rule.after.max(1) {
            self.locked_until = Some(now + rule.length);
        }
    }

    /// Records a successful login.
    pub const fn record_success(&mut self) {
        self.bad = 0;
    }

    /// Returns when the current lockout ends, provided that there is no further attempt.
    #[must_use]
    pub fn locked_until(&self, now: Mono) -> Option<Mono> {
        self.locked_until.filter(|until| now < *until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_try_re_arms_the_lock() {
        let rule = Some(Lockout {
            after: 2,
            length: Duration::from_millis(100),
        });
        let mut guard = LoginGuard::default();
        assert!(guard.admits(Mono(0), rule));
        guard.record_failure(Mono(0), rule);
        assert!(guard.admits(Mono(1), rule));
        guard.record_failure(Mono(1), rule);
        assert_eq!(guard.locked_until(Mono(1)), Some(Mono(101)));
        assert!(!guard.admits(Mono(90), rule));
        assert!(!guard.admits(Mono(180), rule), "the try at 90 re-armed it");
        assert!(guard.admits(Mono(280), rule));
        guard.record_failure(Mono(280), rule);
        assert!(guard.admits(Mono(281), rule), "the count began anew");
    }

    #[test]
    fn a_good_login_forgives() {
        let rule = Some(Lockout {
            after: 2,
            length: Duration::from_millis(100),
        });
        let mut guard = LoginGuard::default();
        guard.record_failure(Mono(0), rule);
        guard.record_success();
        guard.record_failure(Mono(1), rule);
        assert!(guard.admits(Mono(2), rule));
        assert!(guard.admits(Mono(3), None));
    }
}
