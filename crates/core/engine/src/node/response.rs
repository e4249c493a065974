//! Handles the response to a call.

use super::{NodeCore, Phase};
use crate::interface::{CallError, Context, Effect, LogEvent};
use crate::work::WorkEvent;
use baton_model::ids::Ticket;
use baton_model::machine::{BmcError, CallResponse};
use baton_model::node::logins::RequiredChange;
use baton_model::node::power::PowerState;
use std::time::Duration;

impl NodeCore {
    /// Dispatches the response of a call to the part of the core that waits for its ticket.
    pub(super) fn on_response(
        &mut self,
        context: Context<'_>,
        ticket: Ticket,
        result: Result<CallResponse, CallError>,
        rtt: Duration,
        out: &mut Vec<Effect>,
    ) {
        let is_confirmation = self.track_reachability(context, ticket, &result, rtt);
        let result = self.track_password_result(context, ticket, result, out);
        let Some(result) = result.filter(|_| !is_confirmation) else {
            return;
        };
        if self.is_event_call(ticket) {
            return self.on_event_call(context.now, ticket, result);
        }
        if let Some(read) = self.side_reads.take(ticket) {
            return self.on_side_read(context, read, result, out);
        }
        // A *detached* read is a power state read whose response no `Phase` waits for. There are
        // two kinds: the read that is sent before a request takes the node's lock, and a scheduled
        // read that was abandoned in favour of a request. The response still provides the power
        // state and the BMC session.
        let is_detached = self.contact.finish_detached_read(ticket);
        let purpose = match self.phase {
            Phase::Reading {
                ticket: sent,
                purpose,
                ..
            } if sent == ticket => Some(purpose),
            _ => None,
        };
        let is_work = matches!(&self.phase, Phase::Working(work) if work.awaits(ticket));
        if !is_detached && purpose.is_none() && !is_work {
            out.push(Effect::Log(LogEvent::LateResponse { ticket }));
            return;
        }
        let result = self.check_identity(context, result, true);
        self.update_bmc_status(context, &result, rtt);
        if let Some(purpose) = purpose {
            self.on_read(context, purpose, result, out);
        } else if is_work {
            if self.logins().required_change == Some(RequiredChange::Pending) {
                // The login has read no power state that the next work could use.
                self.contact.keep_session(context.now);
            }
            if let Ok(CallResponse::Power(read)) = &result
                && PowerState::from_reading(read.power).is_some()
            {
                self.confirmed = Some((context.now, context.wall));
            }
            let result = result.map_err(|error| self.await_login_retry(context, ticket, error));
            self.wake_work(context, ticket, WorkEvent::Response(result), out);
        } else if let Phase::InitialRead { deadline, .. } = &mut self.phase {
            *deadline = context.now;
        }
    }

    fn update_bmc_status(
        &mut self,
        context: Context<'_>,
        result: &Result<CallResponse, CallError>,
        rtt: Duration,
    ) {
        self.update_login_status(result);
        match result {
            Ok(CallResponse::Power(read)) => {
                self.rtt = Some(rtt);
                self.contact.record_read(context, read);
                self.compare_with_stop(context.now, read.power);
                self.set_health(read.health);
                let is_new = read.layout.0 != self.record.layout;
                self.new_layout = read.layout.0.as_ref().filter(|_| is_new).cloned();
                self.allow_event_call(context);
                self.bmc_error = None;
            }
            Ok(CallResponse::Faults(found)) => self.contact.detectors.observe(&self.record, found),
            Ok(_) | Err(CallError::Provision(_)) => {}
            Err(error) => {
                self.bmc_error = Some(error.to_string().into());
                self.is_bmc_silent = matches!(
                    error.bmc(),
                    Some(BmcError::Silent { .. } | BmcError::Unreachable { .. })
                );
            }
        }
    }
}
