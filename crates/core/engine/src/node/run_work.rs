//! Runs the *work* of a node: the operation, such as a power change or a deployment, for which the
//! node is locked. Begins the work, passes events to it, and proposes its changes to Raft.

use super::{AfterCommit, NodeCore, Phase};
use crate::interface::{CallerId, Context, Effect, LogEvent};
use crate::work::{Transition, Work, WorkContext, WorkEvent};
use baton_model::env::Mono;
use baton_model::ids::Ticket;
use baton_model::port::node::NodeError;

impl NodeCore {
    /// Begins the work that is described in the node's lock (`intent` in the record). This
    /// conductor must already hold that lock.
    pub(super) fn begin_work(
        &mut self,
        context: Context<'_>,
        taken_over: bool,
        caller: Option<CallerId>,
        out: &mut Vec<Effect>,
    ) {
        let Some(intent) = &self.record.intent else {
            self.back_off(context);
            return;
        };
        let work = Work::new(intent.id, taken_over, caller);
        self.drive_work(context, Box::new(work), WorkEvent::Begin, out);
    }

    /// Passes `event` to the running work if the work waits for `ticket`; otherwise logs a late
    /// response.
    pub(super) fn wake_work(
        &mut self,
        context: Context<'_>,
        ticket: Ticket,
        event: WorkEvent,
        out: &mut Vec<Effect>,
    ) {
        match self.phase.take_work_if(|work| work.awaits(ticket)) {
            Some(work) => self.drive_work(context, work, event, out),
            None => out.push(Effect::Log(LogEvent::LateResponse { ticket })),
        }
    }

    pub(super) fn drive_work(
        &mut self,
        context: Context<'_>,
        mut work: Box<Work>,
        event: WorkEvent,
        out: &mut Vec<Effect>,
    ) {
        // An administrator can break (forcibly release) the lock between the commit of a proposal
        // and its reply.
        if self.record.intent.as_ref().map(|intent| intent.id) != Some(work.intent) {
            self.drop_work(&work, out);
            return;
        }
        let mut ctx = WorkContext {
            password_stage: self.password_stage(),
            is_urgent: self.is_urgent(),
            node: &self.record,
            context,
            contact: &mut self.contact,
            out,
            timeline: &self.timeline,
        };
        match work.handle(event, &mut ctx) {
            Transition::Wait => self.phase = Phase::Working(work),
            Transition::Save(changes) => {
                self.propose(None, changes, AfterCommit::ContinueWork(work), out)
            }
            Transition::Close(changes) => {
                self.propose(None, changes, AfterCommit::FinishWork(work), out)
            }
        }
    }

    /// Abandons work whose lock was forcibly released, or taken over by another conductor.
    /// Responses that arrive later for this work are dropped.
    pub(super) fn drop_work(&mut self, work: &Work, out: &mut Vec<Effect>) {
        if let Some(caller) = work.caller {
            let error = NodeError::unavailable("the lock was taken away before the work had ended");
            out.push(Effect::refuse(caller, error));
        }
        // The power state may be unknown now.
        self.idle_until(Mono(0));
    }
}
