//! End-to-end tests of faulty BMCs. They create nodes through the API of a running cluster, and
//! check the text that an operator reads in `last_error`.
//!
//! `docs/reference/bad-bmcs.md` has two tables of BMC faults. The test cases for the first table
//! are parsed from that file. The cases for the second table are written out here.

#![expect(clippy::expect_used, reason = "helpers of tests")]

use crate::support::{BATON, Client, Dev, Running, eventually, exchange, get, on_path};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const TABLE: &str = include_str!("../../../docs/reference/bad-bmcs.md");
/// The numbers of IPMI and Redfish machines, enough for the cases of both tables.
const IPMI: u32 = 11;
const REDFISH: u32 = 16;

/// Returns the case, the protocol and the expected error text of each row of the first table.
fn rows() -> Vec<(&'static str, &'static str, &'static str)> {
    let table = TABLE.split("\n## ").nth(1).expect("the first section");
    let rows = table.lines().filter(|line| line.starts_with("| ")).skip(1);
    rows.map(|line| {
        let mut cells = line.split('|').map(str::trim).skip(1);
        let mut next = || cells.next().expect("a cell");
        (next(), next(), next().trim_matches('`'))
    })
    .collect()
}

struct Bench {
    dev: Dev,
    /// The number of the next unused machine of each protocol.
    next: BTreeMap<&'static str, u32>,
    /// The path of a copy of the simulated BMCs' CA certificate.
    same_ca: String,
}

impl Bench {
    fn start(data: &Path) -> Self {
        let nodes = IPMI + REDFISH;
        let redfish = REDFISH.to_string();
        let mut arguments = vec![
            "--conductors",
            "1",
            "--sync-interval",
            "1",
            "--redfish",
            &redfish,
        ];
        arguments.extend(["--personality", "idrac"]);
        let dev = Dev::start_with(nodes, data, &arguments);
        // Shorten the timeouts, whose defaults are meant for production.
        for conductor in dev.conductors() {
            let file = data.join(format!("conductor-{conductor}/baton.toml"));
            let text = std::fs::read_to_string(&file).expect("readable");
            let short = "[conductor]\npower_state_change_timeout = 3\npower_state_sync_max_retries = 1\n\
                         power_failure_recovery_interval = 1\n";
            std::fs::write(&file, text.replacen("[conductor]\n", short, 1)).expect("writable");
            dev.signal(conductor, Signal::HUP);
        }
        eventually("the conductors to have read their files again", || {
            let changed = "key=\"power_failure_recovery_interval\"";
            (dev.logs().matches(changed).count() == dev.conductors().count()).then_some(())
        });
        let next = BTreeMap::from([("ipmi", 0), ("redfish", IPMI)]);
        let same_ca = data.join("same-ca.pem");
        std::fs::copy(data.join("bmc-ca.pem"), &same_ca).expect("copied");
        let same_ca = same_ca.display().to_string();
        Self { dev, next, same_ca }
    }

    /// Returns the number of a machine that has no fault yet.
    fn machine(&mut self, protocol: &'static str) -> u32 {
        let next = self.next.get_mut(protocol).expect("ipmi or redfish");
        *next += 1;
        assert!(
            *next
                <= if protocol == "ipmi" {
                    IPMI
                } else {
                    IPMI + REDFISH
                }
        );
        *next - 1
    }

    fn control(&self, method: &str, machine: u32, what: &str, body: &Value) {
        let path = format!("/v1/machines/{machine}/{what}");
        exchange(self.dev.control(), method, &path, &body.to_string())
            .expect("the simulator does it");
    }

    /// Sets faults on a BMC, and ends its open sessions.
    fn fault(&self, machine: u32, faults: &Value) {
        self.control("PUT", machine, "faults", faults);
        self.control("DELETE", machine, "sessions", &Value::Null);
    }

    fn patch(&self, node: &str, key: &str, value: &str) {
        self.patch_all(node, &[(key, value)]);
    }

    /// Makes baton open a new connection to the same BMC, by changing an unimportant value in
    /// `driver_info`.
    fn reconnect(&self, node: &str) {
        let ca = ("redfish_verify_ca", &*self.same_ca);
        self.patch_all(node, &[ca, ("redfish_password", "password")]);
    }

