//! The consoles of Redfish nodes, tested against simulated BMCs and against real SSH and VNC
//! servers.

#![expect(clippy::unwrap_used, reason = "a test of real processes")]

use crate::support::browser::Browser;
use crate::support::{Client, Dev, Running, eventually, exchange, get, on_path};
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// Starts `baton dev` with one Redfish machine for each of `personalities`, which name the BMC
/// vendors to simulate.
fn dev(data: &TempDir, conductors: &str, personalities: &[&str]) -> (Dev, Vec<Node>) {
    let count = u32::try_from(personalities.len()).unwrap();
    let arguments = [
        "--conductors",
        conductors,
        "--redfish",
        &count.to_string(),
        "--personality",
        &personalities.join(","),
    ];
    let dev = Dev::start_with(count, data.path(), &arguments);
    let nodes = (0..count)
        .map(|number| Node {
            name: format!("sim-{number:05}"),
            api: dev.api(1),
        })
        .collect();
    (dev, nodes)
}

struct Node {
    name: String,
    api: u16,
}

impl Node {
    fn get(&self, below: &str) -> Value {
        eventually(below, || {
            get(self.api, &format!("/v1/nodes/{}{below}", self.name))
        })
    }

    fn send(&self, method: &str, below: &str, body: &Value) {
        let path = format!("/v1/nodes/{}{below}", self.name);
        eventually(&format!("{path} to take {body}"), || {
            exchange(self.api, method, &path, &body.to_string())
        });
    }

    fn set(&self, mut info: Value) {
        info["redfish_password"] = "password".into();
        let keys = info.as_object().unwrap().iter();
        let patch = keys.map(|(key, value)| json!({"op": "add", "path": format!("/driver_info/{key}"), "value": value}));
        self.send("PATCH", "", &patch.collect());
    }

    /// The loopback address of the node's simulated BMC.
    fn bmc(&self) -> String {
        let address = self.get("")["driver_info"]["redfish_address"].to_string();
        address.split(['/', ':']).nth(3).unwrap().to_owned()
    }

    fn enable(&self, enabled: bool) {
        self.send("PUT", "/states/console", &json!({"enabled": enabled}));
    }

    fn open(&self, interface: &str) {
        self.send(
            "PATCH",
            "",
            &json!([{"op": "add", "path": "/console_interface", "value": interface},
                {"op": "add", "path": "/driver_info/redfish_password", "value": "password"}]),
        );
        self.enable(true);
    }

    /// Waits until this field of the console output contains `expected`, and returns the output.
    fn has(&self, field: &str, expected: &str) -> Value {
        let mut last = Value::Null;
        eventually(
            &format!("`{expected}` in the {field} of {}", self.name),
            || {
                let output = self.get("/states/console/output");
                if output != last {
                    eprintln!("{}: {output}", self.name);
                    last = output.clone();
                }
                output[field]
                    .to_string()
                    .contains(expected)
                    .then_some(output)
            },
        )
    }

    fn press(&self, keys: &str) {
        let cursor = &self.has("problem", "null")["cursor"];
        self.send(
            "POST",
            "/states/console/input",
            &json!({"cursor": cursor, "keystrokes": keys}),
        );
    }

    fn echoes(&self, word: &str) -> Value {
        self.press(word);
        self.has("text", word)
    }
}

fn fingerprint(text: &str) -> &str {
    text.split(' ')
        .find(|word| word.starts_with("SHA256:"))
        .unwrap()
}

const VENDORS: [&str; 4] = ["idrac", "ilo", "supermicro", "xcc"];

