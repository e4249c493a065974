//! The audit log: who requested which change, from where, and with what result. One line of JSON
//! for each call, including refused calls.
//!
//! Reads are logged only with `[log] audit_reads`. Calls of deploy agents and of monitoring are
//! never logged. A thread of its own writes the lines, because the file system can hang. A line
//! that the file does not take in time goes to the conductor's log.

mod file;
mod members;

pub use file::check;
pub(crate) use members::log_members;

use crate::http::identity::{Identity, Peer, is_public};
use crate::http::out::time;
use crate::http::query::parse_json;
use crate::http::request_id;
use axum::response::Response;
use baton_model::env::Clock;
use baton_model::mask::{Audience, MASK, mask};
use bytes::Bytes;
use file::LogFile;
use hyper::{Method, Request};
use serde_json::{Map, Value, json};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

/// The lines that can wait for the file: some 50 MiB, and enough for an emergency stop of 10,000
/// machines.
const WAITING_MAX: usize = 32_768;
/// How long a response waits for its line. After one such wait in vain, no response waits until the
/// file takes a line again. So an emergency stop loses this time only once.
const WRITE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a start waits for the file. A local disk reads a full one in a second.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// Number of characters of a request body that are logged. A body with a config drive has millions.
const BODY_CHARS_MAX: usize = 2000;
/// The field of a request body that contains console input. It is masked, because the input can be
/// a password.
pub(crate) const KEYSTROKES: &str = "keystrokes";
/// The paths that load balancers and Prometheus read every few seconds.
const MONITORING: &[&str] = &[
    "/healthcheck",
    "/healthz",
    "/readyz",
    "/metrics",
    "/metrics/machines",
];
/// The caller and body of a request. The API that handled the request puts this into the response's
/// extensions.
#[derive(Clone)]
pub(crate) struct AuditedCall {
    pub(crate) identity: Identity,
    pub(crate) body: Bytes,
}

/// The log of one conductor.
pub(crate) struct AuditLog {
    includes_reads: bool,
    clock: Arc<dyn Clock>,
    /// The writer confirms through the sender beside a line that it has written the line.
    lines: mpsc::Sender<(Map<String, Value>, oneshot::Sender<()>)>,
    is_stalled: Arc<AtomicBool>,
}

