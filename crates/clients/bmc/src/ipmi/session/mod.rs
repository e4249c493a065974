//! The IPMI state machine for one BMC (a "conversation"), without sockets or clocks. Its inputs are
//! datagrams, timers and jobs (requests such as "read the power state"). Its outputs are datagrams,
//! the next deadline and results.
//!
//! The conversation opens an RMCP+ session when a job needs one (module `login`), and keeps the
//! session open for a bounded time. It retransmits requests until the job's deadline (module
//! `command`), and opens a new session when the BMC has dropped the old one. Invariant: a command
//! that must not run twice ([`Job::at_most_once`]) is sent in only one session, with only one
//! sequence number.

mod bridge;
mod command;
mod console;
pub(crate) mod errors;
mod handshake;
mod job;
mod link;
mod login;
#[cfg(test)]
mod tests;
mod timing;

pub use console::LastConsolePacket;
pub use job::{Job, Reply, SessionIds};

use super::capabilities;
use super::wire::command::Command;
use super::wire::crypto::CipherSuite;
use super::wire::packet::{Packet, decode};
use crate::transcript::{self, Pending};
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::env::Mono;
use baton_model::machine::{BmcError, Discard, Silence};
use errors::ErrorBuilder;
use handshake::Handshake;
use link::Link;
use rand::rngs::StdRng;
use std::sync::Arc;
use std::time::Duration;
use timing::{EXCHANGE_MIN, Timing};

/// A session that was idle for this long is not reused. BMCs end idle sessions after 60 s, give or
/// take 3 (§6.12.15); the margin covers network delay and slow clocks.
pub const IDLE_MAX: Duration = Duration::from_secs(50);
/// A session is replaced at this age even if it is in use, so that changes to the BMC account's
/// privileges and keys take effect.
pub const LIFE_MAX: Duration = Duration::from_secs(3600);
/// Applies to commands that must not run twice. If the session has been idle for this long, such a
/// command is preceded by a harmless request, which checks that the session is still alive.
const CHECK_AFTER: Duration = Duration::from_secs(5);
/// After this many unanswered sends, a session that an earlier job opened counts as lost, and a new
/// login starts. The limit does not apply to a session that the current job opened. In that case
/// the BMC is just slow, and another login would add to its load.
const SENDS_WARM: u32 = 2;
/// Replaces `SENDS_WARM` if the session has received a response within the last [`CHECK_AFTER`].
/// The limit is higher, because packet loss is then likelier than a lost session.
const SENDS_FRESH: u32 = 3;

/// The buffers and the random generator that a conversation uses.
pub struct Io<'a> {
    /// The one datagram to send, or empty if there is none.
    pub out: &'a mut Vec<u8>,
    /// Buffer for decrypted payloads.
    pub clear: &'a mut Vec<u8>,
    /// The source of session ids, random numbers for the key exchange, and initialisation vectors.
    /// It must be unpredictable.
    pub rng: &'a mut StdRng,
}

/// The state of a job after an input was handled.
#[derive(Debug)]
pub enum Progress {
    /// Call [`Conversation::timer`] at this time unless a datagram comes before.
    Waiting(Mono),
    /// The job is over.
    Done(Result<Reply, BmcError>),
}

enum Phase {
    Closed,
    Opening(Box<Handshake>),
    Open(Box<Link>),
}

/// Which of a job's requests is currently waiting for its response in the open session.
#[derive(Clone, Copy, PartialEq, Eq)]
enum JobStage {
    /// Set Session Privilege Level, either to raise the level or to check that the session is
    /// alive.
    Privilege,
    /// The job's own command.
    Command,
}

struct Running {
    job: Job,
    started: Mono,
    deadline: Mono,
    stage: JobStage,
    /// This job has opened the current session, instead of reusing that of an earlier job.
    opened_here: bool,
    /// The privilege level was already raised after an "insufficient privilege" response, so it is
    /// not raised again.
    raised: bool,
    /// The exact datagram of a command that must not run twice, kept for retransmission.
    frozen: Option<Box<[u8]>>,
    /// The current request in a transcript.
    recorded: Option<Box<Pending>>,
    /// The number of discarded datagrams, and the reason for the last one.
    discarded: Option<(u32, Discard)>,
    /// Datagrams sent for the job in all.
    sends: u32,
    /// Datagrams sent for the message that is currently waiting for its response.
    sends_here: u32,
    /// Datagrams sent with the job's own command.
    command_sends: u32,
    /// Logins that were begun.
    logins: u32,
    /// Logins that ended with `Advance::Lost`.
    lost: u32,
    /// When the current message was sent first.
    first_sent_at: Mono,
    repeat_at: Mono,
}