    fn patch_all(&self, node: &str, settings: &[(&str, &str)]) {
        let add = |(key, value): &(&str, &str)| json!({"op": "add", "path": format!("/driver_info/{key}"), "value": value});
        let patch = Value::Array(settings.iter().map(add).collect());
        eventually(&format!("{node} to take {patch}"), || {
            let path = format!("/v1/nodes/{node}");
            exchange(self.dev.api(1), "PATCH", &path, &patch.to_string())
        });
    }

    fn power(&self, node: &str, target: &str) {
        let path = format!("/v1/nodes/{node}/states/power");
        let body = json!({"target": target}).to_string();
        eventually(&format!("{node} to accept {target}"), || {
            exchange(self.dev.api(1), "PUT", &path, &body)
        });
    }

    /// Injects the fault that `case` names into an unused machine. `case` comes from a row of the
    /// first table. Returns the node's name.
    fn play(&mut self, case: &str, protocol: &'static str) -> String {
        let machine = self.machine(protocol);
        let node = name(machine);
        match case {
            "wrong or rotated credentials" => {
                let new = json!({"username": "admin", "password": "rotated"});
                self.control("PUT", machine, "credentials", &new);
                self.control("DELETE", machine, "sessions", &Value::Null);
            }
            "account locked by the BMC" => {
                self.fault(
                    machine,
                    &json!({"kind": "lockout", "after": 1, "for_ms": 600_000}),
                );
                // One wrong password locks the account, so the correct password is refused right
                // afterwards.
                self.patch(&node, "redfish_password", "outdated");
                self.await_error(&node, "refused user");
                self.patch(&node, "redfish_password", "password");
            }
            "wrong address, nobody there" => self.patch(&node, "ipmi_address", "127.9.9.9"),
            "wrong address, closed port" => {
                self.patch(&node, "redfish_address", "https://127.9.9.9:9");
            }
            "silent, or hangs" => self.fault(machine, &json!({"kind": "silent"})),
            "out of sessions" => self.fault(machine, &json!({"kind": "session-full"})),
            "out of sessions (iDRAC: RAC0218)" => {
                self.patch(&node, "redfish_auth_type", "session");
                self.fault(machine, &json!({"kind": "session-full"}));
            }
            "busy" => self.fault(machine, &json!({"kind": "busy", "retry_after_s": 1})),
            // The next two faults affect only new connections, so `reconnect` forces one.
            "speaks TLS 1.0 only" => {
                self.fault(machine, &json!({"kind": "old-tls"}));
                self.reconnect(&node);
            }
            "changed certificate" => {
                self.fault(machine, &json!({"kind": "changed-certificate"}));
                self.reconnect(&node);
            }
            "answers with noise" => self.fault(machine, &json!({"kind": "garbage"})),
            "breaks off in the middle" => self.fault(machine, &json!({"kind": "reset-mid-body"})),
            "does not know the state" => {
                self.fault(
                    machine,
                    &json!({"kind": "wrong-state", "reports": "unknown"}),
                );
            }
            other => panic!(
                "docs/reference/bad-bmcs.md has the case `{other}`, which this test cannot play"
            ),
        }
        node
    }

    /// Returns the node's history. The history keeps all errors, whereas `last_error` is cleared by
    /// the next successful read of the BMC.
    fn history(&self, node: &str) -> Option<String> {
        let all = get(
            self.dev.api(1),
            &format!("/v1/nodes/{node}/history?detail=true"),
        )?;
        Some(all.to_string())
    }

    /// Waits until the node's `last_error` contains this text, and returns the node.
    fn await_error(&self, node: &str, expected: &str) -> Value {
        let mut seen = Value::Null;
        let mut turns = 0;
        eventually(&format!("`{expected}` in last_error of {node}"), || {
            seen = get(self.dev.api(1), &format!("/v1/nodes/{node}"))?;
            turns += 1;
            if turns % 100 == 0 {
                eprintln!("{node}: {}", seen["last_error"]);
            }
            let error = seen["last_error"].as_str()?;
            error.contains(expected).then(|| seen.clone())
        })
    }

