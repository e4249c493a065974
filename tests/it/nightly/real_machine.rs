//! The real ironic-python-agent cleans a virtual machine and writes an operating system to its
//! disk. The test then checks that the installed operating system responds. There are two variants:
//! BIOS with virtual media, and UEFI with iPXE. The iPXE variant uses the dnsmasq configuration
//! from `docs/how-to/deployment.md`. A further test boots the same operating system from a volume
//! of a real iSCSI target. The others use what `baton setup` writes.
//!
//! `tests/machine/build` builds the kernel, ramdisk and disk image from packages. A simulated
//! Redfish BMC controls the virtual machine.
//!
//! Quicker: `a_real_agent_writes_what_is_served`.

#![expect(
    clippy::expect_used,
    clippy::unwrap_used,
    reason = "a test of real processes"
)]

use crate::support::namespace::Namespace;
use crate::support::rack::Endpoint;
use crate::support::{
    BATON, Running, Timers, eventually, eventually_within, exchange, get, outcome, send_signal,
    start_conductors, succeeds,
};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Without hardware virtualisation, the ramdisk takes half a minute to boot. On a busy host it
/// takes several minutes.
const TIMEOUT: Duration = Duration::from_secs(400);

#[track_caller]
fn until<T>(what: &str, probe: impl FnMut() -> Option<T>) -> T {
    eventually_within(TIMEOUT, what, probe)
}

/// A process that gets SIGTERM instead of SIGKILL.
struct Service(Running);

impl Drop for Service {
    fn drop(&mut self) {
        // SIGTERM, so that the simulator can stop its virtual machine.
        send_signal(self.0.0.id(), Signal::TERM).ok();
        drop(self.0.0.wait());
    }
}

/// How the machine boots.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BootMethod {
    /// With a BIOS from virtual media; the machine's network is NATed by this host.
    Media,
    /// With UEFI over a network with a DHCP server.
    Network,
}

/// The tap device and the subnet for a network boot. This host is `.1`.
const TAP: &str = "batontest";
const NETWORK: &str = "192.168.77";

pub(super) struct Lab {
    boots: BootMethod,
    pub(super) tools: PathBuf,
    pub(super) dir: tempfile::TempDir,
    pub(super) port: u16,
    _running: Vec<Service>,
}

fn shell(line: &str) -> bool {
    let status = Command::new("sh").args(["-c", line]).status();
    status.unwrap().success()
}

/// Returns the directory with QEMU, firmware, kernel, ramdisk and disk image.
fn build_tools() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let tools = root.join("target/machine");
    std::fs::create_dir_all(&tools).unwrap();
    build(&tools, "build");
    tools
}

/// Runs a script of `tests/machine`. The tests share the directory, so it runs under a lock.
fn build(tools: &Path, script: &str) {
    let script = Path::new(BOOT).with_file_name(script);
    succeeds(
        Command::new("flock")
            .arg(tools.join("lock"))
            .arg(script)
            .arg(tools),
    );
}

impl Lab {
    fn start(boots: BootMethod) -> Self {
        Self::start_with(boots, &[])
    }

