//! The admin endpoint: functions for operators that Ironic's API does not have. It has its own
//! listener, separate from that of the public API. The module `auth` controls access.
//!
//! Handlers read this conductor's local state without a Raft read barrier, because they must
//! respond even when the cluster is unavailable.

mod attention;
mod auth;
mod baselines;
mod bmcs;
mod body;
mod bulk;
mod cache;
mod caller;
mod cluster;
mod cluster_metrics;
mod compute;
pub(crate) mod compute_metrics;
mod conductors;
mod configuration;
mod corrections;
pub(crate) mod dashboard;
mod details;
mod digest;
mod dry_run;
mod enroll;
mod error;
mod failed_stop;
mod fleet;
#[cfg(feature = "fuzz")]
pub(crate) mod fuzz;
pub(crate) mod host_metrics;
mod import;
mod locks;
mod logs;
mod machine_metrics;
mod members;
mod nodes;
mod openapi;
mod operations;
mod peers;
mod pins;
pub(crate) mod power_metrics;
mod qualify;
mod racks;
mod rebalance;
mod reported;
mod rights;
mod rollouts;
mod routes;
mod scrape;
mod select;
mod sensor_metrics;
mod sensors;
mod stage_times;
mod staleness;
mod token;
mod trouble;
mod typed;
mod users;
mod watch;

pub use auth::AdminToken;
pub(crate) use auth::OnApiPort;
pub use bulk::bulk_actions;
pub use configuration::RunningConfig;
pub(crate) use error::AdminError;

use self::cache::Cache;
use self::select::Matcher;
use crate::audit::{AuditLog, AuditedCall};
use crate::cluster::Deps;
use crate::cluster::changes::Changes;
use crate::cluster::scan::blocking;
use crate::http::budget::{Account, Budget};
use crate::http::ident::parse_uuid;
use crate::http::identity::Identity;
use crate::http::identity::users::Grant;
use crate::http::policy::Policy;
use crate::http::request_id;
use crate::http::service::PublicApi;
use crate::options::response_bytes_max;
use axum::Router;
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use baton_admin_types::SITE_HEADER;
use baton_fleet::kinds::enroll::Detector;
use baton_fleet::rollouts::Driver;
use baton_model::env::Env;
use baton_model::ids::{NodeId, RequestId};
use baton_model::node::record::NodeRecord;
use baton_model::port::admin::{AdminPeers, ReadLogs};
use baton_model::port::cluster::{ClusterStatus, Departure, Members, Proposer};
use baton_model::port::compute::Notifier;
use baton_model::port::emergency::{LocalPowerOff, LocalRecords};
use baton_model::port::lease::OwnLease;
use baton_model::port::machine::Machines;
use baton_model::port::node::{NodeError, NodeGateway, NodeRequest, NodeResponse};
use baton_model::port::power::PowerReports;
use baton_model::port::provision::{Drives, ImageCheck};
use baton_model::port::work::WorkRules;
use baton_model::secret::Secret;
use baton_model::state::StateView;
use bytes::Bytes;
use prometheus_client::encoding::text::{encode, encode_registry};
use prometheus_client::registry::Registry;
use stage_times::StageTimes;
use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;
use tower::ServiceExt;

/// Maximum size of the body of an admin request. Bodies are small: for example, a request to break
/// a lock has only an id and a reason. Only a new rollout and a list of machines can be larger.
const BODY_BYTES_MAX: usize = 64 << 10;

/// The same for a request whose selector and digest can each list a whole fleet.
const BULK_BYTES_MAX: usize = 2 << 20;

/// Whether the request with this path can have [`BULK_BYTES_MAX`].
fn takes_whole_fleet(path: &str) -> bool {
    let path = path.strip_prefix("/admin/v1/").unwrap_or_default();
    let others = [
        "baselines",
        "corrections/accept",
        "corrections/resume",
        "fleet",
        "racks/assign",
    ];
    let action = path.strip_prefix("bulk/").unwrap_or_default();
    others.contains(&path) || path.ends_with("/preview") || bulk_actions().contains(&action)
}

