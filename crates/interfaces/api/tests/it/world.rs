//! The test fixture `World`. It consists of an in-memory cluster with one conductor, a fake of that
//! conductor's node management (`Owner`), and an HTTP client that needs no sockets.

use axum::body::Bytes;
use axum::http::{HeaderMap, Method, Request, StatusCode};
use baton_api::{ApiOptions, Changes, Deps, Policy, PublicApi};
use baton_engine::EngineRules;
use baton_model::apply::apply;
use baton_model::command::{
    ActOnNode, Command, ConductorUp, NodeChange, OwnerToken, Proposal, ProposalId, Reply, Session,
};
use baton_model::env::{Clock, Entropy, Env, Mono};
use baton_model::hardware::Enabled;
use baton_model::ids::{
    ConductorId, Incarnation, IntentId, LogIndex, NodeId, RequestId, StartCount, WallMs,
};
use baton_model::json::Json;
use baton_model::level::LEVEL;
use baton_model::machine::{
    self, BootDevice, BootState, Call, Component, Indicator, IndicatorState,
};
use baton_model::node::edit::Refused;
use baton_model::node::intent::{Intent, IntentKind, PasswordWork};
use baton_model::node::power::{Caller, PowerCause, PowerRequest, PowerState};
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::outbox::{Contradiction, OutboxStats};
use baton_model::port::BoxFuture;
use baton_model::port::cluster::{ChangeSink, ProposeError, Proposer};
use baton_model::port::compute::{Notifier, StopAuthor};
use baton_model::port::console::{ConsoleRequest, ConsoleResponse};
use baton_model::port::node::{NodeError, NodeGateway, NodeLive, NodeRequest, NodeResponse};
use baton_model::port::provision::Drives;
use baton_model::state::{ClusterState, StateView};
use http_body_util::{BodyExt, Full};
use serde_json::Value;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use uuid::Uuid;

pub(crate) const ME: Session = Session {
    conductor: ConductorId(1),
    incarnation: Incarnation(1),
};

/// Accepts every config drive except the string `contraband`.
pub(crate) struct FakeDrives;

impl Drives for FakeDrives {
    fn check(&self, drive: Value) -> BoxFuture<'static, Result<(), Box<str>>> {
        let is_fine = drive != "contraband";
        Box::pin(async move { is_fine.then_some(()).ok_or_else(|| "not allowed".into()) })
    }

    fn keep(&self, _: Arc<NodeRecord>, drive: Value) -> BoxFuture<'_, Result<Value, Box<str>>> {
        Box::pin(async move { Ok(drive) })
    }
}

/// A fake of the notifier, which sends power events to Nova. The fake never delivers an event.
pub(crate) struct FakeNotifier(pub(crate) Arc<Cluster>);

impl Notifier for FakeNotifier {
    fn stop_author(&self, _: Uuid) -> BoxFuture<'_, Option<StopAuthor>> {
        let command = self.0.during_question.lock().expect("not poisoned").take();
        if let Some(command) = command {
            self.0.apply(command);
        }
        Box::pin(async { *self.0.stop_author.lock().expect("not poisoned") })
    }

    fn contradiction(&self, instance: Uuid, request: PowerRequest) -> Option<Contradiction> {
        let state = self.0.state.read();
        let event = state.outbox_of(instance)?;
        let age = Duration::from_secs(7);
        (event.state != request.target()).then_some(Contradiction {
            state: event.state,
            cause: event.cause,
            age,
        })
    }

    fn stats(&self) -> OutboxStats {
        OutboxStats {
            depth: 3,
            results: [("HTTP 503".into(), 4)].into(),
            last_error: Some("no".into()),
            ..OutboxStats::default()
        }
    }

    fn is_sending(&self) -> bool {
        true
    }
}

/// A fake Raft cluster. It applies each proposed change to the records immediately, unless
/// `injected_error` is set.
pub(crate) struct Cluster {
    pub(crate) state: StateView,
    pub(crate) changes: Arc<Changes>,
    index: Mutex<u64>,
    pub(crate) injected_error: Mutex<Option<ProposeError>>,
    pub(crate) barriers: AtomicU64,
    /// What Nova says about a running stop.
    pub(crate) stop_author: Mutex<Option<StopAuthor>>,
    /// What is applied while Nova is asked about a stop.
    pub(crate) during_question: Mutex<Option<Command>>,
}