    /// `variables` are for `tests/machine/boot`.
    pub(super) fn start_with(boots: BootMethod, variables: &[(&str, &str)]) -> Self {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let tools = build_tools();
        let namespace = Namespace::enter_new();
        let dir = tempfile::tempdir().unwrap();
        let port = Endpoint::loopback().port;
        let path = dir.path().display();
        let (agent, files) = (port + 6, port + 3);
        let (listen, url, append) = match boots {
            BootMethod::Media => (
                format!("127.0.0.1:{files}"),
                format!("http://10.0.2.2:{files}"),
                format!("ipa-advertise-host=127.0.0.1 ipa-advertise-port={agent}"),
            ),
            BootMethod::Network => {
                let listen = format!("{NETWORK}.1:{files}");
                (listen.clone(), format!("http://{listen}"), String::new())
            }
        };
        let config = format!(
            "[DEFAULT]\nhost = \"one\"\nenabled_storage_interfaces = [\"noop\", \"external\"]\n\
             [conductor]\nfile_url_allowed_paths = [\"{}\"]\n\
             [cluster]\nconductor_id = 1\ndata_dir = \"{path}/data\"\nlisten = \"127.0.0.1:{}\"\npeers = [\"1@127.0.0.1:{}\"]\n\
             [api]\nport = {port}\n\
             [admin]\nlisten = \"127.0.0.1:{}\"\n\
             [deploy]\nlisten = \"{listen}\"\nhttp_url = \"{url}\"\nerase_devices_priority = 0\n\
             [agent]\ndeploy_logs_local_path = \"{path}/logs\"\n\
             [pxe]\nkernel_append_params = \"console=ttyS0 quiet mitigations=off ipa-image-download-connection-retries=0 {append}\"\n",
            tools.display(),
            port + 2,
            port + 2,
            port + 1,
        );
        let file = dir.path().join("baton.toml");
        std::fs::write(&file, config).unwrap();
        let start = |command: &mut Command, log: &str| {
            let log = std::fs::File::create(dir.path().join(log)).unwrap();
            Service(Running(
                command.stdout(Stdio::null()).stderr(log).spawn().unwrap(),
            ))
        };
        let mut running = Vec::new();
        if boots == BootMethod::Network {
            namespace.ip(&[
                &format!("tuntap add {TAP} mode tap"),
                &format!("address add {NETWORK}.1/24 dev {TAP}"),
                &format!("link set {TAP} up"),
            ]);
            let recipe = dnsmasq_recipe(root)
                .replace("10.0.0.5:8089", &listen)
                .replace("/srv/tftp", &tools.join("tftp").display().to_string());
            let ours = format!(
                "port=0\ninterface={TAP}\nbind-interfaces\nuser=root\ndhcp-leasefile={path}/leases\nlog-dhcp\nlog-facility=-\n\
                 dhcp-range={NETWORK}.10,{NETWORK}.20\ndhcp-host=02:5a:00:00:00:01,{NETWORK}.10\n"
            );
            let file = dir.path().join("dnsmasq.conf");
            std::fs::write(&file, recipe + &ours).unwrap();
            let conf = format!("--conf-file={}", file.display());
            running.push(start(
                Command::new("dnsmasq").args(["--keep-in-foreground", &conf]),
                "dnsmasq.log",
            ));
        }
        let mut machines = Command::new(BATON);
        machines
            .args(["bmc-sim", "--ipmi", "0", "--redfish", "1", "--no-tls"])
            .args(["--address", "127.0.0.1"])
            .args(["--redfish-port", &(port + 4).to_string()])
            .args(["--control-port", &(port + 5).to_string()])
            .arg("--program")
            .arg(root.join("tests/machine/boot"))
            .envs(variables.iter().copied())
            .env("TOOLS", &tools)
            .env("MACHINE", dir.path())
            .env("AGENT", agent.to_string())
            .env("WEB", (port + 7).to_string());
        if boots == BootMethod::Network {
            machines.env("TAP", TAP);
        }
        running.push(start(&mut machines, "bmc.log"));
        let mut baton = Command::new(BATON);
        let baton = baton.args(["run", "--config"]).arg(&file);
        running.insert(0, Service(start_conductors(baton, Timers::Default)));
        Self {
            boots,
            tools,
            dir,
            port,
            _running: running,
        }
    }

    /// Boots the machine without its BMC, and runs a script of `tests/machine` in the ramdisk.
    pub(super) fn run_script(&self, script: &str, variables: &[(&str, &str)]) {
        until("the machine to be off", || {
            get(self.port, "/v1/nodes/vm").filter(|node| node["power_state"] == "power off")
        });
        succeeds(
            Command::new("timeout")
                .arg(TIMEOUT.as_secs().to_string())
                .args([BOOT, "1", "02:5a:00:00:00:01"])
                .arg(Path::new(BOOT).with_file_name(script))
                .envs(variables.iter().copied())
                .env("TOOLS", &self.tools)
                .env("MACHINE", self.dir.path())
                .env("AGENT", (self.port + 6).to_string())
                .env("WEB", (self.port + 7).to_string()),
        );
        let console = std::fs::read(self.dir.path().join("console")).unwrap();
        assert!(String::from_utf8_lossy(&console).contains("the script has succeeded"));
    }

    /// Requests a provision verb, and waits until the node reaches `state` or fails.
    pub(super) fn provision(&self, body: &Value, state: &str) {
        exchange(
            self.port,
            "PUT",
            "/v1/nodes/vm/states/provision",
            &body.to_string(),
        )
        .expect("accepted");
        let node = until(state, || {
            let node = get(self.port, "/v1/nodes/vm")?;
            let now = node["provision_state"].as_str()?;
            (now == state || now.ends_with("failed")).then_some(node)
        });
        assert_eq!(node["provision_state"], state, "{}", node["last_error"]);
    }