/// A stream ends within this time after its user has lost access.
const GRANT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The components that the HTTP listeners need from the rest of the process.
pub struct ApiPorts {
    /// Clock and randomness.
    pub env: Env,
    /// The replicated state.
    pub state: StateView,
    /// Signals changes of the replicated state; must be registered with the Raft member.
    pub changes: Arc<Changes>,
    /// Proposes changes of the replicated state to the Raft leader.
    pub proposer: Arc<dyn Proposer>,
    /// Reports the cluster status.
    pub cluster: Arc<dyn ClusterStatus>,
    /// Changes the cluster membership.
    pub members: Arc<dyn Members>,
    /// Makes this conductor leave the cluster.
    pub departure: Arc<dyn Departure>,
    /// Sends requests, such as power actions, to the conductor that manages a node.
    pub nodes: Arc<dyn NodeGateway>,
    /// The remaining time of this conductor's lease (its time-limited right to manage nodes).
    pub lease: Arc<dyn OwnLease>,
    /// Reports the power events not yet delivered to Nova.
    pub notifier: Arc<dyn Notifier>,
    /// Reports how fresh the power states are.
    pub power: Arc<dyn PowerReports>,
    /// Calls BMCs directly, for BMCs that are not enrolled as a node.
    pub machines: Arc<dyn Machines>,
    /// The records for an emergency power-off.
    pub records: Arc<dyn LocalRecords>,
    /// Switches machines off without a majority.
    pub power_off: Arc<dyn LocalPowerOff>,
    /// Reaches the admin APIs of the other conductors, if there can be any.
    pub peers: Option<Arc<dyn AdminPeers>>,
    /// Reads the logs of this process and of its deploy agents, if it has any.
    pub logs: Option<ReadLogs>,
    /// The configuration of this process, if it has one.
    pub config: Option<RunningConfig>,
    /// Validates config drives.
    pub drives: Arc<dyn Drives>,
    /// Checks disk images; `None` if this conductor does not deploy.
    pub images: Option<Arc<dyn ImageCheck>>,
    /// Validates requests to start an operation on a node, and decides how an operation ends when
    /// an operator forcibly removes its lock.
    pub rules: &'static dyn WorkRules,
    /// The access policy, used if callers are authenticated.
    pub policy: Policy,
    /// In `baton observe`, the token with which that command enrolls the machines. Nobody else may
    /// change anything then.
    pub observer: Option<Secret<String>>,
}

impl ApiPorts {
    /// Returns those that the Bare Metal API needs.
    #[must_use]
    pub fn deps(&self) -> Deps {
        Deps {
            state: self.state.clone(),
            proposer: self.proposer.clone(),
            nodes: self.nodes.clone(),
            env: self.env.clone(),
            changes: self.changes.clone(),
            notifier: self.notifier.clone(),
            drives: self.drives.clone(),
            rules: self.rules,
            policy: self.policy.clone(),
        }
    }
}

/// Shared by all requests.
struct Admin {
    ports: ApiPorts,
    /// All metrics of the process.
    registry: Arc<Mutex<Registry>>,
    power: Cache<staleness::Reports>,
    counts: Cache<cluster::Counts>,
    problems: Cache<attention::Scanned>,
    reported: Mutex<reported::LastReported>,
    racks: Cache<baton_admin_types::Racks>,
    watchers: Arc<Semaphore>,
    scrapes: Arc<Semaphore>,
    operations: Arc<operations::Running>,
    stage_times: Arc<StageTimes>,
    qualifications: Arc<baton_fleet::qualify::Claims>,
    login_tests: Semaphore,
    refused_tests: bmcs::RefusedTests,
    detector: Arc<Detector>,
    file_reads: Arc<Semaphore>,
    gate: Arc<AdminToken>,
}

/// The extractor through which a handler gets [`Admin`].
type AdminState = State<Arc<Admin>>;

impl Admin {
    /// Finds a node by UUID or name. Failing that, treats `ident` as a selector (a filter
    /// expression, such as a MAC address), which must match exactly one node.
    fn node(&self, ident: &str) -> Result<Arc<NodeRecord>, AdminError> {
        let named = match parse_uuid(ident) {
            Some(uuid) => self.ports.state.read().node(NodeId(uuid)).cloned(),
            None => self.ports.state.read().node_by_name(ident).cloned(),
        };
        named
            .or_else(|| self.single_match(ident))
            .ok_or_else(|| AdminError::not_found(format!("Node {ident} could not be found.")))
    }