impl Cluster {
    fn new(level: u32) -> Arc<Self> {
        let cluster = Arc::new(Self {
            state: StateView::new(ClusterState::default()),
            changes: Arc::new(Changes::default()),
            index: Mutex::new(0),
            injected_error: Mutex::new(None),
            barriers: AtomicU64::new(0),
            stop_author: Mutex::default(),
            during_question: Mutex::default(),
        });
        cluster.apply(Command::RaiseLevel(level));
        let up = cluster.apply(Command::ConductorUp(ConductorUp {
            session: ME,
            host: "rack-1".into(),
            group: "".into(),
            rack: "1".into(),
            drivers: ["fake-hardware", "ipmi", "redfish", "manual-management"]
                .map(Box::from)
                .to_vec(),
            version: "1".into(),
            page: "".into(),
        }));
        assert!(matches!(up, Reply::Done { .. }));
        cluster
    }

    pub(crate) fn apply(&self, command: Command) -> Reply {
        let mut index = self.index.lock().expect("not poisoned");
        *index += 1;
        let proposal = Proposal {
            id: ProposalId {
                conductor: ME.conductor,
                starts: StartCount(1),
                seq: *index,
            },
            at: WallMs(1_700_000_000_000 + *index * 1000),
            command,
        };
        let applied = apply(&mut self.state.write(), LogIndex(*index), proposal);
        self.changes.applied(LogIndex(*index), &applied.changes);
        applied.reply
    }

    pub(crate) fn act(&self, node: NodeId, changes: Vec<NodeChange>) {
        let epoch = self.state.read().node(node).expect("the node exists").epoch;
        let reply = self.apply(Command::NodeAct(ActOnNode {
            node,
            token: OwnerToken { session: ME, epoch },
            expect: None,
            changes,
        }));
        assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
    }

    /// Locks a node for provision work, and leaves its provision state unchanged.
    pub(crate) fn lock(&self, node: NodeId) -> IntentId {
        self.open_intent(
            node,
            IntentKind::Provision { verb: Verb::Manage },
            Vec::new(),
        )
    }

    /// Begins to verify an enrolled node. Breaking this lock aborts the work.
    pub(crate) fn begin_verifying(&self, node: NodeId) -> IntentId {
        let (verb, target) = (Verb::Manage, None);
        self.act(node, vec![NodeChange::Provision { verb, target }]);
        self.lock(node)
    }

    /// Accepts a user's power-off, which keeps the lock.
    pub(crate) fn begin_power_off(&self, node: NodeId) -> IntentId {
        let kind = IntentKind::Power {
            request: PowerRequest::Off,
            timeout_s: None,
            caller: Some(Caller::Operator),
        };
        let asked = NodeChange::Asked {
            id: RequestId("req-power-off".into()),
            alone: true,
        };
        self.open_intent(node, kind, vec![asked])
    }

    fn open_intent(
        &self,
        node: NodeId,
        kind: IntentKind,
        mut changes: Vec<NodeChange>,
    ) -> IntentId {
        let id = self.state.read().node(node).expect("exists").next_intent;
        changes.push(NodeChange::OpenIntent(Box::new(Intent {
            id: IntentId(0),
            kind,
            holder: ME.conductor,
            incarnation: ME.incarnation,
            epoch: baton_model::ids::Epoch(0),
            since: WallMs(1_700_000_000_000),
            limit_s: 60,
            request: None,
            write: None,
        })));
        self.act(node, changes);
        id
    }
}

impl Proposer for Cluster {
    /// The project `full` has no room.
    fn check_share(&self, project: &str, _: Option<&Command>) -> Result<(), Refused> {
        (project != "full")
            .then_some(())
            .ok_or_else(|| Refused::new(507, "no room"))
    }

    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        let injected_error = self.injected_error.lock().expect("not poisoned").clone();
        Box::pin(async move {
            match injected_error {
                Some(error) => Err(error),
                None => Ok(self.apply(command)),
            }
        })
    }

    fn barrier(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        self.barriers.fetch_add(1, Ordering::Relaxed);
        let injected_error = self.injected_error.lock().expect("not poisoned").clone();
        Box::pin(async move { injected_error.map_or(Ok(()), Err) })
    }
}

