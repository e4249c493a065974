//! The simulator's listener: identity under `/identity/v3`, compute under `/compute/v2.1`, networks
//! under `/network/v2.0`, control under `/control`.

use super::bindings::{Bindings, PortRequest};
use super::ledger::Registration;
use super::networks::Networks;
use super::{Faults, Ledger};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use uuid::Uuid;

/// The user that gets tokens.
pub const USER: &str = "baton";
/// The password of `USER`, and also the secret of the application credential whose id is `USER`. It
/// is a test value that need not be kept secret.
pub const PASSWORD: &str = "password";
/// Maximum size of a request body; the same as oslo.middleware's default.
const BODY_BYTES_MAX: usize = 114_688;
/// Maximum number of valid tokens; the oldest is dropped first.
const TOKENS_MAX: usize = 1000;

type Reply = Response<Full<Bytes>>;

#[derive(Default)]
struct State {
    faults: Faults,
    ledger: Ledger,
    networks: Networks,
    bindings: Bindings,
    tokens: BTreeMap<u64, Instant>,
    issued: u64,
    draws: u64,
}

impl State {
    /// Whether a fault with this percentage occurs now. Occurrences are spread evenly and are the
    /// same in every run.
    fn hit(&mut self, percent: u8) -> bool {
        self.draws += 1;
        // Because 37 is coprime to 100, `draws * 37 % 100` takes each value from 0 to 99 exactly
        // once in 100 consecutive calls. So exactly `percent` of those calls return true.
        percent > 0 && (self.draws * 37) % 100 < u64::from(percent)
    }

    fn issue(&mut self) -> (String, u64) {
        let lifetime = match self.faults.token_life_s {
            0 => 3600,
            seconds => u64::from(seconds),
        };
        self.issued += 1;
        self.tokens
            .insert(self.issued, Instant::now() + Duration::from_secs(lifetime));
        if self.tokens.len() > TOKENS_MAX {
            self.tokens.pop_first();
        }
        (format!("token-{}", self.issued), lifetime)
    }

    fn accepts(&self, request: &Request<Incoming>) -> bool {
        let token = request.headers().get("x-auth-token");
        let number =
            token.and_then(|token| token.to_str().ok()?.strip_prefix("token-")?.parse().ok());
        number
            .and_then(|number: u64| self.tokens.get(&number))
            .is_some_and(|end| Instant::now() < *end)
    }
}

struct Shared {
    state: Mutex<State>,
    address: SocketAddr,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A running simulator; it stops when it is dropped.
pub struct Simulator {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

impl Drop for Simulator {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Simulator {
    /// Starts the simulator on `address`.
    ///
    /// # Errors
    /// The address is in use or not local.
    pub async fn start(address: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind(address).await?;
        let shared = Arc::new(Shared {
            state: Mutex::default(),
            address: listener.local_addr()?,
        });
        let task = tokio::spawn(accept(listener, shared.clone()));
        Ok(Self { shared, task })
    }

    /// Returns the listening address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.shared.address
    }

    /// Returns the value for `[nova] auth_url`.
    #[must_use]
    pub fn auth_url(&self) -> String {
        format!("http://{}/identity", self.shared.address)
    }

    /// Sets faults.
    pub fn fault(&self, change: impl FnOnce(&mut Faults)) {
        change(&mut self.shared.state().faults);
    }

    /// Calls `read` with the ledger, which records the received power events.
    pub fn ledger<R>(&self, read: impl FnOnce(&Ledger) -> R) -> R {
        read(&self.shared.state().ledger)
    }

    /// Registers a Nova server with its power state and running task, or changes its record.
    pub fn server(&self, id: Uuid, on: Option<bool>, task: Option<&str>) {
        let mut state = self.shared.state();
        let record = state.ledger.servers.entry(id).or_default();
        record.register(Registration {
            on,
            task: task.map(Box::from),
            ..Registration::default()
        });
    }

    /// Creates a network, and returns its id.
    #[must_use]
    pub fn network(&self, name: &str) -> Uuid {
        self.shared.state().networks.add(name)
    }

