//! The API of the simulated Nova, which records the power events of each instance with their order
//! and sender. Its servers follow [`baton_openstack_sim::nova`].
//!
//! Requests and responses are delayed. While Nova is down, a request is lost or gets an error.
//! While Nova is slow, it still receives the events, but its response can arrive after the client's
//! timeout.

use crate::farm::ProcessId;
use crate::plant::Plant;
use crate::settings;
use crate::timeline::Timeline;
use crate::trace::Trace;
use crate::world::net::Host;
use baton_flows::rng::Rng;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::port::BoxFuture;
use baton_model::port::compute::{
    Compute, ComputeError, ItemResult, MaySend, PowerUpdate, ServerPower, StopAuthor,
    UnavailableCause,
};
use baton_model::state::{ClusterState, StateView};
use baton_openstack_sim::nova::{Action, EventQueue, Record, Server};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::oneshot;
use uuid::Uuid;

/// Usual delay of a request or a response, in milliseconds.
const DELAY_MS: (u64, u64) = (3, 60);

/// The delay while the service is slow. A request always arrives within the client's timeout, but
/// the response can be too late.
const SLOW_MS: (u64, u64) = (200, 1900);

/// The value that the manual gives for `[ironic] status_code_retries`.
const STATUS_CODE_RETRIES: u8 = 8;

/// A power event that the service has received.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReceivedEvent {
    /// The time of arrival, in simulated milliseconds.
    pub at: u64,
    /// The sequence number of the event in the sender's outbox (the queue of events that Nova has
    /// not received yet).
    pub seq: u64,
    /// The reported power state.
    pub state: PowerState,
    /// The process that sent the event.
    pub from: ProcessId,
    /// Whether the response reached the sender before the sender timed out or died.
    pub is_acknowledged: bool,
    /// Whether the sender checks its effect by reading the server.
    is_read_back: bool,
    /// Whether that check has found the server in another state, or the node has had another owner
    /// meanwhile. The sender then has a reason to repeat the event.
    pub is_unconfirmed: bool,
    /// Whether a notifier has read the server since, because of a stop by the comparison.
    pub is_read_after_stop: bool,
}

struct Item {
    instance: Uuid,
    seq: u64,
    state: PowerState,
    is_read_back: bool,
}

enum Event {
    Request {
        from: ProcessId,
        items: Vec<Item>,
        reply: oneshot::Sender<BatchResult>,
    },
    Response {
        code: BatchResult,
        reply: oneshot::Sender<BatchResult>,
        received: Vec<(Uuid, usize)>,
    },
    Read {
        from: ProcessId,
        servers: Vec<Uuid>,
        reply: oneshot::Sender<ReadResult>,
    },
    ReadResponse {
        servers: ReadResult,
        reply: oneshot::Sender<ReadResult>,
    },
}

type BatchResult = Result<usize, u16>;
type ReadResult = Result<Vec<Option<Server>>, u16>;

struct Inner {
    due: Timeline<Event>,
    randomness: Rng,
    trace: Trace,
    down: bool,
    slow: bool,
    received: BTreeMap<Uuid, Vec<ReceivedEvent>>,
    servers: BTreeMap<Uuid, Server>,
    queue: EventQueue,
    is_compute_down: bool,
}

/// The simulated compute service. Clones share their state.
#[derive(Clone)]
pub struct Nova(Arc<Mutex<Inner>>);

