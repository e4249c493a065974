//! `baton doctor`: checks whether this host is ready to run a conductor, or a machine is ready to
//! be managed and deployed. Reports each problem with its remedy.
//!
//! The command changes nothing, except for temporary files.

mod access;
mod anonymous;
mod boot_servers;
mod harmless;
mod machine;
mod record;
mod running;

pub(super) use machine::fetch_with;
pub(super) use record::Recording;
pub use running::await_reload;

use super::{AdminClient, ClientError};
use crate::args::Output;
use baton_config::Config;
use baton_config::sections::AuthStrategy;
use baton_config::tls::{CertificateError, authorities, certificates, private_key};
use baton_model::causes::with_causes;
use baton_model::url::strip_scheme;
use hyper::Uri;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError as Fault, Error, RootCertStore};
use serde::Serialize;
use std::io::{self, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

/// The message of a check: `Ok` describes what passed, `Err` the problem and its remedy.
type CheckResult = Result<String, String>;

/// A function that reads a configuration and its files as the start of a conductor does, and
/// returns the first error. The `baton` binary supplies the function, because it needs all crates.
pub type CheckStart = fn(&Config) -> Result<(), String>;

/// One line of the report.
#[derive(Serialize)]
#[serde(tag = "result", content = "message", rename_all = "lowercase")]
enum Finding {
    Note(String),
    Passed(String),
    Failed(String),
}

impl Finding {
    fn of(found: CheckResult) -> Self {
        found.map_or_else(Self::Failed, Self::Passed)
    }

    fn line(&self) -> String {
        match self {
            Self::Note(what) => format!("note   {what}"),
            Self::Passed(what) => format!("ok     {what}"),
            Self::Failed(what) => format!("WRONG  {what}"),
        }
    }
}

/// A certificate that expires within this time is reported, which leaves enough time to renew it.
const RENEW_BEFORE: Duration = Duration::from_secs(14 * 24 * 3600);

/// Minimum free space in the data directory. The Raft log and the snapshots for 100,000 nodes need
/// less than half of this space.
const FREE_BYTES_MIN: u64 = 2 << 30;

/// Longest acceptable duration of a synchronous disk write. The duration matters because a change
/// to the cluster's records is committed only after a majority of the conductors have written it to
/// disk.
const WRITE_MAX: Duration = Duration::from_millis(20);

/// Number of measured writes. The median is used.
const WRITES: usize = 15;

/// Timeout for opening a connection.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);

/// Checks this host and prints the results.
///
/// # Errors
/// A check failed.
pub(super) async fn run(
    config: &Config,
    file: Option<&Path>,
    check_start: CheckStart,
    out: Output<'_>,
) -> Result<(), ClientError> {
    report(&findings(config, file, check_start).await, out)
}

/// Checks these nodes and prints the results. `config` is the configuration of a conductor, if
/// available.
///
/// # Errors
/// A check failed, or the conductor does not respond.
pub(super) async fn examine_nodes(
    operator: &AdminClient,
    config: Option<&Config>,
    nodes: &[String],
    out: Output<'_>,
) -> Result<(), ClientError> {
    let mut all = Vec::new();
    for node in nodes {
        let found = machine::examine(operator, config, node).await?;
        all.extend(found.into_iter().map(|found| match found {
            Ok(what) => Finding::Passed(format!("{node}: {what}")),
            Err(what) => Finding::Failed(format!("{node}: {what}")),
        }));
    }
    report(&all, out)
}

fn report(all: &[Finding], out: Output<'_>) -> Result<(), ClientError> {
    for finding in all {
        (out.print)(&finding.line());
    }
    out.result(&all);
    match all
        .iter()
        .filter(|one| matches!(one, Finding::Failed(_)))
        .count()
    {
        0 => Ok(()),
        failed => Err(ClientError::new(format!(
            "{failed} of {} checks failed",
            all.len()
        ))),
    }
}

/// Returns the warnings about the configuration and the results of all checks of this host.
async fn findings(config: &Config, file: Option<&Path>, check_start: CheckStart) -> Vec<Finding> {
    let notes = config
        .warnings()
        .into_iter()
        .chain(config.host_security_notes())
        .map(Finding::Note);
    let results = examine(config, check_start).await;
    let external_url = boot_servers::external_url(config).await;
    let all = notes.chain(results.into_iter().map(Finding::of));
    all.chain(access::check(config, file))
        .chain(running::check(config).await)
        .chain(boot_servers::dhcp(config, Path::new("/etc")))
        .chain(external_url)
        .collect()
}

pub(super) async fn lines(
    config: &Config,
    file: Option<&Path>,
    check_start: CheckStart,
) -> Vec<String> {
    findings(config, file, check_start)
        .await
        .iter()
        .map(Finding::line)
        .collect()
}

/// Runs all checks of this host in sequence.
async fn examine(config: &Config, check_start: CheckStart) -> Vec<CheckResult> {
    let mut found = certificates_of(config);
    found.extend(files(config, check_start));
    if config.deploy.listen.is_some() {
        for url in config.conductor.agent_urls() {
            found.push(agent_file(config, url).await);
        }
    }
    found.push(disk(&config.cluster.data_dir));
    let is_running = match AdminClient::new(config, None) {
        Ok(operator) => operator.get("/admin/v1/cluster").await.is_ok(),
        Err(_) => false,
    };
    found.extend(listeners(config, is_running));
    for (who, address) in conductors(config) {
        found.push(reach(&who, &address, is_running).await);
    }
    for (who, address) in services(config) {
        found.push(reach(who, &address, true).await);
    }
    found
}

// --- Certificates --------------------------------------------------------------------------------

fn certificates_of(config: &Config) -> Vec<CheckResult> {
    let (cluster, api, admin) = (&config.cluster, &config.api, &config.admin);
    let ca = &cluster.ca_file;
    let pairs = [
        ("cluster", &cluster.cert_file, &cluster.key_file, ca),
        ("api", &api.cert_file, &api.key_file, &None),
        ("admin", &admin.cert_file, &admin.key_file, &None),
        (
            "deploy",
            &config.deploy.cert_file,
            &config.deploy.key_file,
            &None,
        ),
    ];
    let mut found = Vec::new();
    for (section, cert, key, ca) in pairs {
        if let (Some(cert), Some(key)) = (cert, key) {
            let checked = certificate(cert, key, ca.as_deref(), &config.host());
            let name = cert.display();
            found.push(match checked {
                Ok(()) => Ok(format!("`[{section}]` certificate {name}")),
                Err(why) => Err(format!("`[{section}]` certificate {name}: {why}")),
            });
        }
    }
    found
}

/// Checks that the private key matches the certificate, that the certificate is valid for two more
/// weeks and, if `ca` is given, that this CA issued the certificate for `host`.
fn certificate(cert: &Path, key: &Path, ca: Option<&Path>, host: &str) -> Result<(), String> {
    let describe = |error: CertificateError| with_causes(&error);
    let chain = certificates(cert).map_err(describe)?;
    let private = private_key(key).map_err(describe)?;
    baton_config::tls::server_builder(rustls::DEFAULT_VERSIONS)
        .with_no_client_auth()
        .with_single_cert(chain.clone(), private)
        .map_err(|error| {
            let key = key.display();
            format!("it cannot be used with the key in {key}: {error}")
        })?;
    let verifier = verifier(&chain, ca)?;
    let name = ServerName::try_from(host)
        .map_err(|_| format!("`[DEFAULT] host` = {host} cannot be the name in a certificate"))?;
    let (own, intermediates) = chain.split_first().ok_or("the file is empty")?;
    // Returns the certificate error that a client would get at time `at`. The verifier checks the
    // validity period before the issuer.
    let verified = |at: Duration| {
        let at = UnixTime::since_unix_epoch(at);
        match verifier.verify_server_cert(own, intermediates, &name, &[], at) {
            Ok(_) => Ok(None),
            Err(Error::InvalidCertificate(fault)) => Ok(Some(fault)),
            Err(error) => Err(error.to_string()),
        }
    };
    let now = Duration::from_secs(UnixTime::now().as_secs());
    match verified(now)? {
        Some(Fault::Expired | Fault::ExpiredContext { .. }) => {
            return Err("it has expired; renew it".to_owned());
        }
        Some(Fault::NotValidYet | Fault::NotValidYetContext { .. }) => {
            return Err("it is not valid yet; check the clock of this host".to_owned());
        }
        Some(fault) if ca.is_some() => {
            return Err(format!(
                "the other conductors do not accept it for `{host}`: {fault}"
            ));
        }
        _ => {}
    }
    match verified(now + RENEW_BEFORE)? {
        Some(Fault::Expired | Fault::ExpiredContext { .. }) => {
            Err("it expires within two weeks; renew it".to_owned())
        }
        _ => Ok(()),
    }
}

/// Returns a verifier that trusts `ca` or, without `ca`, the certificates in `chain`.
fn verifier(
    chain: &[CertificateDer<'static>],
    ca: Option<&Path>,
) -> Result<Arc<WebPkiServerVerifier>, String> {
    let roots = match ca {
        Some(file) => authorities(file).map_err(|error| with_causes(&error))?,
        None => {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(chain.iter().cloned());
            roots
        }
    };
    let verifier =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), baton_config::tls::provider())
            .build();
    verifier.map_err(|error| error.to_string())
}