    /// Fetches a page from the instance's port 80.
    fn page(&self, path: &str) -> Option<String> {
        let place = match self.boots {
            BootMethod::Media => format!("127.0.0.1:{}", self.port + 7),
            BootMethod::Network => format!("{NETWORK}.10:80"),
        };
        let place = place.parse().unwrap();
        let mut stream = TcpStream::connect_timeout(&place, Duration::from_secs(2)).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(2))).ok()?;
        write!(stream, "GET {path} HTTP/1.0\r\n\r\n").ok()?;
        let mut text = String::new();
        stream.read_to_string(&mut text).ok()?;
        let (_, body) = text.split_once("\r\n\r\n")?;
        Some(body.to_owned())
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{:#?}", get(self.port + 1, "/admin/v1/nodes/vm"));
            for name in ["bmc.log", "dnsmasq.log", "console"] {
                let log = std::fs::read(self.dir.path().join(name)).unwrap_or_default();
                eprintln!("--- {name}\n{}", String::from_utf8_lossy(&log));
            }
        }
    }
}

/// Returns the DHCP configuration that the manual recommends.
fn dnsmasq_recipe(root: &Path) -> String {
    let guide = std::fs::read_to_string(root.join("docs/how-to/deployment.md")).unwrap();
    let blocks = guide.split("```text\n").skip(1);
    let blocks = blocks.filter_map(|rest| rest.split("```").next());
    let mut recipes = blocks.filter(|block| block.contains("dhcp-boot"));
    let lines = recipes.next().unwrap().lines().map(str::trim);
    lines.map(|line| format!("{line}\n")).collect()
}

#[test]
#[ignore = "needs root"]
fn a_real_agent_cleans_and_deploys_a_virtual_machine() {
    clean_and_deploy(BootMethod::Media);
}

#[test]
#[ignore = "needs root"]
fn a_real_agent_cleans_and_deploys_a_uefi_machine_over_ipxe() {
    clean_and_deploy(BootMethod::Network);
}

/// Enrolls the machine and makes its node `manageable`. Returns the UUID.
pub(super) fn enroll(lab: &Lab) -> Value {
    let (interface, firmware) = match lab.boots {
        BootMethod::Media => ("redfish-virtual-media", "bios"),
        BootMethod::Network => ("ipxe", "uefi"),
    };
    let file = |name: &str| format!("file://{}", lab.tools.join(name).display());
    let node = json!({
        "name": "vm", "driver": "redfish", "boot_interface": interface,
        "driver_info": {
            "redfish_address": format!("http://127.0.0.1:{}", lab.port + 4),
            "redfish_username": "admin", "redfish_password": "password",
            "deploy_kernel": file("kernel"), "deploy_ramdisk": file("ramdisk"),
        },
        "properties": {"capabilities": format!("boot_mode:{firmware}")},
        "instance_info": {"image_source": file("disk.raw")},
    });
    let node = until("the node to be created", || {
        exchange(lab.port, "POST", "/v1/nodes", &node.to_string())
    });
    let port = json!({"node_uuid": node["uuid"], "address": "02:5a:00:00:00:01"});
    exchange(lab.port, "POST", "/v1/ports", &port.to_string()).expect("a port");
    let mode = json!({"target": firmware}).to_string();
    lab.provision(&json!({"target": "manage"}), "manageable");
    exchange(lab.port, "PUT", "/v1/nodes/vm/states/boot_mode", &mode).expect("the mode is set");
    until("the boot mode to be known", || {
        get(lab.port, "/v1/nodes/vm").filter(|node| node["boot_mode"] == firmware)
    });
    node["uuid"].clone()
}

fn clean_and_deploy(boots: BootMethod) {
    let lab = Lab::start(boots);
    enroll(&lab);
    lab.provision(&json!({"target": "provide"}), "available");
    let drive = json!({"user_data": "hello from the config drive"});
    lab.provision(&json!({"target": "active", "configdrive": drive}), "active");
    let page = until("the instance to answer", || lab.page("/"));
    assert_eq!(page, "the instance is up\n");
    let drive = lab.page("/user_data").expect("it shows its config drive");
    assert!(drive.contains("hello from the config drive"), "{drive}");
}

/// The process of the iSCSI target `tgtd`. It is stopped with SIGKILL, because it ignores SIGTERM.
struct Target(Child);

