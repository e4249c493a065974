//! `baton enroll` with simulated machines.

#![expect(clippy::expect_used, reason = "helpers of tests")]

mod edits;
mod existing_systems;

use crate::support::{BATON, Dev, Running, eventually, exchange, get, machine, reaches};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tempfile::TempDir;

const PASSWORD: &str = "r1ght-Secret";
const PIN: &str = "redfish_certificate_sha256";

/// A cluster without nodes. The first half of the machines has IPMI, and the second half Redfish.
struct Site {
    dev: Dev,
    data: TempDir,
}

impl Site {
    fn start(machines: u32, conductors: &str) -> Self {
        Self::start_with(machines, conductors, &[])
    }

    fn start_with(machines: u32, conductors: &str, more: &[&str]) -> Self {
        Self::start_configured(machines, conductors, more, &[])
    }

    fn start_configured(
        machines: u32,
        conductors: &str,
        more: &[&str],
        options: &[(&str, &str)],
    ) -> Self {
        let data = tempfile::tempdir().expect("a directory");
        let audit = data.path().join("audit.log").display().to_string();
        // A refused login can then be retried after 3 s.
        let mut variables = vec![("BATON__SYNC_POOL__AUTH_BREAKER_OPEN", "36")];
        variables.extend(options);
        if conductors == "1" {
            variables.push(("BATON__LOG__AUDIT_FILE", &audit));
        }
        let arguments = ["--conductors", conductors, "--step-delay", "100"];
        let arguments = [&arguments, more].concat();
        let dev = Dev::start_configured(machines, &data.path().join("dev"), &arguments, &variables);
        for name in dev.nodes(1).keys() {
            let path = format!("/v1/nodes/{name}");
            exchange(dev.api(1), "DELETE", &path, "").expect("it is deleted");
        }
        let site = Self { dev, data };
        let login = json!({"machines": "all", "username": "admin", "password": PASSWORD});
        site.control("credentials", &login);
        exchange(site.dev.control(), "DELETE", "/v1/counters", "").expect("they are reset");
        site
    }

    fn control(&self, path: &str, body: &Value) {
        let (path, body) = (format!("/v1/{path}"), body.to_string());
        exchange(self.dev.control(), "PUT", &path, &body).expect("the simulator accepts it");
    }

    fn simulated(&self, number: u32) -> Value {
        get(self.dev.control(), &format!("/v1/machines/{number}")).expect("it is simulated")
    }

    /// Host and port of a BMC, without a hint at its protocol.
    fn bmc(&self, number: u32) -> String {
        let machine = self.simulated(number);
        let address = machine["ipmi"].as_str().or(machine["redfish"].as_str());
        address.expect("an address").replace("https://", "")
    }

    fn write(&self, lines: &[String]) -> PathBuf {
        let path = self.data.path().join("machines.csv");
        std::fs::write(&path, lines.join("\n")).expect("it is written");
        path
    }

    /// Runs `baton enroll`, checks its exit code, and returns all that it has printed.
    fn enroll(&self, conductor: u8, file: &Path, options: &[&str], code: i32) -> String {
        let arguments = [&["enroll", file.to_str().expect("UTF-8")], options].concat();
        let output = self.dev.baton(conductor, &arguments);
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        eprintln!("$ baton {}\n{text}", arguments.join(" "));
        assert_eq!(output.status.code(), Some(code));
        assert!(!text.contains("Secret"));
        text
    }

    fn node(&self, name: &str) -> Value {
        get(self.dev.api(1), &format!("/v1/nodes/{name}")).expect("it is enrolled")
    }

    fn admin(&self, name: &str) -> Value {
        get(self.dev.admin(1), &format!("/admin/v1/nodes/{name}")).expect("it is enrolled")
    }

    fn ports(&self, name: &str) -> Vec<String> {
        let ports = get(self.dev.api(1), &format!("/v1/nodes/{name}/ports")).expect("a list");
        let ports = ports["ports"].as_array().into_iter().flatten();
        let macs = ports.filter_map(|port| port["address"].as_str());
        macs.map(str::to_owned).collect()
    }

    fn macs(&self, name: &str) -> usize {
        self.ports(name).len()
    }

    fn set(&self, name: &str, values: &[(&str, Value)]) {
        let add =
            |(path, value): &(&str, Value)| json!({"op": "add", "path": path, "value": value});
        let patch = Value::from_iter(values.iter().map(add)).to_string();
        let path = format!("/v1/nodes/{name}");
        eventually("a patch", || {
            exchange(self.dev.api(1), "PATCH", &path, &patch)
        });
    }

