//! Runs a `Job` (one operation on a BMC) in an open IPMI session: sets the privilege level that the
//! job needs, sends the job's command, and interprets the response.

use super::bridge;
use super::errors::ErrorBuilder;
use super::link::Link;
use super::{
    CHECK_AFTER, Conversation, Discard, Io, Job, JobStage, Phase, Progress, Reply, Running,
};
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
const PROCESSING_DELAY: Duration = Duration::from_secs(2);

impl Conversation {
    /// Decides which request the running job needs next in the open session, and sends that
    /// request.
    pub(super) fn proceed(&mut self, now: Mono, io: &mut Io<'_>) -> Progress {
        let (Phase::Open(link), Some(running)) = (&mut self.phase, &mut self.running) else {
            return self.waiting();
        };
        if running.job == Job::Open {
            let fresh = running.opened_here || now.since(link.received_at) < CHECK_AFTER;
            if fresh {
                return self.finish(Ok(Reply::default()));
            }
        }
        let lacks_level =
            link.privilege < running.job.privilege() && link.privilege < self.target.privilege;
        let must_prove = (running.job.at_most_once() || running.job == Job::Open)
            && !running.opened_here
            && now.since(link.received_at) >= CHECK_AFTER;
        let must_probe_bmc =
            running.sends == 0 && bridge::is_needed(&self.target, running.job, link);
        running.stage = if lacks_level || must_prove || must_probe_bmc {
            JobStage::Privilege
        } else {
            JobStage::Command
        };
        running.sends_here = 0;
        link.next_request();
        self.send_stage(now, io)
    }

    /// Returns the command for the current stage of the job.
    fn stage_command(target: &IpmiTarget, link: &Link, running: &Running) -> Command {
        match running.stage {
            JobStage::Privilege => Command::SetPrivilege(target.privilege),
            JobStage::Command => running
                .job
                .command(link.ids().bmc)
                .unwrap_or(Command::GetPrivilege),
        }
    }

    pub(super) fn send_stage(&mut self, now: Mono, io: &mut Io<'_>) -> Progress {
        if let (Phase::Open(link), Some(running)) = (&mut self.phase, &mut self.running) {
            running.command_sends += u32::from(running.stage == JobStage::Command);
            if let Some(frozen) = &running.frozen {
                io.out.extend_from_slice(frozen);
            } else {
                let command = Self::stage_command(&self.target, link, running);
                if (running.sends_here == 0 || running.recorded.is_none())
                    && !running.job.may_have_secret()
                {
                    running.recorded = crate::transcript::ipmi(&self.target, &command);
                }
                link.send(&command, bridge::for_command(&self.target, &command), io);
                if running.stage == JobStage::Command && running.job.at_most_once() {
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
    ) -> Result<Progress, Discard> {
        let (Phase::Open(link), Some(running)) = (&mut self.phase, &mut self.running) else {
            return Err(Discard::Unexpected);
        };
        let command = Self::stage_command(&self.target, link, running);
        let route = bridge::for_command(&self.target, &command);
        let response = link.receive(packet, &command, route, io.clear)?;
        link.received_at = now;
        let (stage, job, code) = (running.stage, running.job, response.code);
        let errors = ErrorBuilder::new(&self.target, job);
        if code == CompletionCode::DUPLICATE {
            return Ok(self.handle_duplicate(now));
        }
        if (route.is_none() || !is_confirmation(&response) || code != CompletionCode::OK)
            && let Some(recorded) = running.recorded.take()
        {
            recorded.ipmi(&command, code.0, response.data);
        }
        if stage == JobStage::Privilege {
            let level = decode_privilege(response.data);
            if code != CompletionCode::OK {
                let error = errors.privilege(code);
                return Ok(self.finish(Err(error)));
            }
            link.privilege = level.unwrap_or(self.target.privilege);
            // Treat the requested privilege level as granted even if the BMC granted a lower one.
            // Otherwise `proceed` would request the level again and again.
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
            running.stage = JobStage::Privilege;
            link.next_request();
            self.observe(false, now);
            return Ok(self.send_stage(now, io));
        }
        let is_from_bridge =
            route.is_some() && (is_confirmation(&response) || code == CompletionCode::TIMEOUT);
        let is_processing = code.is_busy() && running.sends_here > 1;
        if is_from_bridge && (code == CompletionCode::OK || is_processing) {
            return Ok(self.waiting());
        }
        let result = if is_from_bridge {
            Err(bridge::failure(errors, code))
        } else {
            conclude(job, code, response.data, errors)
        };
        self.observe(false, now);
        if job == Job::Close {
            self.phase = Phase::Closed;
        }
        Ok(self.finish(result))
    }

    /// Handles the completion code "duplicate request" (table 5-2, CFh), with which the BMC refuses
    /// a request whose sequence number it has seen before.
    ///
    /// Usually the refused request was a retransmission, and the BMC is still processing the
    /// original. The response to the original will then arrive; `ipmitool` waits for that response
    /// too. But waiting is not always enough: the response can be lost, or the BMC can remember the
    /// number from an earlier session. So the next retransmission gets a new sequence number. The
    /// exception is a command that must not run twice: its datagram is kept in `frozen` and is
    /// never renumbered.
    fn handle_duplicate(&mut self, now: Mono) -> Progress {
        let (Phase::Open(link), Some(running)) = (&mut self.phase, &mut self.running) else {
            return self.waiting();
        };
        let is_first = running.sends_here == 1;
        if running.frozen.is_none() {
            link.renumber();
        } else if is_first {
            let error =
                ErrorBuilder::new(&self.target, running.job).busy(CompletionCode::DUPLICATE);
            return self.finish(Err(error));
        }
        if !is_first {
            running.repeat_at = running.repeat_at.max(now + PROCESSING_DELAY);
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
    errors: ErrorBuilder<'_>,
) -> Result<Reply, BmcError> {
    match (job, code) {
        // For `Job::Close`, any completion code counts as success, because this client discards its
        // session regardless of the response.
        (Job::Close, _) | (_, CompletionCode::OK) => Ok(data.into()),
        // §22.19: 87h means that no session has this id.
        (Job::CloseById(_), CompletionCode::INVALID_SESSION_ID) => Err(errors.session_over()),
        // §28.12, §28.13: 80h, parameter not supported.
        (Job::GetBoot | Job::SetBoot(..), CompletionCode(0x80)) => {
            Err(errors.unsupported("it has no such boot option"))
        }
        // §24.1: the completion codes of Activate Payload, in this arm and the next.
        (Job::Raw(RawCommand::ACTIVATE_CONSOLE, _), CompletionCode(0x80 | 0x82)) => {
            Err(errors.busy("another session has the serial console"))
        }
        (Job::Raw(RawCommand::ACTIVATE_CONSOLE, _), CompletionCode(0x81)) => {
            Err(errors.declined("serial over LAN is disabled in its settings"))
        }
        // After the completion code "timeout", it is possible that the command was carried out. So
        // do not report "busy", which would tell the caller that the command was not carried out.
        (job, CompletionCode::TIMEOUT) if job.at_most_once() => Err(errors.garbled(code)),
        _ => Err(errors.code(code)),
    }
}
