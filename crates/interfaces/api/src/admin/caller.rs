//! Serves the requests of fleet operations, with the functions that serve `/v1`. So a caller gets
//! the same policy, checks and audit log as if they had sent each request themselves.

use super::error::AdminError;
use super::openapi::Describe;
use super::rights::{SET_POWER, naming_role};
use super::{Admin, baselines, locks, racks};
use crate::audit::{AuditLog, AuditedCall};
use crate::cluster::{Cluster, node_tenancy};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::identity::users::Grant;
use crate::http::identity::{Identity, Peer, forwarded_user};
use crate::http::patch::Patch;
use crate::http::policy::{Access, Action};
use crate::http::query::{Arguments, Query};
use crate::http::request_id;
use crate::http::service::PublicApi;
use crate::resource::edit::{apply_patch, delete, insert};
use crate::v1::nodes::fields::NODES;
use crate::v1::nodes::power::Source;
use crate::v1::nodes::traits::TraitEdit;
use crate::v1::nodes::{maintenance, power, provision, raid, traits};
use crate::v1::ports::PORTS;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::IntoResponse as _;
use baton_fleet::backend::{Backend, Request, Response};
use baton_fleet::kinds::emergency;
use baton_model::command::{Command, EditNode, Reply};
use baton_model::hardware::Provided;
use baton_model::ids::{NodeId, RequestId, WallMs, parse_uuid};
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::intent::EarlyBoot;
use baton_model::node::power::PowerRequest;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::port::BoxFuture;
use baton_model::port::node::NodeRequest;
use baton_model::rollout::Guard;
use baton_model::state::StateView;
use serde_json::{Map, Value, json};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::futures::Notified;
use tokio::time::timeout;

/// An emergency power-off waits for this request, and repeats it each second.
const IGNORE_TIMEOUT: Duration = Duration::from_secs(1);

/// The user of a fleet operation.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) admin: Arc<Admin>,
    pub(super) api: PublicApi,
    pub(super) cluster: Arc<Cluster>,
    identity: Identity,
    /// Without a login, this is the name that a proxy has given.
    pub(super) user: Option<Box<str>>,
    peer: Option<Peer>,
    log: Option<Arc<AuditLog>>,
    grant: Option<Grant>,
    /// Why the caller's operation was cancelled.
    pub(super) cancellation: Arc<OnceLock<Box<str>>>,
}

impl Describe for Caller {}

impl FromRequestParts<Arc<Admin>> for Caller {
    type Rejection = AdminError;

    async fn from_request_parts(parts: &mut Parts, admin: &Arc<Admin>) -> Result<Self, AdminError> {
        let api = parts
            .extensions
            .get()
            .cloned()
            .ok_or_else(AdminError::no_api)?;
        let Ok(identity) = Identity::from_request_parts(parts, admin).await;
        let mut caller = Self::new(admin, api, parts.extensions.get().cloned()).with(identity);
        caller.user = caller.user.or_else(|| forwarded_user(parts));
        caller.peer = parts.extensions.get().copied();
        caller.grant = parts.extensions.get().cloned();
        Ok(caller)
    }
}

