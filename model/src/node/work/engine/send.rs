//! Sends commands. A command is only sent in the BMC session that its announcement in the Raft log
//! names.

use super::{Doing, Hands, RETRY_AFTER, Turn, Work};
use crate::command::NodeChange;
use crate::machine::{BmcCommand, BmcError, Call};
use crate::node::boot;
use crate::node::early_end::Cause;
use crate::node::intent::BmcWrite;
use crate::node::interface::{Note, ReadError};
use crate::node::ramdisk::Ramdisk;
use crate::node::safety;
use crate::node::work::{NotTaken, Remedy};
use std::time::Duration;

/// The maximum number of consecutive attempts to open a BMC session for one command. One lost
/// session is common (the BMC has restarted); three mean that something closes sessions as fast as
/// baton opens them.
const SESSIONS_MAX: u8 = 3;

/// A command that the BMC has not accepted yet.
#[derive(Clone, Debug)]
pub(super) struct Errand {
    pub(super) command: BmcCommand,
    /// Whether the work continues if the BMC declines the command.
    is_optional: bool,
    /// The number of failed attempts.
    tries: u32,
    /// Whether this one-time boot device replaces a persistent one that the BMC has declined. baton
    /// then sets it again before each start.
    is_kept_by_us: bool,
}

impl Errand {
    pub(super) const fn new(command: BmcCommand, is_optional: bool) -> Self {
        Self {
            command,
            is_optional,
            tries: 0,
            is_kept_by_us: false,
        }
    }
}

impl Work {
    /// Sends the pending command once it passes the safety check, the lease is valid, a BMC session
    /// is open, and the command and the session are in the Raft log.
    pub(super) fn send(&mut self, hands: &mut Hands<'_>) -> Turn {
        let Doing::Sending { errand, .. } = &self.doing else {
            return Turn::Wait;
        };
        let relative_flashes = hands.context.relative_flashes;
        if let Err(refused) = safety::check_command(hands.node, relative_flashes, &errand.command) {
            self.status = refused.status;
            return self.fail(refused.text.trim_end_matches('.'), false, hands);
        }
        if !hands.has_lease() {
            return self.send_later(RETRY_AFTER, hands);
        }
        let Some(session) = hands.contact.session(hands.now()) else {
            return self.find_session(hands);
        };
        let command = errand.command.clone();
        let write = BmcWrite {
            session: session.clone(),
            command: command.clone(),
            accepted: false,
        };
        let intent = hands.node.intent.as_ref();
        // A BMC may reuse the id of the session that was just ended, so the log must also show that
        // fencing is complete.
        let is_announced = hands.node.unfenced.is_none()
            && intent.is_some_and(|intent| intent.write.as_ref() == Some(&write));
        if !is_announced {
            let mut changes: Vec<NodeChange> =
                hands.contact.fenced(hands.node).into_iter().collect();
            // Do not store the boot device of a ramdisk: it would be set again when the instance
            // starts.
            if errand.is_kept_by_us
                && Ramdisk::of(hands.node).is_none_or(|ramdisk| ramdisk.url.is_some())
                && let Some(order) = write.command.boot_order()
            {
                let info = boot::after_setting(hands.node, order, true);
                changes.extend(info.map(NodeChange::InternalInfo));
            }
            let intent = self.intent;
            changes.push(NodeChange::AnnounceWrite { intent, write });
            return Turn::Note(changes);
        }
        hands.contact.outdate();
        let errand = errand.clone();
        let ticket = hands.call(Call::Send { command, session });
        self.doing = Doing::Sent { ticket, errand };
        Turn::Wait
    }

    fn send_later(&mut self, pause: Duration, hands: &Hands<'_>) -> Turn {
        if let Doing::Sending { errand, .. }
        | Doing::Warming { errand, .. }
        | Doing::Sent { errand, .. } = &self.doing
        {
            let at = hands.now() + pause;
            let errand = errand.clone();
            self.doing = Doing::Sending { at, errand };
        }
        Turn::Wait
    }

    /// Reads the power state, which opens a BMC session and returns its id.
    fn find_session(&mut self, hands: &mut Hands<'_>) -> Turn {
        self.sessions = self.sessions.saturating_add(1);
        if self.sessions > SESSIONS_MAX {
            let error = "the BMC closed each session before a command could be sent";
            return self.fail(error, false, hands);
        }
        if let Doing::Sending { errand, .. } = &self.doing {
            let errand = errand.clone();
            let ticket = hands.call(Call::ReadPower);
            self.doing = Doing::Warming { ticket, errand };
        }
        Turn::Wait
    }