// --- Files and disk ------------------------------------------------------------------------------

fn files(config: &Config, check_start: CheckStart) -> Vec<CheckResult> {
    let mut found = Vec::new();
    let default = &config.default;
    let users = (default.auth_strategy == AuthStrategy::HttpBasic)
        .then_some(&default.http_basic_auth_user_file);
    let keys = config.cluster.encryption_key_file.as_ref();
    for (what, file) in [("encryption keys", keys), ("API users", users)] {
        if let Some(file) = file {
            let name = file.display();
            found.push(match std::fs::read(file) {
                Ok(_) => Ok(format!("{what} in {name}")),
                Err(error) => Err(format!("{what}: could not read {name}: {error}")),
            });
        }
    }
    found.push(check_start(config).map(|()| "the files that a start needs".to_owned()));
    found
}

/// Checks that a conductor could serve this kernel or ramdisk.
async fn agent_file(config: &Config, url: &str) -> CheckResult {
    let path = strip_scheme(url, "file");
    if path.is_none() && config.deploy.download_proxy.is_some() {
        return Ok("deploy agent: behind a proxy; not checked".to_owned());
    }
    let found = fetch_with(&config.default.webserver_verify_ca, "deploy agent", url).await?;
    let Some(real) = path.and_then(|path| std::fs::canonicalize(path).ok()) else {
        return Ok(found);
    };
    let mut allowed = config.conductor.file_url_allowed_paths.iter();
    if !allowed.any(|dir| std::fs::canonicalize(dir).is_ok_and(|dir| real.starts_with(dir))) {
        return Err(format!("{found}, but not below `file_url_allowed_paths`"));
    }
    if !real
        .metadata()
        .is_ok_and(|file| file.is_file() && file.len() > 0)
    {
        return Err(format!("{found}; it is empty, or no file"));
    }
    Ok(found)
}

