//! Keeps the event stream open that the node core wants, and passes streamed and pushed Redfish
//! events to the core.

use super::NodeActor;
use actix::{Addr, AsyncContext as _, Context, Handler, MailboxError, Message};
use baton_engine::interface::Input;
use baton_model::driver::BmcTarget;
use baton_model::ids::Ticket;
use baton_model::node::edit::Refused;
use baton_model::port::machine::Machines;
use baton_model::port::node::{NodeError, NodeResponse};
use std::sync::{Arc, PoisonError};
use tokio::task::AbortHandle;
use uuid::Uuid;

/// The task that reads a stream. Dropping this closes the stream.
pub(super) struct StreamTask {
    ticket: Ticket,
    task: AbortHandle,
}

impl Drop for StreamTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Message)]
#[rtype(result = "()")]
enum FromStream {
    /// The stream is open, or has ended for this reason.
    State(Ticket, Result<(), Box<str>>),
    Event,
}

/// Reads a stream until it ends. Waits for the actor after each event, so that a flood cannot fill
/// its mailbox.
async fn read_stream(
    machines: Arc<dyn Machines>,
    target: BmcTarget,
    (ticket, path): (Ticket, Box<str>),
    actor: Addr<NodeActor>,
) -> Result<(), MailboxError> {
    let reason = match machines.events(&target, &path).await {
        Ok(mut stream) => {
            actor.send(FromStream::State(ticket, Ok(()))).await?;
            loop {
                match stream.next().await {
                    Ok(()) => actor.send(FromStream::Event).await?,
                    Err(reason) => break reason,
                }
            }
        }
        Err(reason) => reason,
    };
    actor.send(FromStream::State(ticket, Err(reason))).await
}

impl NodeActor {
    /// Opens or closes the stream, as the core wants it.
    pub(super) fn update_stream(&mut self, ctx: &Context<Self>) {
        let wanted = self.core.event_stream();
        if wanted.map(|(ticket, _)| ticket) == self.stream.as_ref().map(|open| open.ticket) {
            return;
        }
        self.stream = None;
        if let Some((ticket, path)) = wanted
            && let Some(ports) = self.shared.bmc_ports.get()
            && let Some(Ok(bmc)) = &self.resolved_bmc
        {
            let (machines, target) = (ports.machines.clone(), bmc.target.clone());
            let read = read_stream(machines, target, (ticket, path.into()), ctx.address());
            let task = ports.runtime.spawn(read).abort_handle();
            self.stream = Some(Box::new(StreamTask { ticket, task }));
        }
    }

    pub(super) fn handle_pushed_event(
        &mut self,
        token: Uuid,
        ctx: &mut Context<Self>,
    ) -> Result<NodeResponse, NodeError> {
        if !self.core.is_event_token(token) {
            return Err(Refused::no_subscription().into());
        }
        self.handle_event(ctx);
        Ok(NodeResponse::Accepted)
    }

    fn handle_event(&mut self, ctx: &mut Context<Self>) {
        self.core.count_event();
        let shared = &self.shared;
        let ports = shared.bmc_ports.get().filter(|_| self.core.wants_event());
        let not_before = ports.and_then(|ports| {
            let mut limit = ports.limit.lock().unwrap_or_else(PoisonError::into_inner);
            limit.reserve(shared.env.clock.now())
        });
        let Some(not_before) = not_before else { return };
        self.handle_input(Input::Event { not_before }, ctx);
    }
}

impl Handler<FromStream> for NodeActor {
    type Result = ();

    fn handle(&mut self, message: FromStream, ctx: &mut Self::Context) {
        match message {
            FromStream::State(ticket, state) => {
                if let Err(reason) = &state {
                    tracing::debug!(node = %self.id, reason = &**reason, "an event stream has ended");
                }
                self.handle_input(Input::Stream { ticket, state }, ctx);
            }
            FromStream::Event => self.handle_event(ctx),
        }
    }
}