impl Drop for Target {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

#[test]
#[ignore = "needs root"]
fn a_uefi_machine_boots_from_a_volume_of_a_real_target() {
    const PASSWORD: &str = "a ${b} || c #dddd";
    const INITIATOR: &str = "iqn.2026-12.org.example:vm";
    const VOLUME: &str = "iqn.2026-12.org.example:volume";
    let lab = Lab::start(BootMethod::Network);
    let uuid = enroll(&lab);
    let (socket, disk) = (lab.dir.path().join("tgtd"), lab.dir.path().join("volume"));
    std::fs::copy(lab.tools.join("disk.raw"), &disk).unwrap();
    let portal = format!("{NETWORK}.1:{}", lab.port + 7);
    let mut tgtd = Command::new("tgtd");
    tgtd.env("TGT_IPC_SOCKET", &socket).args([
        "--foreground",
        "--iscsi",
        &format!("portal={portal}"),
    ]);
    let _target = Target(tgtd.spawn().expect("run `scripts/setup nightly`"));
    let tgtadm = |line: String| {
        let line = format!(
            "TGT_IPC_SOCKET={} tgtadm --lld iscsi --mode {line}",
            socket.display()
        );
        eventually(&line, || shell(&line).then_some(()));
    };
    for line in [
        format!("target --op new --tid 1 --targetname {VOLUME}"),
        format!(
            "logicalunit --op new --tid 1 --lun 26 --backing-store {}",
            disk.display()
        ),
        format!("account --op new --user vm --password '{PASSWORD}'"),
        "account --op bind --tid 1 --user vm".to_owned(),
    ] {
        tgtadm(line);
    }

    let send = |method: &str, path: &str, body: Value| {
        exchange(lab.port, method, path, &body.to_string()).expect(path)
    };
    let lacks = |word: &str| {
        let validation = get(lab.port, "/v1/nodes/vm/validate").unwrap()["deploy"].to_string();
        assert!(validation.contains(word), "{validation}");
    };
    let patch = json!([
        {"op": "remove", "path": "/instance_info/image_source"},
        {"op": "add", "path": "/storage_interface", "value": "external"},
        {"op": "add", "path": "/automated_clean", "value": false},
    ]);
    send("PATCH", "/v1/nodes/vm", patch);
    lacks("a volume target with boot_index 0");
    let target = json!({
        "node_uuid": uuid, "volume_type": "iscsi", "volume_id": "root", "boot_index": 0,
        "properties": {"target_portal": portal, "target_iqn": VOLUME, "target_lun": 26, "auth_username": "vm", "auth_password": PASSWORD},
    });
    send("POST", "/v1/volume/targets", target);
    lacks("a volume connector of the type iqn");
    send(
        "POST",
        "/v1/volume/connectors",
        json!({"node_uuid": uuid, "type": "iqn", "connector_id": INITIATOR}),
    );
    lab.provision(&json!({"target": "provide"}), "available");
    lab.provision(&json!({"target": "active"}), "active");
    // The target admits the machine only after its first attempt, as after a late detachment.
    until("iPXE to give up its first attempt", || {
        let console = std::fs::read(lab.dir.path().join("console")).ok()?;
        let console = String::from_utf8_lossy(&console);
        console.contains("from the volume; rebooting").then_some(())
    });
    tgtadm(format!(
        "target --op bind --tid 1 --initiator-name {INITIATOR}"
    ));
    let page = until("the instance to answer", || lab.page("/"));
    assert_eq!(page, "the instance is up\n");
    lab.provision(&json!({"target": "deleted"}), "available");
    assert_eq!(
        get(lab.port, "/v1/volume/targets").unwrap()["targets"],
        json!([])
    );
}

/// A rack in a network namespace: a bridge with the address `.1`, and the machine's tap device.
struct Rack {
    running: Vec<Service>,
    namespace: Namespace,
    tools: PathBuf,
    dir: tempfile::TempDir,
}

impl Rack {
    /// Sets up the conductor `c1` with this value of `--dhcp`, which further options can follow.
    fn set_up(dhcp: &str) -> Self {
        let (tools, namespace) = (build_tools(), Namespace::new());
        namespace.ip(&[
            "link add rack up type bridge",
            // A bridge without a running port has no carrier, and takes the MAC of its ports.
            "link add uplink up master rack type veth peer name switch",
            // It must not respond for the bridge's address, which is in the same namespace.
            "link set switch arp off up",
            "link set rack address 02:5a:ff:00:00:01",
            &format!("address add {NETWORK}.1/24 dev rack"),
            &format!("tuntap add {TAP} mode tap"),
            &format!("link set {TAP} master rack up"),
        ]);
        let dir = tempfile::tempdir().unwrap();
        // dnsmasq reads as `nobody`.
        std::fs::set_permissions(&dir, std::fs::Permissions::from_mode(0o755)).unwrap();
        let running = Vec::new();
        let rack = Self {
            running,
            namespace,
            tools,
            dir,
        };
        let mut setup = rack.command(BATON, &format!("setup --dir c1 --name c1 --dhcp {dhcp}"));
        setup.arg("--kernel").arg(rack.tools.join("kernel"));
        succeeds(setup.arg("--ramdisk").arg(rack.tools.join("ramdisk")));
        // The machine then shows on its console why it fails.
        let console = "[pxe]\nkernel_append_params = \"console=ttyS0 quiet mitigations=off\"\n";
        rack.write("c1/baton.toml", &(rack.read("c1/baton.toml") + console));
        rack
    }

