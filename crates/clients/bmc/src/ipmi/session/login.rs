//! Logs in to a BMC: opens an RMCP+ session, and starts over if the login stalls.
//!
//! RAKP 1 and RAKP 3 are the only messages that are not retransmitted: they change the state of
//! the BMC. OpenBMC generates a new random number for each RAKP 1 (phosphor-net-ipmid,
//! `command/rakp12.cpp`). If a RAKP 3 was computed from the previous random number, OpenBMC treats
//! that as a wrong password. So a login with a missing response starts over, as in `ipmitool`
//! (`src/plugins/lanplus/lanplus.c`). If the network duplicates RAKP 1, baton waits for the last
//! RAKP 2 before it sends RAKP 3.

use super::handshake::{Advance, Handshake};
use super::link::Link;
use super::{Conversation, Io, Phase, Progress};
use baton_model::env::Mono;

/// Maximum number of logins per job that end with `Advance::Lost`. That outcome means that the BMC
/// aborted the login although the credentials are right. One retry is worth trying. More are risky:
/// the BMC can count each attempt as a failed login, and BMCs lock accounts after a few failures.
const LOST_MAX: u32 = 2;

impl Conversation {
    /// Starts a new login, and discards any current session or handshake.
    pub(super) fn log_in(&mut self, now: Mono, io: &mut Io<'_>) -> Progress {
        if let Some(running) = &mut self.running {
            (running.sends_here, running.recorded) = (0, None);
            running.logins = running.logins.saturating_add(1);
        }
        let handshake = Handshake::new(
            &self.target,
            self.learned,
            self.last_tag,
            self.has_duplicates,
            io,
        );
        self.last_tag = handshake.tag();
        self.phase = Phase::Opening(Box::new(handshake));
        self.send_login(now, io)
    }

    /// Sends the current message of the login.
    pub(super) fn send_login(&mut self, now: Mono, io: &mut Io<'_>) -> Progress {
        if let (Phase::Opening(handshake), Some(running)) = (&mut self.phase, &self.running) {
            handshake.send(&self.target, running.sends_here, io);
        }
        self.sent(now)
    }

    pub(super) fn advance(&mut self, advance: Advance, now: Mono, io: &mut Io<'_>) -> Progress {
        match advance {
            Advance::Sent => self.sent(now),
            Advance::Paused => {
                self.has_duplicates = true;
                if let Some(running) = &mut self.running {
                    running.repeat_at = now + self.exchanges.wait(1);
                }
                self.waiting()
            }
            Advance::Open(opened) => {
                if let Phase::Opening(handshake) = &self.phase
                    && !handshake.was_busy()
                {
                    self.learned = Some(handshake.suite());
                }
                self.phase = Phase::Open(Box::new(Link::new(*opened, self.target.privilege, now)));
                if let Some(running) = &mut self.running {
                    (running.opened_here, running.recorded) = (true, None);
                }
                self.proceed(now, io)
            }
            Advance::Lost(error) => {
                let lost = self.running.as_mut().map_or(LOST_MAX, |running| {
                    running.lost = running.lost.saturating_add(1);
                    running.lost
                });
                if lost < LOST_MAX {
                    self.log_in(now, io)
                } else {
                    self.fail(error)
                }
            }
            Advance::Failed(error) => self.fail(error),
        }
    }
}