    /// Checks at the BMCs that they have the passwords of a file, by enrolling them anew from it.
    fn assert_passwords(&self, saved: &Path, names: &[&str]) {
        for name in names {
            let path = format!("/v1/nodes/{name}");
            eventually("a deletion", || {
                exchange(self.dev.api(1), "DELETE", &path, "")
            });
        }
        let all = format!("{0} of {0} machines succeeded", names.len());
        assert_line(&self.enroll(1, saved, &["--yes"], 0), &[&all]);
    }
}

fn assert_line(text: &str, parts: &[&str]) {
    let has_all = |line: &str| parts.iter().all(|part| line.contains(part));
    assert!(text.lines().any(has_all), "no line has {parts:?}");
}

#[test]
#[ignore = "needs programs"]
fn a_spreadsheet_becomes_nodes_that_deploy_and_a_second_run_changes_nothing() {
    let site = Site::start(4, "1");
    site.control("machines/1/power", &json!({"state": "on"}));
    let row = |name: &str, number, rest: &str| {
        format!("{name};{};admin;{PASSWORD};{rest}", site.bmc(number))
    };
    let mut lines = vec![
        "Name;BMC address;User;Password;Rack;IP address;Gateway".to_owned(),
        row("off", 0, "Rack 12;192.0.2.101/24;192.0.2.1"),
        row("running", 1, ";;"),
        row("red", 2, "Rack 12;;"),
    ];
    let file = site.write(&lines);

    let body = json!({"file": STANDARD.encode(lines.join("\n"))}).to_string();
    let preview = exchange(site.dev.admin(1), "POST", "/admin/v1/enroll/preview", &body);
    let machines = &preview.expect("one document")["machines"];
    let ipmi = json!({
        "place": "line 2", "node": "off", "bmc": site.bmc(0), "protocol": "ipmi", "rack": "rack-12",
        "action": "create", "error": null, "certificate": null, "warning": machines[0]["warning"],
    });
    assert_line(&ipmi["warning"].to_string(), &["uses IPMI", "Redfish: "]);
    assert_eq!(machines[0], ipmi);
    assert_eq!(machines[2]["protocol"], "redfish");
    let sha256 = machines[2]["certificate"]["sha256"].as_str().expect("TLS");
    let shown = site.enroll(1, &file, &["--dry-run"], 0);
    assert_line(&shown, &[&site.bmc(2), sha256, "CN="]);
    assert_line(&site.enroll(1, &file, &[], 1), &["--yes", "--trust"]);
    assert!(site.dev.nodes(1).is_empty());
    let counters = get(site.dev.control(), "/v1/counters").expect("the simulator responds");
    assert_eq!(counters["counters"]["logins"], 0);

    let printed = site.enroll(1, &file, &["--trust", sha256, "--rack", "R1"], 0);
    assert_line(&printed, &["running: ", "`baton deploy` will find"]);
    assert_eq!(site.simulated(1)["commands"], 0);
    for (name, rack) in [("off", "rack-12"), ("running", "r1"), ("red", "rack-12")] {
        let node = site.node(name);
        assert_eq!(node["provision_state"], "manageable");
        assert_eq!(node["resource_class"], "baremetal");
        assert_eq!(node["boot_interface"], "ipxe");
        assert_eq!(site.admin(name)["rack"], rack);
        assert_eq!(site.macs(name) == 0, name == "running", "{name}");
    }
    let address = json!({"address": "192.0.2.101/24", "gateway": "192.0.2.1", "nameservers": []});
    assert_eq!(site.node("off")["extra"]["static_address"], address);
    let red = site.node("red");
    assert_eq!(red["driver_info"][PIN], sha256);
    assert_eq!(red["driver_info"].get("redfish_auth_type"), None);
    assert!(red["properties"]["memory_mb"].as_u64() > Some(0));

    let name = machine(&site.dev, "redfish");
    site.dev.provision(&name, "provide");
    reaches(&site.dev, 1, &name, "available");
    site.dev.provision(&name, "active");
    reaches(&site.dev, 1, &name, "active");

    assert_line(&site.enroll(1, &file, &[], 0), &["3 unchanged"]);
    // With a further row, the conductor goes through the other rows too. A node also stores
    // what it reads in the background, so the first attempt can see a new revision.
    lines.push(row("", 3, ";;"));
    let file = site.write(&lines);
    let unnamed = format!("/v1/nodes/node-{}", site.bmc(3).replace(['.', ':'], "-"));
    let revisions = || ["off", "running", "red"].map(|name| site.admin(name)["revision"].as_u64());
    eventually("a run that changes no other node", || {
        let before = revisions().map(|revision| revision.expect("a revision"));
        site.enroll(1, &file, &["--yes"], 0);
        exchange(site.dev.api(1), "DELETE", &unnamed, "").expect("it has the default name");
        (before.map(Some) == revisions()).then_some(())
    });
    assert_eq!(site.node("red")["provision_state"], "active");

    let audit = std::fs::read_to_string(site.data.path().join("audit.log")).expect("a log");
    assert!(audit.contains("/admin/v1/enroll") && audit.contains(sha256));
    for secret in [PASSWORD, &STANDARD.encode(lines.join("\n"))[..40]] {
        assert!(!audit.contains(secret) && !site.dev.logs().contains(secret));
    }
    site.dev.stop();
}