impl Nova {
    /// Creates a service that has received no events.
    #[must_use]
    pub fn new(randomness: Rng, trace: Trace) -> Self {
        Self(Arc::new(Mutex::new(Inner {
            due: Timeline::default(),
            randomness,
            trace,
            down: false,
            slow: false,
            received: BTreeMap::new(),
            servers: BTreeMap::new(),
            queue: EventQueue::default(),
            is_compute_down: false,
        })))
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Delivers all requests and responses that are due by `now`.
    pub fn deliver(&self, now: u64) {
        let mut inner = self.inner();
        inner.due.advance(now);
        while let Some(event) = inner.due.take_due() {
            inner.arrive(event);
        }
        let inner = &mut *inner;
        if !inner.is_compute_down {
            inner.queue.run(&mut inner.servers);
        }
    }

    /// Calls the closure with all servers. A server exists from its first event on.
    pub fn with_servers<R>(&self, call: impl FnOnce(&mut BTreeMap<Uuid, Server>) -> R) -> R {
        call(&mut self.inner().servers)
    }

    /// Notes the conductor that now owns the node of an instance.
    pub fn note_owner(&self, instance: Uuid, owner: Option<Host>) {
        let received = &mut self.inner().received;
        if let Some(event) = received.get_mut(&instance).and_then(|all| all.last_mut()) {
            event.is_unconfirmed |= event.is_read_back && owner != Some(event.from.host);
        }
    }

    /// Stops nova-compute, or starts it. The API keeps accepting events and actions.
    pub fn set_compute_down(&self, down: bool) {
        let mut inner = self.inner();
        inner.is_compute_down = down;
        let verb = if down { "stops" } else { "starts" };
        inner.trace.log(format_args!("nova-compute {verb}"));
    }

    /// Whether nova-compute is stopped.
    #[must_use]
    pub fn is_compute_down(&self) -> bool {
        self.inner().is_compute_down
    }

    /// Whether the API responds to every request in time.
    #[must_use]
    pub fn is_readable(&self) -> bool {
        let inner = self.inner();
        !inner.down && !inner.slow
    }

    /// Takes the service down, or brings it back.
    pub fn set_down(&self, down: bool) {
        self.inner().down = down;
    }

    /// Makes the service slow, or fast again.
    pub fn set_slow(&self, slow: bool) {
        self.inner().slow = slow;
    }

    /// Returns the received events of each instance, in order.
    #[must_use]
    pub fn received(&self) -> BTreeMap<Uuid, Vec<ReceivedEvent>> {
        self.inner().received.clone()
    }

    fn post(&self, from: ProcessId, items: Vec<Item>) -> oneshot::Receiver<BatchResult> {
        let (reply, response) = oneshot::channel();
        self.inner().send(Event::Request { from, items, reply });
        response
    }
}

impl Inner {
    fn send(&mut self, event: Event) {
        let (low, high) = if self.slow { SLOW_MS } else { DELAY_MS };
        let delay = self.randomness.between(low, high);
        self.due.send(delay, event);
    }

    fn accept(&mut self, items: &[Item]) {
        self.queue.push(items.iter().map(|item| {
            let is_on = item.state == PowerState::On;
            let server = self.servers.entry(item.instance).or_insert_with(|| {
                let mut server = Server::new(Record::at_rest(is_on));
                server.status_code_retries = STATUS_CODE_RETRIES;
                server
            });
            (item.instance, server.accept_event(is_on))
        }));
    }

    fn read(&mut self, from: ProcessId, id: Uuid) -> Option<Server> {
        let server = self.servers.get(&id)?;
        let last = self.received.get_mut(&id).and_then(|all| all.last_mut());
        if let Some(event) = last.filter(|event| event.is_read_back && event.from == from) {
            event.is_unconfirmed |= server.record.is_on() != Some(event.state == PowerState::On);
        }
        Some(server.clone())
    }

    fn arrive(&mut self, event: Event) {
        match event {
            Event::Read {
                from,
                servers,
                reply,
            } => {
                let servers = if self.down {
                    Err(503)
                } else {
                    Ok(servers.iter().map(|id| self.read(from, *id)).collect())
                };
                self.send(Event::ReadResponse { servers, reply });
            }
            Event::ReadResponse { servers, reply } => drop(reply.send(servers)),
            Event::Request { from, items, reply } => {
                if self.down {
                    if self.randomness.chance(50) {
                        let received = Vec::new();
                        let code = Err(503);
                        self.send(Event::Response {
                            code,
                            reply,
                            received,
                        });
                    }
                    return;
                }
                let code = Ok(items.len());
                self.accept(&items);
                let mut places = Vec::new();
                for item in items {
                    let short: String = item.instance.to_string().chars().take(8).collect();
                    self.trace.log(format_args!(
                        "compute hears of {short} from conductor {} (boot {}): {} #{}",
                        from.host, from.boot, item.state, item.seq
                    ));
                    let received = self.received.entry(item.instance).or_default();
                    places.push((item.instance, received.len()));
                    received.push(ReceivedEvent {
                        at: self.due.now(),
                        seq: item.seq,
                        state: item.state,
                        from,
                        is_acknowledged: false,
                        is_read_back: item.is_read_back,
                        is_unconfirmed: false,
                        is_read_after_stop: false,
                    });
                }
                let received = places;
                self.send(Event::Response {
                    code,
                    reply,
                    received,
                });
            }
            Event::Response {
                code,
                reply,
                received: heard,
            } => {
                let arrived = reply.send(code).is_ok();
                for (instance, place) in heard {
                    let events = self.received.get_mut(&instance);
                    if let Some(event) = events.and_then(|said| said.get_mut(place)) {
                        event.is_acknowledged = arrived;
                    }
                }
            }
        }
    }
}

/// One conductor process's client for the simulated Nova.
pub struct NovaPort {
    nova: Nova,
    me: ProcessId,
    state: StateView,
    plant: Plant,
    /// Whether the conductor has the option `read_back_after`.
    pub(crate) reads_back: bool,
    /// Counts the batches of events, for the deliberate bug `Plant::LoseEvents`.
    count: Mutex<u64>,
}

/// With `Plant::LoseEvents`, one in this many batches is dropped.
const LOST_ONE_IN: u64 = 4;

impl NovaPort {
    /// Creates the client of the process `me`.
    #[must_use]
    pub const fn new(nova: Nova, me: ProcessId, state: StateView, plant: Plant) -> Self {
        Self {
            nova,
            me,
            state,
            plant,
            reads_back: false,
            count: Mutex::new(0),
        }
    }