    /// Waits until the node has a power fault, with this text in `last_error` and
    /// `maintenance_reason`.
    fn await_fault(&self, node: &str, expected: &str) {
        eventually(
            &format!("{node} to be in maintenance for `{expected}`"),
            || {
                let shown = get(self.dev.api(1), &format!("/v1/nodes/{node}"))?;
                let has_text = |key: &str| {
                    shown[key]
                        .as_str()
                        .is_some_and(|text| text.contains(expected))
                };
                assert!(
                    !shown.to_string().contains("outdated"),
                    "a secret in {shown}"
                );
                (shown["fault"] == "power failure"
                    && shown["maintenance"] == true
                    && has_text("maintenance_reason")
                    && has_text("last_error"))
                .then_some(())
            },
        );
    }

    fn recovers(&self, node: &str) {
        eventually(&format!("{node} to be well again"), || {
            let shown = get(self.dev.api(1), &format!("/v1/nodes/{node}"))?;
            (shown["fault"].is_null() && shown["maintenance"] == false).then_some(())
        });
    }

    fn settles(&self, node: &str, power: &str) {
        eventually(&format!("{node} to be {power}"), || {
            let shown = get(self.dev.api(1), &format!("/v1/nodes/{node}"))?;
            let is_idle = shown["reservation"].is_null() && shown["target_power_state"].is_null();
            (is_idle && shown["power_state"] == power).then_some(())
        });
    }
}

fn name(machine: u32) -> String {
    format!("sim-{machine:05}")
}

