//! Tests of serial consoles. The BMC is either baton's simulator or OpenIPMI's `ipmi_sim`. The
//! serial line of `ipmi_sim` is a TCP connection to the test, which plays the machine.

#![expect(clippy::expect_used, reason = "a test of real processes")]

use crate::support::rack::{Conductor, Endpoint, Rack};
use crate::support::{
    BATON, Client, DEADLINE, Dev, Running, Timers, eventually, exchange, get, on_path,
    start_conductors,
};
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

fn start(command: &mut Command) -> Running {
    let quiet = command.stdin(Stdio::null()).stdout(Stdio::null());
    Running(quiet.spawn().expect("it starts"))
}

/// Starts `ipmi_sim` on this UDP port. Returns the process, and the TCP listener to which the
/// process connects its serial line.
fn bmc(dir: &Path, port: u16) -> (Running, TcpListener) {
    let path = dir.display();
    let serial = TcpListener::bind("127.0.0.1:0").expect("a port");
    let console = serial.local_addr().expect("an address").port();
    let write = |name: &str, text: String| {
        let file = dir.join(name);
        fs::write(&file, text).expect("writable");
        file
    };
    write("power", "0\n".to_owned());
    let chassis = write(
        "chassis",
        format!(
            "#!/bin/sh\n[ \"$3\" = power ] || exit 0\n\
             if [ \"$2\" = get ]; then echo \"power:$(cat {path}/power)\"; else echo \"$4\" >{path}/power; fi\n"
        ),
    );
    fs::set_permissions(&chassis, fs::Permissions::from_mode(0o700)).expect("executable");
    let lan = write(
        "lan.conf",
        format!(
            "name \"machine\"\nset_working_mc 0x20\nstartlan 1\naddr 127.0.0.1 {port}\npriv_limit admin\n\
             allowed_auths_admin md5\nguid a123456789abcdefa123456789abcdef\nendlan\n\
             sol \"tcp:127.0.0.1:{console}\" 115200\nchassis_control \"{} 0x20\"\n\
             user 2 true \"admin\" \"secret\" admin 10 md5\n",
            chassis.display(),
        ),
    );
    let machine = "mc_setbmc 0x20\nmc_add 0x20 0x21 no-device-sdrs 0x23 9 8 0x9f 0x0002a2 0xf02\nmc_enable 0x20\n";
    let machine = write("machine.emu", machine.to_owned());
    fs::create_dir_all(dir.join("state")).expect("a directory");
    let mut simulator = Command::new("ipmi_sim");
    let simulator = simulator
        .arg("-n")
        .arg("-c")
        .arg(lan)
        .arg("-f")
        .arg(machine);
    (start(simulator.arg("-s").arg(dir.join("state"))), serial)
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "a machine prints in real time, and has no socket of tokio"
)]
#[ignore = "needs programs"]
fn the_error_of_a_failed_boot_has_the_last_lines_of_the_console() {
    let dir = tempfile::tempdir().expect("a directory");
    let (path, port) = (dir.path().display(), Endpoint::loopback().port);
    let (_bmc, serial) = bmc(dir.path(), port + 4);
    // A machine that prints a kernel panic forever.
    std::thread::spawn(move || {
        let (mut line, _) = serial.accept().expect("the BMC connects");
        while line
            .write_all(b"Kernel panic - not syncing: no root\r\n")
            .is_ok()
        {
            std::thread::sleep(Duration::from_millis(300));
        }
    });

    let config = dir.path().join("baton.toml");
    fs::write(&config,
        format!(
            "[DEFAULT]\nhost = \"one\"\nenabled_console_interfaces = [\"ipmitool-socat\"]\n[conductor]\nclean_callback_timeout = 16\n\
             [cluster]\nconductor_id = 1\ndata_dir = \"{path}/data\"\nlisten = \"127.0.0.1:{}\"\n\
             peers = [\"1@127.0.0.1:{}\"]\n[api]\nport = {port}\n[admin]\nlisten = \"127.0.0.1:{}\"\n\
             [deploy]\nlisten = \"127.0.0.1:{}\"\nhttp_url = \"http://127.0.0.1:{}\"\n",
            port + 2,
            port + 2,
            port + 1,
            port + 3,
            port + 3,
        ),
    ).expect("writable");
    let mut run = Command::new(BATON);
    let _baton = start_conductors(run.args(["run", "--config"]).arg(config), Timers::Tuned);
    let node = json!({
        "name": "stuck", "driver": "ipmi", "boot_interface": "ipxe",
        "driver_info": {
            "ipmi_address": "127.0.0.1", "ipmi_port": port + 4, "ipmi_username": "admin", "ipmi_password": "secret",
            "deploy_kernel": "http://127.0.0.1/kernel", "deploy_ramdisk": "http://127.0.0.1/ramdisk",
        },
    });
    let node = eventually("the node to be created", || {
        exchange(port, "POST", "/v1/nodes", &node.to_string())
    });
    let card = json!({"node_uuid": node["uuid"], "address": "52:54:00:00:00:01"});
    exchange(port, "POST", "/v1/ports", &card.to_string()).expect("accepted");
    for (verb, state) in [("manage", "manageable"), ("provide", "clean failed")] {
        let verb = json!({ "target": verb }).to_string();
        exchange(port, "PUT", "/v1/nodes/stuck/states/provision", &verb).expect("accepted");
        if state == "clean failed" {
            let has = |port, path, expected| {
                eventually(expected, || {
                    get(port, path).filter(|response| response.to_string().contains(expected))
                })
            };
            has(port + 1, "/admin/v1/nodes/stuck", "the machine prints");
            // A user joins the console session that baton has already opened to capture the
            // machine's boot output.
            exchange(
                port,
                "PUT",
                "/v1/nodes/stuck/states/console",
                r#"{"enabled": true}"#,
            )
            .expect("accepted");
            has(
                port,
                "/v1/nodes/stuck/states/console/output",
                "Kernel panic",
            );
        }
        let node = eventually(state, || {
            get(port, "/v1/nodes/stuck").filter(|node| node["provision_state"] == state)
        });
        if state == "clean failed" {
            let error = node["last_error"].to_string();
            assert!(error.contains("the machine prints: "), "{error}");
            assert!(error.contains("Kernel panic"), "{error}");
        }
    }
}