/// Checks that the data directory is writable, has enough free space, and completes synchronous
/// writes fast enough.
fn disk(data: &Path) -> CheckResult {
    let name = data.display();
    // The directory is created at the first start, so use its nearest existing ancestor.
    let whole = std::path::absolute(data).unwrap_or_else(|_| data.to_owned());
    let there = whole.ancestors().find(|path| path.is_dir()).unwrap_or(data);
    let write_error = |error: io::Error| {
        format!(
            "data directory {name}: could not write to {}: {error}; run this as baton's user",
            there.display()
        )
    };
    let disk = rustix::fs::statvfs(there).map_err(|error| write_error(error.into()))?;
    let free = disk.f_bavail * disk.f_frsize;
    let write = write_time(there).map_err(write_error)?;
    let (free_mib, write_ms) = (free >> 20, write.as_millis());
    if free < FREE_BYTES_MIN {
        return Err(format!(
            "data directory {name}: only {free_mib} MiB are free; 2 GiB are needed"
        ));
    }
    if write > WRITE_MAX {
        return Err(format!(
            "data directory {name}: a synchronous write takes {write_ms} ms, and every commit waits for one; use \
             an SSD"
        ));
    }
    Ok(format!(
        "data directory {name}: {free_mib} MiB free, a synchronous write takes {write_ms} ms"
    ))
}