    /// Starts dnsmasq and the BMC, enrolls the machine as `vm`, and creates an SSH key.
    /// `variables` are for `tests/machine/boot`.
    fn enroll(&mut self, variables: &[(&str, &str)]) {
        let mut bmc = self.command(
            BATON,
            "bmc-sim --ipmi 0 --redfish 1 --address 127.0.0.1 --redfish-port 8443 --control-port 8444 --program",
        );
        bmc.arg(BOOT).envs(variables.iter().copied());
        self.start(bmc);
        self.start(self.command(
            "/usr/sbin/dnsmasq",
            "-k --log-facility=- -C c1/dnsmasq.conf",
        ));
        until("the BMC", || self.fetch("127.0.0.1:8444/v1/counters"));
        self.write(
            "machines.csv",
            "name,bmc,username,password\nvm,127.0.0.1:8443,admin,password\n",
        );
        succeeds(&mut self.command(BATON, "enroll machines.csv --yes --config c1/baton.toml"));
        succeeds(
            self.command("ssh-keygen", "-q -t ed25519 -f key -N")
                .arg(""),
        );
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.dir.path().join(name), text).unwrap();
    }

    fn command(&self, program: &str, line: &str) -> Command {
        self.command_in(&self.namespace, program, line)
    }

    fn command_in(&self, namespace: &Namespace, program: &str, line: &str) -> Command {
        let mut command = namespace.command(program);
        command.args(line.split(' ')).current_dir(&self.dir);
        command
            .env("TOOLS", &self.tools)
            .env("MACHINE", self.dir.path())
            .env("TAP", TAP);
        command
    }

    fn start(&mut self, mut command: Command) {
        let mut options = std::fs::File::options();
        let log = options
            .create(true)
            .append(true)
            .open(self.dir.path().join("log"));
        let child = command.stdout(Stdio::null()).stderr(log.unwrap()).spawn();
        self.running.push(Service(Running(child.unwrap())));
    }

    fn start_conductor(&mut self) {
        self.start_conductor_with(self.command(BATON, "run --config c1/baton.toml"));
    }

    fn start_conductor_with(&mut self, mut command: Command) {
        self.running
            .push(Service(start_conductors(&mut command, Timers::Default)));
        until("the conductor", || self.fetch("127.0.0.1:6386/readyz"));
    }

    fn ssh(&self, address: &str, line: &str) -> String {
        let options = "-q -F none -i key -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null";
        succeeds(
            self.command("ssh", &format!("{options} debian@{address}"))
                .arg(line),
        )
    }

    fn baton(&self, line: &str) -> String {
        succeeds(&mut self.command(BATON, &format!("{line} --config c1/baton.toml")))
    }

    /// Deploys an image of the tools with the SSH key.
    fn deploy(&self, image: &str, options: &str) -> String {
        let path = format!("c1/images/{image}");
        std::fs::copy(self.tools.join(image), self.dir.path().join(&path)).unwrap();
        self.baton(&format!(
            "deploy vm --image {path} --ssh-key key.pub {options}"
        ))
    }

