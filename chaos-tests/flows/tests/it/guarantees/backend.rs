//! Runs a real fleet operation one poll at a time, and hands its requests to the site.

use crate::world::NODE;
use baton_admin_types::{BulkLine, BulkRequest};
use baton_fleet::backend::{Backend, Request, Response};
use baton_fleet::bulk::{Item, Limits, Operation};
use baton_fleet::kinds::deploy::Deploy;
use baton_fleet::kinds::{Action, Arguments};
use baton_model::hardware::Provided;
use baton_model::ids::{NodeId, RequestId, WallMs};
use baton_model::node::edit::Refused;
use baton_model::port::BoxFuture;
use baton_model::rollout::Guard;
use baton_model::state::{ClusterState, StateView};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, mpsc, oneshot};

pub(super) type Responder = oneshot::Sender<Result<Response, Refused>>;

/// A request that waits for its response.
pub(super) struct Sent {
    pub(super) id: RequestId,
    pub(super) guard: Option<Guard>,
    pub(super) request: Request,
    pub(super) responder: Responder,
}

struct Conductor {
    state: StateView,
    provided: Provided,
    now: AtomicU64,
    last_id: AtomicU64,
    changed: Notify,
    sent: Mutex<Vec<Sent>>,
}

impl Backend for Conductor {
    fn state(&self) -> &StateView {
        &self.state
    }

    fn now(&self) -> WallMs {
        WallMs(self.now.load(Relaxed))
    }

    fn provided(&self) -> Provided {
        self.provided
    }

    fn request_id(&self) -> RequestId {
        RequestId(format!("fleet-{}", self.last_id.fetch_add(1, Relaxed)).into())
    }

    fn barrier(&self) -> BoxFuture<'_, Result<(), Refused>> {
        Box::pin(async { Ok(()) })
    }

    fn changed(&self, _: NodeId) -> Notified<'_> {
        self.changed.notified()
    }

    fn send(
        &self,
        _: NodeId,
        id: RequestId,
        guard: Option<Guard>,
        request: Request,
    ) -> BoxFuture<'_, Result<Response, Refused>> {
        let (responder, response) = oneshot::channel();
        self.sent.lock().expect("no panic").push(Sent {
            id,
            guard,
            request,
            responder,
        });
        Box::pin(async { response.await.expect("the site responds") })
    }
}

/// A fleet operation on the one node.
pub(super) struct FleetOperation {
    conductor: Arc<Conductor>,
    run: BoxFuture<'static, ()>,
    lines: mpsc::Receiver<BulkLine>,
}

impl FleetOperation {
    /// `number` keeps the ids of its requests apart from those of other operations.
    pub(super) fn start(
        action: Action,
        (request, deploy): (BulkRequest, Option<Deploy>),
        (state, now, provided): (&ClusterState, WallMs, Provided),
        number: u64,
    ) -> Self {
        let conductor = Arc::new(Conductor {
            state: StateView::new(state.clone()),
            provided,
            now: now.0.into(),
            last_id: (number << 32).into(),
            changed: Notify::new(),
            sent: Mutex::default(),
        });
        let node = state.node(NODE).expect("the node exists");
        let (confirmed, items) = (state.confirm([&**node], now), vec![Item::of(node, NODE)]);
        let (operation, lines) = Operation::new(conductor.clone(), confirmed, Limits::NONE, items);
        let run = Box::pin(async move {
            let arguments = &Arguments { request, deploy };
            let each = operation.run_each(|node, runner| action.run(runner, node, arguments));
            each.await;
        });
        Self {
            conductor,
            run,
            lines,
        }
    }

    /// Lets the operation run until it waits. Returns its result if it has ended.
    pub(super) fn poll(&mut self, state: &ClusterState, now: WallMs) -> Option<Result<(), String>> {
        let conductor = &self.conductor;
        conductor.now.store(now.0, Relaxed);
        let revision = |state: &ClusterState| state.node(NODE).map(|node| node.revision);
        if revision(&conductor.state.read()) != revision(state) {
            *conductor.state.write() = state.clone();
            conductor.changed.notify_waiters();
        }
        let mut context = Context::from_waker(Waker::noop());
        if self.run.as_mut().poll(&mut context).is_pending() {
            return None;
        }
        std::iter::from_fn(|| self.lines.try_recv().ok()).find_map(|line| match line {
            BulkLine::Result(result) => Some(result.error.map_or(Ok(()), Err)),
            _ => None,
        })
    }

    pub(super) fn take_requests(&self) -> Vec<Sent> {
        std::mem::take(&mut self.conductor.sent.lock().expect("no panic"))
    }
}
