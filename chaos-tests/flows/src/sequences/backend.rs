//! Runs a real fleet operation one poll at a time, and hands its requests to the site.

use crate::world::{NODE, World};
use baton_admin_types::BulkLine;
use baton_fleet::backend::{Backend, Request, Response};
use baton_fleet::bulk::{Item, Limits, Operation};
use baton_fleet::kinds::{Action, Arguments};
use baton_fleet::qualify::{Options, Qualifier};
use baton_model::driver::BmcTarget;
use baton_model::hardware::Provided;
use baton_model::ids::{NodeId, RequestId, WallMs};
use baton_model::machine::{BmcError, Call, CallResponse};
use baton_model::node::edit::Refused;
use baton_model::node::record::NodeRecord;
use baton_model::port::BoxFuture;
use baton_model::port::machine::Machines;
use baton_model::rollout::Guard;
use baton_model::state::{ClusterState, StateView};
use serde_json::json;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, oneshot};

pub(super) type Responder = oneshot::Sender<Result<Response, Refused>>;

/// A request that waits for its response.
pub(super) struct Sent {
    pub(super) id: RequestId,
    pub(super) guard: Option<Guard>,
    pub(super) request: Request,
    pub(super) responder: Responder,
}

pub(super) struct Conductor {
    state: StateView,
    provided: Provided,
    now: AtomicU64,
    last_id: AtomicU64,
    changed: Notify,
    sent: Mutex<Vec<Sent>>,
    is_stopped: AtomicBool,
    /// Closes the client's connection.
    disconnect: Notify,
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

    fn deployments_max(&self) -> usize {
        usize::MAX
    }

    fn request_id(&self) -> RequestId {
        RequestId(format!("fleet-{}", self.last_id.fetch_add(1, Relaxed)).into())
    }

    fn stop_reason(&self) -> Option<Box<str>> {
        self.is_stopped.load(Relaxed).then(|| "cancelled".into())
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
    run: BoxFuture<'static, Result<(), String>>,
}

/// The checks that bypass the node's actor only read, so the search leaves them out.
struct NoDirectCalls;

impl Machines for NoDirectCalls {
    fn call<'a>(
        &'a self,
        _: &'a BmcTarget,
        call: &'a Call,
        _: Duration,
    ) -> BoxFuture<'a, Result<CallResponse, BmcError>> {
        let (bmc, operation, reason) = ("fake".into(), call.operation(), "not simulated".into());
        Box::pin(async move {
            Err(BmcError::Unsupported {
                bmc,
                operation,
                reason,
            })
        })
    }

    fn forget<'a>(&'a self, _: &'a BmcTarget) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    fn close(&self, _: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

impl Conductor {
    /// `number` keeps the ids of its requests apart from those of other operations.
    pub(super) fn new(world: &World, number: u64) -> Arc<Self> {
        Arc::new(Self {
            state: StateView::new(world.state.clone()),
            provided: world.settings.provided,
            now: world.now.0.into(),
            last_id: (number << 32).into(),
            changed: Notify::new(),
            sent: Mutex::default(),
            is_stopped: AtomicBool::new(false),
            disconnect: Notify::new(),
        })
    }

    fn qualifier(self: &Arc<Self>) -> Qualifier {
        let state = self.state.read();
        let owner = state.node(NODE).and_then(|node| state.owner(node));
        Qualifier {
            backend: self.clone(),
            machines: Arc::new(NoDirectCalls),
            me: owner.expect("a conductor"),
            claims: Arc::default(),
        }
    }
}

impl FleetOperation {
    /// `baton qualify --level erase`
    pub(super) fn qualify(conductor: Arc<Conductor>) -> Self {
        let request = serde_json::from_value(json!({"level": "erase"})).expect("a request");
        let options = Options::parse(&request).expect("valid options");
        let admitted = conductor.qualifier().admit(NODE, options);
        let run = Box::pin(async {
            let (qualification, _lines) = admitted.await.map_err(|failure| failure.text)?;
            qualification.await;
            Ok(())
        });
        Self { conductor, run }
    }

    /// What a new conductor does if it finds an interrupted qualification.
    pub(super) fn restore_settings(conductor: Arc<Conductor>, node: &NodeRecord) -> Option<Self> {
        let restoration = conductor.qualifier().restoration(node)?;
        let run = Box::pin(async {
            restoration.await;
            Ok(())
        });
        Some(Self { conductor, run })
    }

    pub(super) fn start(conductor: Arc<Conductor>, action: Action, arguments: Arguments) -> Self {
        let (state, now) = (conductor.state.copy(), conductor.now());
        let node = state.node(NODE).expect("the node exists");
        let (confirmed, items) = (state.confirm([&**node], now), vec![Item::of(node, NODE)]);
        let (operation, mut lines) =
            Operation::new(conductor.clone(), confirmed, Limits::NONE, items);
        let client = conductor.clone();
        let run = Box::pin(async move {
            let arguments = &arguments;
            let each = operation
                .run_each(|node, runner| async move { action.run(&runner, node, arguments).await });
            let disconnect = async {
                client.disconnect.notified().await;
                lines.close();
                std::future::pending().await
            };
            tokio::select! {
                biased;
                () = disconnect => {}
                () = each => {}
            }
            let result = std::iter::from_fn(|| lines.try_recv().ok()).find_map(|line| match line {
                BulkLine::Result(result) => Some(result),
                _ => None,
            });
            result
                .ok_or("the client has no result")?
                .error
                .map_or(Ok(()), Err)
        });
        Self { conductor, run }
    }

    /// Cancels the operation. A revocation also `disconnects` its client.
    pub(super) fn stop(&self, disconnects: bool) {
        self.conductor.is_stopped.store(true, Relaxed);
        self.conductor.changed.notify_waiters();
        if disconnects {
            self.conductor.disconnect.notify_one();
        }
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.conductor.is_stopped.load(Relaxed)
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
        match self.run.as_mut().poll(&mut context) {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        }
    }

    pub(super) fn take_requests(&self) -> Vec<Sent> {
        std::mem::take(&mut self.conductor.sent.lock().expect("no panic"))
    }
}