#[test]
#[ignore = "slow"]
fn every_bad_bmc_is_told_in_last_error_and_no_machine_changes_by_itself() {
    let data = tempfile::tempdir().expect("a directory");
    let mut bench = Bench::start(data.path());
    let mut played = Vec::new();
    for (case, protocol, expected) in rows() {
        played.push((case, bench.play(case, protocol), expected));
    }
    assert!(played.len() >= 16, "{played:?}");

    // A BMC that responds but reports an unknown power state.
    let vague = name(bench.machine("redfish"));
    let null = json!({"kind": "wrong-state", "reports": "unknown"});
    bench.fault(number(&vague), &null);
    // Two BMCs accept power commands and ignore them. Two others restart at about the time of a
    // power command.
    let deaf = [name(bench.machine("ipmi")), name(bench.machine("redfish"))];
    for node in &deaf {
        bench.fault(number(node), &json!({"kind": "ignores-commands"}));
        bench.power(node, "power on");
        // Two reads of the BMC later, `last_error` is cleared, so check it immediately.
        bench.await_error(node, "Failed to set node power state to power on");
    }
    let restarts = [name(bench.machine("ipmi")), name(bench.machine("redfish"))];
    for node in &restarts {
        bench.fault(number(node), &json!({"kind": "reboot", "for_ms": 1500}));
        bench.power(node, "power on");
    }
    // Nodes that must keep working: one with a slow BMC, one whose BMC loses datagrams, and two
    // healthy ones. One of the healthy machines is powered on without baton.
    let late = name(bench.machine("redfish"));
    bench.fault(
        number(&late),
        &json!({"kind": "slow", "min_ms": 300, "max_ms": 700}),
    );
    let lossy = name(bench.machine("ipmi"));
    bench.fault(number(&lossy), &json!({"kind": "loss", "fraction": 0.05}));
    let odd = name(bench.machine("ipmi"));
    let pulled = name(bench.machine("redfish"));
    bench.control("PUT", number(&pulled), "power", &json!({"state": "on"}));
    let fine = [late, lossy, odd.clone(), pulled.clone()];
    let flapping = [name(bench.machine("ipmi")), name(bench.machine("redfish"))];

    // A second node for a machine that already has one.
    let first = &bench.dev.nodes(1)[&odd];
    let twin = json!({"name": "twin", "driver": "ipmi", "driver_info": {
        "ipmi_address": first["driver_info"]["ipmi_address"],
        "ipmi_port": first["driver_info"]["ipmi_port"],
        "ipmi_username": "admin", "ipmi_password": "password",
    }});
    exchange(bench.dev.api(1), "POST", "/v1/nodes", &twin.to_string()).expect("it is made");
    manage(&bench.dev, "twin");

    for (case, node, expected) in &played {
        eprintln!("{case}: {node}");
        bench.await_fault(node, expected);
    }
    bench.await_fault(&vague, "reports no power state");
    bench.await_error("twin", "two nodes cannot control one machine");
    assert_eq!(bench.dev.nodes(1)["twin"]["provision_state"], "enroll");
    // For the BMCs that restarted: either a retry has powered the machine on, or the node's history
    // shows an error. In both cases the node's `power_state` must match the machine.
    for node in &restarts {
        eventually(&format!("{node} to be what its record says"), || {
            let shown = bench.dev.nodes(1).remove(node)?;
            let machine = bench.dev.machine(node)["power"].as_str()?.to_owned();
            let is_idle = shown["reservation"].is_null();
            let is_explained = machine == "on" || bench.history(node)?.contains("BMC");
            (is_idle && is_explained && shown["power_state"] == format!("power {machine}").as_str())
                .then_some(())
        });
    }
    // Two BMCs alternate between reporting on and off, for two seconds each, while their machines
    // are always off. baton believes two reads that agree, so power sync sends a power-off, which
    // has no effect on the machine. The test then removes the fault. Otherwise the BMC could report
    // "on" again when the node recovers, and baton would record that wrong state.
    for node in &flapping {
        let lie = json!({"kind": "flapping", "period_ms": 4000});
        bench.fault(number(node), &lie);
        let id = bench.dev.nodes(1)[node]["uuid"].to_string();
        let id = id.trim_matches('"');
        eventually(&format!("{node} to be forced"), || {
            let logs = bench.dev.logs();
            let forced = |line: &str| {
                line.contains(id) && line.contains("switching it to the recorded state")
            };
            logs.lines().any(forced).then_some(())
        });
        bench.control("DELETE", number(node), "faults", &Value::Null);
        bench.recovers(node);
        bench.settles(node, "power off");
        assert_eq!(bench.dev.machine(node)["power"], "off");
    }
    for node in &fine {
        let shown = &bench.dev.nodes(1)[node];
        assert_eq!(
            (&shown["maintenance"], &shown["fault"]),
            (&json!(false), &Value::Null),
            "{shown}"
        );
        bench.settles(node, "power off");
    }
    assert_eq!(bench.dev.machine(&pulled)["power"], "off");

    // A support bundle describes the failing nodes and contains no password.
    let (config, bundle) = (
        data.path().join("conductor-1/baton.toml"),
        data.path().join("bundle.json"),
    );
    let mut command = Command::new(BATON);
    command
        .arg("support-bundle")
        .arg("--config")
        .args([config, bundle.clone()]);
    assert!(command.status().expect("it starts").success());
    let text = std::fs::read_to_string(bundle).expect("it is written");
    let contents: Value = serde_json::from_str(&text).expect("JSON");
    let nodes = contents["nodes"].as_object().expect("those in trouble");
    let errors = nodes.values().filter(|node| node["last_error"].is_string());
    assert!(errors.count() >= 5, "{nodes:?}");
    assert!(
        !text.contains("\"password\""),
        "the BMCs' password is in it"
    );

    // A node recovers immediately when the operator follows the error message: with new
    // credentials, the right address, or another login method.
    for (case, node, _) in &played {
        let of = number(node);
        let redfish = of >= IPMI;
        let password = if redfish {
            "redfish_password"
        } else {
            "ipmi_password"
        };
        match *case {
            "wrong or rotated credentials" => bench.patch(node, password, "rotated"),
            "wrong address, nobody there" | "wrong address, closed port" => {
                let machine = bench.dev.machine(node);
                let (key, address) = if redfish {
                    ("redfish_address", machine["redfish"].as_str())
                } else {
                    (
                        "ipmi_address",
                        machine["ipmi"].as_str().and_then(|at| at.split(':').next()),
                    )
                };
                let address = address.expect("it has one");
                bench.patch_all(node, &[(key, address), (password, "password")]);
            }
            "out of sessions (iDRAC: RAC0218)" => bench.patch(node, "redfish_auth_type", "basic"),
            "out of sessions" | "busy" | "changed certificate" | "speaks TLS 1.0 only" => {
                bench.control("DELETE", of, "faults", &Value::Null);
            }
            _ => continue,
        }
        bench.recovers(node);
    }
    bench.dev.stop();
}

fn number(node: &str) -> u32 {
    node.trim_start_matches("sim-").parse().expect("a number")
}

