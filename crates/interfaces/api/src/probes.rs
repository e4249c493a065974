//! The liveness and readiness probes of the admin listener. They need no authentication.
//!
//! The start of a conductor can take any time, because it may wait for other conductors. So the
//! admin listener opens first, and serves only the probes until [`Probes::set_started`] is called.

use crate::http::service::{HEALTHCHECK, PublicApi};
use axum::http::{Method, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use baton_model::port::BoxFuture;
use hyper::Request;
use hyper::body::Incoming;
use serde_json::json;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// How often the watched thread shows that it runs.
const TICK_INTERVAL: Duration = Duration::from_secs(1);

/// After this time without a tick, the thread counts as hung. It is `WatchdogSec` of
/// `scripts/baton.service`.
const HUNG_AFTER: Duration = Duration::from_secs(30);

const STARTING: &str =
    "This conductor is starting. If it waits for others, its log says for which.";

type Handler = Box<dyn Fn(Request<Incoming>) -> BoxFuture<'static, Response> + Send + Sync>;

/// Responds to the probes, and passes all other requests to the admin endpoint. Cheap to clone.
#[derive(Clone)]
pub struct Probes {
    last_tick: watch::Receiver<Instant>,
    started: Arc<OnceLock<(PublicApi, Handler)>>,
}

impl Probes {
    /// Starts to watch the current runtime, which should be that of the conductor's actors. The
    /// liveness probe fails if its thread hangs.
    #[must_use]
    pub fn start() -> Self {
        let (tick, last_tick) = watch::channel(Instant::now());
        tokio::spawn(async move {
            while tick.send(Instant::now()).is_ok() {
                sleep(TICK_INTERVAL).await;
            }
        });
        Self {
            last_tick,
            started: Arc::default(),
        }
    }

    /// From now on, `api` decides about readiness, and `admin` handles all other requests.
    pub(crate) fn set_started<F>(&self, api: PublicApi, admin: F)
    where
        F: Fn(Request<Incoming>) -> BoxFuture<'static, Response> + Send + Sync + 'static,
    {
        self.started.get_or_init(|| (api, Box::new(admin)));
    }

    /// Handles one request to the admin listener.
    pub(crate) async fn handle(self, mut request: Request<Incoming>) -> Response {
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        match (request.uri().path(), self.started.get()) {
            ("/healthz", _) if is_read => self.liveness(),
            ("/readyz", Some((api, _))) if is_read => {
                *request.uri_mut() = Uri::from_static(HEALTHCHECK);
                api.handle(request).await
            }
            (_, Some((_, admin))) => admin(request).await,
            (_, None) => {
                let kind = [(header::CONTENT_TYPE, "application/json")];
                let body = json!({"error": STARTING}).to_string();
                (StatusCode::SERVICE_UNAVAILABLE, kind, body).into_response()
            }
        }
    }

    /// Does not depend on other conductors, because a restart of this one would not repair them.
    fn liveness(&self) -> Response {
        if self.last_tick.borrow().elapsed() < HUNG_AFTER {
            return "OK".into_response();
        }
        let text = "The main thread of this conductor hangs.";
        (StatusCode::SERVICE_UNAVAILABLE, text).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::runtime::Builder;

    #[tokio::test(start_paused = true)]
    async fn liveness_fails_only_if_the_watched_thread_hangs() {
        let running = Probes::start();
        // Nothing drives this runtime.
        let stuck = Builder::new_current_thread().enable_time().build().unwrap();
        let hung = {
            let _entered = stuck.enter();
            Probes::start()
        };
        assert_eq!(hung.liveness().status(), StatusCode::OK);
        sleep(HUNG_AFTER * 10).await;
        assert_eq!(running.liveness().status(), StatusCode::OK);
        assert_eq!(hung.liveness().status(), StatusCode::SERVICE_UNAVAILABLE);
        stuck.shutdown_background();
    }
}
