//! The commands that send requests to the admin endpoint of a running conductor. The `baton`
//! program combines them with the commands that run a conductor.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "is no part of a conductor")
)]

mod api;
mod args;
mod baseline;
mod batch;
mod claim;
mod client;
mod cloud;
mod command;
mod console;
mod corrections;
mod deploy;
mod doctor;
mod dry_run;
mod endpoints;
mod enroll;
mod export;
pub mod fence;
mod import;
mod inventory_export;
mod lifecycle;
mod login;
mod nodes;
mod observe;
mod own_certificate;
mod password;
mod power;
mod progress;
mod qualify;
mod racks;
mod render;
mod rollout;
mod screen;
mod sensors;
mod status;
mod support;
mod users;

pub use baseline::BaselineArgs;
pub use claim::NoFreeMachine;
pub use client::ClientError;
pub use command::{FleetCommand, MembersCommand};
pub use console::ConsoleArgs;
pub use deploy::DeployArgs;
pub use doctor::{CheckStart, await_reload};
pub use dry_run::DryRunArgs;
pub use enroll::EnrollArgs;
pub use export::NodesArgs;
pub use import::{IronicArgs, Keystone};
pub use lifecycle::{LifecycleCommand, Selection};
pub use observe::{Observation, ObserveArgs, ShownState};
pub use password::{PasswordCommand, RunArgs};
pub use power::{PowerAction, PowerArgs};
pub use qualify::QualifyArgs;

use args::FormatArgs;
use baton_admin_types as wire;
use baton_config::Config;
use baton_config::tls::authorities;
use baton_http::{HttpResponse, NoResponse, error_text};
use baton_model::secret::Secret;
use client::Client;
use hyper::Method;
use rustix::fs::{Mode, OFlags};
use rustls::RootCertStore;
use rustls::pki_types::ServerName;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::fs::File;
use std::io::Read as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;
use tokio::try_join;

const UNREADABLE: &str = "could not read the response of the conductor";

/// How long to wait for a conductor that leaves the cluster to hand over its nodes and exit: the
/// default of `graceful_shutdown_timeout`, and as much again for the checks and the removal.
const LEAVE_LIMIT: Duration = Duration::from_secs(120);

/// Advice that is appended to the error for a 401 response.
const NEEDS_LOGIN: &str = " Run `baton` on the host of this conductor, with its configuration and as the same user, or set `[admin] token`, or use `baton login`.";

/// How long `poll_until` tolerates failed requests. The polled conductor might be restarting, which
/// takes less than this time and does not stop the operation on the node.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// Timeout of a request whose response waits for a BMC. A conductor gives a BMC up to 120 s, and
/// needs up to 15 s to reach the node's conductor. The client must wait longer to get the cause.
const BMC_LIMIT: Duration = Duration::from_secs(150);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A client of the admin API of a site or, for an import, of Ironic's API.
struct AdminClient {
    client: Client,
    /// The error message for a server that does not respond.
    unreachable_message: String,
    /// Advice that is appended to the error for a 401 response.
    login_advice: &'static str,
    /// How long a request is retried while its node is locked.
    lock_wait: Duration,
    /// `[admin] require_yes`
    requires_yes: bool,
    /// The file of `baton login`. With it, this host lacks the files and networks of a conductor.
    login: Option<PathBuf>,
}

/// Reads the token that a conductor has generated. Root may be reading, and baton's user owns the
/// directory, so the file must not lead to another one.
fn read_token(path: &Path) -> Option<Secret<String>> {
    /// Far more than a generated token has.
    const BYTES_MAX: u64 = 1024;
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty()).ok()?);
    let token = std::io::read_to_string(file.take(BYTES_MAX)).ok()?;
    let is_token = token.bytes().all(|byte| byte.is_ascii_graphic());
    is_token.then(|| Secret::new(token))
}

