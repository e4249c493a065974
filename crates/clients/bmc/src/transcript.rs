//! Records the requests to single BMCs and their responses, and removes baton's own secrets.
//!
//! Like a log, the recordings belong to the process. So they include consoles and second clients,
//! and cost all other calls one atomic load. Of an IPMI handshake, only its problems are recorded,
//! because RAKP messages allow guessing the password offline.

use crate::ipmi::wire::command::Command;
use baton_model::driver::BmcTarget;
use baton_model::driver::ipmi::{CipherSuite, IpmiTarget};
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::{BmcError, Discard};
use baton_model::port::machine::Recording;
use baton_model::text::decode_lossy;
use baton_model::transcript::{Exchange, Request, Response, each_text};
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Method, StatusCode, Uri};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::time::Instant;

/// A recording ends at this size. An hour of qualification reads a system of 40 KiB about 500
/// times.
const BYTES_MAX: usize = 32 << 20;
/// What an exchange counts besides its bodies.
const EXCHANGE_BYTES: usize = 512;
/// A shorter secret is not searched for inside other texts, where it would match by chance.
const SECRET_CHARS_MIN: usize = 5;
/// A word of a URL with this length counts as a key. Those of baton have at least 32 characters.
const KEY_CHARS_MIN: usize = 16;
const HEADERS: [&str; 4] = ["etag", "location", "retry-after", "allow"];
const REMOVED: &str = "removed";

static ANY: AtomicBool = AtomicBool::new(false);
static RUNNING: Mutex<Vec<Arc<Recorder>>> = Mutex::new(Vec::new());

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Recorder {
    target: BmcTarget,
    began: Instant,
    content: Mutex<Content>,
}

#[derive(Default)]
struct Content {
    exchanges: Vec<Exchange>,
    bytes: usize,
    /// A BMC can repeat them anywhere, for example in an error message.
    secrets: BTreeSet<String>,
}

struct Handle(Arc<Recorder>);

pub(crate) fn start(target: &BmcTarget) -> Box<dyn Recording> {
    let recorder = Arc::new(Recorder {
        target: target.clone(),
        began: Instant::now(),
        content: Mutex::default(),
    });
    let mut running = lock(&RUNNING);
    running.push(Arc::clone(&recorder));
    ANY.store(true, Relaxed);
    Box::new(Handle(recorder))
}

impl Drop for Handle {
    fn drop(&mut self) {
        let mut running = lock(&RUNNING);
        running.retain(|one| !Arc::ptr_eq(one, &self.0));
        ANY.store(!running.is_empty(), Relaxed);
    }
}

impl Recording for Handle {
    fn finish(self: Box<Self>) -> (Vec<Value>, bool) {
        let content = std::mem::take(&mut *lock(&self.0.content));
        let mut secrets = Vec::from_iter(content.secrets);
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        let clean = |exchange| {
            let mut exchange = json!(exchange);
            each_text("", &mut exchange, &mut |name, text| {
                // Every path has this word, which a password must not make unreadable.
                for secret in secrets.iter().filter(|one| !"/redfish/v1/".contains(*one)) {
                    if secret.len() >= SECRET_CHARS_MIN && name != "method" {
                        *text = text.replace(secret, REMOVED);
                    }
                }
            });
            exchange
        };
        let exchanges = content.exchanges.into_iter().map(clean).collect();
        (exchanges, content.bytes <= BYTES_MAX)
    }
}

fn find(is_wanted: impl Fn(&BmcTarget) -> bool) -> Option<Arc<Recorder>> {
    let running = ANY.load(Relaxed).then(|| lock(&RUNNING))?;
    running.iter().find(|one| is_wanted(&one.target)).cloned()
}

/// A recorded request that has no response yet.
pub(crate) struct Pending {
    recorder: Arc<Recorder>,
    index: usize,
}

impl Recorder {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn add(self: Arc<Self>, request: Request, bytes: usize) -> Option<Box<Pending>> {
        let mut content = lock(&self.content);
        content.bytes += EXCHANGE_BYTES + bytes;
        let index = (content.bytes <= BYTES_MAX).then_some(content.exchanges.len())?;
        content.exchanges.push(Exchange {
            at_ms: self.now_ms(),
            request,
            response: None,
            discarded: Default::default(),
            login_error: None,
        });
        drop(content);
        let recorder = self;
        Some(Box::new(Pending { recorder, index }))
    }

    /// Notes a token, or the value of `Authorization` without its scheme.
    fn note_credentials(&self, header: Option<&HeaderValue>) {
        let secret = header.and_then(|header| header.to_str().ok()?.rsplit(' ').next());
        lock(&self.content).secrets.extend(secret.map(Into::into));
    }
}

/// Only a JSON object is kept, because nothing tells what is private in other content.
fn document(body: &[u8]) -> Value {
    match serde_json::from_str(&decode_lossy(body)) {
        Ok(object @ Value::Object(_)) => object,
        _ if body.is_empty() => Value::Null,
        _ => format!("{} bytes that are no JSON object", body.len()).into(),
    }
}