#[test]
#[ignore = "needs programs"]
fn ssh_consoles_of_four_vendors_hide_the_shell_and_survive_their_conductor() {
    let data = tempfile::tempdir().unwrap();
    let (dev, nodes) = dev(&data, "3", &VENDORS);
    let mut client = Client::start(&dev, 1);
    for node in &nodes {
        dev.pin(&node.name, 2);
        node.open("redfish-ssh");
        let unknown = node
            .has("problem", "is not in redfish_ssh_host_key")
            .to_string();
        node.set(json!({"redfish_ssh_host_key": fingerprint(&unknown)}));
        assert_eq!(
            client.table(&["node", "console", "show", &node.name])["console_info"]["type"],
            "baton"
        );
    }
    for node in &nodes {
        node.press("\x1c\x1b((\r\x1bTT\rstill here");
        node.has("text", "still here");
        let machine = dev.machine(&node.name);
        assert_eq!(machine["power"], "off");
        // Ctrl-^ leaves the simulator's console for the BMC's shell. baton does not know this
        // escape key from its data about BMC vendors. The `power on` that is typed after it must
        // still have no effect.
        node.press("\x1epower on\r");
        node.has("problem", "SSH: ");
        assert_eq!(dev.machine(&node.name)["edges"], machine["edges"]);
    }
    for node in &nodes {
        node.echoes("again");
    }
    dev.kill(2);
    let mut browser = Browser::start(dev.admin(1));
    for node in &nodes {
        let text = format!("{} is taken over", node.name);
        assert!(node.echoes(&text).to_string().contains("still here"));
        browser.shows(&format!("node/{}", node.name), &text);
    }
    dev.stop();
}

/// An SSH server that is started for each connection, with the users `admin` and `console`. It
/// never runs as root.
struct Server {
    dir: TempDir,
    listener: TcpListener,
    user: u32,
}