impl AdminClient {
    /// Creates a client for the admin endpoints in `other` or, if `other` is `None`, for the
    /// conductor of this configuration.
    fn new(config: &Config, other: Option<&str>) -> Result<Self, ClientError> {
        let admin = &config.admin;
        let listener = reachable(admin.listen);
        // The name could also lead to another user's listener on the other loopback address.
        let by_name = format!("localhost:{}", listener.port());
        let other = other.filter(|other| *other != by_name || !listener.ip().is_loopback());
        let address = other.map_or_else(|| listener.to_string(), str::to_owned);
        let own = admin.cert_file.as_deref();
        let signers: Vec<&Path> = match admin.ca_file.as_deref() {
            Some(file) => vec![file],
            // Without `[admin] ca_file`, the admin endpoint's certificate is assumed to be
            // self-signed or signed by the CA of the cluster.
            None => own
                .into_iter()
                .chain(config.cluster.ca_file.as_deref().filter(|_| own.is_some()))
                .collect(),
        };
        // The configuration can be a copy from another host.
        let is_here = other.is_none() && endpoints::is_on_this_host(listener);
        let scheme = if is_here { "http://" } else { "" };
        let urls = endpoints::admin_urls(&format!("{scheme}{address}"), !signers.is_empty());
        let urls = urls.ok_or_else(|| {
            ClientError::new("write --admin as HOST:PORT, with commas between several conductors")
        })?;
        let own_urls = ["http", "https"].map(|scheme| format!("{scheme}://{listener}"));
        let token = if urls.iter().all(|url| own_urls.contains(url)) {
            (admin.configured_token()).or_else(|| read_token(&config.admin_token_file()))
        } else {
            // The token that the local conductor has generated must never be sent to another one.
            admin.token.clone()
        };
        let assumes_tls = |url: &String| url.starts_with("https:") && !address.contains(url);
        let advice = if signers.is_empty() && urls.iter().any(assumes_tls) {
            "if it has no TLS, write --admin http://HOST:PORT, which sends your login in clear text"
        } else {
            "use --admin HOST:PORT for another one"
        };
        let mut client = match signers.as_slice() {
            [_, ..] => {
                // The local admin endpoint is contacted by IP address, but its certificate is
                // issued for the host name. So verify the certificate against the host name.
                let name = other.is_none().then(|| {
                    let host = config.host();
                    let what =
                        format!("`[DEFAULT] host` = {host} cannot be the name in a certificate");
                    ServerName::try_from(host).map_err(ClientError::because(what))
                });
                let mut roots = RootCertStore::empty();
                for file in signers {
                    roots.roots.extend(trusted_in(file)?.roots);
                }
                let name = name.transpose()?;
                let local = own.zip(name.clone());
                match local.and_then(|(file, name)| own_certificate::trusting(file, &roots, name)) {
                    Some(tls) => Client::with_tls(urls, tls, name),
                    None => Client::trusting(urls, roots, name),
                }
            }
            [] => Client::new(urls),
        };
        if let Some(token) = token {
            client.authenticate(token.expose());
        }
        let uid = || rustix::process::getuid().as_raw().to_string();
        client.unix_user = Some(baton_config::user::name().unwrap_or_else(uid));
        let unreachable_message =
            format!("no conductor responds at the admin endpoint {address}; {advice}");
        Ok(Self {
            client,
            unreachable_message,
            login_advice: NEEDS_LOGIN,
            lock_wait: Duration::ZERO,
            requires_yes: admin.require_yes,
            login: None,
        })
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<(u16, Value), ClientError> {
        let response = self.client.send(method, path, body).await;
        response.map_err(|error| self.unreachable(error))
    }

    fn unreachable(&self, error: ClientError) -> ClientError {
        // After a timeout the server may well be running, and wait for something else.
        let source = std::error::Error::source(&error);
        match source.and_then(|source| source.downcast_ref()) {
            Some(NoResponse::Timeout(_)) => error,
            _ => ClientError::because(&self.unreachable_message)(error),
        }
    }

    /// Sends a request whose response waits for a BMC.
    async fn ask_bmc(&self, method: Method, path: &str, body: Value) -> Result<Value, ClientError> {
        let response = self.client.send_within(BMC_LIMIT, method, path, &body);
        let (status, body) = response.await?;
        self.checked(status, body)
    }

    /// Returns the body of a successful response, or the text of an error response as the error.
    fn checked(&self, status: u16, body: Value) -> Result<Value, ClientError> {
        if (200..300).contains(&status) {
            return Ok(body);
        }
        let unknown = || format!("{} responded with {status}: {body}", self.client.base());
        let error = error_text(&body).unwrap_or_else(unknown);
        Err(ClientError::new(match status {
            401 => format!("{}.{}", error.trim_end_matches('.'), self.login_advice),
            _ => error,
        }))
    }

    async fn request(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, ClientError> {
        let deadline = Instant::now() + self.lock_wait;
        loop {
            let (status, response) = self.send(method.clone(), path, body.clone()).await?;
            // Retry only if the node is locked. Other conflicts, such as a duplicate name, are
            // permanent. Ironic's API tells them apart only by this text.
            let is_locked = status == 409 && response.to_string().contains("is locked by");
            if !is_locked || Instant::now() >= deadline {
                return self.checked(status, response);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn put(&self, path: &str, body: Value) -> Result<Value, ClientError> {
        self.request(Method::PUT, path, Some(body)).await
    }

    async fn post(&self, path: &str, body: Value) -> Result<Value, ClientError> {
        self.request(Method::POST, path, Some(body)).await
    }

    async fn get(&self, path: &str) -> Result<Value, ClientError> {
        self.request(Method::GET, path, None).await
    }

    /// Sends a `GET` to the admin API.
    async fn fetch<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        // The response can be large, so it is not parsed twice.
        let read = |response: HttpResponse| match response.status {
            200 => Ok(Ok(serde_json::from_slice(&response.body))),
            status => Ok(Err((status, response.json()?))),
        };
        let response = self.client.send_and_read(Method::GET, path, None, read);
        match response.await.map_err(|error| self.unreachable(error))? {
            Ok(parsed) => parsed.map_err(ClientError::because(UNREADABLE)),
            Err((status, body)) => parse(&self.checked(status, body)?),
        }
    }

    /// Sends a `POST` to the admin API.
    async fn call<T: DeserializeOwned>(
        &self,
        path: &str,
        request: &impl Serialize,
    ) -> Result<T, ClientError> {
        parse(&self.post(path, json!(request)).await?)
    }

    /// Sends a `GET` whose query has a selector, or a `POST` to `long_path` if that is too long.
    async fn get_selection(
        &self,
        path: &str,
        long_path: &str,
        query: &impl Serialize,
    ) -> Result<Value, ClientError> {
        /// hyper refuses longer URLs.
        const URL_BYTES_MAX: usize = 65_000;
        match with_query(path, query) {
            url if url.len() <= URL_BYTES_MAX => self.get(&url).await,
            _ => self.post(long_path, json!(query)).await,
        }
    }

    /// Returns the preview of the bulk action at `path`.
    async fn bulk_preview(
        &self,
        path: &str,
        query: &impl Serialize,
    ) -> Result<wire::BulkPreview, ClientError> {
        parse(
            &self
                .get_selection(path, &format!("{path}/preview"), query)
                .await?,
        )
    }

    /// Formats a report with `render`, or as JSON, which keeps the fields of later versions.
    async fn report<T: DeserializeOwned>(
        &self,
        path: &str,
        json: bool,
        render: impl FnOnce(&T) -> String,
    ) -> Result<String, ClientError> {
        let report = self.get(path).await?;
        if json {
            return Ok(format!("{report:#}"));
        }
        Ok(render(&parse(&report)?))
    }

    /// Formats the status of the cluster and its members.
    async fn status(&self, json: bool) -> Result<String, ClientError> {
        let mut cluster = self.get("/admin/v1/cluster").await?;
        let members = self.get("/admin/v1/members").await?;
        if !json {
            return Ok(status::table(&parse(&cluster)?, &parse(&members)?));
        }
        for name in ["members", "nodes_without_conductor", "feature_level"] {
            cluster[name] = members[name].clone();
        }
        Ok(format!("{cluster:#}"))
    }

    /// Polls `path` until `is_done` accepts the response, for at most `limit`.
    async fn poll_until<T: DeserializeOwned>(
        &self,
        path: &str,
        limit: Duration,
        is_done: impl Fn(&T) -> bool,
    ) -> Result<T, ClientError> {
        let deadline = Instant::now() + limit;
        let mut last_success = Instant::now();
        while Instant::now() < deadline {
            // The first poll needs no delay. The node's record shows a requested action as soon as
            // the API has accepted the request, so a poll cannot see the state from before the
            // request.
            match self.fetch(path).await {
                Ok(shown) if is_done(&shown) => return Ok(shown),
                Ok(_) => last_success = Instant::now(),
                Err(error) if last_success.elapsed() > OUTAGE_MAX => return Err(error),
                Err(_) => {}
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let minutes = limit.as_secs() / 60;
        let text = format!("timed out after {minutes} minutes");
        Err(ClientError::new(text))
    }

    /// Formats the fleet summary and the problems that need attention, as text or JSON. The
    /// requests run concurrently, because each takes a noticeable time with 100,000 nodes.
    /// Also returns whether all is well.
    async fn fleet(&self, json: bool) -> Result<(String, bool), ClientError> {
        let (summary, members, attention) = try_join!(
            self.get("/admin/v1/summary"),
            self.get("/admin/v1/members"),
            self.get("/admin/v1/attention")
        )?;
        let is_well = attention.as_array().is_some_and(Vec::is_empty);
        if !json {
            let (summary, problems): (_, Vec<_>) = (parse(&summary)?, parse(&attention)?);
            return Ok((
                render::fleet(&summary, &parse(&members)?, &problems),
                is_well,
            ));
        }
        let members = &members["members"];
        let fleet = json!({"summary": summary, "members": members, "attention": attention});
        Ok((format!("{fleet:#}"), is_well))
    }

    /// Formats the fleet status and the running operations, for `baton top`.
    async fn overview(&self) -> Result<String, ClientError> {
        let (fleet, locks) = (self.fleet(false).await?.0, self.locks(false).await?);
        let mode = match self.client.observer_noted.is_completed() {
            true => format!("{}\n", client::OBSERVING),
            false => String::new(),
        };
        Ok(format!("{mode}{fleet}\n\nrunning operations\n{locks}"))
    }

    /// Formats the state, running operation and recent events of a node, as text or JSON.
    async fn node(&self, node: &str, json: bool) -> Result<String, ClientError> {
        let found = self.get(&format!("/admin/v1/nodes/{node}")).await?;
        if json {
            return Ok(format!("{found:#}"));
        }
        let node: wire::Node = parse(&found)?;
        let path = format!("/admin/v1/fleet/details?nodes={}", node.uuid);
        let details = self.fetch::<wire::FleetDetails>(&path).await.ok();
        let mut hardware = Vec::new();
        if let Some(one) = details.and_then(|all| all.nodes.into_iter().next()) {
            hardware.push(("model", Vec::from_iter(one.model)));
            hardware.push(("serial", Vec::from_iter(one.serial)));
        }
        if let Some(readings) = self.sensors(&node.uuid.to_string()).await {
            hardware.push(("sensors", sensors::lines(&readings)));
            hardware.push(("event log", sensors::events(&readings.log)));
        }
        // Without a majority this read can wait, and the rest is needed at once.
        let path = format!("/v1/nodes/{}", node.uuid);
        let record = tokio::time::timeout(std::time::Duration::from_secs(2), self.get(&path)).await;
        let record = record.ok().and_then(Result::ok).unwrap_or_default();
        Ok(render::node(&node, &record, &hardware))
    }

    /// Formats the history of a node, the oldest row first. Of a deleted node, only its deletion is
    /// known.
    async fn history(&self, node: &str, form: &FormatArgs) -> Result<String, ClientError> {
        let rows = match self
            .fetch::<wire::Node>(&format!("/admin/v1/nodes/{node}"))
            .await
        {
            Ok(node) => {
                self.list_all(&format!("nodes/{}/history", node.uuid), "detail=true")
                    .await?
            }
            Err(error) => {
                let removals = self
                    .fetch::<Vec<_>>(&format!("/admin/v1/removals/{node}"))
                    .await;
                removals.ok().filter(|rows| !rows.is_empty()).ok_or(error)?
            }
        };
        let with_erasures = rows
            .iter()
            .flat_map(|row| row.get("erasure").into_iter().chain([row]));
        let lines = with_erasures.map(|row| {
            let [at, event] = status::cells![row["created_at"], row["event"]];
            format!("{:.19}  {event}", at.replace('T', " "))
        });
        Ok(form.either(&rows, lines.collect::<Vec<_>>().join("\n")))
    }

    /// Formats the list of node locks.
    async fn locks(&self, json: bool) -> Result<String, ClientError> {
        self.report("/admin/v1/locks", json, render::locks).await
    }

    /// Breaks the lock of a node, which makes its running operation fail. Warns if the node's BMC
    /// might still be running a firmware or RAID job.
    async fn break_lock(
        &self,
        node: &str,
        reason: &str,
        form: &FormatArgs,
        warn: &dyn Fn(&str),
    ) -> Result<String, ClientError> {
        let path = format!("/admin/v1/nodes/{node}/lock/break");
        let request = wire::BreakRequest {
            intent: None,
            reason: reason.to_owned(),
        };
        let broken: wire::LockBroken = self.call(&path, &request).await?;
        if let Some(warning) = &broken.warning {
            warn(warning);
        }
        Ok(form.either(&broken, format!("{node} is no longer locked")))
    }

    /// Makes the conductor leave the cluster, and waits until it has left.
    async fn leave(&self) -> Result<String, ClientError> {
        let path = with_query("/admin/v1/cluster/leave", &wire::LeaveQuery { wait: true });
        let body = json!({});
        let sent = self
            .client
            .send_within(LEAVE_LIMIT, Method::POST, &path, &body);
        let unknown = "the conductor has not confirmed that it has left; run `baton cluster status` on another one";
        let (status, response) = sent.await.map_err(ClientError::because(unknown))?;
        let wire::Leaving { leaving, .. } = parse(&self.checked(status, response)?)?;
        Ok(format!(
            "conductor {leaving} has left the cluster, and stays out until `baton cluster join`; its log shows where its data directory was moved"
        ))
    }

    /// Removes a member permanently.
    async fn remove(
        &self,
        conductor: &str,
        force: bool,
        form: &FormatArgs,
    ) -> Result<String, ClientError> {
        let conductor = conductor.to_owned();
        let request = wire::RemoveRequest { conductor, force };
        let result @ wire::Removed { removed } =
            self.call("/admin/v1/cluster/remove", &request).await?;
        Ok(form.either(
            &result,
            format!("removed conductor {removed} from the cluster"),
        ))
    }

    /// Drains a conductor (moves its nodes to the others) or undrains it. `verb` is `drain` or
    /// `undrain`.
    async fn drain(&self, conductor: &str, verb: &str) -> Result<Value, ClientError> {
        let path = format!("/admin/v1/conductors/{conductor}/{verb}");
        self.post(&path, json!({})).await
    }

    /// Transfers leadership to `conductor`, or else to the most suitable member.
    async fn transfer_leader(
        &self,
        conductor: Option<&str>,
        form: &FormatArgs,
    ) -> Result<String, ClientError> {
        let path = "/admin/v1/cluster/transfer-leader";
        let conductor = conductor.map(str::to_owned);
        let request = wire::TransferRequest { conductor };
        let result @ wire::Transferred { leader } = self.call(path, &request).await?;
        Ok(form.either(&result, format!("conductor {leader} is the leader now")))
    }

    /// Writes a backup of the cluster's records to a new file. With `stale`, uses the conductor's
    /// local copy of the records, which can be out of date.
    async fn backup(&self, file: &Path, stale: bool) -> Result<String, ClientError> {
        let path = with_query("/admin/v1/cluster/backup", &wire::BackupQuery { stale });
        let bytes = self.client.download(&path, file).await?;
        let cluster = self.get("/admin/v1/cluster").await.unwrap_or_default();
        if let Ok(wire::Cluster {
            damaged_fields: count @ 1..,
            ..
        }) = parse(&cluster)
        {
            baton_terminal::output::warn(&format!(
                "the backup has all records, but lacks large fields that are damaged: {count}. `baton status` names them"
            ));
        }
        Ok(format!("wrote {bytes} bytes to {}", file.display()))
    }
}

/// Reads a response of the admin API.
fn parse<T: DeserializeOwned>(response: &Value) -> Result<T, ClientError> {
    T::deserialize(response).map_err(ClientError::because(UNREADABLE))
}

fn with_query(path: &str, query: &impl Serialize) -> String {
    let query = serde_urlencoded::to_string(query).expect("a query has no nested values");
    format!("{path}?{query}")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the address at which `listen` is reachable from the same host: loopback if it is a
/// wildcard address.
fn reachable(listen: SocketAddr) -> SocketAddr {
    if listen.ip().is_unspecified() {
        SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), listen.port())
    } else {
        listen
    }
}

fn trusted_in(file: &Path) -> Result<RootCertStore, ClientError> {
    authorities(file).map_err(ClientError::because("could not set up TLS"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead as _, BufReader, Write as _};

    /// Returns a `T` with these fields, and the defaults of the others.
    pub(crate) fn with_defaults<T: Default + Serialize + DeserializeOwned>(fields: &Value) -> T {
        let mut all = json!(T::default());
        for (name, value) in fields.as_object().unwrap() {
            all[name] = value.clone();
        }
        parse(&all).unwrap()
    }

    #[test]
    fn the_token_is_not_read_through_a_link() {
        let folder = tempfile::tempdir().unwrap();
        let [file, link] = ["file", "link"].map(|name| folder.path().join(name));
        std::fs::write(&file, "abc").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        assert_eq!(read_token(&file), Some(Secret::new("abc".to_owned())));
        assert_eq!(read_token(&link), None);
    }

    /// Returns a client of a test server that sends these responses in order. For status 0, the
    /// server closes the connection without a response.
    fn client_with_responses(responses: &'static [(u16, &str)]) -> AdminClient {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            for (status, text) in responses {
                let (mut stream, _) = listener.accept().unwrap();
                if *status == 0 {
                    continue;
                }
                BufReader::new(&stream)
                    .lines()
                    .map(Result::unwrap)
                    .find(String::is_empty);
                let length = text.len() + 2;
                write!(
                    stream,
                    "HTTP/1.0 {status} \r\ncontent-length: {length}\r\n\r\n{text:?}"
                )
                .unwrap();
            }
        });
        AdminClient::new(&Config::default(), Some(&address)).unwrap()
    }

    #[tokio::test]
    async fn a_wait_outlasts_a_conductor_that_restarts() {
        let operator = client_with_responses(&[(0, ""), (503, "later"), (200, "done")]);
        assert_eq!(
            operator
                .poll_until("/", OUTAGE_MAX, |_: &Value| true)
                .await
                .unwrap(),
            "done"
        );
    }

    #[tokio::test]
    async fn an_import_waits_for_a_lock_and_for_no_other_conflict() {
        const LOCKED: (u16, &str) = (409, "Node 1 is locked by host a");
        let operator = client_with_responses(&[LOCKED, (409, "it exists"), LOCKED, (200, "done")]);
        let refusal =
            async |operator: &AdminClient| operator.get("/").await.unwrap_err().to_string();
        assert!(refusal(&operator).await.contains("locked"));
        let operator = operator.waiting_for_locks();
        assert!(refusal(&operator).await.contains("exists"));
        assert_eq!(operator.get("/").await.unwrap(), "done");
    }
}
