//! The table of a simulated BMC's Redfish sessions. The number of sessions is limited, and idle
//! sessions expire.

use baton_model::env::Mono;
use std::sync::Arc;
use std::time::Duration;

/// One session.
#[derive(Clone, Debug)]
pub(super) struct Session {
    pub(super) id: u32,
    pub(super) user: Arc<str>,
    token: u128,
    last_seen: Mono,
}

/// The session table. It allocates nothing while empty.
#[derive(Clone, Debug, Default)]
pub struct Sessions {
    open: Vec<Session>,
}

impl Sessions {
    /// Ends the sessions that have been idle for at least `idle`, and returns how many were ended.
    pub(super) fn expire(&mut self, now: Mono, idle: Duration) -> u64 {
        if self.open.is_empty() {
            return 0;
        }
        let before = self.open.len();
        self.open.retain(|s| now.since(s.last_seen) < idle);
        u64::try_from(before - self.open.len()).unwrap_or(0)
    }

    /// Opens a session and returns its token. The caller must check the session limit.
    pub(super) fn open(&mut self, now: Mono, id: u32, token: [u8; 16], user: Arc<str>) -> String {
        let token = u128::from_be_bytes(token);
        self.open.push(Session {
            id,
            user,
            token,
            last_seen: now,
        });
        format!("{token:032x}")
    }

    /// Returns the session of a token, and restarts its idle timeout.
    pub(super) fn touch(&mut self, now: Mono, token: &str) -> Option<&Session> {
        let token = u128::from_str_radix(token, 16).ok()?;
        let session = self.open.iter_mut().find(|s| s.token == token)?;
        session.last_seen = now;
        Some(session)
    }

    /// The session of this id.
    pub(super) fn find(&self, id: &str) -> Option<&Session> {
        let id = id.parse::<u32>().ok()?;
        self.open.iter().find(|s| s.id == id)
    }

    /// Ends a session; returns true if it was open.
    pub(super) fn close(&mut self, id: &str) -> bool {
        let before = self.open.len();
        if let Ok(id) = id.parse::<u32>() {
            self.open.retain(|s| s.id != id);
        }
        self.open.len() != before
    }

    /// Ends the sessions of a user, except the one with the id `kept`.
    pub(super) fn close_of(&mut self, user: &str, kept: Option<u32>) {
        self.open.retain(|s| *s.user != *user || Some(s.id) == kept);
    }

    /// Ends all sessions.
    pub fn clear(&mut self) {
        self.open = Vec::new();
    }

    /// Returns the number of open sessions.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.open.len()
    }

    /// Whether no session is open.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Returns the id and user of each open session.
    pub fn iter(&self) -> impl Iterator<Item = (u32, &str)> {
        self.open.iter().map(|s| (s.id, &*s.user))
    }
}