/// The request of the Bare Metal API that has the same effect. It decides the policy action, and
/// stands in the audit log.
struct Equivalent(Method, &'static str, Value, StatusCode);

impl Equivalent {
    fn of(node: NodeId, request: &Request) -> Option<Self> {
        let put = |path, body| Self(Method::PUT, path, body, StatusCode::ACCEPTED);
        let post = |path, body| Self(Method::POST, path, body, StatusCode::CREATED);
        let patch = |path, body: &Value| Self(Method::PATCH, path, body.clone(), StatusCode::OK);
        let power =
            |to: PowerRequest| put("/nodes/{node}/states/power", json!({"target": to.as_str()}));
        let delete = |path, body| Self(Method::DELETE, path, body, StatusCode::ACCEPTED);
        let protection = |kind: &ProtectionKind| json!({"protection": kind.as_str()});
        let maintenance = "/nodes/{node}/maintenance";
        Some(match request {
            Request::Power(request, _) => power(*request),
            Request::EmergencyOff | Request::FenceOff => power(PowerRequest::Off),
            Request::EarlyBoot(work) => {
                let body = json!({"early_boot": *work == EarlyBoot::Start});
                put("/nodes/{node}/states/provision", body)
            }
            Request::Provision(verb, arguments) => put(
                "/nodes/{node}/states/provision",
                with(arguments, "target", target(*verb)),
            ),
            Request::SetMaintenance(reason) => put(maintenance, json!({"reason": reason})),
            Request::EndMaintenance | Request::Lift(ProtectionKind::Maintenance) => {
                delete(maintenance, Value::Null)
            }
            Request::Protect(kind @ ProtectionKind::Erasure) => {
                put("/nodes/{node}/states/provision", protection(kind))
            }
            Request::Protect(kind) => put(maintenance, protection(kind)),
            Request::RebootFence(true) => put(maintenance, protection(&ProtectionKind::Fence)),
            Request::RebootFence(false) => delete(maintenance, protection(&ProtectionKind::Fence)),
            Request::Lift(kind) => delete(maintenance, protection(kind)),
            Request::SetInstance(body) | Request::Patch(body) => patch("/nodes/{node}", body),
            Request::ChangeDriver(body) => patch("/nodes/{node}?reset_interfaces=true", body),
            Request::Create(body) => post("/nodes", body.clone()),
            Request::CreatePort(port) => post("/ports", with(port, "node_uuid", &node.to_string())),
            Request::PatchPort(_, body) => patch("/ports/{port}", body),
            Request::Delete => Self(
                Method::DELETE,
                "/nodes/{node}",
                Value::Null,
                StatusCode::NO_CONTENT,
            ),
            Request::DeletePort(_) => Self(
                Method::DELETE,
                "/ports/{port}",
                Value::Null,
                StatusCode::NO_CONTENT,
            ),
            Request::SetTraits(traits) => Self(
                Method::PUT,
                "/nodes/{node}/traits",
                json!({"traits": traits}),
                StatusCode::NO_CONTENT,
            ),
            Request::SetRaid(config) => Self(
                Method::PUT,
                "/nodes/{node}/states/raid",
                config.clone(),
                StatusCode::NO_CONTENT,
            ),
            _ => return None,
        })
    }
}

const fn target(verb: Verb) -> &'static str {
    match verb {
        Verb::Delete => "undeploy",
        other => other.as_str(),
    }
}

fn with(object: &Map<String, Value>, key: &str, text: &str) -> Value {
    let mut object = Value::from(object.clone());
    object[key] = text.into();
    object
}

impl Caller {
    /// Creates a caller without any permission.
    pub(super) fn new(admin: &Arc<Admin>, api: PublicApi, log: Option<Arc<AuditLog>>) -> Self {
        Self {
            cluster: Arc::new(Cluster::new(admin.ports.deps(), api.live_options())),
            admin: Arc::clone(admin),
            api,
            identity: Identity::Anonymous,
            user: None,
            peer: None,
            grant: None,
            cancellation: Arc::default(),
            log,
        }
    }

    pub(super) fn with(self, identity: Identity) -> Self {
        Self {
            user: identity.user(),
            identity,
            ..self
        }
    }

    /// Returns a caller whose requests are checked, and neither carried out nor logged.
    pub(super) fn for_dry_run(self) -> Self {
        let mut cluster = Cluster::new(self.admin.ports.deps(), self.api.live_options());
        cluster.is_dry_run = true;
        Self {
            cluster: Arc::new(cluster),
            log: None,
            ..self
        }
    }

    /// Returns the name of the user, if they have logged in.
    pub(super) fn login(&self) -> Option<Box<str>> {
        self.identity.user()
    }

    /// Returns the project that is recorded as the author of this caller's `instance_info`.
    pub(super) fn author(&self) -> Option<Box<str>> {
        let action = "baremetal:node:update_instance_info";
        match Access::new(&self.admin.ports.policy, &self.identity, action) {
            Ok(access) => access.project().ok().flatten().map(Into::into),
            Err(_) => self.identity.project(),
        }
    }

    /// Checks that the policy allows an action on a node.
    pub(super) fn check(&self, action: Action, node: &NodeRecord) -> Result<(), AdminError> {
        let checked = naming_role(&self.identity, |identity| {
            Access::new(&self.admin.ports.policy, identity, action)
                .and_then(|access| access.check(|| node_tenancy(node)))
                .map_err(|_| {
                    let text = format!("\"{action}\" is disallowed by policy");
                    ApiError::new(StatusCode::FORBIDDEN, text)
                })
        });
        Ok(checked?)
    }

    /// Writes the result of a power-off without a majority to the audit log.
    pub(super) async fn audit_local_off(&self, node: NodeId, status: StatusCode) {
        let mut line = AuditLog::line(self.peer, &Method::POST, "/admin/v1/bulk/emergency-off");
        line.insert("node".to_owned(), node.to_string().into());
        self.audit(line, &Value::Null, status.into_response()).await;
    }

    async fn audit(
        &self,
        line: Map<String, Value>,
        body: &Value,
        mut response: axum::response::Response,
    ) {
        let Some(log) = &self.log else { return };
        let body = (!body.is_null()).then(|| body.to_string().into());
        response.extensions_mut().insert(AuditedCall {
            identity: self.identity.clone(),
            body: body.unwrap_or_default(),
        });
        let written = log.after(line, &response);
        written.await;
    }