    fn is_lost(&self) -> bool {
        let mut count = self.count.lock().unwrap_or_else(PoisonError::into_inner);
        *count += 1;
        self.plant == Plant::LoseEvents && count.is_multiple_of(LOST_ONE_IN)
    }

    async fn send(&self, batch: &[PowerUpdate]) -> Result<Vec<ItemResult>, ComputeError> {
        let items = {
            let state = self.state.read();
            let item = |update: &PowerUpdate| {
                let event = state.outbox_of(update.instance);
                Item {
                    instance: update.instance,
                    seq: event.map_or(0, |event| event.seq),
                    state: update.state,
                    is_read_back: self.reads_back || follows_stop(&state, update.instance),
                }
            };
            batch.iter().map(item).collect()
        };
        let response = self.nova.post(self.me, items);
        Ok(vec![ItemResult(200); receive(response).await?])
    }

    fn note_read(&self, server: Uuid) {
        let is_after_stop = follows_stop(&self.state.read(), server);
        let received = &mut self.nova.inner().received;
        if let Some(event) = received.get_mut(&server).and_then(|all| all.last_mut()) {
            event.is_read_after_stop |= is_after_stop;
        }
    }

    async fn read(&self, servers: Vec<Uuid>) -> Result<Vec<Option<Server>>, ComputeError> {
        let (reply, response) = oneshot::channel();
        self.nova.inner().send(Event::Read {
            from: self.me,
            servers,
            reply,
        });
        receive(response).await
    }
}

async fn receive<T>(response: oneshot::Receiver<Result<T, u16>>) -> Result<T, ComputeError> {
    match tokio::time::timeout(settings::COMPUTE_LIMIT, response).await {
        Ok(Ok(Ok(body))) => Ok(body),
        Ok(Ok(Err(code))) => Err(unavailable(UnavailableCause::Status(code), "down")),
        // A client cannot distinguish a lost request from a lost response.
        Ok(Err(_)) | Err(_) => Err(unavailable(UnavailableCause::Timeout, "no answer")),
    }
}

/// Whether the server's waiting event comes from a comparison, and so follows a stop at Nova.
fn follows_stop(state: &ClusterState, server: Uuid) -> bool {
    let event = state.outbox_of(server);
    event.is_some_and(|one| one.cause == PowerCause::Comparison)
}

fn power_of(server: Option<Server>) -> ServerPower {
    let state = |is_on| {
        if is_on {
            PowerState::On
        } else {
            PowerState::Off
        }
    };
    server.map_or(ServerPower::Gone, |server| ServerPower::Known {
        state: server.record.is_on().map(state),
        busy: server.record.task.is_some(),
    })
}

fn unavailable(cause: UnavailableCause, reason: &str) -> ComputeError {
    ComputeError::Unavailable {
        cause,
        reason: reason.into(),
        retry_after: None,
    }
}

impl Compute for NovaPort {
    fn power_update<'a>(
        &'a self,
        batch: &'a [PowerUpdate],
        may_send: MaySend<'a>,
    ) -> BoxFuture<'a, Result<Vec<ItemResult>, ComputeError>> {
        Box::pin(async move {
            if !may_send() {
                return Err(ComputeError::Withheld);
            }
            if self.is_lost() {
                return Ok(vec![ItemResult(200); batch.len()]);
            }
            let response = self.send(batch).await;
            if self.plant == Plant::TwoNotifiers {
                drop(self.send(batch).await);
            }
            response
        })
    }

    fn server_power<'a>(
        &'a self,
        servers: &'a [Uuid],
    ) -> BoxFuture<'a, Result<Vec<ServerPower>, ComputeError>> {
        Box::pin(async move {
            let found = self.read(servers.to_vec()).await?;
            for server in servers {
                self.note_read(*server);
            }
            Ok(found.into_iter().map(power_of).collect())
        })
    }

    fn stop_author(&self, server: Uuid) -> BoxFuture<'_, Option<StopAuthor>> {
        Box::pin(async move {
            let server = self.read(vec![server]).await.ok()?.pop()??;
            let is_stopping = server.record.task.as_deref() == Some(Action::Stop.task());
            let stop = server.last_action.filter(|_| is_stopping)?;
            if stop.user.is_some() || self.plant == Plant::ObeyComparison {
                Some(StopAuthor::Tenant)
            } else {
                Some(StopAuthor::Comparison)
            }
        })
    }
}
