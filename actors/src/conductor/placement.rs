//! Chooses the thread of each node actor, and reports panics of node actors.

use super::{ConductorActor, NodeDied};
use crate::node::{MAILBOX, NodeActor};
use crate::shared::Shared;
use actix::dev::channel;
use actix::{Addr, Context, WeakRecipient};
use actix_rt::{Arbiter, ArbiterHandle};
use baton_engine::node::FirstRead;
use baton_model::node::record::NodeRecord;
use baton_model::port::vital::Vitals;
use futures_util::FutureExt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

/// The threads on which node actors run. The first also has the sync pool.
#[derive(Clone)]
pub enum Placement {
    /// The thread of the conductor actor. Used in tests and simulations.
    Here,
    /// One of these arbiters, chosen by the UUID of the node.
    Arbiters(Vec<ArbiterHandle>),
}

impl Placement {
    /// Starts `count` dedicated threads. The process exits if any of them ends.
    #[must_use]
    pub fn threads(count: usize, vitals: &Vitals) -> Self {
        let start = |_| {
            let arbiter = Arbiter::new();
            let forever = std::future::pending();
            arbiter.spawn(vitals.keep("a thread of node actors", forever));
            arbiter.handle()
        };
        Self::Arbiters((0..count).map(start).collect())
    }

    /// Starts the actor of a node. If the actor panics, `died` receives a `NodeDied` with
    /// `generation`.
    pub(super) fn start(
        &self,
        shared: Arc<Shared>,
        record: Arc<NodeRecord>,
        first: FirstRead,
        generation: u64,
        died: WeakRecipient<NodeDied>,
    ) -> Addr<NodeActor> {
        let (sender, receiver) = channel::channel(MAILBOX);
        let address = Addr::new(sender);
        let node = record.id;
        let run = move || {
            actix_rt::spawn(async move {
                // The actor is constructed inside the future, so that a panic in its constructor is
                // caught too.
                let actor_task = async {
                    let actor = NodeActor::new(shared, record, first);
                    Context::with_receiver(receiver).into_future(actor).await;
                };
                if AssertUnwindSafe(actor_task).catch_unwind().await.is_err()
                    && let Some(conductor) = died.upgrade()
                    // `send` waits if the mailbox is full, so the report is never lost.
                    && conductor.send(NodeDied { node, generation }).await.is_err()
                {
                    tracing::debug!(%node, "a node actor failed while the conductor was stopping");
                }
            });
        };
        self.run(node.0.as_u64_pair().1, run);
        address
    }

    /// Runs `run` on the thread that `number` selects.
    pub(crate) fn run(&self, number: u64, run: impl FnOnce() + Send + 'static) {
        match self {
            Self::Arbiters(arbiters) if !arbiters.is_empty() => {
                let count = u64::try_from(arbiters.len()).unwrap_or(1);
                let index = usize::try_from(number % count).unwrap_or(0);
                if let Some(arbiter) = arbiters.get(index) {
                    // If the thread has ended, its nodes would silently have no actors, so panic.
                    // The panic ends the process, unless the process is already stopping.
                    assert!(arbiter.spawn_fn(run), "a thread of node actors has ended");
                }
            }
            Self::Here | Self::Arbiters(_) => run(),
        }
    }
}

impl ConductorActor {
    pub(super) const fn placement(&self) -> &Placement {
        &self.placement
    }
}
