//! `baton-load redfish CA PORT COUNT INTERVAL_MS SPREAD_MS`: the least that a client on baton's TLS
//! library must do to read the power states of the simulator's first COUNT Redfish machines.
//!
//! It keeps connections and resumes TLS sessions, but parses neither HTTP nor JSON and has no time
//! limits. The reads of each interval are spread evenly over its first SPREAD_MS.

use anyhow::{Context as _, bail, ensure};
use rustls::client::Resumption;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 2, 0, 1);
const LOGIN: &str = r#"{"UserName":"admin","Password":"password"}"#;
/// Enough for the simulator's largest ComputerSystem.
const RESPONSE_BYTES: usize = 10 << 10;

struct Bmc {
    address: (Ipv4Addr, u16),
    tls: TlsConnector,
    stream: Option<Box<TlsStream<TcpStream>>>,
}

fn header<'a>(response: &'a str, name: &str) -> anyhow::Result<&'a str> {
    let value = response.lines().find_map(|line| line.strip_prefix(name));
    value.with_context(|| format!("no {name}{response}"))
}

impl Bmc {
    async fn connect(&self) -> anyhow::Result<Box<TlsStream<TcpStream>>> {
        let tcp = TcpStream::connect(self.address).await?;
        tcp.set_nodelay(true)?;
        Ok(self.tls.connect(self.address.0.into(), tcp).await?.into())
    }

    /// Returns the head and the body of the response.
    async fn exchange(&mut self, request: &str) -> anyhow::Result<String> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => Box::pin(self.connect()).await?,
        };
        stream.write_all(request.as_bytes()).await?;
        let mut response = Vec::with_capacity(RESPONSE_BYTES);
        while stream.read_buf(&mut response).await? > 0 {
            if let Some((head, body)) = str::from_utf8(&response)?.split_once("\r\n\r\n")
                && header(head, "content-length: ")?.parse() == Ok(body.len())
            {
                self.stream = Some(stream);
                return Ok(String::from_utf8(response)?);
            }
        }
        bail!("{} has closed the connection", self.address.0)
    }

    /// Logs in, and returns the request for the power state.
    async fn log_in(&mut self) -> anyhow::Result<String> {
        let head = format!("HTTP/1.1\r\nhost: {}\r\n", self.address.0);
        let login = format!(
            "POST /redfish/v1/SessionService/Sessions {head}content-length: {}\r\n\r\n{LOGIN}",
            LOGIN.len()
        );
        let response = self.exchange(&login).await?;
        let token = header(&response, "x-auth-token: ")?;
        Ok(format!(
            "GET /redfish/v1/Systems/1 {head}x-auth-token: {token}\r\n\r\n"
        ))
    }

    async fn poll(mut self, mut due: Instant, interval: Duration) -> anyhow::Result<()> {
        tokio::time::sleep_until(due).await;
        let request = self.log_in().await?;
        loop {
            let response = match self.exchange(&request).await {
                Ok(response) => response,
                // The BMC has closed the connection at that moment.
                Err(_) => self.exchange(&request).await?,
            };
            ensure!(response.contains(r#""PowerState":"O"#), "{response}");
            drop(response);
            due += interval;
            if let Some(stream) = &mut self.stream
                && timeout_at(due, stream.read(&mut [0])).await.is_ok()
            {
                self.stream = None;
                tokio::time::sleep_until(due).await;
            }
        }
    }
}

/// Runs until a read fails.
pub(crate) async fn run(arguments: &[String]) -> anyhow::Result<()> {
    let [ca, port, count, interval, spread] = arguments else {
        bail!("usage: baton-load redfish CA PORT COUNT INTERVAL_MS SPREAD_MS");
    };
    let (port, count): (u16, u32) = (port.parse()?, count.parse()?);
    let interval = Duration::from_millis(interval.parse()?);
    let spread = Duration::from_millis(spread.parse()?);
    ensure!(count <= 1 << 20, "a simulator has no {count} machines");
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca).with_context(|| ca.clone())?)?;
    #[expect(deprecated, reason = "ring is the only provider of this build")]
    let provider = rustls::crypto::ring::default_provider();
    let config = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .expect("ring has the default versions")
        .with_root_certificates(roots);
    let mut config = config.with_no_client_auth();
    // rustls counts eight tickets for each server, and evicts one before the cache is full.
    config.resumption = Resumption::in_memory_sessions(8 * (count as usize + 2));
    let tls = TlsConnector::from(Arc::new(config));
    writeln!(std::io::stdout(), "ready")?;
    let (begin, mut tasks) = (Instant::now(), JoinSet::new());
    for number in 0..count {
        let bmc = Bmc {
            address: (Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + number), port),
            tls: tls.clone(),
            stream: None,
        };
        tasks.spawn(bmc.poll(begin + spread * number / count, interval));
    }
    tasks.join_next().await.context("COUNT is 0")??
}