/// A fake conductor that manages every node. It records each request and carries it out
/// immediately.
pub(crate) struct Owner {
    cluster: Arc<Cluster>,
    pub(crate) requests: Mutex<Vec<(NodeId, RequestId, NodeRequest)>>,
    pub(crate) injected_error: Mutex<Option<NodeError>>,
    pub(crate) on_password: Mutex<Option<OnPassword>>,
    /// What the BMCs of nodes say about their hardware. The other BMCs do not respond to that.
    pub(crate) hardware: Mutex<std::collections::BTreeMap<NodeId, machine::CallResponse>>,
}

/// Carries out a request about a BMC's password.
type OnPassword = Box<dyn FnMut(NodeId, PasswordWork) + Send>;

/// Returns the canned BMC response to `call`. The response is the same for every node.
fn bmc_response(call: &Call) -> machine::CallResponse {
    match call {
        Call::ReadBoot => machine::CallResponse::Boot(BootState {
            device: Some(BootDevice::Disk),
            persistent: Some(true),
            ..BootState::default()
        }),
        Call::ReadIndicators => machine::CallResponse::Indicators(vec![Indicator {
            component: Component::System,
            id: "u-1".into(),
            state: IndicatorState::Blinking,
        }]),
        Call::ReadFirmware => machine::CallResponse::Firmware(machine::Findings::default()),
        Call::ReadSubscriptions => {
            let text = r#"{"by_id": {"1": {"Id": "1", "Destination": "https://a/b"}},
                "collection": {"Members": [{"@odata.id": "/s/1"}], "Members@odata.count": 1}}"#;
            machine::CallResponse::Subscriptions(Json::parse(text).expect("JSON"))
        }
        other => panic!("no test asks {other:?}"),
    }
}

impl NodeGateway for Owner {
    fn request(
        &self,
        node: NodeId,
        id: RequestId,
        request: NodeRequest,
    ) -> BoxFuture<'_, Result<NodeResponse, NodeError>> {
        Box::pin(async move {
            let request = request.inner().clone();
            self.requests
                .lock()
                .expect("not poisoned")
                .push((node, id, request.clone()));
            if let Some(error) = self.injected_error.lock().expect("not poisoned").clone() {
                return Err(error);
            }
            match request {
                // In these tests, the id of a Neutron port starts with the id of the port's
                // project.
                NodeRequest::Ask(Call::Provision(machine::ProvisionCall::FindVif(lookup))) => {
                    let (vif, tenant) = *lookup;
                    if !tenant.may_use(vif.split('-').next()) {
                        return Err(Refused::new(400, "no such port").into());
                    }
                    let networks = machine::CallResponse::PhysicalNetworks(Vec::new());
                    Ok(NodeResponse::Machine(Box::new(networks)))
                }
                NodeRequest::Ask(Call::Identify | Call::ReadInventory | Call::ReadStorage) => {
                    let found = self
                        .hardware
                        .lock()
                        .expect("not poisoned")
                        .get(&node)
                        .cloned();
                    let found = found.ok_or_else(|| Refused::new(503, "no response"))?;
                    Ok(NodeResponse::Machine(Box::new(found)))
                }
                NodeRequest::Ask(call) => Ok(NodeResponse::Machine(Box::new(bmc_response(&call)))),
                NodeRequest::Command(_) => Ok(NodeResponse::Accepted),
                NodeRequest::Power { request, .. } | NodeRequest::PacedPower((request, _)) => {
                    self.cluster.act(
                        node,
                        vec![NodeChange::Power {
                            state: Some(request.target()),
                            cause: PowerCause::User,
                            notify: false,
                        }],
                    );
                    Ok(NodeResponse::Accepted)
                }
                NodeRequest::Provision { verb, .. } => {
                    let step = |verb| NodeChange::Provision { verb, target: None };
                    self.cluster.act(node, vec![step(verb)]);
                    let working = {
                        let state = self.cluster.state.read();
                        state
                            .node(node)
                            .expect("exists")
                            .provision_state
                            .is_working()
                    };
                    if working {
                        let end = if verb == Verb::Delete {
                            vec![step(Verb::Clean), step(Verb::Done)]
                        } else {
                            vec![step(Verb::Done)]
                        };
                        self.cluster.act(node, end);
                    }
                    Ok(NodeResponse::Accepted)
                }
                NodeRequest::SyncNow
                | NodeRequest::Heartbeat(_)
                | NodeRequest::Seen(_)
                | NodeRequest::Observed(_) => Ok(NodeResponse::Accepted),
                NodeRequest::Connect(_) | NodeRequest::IgnoreUpdate | NodeRequest::EarlyBoot(_) => {
                    Ok(NodeResponse::Done)
                }
                NodeRequest::Password(work) => {
                    if let Some(run) = &mut *self.on_password.lock().expect("not poisoned") {
                        run(node, work);
                    }
                    Ok(NodeResponse::Done)
                }
                NodeRequest::Console(ConsoleRequest::Url) => {
                    Ok(NodeResponse::Console(ConsoleResponse::Url(None)))
                }
                NodeRequest::Console(ConsoleRequest::Viewer) => Ok(NodeResponse::Console(
                    ConsoleResponse::Viewer(Ok("https://bmc/".into())),
                )),
                NodeRequest::Console(_)
                | NodeRequest::Probe(_)
                | NodeRequest::Event(_)
                | NodeRequest::Guarded(_)
                | NodeRequest::Attributed(_) => Err(NodeError::NotOwner(None)),
                NodeRequest::Inspect => Ok(NodeResponse::Live(NodeLive {
                    confirmed_at: Some(WallMs(1_700_000_000_000)),
                    confirmed_age_ms: Some(1500),
                    ..NodeLive::default()
                })),
            }
        })
    }
}