/// One BMC's conversation. At most one job runs at a time.
pub struct Conversation {
    target: Arc<IpmiTarget>,
    phase: Phase,
    running: Option<Running>,
    learned: Option<CipherSuite>,
    /// Round-trip estimate for ordinary requests.
    timing: Timing,
    /// Round-trip estimate for key exchange messages, for which the BMC has to check a password.
    exchanges: Timing,
    last_tag: u8,
    /// The BMC has received a RAKP 1 twice.
    has_duplicates: bool,
}

impl Conversation {
    /// A conversation that has not begun.
    #[must_use]
    pub fn new(target: Arc<IpmiTarget>) -> Self {
        Self {
            target,
            phase: Phase::Closed,
            running: None,
            learned: None,
            timing: Timing::default(),
            exchanges: Timing::default(),
            last_tag: 0,
            has_duplicates: false,
        }
    }

    /// Returns the current target: the BMC's address and credentials, and the machine to manage.
    #[must_use]
    pub const fn target(&self) -> &Arc<IpmiTarget> {
        &self.target
    }

    /// Switches to another machine, or other credentials, at the same BMC. The cipher suite and
    /// round-trip estimates are kept. An open session is kept only if the new target can use it
    /// too. Otherwise the session is discarded without telling the BMC, so in that case call
    /// [`Self::close_session`] first.
    pub fn retarget(&mut self, target: Arc<IpmiTarget>) {
        if !self.target.shares_session_with(&target) {
            self.phase = Phase::Closed;
        }
        self.target = target;
    }

    /// The open session's ids.
    #[must_use]
    pub fn session_ids(&self) -> Option<SessionIds> {
        match &self.phase {
            Phase::Open(link) => Some(link.ids()),
            Phase::Closed | Phase::Opening(_) => None,
        }
    }

    /// Returns the cipher suite that last worked with this BMC.
    #[must_use]
    pub const fn cipher_suite(&self) -> Option<CipherSuite> {
        self.learned
    }

    /// Returns the smoothed round-trip time of the BMC.
    #[must_use]
    pub fn round_trip(&self) -> Option<Duration> {
        self.timing.smoothed()
    }

    /// Whether a job runs.
    #[must_use]
    pub const fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Whether the open session must not be used again: it has been idle for too long, is too old,
    /// or has too few usable request numbers left.
    #[must_use]
    pub fn is_stale(&self, now: Mono) -> bool {
        match &self.phase {
            Phase::Open(link) => {
                now.since(link.received_at) >= IDLE_MAX
                    || now.since(link.opened_at) >= LIFE_MAX
                    || link.lacks_numbers()
            }
            Phase::Closed | Phase::Opening(_) => false,
        }
    }

    /// Closes an open session without waiting for the response: puts Close Session into `io.out`
    /// and discards the session.
    pub fn close_session(&mut self, io: &mut Io<'_>) {
        if let Phase::Open(link) = &mut self.phase {
            let own = link.ids().bmc;
            link.next_request();
            link.send(&Command::CloseSession(own), None, io);
        }
        self.phase = Phase::Closed;
    }

    /// Starts a job. The caller must ensure that no job is running and that an open session is not
    /// stale.
    pub fn start(&mut self, job: Job, now: Mono, deadline: Mono, io: &mut Io<'_>) -> Progress {
        self.running = Some(Running {
            job,
            started: now,
            deadline,
            stage: JobStage::Command,
            opened_here: false,
            raised: false,
            frozen: None,
            recorded: None,
            discarded: None,
            sends: 0,
            sends_here: 0,
            command_sends: 0,
            logins: 0,
            lost: 0,
            first_sent_at: now,
            repeat_at: now,
        });
        let own = self.session_ids().map(|ids| ids.bmc);
        if job.bound_to().is_some_and(|id| own != Some(id)) {
            let error = ErrorBuilder::new(&self.target, job).session_over();
            return self.finish(Err(error));
        }
        match self.phase {
            Phase::Open(_) => self.proceed(now, io),
            Phase::Closed | Phase::Opening(_) if job == Job::Close => {
                self.finish(Ok(Reply::default()))
            }
            Phase::Closed | Phase::Opening(_) => self.log_in(now, io),
        }
    }