const NODE: &str = "/v1/nodes/one";

/// Sends a request for a path below the node, and retries while no conductor can serve it.
fn call(at: &Conductor, method: &str, path: &str, body: &Value) -> (u16, Value) {
    eventually(path, || {
        at.api(method, &format!("{NODE}{path}"), body)
            .filter(|(status, _)| *status != 503)
    })
}

fn read(at: &Conductor, path: &str) -> Value {
    let (status, body) = call(at, "GET", &format!("/states/console{path}"), &Value::Null);
    assert_eq!(status, 200, "{body}");
    body
}

fn enable(at: &Conductor, enabled: bool) {
    eventually("the feature level", || {
        (call(at, "PUT", "/states/console", &json!({"enabled": enabled})).0 == 202).then_some(())
    });
}

/// Waits until the console is connected to the BMC and its output ends with `end`. Returns the
/// output.
fn shows(at: &Conductor, end: &str) -> Value {
    eventually(&format!("the console to show `{end}`"), || {
        let output = read(at, "/output");
        (output["problem"].is_null() && output["text"].as_str()?.ends_with(end)).then_some(output)
    })
}

fn press(at: &Conductor, seen: &Value, keys: &str) -> u16 {
    call(
        at,
        "POST",
        "/states/console/input",
        &json!({"cursor": seen["cursor"], "keystrokes": keys}),
    )
    .0
}

/// Connects to the console like Nova's serial proxy.
fn proxy(at: &Conductor) -> TcpStream {
    let info = &read(at, "")["console_info"];
    assert_eq!(info["type"], "socat");
    let address = info["url"]
        .as_str()
        .and_then(|url| url.strip_prefix("tcp://"));
    let stream = TcpStream::connect(address.expect("a URL")).expect("it listens");
    stream.set_read_timeout(Some(DEADLINE)).expect("a limit");
    stream
}

fn receives(stream: &mut TcpStream, text: &str) {
    let mut got = vec![0; text.len()];
    stream.read_exact(&mut got).expect("it comes");
    assert_eq!(String::from_utf8_lossy(&got), text);
}

/// Types more text than fits into one Serial-over-LAN packet, and waits for the end of the echo.
/// One packet is not enough: `ipmi_sim` drops the first packet of a session if the previous session
/// ended with the same packet number.
fn echoes(stream: &mut TcpStream) {
    stream
        .write_all(format!("{:>40}", "private!").as_bytes())
        .expect("sent");
    let mut echo = Vec::new();
    BufReader::new(stream)
        .read_until(b'!', &mut echo)
        .expect("it comes");
    assert_eq!(echo.trim_ascii(), b"private!");
}

/// A BMC whose machine echoes what is typed.
fn echoing(dir: &Path, port: u16) -> Running {
    let (bmc, serial) = bmc(dir, port);
    std::thread::spawn(move || {
        for line in serial.incoming().flatten() {
            drop(std::io::copy(&mut &line, &mut &line));
        }
    });
    bmc
}