    async fn serve(
        &self,
        node: NodeId,
        id: RequestId,
        guard: Option<Guard>,
        request: Request,
    ) -> Result<Response, ApiError> {
        let Some(Equivalent(method, path, body, success)) = Equivalent::of(node, &request) else {
            if self.is_dry_run() {
                return Ok(Response::Done);
            }
            return Box::pin(self.serve_own(node, id, guard, request)).await;
        };
        let id = HeaderValue::from_str(&id.0).map_err(|_| ApiError::unexpected_reply())?;
        let (pattern, query) = path.split_once('?').unwrap_or((path, ""));
        let ident = match &request {
            Request::PatchPort(port, _) | Request::DeletePort(port) => port.clone(),
            _ => node.to_string(),
        };
        let served = async {
            let access = naming_role(&self.identity, |one| self.api.access(one, &method, pattern))?
                .of_compute(self.user.as_deref(), &self.api.options());
            let mut call = Call::of_operation(
                method.clone(),
                access,
                self.user.clone(),
                ident.clone(),
                id.clone(),
            );
            (call.query, call.guard) = (Query::parse(Some(query)), guard);
            Box::pin(self.serve_as_v1(&call, request, &body)).await
        };
        let result = served.await;
        let status = result
            .as_ref()
            .map_or_else(|error| error.status, |_| success);
        let path = format!(
            "/v1{}",
            path.replace("{node}", &ident).replace("{port}", &ident)
        );
        let response = (status, [(request_id::HEADER, id)]).into_response();
        self.audit(AuditLog::line(self.peer, &method, &path), &body, response)
            .await;
        result
    }

    async fn serve_as_v1(
        &self,
        call: &Call,
        request: Request,
        body: &Value,
    ) -> Result<Response, ApiError> {
        let cluster = &*self.cluster;
        let switch = |request, source| async move {
            let node = cluster.node(call).await?;
            power::change(cluster, call, &node, request, None, source).await
        };
        match request {
            Request::Power(request, caller) => switch(request, Source::Fleet(caller)).await?,
            Request::EmergencyOff => switch(PowerRequest::Off, Source::Emergency).await?,
            Request::FenceOff => switch(PowerRequest::Off, Source::Fence).await?,
            Request::Provision(verb, arguments) => {
                provision::change(cluster, call, target(verb), Arguments(arguments)).await?
            }
            Request::EarlyBoot(work) => {
                let node = cluster.node(call).await?;
                cluster
                    .work(call, &node, NodeRequest::EarlyBoot(work))
                    .await?;
            }
            Request::SetMaintenance(reason) => {
                drop(maintenance::change(cluster, call, true, reason.as_deref()).await?)
            }
            Request::EndMaintenance => drop(maintenance::change(cluster, call, false, None).await?),
            Request::Protect(kind) => {
                if kind == ProtectionKind::Erasure {
                    // Otherwise the machine would owe an erasure that cannot begin.
                    let steps = json!([{"interface": "deploy", "step": "erase_devices"}]);
                    let arguments = Map::from_iter([("clean_steps".to_owned(), steps)]);
                    let node = cluster.node(call).await?;
                    cluster.check_port(&node, Verb::Clean, &arguments.into())?;
                }
                maintenance::protect(cluster, call, NodeEdit::Protect((kind, None))).await?;
            }
            Request::RebootFence(is_set) => {
                maintenance::protect(cluster, call, NodeEdit::RebootFence(is_set)).await?;
            }
            Request::Lift(kind) => {
                if kind == ProtectionKind::Erasure {
                    let node = cluster.node(call).await?;
                    self.check("baremetal:node:disable_cleaning", &node)?;
                }
                maintenance::protect(cluster, call, NodeEdit::Lift(kind)).await?;
            }
            Request::SetInstance(patch) | Request::Patch(patch) | Request::ChangeDriver(patch) => {
                drop(apply_patch(cluster, call, &NODES, Patch::new(patch)?).await?)
            }
            Request::Create(body) => {
                let ident = insert(cluster, call, &NODES, body).await?;
                let id = ident
                    .as_deref()
                    .and_then(parse_uuid)
                    .ok_or_else(ApiError::unexpected_reply)?;
                return Ok(Response::Created(NodeId(id)));
            }
            Request::CreatePort(_) => drop(insert(cluster, call, &PORTS, body.clone()).await?),
            Request::PatchPort(_, patch) => {
                drop(apply_patch(cluster, call, &PORTS, Patch::new(patch)?).await?)
            }
            Request::Delete => drop(delete(cluster, call, &NODES).await?),
            Request::DeletePort(_) => drop(delete(cluster, call, &PORTS).await?),
            Request::SetRaid(config) => raid::store(cluster, call, config).await?,
            Request::SetTraits(names) => {
                traits::store(cluster, call, TraitEdit::Replace(traits::parse(&names)?)).await?
            }
            _ => return Err(ApiError::no_method()),
        }
        Ok(Response::Done)
    }