fn write_time(directory: &Path) -> io::Result<Duration> {
    let path = directory.join(format!(".baton-doctor-{}", std::process::id()));
    let mut file = std::fs::File::create_new(&path)?;
    let measured = (0..WRITES).map(|_| {
        let began = Instant::now();
        file.write_all(&[0; 4096])?;
        file.sync_data()?;
        Ok(began.elapsed())
    });
    let measured: io::Result<Vec<Duration>> = measured.collect();
    std::fs::remove_file(&path)?;
    let mut times = measured?;
    times.sort_unstable();
    Ok(times[WRITES / 2])
}

// --- Network -------------------------------------------------------------------------------------

/// Checks that each configured listen address is free, or is used by the running conductor.
fn listeners(config: &Config, is_running: bool) -> Vec<CheckResult> {
    let api = SocketAddr::new(config.api.host_ip, config.api.port);
    let all = [
        ("api", Some(api)),
        ("cluster", Some(config.cluster.listen)),
        ("admin", Some(config.admin.listen)),
        ("deploy", config.deploy.listen),
    ];
    let all = all
        .into_iter()
        .filter_map(|(section, address)| Some((section, address?)));
    all.map(|(section, address)| match TcpListener::bind(address) {
        Ok(_) => Ok(format!("`[{section}]` can listen on {address}")),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse && is_running => {
            Ok(format!("`[{section}]` listens on {address}"))
        }
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Err(format!(
            "`[{section}]`: another program uses {address}; `ss -ltnp 'sport = :{}'` shows which one",
            address.port()
        )),
        Err(error) => Err(format!("`[{section}]` cannot listen on {address}: {error}")),
    })
    .collect()
}

/// The other conductors that this one connects to.
fn conductors(config: &Config) -> Vec<(String, String)> {
    let cluster = &config.cluster;
    let me = cluster.conductor_id;
    let peers = cluster.peers.iter().filter(|peer| Some(peer.id.0) != me);
    let mut others: Vec<_> = peers
        .map(|peer| (format!("conductor {}", peer.id), peer.address.clone()))
        .collect();
    let own = cluster
        .advertise
        .clone()
        .unwrap_or_else(|| cluster.listen.to_string());
    for address in cluster.join.iter().filter(|address| **address != own) {
        others.push(("a member of the cluster".to_owned(), address.clone()));
    }
    others
}

/// The services that this conductor connects to.
fn services(config: &Config) -> Vec<(&'static str, String)> {
    let all = [
        ("Keystone", &config.keystone_authtoken.auth_url),
        ("Keystone for `[nova]`", &config.nova.auth_url),
        ("Nova", &config.nova.endpoint_override),
    ];
    let all = all.into_iter();
    all.filter_map(|(who, url)| Some((who, url.as_deref().and_then(address_in)?)))
        .collect()
}

fn address_in(url: &str) -> Option<String> {
    let url: Uri = url.parse().ok()?;
    let is_https = url.scheme_str() == Some("https");
    let port = url.port_u16().unwrap_or(if is_https { 443 } else { 80 });
    Some(format!("{}:{port}", url.host()?))
}