#[test]
fn bad_rows_are_reported_and_a_wrong_password_is_tried_once() {
    let site = Site::start(6, "1");
    let closed = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr());
    let closed = closed.expect("a free port");
    let file = |password: &str| {
        site.write(&[
            "name,bmc,user,password,mac".to_owned(),
            format!("good,{},admin,{PASSWORD},00:00:5e:00:53:01", site.bmc(0)),
            format!("ipmi,{},admin,{password},00:00:5e:00:53:02", site.bmc(1)),
            format!("red,{},admin,{password},", site.bmc(3)),
            format!("nowhere,{closed},admin,{PASSWORD},"),
            format!("bare,{},,,", site.bmc(4)),
            format!("two words,{},admin,{PASSWORD},", site.bmc(5)),
        ])
    };
    let refused = |number| site.simulated(number)["counters"]["logins_refused"].as_u64();
    let mut counts = Vec::new();
    for _ in 0..2 {
        let printed = site.enroll(1, &file("wrong-Secret"), &["--yes"], 1);
        assert_line(&printed, &["line 3: ipmi: ", "refused user"]);
        assert_line(&printed, &["line 4: red: ", "refused user"]);
        assert_line(&printed, &["line 5: nowhere: ", "Redfish: ", "IPMI: "]);
        assert_line(&printed, &["line 6: bare: ", "--username"]);
        assert_line(&printed, &["line 7: ", "name"]);
        counts.push([refused(1), refused(3)]);
    }
    // The simulator learns of a wrong IPMI password only if the client tells it.
    assert!(
        counts[0] == counts[1] && counts[0][0] <= Some(1),
        "{counts:?}"
    );
    assert_eq!(refused(3), Some(1));
    assert_eq!(site.node("good")["provision_state"], "manageable");
    assert_eq!(site.node("red")["provision_state"], "enroll");

    let secret = site.data.path().join("password");
    std::fs::write(&secret, format!("{PASSWORD}\r\n")).expect("it is written");
    let secret = secret.to_str().expect("UTF-8");
    let options = ["--yes", "--username", "admin", "--password-file", secret];
    assert_line(&site.enroll(1, &file(PASSWORD), &options, 1), &["4 of 6"]);
    for name in ["ipmi", "red", "bare"] {
        assert_eq!(site.node(name)["provision_state"], "manageable");
    }

    let conflicts = site.write(&[
        "name,bmc,user,password,mac".to_owned(),
        format!("good,{},admin,{PASSWORD},", site.bmc(2)),
        format!("new,{},admin,{PASSWORD},00:00:5e:00:53:02", site.bmc(5)),
        format!("renamed,{},admin,{PASSWORD},", site.bmc(0)),
        format!("red,{},admin,old-Secret,", site.bmc(3)),
    ]);
    let printed = site.enroll(1, &conflicts, &["--yes"], 1);
    assert_line(&printed, &["line 2: ", "name belongs to node good"]);
    assert_line(&printed, &["line 3: ", "MAC address belongs to node ipmi"]);
    assert_line(&printed, &["line 4: ", "already enrolled as node good"]);
    assert_line(&printed, &["other credentials", "red"]);
    assert_line(&printed, &["line 5", "red", "unchanged"]);

    let (header, padding) = ("name,bmc,notes".to_owned(), "x".repeat(200));
    let rows = (0..12_000).map(|number| format!("n{number},,{padding}"));
    let large = site.write(&Vec::from_iter([header].into_iter().chain(rows)));
    let output = site
        .dev
        .baton(1, &["enroll", large.to_str().expect("UTF-8")]);
    assert_line(
        &String::from_utf8_lossy(&output.stderr),
        &["12000 of 12000"],
    );

    let huge = std::fs::File::create(&conflicts).and_then(|file| file.set_len(1 << 30));
    huge.expect("a sparse file");
    assert_line(&site.enroll(1, &conflicts, &[], 1), &["larger than 32 MiB"]);
    site.dev.stop();
}

