//! The load generator of `scripts/bench api`. Each run sends many requests of one kind to the
//! public API, over several concurrent connections.
//!
//! Usage: `baton-load KIND COUNT CONNECTIONS PORT[,PORT…] NODES [FIRST]`, where KIND is `show`,
//! `list`, `detail`, `patch`, `create`, `manage`, `enroll`, `walk`, or a path to GET. The existing
//! nodes must be named `sim-00000` and up, which is how `baton dev` enrolls them. FIRST is the
//! number in the name of the first new node, and the first value that `patch` writes.
//!
//! Prints one line of JSON: seconds, requests, and p50, p99 and maximum latency in milliseconds.
//!
//! The modules are further tools of the benchmarks, with arguments of their own.

mod delay;
mod redfish;

use anyhow::{Context as _, bail};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::Instant;

/// Number of nodes in one page of a list. It is also Ironic's default `max_limit`.
const PAGE: usize = 1000;

/// How long verification may go on after the last request of `enroll`. Ironic needs seconds.
const VERIFY_LIMIT: Duration = Duration::from_secs(120);

/// Short against a run of `enroll`, and long against the search that each poll causes.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(PartialEq, Eq)]
enum Kind {
    /// One node by name.
    Show,
    /// The same path each time.
    Get(String),
    /// One field of one node.
    Patch,
    /// A new fake node.
    Create,
    /// `manage` right after `Create`. The latency is that of `manage` alone.
    Manage,
    /// `Create` and `manage`. The run ends when all the nodes are `manageable`.
    Enroll,
    /// The list of all nodes, page after page.
    Walk,
}

struct Load {
    kind: Kind,
    count: usize,
    nodes: usize,
    first: usize,
    next: AtomicUsize,
}

struct Connection {
    sender: SendRequest<Full<Bytes>>,
}

impl Connection {
    async fn open(port: u16) -> anyhow::Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Self { sender })
    }

    async fn request(&mut self, method: Method, path: &str, body: String) -> anyhow::Result<Bytes> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", "localhost")
            .header("content-type", "application/json")
            // For the Keystone of `scripts/benchmarks/tokens.py`. Without one, it has no effect.
            .header("x-auth-token", "project-0")
            .header("x-openstack-ironic-api-version", "1.99")
            .body(Full::new(Bytes::from(body)))?;
        self.sender.ready().await?;
        let response = self.sender.send_request(request).await?;
        let status = response.status();
        let body = response.into_body().collect().await?.to_bytes();
        if !status.is_success() {
            bail!("{path}: {status}: {}", String::from_utf8_lossy(&body));
        }
        Ok(body)
    }

    async fn get(&mut self, path: &str) -> anyhow::Result<Bytes> {
        self.request(Method::GET, path, String::new()).await
    }

    async fn list(&mut self, query: &str) -> anyhow::Result<Vec<Value>> {
        let body = self.get(&format!("/v1/nodes?{query}")).await?;
        let mut page: Value = serde_json::from_slice(&body)?;
        serde_json::from_value(page["nodes"].take()).context("a list has nodes")
    }
}

impl Load {
    /// A prime multiplier that spreads consecutive request numbers over the fleet.
    const STRIDE: usize = 7919;