    /// Returns the only node that `word` selects. Patterns are rejected, even if they currently
    /// match only one node.
    fn single_match(&self, word: &str) -> Option<Arc<NodeRecord>> {
        let is_one =
            !word.contains(['*', '=', '<', '>', ',']) && !word.contains(char::is_whitespace);
        let selector = Matcher::parse(word).ok();
        let selector = selector.filter(|selector| is_one && !selector.has_groups())?;
        let now = self.ports.env.clock.wall();
        blocking(|| {
            let state = self.ports.state.copy();
            let candidates = selector.candidates(&state);
            let mut found = candidates.filter(|node| selector.matches(&state, node, now));
            found.next().filter(|_| found.next().is_none()).cloned()
        })
    }

    fn is_valid(&self, grant: &Grant) -> bool {
        grant
            .check(&self.ports.state, self.ports.env.clock.wall())
            .is_ok()
    }

    /// Sends a request to the conductor of a node, with a new request id.
    async fn request(&self, node: NodeId, request: NodeRequest) -> Result<NodeResponse, NodeError> {
        self.ports
            .nodes
            .request(node, self.request_id(), request)
            .await
    }

    fn request_id(&self) -> RequestId {
        let id = request_id::generate(&*self.ports.env.entropy);
        RequestId(id.to_str().unwrap_or_default().into())
    }
}

/// The admin endpoint of one conductor. Cheap to clone.
#[derive(Clone)]
pub struct AdminApi {
    router: Router,
    rights: Arc<rights::Rights>,
    gate: Arc<AdminToken>,
    admin: Arc<Admin>,
    requests: Budget,
    responses: Budget,
}

impl AdminApi {
    /// Builds the endpoint. Callers authenticate with `token`; `registry` has all metrics of the
    /// process.
    #[must_use]
    pub fn new(ports: ApiPorts, token: AdminToken, registry: Arc<Mutex<Registry>>) -> Self {
        let gate = Arc::new(token);
        let stage_times = Arc::new(StageTimes::new(
            ports.cluster.report().me,
            ports.state.clone(),
            Arc::clone(&ports.env.clock),
            &mut registry.lock().unwrap_or_else(PoisonError::into_inner),
        ));
        let admin = Arc::new(Admin {
            stage_times,
            detector: Arc::new(Detector::new(Arc::clone(&ports.machines))),
            ports,
            registry,
            power: Cache::default(),
            counts: Cache::default(),
            problems: Cache::default(),
            reported: Mutex::default(),
            racks: Cache::default(),
            watchers: Arc::new(Semaphore::new(watch::WATCHERS_MAX)),
            scrapes: Arc::new(Semaphore::new(machine_metrics::SCRAPES_MAX)),
            operations: Arc::default(),
            qualifications: Arc::default(),
            login_tests: Semaphore::new(bmcs::TRIES_MAX),
            refused_tests: bmcs::RefusedTests::default(),
            file_reads: Arc::new(Semaphore::new(enroll::READS_MAX)),
            gate: Arc::clone(&gate),
        });
        let running = Arc::clone(&admin.operations);
        admin
            .ports
            .power
            .set_operations(Box::new(move || running.reports()));
        if let Some(peers) = &admin.ports.peers {
            peers.set_admin_handler(Arc::<Admin>::downgrade(&admin));
        }
        let (routes, rights) = routes::router();
        let router = Router::new()
            .route("/", get(async || dashboard::file("index.html")))
            .route("/page/{file}", get(dashboard::show))
            .route("/metrics", get(metrics))
            .route("/metrics/machines", get(machine_metrics::scrape))
            .merge(routes)
            .fallback(async || AdminError::not_found("Unknown path."))
            .method_not_allowed_fallback(async || {
                let text = "This path does not support this method.";
                AdminError::new(StatusCode::METHOD_NOT_ALLOWED, text)
            })
            // `handle` has the limits, some of which are above the 2 MB of axum.
            .layer(DefaultBodyLimit::disable())
            .with_state(Arc::clone(&admin));
        Self {
            router,
            rights: Arc::new(rights),
            gate,
            admin,
            requests: Budget::default(),
            responses: Budget::new(response_bytes_max()),
        }
    }

    /// Returns the future that drives rollouts and restores the machines of interrupted
    /// qualifications, with requests to `api`. It never ends.
    pub fn drive_rollouts(&self, api: PublicApi) -> impl Future<Output = ()> + use<> {
        self.drive_audited(api, None)
    }