    /// Asserts that the running system has [`ADDRESS`] in a VLAN on a bond of two ports.
    fn assert_bond_with_vlan(&self) {
        let links: Vec<Value> =
            serde_json::from_str(&self.ssh(ADDRESS, "ip -details -json address")).unwrap();
        let tagged = links
            .iter()
            .find(|link| link["addr_info"][0]["local"] == ADDRESS)
            .unwrap();
        assert_eq!(
            (
                &tagged["linkinfo"]["info_data"]["id"],
                &tagged["addr_info"][0]["prefixlen"]
            ),
            (&json!(120), &json!(24))
        );
        let bond = links
            .iter()
            .find(|link| link["ifname"] == tagged["link"])
            .unwrap();
        let options = &bond["linkinfo"]["info_data"];
        assert_eq!(
            (&options["mode"], &options["miimon"]),
            (&json!("active-backup"), &json!(100))
        );
        assert_eq!(
            links
                .iter()
                .filter(|link| link["master"] == bond["ifname"])
                .count(),
            2
        );
    }

    fn fetch(&self, url: &str) -> Option<String> {
        let mut curl = self.command("curl", &format!("-sf -m 5 --noproxy * http://{url}"));
        let (is_success, body) = outcome(&mut curl);
        is_success.then_some(body)
    }

    fn read(&self, name: &str) -> String {
        let bytes = std::fs::read(self.dir.path().join(name)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into()
    }
}

impl Drop for Rack {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}\n{}", self.read("log"), self.read("console"));
        }
    }
}

const BOOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/machine/boot");

#[test]
#[ignore = "needs root"]
fn three_commands_put_an_ssh_key_on_the_disk_of_a_virtual_machine() {
    let mut rack = Rack::set_up(&format!("{NETWORK}.100-{NETWORK}.129"));
    rack.start_conductor();
    rack.enroll(&[]);
    let dir = rack.dir.path();
    let image = dir.join("c1/images/disk.raw");
    std::fs::copy(rack.tools.join("disk.raw"), &image).unwrap();
    let mut deploy = rack.command(
        BATON,
        "deploy vm --ssh-key key.pub --config c1/baton.toml --image",
    );
    succeeds(deploy.arg(format!("file://{}", image.display())));

    // The installed system serves the config drive that it finds on its disk.
    let leases = rack.read("c1/leases");
    assert_eq!(leases.lines().count(), 1, "{leases}");
    let url = format!("{}/meta_data.json", leases.split(' ').nth(2).unwrap());
    let found: Value = until("the instance", || rack.fetch(&url)?.parse().ok());
    let keys = found["public_keys"].to_string();
    assert!(keys.contains(rack.read("key.pub").trim()), "{found}");
    assert_eq!(found["hostname"], "vm");
}

#[test]
#[ignore = "needs root"]
fn a_virtual_machine_is_qualified_with_the_real_agent() {
    let mut rack = Rack::set_up(&format!("{NETWORK}.100-{NETWORK}.129"));
    rack.start_conductor();
    rack.enroll(&[]);
    // The serial port of the virtual machine is not connected to its BMC.
    let qualify = "qualify vm --level boot --skip console --yes --config c1/baton.toml";
    let output = succeeds(&mut rack.command(BATON, qualify));
    for check in ["network-boot", "media-boot", "restore"] {
        let has_passed = |line: &str| line.contains(check) && line.contains("passed");
        assert!(output.lines().any(has_passed), "{output}");
    }
    assert!(rack.read("console").contains("the ramdisk is up"));
}

#[test]
#[ignore = "needs root"]
fn three_commands_lead_to_an_ssh_login_with_secure_boot_and_a_dark_first_port() {
    let mut rack = Rack::set_up(&format!("{NETWORK}.100-{NETWORK}.129 --virtual-media"));
    build(&rack.tools, "build-cloud-image");
    // Only this process sees the signed loaders as packages of the host.
    let run = format!(
        "mount -t overlay overlay -o \"lowerdir=$TOOLS/signed/usr/lib:/usr/lib\" /usr/lib && exec '{BATON}' run --config c1/baton.toml"
    );
    let mut conductor = rack.command("unshare", "--mount sh -c");
    conductor.arg(run);
    rack.start_conductor_with(conductor);
    rack.enroll(&[("SECURE_BOOT", "1"), ("DARK_MAC", "02:5a:00:00:00:02")]);

    let image = rack.dir.path().join("c1/images/cloud.raw");
    std::fs::copy(rack.tools.join("cloud.raw"), image).unwrap();
    rack.write(
        "user-data",
        "#cloud-config\nwrite_files: [{path: /etc/greeting, content: hello}]\n",
    );
    let printed = succeeds(&mut rack.command(
        BATON,
        "deploy vm --image c1/images/cloud.raw --ssh-key key.pub --user-data user-data --wait=8 --config c1/baton.toml",
    ));
    let (_, rest) = printed.split_once("up at ").expect("an address");
    let address = rest.split_whitespace().next().unwrap();

    let shown = rack.ssh(
        address,
        "hostname; cat /etc/greeting; sudo dmesg; ls /sys/class/net/*/device/vendor",
    );
    assert!(
        shown.starts_with("vm\nhello") && shown.contains("Secure boot enabled"),
        "{shown}"
    );
    assert_eq!(shown.matches("/device/vendor").count(), 2, "{shown}");
}

