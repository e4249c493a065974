//! Tests `baton setup` as operators use it: on a new host, a second time, after an interruption,
//! and to add conductors.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod automation;
mod recovery;
mod released;
mod trust;

use crate::support::namespace::Namespace;
use crate::support::rack::Endpoint;
use crate::support::{
    BATON, Running, Timers, client, eventually, outcome, start_conductors, succeeds,
};
use baton_model::url::Url;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const KERNEL: &str = "a kernel";
const RAMDISK: &str = "a ramdisk\nwith two lines";

const DHCP_CLIENT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/it/scripts/dhcp_client.py"
);

fn fails(command: &mut Command, cause: &str) {
    let (is_success, printed) = outcome(command);
    assert!(
        !is_success && printed.contains(cause),
        "{command:?}: {printed}"
    );
}

fn sha256_line(content: &str, name: &str) -> String {
    let digits = data_encoding::HEXLOWER.encode(&Sha256::digest(content));
    format!("{digits}  {name}\n")
}

/// A working directory with a kernel and a ramdisk. Each conductor has a directory in it.
pub(crate) struct Lab {
    dir: tempfile::TempDir,
    program: String,
    pub(crate) port: u16,
    namespace: Option<Namespace>,
}

impl Lab {
    fn new() -> Self {
        let dir = tempfile::Builder::new()
            .prefix("a site, #")
            .tempdir()
            .unwrap();
        // dnsmasq reads as `nobody`.
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
        for (name, content) in [("kernel", KERNEL), ("ramdisk", RAMDISK)] {
            fs::write(dir.path().join(name), content).unwrap();
            fs::write(
                dir.path().join(format!("{name}.sha256")),
                sha256_line(content, name),
            )
            .unwrap();
        }
        Self::empty(dir)
    }

