//! Reads the servers again whose events Nova had not applied. Nova's comparison or a tenant usually
//! corrects such a server, and `baton status` must then stop listing it.

use crate::shared::Shared;
use baton_engine::outbox::CHECK_MAX;
use baton_model::command::{Command, EventDone, EventOutcome};
use baton_model::outbox::{Delivery, OutboxEvent};
use baton_model::port::compute::{Compute, ServerPower};
use std::sync::Arc;
use std::time::Duration;

/// The pause between two rounds: a tenth of the interval of Nova's comparison.
pub(super) const INTERVAL: Duration = Duration::from_secs(60);

/// Reads the servers of this conductor's nodes, one request after another.
pub(super) async fn read_again(shared: Arc<Shared>, compute: Arc<dyn Compute>) {
    let state = shared.state.copy();
    let is_mine = |event: &OutboxEvent| {
        let node = state.node(event.node);
        node.and_then(|node| state.owner(node)) == Some(shared.lease.me())
    };
    let open = state
        .events()
        .filter(|event| event.is_unconfirmed() && is_mine(event));
    let open = Vec::from_iter(open.cloned());
    // A slow Nova would keep the old records in memory.
    drop(state);
    for events in open.chunks(CHECK_MAX) {
        let servers = Vec::from_iter(events.iter().map(|event| event.instance));
        let Ok(found) = compute.server_power(&servers).await else {
            return;
        };
        let outcome = |(event, server): (&OutboxEvent, ServerPower)| {
            let how = match server {
                ServerPower::Gone => Delivery::Accepted,
                _ if server.has_applied(event.state) => Delivery::Confirmed,
                ServerPower::Known { .. } => return None,
            };
            Some(EventDone {
                instance: event.instance,
                seq: event.seq,
                outcome: EventOutcome::Delivered(how),
                in_doubt: false,
            })
        };
        let done = Vec::from_iter(events.iter().zip(found).filter_map(outcome));
        if !done.is_empty()
            && shared
                .proposer
                .propose(Command::EventsDone(done))
                .await
                .is_err()
        {
            return;
        }
    }
}