/// The address of a system in VLAN 120.
const ADDRESS: &str = "192.168.78.7";

/// Returns a rack for a machine with two ports, in which this host is `192.168.78.1` in VLAN 120.
fn rack_with_vlan() -> Rack {
    let mut rack = Rack::set_up(&format!("{NETWORK}.100-{NETWORK}.129"));
    build(&rack.tools, "build-cloud-image");
    rack.namespace.ip(&[
        "tuntap add second mode tap",
        "link set second master rack up",
        "tuntap add trunk mode tap",
        "link set trunk master rack up",
        "tuntap add access mode tap",
        "address add 192.168.78.1/24 dev access",
        "link set access up",
    ]);
    let vlan = Path::new(BOOT).with_file_name("vlan");
    rack.start(rack.command(vlan.to_str().unwrap(), "trunk access 120"));
    rack.start_conductor();
    rack
}

#[test]
#[ignore = "needs root"]
fn a_system_runs_on_a_mirror_with_the_bond_and_the_vlan_of_a_network_file() {
    let mut rack = rack_with_vlan();
    rack.enroll(&[
        ("SECOND_TAP", "second"),
        ("DISKS", "SECOND"),
        ("DISK_SIZE", "5G"),
    ]);
    rack.write(
        "rack.yaml",
        r#"network:
  ethernets: {front: {match: {driver: virtio_net}}}
  bonds: {bond0: {interfaces: [front], parameters: {mode: active-backup}}}
  vlans: {a: {id: 120, link: bond0, addresses: ["{extra/address}"], routes: [{to: default, via: 192.168.78.1}]}}
"#,
    );
    rack.baton(&format!(
        "edit vm --set inspect_interface=agent --set extra/address={ADDRESS}/24"
    ));
    rack.baton("inspect vm");
    let printed = rack.deploy("cloud.raw", "--mirror --network rack.yaml --wait=15");
    assert!(printed.contains(&format!("up at {ADDRESS}")), "{printed}");

    let disks = rack.ssh(
        ADDRESS,
        "lsblk -lsno TYPE $(findmnt -no SOURCE /); cat /proc/mdstat",
    );
    assert!(
        disks.lines().any(|kind| kind == "raid1") && disks.contains("[2/2] [UU]"),
        "{disks}"
    );
    rack.assert_bond_with_vlan();
}

#[test]
#[ignore = "needs root"]
fn a_system_starts_by_kexec_unless_its_kernel_is_refused() {
    let mut rack = Rack::set_up(&format!("{NETWORK}.100-{NETWORK}.129"));
    let config = rack.read("c1/baton.toml");
    rack.write(
        "c1/baton.toml",
        &config.replace("[deploy]\n", "[deploy]\nkexec = true\n"),
    );
    rack.start_conductor();
    rack.enroll(&[]);
    let is_started_by = |loader: &str| {
        let leases = rack.read("c1/leases");
        let url = format!("{}/loader", leases.split(' ').nth(2).unwrap());
        until(loader, || {
            rack.fetch(&url).filter(|found| found.trim() == loader)
        });
    };
    let printed = rack.deploy("disk.raw", "--kexec");
    assert!(printed.contains("started by kexec"), "{printed}");
    is_started_by("kexec");
    rack.baton("power reboot vm");
    is_started_by("firmware");

    let printed = rack.deploy("refused.raw", "--kexec --overwrite");
    assert!(printed.contains("through the firmware"), "{printed}");
    is_started_by("firmware");
}