    /// Without a kernel and a ramdisk.
    pub(crate) fn empty(dir: tempfile::TempDir) -> Self {
        let port = Endpoint::loopback().port;
        Self {
            dir,
            program: BATON.to_owned(),
            port,
            namespace: None,
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub(crate) fn command(&self, program: &str, line: &str) -> Command {
        let namespace = self.namespace.as_ref();
        let mut command =
            namespace.map_or_else(|| Command::new(program), |one| one.command(program));
        command.args(line.split_whitespace()).current_dir(&self.dir);
        // A proxy of the developer cannot reach the servers of a test.
        command.env("no_proxy", "*");
        command
    }

    pub(crate) fn baton(&self, line: &str) -> Command {
        self.command(&self.program, line)
    }

    /// The first run of `baton setup` for a conductor on the loopback address.
    fn first(&self, name: &str) -> Command {
        self.first_from(name, "kernel", "ramdisk")
    }

    fn first_from(&self, name: &str, kernel: &str, ramdisk: &str) -> Command {
        let port = self.port;
        self.baton(&format!(
            "setup --dir {name} --name {name} --address 127.0.0.1 --port {port} --kernel {kernel} --ramdisk {ramdisk}"
        ))
    }

    pub(crate) fn password(&self, name: &str) -> String {
        let clouds = self.read(&format!("{name}/clouds.yaml"));
        clouds.split('"').nth(1).unwrap().to_owned()
    }

    /// Sends a request to the API at `127.0.0.HOST`, and returns the status and the body.
    fn api(&self, name: &str, host: u8, password: &str, path: &str, options: &str) -> String {
        let line = format!(
            "-s -m 20 -w %{{http_code}} --noproxy * --cacert {name}/ca.pem -u admin:{password} {options} \
             -H X-OpenStack-Ironic-API-Version:latest https://127.0.0.{host}:{}/v1/{path}",
            self.port
        );
        outcome(&mut self.command("curl", &line)).1
    }

    /// Starts a conductor with these environment variables.
    pub(crate) fn start(&self, name: &str, variables: &[(&str, &str)]) -> Running {
        let mut command = self.baton(&format!("run --config {name}/baton.toml"));
        start_conductors(command.envs(variables.iter().copied()), Timers::Tuned)
    }

    /// Starts a conductor, and waits until the user of its `clouds.yaml` is served.
    fn run(&self, name: &str, host: u8) -> Running {
        let running = self.start(name, &[]);
        let password = self.password(name);
        eventually("the API", || {
            self.api(name, host, &password, "nodes", "")
                .ends_with("200")
                .then_some(())
        });
        running
    }

    fn setup(&self, options: &str) -> Command {
        self.baton(&format!("setup --dir {options}"))
    }

    /// Invites and starts the conductor with this number.
    fn add(&self, inviter: &str, host: u8) -> Running {
        succeeds(&mut self.setup(&format!("{inviter} --invite c{host}=127.0.0.{host}")));
        succeeds(&mut self.setup(&format!("c{host} --join c{host}.invitation")));
        self.run(&format!("c{host}"), host)
    }

    /// Makes a backup, and returns its path.
    fn back_up(&self, name: &str) -> String {
        let printed = succeeds(&mut self.setup(&format!("{name} --backup")));
        let path = printed.lines().find_map(|line| line.strip_prefix("wrote "));
        path.unwrap().to_owned()
    }

    fn has_node(&self, name: &str, host: u8, password: &str) -> bool {
        self.api(name, host, password, "nodes/n1", "")
            .ends_with("200")
    }

    fn wait_for_three_voters(&self) {
        eventually("three voters", || {
            let (_, status) = outcome(&mut self.baton("cluster status --config c3/baton.toml"));
            (status.matches("follower").count() == 2 && !status.contains("learner")).then_some(())
        });
    }

    /// The content of all files of a conductor, except its records.
    fn files(&self, name: &str) -> BTreeMap<PathBuf, Vec<u8>> {
        let folders = ["", "authority", "images"].map(|folder| self.path(name).join(folder));
        let entries = folders
            .into_iter()
            .flat_map(|folder| fs::read_dir(folder).into_iter().flatten());
        let paths = entries
            .map(|entry| entry.unwrap().path())
            .filter(|path| path.is_file());
        paths
            .map(|path| (path.clone(), fs::read(path).unwrap()))
            .collect()
    }

    fn edit(&self, name: &str, from: &str, to: &str) {
        let text = self.read(name);
        assert!(text.contains(from), "{text}");
        fs::write(self.path(name), text.replace(from, to)).unwrap();
    }
}

#[test]
#[ignore = "needs programs"]
fn a_new_site_needs_a_login_and_serves_the_real_client() {
    let lab = Lab::new();
    let printed = succeeds(&mut lab.first("c1"));
    let password = lab.password("c1");
    assert!(
        password.len() >= 20 && !printed.contains(&password),
        "{printed}"
    );
    for text in [
        "overwrites the disks between projects",
        "Secure Boot",
        "baton run --config",
        "baton enroll",
        "--invite",
    ] {
        assert!(
            printed.contains(text) && !printed.contains("warning"),
            "{printed}"
        );
    }
    for secret in [
        "clouds.yaml",
        "conductor.key",
        "htpasswd",
        "authority",
        "data",
    ] {
        let mode = lab
            .path("c1")
            .join(secret)
            .metadata()
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o077, 0, "{secret}");
    }
    let checked = succeeds(&mut lab.baton("config check c1/baton.toml"));
    assert!(!checked.contains("warning"), "{checked}");

    let _conductor = lab.run("c1", 1);
    assert!(lab.api("c1", 1, "wrong", "nodes", "").ends_with("401"));
    let mut create = Command::new(client());
    create.args(
        "node create --driver ipmi --name n1 -f value -c boot_interface -c inspect_interface"
            .split(' '),
    );
    create
        .env("OS_CLIENT_CONFIG_FILE", lab.path("c1/clouds.yaml"))
        .env("OS_CLOUD", "baton");
    let created = succeeds(&mut create);
    assert!(created.starts_with("ipxe\nagent\n"), "{created}");
    eventually("the audit log", || {
        lab.read("c1/data/audit.log")
            .contains(r#""user":"admin""#)
            .then_some(())
    });
    let hold = format!(
        "-s --noproxy * --json {{}} -w %{{http_code}} http://127.0.0.1:{}/admin/v1/corrections/hold",
        lab.port + 1
    );
    assert!(succeeds(&mut lab.command("curl", &hold)).ends_with("401"));
    // This command needs the admin token.
    succeeds(&mut lab.baton("cluster backup saved --config c1/baton.toml"));
    let script = format!(
        "-sf --noproxy * http://127.0.0.1:{}/boot.ipxe",
        lab.port + 3
    );
    assert!(succeeds(&mut lab.command("curl", &script)).starts_with("#!ipxe"));
}

#[test]
#[ignore = "needs programs"]
fn a_second_run_keeps_keys_passwords_records_and_edits() {
    let lab = Lab::new();
    succeeds(&mut lab.first("c1"));
    let _conductor = lab.run("c1", 1);
    let before = lab.files("c1");
    for mut again in [lab.first("c1"), lab.baton("setup --dir c1")] {
        let printed = succeeds(&mut again);
        assert!(
            !printed.contains("wrote") && !printed.contains("created"),
            "{printed}"
        );
        assert_eq!(lab.files("c1"), before);
    }
    for other in ["--address 127.0.0.2", "--name c2", "--port 9000"] {
        fails(
            &mut lab.baton(&format!("setup --dir c1 {other}")),
            "cannot change",
        );
        assert_eq!(lab.files("c1"), before);
    }

    lab.edit("c1/baton.toml", "erase_devices_priority = 0", "");
    let edited = lab.read("c1/baton.toml");
    let printed = succeeds(&mut lab.baton("setup --dir c1"));
    assert!(
        printed.contains("baton.toml, with your changes"),
        "{printed}"
    );
    assert!(
        !printed.contains("does not overwrite") && !printed.contains("warning"),
        "{printed}"
    );
    let printed = succeeds(&mut lab.baton("setup --dir c1 --virtual-media"));
    assert!(printed.contains("baton.toml.new"), "{printed}");
    assert!(
        lab.read("c1/baton.toml.new")
            .contains("redfish-virtual-media")
    );
    assert_eq!(lab.read("c1/baton.toml"), edited);

    // The guide renews the password and the certificate in this way.
    let old = lab.password("c1");
    for name in ["clouds.yaml", "htpasswd", "conductor.pem"] {
        fs::remove_file(lab.path("c1").join(name)).unwrap();
    }
    succeeds(&mut lab.baton("setup --dir c1"));
    let new = lab.password("c1");
    assert_ne!(new, old);
    eventually("the new password", || {
        lab.api("c1", 1, &new, "nodes", "")
            .ends_with("200")
            .then_some(())
    });
    assert_eq!(
        lab.read("c1/ca.pem").as_bytes(),
        before[&lab.path("c1/ca.pem")]
    );
}

#[test]
#[ignore = "needs programs"]
fn virtual_media_becomes_the_default_if_it_is_asked_for() {
    let lab = Lab::new();
    succeeds(lab.first("c1").arg("--virtual-media"));
    let _conductor = lab.run("c1", 1);
    let node = r#"-H content-type:application/json -d {"driver":"redfish"}"#;
    let node = lab.api("c1", 1, &lab.password("c1"), "nodes", node);
    assert!(
        node.contains(r#""boot_interface":"redfish-virtual-media""#),
        "{node}"
    );
}

#[test]
fn a_conductor_that_was_set_up_by_hand_is_left_alone() {
    let lab = Lab::new();
    fs::create_dir(lab.path("c1")).unwrap();
    fs::write(lab.path("c1/baton.toml"), "[DEFAULT]\n").unwrap();
    let before = lab.files("c1");
    fails(&mut lab.first("c1"), "was not set up by `baton setup`");
    assert_eq!(lab.files("c1"), before);
}

#[test]
#[ignore = "needs programs"]
fn a_run_that_is_killed_after_any_step_is_completed_by_the_next() {
    let lab = Lab::new();
    let printed = succeeds(&mut lab.first("whole"));
    let steps = printed.lines().take_while(|line| !line.is_empty()).count();
    assert!(steps >= 9, "{printed}");
    for step in 1..steps {
        let name = format!("c{step}");
        let mut child = lab
            .first(&name)
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        lines.nth(step - 1).unwrap().unwrap();
        let group = rustix::process::Pid::from_child(&child);
        rustix::process::kill_process_group(group, rustix::process::Signal::KILL).unwrap();
        child.wait().unwrap();
        let clouds = fs::read(lab.path(&name).join("clouds.yaml")).ok();
        succeeds(&mut lab.first(&name));
        let now = fs::read(lab.path(&name).join("clouds.yaml")).unwrap();
        assert!(clouds.is_none_or(|clouds| clouds == now));
        drop(lab.run(&name, 1));
    }
}

/// Serves the files of a directory until the test ends. Returns the URL.
pub(crate) fn serve(dir: &Path) -> String {
    let (listener, dir) = (TcpListener::bind("127.0.0.1:0").unwrap(), dir.to_owned());
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            // As a proxy, the server gets a whole URL.
            let path = Url::split(head[0].split(' ').nth(1).unwrap()).path;
            let body = fs::read(dir.join(&path[1..]));
            let status = if body.is_ok() {
                "200 OK"
            } else {
                "404 Not Found"
            };
            let body = body.unwrap_or_default();
            let head = format!(
                "HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n",
                body.len()
            );
            drop(stream.write_all(&[head.as_bytes(), &body].concat()));
        }
    });
    url
}