impl Server {
    /// Prepares a server with a host key of type `key`, and makes the node trust that key. PAM
    /// accepts `password` for the user `admin`.
    fn of(node: &Node, key: &str, password: &str) -> Self {
        let me = rustix::process::getuid();
        let user = if me.is_root() { 65534 } else { me.as_raw() };
        let server = Self {
            dir: tempfile::tempdir().unwrap(),
            listener: TcpListener::bind((node.bmc(), 0)).unwrap(),
            user,
        };
        server.listener.set_nonblocking(true).unwrap();
        std::os::unix::fs::chown(&server.dir, Some(user), None).unwrap();
        let script = format!(
            "echo 'admin:$5$salt$Gcm6FsVtF/Qa77ZKD.iwsJlCVPY0XSMgLJL0Hnww/c1':{user}:$(id -g)::/:/bin/sh >passwd
            echo admin:x:$(id -g): >group
            echo admin:{password}:sshd >passdb
            echo console:x:{user}:$(id -g)::/:/bin/sh >>passwd
            echo console:of-the-console:sshd >>passdb
            mkdir pam
            echo auth required /usr/lib/*/pam_wrapper/pam_matrix.so passdb=$PWD/passdb >pam/sshd
            printf '%s required pam_permit.so\n' account session >>pam/sshd
            ssh-keygen -q -N '' -t {key} -f key
            dropbearconvert openssh dropbear key bear
            ssh-keygen -l -f key.pub"
        );
        let made = server
            .command(Path::new("sh"))
            .args(["-ec", &script])
            .output()
            .unwrap();
        assert!(made.status.success(), "{made:?}");
        node.set(json!({
            "redfish_ssh_port": server.listener.local_addr().unwrap().port(), "redfish_ssh_command": "tr a-z A-Z",
            "redfish_ssh_host_key": fingerprint(str::from_utf8(&made.stdout).unwrap()),
        }));
        server
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.dir).uid(self.user);
        command
    }

    /// Serves the next connection.
    fn accept(&self, program: &Path, arguments: &str) -> Running {
        let (stream, _) = eventually("a connection", || self.listener.accept().ok());
        let (stream, dir) = (OwnedFd::from(stream), self.dir.path());
        // The user that the server runs as might have no access to the program's directory, so run
        // a copy.
        let copy = dir.join(program.file_name().unwrap());
        fs::copy(on_path(program).unwrap(), &copy).unwrap();
        let mut command = self.command(&copy);
        command
            .args(arguments.split_whitespace())
            .stdin(stream.try_clone().unwrap())
            .stdout(stream)
            .env("LD_PRELOAD", "libnss_wrapper.so libpam_wrapper.so")
            .env("NSS_WRAPPER_PASSWD", dir.join("passwd"))
            .env("NSS_WRAPPER_GROUP", dir.join("group"))
            .env("PAM_WRAPPER", "1")
            .env("PAM_WRAPPER_SERVICE_DIR", dir.join("pam"));
        Running(command.spawn().unwrap())
    }

    fn openssh(&self, options: &str) -> Running {
        self.accept(
            Path::new("sshd"),
            &format!("-i -E log -f /dev/null -h key -oUsePAM=yes {options}"),
        )
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap()
    }
}

#[test]
#[ignore = "needs programs"]
fn openssh_and_dropbear_serve_consoles_with_the_algorithms_of_bmcs() {
    let data = tempfile::tempdir().unwrap();
    let (dev, nodes) = dev(&data, "1", &["generic"; 4]);
    let mut running = Vec::new();
    for (node, (key, options)) in nodes.iter().zip([
        ("rsa -b 2048", Some("-oPasswordAuthentication=no -oHostKeyAlgorithms=rsa-sha2-256 -oKexAlgorithms=ecdh-sha2-nistp384 -oCiphers=aes256-gcm@openssh.com")),
        ("rsa -b 2048", Some("-oHostKeyAlgorithms=ssh-rsa -oKexAlgorithms=diffie-hellman-group14-sha256 -oCiphers=aes128-ctr -oMACs=hmac-sha2-256")),
        ("ed25519", Some("-oKexAlgorithms=curve25519-sha256")),
        ("ecdsa", None),
    ]) {
        let server = Server::of(node, key, "password");
        node.open("redfish-ssh");
        let process = match options {
            Some(options) => server.openssh(options),
            None => server.accept(Path::new("/usr/sbin/dropbear"), "-i -r bear"),
        };
        running.push((process, server));
    }
    for node in &nodes {
        node.press("hello\r");
        node.has("text", "HELLO");
        node.press("\x04");
        node.has("problem", "has ended");
    }
    assert!(running[0].1.log().contains("Accepted keyboard-interactive"));
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn a_rented_node_needs_a_separate_user_for_a_console_behind_the_shell() {
    let data = tempfile::tempdir().unwrap();
    let (dev, nodes) = dev(&data, "1", &["generic"]);
    let node = &nodes[0];
    let server = Server::of(node, "ed25519", "password");
    let lessee = json!([{"op": "add", "path": "/lessee", "value": "blue"}]);
    node.send("PATCH", "", &lessee);
    node.open("redfish-ssh");
    node.has("problem", "needs a separate BMC user");
    assert!(server.listener.accept().is_err());

    node.set(json!({"redfish_ssh_username": "console", "redfish_ssh_password": "of-the-console"}));
    let _process = server.openssh("");
    node.press("hello\r");
    node.has("text", "HELLO");
    assert!(server.log().contains("for console"), "{}", server.log());
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn another_host_key_gets_no_password_and_a_refused_one_is_sent_once() {
    let data = tempfile::tempdir().unwrap();
    let (dev, nodes) = dev(&data, "1", &["generic"]);
    let node = &nodes[0];
    let server = Server::of(node, "ed25519", "password");
    node.set(json!({"redfish_ssh_host_key": "SHA256:other", "redfish_verify_ca": false}));
    let without_password =
        r#"[{"op": "add", "path": "/console_interface", "value": "redfish-ssh"}]"#;
    assert_eq!(
        exchange(node.api, "PATCH", "/v1/nodes/sim-00000", without_password),
        None
    );
    node.open("redfish-ssh");
    server.openssh("").0.wait().unwrap();
    node.has("problem", "is not in redfish_ssh_host_key");
    assert!(!server.log().contains("admin"), "{}", server.log());

    let server = Server::of(node, "ed25519", "another");
    server.openssh("").0.wait().unwrap();
    node.has("problem", "refused user");
    assert_eq!(server.log().matches("Failed password").count(), 1);
    eventually("a new attempt to be held back", || {
        node.enable(false);
        node.enable(true);
        node.get("/states/console/output")["problem"]
            .as_str()?
            .contains("the console waits")
            .then_some(())
    });
    assert!(server.listener.accept().is_err());

    // Changing `redfish_ssh_command` removes the stored BMC password. Otherwise a user who does not
    // know the password could run any command on the BMC.
    node.send(
        "PATCH",
        "",
        &json!([{"op": "add", "path": "/driver_info/redfish_ssh_command", "value": "a\rb"}]),
    );
    node.has("problem", "driver_info");
    assert!(node.get("")["driver_info"]["redfish_password"].is_null());
    drop(dev);
}

#[test]
#[ignore = "needs programs"]
fn a_graphical_console_is_a_link_where_the_bmc_has_a_viewer() {
    let data = tempfile::tempdir().unwrap();
    let (dev, nodes) = dev(&data, "3", &[&VENDORS[..], &["generic"]].concat());
    let mut client = Client::start(&dev, 1);
    nodes.iter().for_each(|node| node.open("redfish-graphical"));
    dev.kill(2);
    let mut browser = Browser::start(dev.admin(1));
    for (node, path) in
        nodes
            .iter()
            .zip([Some("console"), Some("irc.html"), Some(""), Some(""), None])
    {
        eventually("the BMC to be asked", || {
            (!node
                .get("/states/console")
                .to_string()
                .contains("connecting"))
            .then_some(())
        });
        let info = &client.table(&["node", "console", "show", &node.name])["console_info"];
        let address = &node.get("")["driver_info"]["redfish_address"];
        assert_eq!(
            info["url"],
            json!(path.map(|path| format!("{}/{path}", address.as_str().unwrap())))
        );
        assert_eq!(
            info["problem"].to_string().contains("no GraphicalConsole"),
            path.is_none()
        );
        let (name, expected) = (
            &node.name,
            path.map_or("no GraphicalConsole", |_| "its own login"),
        );
        browser.shows(&format!("node/{name}"), &format!("{name}.*{expected}"));
    }
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn nova_gets_the_screen_of_a_vnc_server_until_the_tenant_changes() {
    let data = tempfile::tempdir().unwrap();
    let (mut dev, nodes) = dev(&data, "1", &["idrac"]);
    dev.join_cloud("", "[console]\nsocat_address = \"127.0.0.1\"\n");
    let (node, file) = (&nodes[0], data.path().join("vncpasswd"));
    // "password", as `vncpasswd` stores it.
    fs::write(&file, 0xdbd8_3cfd_727a_1458_u64.to_be_bytes()).unwrap();
    let listener = TcpListener::bind((node.bmc(), 0)).unwrap();
    node.set(json!({"redfish_vnc_port": listener.local_addr().unwrap().port(), "redfish_vnc_password": "wrong"}));
    let mut server = Command::new("Xtigervnc");
    server
        .args(
            "-inetd -nolock -nolisten unix -desktop machine -SecurityTypes VncAuth -rfbauth"
                .split(' '),
        )
        .arg(file);
    let _server = Running(server.stdin(OwnedFd::from(listener)).spawn().unwrap());
    node.open("redfish-graphical");
    let nova = |expected: &str| {
        node.get("/states/console");
        let mut python = Command::new(
            on_path(Path::new("nova-novncproxy"))
                .unwrap()
                .with_file_name("python3"),
        );
        python.arg(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/it/scripts/console_vnc.py"
        ));
        python.args([&format!("http://127.0.0.1:{}", node.api), &node.name]);
        let mut nova = Running(python.stdout(Stdio::piped()).spawn().unwrap());
        let line = BufReader::new(nova.0.stdout.as_mut().unwrap())
            .lines()
            .next();
        assert_eq!(line.unwrap().unwrap(), expected);
        nova
    };
    nova("no session with the BMC");
    assert!(dev.logs().contains("check redfish_vnc_password"));
    node.set(json!({"redfish_vnc_password": "password"}));
    assert_eq!(
        node.get("")["driver_info"]["redfish_vnc_password"],
        "******"
    );
    let mut watching = nova("machine");
    node.send(
        "PATCH",
        "",
        &json!([{"op": "add", "path": "/lessee", "value": "next"}]),
    );
    assert!(watching.0.wait().unwrap().success());
    dev.stop();
}