#[test]
#[ignore = "slow"]
fn a_password_that_the_first_bmcs_refuse_is_not_sent_to_the_others() {
    let site = Site::start_with(12, "1", &["--redfish", "12"]);
    let file = |password: &str| {
        let rows = (0..12).map(|number| format!("m{number},{},admin,{password}", site.bmc(number)));
        let header = "name,bmc,user,password".to_owned();
        site.write(&Vec::from_iter([header].into_iter().chain(rows)))
    };
    for expected in [4, 8] {
        let printed = site.enroll(1, &file("wrong-Secret"), &["--yes"], 1);
        assert_line(&printed, &["not tried, because 4 other BMCs have refused"]);
        let refused = |number| site.simulated(number)["counters"]["logins_refused"].as_u64();
        assert_eq!((0..12).filter_map(refused).sum::<u64>(), expected);
    }
    assert_line(
        &site.enroll(1, &file(PASSWORD), &["--yes"], 0),
        &["12 of 12"],
    );
    site.dev.stop();
}

#[test]
fn a_changed_certificate_is_accepted_only_by_its_sha_256() {
    let site = Site::start(2, "1");
    let file = |password: &str| {
        let row = format!("red,{},admin,{password}", site.bmc(1));
        site.write(&["name,bmc,user,password".to_owned(), row])
    };
    let login = json!({"username": "admin", "password": "other"});
    site.control("machines/1/credentials", &login);
    site.enroll(1, &file(PASSWORD), &["--yes"], 1);
    let login = json!({"username": "admin", "password": PASSWORD});
    site.control("machines/1/credentials", &login);
    site.enroll(1, &file(PASSWORD), &[], 1);
    let path = file(PASSWORD).display().to_string();
    eventually("a retry that the budget allows", || {
        let output = site.dev.baton(1, &["enroll", &path, "--retry-logins"]);
        let is_held_back = String::from_utf8_lossy(&output.stdout).contains("not log in again for");
        assert_ne!(output.status.success(), is_held_back, "{output:?}");
        output.status.success().then_some(())
    });
    let pin = || site.node("red")["driver_info"][PIN].clone();
    let first = pin();

    site.control("machines/1/faults", &json!({"kind": "changed-certificate"}));
    let printed = site.enroll(1, &file(PASSWORD), &["--yes"], 1);
    let (_, rest) = printed.split_once("FILE --trust ").expect("the advice");
    let trust = ["--trust", &rest[..64]];
    let printed = site.enroll(1, &file("old-Secret"), &trust, 1);
    assert_line(&printed, &["line 2: ", "current user name and password"]);
    assert_eq!(pin(), first);

    site.enroll(1, &file(PASSWORD), &trust, 0);
    assert_eq!(pin(), trust[1]);
    let read = get(
        site.dev.admin(1),
        "/admin/v1/nodes/red/redfish?path=/redfish/v1/Systems",
    );
    assert!(read.expect("the node logs in")["Members"].is_array());
    site.dev.stop();
}

#[test]
#[ignore = "slow"]
fn another_conductor_continues_an_interrupted_run() {
    let site = Site::start(6, "3");
    let mut lines = vec!["name,bmc,user,password".to_owned()];
    lines.extend((3..6).map(|number| format!("n{number},{},admin,{PASSWORD}", site.bmc(number))));
    let file = site.write(&lines);
    let slow = json!([{"kind": "slow", "min_ms": 500, "max_ms": 500}]);
    site.control("faults", &json!({"machines": "all", "faults": slow}));
    let mut command = Command::new(BATON);
    command.args(["enroll", "--yes"]).arg(&file);
    command.arg("--config").arg(site.dev.config(2));
    let mut first = Running(command.spawn().expect("baton starts"));
    eventually("a node", || (!site.dev.nodes(1).is_empty()).then_some(()));
    site.dev.kill(2);
    assert!(!first.0.wait().expect("it ends").success());
    exchange(site.dev.control(), "DELETE", "/v1/faults", "").expect("they are cleared");
    eventually("a leader", || get(site.dev.api(3), "/v1/nodes"));

    site.enroll(3, &file, &["--yes"], 0);
    let nodes = site.dev.nodes(1);
    assert_eq!(Vec::from_iter(nodes.keys()), ["n3", "n4", "n5"]);
    for (name, node) in &nodes {
        assert_eq!(node["provision_state"], "manageable");
        assert!(site.macs(name) > 0);
    }
    site.dev.stop();
}