#[test]
#[ignore = "needs root"]
fn the_running_system_has_the_disk_the_bond_and_the_address_of_the_plan() {
    let mut rack = rack_with_vlan();
    rack.enroll(&[("SECOND_TAP", "second"), ("DISKS", "DATA ROOT")]);
    let baton = |line: &str| rack.baton(line);
    let api = |line: &str| serde_json::from_str::<Value>(&baton(&format!("api {line}"))).unwrap();

    // The BMC is simulated, so the agent has to find the disks.
    baton("edit vm --set inspect_interface=agent");
    baton("inspect vm");
    let address =
        json!({"address": format!("{ADDRESS}/24"), "gateway": "192.168.78.1", "vlan": 120});
    baton(&format!(
        r#"edit vm --set properties/root_device:={{"serial":"root"}} --set extra/static_address:={address}"#
    ));
    let node = api("/v1/nodes/vm")["uuid"].take();
    let group = api(&format!(
        "-X POST /v1/portgroups -f node_uuid:={node} -f mode=active-backup"
    ));
    for mac in ["02:5a:00:00:00:01", "02:5a:00:00:00:02"] {
        let port = api(&format!("/v1/ports?address={mac}"))["ports"][0]["uuid"].take();
        let patch = json!([{"op": "add", "path": "/portgroup_uuid", "value": group["uuid"]}]);
        rack.write("patch.json", &patch.to_string());
        api(&format!(
            "-X PATCH /v1/ports/{} --input patch.json",
            port.as_str().unwrap()
        ));
    }
    std::fs::copy(
        rack.tools.join("cloud.raw"),
        rack.dir.path().join("c1/images/cloud.raw"),
    )
    .unwrap();
    rack.write(
        "user-data",
        "#cloud-config\nwrite_files: [{path: /etc/greeting, content: hello}]\n",
    );
    let deploy = "deploy vm --image c1/images/cloud.raw --ssh-key key.pub --user-data user-data";
    let preview = baton(&format!("{deploy} --dry-run"));
    let row = preview
        .lines()
        .nth(1)
        .unwrap()
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    assert_eq!(
        row,
        format!("vm serial=root: 6 GB the bond {ADDRESS}/24 in VLAN 120")
    );
    assert!(baton(&format!("{deploy} --wait=15")).contains(&format!("up at {ADDRESS}")));

    let show = |line: &str| rack.ssh(ADDRESS, line).trim().to_owned();
    assert_eq!(show("hostname; cat /etc/greeting"), "vm\nhello");
    assert_eq!(show("lsblk -sno SERIAL $(findmnt -no SOURCE /)"), "ROOT");
    rack.assert_bond_with_vlan();
}

#[test]
#[ignore = "needs root"]
fn a_machine_reaches_another_conductor_through_the_dnsmasq_of_a_dead_one() {
    let (mut rack, second) = (Rack::set_up("proxy --network-boot all"), Namespace::new());
    let link = format!(
        "link add c2 up master rack type veth peer name rack netns {}",
        second.id()
    );
    rack.namespace.ip(&[&link]);
    second.ip(&[
        &format!("address add {NETWORK}.2/24 dev rack"),
        "link set rack up",
    ]);
    succeeds(&mut rack.command(BATON, &format!("setup --dir c1 --invite c2={NETWORK}.2")));
    succeeds(&mut rack.command_in(&second, BATON, "setup --dir c2 --join c2.invitation"));
    // c1 runs only baton, and c2 only dnsmasq. The DHCP server of the site knows nothing of them.
    rack.start_conductor();
    let (dnsmasq, options) = ("/usr/sbin/dnsmasq", "-k --log-facility=- -C");
    rack.start(rack.command_in(&second, dnsmasq, &format!("{options} c2/dnsmasq.conf")));
    let range = format!("--dhcp-range={NETWORK}.100,{NETWORK}.129");
    rack.start(rack.command(
        dnsmasq,
        &format!("{options} /dev/null -p0 --pid-file= --leasefile-ro {range}"),
    ));

    rack.start(rack.command(BOOT, "1 02:5a:00:00:00:01 network"));
    // The machine is not enrolled, so its firmware must go on to its next boot device.
    let console = until("the next boot device", || {
        let console = rack.read("console");
        let (before, after) = console.split_once("Nothing to boot")?;
        after.contains("failed to start").then(|| before.to_owned())
    });
    let tried = |host: u8| {
        console
            .find(&format!("http://{NETWORK}.{host}:8089/boot.ipxe"))
            .unwrap()
    };
    assert!(tried(2) < tried(1), "{console}");
}