    /// Creates a port as Nova does for a server, and returns its id.
    #[must_use]
    pub fn user_port(&self, network: &str) -> String {
        self.shared.state().networks.user_port(network)
    }

    /// Sends a request to the network service, as an administrator would. Returns the body of the
    /// response.
    #[must_use]
    pub fn neutron(&self, method: &str, path: &str, body: &Value) -> Value {
        self.shared
            .state()
            .networks
            .handle(method, path, "", body)
            .1
    }

    /// The ports of the network service.
    #[must_use]
    pub fn ports(&self) -> Vec<Value> {
        let state = self.shared.state();
        let ports = state.networks.ports.values();
        ports.map(|port| Value::Object(port.clone())).collect()
    }

    /// Invalidates all tokens.
    pub fn revoke_tokens(&self) {
        self.shared.state().tokens.clear();
    }

    /// Tokens issued so far.
    #[must_use]
    pub fn tokens_issued(&self) -> u64 {
        self.shared.state().issued
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    loop {
        let Ok((stream, sender)) = listener.accept().await else {
            continue;
        };
        let shared = shared.clone();
        tokio::spawn(async move {
            let service = service_fn(move |request| {
                let shared = shared.clone();
                async move { handle(&shared, sender.ip(), request).await }
            });
            let connection = hyper::server::conn::http1::Builder::new()
                .timer(TokioTimer::new())
                .serve_connection(TokioIo::new(stream), service);
            if let Err(error) = connection.await {
                tracing::debug!(%error, "a connection of the compute simulator ended");
            }
        });
    }
}

fn reply(status: u16, body: &Value) -> Reply {
    let mut reply = Response::new(Full::new(Bytes::from(body.to_string())));
    *reply.status_mut() = status.try_into().unwrap_or_default();
    let json = hyper::header::HeaderValue::from_static("application/json");
    reply.headers_mut().insert("content-type", json);
    reply
}

fn unauthorized() -> Reply {
    fault(401, "The request you have made requires authentication.")
}

fn fault(status: u16, message: &str) -> Reply {
    reply(
        status,
        &json!({"error": {"code": status, "message": message}}),
    )
}

/// Handles a request. Returning an error closes the connection without a response.
async fn handle(shared: &Shared, sender: IpAddr, request: Request<Incoming>) -> io::Result<Reply> {
    let path = request.uri().path().to_owned();
    if let Some(path) = path.strip_prefix("/control") {
        return Ok(control(shared, path, request).await);
    }
    if shared.state().faults.down {
        return Err(io::Error::other("down"));
    }
    if let Some(path) = path.strip_prefix("/identity") {
        return Ok(identity(shared, path, request).await);
    }
    if let Some(path) = path.strip_prefix("/network/v2.0") {
        return match networks(shared, sender, path, request).await {
            Some(reply) => Ok(reply),
            // A test is holding this request back (`PUT /control/hold`). Never respond, so that the
            // sender waits until it gives up and closes the connection.
            None => std::future::pending().await,
        };
    }
    let Some(path) = path.strip_prefix("/compute/v2.1") else {
        return Ok(fault(404, "no such page"));
    };
    let latency = Duration::from_millis(shared.state().faults.latency_ms);
    {
        let mut state = shared.state();
        if !state.accepts(&request) {
            return Ok(unauthorized());
        }
        let percent = state.faults.fail_percent;
        if state.hit(percent) {
            let mut failed = fault(state.faults.fail_status.max(100), "a fault was set");
            if let Some(seconds) = state.faults.retry_after_s {
                failed.headers_mut().insert("retry-after", seconds.into());
            }
            return Ok(failed);
        }
    }
    if path == "/os-server-external-events" && *request.method() == Method::POST {
        return events(shared, request, latency).await;
    }
    tokio::time::sleep(latency).await;
    let shown = show_server(&shared.state().ledger, path);
    Ok(match shown {
        Some(body) => reply(200, &body),
        None => fault(404, "Instance could not be found."),
    })
}

/// Returns the body for `/servers/{id}` or `/servers/{id}/os-instance-actions`.
fn show_server(ledger: &Ledger, path: &str) -> Option<Value> {
    let path = path.strip_prefix("/servers/")?;
    let of_actions = path.strip_suffix("/os-instance-actions");
    let id: Uuid = of_actions.unwrap_or(path).parse().ok()?;
    let server = ledger.server(id)?;
    if of_actions.is_some() {
        let actions = server.model.last_action.iter().map(
            |one| json!({"action": one.action.name(), "instance_uuid": id, "user_id": one.user}),
        );
        return Some(json!({"instanceActions": Vec::from_iter(actions)}));
    }
    Some(json!({"server": {
        "id": id,
        "OS-EXT-STS:vm_state": server.vm_state(),
        "OS-EXT-STS:power_state": server.model.record.power_state as u8,
        "OS-EXT-STS:task_state": server.task,
    }}))
}

// --- Identity ------------------------------------------------------------------------------------

async fn body(request: Request<Incoming>) -> Option<Bytes> {
    let body = Limited::new(request.into_body(), BODY_BYTES_MAX);
    body.collect().await.ok().map(|body| body.to_bytes())
}

async fn identity(shared: &Shared, path: &str, request: Request<Incoming>) -> Reply {
    if path != "/v3/auth/tokens" || *request.method() != Method::POST {
        return fault(404, "no such page");
    }
    let Some(body) = body(request).await else {
        return fault(413, "too large");
    };
    let parsed: Value = serde_json::from_slice(&body).unwrap_or_default();
    let identity = &parsed["auth"]["identity"];
    let user = &identity["password"]["user"];
    let credential = &identity["application_credential"];
    let by_token = identity["token"]["id"].as_str();
    let mut state = shared.state();
    if state.faults.identity_down {
        return fault(503, "down");
    }
    let known = (user["name"] == USER && user["password"] == PASSWORD)
        || (credential["id"] == USER && credential["secret"] == PASSWORD)
        || by_token.is_some_and(|token| token.starts_with("token-"));
    if !known {
        return unauthorized();
    }
    let (token, lifetime) = state.issue();
    let endpoints = |path: &str| {
        let url = format!("http://{}/{path}", shared.address);
        let endpoint = |interface| json!({"interface": interface, "url": url, "region": "RegionOne", "region_id": "RegionOne"});
        ["public", "internal"].map(endpoint)
    };
    let mut issued = reply(
        201,
        &json!({"token": {
            "issued_at": jiff::Timestamp::UNIX_EPOCH.to_string(),
            "expires_at": jiff::Timestamp::from_second(i64::try_from(lifetime).unwrap_or(0)).unwrap_or_default().to_string(),
            "catalog": [
                {"type": "compute", "name": "nova", "endpoints": endpoints("compute/v2.1")},
                {"type": "network", "name": "neutron", "endpoints": endpoints("network")},
            ],
        }}),
    );
    if let Ok(value) = token.parse() {
        issued.headers_mut().insert("x-subject-token", value);
    }
    issued
}

// --- Networks ------------------------------------------------------------------------------------

/// Handles a request to the network service. Returns `None` if a test holds the request back, to
/// have it executed later.
async fn networks(
    shared: &Shared,
    sender: IpAddr,
    path: &str,
    request: Request<Incoming>,
) -> Option<Reply> {
    if !shared.state().accepts(&request) {
        return Some(unauthorized());
    }
    let method = request.method().to_string();
    let query = request.uri().query().unwrap_or_default().to_owned();
    let Some(body) = body(request).await else {
        return Some(fault(413, "too large"));
    };
    let request = PortRequest {
        method,
        path: path.to_owned(),
        query,
        body: serde_json::from_slice(&body).unwrap_or_default(),
        sender,
    };
    let state = &mut *shared.state();
    if state.faults.lacks_service_role && request.body["port"]["binding:profile"].is_object() {
        let message = "rule:update_port:binding:profile is disallowed by policy";
        let error = json!({"type": "PolicyNotAuthorized", "message": message, "detail": ""});
        return Some(reply(403, &json!({"NeutronError": error})));
    }
    let wait = state.faults.switches_wait;
    state.networks.hold_switches(wait);
    let (status, response_body) = state.bindings.receive(&mut state.networks, request)?;
    let mut reply = reply(status, &response_body);
    if state.faults.half_answers {
        let whole = Bytes::from(response_body.to_string());
        *reply.body_mut() = Full::new(whole.slice(..whole.len() / 2));
    }
    Some(reply)
}

// --- Events --------------------------------------------------------------------------------------

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Events {
    events: Vec<Event>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Event {
    name: Box<str>,
    server_uuid: Uuid,
    tag: Option<Box<str>>,
}

async fn events(
    shared: &Shared,
    request: Request<Incoming>,
    latency: Duration,
) -> io::Result<Reply> {
    let version = request.headers().get("openstack-api-version");
    let version = version.and_then(|version| version.to_str().ok());
    if version != Some("compute 2.76") {
        return Ok(fault(400, "power-update needs microversion 2.76"));
    }
    let Some(body) = body(request).await else {
        return Ok(fault(413, "The body is too large."));
    };
    let batch: Events = match serde_json::from_slice(&body) {
        Ok(batch) => batch,
        Err(error) => return Ok(fault(400, &error.to_string())),
    };
    let wrong = batch
        .events
        .iter()
        .any(|event| &*event.name != "power-update");
    if batch.events.is_empty() || wrong {
        return Ok(fault(400, "Invalid input for field/attribute events."));
    }
    let servers: BTreeSet<Uuid> = batch.events.iter().map(|event| event.server_uuid).collect();
    let number = shared.state().ledger.begin(&servers);
    tokio::time::sleep(latency).await;
    let mut state = shared.state();
    state.ledger.end(&servers);
    let limit = state.faults.events_max;
    if limit > 0 && batch.events.len() > limit {
        return Ok(fault(413, "The body is too large."));
    }
    if servers
        .iter()
        .any(|server| state.faults.poison.contains(server))
    {
        return Ok(fault(
            500,
            "An unexpected error prevented the server from fulfilling your request.",
        ));
    }
    let mut results = Vec::with_capacity(batch.events.len());
    let mut all_taken = true;
    for event in &batch.events {
        let code = apply_event(&mut state, number, event);
        all_taken &= code == 200;
        let status = if code == 200 { "completed" } else { "failed" };
        results.push(json!({"name": event.name, "server_uuid": event.server_uuid, "tag": event.tag, "status": status, "code": code}));
    }
    let percent = state.faults.lose_answers_percent;
    if state.hit(percent) {
        return Err(io::Error::other("the answer is lost"));
    }
    let status = if all_taken { 200 } else { 207 };
    Ok(reply(status, &json!({"events": results})))
}

fn apply_event(state: &mut State, request: u64, event: &Event) -> u16 {
    let server = event.server_uuid;
    let faults = &state.faults;
    let stranger = faults.strict && !state.ledger.servers.contains_key(&server);
    if stranger || faults.unknown.contains(&server) {
        return 404;
    }
    let Some(tag) = &event.tag else { return 400 };
    if faults.hostless.contains(&server) {
        return 422;
    }
    let percent = faults.drop_percent;
    let dropped = state.hit(percent);
    state.ledger.record_event(request, server, tag, !dropped);
    200
}

// --- Control -------------------------------------------------------------------------------------

async fn control(shared: &Shared, path: &str, request: Request<Incoming>) -> Reply {
    let method = request.method().clone();
    let Some(body) = body(request).await else {
        return fault(413, "too large");
    };
    let state = &mut *shared.state();
    let field = |key: &str| {
        let fields: Value = serde_json::from_slice(&body).ok()?;
        Some(fields[key].as_str()?.to_owned())
    };
    match (method.as_str(), path) {
        ("GET", "" | "/") => reply(
            200,
            &json!({
                "faults": state.faults,
                "tokens_issued": state.issued,
                "requests": state.ledger.requests,
                "events": state.ledger.events,
                "repeats": state.ledger.repeats,
                "overlaps": state.ledger.overlaps,
                "largest_batch": state.ledger.largest,
                "servers": state.ledger.servers.len(),
            }),
        ),
        ("GET", "/events") => {
            let newest: Vec<_> = state.ledger.received.iter().rev().take(200).collect();
            reply(200, &json!({"events": newest}))
        }
        ("GET", "/servers") => {
            let first: BTreeMap<_, _> = state.ledger.servers.iter().take(1000).collect();
            reply(200, &json!({"servers": first}))
        }
        ("PUT", "/faults") => match serde_json::from_slice(&body) {
            Ok(faults) => {
                state.faults = faults;
                reply(200, &json!({"faults": state.faults}))
            }
            Err(error) => fault(400, &error.to_string()),
        },
        ("PUT", "/servers") => match serde_json::from_slice::<Registration>(&body) {
            Ok(registration) => {
                let record = state.ledger.servers.entry(registration.id).or_default();
                record.register(registration);
                reply(200, &json!({}))
            }
            Err(error) => fault(400, &error.to_string()),
        },
        ("DELETE", "/tokens") => {
            state.tokens.clear();
            reply(200, &json!({}))
        }
        ("POST", "/networks") => match field("name") {
            Some(name) => reply(201, &json!({"id": state.networks.add(&name)})),
            None => fault(400, "`name` is missing"),
        },
        ("POST", "/ports") => match field("network_id").map(|id| state.networks.user_port(&id)) {
            Some(id) if !id.is_empty() => reply(201, &json!({"id": id})),
            _ => fault(400, "`network_id` is not the id of a network"),
        },
        ("GET", "/bindings") => reply(200, &state.bindings.journal()),
        ("PUT", "/hold") => match serde_json::from_slice(&body) {
            Ok(hold) => {
                state.bindings.hold(hold);
                reply(200, &json!({}))
            }
            Err(error) => fault(400, &error.to_string()),
        },
        ("GET", "/hold") => reply(200, &state.bindings.held(&state.networks)),
        ("DELETE", "/hold") => reply(200, &state.bindings.release(&mut state.networks)),
        _ => fault(
            404,
            "GET /control, /control/events, /control/servers, /control/bindings, /control/hold; \
             PUT /control/faults, /control/servers, /control/hold; \
             POST /control/networks, /control/ports; DELETE /control/tokens, /control/hold",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn register(ledger: &mut Ledger, mut body: Value) {
        body["id"] = json!(Uuid::nil());
        let server = ledger.servers.entry(Uuid::nil()).or_default();
        server.register(serde_json::from_value(body).unwrap());
    }

    fn show(ledger: &Ledger, suffix: &str) -> Value {
        show_server(ledger, &format!("/servers/{}{suffix}", Uuid::nil())).unwrap()
    }

    fn states(ledger: &Ledger) -> Value {
        let server = &show(ledger, "")["server"];
        json!([
            server["OS-EXT-STS:vm_state"],
            server["OS-EXT-STS:power_state"]
        ])
    }

    #[test]
    fn an_unknown_server_follows_its_events() {
        let mut ledger = Ledger::default();
        for (tag, expected) in [
            ("POWER_OFF", json!(["stopped", 4])),
            ("POWER_ON", json!(["active", 1])),
        ] {
            ledger.record_event(1, Uuid::nil(), tag, true);
            assert_eq!(states(&ledger), expected);
        }
    }

    #[test]
    fn a_registered_server_ignores_events_as_nova_does_and_shows_who_stops_it() {
        let mut ledger = Ledger::default();
        register(&mut ledger, json!({"vm_state": "stopped"}));
        ledger.record_event(1, Uuid::nil(), "POWER_ON", true);
        assert_eq!(states(&ledger), json!(["stopped", 0]));
        for user in [Value::Null, json!("tenant")] {
            let body =
                json!({"vm_state": "active", "on": false, "task": "powering-off", "user": user});
            register(&mut ledger, body);
            assert_eq!(states(&ledger), json!(["active", 4]));
            let action = &show(&ledger, "/os-instance-actions")["instanceActions"][0];
            assert_eq!(action["action"], "stop");
            assert_eq!(action["user_id"], user);
        }
    }
}