#[test]
fn a_bmc_with_several_systems_needs_a_row_for_each() {
    let site = Site::start(1, "1");
    let tree = site.data.path().join("tree");
    let link = |path: &str| json!({"@odata.id": format!("/redfish/v1/{path}")});
    let system = json!({"PowerState": "Off"});
    for (path, resource) in [
        ("", json!({"Systems": link("Systems")})),
        (
            "Systems",
            json!({"Members": [link("Systems/A"), link("Systems/B")]}),
        ),
        ("Systems/A", system.clone()),
        ("Systems/B", system),
    ] {
        let folder = tree.join("redfish/v1").join(path);
        std::fs::create_dir_all(&folder).expect("a folder");
        std::fs::write(folder.join("index.json"), resource.to_string()).expect("it is written");
    }
    let mut command = Command::new(BATON);
    command.args(["bmc-sim", "--address", "127.0.0.1", "--tree"]);
    command.arg(tree).stdout(Stdio::piped());
    command.args(["--redfish-port=0", "--ipmi-port=0", "--control-port=0"]);
    let mut simulator = Running(command.spawn().expect("baton starts"));
    let mut printed = BufReader::new(simulator.0.stdout.take().expect("it is piped")).lines();
    let line = printed.find_map(|line| line.ok().filter(|line| line.contains("https://")));
    let line = line.expect("its address");
    let bmc = line.split_whitespace().nth(1).expect("a URL");
    let bmc = bmc.trim_start_matches("https://");

    let header = "name,bmc,user,password,system id,mac".to_owned();
    let row =
        |name: &str, system: &str, mac: &str| format!("{name},{bmc},admin,password,{system},{mac}");
    let (a, b) = ("/redfish/v1/Systems/A", "/redfish/v1/Systems/B");
    let vague = [header.clone(), row("chassis", "", "")];
    let printed = site.enroll(1, &site.write(&vague), &["--yes"], 1);
    assert_line(
        &printed,
        &["line 2: chassis: ", a, b, "the protocol `ipmi`"],
    );

    // These systems report no hardware, which matters only to a row without a MAC address.
    let mut rows = [header, row("a", a, "00:00:5e:00:53:0a"), row("b", b, "")];
    let printed = site.enroll(1, &site.write(&rows), &["--yes"], 1);
    assert_line(&printed, &["a: its hardware stays unknown", "memory_mb"]);
    assert_line(&printed, &["line 3: b: ", "add a MAC address"]);
    rows[2] = row("b", b, "00:00:5e:00:53:0b");
    site.enroll(1, &site.write(&rows), &[], 0);
    let nodes = site.dev.nodes(1);
    assert_eq!(Vec::from_iter(nodes.keys()), ["a", "b"]);
    assert!(
        nodes
            .values()
            .all(|node| node["provision_state"] == "manageable")
    );

    let printed = site.enroll(1, &site.write(&vague), &["--yes"], 1);
    assert_line(&printed, &["line 2: chassis: ", a, b]);
    site.dev.stop();
}

#[test]
#[ignore = "slow"]
fn factory_passwords_are_changed_on_request_and_never_stored_again() {
    let site = Site::start_with(8, "1", &["--personality", "generic,dell-idrac10"]);
    let login = json!({"machines": "all", "username": "root", "password": PASSWORD});
    site.control("credentials", &login);
    let row = |number| format!("n{number},{},root,{PASSWORD}", site.bmc(number));
    let file = |numbers: &[u32]| {
        let rows = numbers.iter().copied().map(row);
        site.write(&Vec::from_iter(
            ["name,bmc,user,password".to_owned()]
                .into_iter()
                .chain(rows),
        ))
    };
    for number in 4..7 {
        let fault = json!({"kind": "factory-password"});
        site.control(&format!("machines/{number}/faults"), &fault);
    }
    let printed = site.enroll(1, &file(&[4, 5, 7]), &["--yes"], 1);
    for name in ["n4: ", "n5: "] {
        assert_line(
            &printed,
            &[name, "demands a new password", "--new-passwords"],
        );
    }

    let saved = site.data.path().join("new.csv");
    let path = saved.to_str().expect("UTF-8");
    let rotation = site
        .dev
        .baton(1, &["password", "rotate", "n4", "--save", path]);
    assert!(rotation.status.success(), "{rotation:?}");
    let options = ["--yes", "--new-passwords", path];
    let mut printed = site.enroll(1, &file(&[4, 5, 6, 7]), &options, 0);
    let passwords = std::fs::read_to_string(&saved).expect("a file");
    printed += &site.enroll(1, &file(&[4, 5, 6, 7]), &options, 0);
    assert_eq!(std::fs::read_to_string(&saved).expect("a file"), passwords);
    for name in ["n4", "n5", "n6", "n7"] {
        assert!(site.macs(name) > 0, "{name}");
    }
    printed += &site.dev.logs();
    printed += &std::fs::read_to_string(site.data.path().join("audit.log")).expect("a log");
    for row in passwords.lines().skip(1) {
        assert!(!printed.contains(row.rsplit(',').next().expect("a password")));
    }
    site.assert_passwords(&saved, &["n4", "n5", "n6"]);
    site.dev.stop();
}

