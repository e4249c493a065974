//! The Nova client. It sends batches of power events, which tell Nova that a machine was powered on
//! or off, and reads the power states that Nova has recorded for servers.

use crate::catalog;
use crate::http::refused;
use crate::identity::Token;
use crate::login::{ServiceLogin, Timeout};
use crate::nova_response::{self, Stop};
use crate::options::{ComputeOptions, OptionsError};
use baton_http::HttpResponse;
use baton_model::env::Entropy;
use baton_model::node::power::PowerState;
use baton_model::port::BoxFuture;
use baton_model::port::compute::{
    Compute, ComputeError, ItemResult, MaySend, PowerUpdate, ServerPower, StopAuthor,
};
use bytes::Bytes;
use futures_util::future::try_join_all;
use http_body_util::Full;
use hyper::Request;
use serde::Serialize;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// The microversion that introduced `power-update` (Nova 20.0.0, Train).
const MICROVERSION: &str = "2.76";

/// How many actions of a server are read. Only power events and a few others, such as a lock, can
/// follow a running stop.
const ACTIONS_MAX: u8 = 20;

#[derive(Serialize)]
struct Body<'a> {
    events: &'a [Event],
}

#[derive(Serialize)]
struct Event {
    name: &'static str,
    server_uuid: Uuid,
    tag: &'static str,
}

/// A client of one compute service.
pub struct NovaClient {
    login: ServiceLogin,
    entropy: Arc<dyn Entropy>,
    /// When the last successful read has ended.
    last_read: Mutex<Option<Instant>>,
}

impl NovaClient {
    /// Creates a client without opening a connection.
    ///
    /// # Errors
    /// A certificate or key file in the options cannot be used.
    pub fn new(options: ComputeOptions, entropy: Arc<dyn Entropy>) -> Result<Self, OptionsError> {
        let login = ServiceLogin::new(options)?;
        Ok(Self {
            login,
            entropy,
            last_read: Mutex::default(),
        })
    }

    /// Sends a `POST`. `may_send` tells whether the caller is still allowed to send. It is checked
    /// immediately before sending, after any wait for a Keystone token.
    async fn post(
        &self,
        path: &str,
        body: &Bytes,
        may_send: MaySend<'_>,
    ) -> Result<HttpResponse, ComputeError> {
        let make = |token: Option<&Token>| {
            let request = self.request("POST", path, body.clone(), token)?;
            may_send().then_some(request).ok_or(ComputeError::Withheld)
        };
        self.login.send(make).await
    }

    async fn get(&self, path: &str, timeout: Timeout) -> Result<HttpResponse, ComputeError> {
        let make = |token: Option<&Token>| self.request("GET", path, Bytes::new(), token);
        let response = self.login.send_with(timeout, make).await?;
        // An error can come from a proxy in front of a Nova that is down.
        if response.status == 200 {
            *self
                .last_read
                .lock()
                .unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        }
        Ok(response)
    }

    fn request(
        &self,
        method: &str,
        path: &str,
        body: Bytes,
        token: Option<&Token>,
    ) -> Result<Request<Full<Bytes>>, ComputeError> {
        let base = catalog::base(self.login.endpoint(token));
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.entropy.next_u64().to_be_bytes());
        bytes[8..].copy_from_slice(&self.entropy.next_u64().to_be_bytes());
        let id = uuid::Builder::from_random_bytes(bytes).into_uuid();
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{base}{path}"))
            .header("accept", "application/json")
            .header("content-type", "application/json")
            .header("openstack-api-version", format!("compute {MICROVERSION}"))
            .header("x-openstack-nova-api-version", MICROVERSION)
            .header("x-openstack-request-id", format!("req-{id}"));
        if let Some(token) = token {
            request = request.header("x-auth-token", token.secret.expose());
        }
        request
            .body(Full::new(body))
            .map_err(|error| refused(0, format!("the address {base}{path} is of no use: {error}")))
    }
}

/// Returns the request body for a batch. A batch only contains the states on and off.
fn body(batch: &[PowerUpdate]) -> Bytes {
    let event = |update: &PowerUpdate| Event {
        name: "power-update",
        server_uuid: update.instance,
        tag: if update.state == PowerState::On {
            "POWER_ON"
        } else {
            "POWER_OFF"
        },
    };
    let events: Vec<Event> = batch.iter().map(event).collect();
    let body = Body { events: &events };
    serde_json::to_vec(&body)
        .expect("strings and lists of them always make JSON")
        .into()
}

impl Compute for NovaClient {
    fn power_update<'a>(
        &'a self,
        batch: &'a [PowerUpdate],
        may_send: MaySend<'a>,
    ) -> BoxFuture<'a, Result<Vec<ItemResult>, ComputeError>> {
        Box::pin(async move {
            let path = "/os-server-external-events";
            let reply = self.post(path, &body(batch), may_send).await?;
            nova_response::events(batch, &reply)
        })
    }

    fn server_power<'a>(
        &'a self,
        servers: &'a [Uuid],
    ) -> BoxFuture<'a, Result<Vec<ServerPower>, ComputeError>> {
        Box::pin(async move {
            let one = |server: &'a Uuid| async move {
                let path = format!("/servers/{server}");
                nova_response::server(&self.get(&path, Timeout::Configured).await?)
            };
            try_join_all(servers.iter().map(one)).await
        })
    }

    fn stop_author(&self, server: Uuid) -> BoxFuture<'_, Option<StopAuthor>> {
        Box::pin(async move {
            // The queue of a busy Nova can be longer than the configured timeout.
            let read = |path: String| async move { self.get(&path, Timeout::ByCaller).await.ok() };
            match nova_response::stop(&read(format!("/servers/{server}")).await?)? {
                Stop::By(author) => Some(author),
                Stop::OfMachineThatWasOff => {
                    let path = format!("/servers/{server}/os-instance-actions");
                    let actions = read(format!("{path}?limit={ACTIONS_MAX}")).await?;
                    for stop in nova_response::stops(&actions)? {
                        let Some(request) = stop else {
                            return Some(StopAuthor::Comparison);
                        };
                        let action = read(format!("{path}/req-{request}")).await?;
                        if nova_response::is_real_stop(&action)? {
                            return Some(StopAuthor::Tenant);
                        }
                    }
                    None
                }
            }
        })
    }

    fn time_since_read(&self) -> Option<Duration> {
        let last_read = *self
            .last_read
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        last_read.map(|end| end.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_body_is_what_nova_reads() {
        let batch = [(1, PowerState::On), (2, PowerState::Off)].map(|(n, state)| PowerUpdate {
            instance: Uuid::from_u128(n),
            state,
        });
        assert_eq!(
            &body(&batch)[..],
            br#"{"events":[{"name":"power-update","server_uuid":"00000000-0000-0000-0000-000000000001","tag":"POWER_ON"},{"name":"power-update","server_uuid":"00000000-0000-0000-0000-000000000002","tag":"POWER_OFF"}]}"#
        );
        let full: Vec<PowerUpdate> = (0..1000)
            .map(|n| PowerUpdate {
                instance: Uuid::from_u128(n),
                state: PowerState::Off,
            })
            .collect();
        // The largest batch must fit into Nova's default limit for request bodies (oslo.middleware,
        // `max_request_body_size`).
        assert!(body(&full).len() < 114_688);
    }
}