/// Starts conductors with these options in `[console]`, and creates a node whose console is
/// enabled. Returns the conductors, the BMC process and the BMC's port.
fn cluster(dir: &Path, conductors: usize, options: &str) -> (Rack, Running, u16) {
    let places: Vec<Endpoint> = (0..conductors).map(|_| Endpoint::loopback()).collect();
    let port = places[0].port + 4;
    let (mut rack, bmc) = (Rack::configure(dir, &places, None), echoing(dir, port));
    for one in &rack.conductors {
        let config = fs::read_to_string(one.config()).expect("readable");
        let config = config.replace("[conductor]", "enabled_console_interfaces = [\"fake\", \"ipmitool-socat\"]\nenabled_deploy_interfaces = [\"fake\"]\nenabled_boot_interfaces = [\"fake\"]\n[conductor]");
        // Use a long session TTL. Otherwise a slow conductor could lose the node to another
        // conductor, which would close the test's connections.
        let config = config.replace("[api]", "session_ttl_ms = 3000\n[api]");
        let more = format!(
            "audit_file = {:?}\n[console]\nsocat_address = \"127.0.0.1\"\n{options}\n",
            one.dir.join("audit")
        );
        fs::write(one.config(), config + &more).expect("writable");
    }
    rack.start_all();
    let node = json!({
        "name": "one", "driver": "fake-hardware", "console_interface": "ipmitool-socat", "network_interface": "noop",
        "driver_info": {"ipmi_address": "127.0.0.1", "ipmi_port": port, "ipmi_username": "admin", "ipmi_password": "secret"},
    });
    let (status, body) = rack
        .at(1)
        .api("POST", "/v1/nodes", &node)
        .expect("an answer");
    assert_eq!(status, 201, "{body}");
    enable(rack.at(1), true);
    (rack, bmc, port)
}

#[test]
#[ignore = "needs programs"]
fn users_of_all_conductors_share_a_console_that_survives_its_conductor() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut rack, _bmc, _) = cluster(dir.path(), 3, "");
    let seen = shows(rack.at(1), "");
    let mut nova = proxy(rack.at(2));
    let paste: String = (0..200).map(|word| format!("{word} ")).collect();
    nova.write_all(paste.as_bytes()).expect("sent");
    receives(&mut nova, &paste);
    for at in &rack.conductors {
        assert_eq!(press(at, &seen, "\n\x1b]52;c;eA==\x07hunter2"), 202);
        receives(&mut nova, "\nhunter2");
        shows(at, "\nhunter2");
        let audit = fs::read_to_string(at.dir.join("audit")).expect("a log");
        assert!(audit.contains("console/input") && !(audit + &at.log()).contains("hunter2"));
    }
    assert_eq!(press(rack.at(1), &seen, &"x".repeat(5000)), 400);
    assert_eq!(press(rack.at(1), &json!({"cursor": "x"}), "x"), 400);

    // Nova disables and enables the console for each request.
    enable(rack.at(1), false);
    assert_eq!(nova.read(&mut [0]).ok(), Some(0));
    enable(rack.at(1), true);
    assert_eq!(
        read(rack.at(3), "/history?search=HUNT")["lines"][2]["text"],
        "hunter2"
    );
    shows(rack.at(1), "hunter2");

    let owner = owner(&rack);
    copied();
    rack.at_mut(owner).kill();
    let other = rack.at(owner % 3 + 1);
    shows(other, "hunter2");
    echoes(&mut proxy(other));
}

fn owner(rack: &Rack) -> usize {
    let host = call(rack.at(1), "GET", "", &Value::Null).1["conductor"].clone();
    (1..=3)
        .find(|number| host == rack.at(*number).host)
        .expect("an owner")
}

#[expect(
    clippy::disallowed_methods,
    reason = "no request shows a copy before the takeover"
)]
fn copied() {
    std::thread::sleep(Duration::from_secs(2));
}

#[test]
#[ignore = "needs programs"]
fn the_history_follows_the_node_but_not_to_a_tenant_who_comes_with_a_takeover() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut rack, _bmc, _) = cluster(dir.path(), 3, "");
    let first = owner(&rack);
    let (other, host) = (first % 3 + 1, rack.at(first).host.clone());
    shows(rack.at(other), "");
    echoes(&mut proxy(rack.at(other)));
    let history = read(rack.at(other), "/history");
    assert_eq!(history["lines"][0]["text"], "private!");

    // As in an upgrade, the node moves away and comes back to a conductor that has restarted. That
    // conductor has lost the console history in its memory.
    rack.at(other).cluster_ok(&["drain", &host]);
    assert_eq!(read(rack.at(other), "/history"), history);
    rack.at_mut(first).stop();
    rack.at_mut(first).start();
    rack.at(other).cluster_ok(&["undrain", &host]);
    eventually("the node to come back", || {
        (owner(&rack) == first).then_some(())
    });
    assert_eq!(read(rack.at(other), "/history"), history);

    // A change of the lessee must erase the console history, even in the hardest case. The node's
    // conductor is dead, so it cannot trigger the erasure. And the lessee is added and removed
    // again, so the node ends with the same lessee as before.
    copied();
    rack.at_mut(first).kill();
    for change in [
        json!({"op": "add", "path": "/lessee", "value": "next"}),
        json!({"op": "remove", "path": "/lessee"}),
    ] {
        assert_eq!(call(rack.at(other), "PATCH", "", &json!([change])).0, 200);
    }
    assert_eq!(read(rack.at(other), "/history")["lines"], json!([]));
}