#[test]
#[ignore = "slow"]
fn a_factory_password_is_replaced_although_the_conductor_is_killed() {
    for is_sent in [false, true] {
        let mut site = Site::start(2, "3");
        let (hold, saved) = (
            site.data.path().join("hold"),
            site.data.path().join("new.csv"),
        );
        let command = site.dev.terminate(3);
        site.dev
            .restart_with(&command, &[("BATON_HOLD_WRITES", &hold)]);
        eventually("it to respond", || get(site.dev.api(3), "/v1/nodes"));
        site.control("machines/1/faults", &json!({"kind": "factory-password"}));
        let row = format!("red,{},admin,{PASSWORD}", site.bmc(1));
        let file = site.write(&["name,bmc,user,password".to_owned(), row]);
        site.enroll(1, &file, &["--yes"], 1);
        site.dev.pin("red", 3);

        std::fs::write(&hold, "").expect("it is written");
        let options = ["--yes", "--new-passwords", saved.to_str().expect("UTF-8")];
        let mut command = Command::new(BATON);
        command.arg("enroll").arg(&file).args(options);
        command.arg("--config").arg(site.dev.config(3));
        let mut first = Running(command.spawn().expect("baton starts"));
        let has = |suffix| hold.with_extension(suffix).exists().then_some(());
        eventually("the command to be due", || has("reached"));
        let passwords = std::fs::read(&saved).expect("the file comes first");
        if is_sent {
            std::fs::remove_file(&hold).expect("it is removed");
            eventually("the command to be sent", || has("ended"));
        }
        site.dev.signal_restarted(Signal::KILL);
        assert!(!first.0.wait().expect("it ends").success());
        eventually("a leader", || get(site.dev.api(1), "/v1/nodes"));

        site.enroll(1, &file, &options, 0);
        assert_eq!(site.node("red")["provision_state"], "manageable");
        assert_eq!(std::fs::read(&saved).expect("a file"), passwords);
        site.assert_passwords(&saved, &["red"]);
    }
}

