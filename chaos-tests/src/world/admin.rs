//! The admin endpoint of a simulated conductor, and its HTTP client. There are no sockets: a
//! request is a task of the conductor's process, and so ends with it.

use super::World;
use super::net::Host;
use crate::plant::Plant;
use crate::slowness::planted::ImpatientGateway;
use baton_api::{
    AdminApi, AdminToken, ApiOptions, ApiPorts, Deps, PublicApi, handle_admin_request,
};
use baton_model::hardware::{Enabled, Provided};
use baton_model::ids::{NodeId, RequestId};
use baton_model::node::record::NodeRecord;
use baton_model::port::BoxFuture;
use baton_model::port::node::{NodeError, NodeGateway, NodeRequest, NodeResponse};
use baton_model::port::provision::{CheckedImage, Drives, ImageCheck, Targets};
use baton_model::secret::Secret;
use futures_util::FutureExt as _;
use futures_util::future::{AbortHandle, abortable};
use http_body_util::BodyExt as _;
use hyper::http::request::Builder;
use hyper::{Request, StatusCode};
use serde_json::Value;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long the download of an image takes: long enough for other requests to arrive meanwhile.
const IMAGE_CHECK_TAKES: Duration = Duration::from_secs(1);

/// The option `compute_user`.
const COMPUTE_USER: &str = "nova";

/// Accepts every image and config drive.
pub(super) struct Files;

impl ImageCheck for Files {
    fn check(&self, _: NodeRecord, _: Targets) -> BoxFuture<'_, Result<CheckedImage, String>> {
        Box::pin(tokio::time::sleep(IMAGE_CHECK_TAKES).map(|()| Ok(CheckedImage::default())))
    }
}

impl Drives for Files {
    fn check(&self, _: Value) -> BoxFuture<'static, Result<(), Box<str>>> {
        Box::pin(async { Ok(()) })
    }

    fn keep(&self, _: Arc<NodeRecord>, drive: Value) -> BoxFuture<'_, Result<Value, Box<str>>> {
        Box::pin(async { Ok(drive) })
    }
}

/// Implements `Plant::DropGuard`.
struct Unguarded(Arc<dyn NodeGateway>);

impl NodeGateway for Unguarded {
    fn request(
        &self,
        node: NodeId,
        id: RequestId,
        request: NodeRequest,
    ) -> BoxFuture<'_, Result<NodeResponse, NodeError>> {
        match request {
            NodeRequest::Guarded(guarded) => self.0.request(node, id, guarded.1),
            other => self.0.request(node, id, other),
        }
    }
}

/// The admin API and the Bare Metal API of one conductor.
pub(super) struct Endpoint {
    admin: AdminApi,
    api: PublicApi,
}

impl Endpoint {
    /// Builds both APIs, and starts the driver of rollouts on the current runtime.
    pub(super) fn start(mut ports: ApiPorts, provided: Provided, plant: Plant) -> Self {
        ports.nodes = match plant {
            Plant::DropGuard => Arc::new(Unguarded(ports.nodes)),
            Plant::GiveUpEarly => Arc::new(ImpatientGateway(ports.nodes)),
            _ => ports.nodes,
        };
        let deps = Deps {
            state: ports.state.clone(),
            proposer: ports.proposer.clone(),
            nodes: ports.nodes.clone(),
            env: ports.env.clone(),
            changes: ports.changes.clone(),
            notifier: ports.notifier.clone(),
            drives: ports.drives.clone(),
            rules: ports.rules,
            policy: ports.policy.clone(),
        };
        let options = ApiOptions {
            enabled: Enabled::everything(),
            provided,
            serves_files: true,
            compute_user: Some(COMPUTE_USER.into()),
            ..ApiOptions::default()
        };
        let api = PublicApi::new(deps, options);
        let token = AdminToken::Generated(Secret::new("unused".into()));
        let admin = AdminApi::new(ports, token, Arc::default());
        tokio::spawn(admin.drive_rollouts(api.clone()));
        Self { admin, api }
    }
}

#[derive(Default, Debug)]
struct Received {
    status: Option<StatusCode>,
    request_id: Option<RequestId>,
    lines: Vec<(u64, Value)>,
}

/// The response to a request, as far as it has arrived.
#[derive(Debug)]
pub struct Response {
    received: Rc<RefCell<Received>>,
    task: AbortHandle,
}