    pub(crate) fn drive_audited(
        &self,
        api: PublicApi,
        audit: Option<Arc<AuditLog>>,
    ) -> impl Future<Output = ()> + use<> {
        let (ports, caller) = (
            &self.admin.ports,
            caller::Caller::new(&self.admin, api, audit),
        );
        let restoring =
            qualify::qualifier(caller.clone().with(Identity::Admin(None))).restore_abandoned();
        let driver = Driver {
            me: ports.cluster.report().me,
            state: ports.state.clone(),
            proposer: Arc::clone(&ports.proposer),
            backend_of: Arc::new(move |user| Arc::new(caller.clone().with(Identity::Admin(user)))),
        };
        async move {
            tokio::join!(driver.run(), restoring);
        }
    }

    /// Returns the future that measures the stages of deployments. It never ends.
    pub fn measure_stages(&self) -> impl Future<Output = ()> + use<> {
        let times = Arc::clone(&self.admin.stage_times);
        async move { times.keep_sampling().await }
    }

    /// Checks that the caller has the right of the route; see [`AdminToken::admit`].
    pub(crate) async fn admit(
        &self,
        request: &mut Parts,
        api: &PublicApi,
        is_open: bool,
    ) -> Result<(), Response> {
        let right = self.rights.of(&request.method, request.uri.path());
        self.gate.admit(request, right, api, is_open).await
    }

    /// Handles one request. Errors are returned as responses.
    pub async fn handle<B>(&self, request: Request<B>) -> Response
    where
        B: hyper::body::Body<Data = Bytes> + Send,
        B::Error: Into<Box<dyn Error + Send + Sync>>,
    {
        let (parts, body) = request.into_parts();
        if let Err(refused) = self.gate.check(&parts) {
            return refused.into_response();
        }
        let path = parts.uri.path();
        let has_file = enroll::is_enrollment(path)
            || path.starts_with(bulk::passwords::PATH)
            || path.starts_with(import::PATH);
        let limit = match parts.uri.path() {
            _ if has_file => enroll::BODY_BYTES_MAX,
            rollouts::PATH => rollouts::create::BODY_BYTES_MAX,
            _ if takes_whole_fleet(path) => BULK_BYTES_MAX,
            _ => BODY_BYTES_MAX,
        };
        let (account, method) = (Account::Project(None), parts.method.clone());
        let body = match body::read(body, limit, self.requests.reservation(account.clone())).await {
            Ok(body) => body,
            Err(refused) => return refused.into_response(),
        };
        let identity = parts.extensions.get().cloned();
        let audited = AuditedCall {
            identity: identity.unwrap_or(Identity::Admin(None)),
            // The passwords in a file cannot be masked. The request for each node is logged too.
            body: if has_file { Bytes::new() } else { body.clone() },
        };
        let grant = parts.extensions.get::<Grant>().cloned();
        let request = Request::from_parts(parts, Body::from(body));
        let Ok(response) = self.router.clone().oneshot(request).await;
        let mut response = error::as_json(response).await;
        let site = self.admin.site().filter(|_| response.status().is_success());
        if let Some(site) = site.and_then(|site| HeaderValue::try_from(site).ok()) {
            response.headers_mut().insert(SITE_HEADER, site);
        }
        if let Some(grant) = grant {
            let admin = Arc::clone(&self.admin);
            response = typed::streaming_until(response, async move {
                while admin.is_valid(&grant) {
                    tokio::time::sleep(GRANT_CHECK_INTERVAL).await;
                }
            });
        }
        let charged = self.responses.charge(account, &method, response).await;
        let mut response = charged.map_err(AdminError::from).into_response();
        response.extensions_mut().insert(audited);
        response
    }
}

/// `GET /metrics`, for Prometheus.
async fn metrics(State(admin): AdminState) -> Response {
    let (mut text, mut of_cluster) = (String::new(), Registry::default());
    cluster_metrics::register(&mut of_cluster, &admin).await;
    attention::register(&mut of_cluster, &admin).await;
    // The sensor metrics grow with the fleet, and the host's metrics read files. If such a read
    // hangs, further scrapes wait without a thread.
    static SCRAPE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _scrape = SCRAPE.lock().await;
    let written = blocking(|| {
        let registry = admin.registry.lock();
        encode_registry(&mut text, &registry.unwrap_or_else(PoisonError::into_inner))?;
        encode(&mut text, &of_cluster)
    });
    if written.is_err() {
        let text = "The metrics could not be written.";
        return AdminError::new(StatusCode::INTERNAL_SERVER_ERROR, text).into_response();
    }
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], text).into_response()
}