/// Checks that `address` accepts a TCP connection. Unless `must_run` is set, a refused connection
/// passes too: conductors are started one after another, so a peer might not be running yet.
async fn reach(who: &str, address: &str, must_run: bool) -> CheckResult {
    let why = match timeout(CONNECT_LIMIT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => return Ok(format!("{who} at {address}")),
        Ok(Err(error)) if !must_run && error.kind() == io::ErrorKind::ConnectionRefused => {
            return Ok(format!("{who} at {address}: not running yet"));
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no response within {} s", CONNECT_LIMIT.as_secs()),
    };
    Err(format!(
        "{who} at {address} cannot be reached: {why}; start it, or check the firewall"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};
    use std::path::PathBuf;

    /// Writes a certificate that is valid from 2020 to the year `until`, and its key.
    fn issue(dir: &Path, name: &str, until: i32) -> (PathBuf, PathBuf) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec!["c1".to_owned()]).unwrap();
        params.not_before = date_time_ymd(2020, 1, 1);
        params.not_after = date_time_ymd(until, 1, 1);
        let own = params.self_signed(&key).unwrap();
        let files = (
            dir.join(format!("{name}.pem")),
            dir.join(format!("{name}.key")),
        );
        std::fs::write(&files.0, own.pem()).unwrap();
        std::fs::write(&files.1, key.serialize_pem()).unwrap();
        files
    }

    #[test]
    fn a_certificate_that_has_expired_or_has_another_key_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let (good, key) = issue(dir.path(), "good", 2100);
        let (old, old_key) = issue(dir.path(), "old", 2021);
        assert_eq!(certificate(&good, &key, None, "c1"), Ok(()));
        let why = certificate(&old, &old_key, None, "c1").unwrap_err();
        assert!(why.contains("has expired"), "{why}");
        let why = certificate(&good, &old_key, None, "c1").unwrap_err();
        assert!(why.contains("cannot be used with the key"), "{why}");
        let why = certificate(&good, &key, Some(&old), "c1").unwrap_err();
        assert!(why.contains("do not accept it for `c1`"), "{why}");
    }

    #[tokio::test]
    async fn what_is_wrong_with_a_computer_is_told_with_what_to_do() {
        let dir = tempfile::tempdir().unwrap();
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut config = Config::default();
        config.cluster.data_dir = dir.path().join("not/yet");
        config.cluster.listen = "127.0.0.1:0".parse().unwrap();
        config.admin.listen = "127.0.0.1:0".parse().unwrap();
        config.api.port = taken.local_addr().unwrap().port();
        let closed = TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap();
        config.keystone_authtoken.auth_url = Some(format!("http://{closed}/v3"));
        let found = examine(&config, |_| Ok(())).await;
        let wrong = found.iter().filter_map(|found| found.as_ref().err());
        // Ignore the check of the data directory, which fails if the test runs on a slow disk.
        let wrong: Vec<_> = wrong
            .filter(|why| !why.starts_with("data directory"))
            .collect();
        let [api, keystone] = wrong.as_slice() else {
            panic!("{found:#?}");
        };
        assert!(api.contains("`[api]`: another program uses"), "{api}");
        assert!(keystone.contains("Keystone at 127.0.0.1"), "{keystone}");
        assert_eq!(
            std::fs::read_dir(dir.path()).unwrap().count(),
            0,
            "nothing is left"
        );
    }

    #[test]
    fn what_would_end_the_start_is_a_failed_check() {
        let config = Config::default();
        let broken: CheckStart = |_| Err("rule a: it is empty".to_owned());
        let problem = Err("rule a: it is empty".to_owned());
        assert_eq!(files(&config, broken), [problem]);
        assert!(matches!(files(&config, |_| Ok(()))[..], [Ok(_)]));
    }
}
