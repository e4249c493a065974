//! The harness for tests of whole clusters. Each conductor is a separate process with its own
//! configuration, data and network address. Tests can kill, pause and partition the conductors, and
//! give them faulty disks.

#![expect(clippy::expect_used, clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::namespace::Namespace;
use crate::support::{
    BATON, Running, Timers, eventually, output_of, print_log_of_failure, send_signal,
    start_conductors,
};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::time::Duration;

/// The bearer token for the admin API.
pub(crate) const TOKEN: &str = "open-sesame";

/// The address, the ports and the network namespace of a conductor.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) ip: IpAddr,
    /// The API port. The admin endpoint and the peer listener use the next two ports.
    pub(crate) port: u16,
    pub(crate) namespace: Option<Arc<Namespace>>,
}

impl Endpoint {
    pub(crate) fn address(&self, offset: u16) -> SocketAddr {
        SocketAddr::new(self.ip, self.port + offset)
    }

    pub(crate) fn peer(&self) -> String {
        self.address(2).to_string()
    }

    pub(crate) fn admin(&self) -> String {
        self.address(1).to_string()
    }

    /// Finds a block of ten free local ports below the ephemeral range. As in `baton dev`, the last
    /// port of the block stays bound until the test ends. This keeps other tests from taking the
    /// block while a conductor is down.
    pub(crate) fn loopback() -> Self {
        static NEXT: std::sync::atomic::AtomicU16 = std::sync::atomic::AtomicU16::new(0);
        let ip = IpAddr::V4(Ipv4Addr::LOCALHOST);
        for _ in 0..2000 {
            let step = NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            let start = u16::try_from(std::process::id() % 1000).unwrap();
            let port = 22_000 + (start + step) % 1000 * 10;
            let Ok(held) = TcpListener::bind((ip, port + 9)) else {
                continue;
            };
            if (0..3).all(|offset| TcpListener::bind((ip, port + offset)).is_ok()) {
                std::mem::forget(held);
                return Self {
                    ip,
                    port,
                    namespace: None,
                };
            }
        }
        panic!("no free ports");
    }
}

/// One conductor, running or not.
pub(crate) struct Conductor {
    pub(crate) host: String,
    pub(crate) endpoint: Endpoint,
    pub(crate) dir: PathBuf,
    pub(crate) child: Option<Running>,
    /// A library for `LD_PRELOAD`, used at every start.
    pub(crate) preload: Option<PathBuf>,
}

impl Conductor {
    /// A conductor whose files are in `dir`, with `extra` in its `[cluster]` section.
    pub(crate) fn new(host: &str, endpoint: Endpoint, dir: &Path, extra: &str) -> Self {
        std::fs::create_dir_all(dir.join("faults")).unwrap();
        let conductor = Self {
            host: host.to_owned(),
            endpoint,
            dir: dir.to_owned(),
            child: None,
            preload: None,
        };
        conductor.configure(extra);
        conductor
    }

    pub(crate) fn configure(&self, extra: &str) {
        let place = &self.endpoint;
        let config = format!(
            "[DEFAULT]\nhost = \"{}\"\nenabled_hardware_types = [\"fake-hardware\"]\n\
             [conductor]\nsync_power_state_interval = 60\nautomated_clean = false\n\
             [cluster]\ndata_dir = \"{}\"\nlisten = \"{}\"\n{extra}\n\
             [api]\nhost_ip = \"{}\"\nport = {}\nauthenticating_proxy = true\n\
             [admin]\nlisten = \"{}\"\ntoken = \"{TOKEN}\"\nallow_plain_http = true\n[log]\nlevel = \"info\"\n",
            self.host,
            self.data().display(),
            place.peer(),
            place.ip,
            place.port,
            place.address(1),
        );
        std::fs::write(self.config(), config).unwrap();
    }