#[derive(Default)]
struct Counter(AtomicU64);

impl Entropy for Counter {
    fn next_u64(&self) -> u64 {
        let n = self.0.fetch_add(1, Ordering::Relaxed);
        n.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(17) ^ n
    }
}

impl Clock for Counter {
    fn now(&self) -> Mono {
        Mono(self.0.load(Ordering::Relaxed))
    }

    fn wall(&self) -> WallMs {
        WallMs(1_700_000_100_000)
    }
}

pub(crate) fn env() -> Env {
    Env {
        clock: Arc::new(Counter::default()),
        entropy: Arc::new(Counter::default()),
    }
}

/// A complete HTTP response.
#[derive(Debug)]
pub(crate) struct TestResponse {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl TestResponse {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Returns the message of an error response: its `faultstring` or `description`, which can be
    /// nested in `error_message`.
    pub(crate) fn fault(&self) -> String {
        let outer = self.json();
        let inner = match outer.get("error_message") {
            Some(text) => {
                serde_json::from_str(text.as_str().expect("a string")).expect("JSON in JSON")
            }
            None => outer,
        };
        ["faultstring", "description"]
            .iter()
            .find_map(|key| inner.get(*key)?.as_str())
            .unwrap_or_default()
            .to_owned()
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    }

    #[track_caller]
    pub(crate) fn expect(self, status: u16) -> Self {
        assert_eq!(
            self.status.as_u16(),
            status,
            "{}",
            String::from_utf8_lossy(&self.body)
        );
        self
    }
}

pub(crate) struct World {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) owner: Arc<Owner>,
    pub(crate) api: PublicApi,
    pub(crate) version: &'static str,
}

impl World {
    pub(crate) fn new() -> Self {
        Self::with(|_| {})
    }

    pub(crate) fn with(change: impl FnOnce(&mut ApiOptions)) -> Self {
        Self::with_policy(Policy::default(), change)
    }

    /// Creates a `World` with these access rules. `change` adjusts the API options.
    pub(crate) fn with_policy(policy: Policy, change: impl FnOnce(&mut ApiOptions)) -> Self {
        Self::at_level(LEVEL, policy, change)
    }

