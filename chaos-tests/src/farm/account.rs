//! The account of a BMC: its password, and the lockout rules of the strictest vendors.

/// Failed logins in a row that lock the account if they fall within so many milliseconds: three in
/// 60 s (iDRAC 9) and four in 600 s (GB200), both at a fifth, like `LOGIN_WINDOW`.
const LOCKOUTS: [(usize, u64); 2] = [(3, 12_000), (4, 120_000)];

/// The password of a new BMC.
pub const FIRST_PASSWORD: &str = "password";

/// See the module. Sessions stay valid when the password changes.
#[derive(Clone, Debug)]
pub struct Account {
    password: Box<str>,
    /// When it refused a login, since it last accepted one.
    in_a_row: Vec<u64>,
    /// How many logins it has refused in all.
    pub refused: usize,
    /// When it was locked. It stays so.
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

    /// Whether it accepts this login.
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