#[test]
#[ignore = "needs programs"]
fn the_next_tenant_gets_no_history_and_the_former_one_no_console() {
    let dir = tempfile::tempdir().expect("a directory");
    let (rack, _bmc, _) = cluster(dir.path(), 1, "");
    let at = rack.at(1);
    let go = |verb: &str, state: &str| {
        let (status, body) = call(at, "PUT", "/states/provision", &json!({"target": verb}));
        assert_eq!(status, 202, "{body}");
        eventually(state, || {
            (call(at, "GET", "", &Value::Null).1["provision_state"] == state).then_some(())
        });
    };
    go("manage", "manageable");
    go("provide", "available");
    go("active", "active");
    let redeploy = || {
        go("deleted", "available");
        assert_eq!(
            call(at, "GET", "", &Value::Null).1["console_enabled"],
            false
        );
        assert_eq!(
            call(at, "PUT", "/states/console", &json!({"enabled": true})).0,
            202
        );
        go("active", "active");
    };
    let lease = || {
        drop(call(
            at,
            "PATCH",
            "",
            &json!([{"op": "add", "path": "/lessee", "value": "next"}]),
        ))
    };
    for change in [&redeploy as &dyn Fn(), &lease] {
        let (seen, mut nova) = (shows(at, ""), proxy(at));
        echoes(&mut nova);
        change();
        assert_eq!(nova.read(&mut [0]).ok(), Some(0));
        assert_eq!(shows(at, "")["text"], "");
        assert_eq!(read(at, "/history")["lines"], json!([]));
        assert_eq!(press(at, &seen, "reboot\r"), 409);
    }
}

#[test]
#[ignore = "needs programs"]
fn a_console_comes_back_after_a_restart_of_its_bmc() {
    let dir = tempfile::tempdir().expect("a directory");
    let (rack, bmc, port) = cluster(dir.path(), 1, "");
    let at = rack.at(1);
    let seen = shows(at, "");
    press(at, &seen, "before ");
    shows(at, "before ");
    drop(bmc);
    let _bmc = echoing(dir.path(), port);
    eventually("the loss to be noticed", || {
        read(at, "/output")["problem"].as_str().map(drop)
    });
    press(at, &shows(at, ""), "after");
    shows(at, "before after");
}

#[test]
#[ignore = "needs programs"]
fn unlisted_clients_and_consoles_beyond_the_limit_are_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = Endpoint::loopback().port;
    let options = format!(
        "socat_allowed_clients = [\"::1\"]\nconsoles_max = 1\nport_range = [\"{port}:{}\"]",
        port + 1
    );
    let (rack, _bmc, _) = cluster(dir.path(), 1, &options);
    let at = rack.at(1);
    assert_eq!(
        read(at, "")["console_info"]["url"],
        format!("tcp://127.0.0.1:{port}")
    );
    assert_eq!(proxy(at).read(&mut [0]).ok(), Some(0));
    let node = json!({"name": "two", "driver": "fake-hardware", "console_interface": "ipmitool-socat", "console_enabled": true});
    at.api("POST", "/v1/nodes", &node);
    let response = at.api("GET", "/v1/nodes/two/states/console", &Value::Null);
    assert!(
        format!("{response:?}").contains("consoles_max"),
        "{response:?}"
    );
}

#[test]
#[ignore = "needs programs"]
fn the_page_and_a_terminal_share_the_console_of_a_simulated_machine() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(
        2,
        data.path(),
        &["--conductors", "1", "--personality", "ilo"],
    );
    let graphical =
        r#"[{"op": "add", "path": "/console_interface", "value": "redfish-graphical"}]"#;
    eventually("the interface", || {
        exchange(dev.api(1), "PATCH", "/v1/nodes/sim-00001", graphical)
    });
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/scripts/console.py");
    let admin = format!("http://127.0.0.1:{}", dev.admin(1));
    let tools = on_path(Path::new("playwright")).expect("run scripts/setup");
    let status = Command::new(tools.with_file_name("python3"))
        .args([script, BATON, &admin])
        .status();
    assert!(status.expect("Python starts").success());
    // baton opens no TCP port for a console unless the operator configures one.
    let shown = Client::start(&dev, 1).table(&["node", "console", "show", "sim-00000"]);
    assert_eq!(shown["console_info"]["type"], "baton");
    dev.stop();
}
