//! The control endpoint of a farm (a set of simulated BMCs): HTTP and JSON, on loopback. The
//! endpoint shows machines, changes their power without a BMC command, sets and clears faults for
//! single machines or ranges, and reports each BMC's counters.
//!
//! Every route, with examples, is in `docs/develop/bmc-sim.md`. Errors are
//! `{"error": {"code", "message"}}` and state what was wrong and what is allowed.

mod change;
mod faults;
mod query;
mod read;
mod select;
mod view;

use super::bmc::Bmc;
use super::farm::Shared;
use axum::Router;
use axum::extract::{FromRequestParts, Path, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, put};
use baton_model::env::Mono;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use query::Query;
use select::Selection;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Maximum size of a request body. The largest valid body, a list with one fault of each kind, is
/// below 2 KiB.
const BODY_MAX: usize = 64 * 1024;
type Farm = State<Arc<Shared>>;
type Outcome = Result<Response, Problem>;

/// An error response of the control endpoint.
#[derive(Debug)]
struct Problem {
    status: StatusCode,
    code: &'static str,
    message: String,
}

impl Problem {
    fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
        }
    }

    fn bad(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad-request", message)
    }

    fn no_machine(machine: &str, total: u32) -> Self {
        let message = match total.checked_sub(1) {
            Some(last) => {
                format!("there is no machine `{machine}`; machines are numbered 0 to {last}")
            }
            None => format!("there is no machine `{machine}`; this farm has none"),
        };
        Self::new(StatusCode::NOT_FOUND, "no-such-machine", message)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let body = json!({"error": {"code": self.code, "message": self.message}});
        reply(self.status, &body)
    }
}

fn reply(status: StatusCode, body: &Value) -> Response {
    let headers = [(header::CONTENT_TYPE, "application/json")];
    (status, headers, format!("{body:#}\n")).into_response()
}

#[expect(clippy::unnecessary_wraps, reason = "every handler ends in an Outcome")]
fn ok(body: &Value) -> Outcome {
    Ok(reply(StatusCode::OK, body))
}

/// Serves until `stop` is cancelled, then waits for the connection tasks to end.
pub(super) async fn serve(shared: Arc<Shared>, listener: TcpListener, stop: CancellationToken) {
    let router = router(shared);
    let tasks = TaskTracker::new();
    while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
        let stream = match accepted {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "the control endpoint of the BMC simulator cannot accept");
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
                continue;
            }
        };
        let service = TowerToHyperService::new(router.clone());
        let stop = stop.clone();
        tasks.spawn(async move {
            let connection = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service);
            if let Some(Err(error)) = stop.run_until_cancelled(connection).await {
                tracing::debug!(%error, "a connection to the control endpoint ended with an error");
            }
        });
    }
    tasks.close();
    tasks.wait().await;
}

fn router(shared: Arc<Shared>) -> Router {
    Router::new()
        .route("/", get(index))
        .route("/v1", get(index))
        .route("/v1/machines", get(read::list))
        .route("/v1/machines/{machine}", get(read::show))
        .route("/v1/machines/{machine}/journal", get(read::journal))
        .route("/v1/machines/{machine}/activity", get(read::activity))
        .route("/v1/machines/{machine}/disk", get(read::disk))
        .route("/v1/machines/{machine}/power", put(change::set_power))
        .route(
            "/v1/machines/{machine}/faults",
            put(faults::set_faults).delete(faults::clear_faults),
        )
        .route(
            "/v1/machines/{machine}/sessions",
            delete(change::end_sessions),
        )
        .route(
            "/v1/machines/{machine}/credentials",
            put(change::set_credentials),
        )
        .route("/v1/power", put(change::set_power_of))
        .route(
            "/v1/faults",
            put(faults::set_faults_of).delete(faults::clear_faults_of),
        )
        .route("/v1/credentials", put(change::set_credentials_of))
        .route("/v1/edges", get(read::edges))
        .route("/v1/contacts", get(read::contacts))
        .route(
            "/v1/counters",
            get(read::counters).delete(read::reset_counters),
        )
        .route(
            "/v1/switch",
            get(change::show_switch)
                .put(change::set_switch)
                .delete(change::remove_switch),
        )
        .route("/v1/ca", get(read::ca))
        .route("/images/{name}", get(read::image))
        .fallback(unknown_route)
        .method_not_allowed_fallback(wrong_method)
        .layer(axum::extract::DefaultBodyLimit::max(BODY_MAX))
        .with_state(shared)
}