    pub(crate) fn config(&self) -> PathBuf {
        self.dir.join("baton.toml")
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.dir.join("log")).unwrap_or_default()
    }

    /// Returns a command that runs `program` in the conductor's network namespace, if the conductor
    /// has one.
    fn command(&self, program: &str) -> Command {
        match &self.endpoint.namespace {
            Some(namespace) => namespace.command(program),
            None => Command::new(program),
        }
    }

    pub(crate) fn start(&mut self) {
        self.start_program(BATON);
    }

    pub(crate) fn start_program(&mut self, program: &str) {
        self.start_command(&mut self.command(program));
    }

    /// Starts `command`, with `run --config FILE` as further arguments.
    pub(crate) fn start_command(&mut self, command: &mut Command) {
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.dir.join("log"))
            .unwrap();
        command.args(["run", "--config"]).arg(self.config());
        if let Some(preload) = &self.preload {
            command
                .env("LD_PRELOAD", preload)
                .env("BATON_FAULTS", self.dir.join("faults"));
        }
        command.stdout(Stdio::null()).stderr(log);
        self.child = Some(start_conductors(command, Timers::Default));
    }

    /// Starts the conductor and waits until it fails. Returns the log of that run.
    pub(crate) fn start_and_fail(&mut self) -> String {
        let before = self.log().len();
        self.start();
        self.wait_for_end();
        self.log()[before..].to_owned()
    }

    /// Whether the process that was started last has not ended yet.
    pub(crate) fn runs(&mut self) -> bool {
        let child = self.child.as_mut().expect("it was started");
        matches!(child.0.try_wait(), Ok(None))
    }

    /// Waits until the process exits, and asserts that it has failed.
    pub(crate) fn wait_for_end(&mut self) {
        let mut child = self.child.take().expect("it was started");
        let host = self.host.clone();
        let status = eventually(&format!("the end of {host}"), || {
            child.0.try_wait().unwrap()
        });
        assert!(!status.success(), "{host} ended as if all were well");
    }

    /// Waits until the process exits. Returns `None` if a signal has killed it.
    pub(crate) fn exit_code(&mut self) -> Option<i32> {
        let child = self.child.as_mut().expect("it was started");
        let status = eventually("its end", || child.0.try_wait().unwrap());
        self.child = None;
        status.code()
    }

    /// Waits until the log contains `text`, and returns the last such line.
    pub(crate) fn logged(&self, text: &str) -> String {
        eventually(text, || {
            self.log()
                .lines()
                .rfind(|line| line.contains(text))
                .map(str::to_owned)
        })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.as_ref().expect("it runs").0.id()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        send_signal(self.pid(), signal).unwrap();
    }

    pub(crate) fn kill(&mut self) {
        drop(self.child.take().expect("it runs"));
    }

    /// Stops the conductor gracefully.
    pub(crate) fn stop(&mut self) {
        self.signal(Signal::TERM);
        let mut child = self.child.take().expect("it runs");
        let status = eventually("its end", || child.0.try_wait().unwrap());
        assert!(status.success(), "{}: {}", self.host, self.log());
    }

    // --- Commands and API requests ---------------------------------------------------------------

    /// `baton cluster …` with this conductor's configuration.
    pub(crate) fn cluster(&self, arguments: &[&str]) -> Output {
        let mut command = self.command(BATON);
        command.arg("cluster").args(arguments);
        output_of(command.arg("--config").arg(self.config()))
    }

    /// Like `cluster`, but asserts success and returns standard output.
    pub(crate) fn cluster_ok(&self, arguments: &[&str]) -> String {
        let output = self.cluster(arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success(),
            "baton cluster {arguments:?}: {error}"
        );
        String::from_utf8(output.stdout).unwrap()
    }

    /// Like `cluster`, but asserts failure and returns standard error.
    pub(crate) fn cluster_error(&self, arguments: &[&str]) -> String {
        let output = self.cluster(arguments);
        assert!(
            !output.status.success(),
            "baton cluster {arguments:?} succeeded"
        );
        String::from_utf8(output.stderr).unwrap()
    }

    pub(crate) fn api(&self, method: &str, path: &str, body: &Value) -> Option<(u16, Value)> {
        request(self.endpoint.address(0), method, path, body)
    }

    pub(crate) fn admin(&self, path: &str) -> Option<Value> {
        match request(self.endpoint.address(1), "GET", path, &Value::Null) {
            Some((200, body)) => Some(body),
            _ => None,
        }
    }

    /// Posts to the admin endpoint.
    pub(crate) fn admin_post(&self, path: &str, body: &Value) -> Option<(u16, Value)> {
        request(self.endpoint.address(1), "POST", path, body)
    }

    /// The conductor's id.
    pub(crate) fn id(&self) -> Option<u64> {
        self.admin("/admin/v1/cluster")?["me"].as_u64()
    }

    /// Returns the id of the leader, as this conductor reports it.
    pub(crate) fn leader(&self) -> Option<u64> {
        self.admin("/admin/v1/cluster")?["leader"].as_u64()
    }

    /// Creates a node through this conductor. Returns whether the creation was acknowledged.
    pub(crate) fn enroll(&self, name: &str) -> bool {
        let body = json!({"name": name, "driver": "fake-hardware"});
        matches!(self.api("POST", "/v1/nodes", &body), Some((201, _)))
    }

    /// The names of all nodes, as this conductor shows them.
    pub(crate) fn nodes(&self) -> Option<BTreeSet<String>> {
        let (status, list) = self.api("GET", "/v1/nodes?limit=1000", &Value::Null)?;
        let nodes = list["nodes"].as_array().filter(|_| status == 200)?;
        let names = nodes.iter().filter_map(|node| node["name"].as_str());
        Some(names.map(str::to_owned).collect())
    }

    /// Returns the host names of the conductors that this one reports as alive.
    pub(crate) fn alive(&self) -> Option<BTreeSet<String>> {
        let (_, list) = self.api("GET", "/v1/conductors", &Value::Null)?;
        let all = list["conductors"].as_array()?.iter();
        let alive = all.filter(|one| one["alive"] == true);
        Some(
            alive
                .filter_map(|one| Some(one["hostname"].as_str()?.to_owned()))
                .collect(),
        )
    }
}

