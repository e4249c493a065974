//! Carries the events of a simulated BMC to its clients. A BMC that has never had a client has no
//! task here.

use super::super::Shared;
use crate::bmc::Bmc;
use crate::redfish::subscriptions::{Client, RETRIES};
use baton_config::tls::AnyCertificate;
use baton_http::Transport;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::CONTENT_TYPE;
use hyper::{Request, Uri};
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::mpsc::Receiver;
use tokio::time::{sleep, timeout};

/// Time limit of one delivery; that of bmcweb's HTTP client.
const PUSH_TIMEOUT: Duration = Duration::from_secs(30);
/// The response to an event is not used, but must be read.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;
/// How often an idle task checks whether its farm still exists.
const IDLE: Duration = Duration::from_secs(600);

/// Serves the client that the last request to `bmc` has created, if any. Returns the frames of a
/// stream, which are the body of the response.
pub(super) fn serve(shared: &Arc<Shared>, bmc: &mut Bmc) -> Option<Receiver<Bytes>> {
    let client = bmc.redfish.subscriptions.take_client()?;
    if bmc.core.machine.changed.is_none() {
        let changed = Arc::new(Notify::new());
        bmc.core.machine.changed = Some(Arc::clone(&changed));
        tokio::spawn(publish(Arc::downgrade(shared), bmc.core.number, changed));
    }
    match client {
        Client::Stream(frames) => Some(frames),
        Client::Push(destination, events) => {
            let pause = Duration::from_secs(bmc.core.personality.quirks.events.retry_s);
            tokio::spawn(push(destination, events, pause));
            None
        }
    }
}

/// Lets a BMC publish its events whenever its machine may have changed.
async fn publish(farm: Weak<Shared>, machine: u32, changed: Arc<Notify>) {
    let next = || {
        let shared = farm.upgrade()?;
        let mut bmc = shared.bmc(machine)?;
        let now = shared.now();
        Some(bmc.publish(now).map_or(IDLE, |at| at.since(now)))
    };
    while let Some(wait) = next() {
        timeout(wait, changed.notified()).await.ok();
    }
}

/// Sends events to a destination. Gives up after the last retry, which deletes the subscription.
async fn push(destination: String, mut events: Receiver<Bytes>, pause: Duration) {
    // Like a BMC whose subscription has `VerifyCertificate` off.
    let tls = baton_config::tls::client_builder(rustls::DEFAULT_VERSIONS).dangerous();
    let tls = tls.with_custom_certificate_verifier(Arc::new(AnyCertificate));
    let tls = tls.with_no_client_auth();
    let client = Transport::new(tls, None, PUSH_TIMEOUT, RESPONSE_BYTES_MAX);
    while let Some(event) = events.recv().await {
        let mut retries = 0;
        while deliver(&client, &destination, event.clone()).await != Some(true) {
            if retries == RETRIES || events.is_closed() {
                return;
            }
            retries += 1;
            sleep(pause).await;
        }
    }
}

/// Returns whether the destination has accepted the event. Only loopback addresses are contacted,
/// because tests subscribe with invented ones.
async fn deliver(client: &Transport, destination: &str, event: Bytes) -> Option<bool> {
    let uri: Uri = destination.parse().ok()?;
    let host: IpAddr = uri.host()?.trim_matches(['[', ']']).parse().ok()?;
    if !host.is_loopback() {
        return None;
    }
    let request = Request::post(uri).header(CONTENT_TYPE, "application/json");
    let response = client.exchange(request.body(Full::new(event)).ok()?).await;
    Some((200..300).contains(&response.ok()?.status))
}