    /// Creates a `World` at this feature level. A test writes old records into it, and then raises
    /// the level.
    pub(crate) fn at_level(
        level: u32,
        policy: Policy,
        change: impl FnOnce(&mut ApiOptions),
    ) -> Self {
        let cluster = Cluster::new(level);
        let owner = Arc::new(Owner {
            cluster: Arc::clone(&cluster),
            requests: Mutex::default(),
            injected_error: Mutex::default(),
            on_password: Mutex::default(),
            hardware: Mutex::default(),
        });
        let mut options = ApiOptions {
            enabled: Enabled::everything(),
            node_lock_wait: Duration::from_secs(3),
            ..ApiOptions::default()
        };
        change(&mut options);
        let deps = Deps {
            state: cluster.state.clone(),
            proposer: Arc::clone(&cluster) as Arc<dyn Proposer>,
            nodes: Arc::clone(&owner) as Arc<dyn NodeGateway>,
            env: env(),
            changes: Arc::clone(&cluster.changes),
            notifier: Arc::new(FakeNotifier(Arc::clone(&cluster))),
            drives: Arc::new(FakeDrives),
            rules: &EngineRules,
            policy,
        };
        Self {
            api: PublicApi::new(deps, options),
            cluster,
            owner,
            version: "1.115",
        }
    }

    pub(crate) fn at(&mut self, version: &'static str) -> &mut Self {
        self.version = version;
        self
    }

    pub(crate) async fn raw(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> TestResponse {
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", "bm.example:6385");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let body = body.into();
        let request = request.body(Full::new(body)).expect("a valid request");
        let response = self.api.handle(request).await;
        let (parts, body) = response.into_parts();
        TestResponse {
            status: parts.status,
            headers: parts.headers,
            body: body.collect().await.expect("in memory").to_bytes(),
        }
    }

    async fn call(&self, method: Method, path: &str, body: Option<Value>) -> TestResponse {
        let version = ("x-openstack-ironic-api-version", self.version);
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        self.raw(method, path, &[version], body).await
    }

    pub(crate) async fn get(&self, path: &str) -> TestResponse {
        self.call(Method::GET, path, None).await
    }

    pub(crate) async fn post(&self, path: &str, body: Value) -> TestResponse {
        self.call(Method::POST, path, Some(body)).await
    }

    pub(crate) async fn put(&self, path: &str, body: Value) -> TestResponse {
        self.call(Method::PUT, path, Some(body)).await
    }

    pub(crate) async fn patch(&self, path: &str, body: Value) -> TestResponse {
        self.call(Method::PATCH, path, Some(body)).await
    }

    pub(crate) async fn delete(&self, path: &str) -> TestResponse {
        self.call(Method::DELETE, path, None).await
    }

    /// Adds a second conductor.
    pub(crate) fn join(&self, host: &str) -> Session {
        self.join_as(ConductorId(2), host)
    }

    /// Adds a conductor with this id.
    pub(crate) fn join_as(&self, conductor: ConductorId, host: &str) -> Session {
        let session = Session {
            conductor,
            incarnation: Incarnation(1),
        };
        let reply = self.cluster.apply(Command::ConductorUp(ConductorUp {
            session,
            host: host.into(),
            group: "".into(),
            rack: "".into(),
            drivers: vec!["fake-hardware".into()],
            version: "1".into(),
            page: "".into(),
        }));
        assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
        session
    }

    /// Creates a `fake-hardware` node with this name.
    pub(crate) async fn enroll(&self, name: &str) -> NodeId {
        let body = serde_json::json!({"driver": "fake-hardware", "name": name});
        let response = self.post("/v1/nodes", body).await.expect(201);
        let uuid = response.json()["uuid"].as_str().expect("a uuid").to_owned();
        NodeId(uuid.parse().expect("a uuid"))
    }

    /// Creates a `fake-hardware` node and applies these provision verbs.
    pub(crate) async fn node_after(&self, name: &str, verbs: &[&str]) -> NodeId {
        let id = self.enroll(name).await;
        for verb in verbs {
            let path = format!("/v1/nodes/{id}/states/provision");
            self.put(&path, serde_json::json!({"target": verb}))
                .await
                .expect(202);
        }
        id
    }

    pub(crate) fn power(&self, node: NodeId, state: PowerState) {
        self.cluster.act(
            node,
            vec![NodeChange::Power {
                state: Some(state),
                cause: PowerCause::Sync,
                notify: false,
            }],
        );
    }
}