impl Drop for Conductor {
    fn drop(&mut self) {
        print_log_of_failure(&self.dir.join("log"));
    }
}

/// A test cluster: its initial conductors, and the writes that the cluster has acknowledged.
pub(crate) struct Rack {
    pub(crate) conductors: Vec<Conductor>,
    acknowledged: BTreeSet<String>,
    tried: u32,
}

impl Rack {
    /// Configures the initial members at these endpoints. `tls` is the directory with the
    /// certificates.
    pub(crate) fn configure(root: &Path, places: &[Endpoint], tls: Option<&Path>) -> Self {
        let mut peers = String::new();
        for (id, place) in (1..).zip(places) {
            write!(peers, "\"{id}@{}\", ", place.peer()).unwrap();
        }
        let conductors = (1..).zip(places).map(|(id, place)| {
            let host = format!("c{id}");
            let mut extra = format!("conductor_id = {id}\npeers = [{peers}]\n");
            if let Some(tls) = tls {
                extra += &tls_options(tls, &host);
            }
            Conductor::new(&host, place.clone(), &root.join(&host), &extra)
        });
        Self {
            conductors: conductors.collect(),
            acknowledged: BTreeSet::new(),
            tried: 0,
        }
    }

    pub(crate) fn start_all(&mut self) {
        for conductor in &mut self.conductors {
            conductor.start();
        }
        self.settle();
    }

    pub(crate) fn at(&self, number: usize) -> &Conductor {
        &self.conductors[number - 1]
    }

    pub(crate) fn at_mut(&mut self, number: usize) -> &mut Conductor {
        &mut self.conductors[number - 1]
    }

    /// Creates a node through this conductor, and retries until the write is acknowledged.
    pub(crate) fn write(&mut self, number: usize) {
        self.tried += 1;
        let name = format!("n{}", self.tried);
        let conductor = self.at(number);
        let host = conductor.host.clone();
        eventually(
            &format!("a write through {host} to be acknowledged"),
            || {
                // An attempt without an acknowledgement may still have succeeded.
                let known = || conductor.nodes().is_some_and(|nodes| nodes.contains(&name));
                (conductor.enroll(&name) || known()).then_some(())
            },
        );
        self.acknowledged.insert(name);
    }

    /// Waits until all running conductors report each other as alive, and have all acknowledged
    /// writes.
    pub(crate) fn settle(&mut self) {
        let running: Vec<&Conductor> = self
            .conductors
            .iter()
            .filter(|conductor| conductor.child.is_some())
            .collect();
        let hosts: BTreeSet<String> = running.iter().map(|one| one.host.clone()).collect();
        for conductor in &running {
            eventually(&format!("{} to see {hosts:?}", conductor.host), || {
                (conductor.alive()? == hosts).then_some(())
            });
            eventually(&format!("{} to know all", conductor.host), || {
                self.acknowledged
                    .is_subset(&conductor.nodes()?)
                    .then_some(())
            });
        }
    }

    /// Waits until all running conductors agree on a Raft leader, and returns the leader's position
    /// in `conductors`, counted from 1.
    pub(crate) fn leader(&self) -> usize {
        eventually("a leader", || {
            let running = self.conductors.iter().filter(|one| one.child.is_some());
            let leaders: Option<BTreeSet<u64>> = running.map(Conductor::leader).collect();
            let leaders = leaders?;
            let leader = *leaders.first().filter(|_| leaders.len() == 1)?;
            let numbered = (1..).zip(&self.conductors);
            let mut running = numbered.filter(|(_, one)| one.child.is_some());
            running
                .find(|(_, one)| one.id() == Some(leader))
                .map(|(number, _)| number)
        })
    }

    pub(crate) fn stop_all(&mut self) {
        for conductor in &mut self.conductors {
            if conductor.child.is_some() {
                conductor.stop();
            }
        }
    }
}

/// Returns the configuration lines that make `host` use the certificates that `baton cluster certs`
/// wrote to `dir`.
pub(crate) fn tls_options(dir: &Path, host: &str) -> String {
    let file = |name: &str| dir.join(name).display().to_string();
    format!(
        "ca_file = \"{}\"\ncert_file = \"{}\"\nkey_file = \"{}\"\n",
        file("ca.pem"),
        file(&format!("{host}.pem")),
        file(&format!("{host}.key"))
    )
}

/// Sends one request over a new connection.
fn request(address: SocketAddr, method: &str, path: &str, body: &Value) -> Option<(u16, Value)> {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    let headers = format!(
        "host: {address}\r\nauthorization: Bearer {TOKEN}\r\nx-openstack-ironic-api-version: 1.82"
    );
    let line = format!("{method} {path}");
    crate::support::request(address, &line, &headers, &body, Duration::from_secs(10))
}
