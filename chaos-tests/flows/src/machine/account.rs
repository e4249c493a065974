//! The account of the fake machine's BMC.

use super::bmc::{NAME, declined};
use super::{Event, Machine};
use baton_model::machine::{BmcError, NewPassword};

/// The account of a BMC that checks passwords.
#[derive(Clone, Debug)]
pub struct Account {
    /// The present password.
    pub password: Box<str>,
    /// Whether a change of the password ends all sessions, as on an iDRAC.
    pub ends_sessions: bool,
    /// Whether the BMC declines every new password.
    pub declines: bool,
    /// Whether the BMC reports no power state until the password has changed.
    pub is_expired: bool,
}

impl Machine {
    /// Checks the password of a login, unless `session` is open or the BMC has no [`Account`].
    ///
    /// # Errors
    /// The password is wrong.
    pub fn log_in(&mut self, session: Option<u32>, password: &str) -> Result<(), BmcError> {
        let is_open = session.is_some_and(|id| self.sessions.contains(&id));
        let account = self.account.as_ref();
        if is_open || account.is_none_or(|account| *account.password == *password) {
            return Ok(());
        }
        self.record(Event::LoginRefused);
        Err(BmcError::Refused {
            bmc: NAME.into(),
            username: "a".into(),
            reason: "wrong password".into(),
        })
    }

    pub(super) fn set_password(&mut self, new: &NewPassword) -> Result<(), BmcError> {
        let Some(account) = self.account.as_mut().filter(|account| !account.declines) else {
            return Err(declined("set password", "it breaks the rules"));
        };
        account.password.clone_from(new.password.expose());
        account.is_expired = false;
        if account.ends_sessions {
            self.sessions.clear();
        }
        self.record(Event::PasswordSet);
        Ok(())
    }
}