#[test]
fn a_changed_row_is_used_or_refused_by_name() {
    let site = Site::start(2, "1");
    let (old, new) = ("00:00:5e:00:53:01", "00:00:5e:00:53:02");
    let enroll = |titles: &str, values: &str, code| {
        let row = format!("n,{},admin,{PASSWORD},192.0.2.9/24,{values}", site.bmc(0));
        let file = site.write(&[format!("name,bmc,user,password,os address,{titles}"), row]);
        site.enroll(1, &file, &["--yes"], code)
    };
    assert_line(&enroll("mac", old, 0), &["n: uses IPMI", "Redfish: "]);
    assert_eq!(site.node("n")["extra"]["static_address"]["mac"], old);

    let titles = "mac,root disk serial,conductor group";
    let printed = enroll(titles, &format!("{new},S3Z9,"), 0);
    assert_line(&printed, &["loses the port", old]);
    let node = site.node("n");
    assert_eq!(node["properties"]["root_device"], json!({"serial": "S3Z9"}));
    assert_eq!(node["extra"]["primary_mac"], new);
    assert_eq!(node["extra"]["static_address"]["mac"], new);
    assert_eq!(site.ports("n"), [new]);

    // The operator's choice among the ports stays.
    enroll("mac", &format!("{new} {old}"), 0);
    site.set("n", &[("/extra/primary_mac", old.into())]);
    assert_line(
        &enroll(titles, &format!("{new},S3Z9,"), 0),
        &["1 unchanged"],
    );
    assert_line(
        &enroll("protocol", "redfish", 1),
        &["n: ", "another protocol"],
    );
    let uuid = "00000000-0000-4000-8000-000000000001";
    assert_line(&enroll("uuid", uuid, 1), &["n: ", "another `uuid`"]);

    let (host, port) = site
        .bmc(0)
        .split_once(':')
        .map(|(host, port)| (host.to_owned(), port.to_owned()))
        .expect("a port");
    let document = |key: &str, value: &str| {
        let nodes = json!({"nodes": [{
            "name": "n", "driver": "ipmi", "owner": "p1", "description": "new", "automated_clean": "False",
            "driver_info": {"ipmi_address": host, "ipmi_port": port, key: value},
            "properties": {"capabilities": "a:b"}, "extra": {"c": 1},
            "ports": [{"address": new, "pxe_enabled": false}],
        }]});
        site.write(&[nodes.to_string()])
    };
    let file = document("ipmi_priv_level", "OPERATOR");
    assert_line(
        &site.enroll(1, &file, &["--yes"], 0),
        &["another `owner`", "such as n"],
    );
    assert_line(&site.enroll(1, &file, &["--yes"], 0), &["1 unchanged"]);
    let node = site.node("n");
    let port = get(site.dev.api(1), &format!("/v1/ports/detail?address={new}")).expect("a list");
    let stored = json!([
        node["description"],
        node["automated_clean"],
        node["driver_info"]["ipmi_priv_level"],
        node["extra"]["c"],
        node["properties"]["capabilities"],
        node["owner"],
        port["ports"][0]["pxe_enabled"],
    ]);
    assert_eq!(
        stored,
        json!(["new", false, "OPERATOR", 1, "a:b", null, false])
    );
    let printed = site.enroll(1, &document("ipmi_protocol_version", "1.5"), &["--yes"], 1);
    assert_line(&printed, &["n: ", "another `ipmi_protocol_version`"]);
    site.dev.stop();
}

#[test]
fn a_node_follows_a_new_mainboard() {
    let site = Site::start(6, "1");
    let file = |number, mac: &str| {
        let row = format!("red,{},admin,{PASSWORD},{mac}", site.bmc(number));
        site.write(&["name,bmc,user,password,mac".to_owned(), row])
    };
    // The BMC of another machine stands for that of a new board.
    let replace = |number| {
        let address = format!("https://{}", site.bmc(number)).into();
        let password = ("/driver_info/redfish_password", PASSWORD.into());
        site.set(
            "red",
            &[("/driver_info/redfish_address", address), password],
        );
    };
    let mac = |number: u32| format!("02:5a:00:00:{number:02x}:01");
    let assert_ports_of = |number| {
        let ports = site.ports("red");
        assert!(
            ports.contains(&mac(number)) && ports.iter().all(|one| one[..15] == mac(number)[..15]),
            "{ports:?}"
        );
    };
    site.enroll(1, &file(3, &mac(3)), &["--yes"], 0);
    site.set("red", &[("/properties/memory_mb", 1.into())]);

    replace(4);
    site.control("machines/4/faults", &json!({"kind": "changed-certificate"}));
    let printed = site.enroll(1, &file(4, ""), &["--yes"], 1);
    let (_, rest) = printed.split_once("FILE --trust ").expect("the advice");
    let printed = site.enroll(1, &file(4, &mac(3)), &["--trust", &rest[..64]], 1);
    assert_line(&printed, &["red: ", "no longer has", &mac(3)]);
    site.enroll(1, &file(4, ""), &[], 0);
    assert_ports_of(4);
    let node = site.node("red");
    assert!(node["properties"]["memory_mb"].as_u64() > Some(1));
    assert_eq!(node["extra"], json!({}));
    assert_line(&site.enroll(1, &file(4, ""), &[], 0), &["1 unchanged"]);

    // A node that cannot be inspected still gets the right ports.
    site.control("machines/5/faults", &json!({"kind": "changed-certificate"}));
    replace(5);
    exchange(site.dev.api(1), "PUT", "/v1/nodes/red/maintenance", "{}").expect("accepted");
    let printed = site.enroll(1, &file(5, &mac(5)), &[], 0);
    assert_line(&printed, &["red: ", "until its next inspection"]);
    assert_ports_of(5);
    assert_eq!(site.node("red")["extra"], json!({"primary_mac": mac(5)}));
    site.dev.stop();
}