    /// Serves the requests that the Bare Metal API does not have.
    async fn serve_own(
        &self,
        node: NodeId,
        id: RequestId,
        guard: Option<Guard>,
        request: Request,
    ) -> Result<Response, ApiError> {
        let admin = &*self.admin;
        let record = admin.ports.state.read().node(node).cloned();
        let record = record.ok_or_else(|| Refused::no_such_node(node))?;
        let request = match request {
            Request::Sync => NodeRequest::SyncNow,
            Request::Ask(call) => NodeRequest::Ask(call),
            Request::Console(request) => NodeRequest::Console(request),
            Request::Command(command) | Request::RestoreSetting(command) => {
                self.check(SET_POWER, &record)?;
                NodeRequest::Command(command)
            }
            Request::Edit(revision, edits) => {
                self.check("baremetal:node:update:driver_info", &record)?;
                let expect = Some(revision);
                let command = Command::NodeEdit(EditNode {
                    node,
                    expect,
                    edits,
                });
                return match admin.ports.proposer.propose(command).await? {
                    Reply::Done { .. } => Ok(Response::Done),
                    Reply::Refused(refusal) => Err(ApiError::refused(node, refusal)),
                };
            }
            Request::ReadLive => NodeRequest::Inspect,
            Request::Password(work) => {
                self.check("baremetal:node:update:driver_info", &record)?;
                NodeRequest::Password(work)
            }
            Request::IgnoreUpdate => {
                self.check(SET_POWER, &record)?;
                drop(
                    timeout(
                        IGNORE_TIMEOUT,
                        admin.request(node, NodeRequest::IgnoreUpdate),
                    )
                    .await,
                );
                return Ok(Response::Done);
            }
            Request::EmergencyFailed => {
                self.check(SET_POWER, &record)?;
                admin
                    .ports
                    .proposer
                    .propose(Command::EmergencyFailed(node))
                    .await?;
                return Ok(Response::Done);
            }
            Request::BreakLock => {
                self.check(SET_POWER, &record)?;
                locks::break_current(
                    admin,
                    &self.identity,
                    node,
                    emergency::REASON,
                    emergency::may_break,
                )
                .await?;
                return Ok(Response::Done);
            }
            Request::SetRack(rack) => {
                racks::set(admin, &self.identity, node, Some(rack)).await?;
                return Ok(Response::Done);
            }
            Request::Compare { runbook, read } => {
                if read {
                    baselines::read::record(admin, &record).await?;
                }
                return Ok(Response::Compared(baselines::compare_node(
                    admin, &runbook, record,
                )?));
            }
            _ => return Err(ApiError::no_method()),
        };
        let request = request.guarded(guard);
        Ok(admin.ports.nodes.request(node, id, request).await?.into())
    }
}

impl Backend for Caller {
    fn state(&self) -> &StateView {
        &self.admin.ports.state
    }

    fn now(&self) -> WallMs {
        self.admin.ports.env.clock.wall()
    }

    fn provided(&self) -> Provided {
        self.api.options().provided
    }

    fn deployments_max(&self) -> usize {
        self.cluster.options().limits.concurrent_deploy as usize
    }

    fn request_id(&self) -> RequestId {
        self.admin.request_id()
    }

    fn is_dry_run(&self) -> bool {
        self.cluster.is_dry_run
    }

    fn stop_reason(&self) -> Option<Box<str>> {
        let ended = self
            .grant
            .as_ref()
            .filter(|grant| !self.admin.is_valid(grant));
        let revocation =
            ended.map(|_| "cancelled, because its login is revoked or has expired".into());
        self.cancellation.get().cloned().or(revocation)
    }

    fn barrier(&self) -> BoxFuture<'_, Result<(), Refused>> {
        Box::pin(async { Ok(self.cluster.fresh().await?) })
    }

    fn changed(&self, node: NodeId) -> Notified<'_> {
        self.admin.ports.changes.changed(node)
    }

    fn send(
        &self,
        node: NodeId,
        id: RequestId,
        guard: Option<Guard>,
        request: Request,
    ) -> BoxFuture<'_, Result<Response, Refused>> {
        Box::pin(async move { Ok(self.serve(node, id, guard, request).await?) })
    }
}