impl AuditLog {
    /// Opens the log. If its file system hangs, that goes on in the background.
    pub(crate) async fn open(
        path: &Path,
        includes_reads: bool,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Self> {
        let (lines, mut waiting) = mpsc::channel(WAITING_MAX);
        let log = Self {
            includes_reads,
            clock,
            lines,
            is_stalled: Arc::default(),
        };
        let (path, is_stalled) = (path.to_owned(), log.is_stalled.clone());
        let (failure, failed) = oneshot::channel();
        let write = move || {
            let mut file = LogFile::open(&path)
                .map_err(|error| failure.send(error))
                .ok();
            while let Some((line, written)) = waiting.blocking_recv() {
                let opened = file.take().map_or_else(|| LogFile::open(&path), Ok);
                match opened.and_then(|opened| file.insert(opened).write(line)) {
                    Ok(()) => written.send(()).unwrap_or_default(),
                    Err(error) => {
                        let file = path.display();
                        tracing::error!(%error, %file, "could not write to the audit log");
                    }
                }
                is_stalled.store(false, Relaxed);
            }
        };
        std::thread::Builder::new()
            .name("baton-audit".to_owned())
            .spawn(write)?;
        match timeout(OPEN_TIMEOUT, failed).await {
            Ok(Ok(error)) => Err(error),
            _ => Ok(log),
        }
    }

    /// Captures the fields of a request before it is handled; `None` if the request is not audited.
    pub(crate) fn before<B>(&self, request: &Request<B>) -> Option<Map<String, Value>> {
        let path = request.uri().path();
        let route = path.strip_prefix("/v1").unwrap_or(path);
        let is_agent = route == "/continue_inspection" || route.starts_with("/heartbeat/");
        let is_wanted = !request.method().is_safe()
            || self.includes_reads && !is_public(path) && !MONITORING.contains(&path);
        if is_agent || !is_wanted {
            return None;
        }
        let from = request.extensions().get::<Peer>().copied();
        let path = request
            .uri()
            .path_and_query()
            .map_or(path, |all| all.as_str());
        Some(Self::line(from, request.method(), path))
    }

    /// Begins the line of a request.
    pub(crate) fn line(from: Option<Peer>, method: &Method, path: &str) -> Map<String, Value> {
        let mut line =
            json!({"from": from.map(|peer| peer.0), "method": method.as_str(), "path": path});
        mask(&mut line, Audience::Reader);
        line.as_object().cloned().unwrap_or_default()
    }

    /// Completes `line` (from `before`) with the response, and writes it. A failed write, such as
    /// on a full disk, is logged as an error and does not fail the request.
    pub(crate) fn after(
        &self,
        mut line: Map<String, Value>,
        response: &Response,
    ) -> impl Future<Output = ()> + use<'_> {
        let mut set = |key: &str, value: Value| line.insert(key.to_owned(), value);
        set("at", json!(time(self.clock.wall())));
        set("status", response.status().as_u16().into());
        let id = response.headers().get(request_id::HEADER);
        set("request_id", json!(id.and_then(|id| id.to_str().ok())));
        if let Some(audited) = response.extensions().get::<AuditedCall>() {
            set("user", json!(audited.identity.user()));
            set("project", json!(audited.identity.project()));
            set("body", body(&audited.body));
        }
        let (sender, written) = oneshot::channel();
        let is_stalled = self.is_stalled.load(Relaxed);
        // A full queue drops the sender.
        drop(self.lines.try_send((line.clone(), sender)));
        async move {
            if !is_stalled {
                match timeout(WRITE_TIMEOUT, written).await {
                    Ok(Ok(())) => return,
                    Ok(Err(_)) => {}
                    Err(_) => self.is_stalled.store(true, Relaxed),
                }
            }
            let call = Value::Object(line);
            // As an error, it passes every log level, and is written before the response.
            tracing::error!(event = "audit_line_diverted", %call, "the audit log has not taken this call");
        }
    }
}