    /// Handles the result of the read that was to open a BMC session.
    pub(super) fn warmed(&mut self, result: Result<(), ReadError>, hands: &mut Hands<'_>) -> Turn {
        let Err(error) = result else {
            self.send_later(Duration::ZERO, hands);
            return self.send(hands);
        };
        // A failed read does not count as a closed session.
        self.sessions = self.sessions.saturating_sub(1);
        if matches!(error, ReadError::NoRoom(_)) {
            return self.send_later(RETRY_AFTER, hands);
        }
        let pause = error.may_pass().then(|| self.bear(&error, hands)).flatten();
        match pause {
            Some(pause) => self.send_later(pause, hands),
            None => self.fail(&error.to_string(), true, hands),
        }
    }

    /// Handles the response of the BMC to a command.
    pub(super) fn sent(
        &mut self,
        errand: Errand,
        result: Result<(), ReadError>,
        hands: &mut Hands<'_>,
    ) -> Turn {
        let error = match result {
            Ok(()) if errand.command.is_repeatable() || self.steps.is_empty() => {
                self.sessions = 0;
                return self.advance(hands);
            }
            // Save the acceptance, so that a conductor that takes over knows that the command was
            // executed.
            Ok(()) => {
                self.sessions = 0;
                self.doing = Doing::Accepted;
                return Turn::Note(vec![NodeChange::WriteAccepted(self.intent)]);
            }
            Err(error) => error,
        };
        match &error {
            ReadError::NoRoom(_) => self.send_later(RETRY_AFTER, hands),
            // The command had no effect, so send it again in a new session.
            ReadError::Bmc(BmcError::SessionOver { .. }) => {
                hands.contact.forget();
                self.send_later(Duration::ZERO, hands);
                self.send(hands)
            }
            _ => {
                self.sessions = 0;
                self.not_taken(errand, &error, hands)
            }
        }
    }

    fn not_taken(&mut self, mut errand: Errand, error: &ReadError, hands: &mut Hands<'_>) -> Turn {
        errand.tries = errand.tries.saturating_add(1);
        let Some(kind) = self.kind.clone() else {
            return self.fail(&error.to_string(), false, hands);
        };
        let refusal = NotTaken {
            command: &errand.command,
            error,
            tries: errand.tries,
        };
        let is_free = error.had_no_effect();
        if error.may_pass() && (is_free || errand.command.is_repeatable()) {
            let wish = kind.pause(hands.view(self.taken_over), refusal);
            let pause = wish.and_then(|wish| Some(wish.max(self.bear(error, hands)?)));
            if let Some(pause) = pause {
                if !is_free {
                    // A BMC that has restarted has lost the session, and ignores packets in it.
                    hands.contact.forget();
                }
                let at = hands.now() + pause;
                self.doing = Doing::Sending { at, errand };
                return Turn::Wait;
            }
        }
        match kind.refused(hands.view(self.taken_over), refusal) {
            Remedy::Instead(command) => {
                let errand = Errand {
                    is_kept_by_us: true,
                    ..Errand::new(command, errand.is_optional)
                };
                let at = hands.now();
                self.doing = Doing::Sending { at, errand };
                self.send(hands)
            }
            Remedy::Look => {
                // The result is as uncertain as after a takeover, so continue in the same way.
                self.taken_over = true;
                let next = kind.begin(hands.view(true));
                self.follow(next, hands)
            }
            Remedy::GoOn => self.advance(hands),
            Remedy::None if errand.is_optional => {
                let (command, error) = (errand.command.operation(), error.to_string().into());
                hands.note(Note::GoneWithout { command, error });
                self.advance(hands)
            }
            Remedy::None => {
                self.status = kind.status(error);
                let mut text = error.to_string();
                if let Some(order) = errand.command.boot_order()
                    && !self.steps.is_empty()
                {
                    text = format!(
                        "the machine was not started, because its boot device cannot be set to {}: {text}",
                        order.device
                    );
                }
                // A job that the BMC has refused is not running. After a refused power command, a
                // job may still be running.
                let cause = match errand.command {
                    BmcCommand::Job(_) => Cause::Failure,
                    _ => Cause::Timeout,
                };
                self.fail_by(cause, &text, false, hands)
            }
        }
    }
}