#[test]
fn a_new_card_is_found_on_request_although_the_row_is_unchanged() {
    let site = Site::start(6, "1");
    let file = |number| {
        let row = format!("red,{},admin,{PASSWORD}", site.bmc(number));
        site.write(&["name,bmc,user,password".to_owned(), row])
    };
    site.enroll(1, &file(3), &["--yes"], 0);
    let printed = site.enroll(1, &file(4), &["--yes"], 1);
    assert_line(
        &printed,
        &["red: ", "keeps its BMC address", "another machine"],
    );
    assert_line(&site.enroll(1, &file(3), &[], 0), &["1 unchanged"]);

    // The BMC of another machine stands for one that lists other cards.
    let address = (
        "/driver_info/redfish_address",
        format!("https://{}", site.bmc(4)).into(),
    );
    site.set(
        "red",
        &[address, ("/driver_info/redfish_password", PASSWORD.into())],
    );
    let has_new_cards = || {
        site.ports("red")
            .iter()
            .all(|mac| mac.starts_with("02:5a:00:00:04"))
    };
    site.enroll(1, &file(4), &["--yes"], 0);
    assert!(!has_new_cards());
    site.enroll(1, &file(4), &["--yes", "--check-hardware"], 0);
    assert!(has_new_cards() && !site.ports("red").is_empty());

    site.control("machines/4/faults", &json!({"kind": "internal-error"}));
    site.enroll(1, &file(4), &["--yes", "--check-hardware"], 1);
    let maintenance = site
        .dev
        .baton(1, &["maintenance", "on", "red", "--reason=unplugged"]);
    assert!(maintenance.status.success(), "{maintenance:?}");
    site.enroll(1, &file(4), &["--yes", "--check-hardware"], 0);
    site.dev.stop();
}

#[test]
fn a_bmc_that_is_busy_at_first_and_reports_no_memory_gets_its_port() {
    const MAC: &str = "00:00:5e:00:53:01";
    let site = Site::start(1, "1");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    std::thread::spawn(move || {
        let link = |path: &str| json!({"@odata.id": format!("/redfish/v1/{path}")});
        for (count, mut stream) in listener.incoming().flatten().enumerate() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let path = head.first().and_then(|line| line.split(' ').nth(1));
            let (status, body) = match path.unwrap_or_default().trim_start_matches("/redfish/v1/") {
                _ if count < 2 => (503, json!({})),
                "" => (200, json!({"Systems": link("Systems")})),
                "Systems" => (200, json!({"Members": [link("Systems/1")]})),
                "Systems/1" => (
                    200,
                    json!({"PowerState": "Off", "EthernetInterfaces": link("Cards")}),
                ),
                "Cards" => (200, json!({"Members": [link("Cards/1")]})),
                "Cards/1" => (200, json!({"Id": "1", "MACAddress": MAC})),
                _ => (404, json!({})),
            };
            write!(stream, "HTTP/1.0 {status} Status\r\n\r\n{body}").ok();
        }
    });
    let row = format!("n,http://{address},admin,{PASSWORD}");
    let file = site.write(&["name,bmc,user,password".to_owned(), row]);
    site.enroll(1, &file, &["--yes"], 0);
    assert_eq!(site.node("n")["provision_state"], "manageable");
    assert_eq!(site.ports("n"), [MAC]);
    site.dev.stop();
}

#[test]
fn a_bmc_that_leads_to_another_machine_gets_no_command() {
    let site = Site::start(4, "1");
    let header = "name,bmc,user,password".to_owned();
    let row = |number| format!("m{number},{},admin,{PASSWORD}", site.bmc(number));
    let rows = Vec::from_iter([header].into_iter().chain((0..4).map(row)));
    site.enroll(1, &site.write(&rows), &["--yes"], 0);
    for (protocol, name, other) in [("ipmi", "m0", "m1"), ("redfish", "m2", "m3")] {
        // This is the state after the two BMCs have swapped their addresses.
        let key = format!("{protocol}_system_uuid");
        let uuid = site.node(other)["driver_info"][&key].take();
        assert!(uuid.is_string() && uuid != site.node(name)["driver_info"][&key]);
        site.set(name, &[(&format!("/driver_info/{key}"), uuid)]);
        let commands = || get(site.dev.control(), "/v1/counters").unwrap()["commands"].take();
        let before = commands();
        let output = site.dev.baton(1, &["power", "reboot", name, "--yes"]);
        let printed =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_line(&printed, &[name, "belongs to another machine", &key]);
        assert_eq!(commands(), before);
        let doctor = site.dev.baton(1, &["doctor", name]).stdout;
        assert_line(
            &String::from_utf8_lossy(&doctor),
            &["belongs to another machine"],
        );
    }
}
