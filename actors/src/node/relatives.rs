//! Powers a node's relatives (its parent or its children) on or off: sends the requests to the
//! conductors that manage the relatives, and waits for the results in the replicated state.

use super::NodeActor;
use actix::{ActorFutureExt, AsyncContext, Context, WrapFuture};
use baton_engine::interface::Input;
use baton_engine::relatives::{
    RelativeProgress, Relatives, caller_for_relatives, relative_progress,
};
use baton_model::ids::{NodeId, RequestId, Ticket};
use baton_model::node::power::PowerRequest;
use baton_model::port::node::{Caller, NodeGateway, NodeRequest};
use baton_model::state::StateView;
use futures_util::future::{join_all, try_join_all};
use std::sync::Arc;
use std::time::Duration;

/// Interval for polling the record of a relative. A change is noticed at most this late.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Sends a power request to one relative, and waits until it has reached the requested state.
async fn switch(
    gateway: Arc<dyn NodeGateway>,
    state: StateView,
    relative: NodeId,
    id: RequestId,
    request: PowerRequest,
    caller: Caller,
) -> Result<(), Box<str>> {
    let failed = |reason: &str| {
        let text = format!(
            "could not switch node {relative}, a parent or child of this one ({request}): {reason}"
        );
        Err(text.into())
    };
    let work = NodeRequest::Power {
        request,
        timeout_s: None,
        caller,
    };
    if let Err(error) = gateway.request(relative, id.clone(), work).await {
        return failed(&error.to_string());
    }
    loop {
        let found = state.read().node(relative).cloned();
        match found.map(|record| relative_progress(&record, &id, request)) {
            Some(RelativeProgress::Waiting) => tokio::time::sleep(POLL_INTERVAL).await,
            // A node that was deleted meanwhile no longer shares its power with this node.
            Some(RelativeProgress::Reached) | None => return Ok(()),
            Some(RelativeProgress::Failed(reason)) => return failed(&reason),
        }
    }
}

impl NodeActor {
    pub(super) fn switch_relatives(
        &self,
        ticket: Ticket,
        selection: &Relatives,
        id: RequestId,
        request: PowerRequest,
        limit: Duration,
        ctx: &mut Context<Self>,
    ) {
        let found = selection.find(&self.shared.state.read(), self.core.record(), request);
        let (gateway, state) = (self.shared.gateway(), self.shared.state.clone());
        let caller = caller_for_relatives(self.core.record());
        let all = async move {
            let relatives = found?;
            if relatives.is_empty() {
                return Ok(());
            }
            let Some(gateway) = gateway else {
                return Err("this conductor is still starting; please retry".into());
            };
            let each = relatives.into_iter().map(|relative| {
                switch(
                    gateway.clone(),
                    state.clone(),
                    relative,
                    id.clone(),
                    request,
                    caller,
                )
            });
            if caller == Caller::Emergency {
                // The children lose their power with the parent, whatever their BMCs do.
                drop(actix::spawn(tokio::time::timeout(limit, join_all(each))));
                return Ok(());
            }
            match tokio::time::timeout(limit, try_join_all(each)).await {
                Ok(all) => all.map(drop),
                Err(_) => Err(format!(
                    "the parent or child nodes were not switched within {} s",
                    limit.as_secs()
                )
                .into()),
            }
        };
        let handled = all.into_actor(self).map(move |result, actor, ctx| {
            actor.handle_input(Input::Relatives { ticket, result }, ctx);
        });
        ctx.spawn(handled);
    }
}