#[test]
fn only_a_verified_pair_of_kernel_and_ramdisk_is_installed() {
    let lab = Lab::new();
    let url = serve(lab.dir.path());
    fs::write(lab.path("damaged"), "half a ramd").unwrap();
    fs::write(lab.path("damaged.sha256"), sha256_line(RAMDISK, "damaged")).unwrap();
    fs::write(lab.path("page"), RAMDISK).unwrap();
    fs::write(lab.path("page.sha256"), "<html>Please log in</html>").unwrap();
    fs::write(lab.path("bare"), "another kernel").unwrap();
    fs::write(lab.path("empty"), "").unwrap();
    let kernel = format!("{url}/kernel");
    for (ramdisk, cause) in [
        (format!("{url}/damaged"), "damaged is damaged"),
        (format!("{url}/page"), "it holds no checksum"),
        (
            format!("{url}/bare"),
            "bare.sha256: the server answers HTTP 404",
        ),
        // Nothing listens on this port of the test.
        (
            format!("http://127.0.0.1:{}/x", lab.port + 5),
            "use --kernel FILE --ramdisk FILE",
        ),
        ("damaged".to_owned(), "damaged is damaged"),
        ("empty".to_owned(), "empty is empty"),
        ("missing".to_owned(), "could not open missing"),
    ] {
        fails(&mut lab.first_from("c1", &kernel, &ramdisk), cause);
        assert_eq!(lab.files("c1"), BTreeMap::new());
    }
    succeeds(&mut lab.first_from("c1", &kernel, &format!("{url}/ramdisk")));
    let installed =
        || ["kernel", "initramfs"].map(|name| lab.read(&format!("c1/images/agent.{name}")));
    assert_eq!(installed(), [KERNEL, RAMDISK]);
    fails(&mut lab.first_from("c1", "bare", "damaged"), "is damaged");
    assert_eq!(installed(), [KERNEL, RAMDISK]);
    let printed = succeeds(&mut lab.first_from("c1", "bare", "ramdisk"));
    assert!(printed.contains("bare was not verified"), "{printed}");
    assert_eq!(installed(), ["another kernel", RAMDISK]);
}

