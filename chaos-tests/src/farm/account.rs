//! The account of a BMC: its password, and the lockout rules of the strictest vendors.

/// The lockout rules, each as a number of consecutive failed logins and a window in milliseconds.
/// iDRAC 9 locks after three failures in 60 s, and GB200 after four in 600 s. The simulation
/// divides these windows by five, as it does with baton's own window for refused logins
/// (`LOGIN_WINDOW`).
const LOCKOUTS: [(usize, u64); 2] = [(3, 12_000), (4, 120_000)];

/// The password of a new BMC.
pub const FIRST_PASSWORD: &str = "password";

/// The account of a simulated BMC. Sessions stay valid when the password changes.
#[derive(Clone, Debug)]
pub struct Account {
    password: Box<str>,
    /// The times of the refused logins since the last successful one.
    in_a_row: Vec<u64>,
    /// The total number of refused logins.
    pub refused: usize,
    /// When the account was locked. It is never unlocked.
    pub locked_at: Option<u64>,
}

impl Default for Account {
    fn default() -> Self {
        Self {
            password: FIRST_PASSWORD.into(),
            in_a_row: Vec::new(),
            refused: 0,
            locked_at: None,
        }
    }
}

impl Account {
    pub(super) fn set_password(&mut self, password: &str) {
        self.password = password.into();
    }

    /// Attempts a login and returns whether it succeeded. A failure counts towards the lockout.
    pub(super) fn log_in(&mut self, password: &str, now: u64) -> bool {
        if self.locked_at.is_none() && password == &*self.password {
            self.in_a_row.clear();
            return true;
        }
        self.refused += 1;
        self.in_a_row.push(now);
        let within = |span: u64| self.in_a_row.iter().filter(|at| now - **at <= span).count();
        if LOCKOUTS.iter().any(|(max, span)| within(*span) >= *max) {
            self.locked_at.get_or_insert(now);
        }
        false
    }
}