    /// Abandons the running job, because its caller no longer waits for it.
    pub fn abandon(&mut self) {
        self.running = None;
        if matches!(self.phase, Phase::Opening(_)) {
            self.phase = Phase::Closed;
        }
    }

    /// Handles a datagram from the BMC's address.
    ///
    /// # Errors
    /// The reason why the datagram was discarded. The job goes on in that case.
    pub fn datagram(
        &mut self,
        now: Mono,
        bytes: &[u8],
        io: &mut Io<'_>,
    ) -> Result<Progress, Discard> {
        let packet = decode(bytes).map_err(Discard::from);
        let result = packet.and_then(|packet| self.packet(now, &packet, io));
        if let (Err(reason), Some(running)) = (&result, &mut self.running) {
            let count = running.discarded.map_or(0, |(count, _)| count);
            running.discarded = Some((count.saturating_add(1), *reason));
            if let Some(recorded) = self.recorded() {
                recorded.discard(*reason);
            }
        }
        result
    }

    /// Returns the current request in a transcript. A login gets its entry only now.
    fn recorded(&mut self) -> Option<&Pending> {
        let recorded = &mut self.running.as_mut()?.recorded;
        if recorded.is_none() && matches!(self.phase, Phase::Opening(_)) {
            *recorded = transcript::ipmi(&self.target, &capabilities::command(&self.target));
        }
        recorded.as_deref()
    }

    /// Ends the job and its session with `error`.
    fn fail(&mut self, error: BmcError) -> Progress {
        if let Phase::Opening(handshake) = &self.phase {
            let (message, suite) = (handshake.message(), handshake.suite());
            if let Some(recorded) = self.recorded() {
                recorded.fail_login(message, suite, &error);
            }
        }
        self.phase = Phase::Closed;
        self.finish(Err(error))
    }

    fn packet(
        &mut self,
        now: Mono,
        packet: &Packet<'_>,
        io: &mut Io<'_>,
    ) -> Result<Progress, Discard> {
        let Some(running) = &self.running else {
            return Err(Discard::Unexpected);
        };
        match &mut self.phase {
            Phase::Closed => Err(Discard::Unexpected),
            Phase::Opening(handshake) => {
                let errors = ErrorBuilder::new(&self.target, running.job);
                let is_exchange = handshake.is_exchanging_keys();
                let advance = handshake.handle_response(&self.target, packet, errors, io)?;
                self.observe(is_exchange, now);
                Ok(self.advance(advance, now, io))
            }
            Phase::Open(_) => match packet {
                Packet::V20(packet) => self.response(now, packet, io),
                Packet::V15(_) | Packet::Asf(_) => Err(Discard::Unexpected),
            },
        }
    }

    /// Handles the timer that the last [`Progress::Waiting`] requested.
    pub fn timer(&mut self, now: Mono, io: &mut Io<'_>) -> Progress {
        let Some(running) = &self.running else {
            return Progress::Waiting(Mono(u64::MAX));
        };
        if let Phase::Opening(handshake) = &mut self.phase
            && now >= running.repeat_at.min(running.deadline)
            && let Some(advance) =
                handshake.on_timeout(ErrorBuilder::new(&self.target, running.job), io)
        {
            return self.advance(advance, now, io);
        }
        let is_bridged = running.stage == JobStage::Command
            && matches!(&self.phase, Phase::Open(link) if bridge::is_needed(&self.target, running.job, link));
        if now >= running.deadline {
            if is_bridged {
                let error = bridge::unanswered(ErrorBuilder::new(&self.target, running.job));
                return self.finish(Err(error));
            }
            let within = running.deadline.since(running.started);
            let errors = ErrorBuilder::new(&self.target, running.job);
            let cause = match running.discarded {
                Some((count, last)) => Silence::Discarded(count, last),
                None if self.learned.is_none() => Silence::FirstIpmiLogin,
                None => Silence::Total,
            };
            let error = errors.silent(within, running.sends, cause);
            // Some BMCs ignore the offer of a suite that they no longer have.
            self.learned.take_if(
                |_| matches!(&self.phase, Phase::Opening(login) if login.is_negotiating()),
            );
            // A BMC that has not responded by the job's deadline has probably lost the session too.
            return self.fail(error);
        }
        // A bridged command is one that the BMC forwards to another controller. Do not retransmit
        // such a command if it must not run twice. The BMC could forward the copy, so that the
        // command runs twice. Or the BMC could answer the copy with "busy", and the caller would
        // wrongly conclude that the command was not carried out.
        if is_bridged && running.frozen.is_some() && running.sends_here > 0 {
            return Progress::Waiting(running.deadline);
        }
        if now < running.repeat_at {
            return self.waiting();
        }
        match &self.phase {
            Phase::Closed => self.log_in(now, io),
            // RAKP messages are never retransmitted (see `login.rs`), so start a new login. If
            // `sends_here` is 0, the message was postponed and has not been sent yet; the next arm
            // sends it.
            Phase::Opening(handshake)
                if handshake.is_exchanging_keys() && running.sends_here > 0 =>
            {
                self.log_in(now, io)
            }
            Phase::Opening(_) => self.send_login(now, io),
            Phase::Open(link) => {
                let limit = if now.since(link.received_at) < CHECK_AFTER {
                    SENDS_FRESH
                } else {
                    SENDS_WARM
                };
                let movable = !running.opened_here
                    && !is_bridged
                    && running.frozen.is_none()
                    && running.job.bound_to().is_none();
                if movable && running.sends_here >= limit {
                    return self.log_in(now, io);
                }
                self.send_stage(now, io)
            }
        }
    }