fn manage(dev: &Dev, node: &str) {
    let path = format!("/v1/nodes/{node}/states/provision");
    eventually(&format!("{node} to be looked at"), || {
        exchange(dev.api(1), "PUT", &path, r#"{"target": "manage"}"#)
    });
}

// --- Third-party servers -------------------------------------------------------------------------

fn run(program: &Path, arguments: &[&str]) -> Running {
    let child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    Running(
        child.unwrap_or_else(|error| panic!("{}: {error}; run scripts/setup", program.display())),
    )
}

fn tcp_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    listener.local_addr().expect("bound").port()
}

fn listens(port: u16) {
    eventually("a peer to listen", || {
        TcpStream::connect(("127.0.0.1", port)).ok()
    });
}

/// Starts OpenIPMI's simulated BMC with user `admin` and password `secret`. Returns the process and
/// its port.
fn ipmi_sim(dir: &Path) -> (Running, u16) {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
    let port = socket.local_addr().expect("bound").port();
    drop(socket);
    let at = |name: &str| dir.join(name).display().to_string();
    let script = "#!/bin/sh\n[ \"$2 $3\" = 'get power' ] && echo power:0\n";
    std::fs::create_dir(dir.join("state")).expect("made");
    std::fs::write(dir.join("control.sh"), script).expect("written");
    let runs = std::fs::Permissions::from_mode(0o755);
    std::fs::set_permissions(dir.join("control.sh"), runs).expect("set");
    let lan = format!(
        "name \"machine\"\nset_working_mc 0x20\nstartlan 1\naddr 127.0.0.1 {port}\npriv_limit admin\n\
         allowed_auths_admin md5 straight\nguid a123456789abcdefa123456789abcdef\nendlan\n\
         chassis_control \"{} 0x20\"\nuser 2 true \"admin\" \"secret\" admin 10 md5 straight\n",
        at("control.sh")
    );
    std::fs::write(dir.join("lan.conf"), lan).expect("written");
    let machine = "mc_setbmc 0x20\nmc_add 0x20 0x21 no-device-sdrs 0x23 9 8 0x9f 0x0002a2 0xf02\nmc_enable 0x20\n";
    std::fs::write(dir.join("machine.emu"), machine).expect("written");
    let (lan, machine, state) = (at("lan.conf"), at("machine.emu"), at("state"));
    let arguments = ["-c", &lan, "-f", &machine, "-s", &state, "-n"];
    (run(Path::new("ipmi_sim"), &arguments), port)
}

/// bcrypt of `correct-horse-battery`, at the lowest cost.
const HASH: &str = "$2b$04$ndh8GIRUggRxsCeW7/jOverUYhhid81Jr6yNzMWtxA8nEMUpJ2t6y";

/// Starts OpenStack's Redfish emulator with user `admin`. Returns the process and its port.
fn sushy_emulator(dir: &Path) -> (Running, u16) {
    let local = Path::new(env!("CARGO_MANIFEST_DIR")).join(".venv/bin/sushy-emulator");
    let program = Some(local).filter(|file| file.is_file());
    let program = program.or_else(|| on_path(Path::new("sushy-emulator")));
    let port = tcp_port();
    std::fs::create_dir(dir.join("sushy")).expect("made");
    std::fs::write(dir.join("htpasswd"), format!("admin:{HASH}\n")).expect("written");
    let config = format!(
        "SUSHY_EMULATOR_FAKE_DRIVER = True\nSUSHY_EMULATOR_LISTEN_IP = '127.0.0.1'\n\
         SUSHY_EMULATOR_LISTEN_PORT = {port}\nSUSHY_EMULATOR_STATE_DIR = '{}'\nSUSHY_EMULATOR_AUTH_FILE = '{}'\n",
        dir.join("sushy").display(),
        dir.join("htpasswd").display()
    );
    let file = dir.join("emulator.conf");
    std::fs::write(&file, config).expect("written");
    let program = program.expect("sushy-emulator is missing: run scripts/setup");
    (
        run(&program, &["--config", &file.display().to_string()]),
        port,
    )
}

