//! The table of a simulated BMC's IPMI sessions, and the state of each phase of a session. The
//! table is bounded, and idle sessions expire. "Console" is the IPMI specification's term for the
//! client.

use baton_bmc::ipmi::wire::crypto::{Code, SessionKeys, TrafficKeys};
use baton_bmc::ipmi::wire::window::SequenceWindow;
use baton_model::driver::ipmi::{CipherSuite, Privilege};
use baton_model::env::Mono;
use std::sync::Arc;
use std::time::Duration;

/// Timeout of a session whose handshake is not complete. The timeout must outlast the
/// retransmissions of any client (ipmitool gives up after about 4 s). It must also be short enough
/// that abandoned handshakes do not fill the table.
const HALF_OPEN: Duration = Duration::from_secs(8);

/// The handshake state between RAKP 1 and the first packet of the session.
#[derive(Clone)]
pub(super) struct Proof {
    pub(super) suite: CipherSuite,
    pub(super) user: Arc<str>,
    pub(super) privilege: Privilege,
    /// The authentication code that RAKP 3 must contain.
    pub(super) expected: Code,
    pub(super) keys: SessionKeys,
}

/// An open session.
pub(super) struct Active {
    pub(super) user: Arc<str>,
    /// The current privilege level; Set Session Privilege Level changes it.
    pub(super) privilege: Privilege,
    /// The upper limit for `privilege`.
    pub(super) privilege_max: Privilege,
    pub(super) keys: TrafficKeys,
    pub(super) window: SequenceWindow,
    /// The sequence number of the last packet sent to the console.
    pub(super) sequence: u32,
    /// The handshake state, kept so that the BMC can resend RAKP 4. Cleared at the first request in
    /// the session, which proves that the console has received RAKP 4.
    pub(super) opening: Option<Box<Proof>>,
    /// The requests being processed: sequence number, command and completion time.
    pub(super) in_progress: Vec<(u8, u8, Mono)>,
}

/// The progress of a session's handshake.
pub(super) enum Phase {
    /// Open Session was granted.
    Opened {
        suite: CipherSuite,
        /// The tag of the Open Session Request, which identifies a retransmission.
        tag: u8,
    },
    /// RAKP 2 was sent.
    Proving(Box<Proof>),
    /// RAKP 4 was sent.
    Active(Box<Active>),
}

/// One session.
pub(super) struct Session {
    /// The BMC's session id, which the console puts into its packets.
    pub(super) id: u32,
    /// The session id that the console chose, which the BMC puts into its packets.
    pub(super) console_id: u32,
    pub(super) last_seen: Mono,
    pub(super) phase: Phase,
}

/// The session table. It allocates nothing while empty.
#[derive(Default)]
pub(super) struct Sessions(Vec<Session>);

impl Sessions {
    pub(super) const fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Session> {
        self.0.iter()
    }

    pub(super) fn find_mut(&mut self, id: u32) -> Option<&mut Session> {
        self.0.iter_mut().find(|session| session.id == id)
    }

    pub(super) fn push(&mut self, session: Session) {
        if self.0.capacity() == 0 {
            self.0.reserve_exact(1); // most BMCs only ever have one session; the default growth would reserve four
        }
        self.0.push(session);
    }

    pub(super) fn remove(&mut self, id: u32) -> bool {
        let before = self.0.len();
        self.0.retain(|session| session.id != id);
        self.0.len() != before
    }

    pub(super) fn clear(&mut self) {
        self.0 = Vec::new();
    }

    /// Removes expired sessions, including those whose handshake is not complete. Returns the
    /// number of removed sessions that had completed their handshake.
    pub(super) fn expire(&mut self, now: Mono, idle: Duration) -> u64 {
        let mut expired = 0;
        self.0.retain(|session| {
            let quiet = now.since(session.last_seen);
            match session.phase {
                Phase::Active(_) => {
                    let keep = quiet < idle;
                    expired += u64::from(!keep);
                    keep
                }
                Phase::Opened { .. } | Phase::Proving(_) => quiet < HALF_OPEN.min(idle),
            }
        });
        expired
    }
}