    /// Schedules another attempt at `at` to send the last datagram, which the kernel could not
    /// accept.
    pub fn postpone(&mut self, at: Mono) -> Progress {
        if let Some(running) = self.uncount_send() {
            running.repeat_at = at;
        }
        self.waiting()
    }

    /// Takes the last datagram out of the counts, because it has not left this host.
    fn uncount_send(&mut self) -> Option<&mut Running> {
        let running = self.running.as_mut()?;
        running.sends_here = running.sends_here.saturating_sub(1);
        running.sends = running.sends.saturating_sub(1);
        if running.stage == JobStage::Command && matches!(self.phase, Phase::Open(_)) {
            running.command_sends = running.command_sends.saturating_sub(1);
        }
        Some(running)
    }

    /// Fails the job with the operating system's error, because the datagram cannot be sent.
    pub fn fail_to_send(&mut self, reason: &std::io::Error) -> Progress {
        let Some(job) = self.uncount_send().map(|running| running.job) else {
            return Progress::Waiting(Mono(u64::MAX));
        };
        let error = ErrorBuilder::new(&self.target, job).unreachable(reason);
        self.fail(error)
    }

    fn finish(&mut self, result: Result<Reply, BmcError>) -> Progress {
        Progress::Done(match self.running.take() {
            Some(running) if running.command_sends == 0 => result.map_err(BmcError::not_sent),
            _ => result,
        })
    }

    fn waiting(&self) -> Progress {
        Progress::Waiting(match &self.running {
            Some(running) => running.repeat_at.min(running.deadline),
            None => Mono(u64::MAX),
        })
    }

    /// Records the round-trip time of a response that has just arrived.
    fn observe(&mut self, is_exchange: bool, now: Mono) {
        if let Some(running) = &mut self.running {
            let timing = if is_exchange {
                &mut self.exchanges
            } else {
                &mut self.timing
            };
            // A lost packet must not slow down the rest of a login. If the BMC has become a little
            // slower instead, the command after the login shows that.
            let round_trip = now.since(running.first_sent_at);
            let is_loss = matches!(self.phase, Phase::Opening(_))
                && running.sends_here > 1
                && timing.smoothed().is_some()
                && round_trip < EXCHANGE_MIN;
            if !is_loss {
                timing.observe(round_trip);
            }
            running.sends_here = 0;
        }
    }

    /// Counts a send and sets the time at which its response is overdue.
    fn sent(&mut self, now: Mono) -> Progress {
        if let Some(running) = &mut self.running {
            if running.sends_here == 0 {
                running.first_sent_at = now;
            }
            running.sends = running.sends.saturating_add(1);
            running.sends_here = running.sends_here.saturating_add(1);
            let wait = self.timing.wait(running.sends_here);
            let least = match &self.phase {
                Phase::Opening(handshake) if handshake.is_proving() && self.learned.is_some() => {
                    self.exchanges.proof_wait(running.logins)
                }
                Phase::Opening(handshake) if handshake.is_exchanging_keys() => {
                    self.exchanges.exchange_wait(running.logins)
                }
                _ => Duration::ZERO,
            };
            running.repeat_at = now + wait.max(least);
        }
        self.waiting()
    }
}
