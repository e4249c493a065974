//! A small TLS server that replays recorded responses of a deploy agent (ironic-python-agent), or
//! simulates faults.

use baton_model::ids::NodeId;
use baton_model::secret::Secret;
use baton_provision::agent::Agent;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P384_SHA384, date_time_ymd};
use rustls::ServerConfig;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use serde_json::Value;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

/// The token of every fake agent.
pub(crate) const TOKEN: &str = "Zm9yIHRlc3RzLCA0MyBjaGFyYWN0ZXJzIGxvbmcgLi4";

/// What the agent does with one request.
#[derive(Clone)]
pub(crate) enum Reply {
    /// Responds with this status and body.
    Responds(u16, String),
    /// Reads the request and closes the connection.
    Dies,
    /// Reads the request and never responds.
    Hangs,
}

/// `200` with JSON.
pub(crate) fn json_reply(value: Value) -> Reply {
    Reply::Responds(200, value.to_string())
}

/// A request that arrived.
#[derive(Clone, Debug)]
pub(crate) struct Seen {
    pub(crate) line: String,
    pub(crate) body: Value,
}

pub(crate) struct FakeAgent {
    pub(crate) address: SocketAddr,
    pub(crate) certificate: String,
    seen: Arc<Mutex<Vec<Seen>>>,
    _task: AbortOnDropHandle<()>,
}

/// Returns a certificate like that of a real agent, but valid only in 1990. baton has to accept it,
/// because the clock of a new machine can have any value.
fn certificate() -> (rcgen::Certificate, KeyPair) {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).expect("a key");
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("a name");
    params.not_before = date_time_ymd(1990, 1, 1);
    params.not_after = date_time_ymd(1990, 1, 31);
    let certificate = params.self_signed(&key).expect("a certificate");
    (certificate, key)
}

impl FakeAgent {
    /// Starts an agent that sends these replies, one per request, and hangs on later requests.
    pub(crate) async fn start(replies: impl IntoIterator<Item = Reply>) -> Self {
        let (certificate, key) = certificate();
        let secret = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
        let provider = baton_config::tls::provider();
        let config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("TLS 1.3")
            .with_no_client_auth()
            .with_single_cert(vec![certificate.der().clone()], secret)
            .expect("a fitting key");
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let replies: Arc<Mutex<VecDeque<Reply>>> =
            Arc::new(Mutex::new(replies.into_iter().collect()));
        let seen = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&seen);
        let task = tokio::spawn(async move {
            loop {
                let Ok((tcp, _)) = listener.accept().await else {
                    return;
                };
                let (acceptor, replies) = (acceptor.clone(), Arc::clone(&replies));
                let recorded = Arc::clone(&recorded);
                tokio::spawn(async move {
                    let Ok(tls) = acceptor.accept(tcp).await else {
                        return;
                    };
                    let serve = service_fn(move |request| {
                        respond(request, Arc::clone(&replies), Arc::clone(&recorded))
                    });
                    let server = hyper::server::conn::http1::Builder::new();
                    drop(server.serve_connection(TokioIo::new(tls), serve).await);
                });
            }
        });
        Self {
            address,
            certificate: certificate.pem(),
            seen,
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// Returns the URL, certificate and token of this agent, as baton would know them from a
    /// heartbeat.
    pub(crate) fn agent(&self) -> Agent {
        Agent {
            node: NodeId(Uuid::from_u128(7)),
            url: format!("https://{}", self.address).into(),
            certificate: Some(self.certificate.as_str().into()),
            token: Secret::new(TOKEN.into()),
        }
    }

    /// Returns the requests received so far.
    pub(crate) fn seen(&self) -> Vec<Seen> {
        self.seen.lock().expect("no panic inside").clone()
    }
}

async fn respond(
    request: Request<Incoming>,
    replies: Arc<Mutex<VecDeque<Reply>>>,
    recorded: Arc<Mutex<Vec<Seen>>>,
) -> Result<Response<Full<Bytes>>, &'static str> {
    let line = format!("{} {}", request.method(), request.uri());
    let body = request.into_body().collect().await.map_err(|_| "cut")?;
    let body = serde_json::from_slice(&body.to_bytes()).unwrap_or_default();
    recorded
        .lock()
        .expect("no panic inside")
        .push(Seen { line, body });
    let reply = replies.lock().expect("no panic inside").pop_front();
    match reply {
        Some(Reply::Responds(status, text)) => {
            let mut response = Response::new(Full::new(Bytes::from(text)));
            *response.status_mut() = status.try_into().expect("a status");
            Ok(response)
        }
        Some(Reply::Dies) => Err("dies"),
        Some(Reply::Hangs) | None => {
            tokio::time::sleep(Duration::from_secs(3600)).await;
            Err("late")
        }
    }
}