#[test]
fn the_agent_is_downloaded_through_the_proxy_of_the_environment() {
    let lab = Lab::new();
    let running = serve(lab.dir.path());
    // Nothing listens on this port of the test.
    let stopped = format!("http://127.0.0.1:{}", lab.port + 5);
    let setup = |server: &str, proxy: &str, no_proxy: &str| {
        let [kernel, ramdisk] = ["kernel", "ramdisk"].map(|name| format!("{server}/{name}"));
        let mut command = lab.first_from("c1", &kernel, &ramdisk);
        command.env("http_proxy", proxy).env("no_proxy", no_proxy);
        command
    };
    fails(
        &mut setup(&running, &stopped, "other.invalid"),
        "name the server in no_proxy",
    );
    let direct = succeeds(&mut setup(&running, &stopped, "127.0.0.1"));
    assert!(!direct.contains("through the proxy"), "{direct}");
    let proxied = succeeds(&mut setup(&stopped, &running, "other.invalid"));
    assert!(proxied.contains("through the proxy"), "{proxied}");
}

#[test]
#[ignore = "needs programs"]
fn two_invited_conductors_join_and_outlast_the_first() {
    let lab = Lab::new();
    fails(
        &mut lab.baton("setup --dir c1 --invite c2=127.0.0.2"),
        "has created the cluster",
    );
    succeeds(&mut lab.first("c1"));
    let first = lab.run("c1", 1);
    lab.edit(
        "c1/baton.toml",
        "erase_devices_priority = 0",
        "fast_track_timeout = 200",
    );
    lab.edit("c1/baton.toml", "[conductor]", "[conductor]\nrack = \"r1\"");
    let printed =
        succeeds(&mut lab.baton("setup --dir c1 --invite c2=127.0.0.2 --invite c3=127.0.0.3"));
    assert!(
        printed.contains("baton setup --join c3.invitation"),
        "{printed}"
    );
    let mode = lab
        .path("c2.invitation")
        .metadata()
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    let whole = lab.read("c2.invitation");

    for (length, cause) in [
        (5, "is not a file that"),
        (99, "is damaged"),
        (whole.len() - 1, "is damaged"),
    ] {
        fs::write(lab.path("cut"), &whole[..length]).unwrap();
        fails(&mut lab.baton("setup --dir c2 --join cut"), cause);
    }
    fails(
        &mut lab.baton("setup --dir c1 --join c2.invitation"),
        "is already the conductor c1",
    );
    let _others = [("c2", 2), ("c3", 3)].map(|(name, host)| {
        succeeds(&mut lab.baton(&format!("setup --dir {name} --join {name}.invitation")));
        lab.run(name, host)
    });
    let config = lab.read("c3/baton.toml");
    assert!(config.contains("fast_track_timeout = 200"), "{config}");
    assert!(
        !config.contains("erase_devices") && !config.contains("\nrack ="),
        "{config}"
    );
    assert!(lab.read("c3/clouds.yaml").contains("https://127.0.0.3:"));
    let before = lab.files("c2");
    for again in ["", "--join c2.invitation"] {
        succeeds(&mut lab.baton(&format!("setup --dir c2 {again}")));
        assert_eq!(lab.files("c2"), before);
    }
    for secret in ["authority/ca.key", "backup.key"] {
        let file = format!("c2/{secret}");
        assert_eq!(lab.read(&file), lab.read(&format!("c1/{secret}")));
        assert_eq!(
            lab.path(&file).metadata().unwrap().permissions().mode() & 0o777,
            0o600
        );
    }
    lab.wait_for_three_voters();

    let password = lab.password("c1");
    drop(first);
    for lost in ["data", "images"] {
        fs::remove_dir_all(lab.path("c1").join(lost)).unwrap();
    }
    let node = r#"-H content-type:application/json -d {"driver":"ipmi","name":"n1"}"#;
    eventually("a write without the first conductor", || {
        lab.api("c2", 2, &password, "nodes", node);
        lab.api("c3", 3, &password, "nodes/n1", "")
            .ends_with("200")
            .then_some(())
    });
    for name in ["c2", "c3"] {
        let ramdisk = lab.path(name).join("images/agent.initramfs");
        assert!(
            lab.read(&format!("{name}/baton.toml"))
                .contains(&format!("file://{}", ramdisk.display()))
        );
        assert_eq!(fs::read_to_string(ramdisk).unwrap(), RAMDISK);
    }

    // Without its data, the first one must join too, and not create a second cluster.
    assert!(lab.read("c1/baton.toml").contains("join = []"));
    assert!(!succeeds(&mut lab.first("c1")).contains("created"));
    let _first = lab.run("c1", 1);
    assert!(lab.api("c1", 1, &password, "nodes/n1", "").ends_with("200"));
}

