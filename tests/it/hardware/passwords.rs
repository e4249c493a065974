//! Tests of `baton password` with three conductors, and BMCs that lock an account after three
//! refused logins.

#![expect(clippy::expect_used, reason = "helpers of tests")]

use crate::support::{Dev, eventually, exchange, get};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

fn start(nodes: u32, data: &Path) -> Dev {
    let dev = Dev::start(nodes, data);
    let lockout = json!({"kind": "lockout", "after": 3, "for_ms": 600_000});
    let body = json!({"machines": "all", "faults": [lockout]}).to_string();
    exchange(dev.control(), "PUT", "/v1/faults", &body).expect("a fault");
    dev
}

/// Runs `baton password`, and returns whether it has succeeded and what it has printed.
fn password(dev: &Dev, conductor: u8, arguments: &[&str]) -> (bool, String) {
    let output = dev.baton(conductor, &[&["password"], arguments].concat());
    let text = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8_lossy(&text).into(),
    )
}

fn refused_logins(dev: &Dev, name: &str) -> u64 {
    let path = format!("/v1/machines/{}", dev.machine(name)["machine"]);
    let machine = get(dev.control(), &path).expect("a machine");
    assert_eq!(machine["counters"]["logins_locked"], 0, "{name}");
    let refused = machine["counters"]["logins_refused"].as_u64();
    refused.expect("a counter")
}

/// Returns the passwords in a file of `--save`.
fn passwords_in(file: &str) -> BTreeSet<String> {
    let file = baton_inventory::read(&std::fs::read(file).expect("a file")).expect("CSV");
    let machines = file.rows.into_iter().map(|row| row.machine.expect("valid"));
    let passwords = machines.map(|machine| machine.password.expect("a password"));
    passwords.map(|secret| secret.expose().clone()).collect()
}

/// Returns the names of a node with IPMI and of one with Redfish.
fn one_of_each(dev: &Dev) -> [String; 2] {
    let nodes = dev.nodes(1);
    ["ipmi", "redfish"].map(|driver| {
        let found = nodes.iter().find(|(_, node)| node["driver"] == driver);
        found.expect("both drivers").0.clone()
    })
}