/// Records a Redfish request, if its BMC is being recorded.
pub(crate) fn redfish(
    target: &RedfishTarget,
    (method, path): (&Method, &Uri),
    [credentials, if_match]: [Option<&HeaderValue>; 2],
    bytes: &[u8],
) -> Option<Box<Pending>> {
    let recorder = find(|one| {
        matches!(one, BmcTarget::Redfish(one)
            if one.origin == target.origin && one.root == target.root && one.system_id == target.system_id)
    })?;
    let (mut body, mut secrets) = (document(bytes), vec![target.password.expose().to_string()]);
    if let Some(headers) = body.get_mut("HttpHeaders") {
        *headers = REMOVED.into();
    }
    each_text("", &mut body, &mut |name, text| {
        if name.to_lowercase().contains("password") {
            secrets.push(std::mem::replace(text, REMOVED.into()));
        } else if text.contains("://") {
            let words = text.split(['/', '?', '&', '=', '.']);
            let keys = words.filter(|word| word.len() >= KEY_CHARS_MIN);
            secrets.extend(keys.map(Into::into));
        }
    });
    let request = Request::Redfish {
        method: method.to_string(),
        path: path.to_string(),
        if_match: if_match.and_then(|one| Some(one.to_str().ok()?.to_owned())),
        body,
    };
    let pending = recorder.add(request, bytes.len())?;
    pending.recorder.note_credentials(credentials);
    lock(&pending.recorder.content).secrets.extend(secrets);
    Some(pending)
}

/// Records an IPMI command, if its BMC is being recorded.
pub(crate) fn ipmi(target: &IpmiTarget, command: &Command) -> Option<Box<Pending>> {
    let recorder = find(|one| {
        matches!(one, BmcTarget::Ipmi(one)
            if one.address == target.address && one.port == target.port && one.bridge == target.bridge)
    })?;
    let request = Request::Ipmi {
        netfn: command.netfn().0,
        command: command.number(),
        data: command.data().as_bytes().to_vec(),
    };
    recorder.add(request, 0)
}

impl Pending {
    fn update(&self, change: impl FnOnce(&mut Exchange)) {
        if let Some(exchange) = lock(&self.recorder.content).exchanges.get_mut(self.index) {
            change(exchange);
        }
    }

    fn respond(&self, mut response: Response, bytes: usize) {
        lock(&self.recorder.content).bytes += bytes;
        self.update(|exchange| {
            response.after_ms = self.recorder.now_ms().saturating_sub(exchange.at_ms);
            exchange.response = Some(response);
        });
    }

    pub(crate) fn discard(&self, reason: Discard) {
        self.update(|exchange| {
            let count = exchange.discarded.entry(reason).or_default();
            *count = count.saturating_add(1);
        });
    }

    /// Records the failure of an IPMI login at `message`, without the address and the user.
    pub(crate) fn fail_login(&self, message: &str, suite: CipherSuite, error: &BmcError) {
        let reason = match error {
            BmcError::Refused { reason, .. }
            | BmcError::Busy { reason, .. }
            | BmcError::Garbled { reason, .. }
            | BmcError::Declined { reason, .. }
            | BmcError::Misconfigured { reason, .. } => reason,
            _ => "no valid response",
        };
        let text = format!("{message} with cipher suite {suite:?}: {reason}");
        self.update(|exchange| exchange.login_error = Some(text));
    }

    pub(crate) fn redfish(&self, status: StatusCode, headers: &HeaderMap, body: &[u8]) {
        self.recorder.note_credentials(headers.get("x-auth-token"));
        let header = |name: &str| Some((name.into(), headers.get(name)?.to_str().ok()?.into()));
        let response = Response {
            status: status.as_u16(),
            headers: HEADERS.into_iter().filter_map(header).collect(),
            body: document(body),
            after_ms: 0,
        };
        self.respond(response, body.len());
    }

    pub(crate) fn ipmi(&self, command: &Command, code: u8, data: &[u8]) {
        let mut data = data.to_vec();
        // A GUID often contains a MAC address. One whose bytes are all equal is not set.
        if matches!(command, Command::GetSystemGuid) && data.iter().min() != data.iter().max() {
            data = (1..=u8::MAX).take(data.len()).collect();
        }
        let response = Response {
            status: code.into(),
            body: json!(data),
            ..Response::default()
        };
        self.respond(response, data.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::driver::redfish::parse;
    use baton_model::ids::NodeId;

    #[test]
    fn secrets_that_a_bmc_repeats_are_removed_and_the_size_is_limited() {
        let info = json!({"redfish_address": "192.0.2.77", "redfish_username": "u", "redfish_password": "planted-a"});
        let target = parse(NodeId(uuid::Uuid::nil()), info.as_object().unwrap());
        let target = Arc::new(target.unwrap());
        let recording = start(&BmcTarget::Redfish(Arc::clone(&target)));
        let (path, token) = (Uri::from_static("/"), HeaderValue::from_static("planted-b"));
        let body =
            br#"{"NewPassword": "planted-c", "Image": "http://h/planted-key-of-a-medium.iso"}"#;
        let send = || redfish(&target, (&Method::POST, &path), [Some(&token), None], body);
        let echo = br#"{"Note": "planted-a planted-b planted-c planted-key-of-a-medium stays"}"#;
        for response in [&echo[..], b"<p>planted-d"] {
            send()
                .unwrap()
                .redfish(StatusCode::OK, &HeaderMap::new(), response);
        }
        send().unwrap().respond(Response::default(), BYTES_MAX);
        assert!(send().is_none());
        let (exchanges, is_whole) = recording.finish();
        let text = json!(exchanges).to_string();
        assert!(
            !text.contains("planted") && text.contains("stays") && !is_whole,
            "{text}"
        );
    }
}