#[test]
#[ignore = "needs root"]
fn dnsmasq_starts_with_both_configurations_beside_another_dnsmasq() {
    let namespace = Namespace::new();
    namespace.ip(&[
        "link add rack type veth peer name office",
        "address add 10.77.0.1/24 dev rack",
        "address add 10.77.0.2/24 dev rack",
        "address add 10.78.0.1/24 dev office",
        "link set rack up",
        "link set office up",
        "route add default via 10.77.0.254",
    ]);
    let lab = Lab {
        namespace: Some(namespace),
        ..Lab::new()
    };
    let start = |options: &str| {
        let mut command = lab.command(
            "/usr/sbin/dnsmasq",
            &format!("-k --log-facility=- {options}"),
        );
        let mut running = Running(command.stderr(Stdio::piped()).spawn().unwrap());
        let mut log = BufReader::new(running.0.stderr.as_mut().unwrap())
            .lines()
            .map_while(Result::ok);
        let line = log.find(|line| line.contains("DHCP, ") || line.contains("fail"));
        (line.unwrap_or_default(), running)
    };
    let (line, _other) = start(
        "-C /dev/null --no-resolv --pid-file= --leasefile-ro --bind-dynamic --interface office \
         --dhcp-range 10.78.0.10,10.78.0.20",
    );
    assert!(line.contains("IP range 10.78.0.10"), "{line}");

    let setup = "setup --dir c1 --name c1 --kernel kernel --ramdisk ramdisk";
    fails(&mut lab.baton(setup), "--address 10.78.0.1  (office)");
    fails(
        &mut lab.baton(&format!("{setup} --address 10.77.0.9")),
        "not an address of this host",
    );
    succeeds(&mut lab.baton(&format!("{setup} --address 10.77.0.1")));
    let (line, _) = start("-C c1/dnsmasq.conf");
    assert!(line.contains("proxy on subnet 10.77.0.1"), "{line}");
    for loader in ["undionly.kpxe", "snponly.efi"] {
        assert!(lab.path("c1/tftp").join(loader).is_file());
    }

    let printed =
        succeeds(&mut lab.baton("setup --dir c1 --dhcp 10.77.0.100-10.77.0.249 --dns 10.78.0.53"));
    assert!(printed.contains("at most 50 machines"), "{printed}");
    succeeds(&mut lab.baton("setup --dir c1 --invite c2=10.77.0.2 --invite c3=10.77.0.3"));
    succeeds(&mut lab.baton("setup --dir c2 --join c2.invitation"));
    for (name, range, hosts) in [
        ("c1", "10.77.0.100 -- 10.77.0.149", ["1", "2", "3"]),
        ("c2", "10.77.0.150 -- 10.77.0.199", ["2", "3", "1"]),
    ] {
        let (line, _) = start(&format!("-C {name}/dnsmasq.conf"));
        assert!(line.contains(range), "{line}");
        let config = lab.read(&format!("{name}/dnsmasq.conf"));
        assert!(config.contains("router,10.77.0.254") && config.contains("dns-server,10.78.0.53"));
        let script = lab.read(&format!("{name}/tftp/baton.ipxe"));
        let tried: Vec<_> = script
            .split("http://10.77.0.")
            .skip(1)
            .map(|rest| &rest[..1])
            .collect();
        assert_eq!(tried, hosts);
    }
    lab.edit("c1/dnsmasq.conf", "port=0", "prot=0");
    fails(&mut lab.baton("setup --dir c1"), "bad option at line");
}