#[test]
#[ignore = "slow"]
fn a_rotation_survives_a_conductor_that_is_killed_after_the_command() {
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = start(6, data.path());
    let (hold, names) = (data.path().join("hold"), one_of_each(&dev));
    let audit = data.path().join("audit");
    for (conductor, variable) in [
        (1, ("BATON__LOG__AUDIT_FILE", &*audit)),
        (3, ("BATON_HOLD_WRITES", &*hold)),
    ] {
        let command = dev.terminate(conductor);
        dev.restart_with(&command, &[variable]);
        eventually("it to respond", || dev.nodes(conductor).pop_first());
    }
    for name in dev.nodes(1).keys() {
        dev.pin(name, if names.contains(name) { 3 } else { 2 });
    }
    let has_both = |suffix| {
        let text = std::fs::read_to_string(hold.with_extension(suffix)).ok()?;
        (text.lines().count() == 2).then_some(())
    };
    std::fs::write(&hold, "").expect("writable");
    let file = data.path().join("new.csv");
    let file = file.to_str().expect("text");
    let mut rotation = std::process::Command::new(crate::support::BATON);
    rotation.args(["password", "rotate", "*", "--save", file, "--config"]);
    let rotation = rotation.arg(dev.config(1));
    let output = std::thread::scope(|scope| {
        let rotation = scope.spawn(|| rotation.output().expect("baton starts"));
        eventually("both commands to be due", || has_both("reached"));
        std::fs::remove_file(&hold).expect("removable");
        eventually("both commands to be sent", || has_both("ended"));
        dev.signal_restarted(Signal::KILL);
        rotation.join().expect("no panic")
    });
    assert!(output.status.success(), "{output:?}");

    let passwords = passwords_in(file);
    assert_eq!(passwords.len(), 6);
    for name in dev.nodes(1).keys() {
        // A conductor without an earlier Redfish session tries a refused password in two ways.
        let most = if names.contains(name) { 3 } else { 1 };
        assert!((1..=most).contains(&refused_logins(&dev, name)), "{name}");
    }
    let before = names.each_ref().map(|name| refused_logins(&dev, name));
    let (is_ok, again) = password(&dev, 2, &["rotate", "*", "--from", file]);
    assert!(
        is_ok && again.contains("6 of 6") && !again.contains("changing"),
        "{again}"
    );
    assert_eq!(
        names.each_ref().map(|name| refused_logins(&dev, name)),
        before
    );

    let audit = std::fs::read_to_string(audit).expect("an audit log");
    assert!(audit.contains("/admin/v1/bulk/passwords") && audit.contains("ipmi_password"));
    assert!(!audit.contains(r#"\"file\""#), "{audit}");
    let details = names.map(|name| get(dev.admin(1), &format!("/admin/v1/nodes/{name}")));
    let shown = format!("{output:?} {audit} {details:?} {}", dev.logs());
    assert!(!passwords.iter().any(|one| shown.contains(one)));
}

#[test]
#[ignore = "slow"]
fn declined_shared_and_outside_changes_are_reported_for_each_node() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = start(2, data.path());
    let [ipmi, redfish] = one_of_each(&dev);
    let path = data.path().join("passwords.csv");
    let file = path.to_str().expect("text");
    let write =
        |rows: &str| std::fs::write(file, format!("name,password\n{rows}")).expect("writable");
    let succeeds = |arguments: &[&str]| {
        let (is_ok, text) = password(&dev, 1, arguments);
        assert!(is_ok, "{text}");
    };
    let fails = |arguments: &[&str], parts: &[&str]| {
        let (is_ok, text) = password(&dev, 1, arguments);
        assert!(
            !is_ok && parts.iter().all(|part| text.contains(part)),
            "{text}"
        );
        text
    };

    // A second node of the Redfish BMC. It does not name the system, so it is not a duplicate.
    let mut info = dev.nodes(1)[&redfish]["driver_info"].clone();
    info["redfish_password"] = "password".into();
    let system = &dev.machine(&redfish)["redfish_system_id"];
    let is_named = info["redfish_system_id"].is_string();
    info["redfish_system_id"] = if is_named {
        Value::Null
    } else {
        system.clone()
    };
    let node = json!({"name": "twin", "driver": "redfish", "driver_info": info}).to_string();
    exchange(dev.api(1), "POST", "/v1/nodes", &node).expect("created");
    fails(&["rotate", "twin", "--save", file], &["manage it first"]);
    let manage = r#"{"target": "manage"}"#;
    exchange(dev.api(1), "PUT", "/v1/nodes/twin/states/provision", manage).expect("accepted");
    // Its machine has a node already. The override that the error names must not cost that node.
    let error = eventually("the refusal of twin", || {
        let node = &dev.nodes(1)["twin"];
        node["reservation"].as_null()?;
        node["last_error"].as_str().map(str::to_owned)
    });
    let uuid = &error.split_once("have the UUID ").expect(&error).1[..36];
    let patch = json!([{"op": "add", "path": "/driver_info/redfish_system_uuid", "value": uuid}]);
    exchange(dev.api(1), "PATCH", "/v1/nodes/twin", &patch.to_string()).expect("changed");
    exchange(dev.api(1), "PUT", "/v1/nodes/twin/states/provision", manage).expect("accepted");
    eventually("twin to be manageable", || {
        (dev.nodes(1)["twin"]["provision_state"] == "manageable").then_some(())
    });
    fails(
        &["rotate", &redfish, "--save", file],
        &["node twin uses the same BMC account"],
    );
    assert!(!path.exists());

    // The BMCs decline a short password, and all nodes return to the previous one.
    write(&format!("{ipmi},Tiny-7\n{redfish},Tiny-7\ntwin,Tiny-7\n"));
    let parts = [
        "0 of 3",
        "PropertyValueFormatError",
        "keeps its previous password",
    ];
    let text = fails(&["rotate", "*", "--from", file], &parts);
    assert!(!text.contains("Tiny-7"), "{text}");
    for name in [&ipmi, &redfish, "twin"] {
        let node = get(dev.admin(1), &format!("/admin/v1/nodes/{name}")).expect("a node");
        assert_eq!(node["previous_password"], Value::Null, "{name}");
    }

    fails(&["rotate", "*", "--save", file], &["could not create"]);
    std::fs::remove_file(file).expect("removable");
    succeeds(&["rotate", "*", "--save", file, "--length", "12"]);
    assert_eq!(passwords_in(file).len(), 2);

    // Only one BMC has got the password of the file.
    let credentials = r#"{"username": "admin", "password": "From-elsewhere"}"#;
    let machine = format!(
        "/v1/machines/{}/credentials",
        dev.machine(&redfish)["machine"]
    );
    exchange(dev.control(), "PUT", &machine, credentials).expect("changed");
    let rows = [&ipmi, &redfish, "twin", "nobody"].map(|name| format!("{name},From-elsewhere\n"));
    write(&rows.concat());
    let refuses = format!("{ipmi}: the BMC refuses the new password");
    fails(
        &["set", file],
        &["2 of 4", &refuses, "line 5: nobody: no node has this name"],
    );

    // A rotation replaces that unfinished change.
    std::fs::remove_file(file).expect("removable");
    succeeds(&["rotate", "*", "--save", file]);
    assert!(refused_logins(&dev, &ipmi) > 0 && refused_logins(&dev, &redfish) > 0);
    dev.stop();
}

/// Serves one request as a BMC whose passwords have at most 12 characters, like that of a Cray EX.
fn serve_short_passwords(mut stream: &TcpStream, password: &mut String) -> Option<()> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
    let length = header("content-length: ").unwrap_or("0").parse().ok()?;
    let sent: Value = serde_json::from_reader(reader.take(length)).unwrap_or_default();
    let login = BASE64_STANDARD.encode(format!("root:{password}"));
    let link = |path: &str| json!({"@odata.id": format!("/redfish/v1/{path}")});
    let path = head
        .first()?
        .split(' ')
        .nth(1)?
        .strip_prefix("/redfish/v1")?;
    let (status, body) = match (path.trim_matches('/'), sent["Password"].as_str()) {
        ("", _) => (200, json!({"AccountService": link("AccountService")})),
        _ if header("authorization: Basic ") != Some(&login) => (401, json!({})),
        ("Systems/1", _) => (200, json!({"PowerState": "Off"})),
        ("AccountService", _) => (
            200,
            json!({"MaxPasswordLength": 12, "Accounts": link("Accounts")}),
        ),
        ("Accounts", _) => (200, json!({"Members": [link("Accounts/1")]})),
        ("Accounts/1", None) => (200, json!({"UserName": "root"})),
        ("Accounts/1", Some(new)) if new.len() <= 12 => {
            new.clone_into(password);
            (200, json!({}))
        }
        (_, Some(_)) => (400, json!({})),
        (_, None) => (404, json!({})),
    };
    write!(stream, "HTTP/1.0 {status} Status\r\n\r\n{body}").ok()
}

