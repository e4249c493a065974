//! The audit log: who requested which change, from where, and with what result. One line of JSON
//! for each call, including refused calls.
//!
//! Each line has the hash of the previous line, so a changed, added or removed line is detected
//! ([`check`]). Reads are logged only with `[log] audit_reads`. Calls of deploy agents and of
//! monitoring are never logged.

use crate::http::identity::{Identity, Peer, is_public};
use crate::http::out::time;
use crate::http::query::parse_json;
use crate::http::request_id;
use axum::response::Response;
use baton_model::env::Clock;
use baton_model::mask::{Audience, MASK, mask};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use hyper::{Method, Request};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// The file is rotated at this size. A line has about 400 bytes, so 64 MiB are 160,000 calls.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// Number of rotated files that are kept besides the current one. At 64 MiB each, they take half a
/// gigabyte.
const OLD_FILES_MAX: u32 = 8;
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
/// The `previous` hash of the very first line.
const FIRST: &str = "none";

/// The caller and body of a request. The API that handled the request puts this into the response's
/// extensions.
#[derive(Clone)]
pub(crate) struct AuditedCall {
    pub(crate) identity: Identity,
    pub(crate) body: Bytes,
}

/// The log of one conductor.
pub(crate) struct AuditLog {
    path: PathBuf,
    includes_reads: bool,
    clock: Arc<dyn Clock>,
    end: Mutex<LogTail>,
}

struct LogTail {
    file: File,
    bytes: u64,
    hash: String,
}