    /// Sends the requests with this number, and returns their latency.
    async fn one(&self, connection: &mut Connection, number: usize) -> anyhow::Result<Duration> {
        let node = number.wrapping_mul(Self::STRIDE) % self.nodes.max(1);
        let node = format!("/v1/nodes/sim-{node:05}");
        let number = self.first + number;
        let mut begin = Instant::now();
        match &self.kind {
            Kind::Show => drop(connection.get(&node).await?),
            Kind::Get(path) => drop(connection.get(path).await?),
            Kind::Patch => {
                let body = format!(r#"[{{"op":"add","path":"/extra/load","value":{number}}}]"#);
                connection.request(Method::PATCH, &node, body).await?;
            }
            Kind::Create | Kind::Manage | Kind::Enroll => {
                let class = self.resource_class();
                let body = format!(
                    r#"{{"driver":"fake-hardware","name":"load-{number}","resource_class":"{class}"}}"#
                );
                connection.request(Method::POST, "/v1/nodes", body).await?;
                if self.kind == Kind::Manage {
                    begin = Instant::now();
                }
                if self.kind != Kind::Create {
                    let path = format!("/v1/nodes/load-{number}/states/provision");
                    let body = r#"{"target":"manage"}"#.to_owned();
                    connection.request(Method::PUT, &path, body).await?;
                }
            }
            Kind::Walk => self.walk(connection).await?,
        }
        Ok(begin.elapsed())
    }

    /// Tells the new nodes of this run from those of other runs.
    fn resource_class(&self) -> String {
        format!("load-{}", self.first)
    }

    async fn wait_until_manageable(&self, port: u16) -> anyhow::Result<()> {
        let mut connection = Connection::open(port).await?;
        let (class, deadline) = (self.resource_class(), Instant::now() + VERIFY_LIMIT);
        // A node whose verification fails returns to `enroll`.
        for state in ["verifying", "enroll"] {
            let query = format!("resource_class={class}&provision_state={state}&limit=1");
            while let Some(node) = connection.list(&query).await?.first() {
                if Instant::now() > deadline {
                    bail!("{} stays in `{state}`", node["name"]);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    async fn walk(&self, connection: &mut Connection) -> anyhow::Result<()> {
        let (mut seen, mut marker) = (0, String::new());
        loop {
            let nodes = connection.list(&format!("limit={PAGE}{marker}")).await?;
            seen += nodes.len();
            let Some(last) = nodes.last().filter(|_| nodes.len() == PAGE) else {
                break;
            };
            let uuid = last["uuid"].as_str().context("a node has a uuid")?;
            marker = format!("&marker={uuid}");
        }
        if seen < self.nodes {
            bail!("a walk saw {seen} nodes of {}", self.nodes);
        }
        Ok(())
    }

    async fn worker(self: Arc<Self>, port: u16) -> anyhow::Result<Vec<Duration>> {
        let mut connection = Connection::open(port).await?;
        let mut took = Vec::new();
        loop {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            if number >= self.count {
                return Ok(took);
            }
            took.push(self.one(&mut connection, number).await?);
        }
    }
}

fn kind(word: &str) -> anyhow::Result<Kind> {
    Ok(match word {
        "show" => Kind::Show,
        "list" => Kind::Get(format!("/v1/nodes?limit={PAGE}")),
        "detail" => Kind::Get(format!("/v1/nodes/detail?limit={PAGE}")),
        "patch" => Kind::Patch,
        "create" => Kind::Create,
        "manage" => Kind::Manage,
        "enroll" => Kind::Enroll,
        "walk" => Kind::Walk,
        path if path.starts_with('/') => Kind::Get(path.to_owned()),
        other => bail!("there is no kind of request `{other}`"),
    })
}

fn at(sorted: &[Duration], percent: usize) -> f64 {
    let index = (sorted.len() * percent / 100).min(sorted.len().saturating_sub(1));
    sorted
        .get(index)
        .map_or(f64::NAN, |took| took.as_secs_f64() * 1000.0)
}

fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    match &arguments[..] {
        [tool, rest @ ..] if tool == "delay" => return delay::run(rest),
        [tool, rest @ ..] if tool == "redfish" => return runtime.block_on(redfish::run(rest)),
        _ => {}
    }
    let [what, count, connections, ports, nodes, rest @ ..] = &arguments[..] else {
        bail!("usage: baton-load KIND COUNT CONNECTIONS PORT[,PORT...] NODES [FIRST]");
    };
    let load = Arc::new(Load {
        kind: kind(what)?,
        count: count.parse()?,
        nodes: nodes.parse()?,
        first: rest.first().map_or(Ok(0), |first| first.parse())?,
        next: AtomicUsize::new(0),
    });
    let ports: Vec<u16> = ports.split(',').map(str::parse).collect::<Result<_, _>>()?;
    let connections: usize = connections.parse()?;
    runtime.block_on(async {
        let begin = Instant::now();
        let workers: Vec<_> = (0..connections)
            .map(|number| {
                let port = ports.get(number % ports.len()).copied().unwrap_or_default();
                tokio::spawn(load.clone().worker(port))
            })
            .collect();
        let mut took = Vec::with_capacity(load.count);
        for worker in workers {
            took.extend(worker.await??);
        }
        if load.kind == Kind::Enroll {
            let port = ports.first().copied().unwrap_or_default();
            load.wait_until_manageable(port).await?;
        }
        let seconds = begin.elapsed().as_secs_f64();
        took.sort_unstable();
        let line = json!({
            "seconds": seconds, "requests": took.len(),
            "p50_ms": at(&took, 50), "p99_ms": at(&took, 99), "max_ms": at(&took, 100),
        });
        writeln!(std::io::stdout(), "{line}")?;
        Ok(())
    })
}