#[test]
#[ignore = "slow"]
fn a_generated_password_is_as_short_as_the_bmc_demands() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(1, data.path(), &["--conductors=1"]);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    std::thread::spawn(move || {
        let mut password = "initial0".to_owned();
        for stream in listener.incoming().flatten() {
            serve_short_passwords(&stream, &mut password);
        }
    });
    let node = json!({"name": "cray", "driver": "redfish", "driver_info": {
        "redfish_address": format!("http://{address}"), "redfish_system_id": "/redfish/v1/Systems/1",
        "redfish_auth_type": "basic", "redfish_username": "root", "redfish_password": "initial0",
    }});
    exchange(dev.api(1), "POST", "/v1/nodes", &node.to_string()).expect("created");
    let manage = r#"{"target": "manage"}"#;
    exchange(dev.api(1), "PUT", "/v1/nodes/cray/states/provision", manage).expect("accepted");
    eventually("it to be manageable", || {
        (dev.nodes(1)["cray"]["provision_state"] == "manageable").then_some(())
    });
    let file = data.path().join("new.csv");
    let file = file.to_str().expect("text");
    let (is_ok, text) = password(&dev, 1, &["rotate", "cray", "--save", file]);
    assert!(is_ok, "{text}");
    assert_eq!(passwords_in(file).first().map(String::len), Some(12));
}