impl AuditLog {
    /// Opens the log for appending, and continues its hash chain.
    pub(crate) fn open(
        path: &Path,
        includes_reads: bool,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Self> {
        let file = append(path)?;
        let mut written = std::fs::read(path)?;
        // Drop the last line if a crash has left it incomplete.
        let whole = written.iter().rposition(|byte| *byte == b'\n');
        written.truncate(whole.map_or(0, |end| end + 1));
        let bytes = written.len() as u64;
        file.set_len(bytes)?;
        let hash = written.rsplit(|byte| *byte == b'\n').find_map(|line| {
            let line: Value = serde_json::from_slice(line).ok()?;
            line["hash"].as_str().map(str::to_owned)
        });
        let hash = hash.unwrap_or_else(|| FIRST.to_owned());
        let end = Mutex::new(LogTail { file, bytes, hash });
        Ok(Self {
            path: path.to_owned(),
            includes_reads,
            clock,
            end,
        })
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
    pub(crate) fn after(&self, mut line: Map<String, Value>, response: &Response) {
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
        let mut end = self.end.lock().unwrap_or_else(PoisonError::into_inner);
        if let Err(error) = self.write(&mut end, line) {
            let file = self.path.display();
            tracing::error!(%error, %file, "could not write to the audit log; a call is missing in it");
        }
    }

    fn write(&self, end: &mut LogTail, mut line: Map<String, Value>) -> io::Result<()> {
        if end.bytes >= FILE_BYTES_MAX {
            let old = |number: u32| {
                let mut name = self.path.clone().into_os_string();
                name.push(format!(".{number}"));
                PathBuf::from(name)
            };
            // The file may have been moved away already.
            if self.path.exists() {
                for number in (1..OLD_FILES_MAX).rev() {
                    if old(number).exists() {
                        std::fs::rename(old(number), old(number + 1))?;
                    }
                }
                std::fs::rename(&self.path, old(1))?;
            }
            (end.file, end.bytes) = (append(&self.path)?, 0);
        }
        line.insert("previous".to_owned(), end.hash.as_str().into());
        let hash = hash_of(&line);
        line.insert("hash".to_owned(), hash.as_str().into());
        let mut text = Value::Object(line).to_string();
        text.push('\n');
        if let Err(error) = end.file.write_all(text.as_bytes()) {
            // Removes the partial line, so that the next line starts cleanly.
            end.file.set_len(end.bytes)?;
            return Err(error);
        }
        end.bytes += text.len() as u64;
        end.hash = hash;
        Ok(())
    }
}

fn append(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.create(true).append(true).open(path)
}

/// Hashes a line. The JSON keys are sorted, so the same content always gives the same text.
fn hash_of(line: &Map<String, Value>) -> String {
    let text = Value::Object(line.clone()).to_string();
    HEXLOWER.encode(&Sha256::digest(text.as_bytes()))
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
    let mut text = value.to_string();
    if let Some((at, _)) = text.char_indices().nth(BODY_CHARS_MAX) {
        text.truncate(at);
        text.push('…');
    }
    text.into()
}

/// Verifies the files of an audit log, given oldest first. Returns the number of calls in them.
///
/// # Errors
/// The position where a line was changed, added or removed.
pub fn check(files: &[PathBuf]) -> Result<u64, String> {
    let (mut calls, mut last) = (0, None::<String>);
    for path in files {
        let failed = |error: io::Error| format!("{}: {error}", path.display());
        let lines = BufReader::new(File::open(path).map_err(failed)?).lines();
        for (number, text) in lines.enumerate() {
            let position = format!("{}:{}", path.display(), number + 1);
            let text = text.map_err(failed)?;
            let line = serde_json::from_str::<Map<String, Value>>(&text);
            let mut line = line.map_err(|_| format!("{position}: not an audit log entry"))?;
            let hash = line.remove("hash");
            if hash != Some(hash_of(&line).into()) {
                return Err(format!("{position}: this line was changed"));
            }
            if last.is_some_and(|last| line.get("previous") != Some(&last.into())) {
                return Err(format!(
                    "{position}: lines before this one were removed or added"
                ));
            }
            last = hash.as_ref().and_then(Value::as_str).map(str::to_owned);
            calls += 1;
        }
    }
    Ok(calls)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::StatusCode;
    use axum::response::IntoResponse as _;
    use baton_model::env::Mono;
    use baton_model::ids::WallMs;

    struct FixedClock;

    impl Clock for FixedClock {
        fn now(&self) -> Mono {
            Mono(0)
        }
        fn wall(&self) -> WallMs {
            WallMs(1_800_000_000_000)
        }
    }

    fn call(log: &AuditLog, path: &str, body: &str) {
        let request = Request::patch(path).body(()).expect("a request");
        let line = log.before(&request).expect("it changes something");
        let mut response = StatusCode::FORBIDDEN.into_response();
        response.extensions_mut().insert(AuditedCall {
            identity: Identity::Admin(Some("ann".into())),
            body: Bytes::copy_from_slice(body.as_bytes()),
        });
        log.after(line, &response);
    }

    #[test]
    fn whatever_is_done_to_the_log_is_noticed() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("audit.log");
        let open = || AuditLog::open(&path, false, Arc::new(FixedClock)).expect("a log");
        let secret = r#"[{"op":"add","path":"/driver_info/ipmi_password","value":"s3cret"}]"#;
        call(&open(), "/v1/nodes/a", secret);
        let mut file = append(&path).expect("the log");
        file.write_all("{\"from\": \"half a line…".as_bytes())
            .expect("written");
        let log = open();
        call(&log, "/v1/nodes/b", "");
        call(
            &log,
            "/v1/nodes/c",
            r#"{"deploy": {"user_data": "password: s3cret"}}"#,
        );
        assert_eq!(check(std::slice::from_ref(&path)), Ok(3));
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

    #[test]
    fn a_log_that_was_moved_away_is_begun_anew_and_older_ones_stay() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("audit.log");
        let log = AuditLog::open(&path, false, Arc::new(FixedClock)).expect("a log");
        let old = dir.path().join("audit.log.1");
        std::fs::write(&old, "kept").expect("written");
        std::fs::remove_file(&path).expect("removed");
        log.end.lock().expect("the end").bytes = FILE_BYTES_MAX;
        call(&log, "/v1/nodes/a", &"[".repeat(200));
        call(
            &log,
            "/v1/nodes/a",
            &format!("{}{}", "[".repeat(127), "]".repeat(127)),
        );
        assert_eq!(check(&[path]), Ok(2));
        assert_eq!(std::fs::read(&old).expect("kept"), b"kept");
    }

    #[test]
    fn reads_are_in_it_if_wanted_and_calls_of_machines_never() {
        let dir = tempfile::tempdir().expect("a folder");
        for reads in [false, true] {
            let log = AuditLog::open(&dir.path().join("log"), reads, Arc::new(FixedClock));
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
