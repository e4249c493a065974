//! Exports traces of operations on nodes ("work") to an OpenTelemetry collector. Each deployment,
//! cleaning or power change is a trace. Each entry in the operation's timeline (its list of
//! timestamped events) is a span.
//!
//! With OTLP's JSON encoding, an export is one HTTP request with one JSON document, so no
//! OpenTelemetry library is needed.

use baton_config::{Config, tls};
use baton_http::{Transport, json_request};
use baton_model::ids::WallMs;
use baton_model::port::node::EndedWork;
use baton_model::timeline::{Entry, EntryKind};
use hyper::Request;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::sync::mpsc::Receiver;

/// Traces in one request.
const BATCH: usize = 100;

/// Timeout of one request. It can be long, because no operation on a node waits for the collector.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum size of a response; far more than the short status that a collector sends.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// Sends the traces of finished operations to the collector until the channel closes. Traces that
/// the collector does not accept are dropped, so that tracing never delays an operation.
pub async fn export(config: Config, mut ended: Receiver<EndedWork>) {
    let Some(base) = config.log.otlp_endpoint.clone() else {
        return;
    };
    let host = config.host();
    let url = format!("{}/v1/traces", base.trim_end_matches('/'));
    let trust = tls::trusting(tls::system_authorities()).with_no_client_auth();
    let collector = Transport::new(trust, None, TIMEOUT, RESPONSE_BYTES_MAX);
    let mut batch = Vec::new();
    let mut was_ok = true;
    while ended.recv_many(&mut batch, BATCH).await > 0 {
        let traces = document(&host, &batch);
        batch.clear();
        let failure = match post(&collector, &url, &traces).await {
            Some(200..=299) => None,
            Some(status) => Some(format!("it responded with {status}")),
            None => Some(format!("POST {url} got no response")),
        };
        // Logs only the first failure of each outage.
        if let Some(error) = failure.as_deref().filter(|_| was_ok) {
            tracing::warn!(%error, "the collector of `log.otlp_endpoint` does not accept traces");
        }
        was_ok = failure.is_none();
    }
}

/// Returns the status of the response; `None` if there is none, or if its body is not JSON.
async fn post(collector: &Transport, url: &str, traces: &Value) -> Option<u16> {
    let request = json_request(Request::post(url), traces).ok()?;
    let response = collector.exchange(request).await.ok()?;
    response.json().is_ok().then_some(response.status)
}

fn document(host: &str, ended: &[EndedWork]) -> Value {
    let spans: Vec<Value> = ended.iter().flat_map(spans).collect();
    let resource = [
        attribute("service.name", "baton"),
        attribute("host.name", host),
    ];
    json!({"resourceSpans": [{
        "resource": {"attributes": resource},
        "scopeSpans": [{"scope": {"name": "baton"}, "spans": spans}],
    }]})
}

/// Returns a root span for the operation, and a child span for each timeline entry. A child span
/// lasts until the next entry.
fn spans(work: &EndedWork) -> Vec<Value> {
    // The trace id is made of the node and the start time. This pair is unique, because a node
    // never starts two operations at the same time.
    let trace = format!("{:032x}", work.node.0.as_u128() ^ u128::from(work.since.0));
    let span = |id: usize, name: &str, since: WallMs, until: WallMs| {
        json!({
            "traceId": trace,
            "spanId": format!("{id:016x}"),
            "name": name,
            "kind": 1,
            "startTimeUnixNano": nanos(since),
            "endTimeUnixNano": nanos(until),
        })
    };
    let mut whole = span(1, work.purpose, work.since, work.until);
    let uuid = work.node.to_string();
    let name = work.name.as_deref().unwrap_or(&uuid);
    whole["attributes"] = json!([attribute("node.uuid", &uuid), attribute("node.name", name)]);
    // Console output is left out, because only operators are allowed to see it.
    let mut seen: Vec<_> = work.seen.iter().collect();
    seen.retain(|(_, entry)| entry.kind != EntryKind::Console);
    let mut entries = seen.iter().map(|(_, entry)| entry);
    let failure = entries.rfind(|entry| entry.kind == EntryKind::Failure);
    if let Some((_, message)) = failure.and_then(Entry::parts) {
        whole["status"] = json!({"code": 2, "message": message});
    }
    let ends = seen.iter().skip(1).map(|(at, _)| *at);
    let parts = seen.iter().zip(ends.chain([work.until])).zip(2..);
    let parts = parts.map(|(((since, entry), until), id)| {
        let (name, detail) = entry.parts().unwrap_or_else(|| (entry.text(), ""));
        let mut part = span(id, name, *since, until);
        part["parentSpanId"] = whole["spanId"].clone();
        part["attributes"] = json!([attribute("detail", detail)]);
        part
    });
    let parts: Vec<Value> = parts.collect();
    [whole].into_iter().chain(parts).collect()
}

fn attribute(key: &str, value: &str) -> Value {
    json!({"key": key, "value": {"stringValue": value}})
}

/// Protobuf's JSON encoding writes 64-bit numbers as strings.
fn nanos(at: WallMs) -> String {
    (u128::from(at.0) * 1_000_000).to_string()
}