/// Returns the text of a body, truncated and with secrets masked.
fn body(bytes: &[u8]) -> Value {
    let mut value = match parse_json(bytes) {
        Ok(value) => value,
        Err(_) if bytes.is_empty() => return Value::Null,
        Err(_) => return "not JSON".into(),
    };
    mask(&mut value, Audience::Reader);
    // Somebody may paste a private key in place of the public one. User data has any form.
    for pointer in [
        &format!("/{KEYSTROKES}"),
        "/deploy/ssh_keys",
        "/deploy/user_data",
    ] {
        if let Some(keys) = value.pointer_mut(pointer) {
            *keys = MASK.into();
        }
    }
    // It grows with the selection, and would displace the selector.
    if let Some(fields) = value.as_object_mut() {
        fields.remove("digest");
    }
    let mut text = value.to_string();
    if let Some((at, _)) = text.char_indices().nth(BODY_CHARS_MAX) {
        text.truncate(at);
        text.push('…');
    }
    text.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::StatusCode;
    use axum::response::IntoResponse as _;
    use baton_model::env::Mono;
    use baton_model::ids::WallMs;
    use std::io::Write as _;

    struct FixedClock;

    impl Clock for FixedClock {
        fn now(&self) -> Mono {
            Mono(0)
        }
        fn wall(&self) -> WallMs {
            WallMs(1_800_000_000_000)
        }
    }

    async fn call(log: &AuditLog, path: &str, body: &str) {
        let request = Request::patch(path).body(()).expect("a request");
        let line = log.before(&request).expect("it changes something");
        let mut response = StatusCode::FORBIDDEN.into_response();
        response.extensions_mut().insert(AuditedCall {
            identity: Identity::Admin(Some("ann".into())),
            body: Bytes::copy_from_slice(body.as_bytes()),
        });
        log.after(line, &response).await;
    }

    #[tokio::test]
    async fn whatever_is_done_to_the_log_is_noticed() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("audit.log");
        let open = async || {
            AuditLog::open(&path, false, Arc::new(FixedClock))
                .await
                .expect("a log")
        };
        let secret = r#"[{"op":"add","path":"/driver_info/ipmi_password","value":"s3cret"}]"#;
        call(&open().await, "/v1/nodes/a", secret).await;
        let mut file = std::fs::File::options()
            .append(true)
            .open(&path)
            .expect("the log");
        file.write_all("{\"from\": \"half a line…".as_bytes())
            .expect("written");
        let log = open().await;
        call(&log, "/v1/nodes/b", "").await;
        call(
            &log,
            "/v1/nodes/c",
            r#"{"deploy": {"user_data": "password: s3cret"}}"#,
        )
        .await;
        let verified = check(std::slice::from_ref(&path)).expect("unbroken");
        assert_eq!(verified.entries, 3);
        assert!(
            verified
                .period
                .is_some_and(|(first, last)| first.contains('T') && first <= last)
        );
        let text = std::fs::read_to_string(&path).expect("text");
        assert!(
            !text.contains("s3cret") && text.contains("ipmi_password"),
            "{text}"
        );
        assert!(text.contains(r#""status":403"#) && text.contains(r#""user":"ann""#));
        let lines: Vec<&str> = text.lines().collect();
        for (wrong, word) in [
            (text.replace("/v1/nodes/b", "/v1/nodes/x"), "changed"),
            (format!("{}\n{}\n", lines[0], lines[2]), "removed"),
            (format!("{text}hello\n"), "not an audit log entry"),
        ] {
            std::fs::write(&path, wrong).expect("written");
            let message = check(std::slice::from_ref(&path)).expect_err("noticed");
            assert!(message.contains(word), "{message}");
        }
    }

    #[tokio::test]
    async fn a_log_that_was_moved_away_is_begun_anew_and_older_ones_stay() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("audit.log");
        let mut full = vec![b'x'; usize::try_from(file::FILE_BYTES_MAX).expect("it fits")];
        full.extend(b"\n{\"hash\": \"none\"}\n");
        std::fs::write(&path, full).expect("written");
        let log = AuditLog::open(&path, false, Arc::new(FixedClock))
            .await
            .expect("a log");
        let old = dir.path().join("audit.log.1");
        std::fs::write(&old, "kept").expect("written");
        std::fs::remove_file(&path).expect("removed");
        call(&log, "/v1/nodes/a", &"[".repeat(200)).await;
        call(
            &log,
            "/v1/nodes/a",
            &format!("{}{}", "[".repeat(127), "]".repeat(127)),
        )
        .await;
        assert_eq!(check(&[path]).map(|verified| verified.entries), Ok(2));
        assert_eq!(std::fs::read(&old).expect("kept"), b"kept");
    }

    #[tokio::test]
    async fn reads_are_in_it_if_wanted_and_calls_of_machines_never() {
        let dir = tempfile::tempdir().expect("a folder");
        for reads in [false, true] {
            let log = AuditLog::open(&dir.path().join("log"), reads, Arc::new(FixedClock)).await;
            let log = log.expect("a log");
            for (method, path, is_logged) in [
                ("GET", "/v1/nodes", reads),
                ("GET", "/admin/v1/members", reads),
                ("GET", "/v1/lookup?addresses=a", false),
                ("GET", "/metrics", false),
                ("GET", "/metrics/machines", false),
                ("POST", "/v1/heartbeat/x", false),
                ("PUT", "/v1/nodes/heartbeat/states/power", true),
            ] {
                let request = Request::builder().method(method).uri(path).body(());
                let line = log.before(&request.expect("a request"));
                assert_eq!(line.is_some(), is_logged, "{method} {path}");
            }
        }
    }
}
