//! Runs a job in an open session: sets the privilege level that it needs, sends its command, and
//! interprets the response.

use super::bridge;
use super::link::Link;
use super::refusal::Refusal;
use super::{Conversation, Ignored, Io, Job, PROOF_AFTER, Phase, Progress, Reply, Running, Step};
use crate::ipmi::wire::bridge::is_confirmation;
use crate::ipmi::wire::code::CompletionCode;
use crate::ipmi::wire::command::{Command, decode_privilege};
use crate::ipmi::wire::packet::Packet20;
use crate::ipmi::wire::raw::RawCommand;
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::env::Mono;
use baton_model::machine::BmcError;
use std::time::Duration;

/// Delay before the next retransmission to a BMC that is still processing the request.
const AT_WORK: Duration = Duration::from_secs(2);

impl Conversation {
    /// Decides what the job needs next from the open session, and sends it.
    pub(super) fn proceed(&mut self, now: Mono, io: &mut Io<'_>) -> Progress {
        let (Phase::Open(link), Some(running)) = (&mut self.phase, &mut self.running) else {
            return self.waiting();
        };
        if running.job == Job::Open {
            let fresh = running.opened_here || now.since(link.heard_at) < PROOF_AFTER;
            if fresh {
                return self.finish(Ok(Reply::default()));
            }
        }
        let lacks_level =
            link.privilege < running.job.privilege() && link.privilege < self.target.privilege;
        let must_prove = (running.job.at_most_once() || running.job == Job::Open)
            && !running.opened_here
            && now.since(link.heard_at) >= PROOF_AFTER;
        let must_hear = running.sends == 0 && bridge::is_needed(&self.target, running.job, link);
        running.step = if lacks_level || must_prove || must_hear {
            Step::Privilege
        } else {
            Step::Command
        };
        running.sends_here = 0;
        link.next_request();
        self.send_step(now, io)
    }

    /// Returns the command for the current stage of the job.
    fn step_command(target: &IpmiTarget, link: &Link, running: &Running) -> Command {
        match running.step {
            Step::Privilege => Command::SetPrivilege(target.privilege),
            Step::Command => running
                .job
                .command(link.ids().bmc)
                .unwrap_or(Command::GetPrivilege),
        }
    }

    pub(super) fn send_step(&mut self, now: Mono, io: &mut Io<'_>) -> Progress {
        if let (Phase::Open(link), Some(running)) = (&mut self.phase, &mut self.running) {
            if let Some(frozen) = &running.frozen {
                io.out.extend_from_slice(frozen);
            } else {
                let command = Self::step_command(&self.target, link, running);
                link.send(&command, bridge::of(&self.target, &command), io);
                if running.step == Step::Command && running.job.at_most_once() {
                    running.frozen = Some(io.out.as_slice().into());
                }
            }
        }
        self.sent(now)
    }

    pub(super) fn response(
        &mut self,
        now: Mono,
        packet: &Packet20<'_>,
        io: &mut Io<'_>,
    ) -> Result<Progress, Ignored> {
        let (Phase::Open(link), Some(running)) = (&mut self.phase, &mut self.running) else {
            return Err(Ignored::Unexpected);
        };
        let command = Self::step_command(&self.target, link, running);
        let way = bridge::of(&self.target, &command);
        let response = link.receive(packet, &command, way, io.clear)?;
        link.heard_at = now;
        let (step, job, code) = (running.step, running.job, response.code);
        let refusal = Refusal::new(&self.target, job);
        if code == CompletionCode::DUPLICATE {
            return Ok(self.taken_for_repetition(now));
        }
        if step == Step::Privilege {
            let level = decode_privilege(response.data);
            if code != CompletionCode::OK {
                let error = refusal.privilege(code);
                return Ok(self.finish(Err(error)));
            }
            link.privilege = level.unwrap_or(self.target.privilege);
            // Treat the requested level as granted even if the BMC granted less; requesting it
            // again would loop.
            link.privilege = link.privilege.max(self.target.privilege);
            self.observe(false, now);
            return Ok(self.proceed(now, io));
        }
        if code == CompletionCode::INSUFFICIENT_PRIVILEGE
            && !running.raised
            && link.privilege < self.target.privilege
        {
            running.raised = true;
            running.frozen = None;
            running.step = Step::Privilege;
            link.next_request();
            self.observe(false, now);
            return Ok(self.send_step(now, io));
        }
        let is_from_bridge =
            way.is_some() && (is_confirmation(&response) || code == CompletionCode::TIMEOUT);
        let is_at_work = code.is_busy() && running.sends_here > 1;
        if is_from_bridge && (code == CompletionCode::OK || is_at_work) {
            return Ok(self.waiting());
        }
        let result = if is_from_bridge {
            Err(bridge::failure(refusal, code))
        } else {
            conclude(job, code, response.data, refusal)
        };
        self.observe(false, now);
        if job == Job::Close {
            self.phase = Phase::Closed;
        }
        Ok(self.finish(result))
    }

    /// Handles "duplicate request" (table 5-2, CFh): the BMC will not carry out the request.
    /// Usually it is still processing the original, and that response will arrive; `ipmitool` waits
    /// for it too. But the response may be lost, or the request number may have been used in an
    /// earlier session, so the retransmission gets a new number.
    fn taken_for_repetition(&mut self, now: Mono) -> Progress {
        let (Phase::Open(link), Some(running)) = (&mut self.phase, &mut self.running) else {
            return self.waiting();
        };
        let is_first = running.sends_here == 1;
        if running.frozen.is_none() {
            link.renumber();
        } else if is_first {
            let error = Refusal::new(&self.target, running.job).busy(CompletionCode::DUPLICATE);
            return self.finish(Err(error));
        }
        if !is_first {
            running.repeat_at = running.repeat_at.max(now + AT_WORK);
        }
        // The response shows that the session is alive, so restart the count of unanswered sends.
        running.sends_here = 1;
        self.waiting()
    }
}

/// Converts the response to a job's own command into the result of the job.
fn conclude(
    job: Job,
    code: CompletionCode,
    data: &[u8],
    refusal: Refusal<'_>,
) -> Result<Reply, BmcError> {
    match (job, code) {
        // Our own session is discarded regardless of the completion code.
        (Job::Close, _) | (_, CompletionCode::OK) => Ok(data.into()),
        // §22.19: 87h.
        (Job::CloseById(_), CompletionCode::INVALID_SESSION_ID) => Err(refusal.session_over()),
        // §28.12, §28.13: 80h, parameter not supported.
        (Job::GetBoot | Job::SetBoot(..), CompletionCode(0x80)) => {
            Err(refusal.unsupported("it has no such boot option"))
        }
        // §24.1.
        (Job::Raw(RawCommand::ACTIVATE_CONSOLE, _), CompletionCode(0x80 | 0x82)) => {
            Err(refusal.busy("another session has the serial console"))
        }
        (Job::Raw(RawCommand::ACTIVATE_CONSOLE, _), CompletionCode(0x81)) => {
            Err(refusal.declined("serial over LAN is disabled in its settings"))
        }
        // The command may have been carried out, so this must not be reported as "busy".
        (job, CompletionCode::TIMEOUT) if job.at_most_once() => Err(refusal.garbled(code)),
        _ => Err(refusal.code(code)),
    }
}