/// Starts an OpenSSL TLS server with a self-signed certificate. Returns the process and its port.
fn s_server(dir: &Path, name: &str, more: &[&str]) -> (Running, u16) {
    let openssl = PathBuf::from("openssl");
    let at = |end: &str| dir.join(format!("{name}.{end}")).display().to_string();
    let (key, certificate) = (at("key"), at("pem"));
    let made = Command::new(&openssl)
        .args([
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-days",
            "2",
            "-subj",
            "/CN=127.0.0.1",
        ])
        .args([
            "-addext",
            "subjectAltName=IP:127.0.0.1",
            "-keyout",
            &key,
            "-out",
            &certificate,
        ])
        .stderr(Stdio::null())
        .status()
        .expect("openssl is missing: run scripts/setup");
    assert!(made.success());
    let port = tcp_port();
    let accept = port.to_string();
    let mut arguments = vec![
        "s_server",
        "-accept",
        &accept,
        "-cert",
        &certificate,
        "-key",
        &key,
        "-quiet",
        "-www",
    ];
    arguments.extend(more);
    (run(&openssl, &arguments), port)
}

/// The real `baremetal` client enrolls nodes whose BMCs are third-party servers. The nodes have
/// wrong passwords, or their server has an obsolete TLS version or an unexpected certificate. The
/// test checks each error, corrects the passwords, and continues.
#[test]
#[ignore = "needs programs"]
fn real_peers_refuse_and_the_record_says_so() {
    let data = tempfile::tempdir().expect("a directory");
    let peers = tempfile::tempdir().expect("a directory");
    let dir = peers.path();
    let (_ipmi_sim, ipmi) = ipmi_sim(dir);
    let (_sushy, sushy) = sushy_emulator(dir);
    let (_old, old) = s_server(dir, "old", &["-tls1", "-cipher", "ALL:@SECLEVEL=0"]);
    let (_new, new) = s_server(dir, "new", &[]);
    let dev = Dev::start_with(
        0,
        data.path(),
        &["--conductors", "1", "--sync-interval", "1"],
    );
    let mut client = Client::start(&dev, 1);
    for port in [sushy, old, new] {
        listens(port);
    }
    // The operator has configured an outdated certificate.
    let ca = dir.join("old.pem").display().to_string();
    let tls = |port: u16| {
        vec![
            format!("redfish_address=https://127.0.0.1:{port}"),
            "redfish_username=admin".to_owned(),
            "redfish_password=wrong".to_owned(),
            format!("redfish_verify_ca={ca}"),
        ]
    };
    let plain = vec![
        format!("redfish_address=http://127.0.0.1:{sushy}"),
        "redfish_username=admin".to_owned(),
        "redfish_password=wrong".to_owned(),
    ];
    let lan = vec![
        "ipmi_address=127.0.0.1".to_owned(),
        format!("ipmi_port={ipmi}"),
        "ipmi_username=admin".to_owned(),
        "ipmi_password=wrong".to_owned(),
    ];
    let peers = [
        ("openipmi", "ipmi", lan, "refused user `admin`"),
        ("sushy", "redfish", plain, "refused user `admin`"),
        ("old-tls", "redfish", tls(old), "TLS"),
        ("stranger", "redfish", tls(new), "failed the TLS check"),
    ];
    for (name, driver, info, _) in &peers {
        let mut create = vec!["node", "create", "--name", name, "--driver", driver];
        for pair in info {
            create.extend(["--driver-info", pair]);
        }
        client.run(&create);
        client.run(&["node", "manage", name]);
    }
    for (name, _, _, expected) in &peers {
        let shown = eventually(&format!("{name} to be refused"), || {
            let shown = dev.nodes(1).remove(*name)?;
            (shown["last_error"].is_string() && shown["provision_state"] == "enroll")
                .then_some(shown)
        });
        let error = shown["last_error"].as_str().unwrap_or_default();
        assert!(error.contains(expected), "{name}: {error}");
        assert!(!error.contains("wrong"), "a secret in {error}");
    }
    for (name, password) in [
        ("openipmi", "ipmi_password=secret"),
        ("sushy", "redfish_password=correct-horse-battery"),
    ] {
        client.run(&["node", "set", name, "--driver-info", password]);
        client.run(&["node", "manage", name]);
        eventually(&format!("{name} to be manageable"), || {
            let shown = dev.nodes(1).remove(name)?;
            (shown["provision_state"] == "manageable" && shown["power_state"] == "power off"
                || shown["power_state"] == "power on")
                .then_some(())
        });
    }
    dev.stop();
}