impl Response {
    pub(crate) fn status(&self) -> Option<StatusCode> {
        self.received.borrow().status
    }

    /// Returns the id that the conductor has given to the request.
    pub(super) fn request_id(&self) -> Option<RequestId> {
        self.received.borrow().request_id.clone()
    }

    /// Whether a status of success has arrived.
    #[must_use]
    pub fn is_accepted(&self) -> bool {
        self.status().is_some_and(|status| status.is_success())
    }

    /// Whether the response is complete, or its connection is lost.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        Rc::strong_count(&self.received) == 1
    }

    /// Returns the last line of the body, which for most requests is all of it.
    #[must_use]
    pub fn last_line(&self) -> Value {
        let last = self.received.borrow().lines.last().cloned();
        last.unwrap_or_default().1
    }

    /// Returns when the result for a node has arrived, and whether it is a success.
    #[must_use]
    pub fn result_of(&self, name: &str) -> Option<(u64, bool)> {
        let received = self.received.borrow();
        let mut lines = received.lines.iter().filter(|one| one.1["node"] == name);
        lines.find_map(|(at, line)| Some((*at, line.get("error")?.is_null())))
    }

    /// Closes the connection.
    pub fn disconnect(&self) {
        self.task.abort();
    }
}

impl World {
    /// Sends a request, such as `GET /v1/nodes`, to the admin endpoint of a host. If no conductor
    /// runs there, the response ends at once without a status.
    pub fn http(&self, host: Host, line: &str, body: &Value) -> Response {
        let request = build_request(Request::builder(), line, body);
        let (trace, name) = (self.trace().clone(), format!("{line} at conductor {host}"));
        trace.log(format_args!("{name}: {}", request.body()));
        let process = self.processes.get(&host);
        let endpoint = process.and_then(|process| process.conductor()?.endpoint);
        let received = Rc::<RefCell<Received>>::default();
        let shared = Rc::clone(&received);
        let (exchange, task) = abortable(async move {
            let Endpoint { admin, api } = &*endpoint?;
            let mut response = Box::pin(handle_admin_request(admin, api, true, request)).await;
            trace.log(format_args!("{name} responds {}", response.status()));
            shared.borrow_mut().status = Some(response.status());
            // No line is split, because there is no socket.
            while let Ok(data) = response.frame().await?.ok()?.into_data() {
                let lines = serde_json::Deserializer::from_slice(&data).into_iter::<Value>();
                for line in lines.map_while(Result::ok) {
                    trace.log(format_args!("{name} sends {:.900}", line.to_string()));
                    shared.borrow_mut().lines.push((trace.now(), line));
                }
            }
            Some(())
        });
        if let Some(process) = process {
            process.spawn(exchange.map(drop));
        }
        Response { received, task }
    }

    /// Sends a request to the Bare Metal API of a host as `compute_user`, and does not trace it.
    pub(super) fn http_as_nova(&self, host: Host, line: &str, body: &Value) -> Response {
        let request = Request::builder().header("x-user-name", COMPUTE_USER);
        let request = build_request(request, line, body);
        let process = self.processes.get(&host);
        let endpoint = process.and_then(|process| process.conductor()?.endpoint);
        let received = Rc::<RefCell<Received>>::default();
        let (shared, trace) = (Rc::clone(&received), self.trace().clone());
        let (exchange, task) = abortable(async move {
            let endpoint = endpoint?;
            let (head, body) = Box::pin(endpoint.api.handle(request)).await.into_parts();
            let body = body.collect().await.ok()?.to_bytes();
            let id = head.headers.get("x-openstack-request-id")?.to_str().ok()?;
            shared.replace(Received {
                status: Some(head.status),
                request_id: Some(RequestId(id.into())),
                lines: vec![(
                    trace.now(),
                    serde_json::from_slice(&body).unwrap_or_default(),
                )],
            });
            Some(())
        });
        if let Some(process) = process {
            process.spawn(exchange.map(drop));
        }
        Response { received, task }
    }
}

fn build_request(request: Builder, line: &str, body: &Value) -> Request<String> {
    let (method, path) = line.split_once(' ').unwrap_or_default();
    let body = Some(body).filter(|body| !body.is_null());
    request
        .method(method)
        .uri(path)
        .header("host", "localhost")
        .header("content-type", "application/json")
        .header("x-openstack-ironic-api-version", "latest")
        .body(body.map(Value::to_string).unwrap_or_default())
        .expect("the request line is valid")
}