#[test]
#[ignore = "needs root"]
fn dnsmasq_boots_only_the_machines_of_baton_also_behind_a_relay() {
    let (rack, machines) = (Namespace::new(), Namespace::new());
    rack.ip(&[
        &format!(
            "link add rack type veth peer name cable netns {}",
            machines.id()
        ),
        "address add 10.77.0.1/24 dev rack",
        "link set rack up",
        "route add 10.88.0.0/24 via 10.77.0.9",
    ]);
    machines.ip(&[
        "address add 10.77.0.9/24 dev cable",
        "address add 10.88.0.1/32 dev cable",
        "link set cable up",
    ]);
    let lab = Lab {
        namespace: Some(rack),
        ..Lab::new()
    };
    // Returns what the machine with this number is offered through this relay.
    let offer = |number: u8, relay: &str| {
        let mut python = machines.command("python3");
        succeeds(python.args([DHCP_CLIENT, &format!("02:00:00:00:00:0{number}"), relay]))
    };
    let becomes = |number, relay, expected: &str| {
        eventually(expected, || {
            (offer(number, relay).trim() == expected).then_some(())
        });
    };
    let (direct, relay) = ("0.0.0.0", "10.88.0.1");
    let setup = |options: &str| lab.baton(&format!("setup --dir c1 {options}"));
    let dnsmasq = || {
        let mut dnsmasq = lab.command("/usr/sbin/dnsmasq", "-k --no-ping -C c1/dnsmasq.conf");
        Running(dnsmasq.spawn().unwrap())
    };
    succeeds(&mut setup(
        "--name c1 --address 10.77.0.1 --kernel kernel --ramdisk ramdisk --relay 10.88.0.1/24",
    ));
    let proxy = dnsmasq();
    let run = |discovers: &str| {
        let variables = [
            ("BATON__AUTO_DISCOVERY__ENABLED", discovers),
            ("BATON__AUTO_DISCOVERY__DRIVER", "ipmi"),
        ];
        lab.start("c1", &variables)
    };
    let conductor = run("true");
    becomes(2, direct, "proxy");
    drop(conductor);
    let _conductor = run("false");
    becomes(2, direct, "nothing");

    let api = |path: &str, options: &str| {
        let line = format!(
            "-sf --noproxy * --cacert c1/ca.pem -u admin:{} -H X-OpenStack-Ironic-API-Version:latest \
             https://10.77.0.1:6385/v1/{path} {options}",
            lab.password("c1")
        );
        eventually(path, || {
            outcome(&mut lab.command("curl", &line)).0.then_some(())
        });
    };
    api("nodes", r#"--json {"driver":"ipmi","name":"n1"}"#);
    let port = |number| {
        format!(
            r#"--json {{"node_ident":"n1","name":"p{number}","address":"02:00:00:00:00:0{number}"}}"#
        )
    };
    api("ports", &port(1));
    api("ports", &port(3));
    becomes(3, direct, "proxy");
    api("ports/p3", "-X DELETE");
    becomes(3, direct, "nothing");
    for through in [direct, relay] {
        becomes(1, through, "proxy");
        becomes(2, through, "nothing");
    }
    drop(proxy);

    // As the only DHCP server, it gives other machines an address, but no boot file.
    let range = "--dhcp 10.77.0.100-10.77.0.249";
    fails(&mut setup(range), "must have a range");
    fails(
        &mut setup(&format!(
            "{range} --relay 10.88.0.1/24=10.88.1.9-10.88.1.99"
        )),
        "10.88.0.0/24",
    );
    succeeds(&mut setup(&format!(
        "{range} --relay 10.88.0.1/24=10.88.0.100-10.88.0.249"
    )));
    let server = dnsmasq();
    becomes(1, direct, "lease 10.77.0 file undionly.kpxe");
    becomes(2, direct, "lease 10.77.0");
    becomes(
        1,
        relay,
        "lease 10.88.0 router 10.88.0.1 file undionly.kpxe",
    );
    // Each block of this small pool is one address.
    for (number, block) in [(4, 7), (5, 31)] {
        let mac = format!("02:00:00:00:00:0{number}");
        let file = lab.path("c1/hosts").join(format!("test-{number}"));
        std::fs::write(file, format!("{mac},set:block{block}\n")).unwrap();
        let mut python = machines.command("python3");
        python.args([DHCP_CLIENT, &mac, direct, "address"]);
        let expected = format!("lease 10.77.0.{}", 100 + block);
        eventually(&expected, || {
            (succeeds(&mut python).trim() == expected).then_some(())
        });
    }
    drop(server);
    succeeds(&mut setup("--network-boot all --relay none"));
    let _server = dnsmasq();
    becomes(2, direct, "lease 10.77.0 file undionly.kpxe");
    becomes(1, relay, "nothing");
}

#[test]
#[ignore = "needs root"]
fn as_root_it_starts_the_services_and_the_next_commands_need_no_options() {
    let mut unshare = Command::new("unshare");
    unshare.args([
        "--mount",
        "--net",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
    ]);
    let lab = Lab::new();
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    unshare
        .arg(root.join("tests/it/scripts/setup.sh"))
        .arg(BATON)
        .current_dir(&lab.dir);
    let printed = succeeds(&mut unshare);
    for line in [
        "baton.service is running",
        "baton-dnsmasq.service is running",
        "baton-dnsmasq.service is stopped",
        "API           https://10.77.0.1:6385",
        "/etc/baton/conductor.key root:baton 640",
        "/etc/baton/clouds.yaml root:root 600",
        "/etc/baton/authority root:root 700",
        "/var/lib/baton/member.json baton:baton 600",
        "run this as root",
    ] {
        assert!(printed.contains(line), "{line}: {printed}");
    }
}

#[test]
#[ignore = "slow"]
fn an_agent_for_arm64_is_added_updated_and_put_into_invitations() {
    let lab = Lab::new();
    succeeds(&mut lab.first("c1"));
    fs::write(lab.path("arm"), "old ARM agent").unwrap();
    let add = "setup --dir c1 --kernel arm --ramdisk arm --architecture";
    fails(&mut lab.baton(&format!("{add} sparc")), "x86_64, aarch64");
    succeeds(&mut lab.baton(&format!("{add} ARM64")));
    fs::write(lab.path("arm"), "new ARM agent").unwrap();
    succeeds(&mut lab.baton("setup --dir c1 --update-agent"));
    succeeds(&mut lab.baton("setup --dir c1 --invite c2=127.0.0.2"));
    succeeds(&mut lab.baton("setup --dir c2 --join c2.invitation"));
    assert_eq!(lab.read("c2/images/agent.kernel"), KERNEL);
    assert_eq!(
        lab.read("c2/images/agent-aarch64.initramfs"),
        "new ARM agent"
    );
    assert!(
        lab.read("c2/baton.toml")
            .contains("c2/images/agent-aarch64.kernel")
    );
}