async fn unknown_route() -> Problem {
    let text = "there is no such route; GET /v1 lists them";
    Problem::new(StatusCode::NOT_FOUND, "no-such-route", text)
}

async fn wrong_method() -> Problem {
    let text = "this route has no such method; GET /v1 lists routes with their methods";
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, "wrong-method", text)
}

async fn index(State(farm): Farm) -> Outcome {
    ok(&json!({
        "machines": farm.total(),
        "routes": [
            "GET /v1/machines?offset=0&limit=100", "GET /v1/machines/{machine}",
            "GET /v1/machines/{machine}/journal?after=0",
            "GET /v1/machines/{machine}/activity?after=0", "GET /v1/machines/{machine}/disk",
            "PUT /v1/machines/{machine}/power", "PUT /v1/machines/{machine}/faults",
            "DELETE /v1/machines/{machine}/faults?kind=slow",
            "DELETE /v1/machines/{machine}/sessions", "PUT /v1/machines/{machine}/credentials",
            "PUT /v1/power", "PUT /v1/faults", "DELETE /v1/faults", "PUT /v1/credentials",
            "GET /v1/edges?offset=0&limit=100", "GET /v1/counters", "DELETE /v1/counters",
            "GET /v1/contacts?offset=0&limit=100",
            "GET /v1/switch", "PUT /v1/switch", "DELETE /v1/switch", "GET /v1/ca",
            "GET /images/{name}",
        ],
    }))
}

// --- Helpers of the routes -----------------------------------------------------------------------

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Problem> {
    serde_json::from_slice(body).map_err(|error| Problem::bad(format!("the body: {error}")))
}

fn with<R>(farm: &Shared, machine: u32, f: impl FnOnce(&mut Bmc, Mono) -> R) -> Result<R, Problem> {
    let now = farm.now();
    match farm.bmc(machine) {
        Some(mut bmc) => Ok(f(&mut bmc, now)),
        None => Err(Problem::no_machine(&machine.to_string(), farm.total())),
    }
}

/// The machine that the URL path names, either by number (`7`) or by name (`sim-00007`).
struct Machine {
    farm: Arc<Shared>,
    number: u32,
}

impl FromRequestParts<Arc<Shared>> for Machine {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, farm: &Arc<Shared>) -> Result<Self, Response> {
        let path = Path::<String>::from_request_parts(parts, farm).await;
        let Path(name) = path.map_err(IntoResponse::into_response)?;
        let farm = Arc::clone(farm);
        match name.strip_prefix("sim-").unwrap_or(&name).parse() {
            Ok(number) if number < farm.total() => Ok(Self { farm, number }),
            _ => Err(Problem::no_machine(&name, farm.total()).into_response()),
        }
    }
}

impl Machine {
    /// Calls `f` with the machine's BMC, adds the machine's number to the JSON object that `f`
    /// returns, and responds with that object.
    fn respond(&self, f: impl FnOnce(&mut Bmc, Mono) -> Value) -> Outcome {
        let mut body = with(&self.farm, self.number, f)?;
        body["machine"] = self.number.into();
        ok(&body)
    }

    /// Responds with the JSON that `view` returns for the machine.
    fn show(&self, view: fn(&Shared, u32) -> Option<Value>) -> Outcome {
        let missing = || Problem::no_machine(&self.number.to_string(), self.farm.total());
        ok(&view(&self.farm, self.number).ok_or_else(missing)?)
    }
}

fn each(
    farm: &Shared,
    machines: &str,
    fraction: Option<f64>,
    mut f: impl FnMut(u32) -> Result<(), Problem>,
) -> Outcome {
    let selection = Selection::parse(machines, fraction).map_err(Problem::bad)?;
    let mut chosen = 0_u32;
    for machine in selection.of(farm) {
        f(machine)?;
        chosen += 1;
    }
    if chosen == 0 && fraction.is_none() {
        return Err(Problem::bad(format!(
            "`machines` \"{machines}\" names none of the {} machines of this farm",
            farm.total()
        )));
    }
    ok(&json!({"machines": chosen}))
}
