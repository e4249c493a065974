//! Firmware transfers to a simulated BMC. The whole body is read, but only its beginning and end
//! are kept.

use super::super::Shared;
use crate::firmware::duration;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Number of bytes kept of the beginning of a body, and also of its end. That is enough for the
/// part headers of a multipart form and the first line of the uploaded file.
const END_BYTES: usize = 1024;
/// Read timeout; the value is that of common HTTP servers.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Reads a body and returns its beginning and end; `None` if the transfer fails.
pub(super) async fn receive(mut body: Incoming) -> Option<Bytes> {
    let (mut kept, mut has_paused) = (Vec::new(), false);
    while let Some(frame) = timeout(SILENCE_MAX, body.frame()).await.ok()? {
        kept.extend_from_slice(&frame.ok()?.into_data().unwrap_or_default());
        if kept.len() > 2 * END_BYTES {
            kept.drain(END_BYTES..kept.len() - END_BYTES);
            if !std::mem::replace(&mut has_paused, true) {
                tokio::time::sleep(duration(&kept, "pause_ms=").unwrap_or_default()).await;
            }
        }
    }
    Some(kept.into())
}

async fn get(address: &str) -> Option<Bytes> {
    let client = Client::builder(TokioExecutor::new()).build_http::<Empty<Bytes>>();
    let response = timeout(SILENCE_MAX, client.get(address.parse().ok()?)).await;
    let response = response
        .ok()?
        .ok()
        .filter(|one| one.status().is_success())?;
    receive(response.into_body()).await
}

/// Downloads the firmware file of an update task from the URL `address`, and reports the result to
/// the machine's BMC.
pub(super) async fn download(shared: Arc<Shared>, machine: u32, address: String) {
    let file = get(&address).await;
    if let Some(mut bmc) = shared.bmc(machine) {
        bmc.fetched(shared.now(), &address, file.as_deref());
    }
}
