//! Tests `baton observe`. The simulated BMCs are the judges: they count each user's writes.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::migration::import::{forward, proxy};
use crate::support::{BATON, Running, eventually, exchange, get, send_signal};
use baton_bmc_sim::core::Limits;
use baton_bmc_sim::random::SplitMix;
use baton_bmc_sim::redfish::personality;
use baton_bmc_sim::{Account, Farm, FarmConfig, Layout};
use baton_model::driver::ipmi::Privilege;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use tempfile::TempDir;
use tokio::runtime::Runtime;

const PASSWORD: &str = "only-to-read";

/// The machines 0 and 1 have IPMI, and 2 to 5 Redfish. All are on.
struct Fleet {
    farm: Farm,
    files: TempDir,
    _runtime: Runtime,
}

impl Fleet {
    fn start(privilege: Privilege, redfish_sessions_max: u16) -> Self {
        let layout = || Layout::Ports {
            address: [127, 0, 0, 1].into(),
            first: 0,
        };
        let mut config = FarmConfig {
            ipmi: 2,
            redfish: 4,
            ipmi_layout: layout(),
            redfish_layout: layout(),
            personalities: ["openbmc", "ilo"]
                .map(|name| personality::named(name).unwrap())
                .into(),
            limits: Limits {
                redfish_sessions_max,
                ..Limits::default()
            },
            ..FarmConfig::default()
        };
        config.accounts.push(Account {
            privilege,
            ..Account::administrator("baton", PASSWORD)
        });
        let (runtime, files) = (Runtime::new().unwrap(), tempfile::tempdir().unwrap());
        let farm = runtime.block_on(Farm::start(config)).unwrap();
        (0..6).for_each(|machine| farm.force_power(machine, true));
        fs::write(files.path().join("password"), PASSWORD).unwrap();
        let fleet = Self {
            farm,
            files,
            _runtime: runtime,
        };
        let mut nodes = fleet.nodes();
        // The observing conductor has neither.
        nodes[0]["conductor_group"] = "elsewhere".into();
        nodes[0]["inspect_interface"] = "agent".into();
        fs::write(fleet.files.path().join("nodes"), json!(nodes).to_string()).unwrap();
        fleet
    }

    /// Returns the nodes as their manager has them.
    fn nodes(&self) -> Vec<Value> {
        let nodes = self.farm.machines().map(|machine| {
            let (driver, mut info) = match machine.ipmi {
                Some(address) => (
                    "ipmi",
                    json!({"ipmi_address": "127.0.0.1", "ipmi_port": address.port()}),
                ),
                None => (
                    "redfish",
                    json!({"redfish_address": machine.redfish, "redfish_auth_type": "auto"}),
                ),
            };
            info[format!("{driver}_username")] = "admin".into();
            info[format!("{driver}_password")] = "password".into();
            json!({"name": format!("m{}", machine.number), "driver": driver, "driver_info": info})
        });
        nodes.collect()
    }

    fn command(&self, arguments: &str) -> Command {
        let (mut command, folder) = (Command::new(BATON), self.files.path());
        command
            .args(["observe", "--port", "0"])
            .args(arguments.split(' '));
        command
            .current_dir(folder)
            .env("TMPDIR", folder)
            .env("HOME", folder)
            .stdin(Stdio::null());
        command
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.files.path().join(file)).unwrap()
    }

    /// Returns the process and its port, when it has read all machines.
    fn observe(&self, source: &str) -> (Running, u16) {
        let arguments = "--username baton --password-file password --yes --json";
        let mut command = self.command(&format!("{source} {arguments}"));
        let file = |name| File::create(self.files.path().join(name)).unwrap();
        let mut process = Running(
            command
                .stdout(file("out"))
                .stderr(file("err"))
                .spawn()
                .unwrap(),
        );
        let text = eventually("the observation", || {
            assert_eq!(process.0.try_wait().unwrap(), None, "{}", self.read("err"));
            Some(self.read("err")).filter(|text| text.contains("\nobserving"))
        });
        let port = text.split("127.0.0.1:").nth(1).unwrap().split('/').next();
        (process, port.unwrap().parse().unwrap())
    }

    /// Returns the last complete report.
    fn report(&self) -> Value {
        let text = self.read("out");
        let reports = serde_json::Deserializer::from_str(&text).into_iter::<Value>();
        reports.map_while(Result::ok).last().unwrap_or_default()
    }

    /// Waits until the findings begin with `expected`, one by one.
    fn wait_for(&self, process: &Running, expected: &[&str]) {
        let mut before = Vec::new();
        eventually("the findings", || {
            send_signal(process.0.id(), Signal::USR1).unwrap();
            let report = self.report();
            let models = report["models"].as_array()?.iter();
            let all = models.flat_map(|model| model["findings"].as_array().unwrap());
            let line = |one: &Value| {
                ["node", "kind", "text"]
                    .map(|key| one[key].as_str().unwrap())
                    .join(" ")
            };
            // On a loaded host, a call can time out.
            let mut found = Vec::from_iter(all.filter(|one| one["kind"] != "error").map(line));
            found.sort();
            if found != before {
                eprintln!("{found:#?}");
                before.clone_from(&found);
            }
            let mut pairs = found.iter().zip(expected);
            (found.len() == expected.len() && pairs.all(|(one, start)| one.starts_with(start)))
                .then_some(())
        });
    }

    /// Presses Ctrl-C, and checks that baton has left no trace.
    fn stop(&self, mut process: Running) {
        send_signal(process.0.id(), Signal::INT).unwrap();
        let status = eventually("the end", || process.0.try_wait().unwrap());
        assert!(status.success(), "{}", self.read("err"));
        for machine in 0..6 {
            self.farm.with(machine, |bmc, now| {
                assert_eq!(bmc.core.writes.get("baton"), None, "machine {machine}");
                for entry in bmc.core.machine.journal(now).after(0) {
                    assert_ne!(entry.origin.user.as_deref(), Some("baton"));
                }
                assert!(
                    bmc.redfish()
                        .sessions
                        .iter()
                        .all(|(_, user)| user != "baton")
                );
                assert!(
                    bmc.ipmi()
                        .each_session()
                        .all(|(_, user)| json!(user) != "baton")
                );
            });
        }
        assert!(!(self.read("out") + &self.read("err")).contains(PASSWORD));
        assert_eq!(fs::read_dir(self.files.path()).unwrap().count(), 4);
    }

    fn streams(&self) -> usize {
        self.farm
            .with(2, |bmc, _| bmc.redfish().subscriptions.streams())
            .unwrap()
    }
}

/// Returns the method and path of each route of both APIs, from the pages that they generate.
fn routes(port: u16) -> Vec<(String, String)> {
    let page = baton_api::compatibility();
    let rows = page.lines().filter_map(|line| {
        let (method, rest) = line.strip_prefix("| ")?.split_once(" | `/")?;
        Some((method.to_owned(), format!("/{}", rest.split('`').next()?)))
    });
    let mut routes = Vec::from_iter(rows);
    let document = get(port, "/admin/v1/openapi.json").unwrap();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let methods = methods.as_object().unwrap().keys();
        routes.extend(methods.map(|method| (method.to_uppercase(), path.clone())));
    }
    assert!(routes.len() > 170, "{routes:?}");
    routes
}

/// Sends each route for an IPMI and a Redfish machine, in a seeded order.
fn send_every_route(port: u16, seed: u64) {
    let mut random = SplitMix::new(seed, 0);
    let routes = routes(port);
    let mut requests = Vec::from_iter(
        routes
            .iter()
            .flat_map(|route| [(route, "m0"), (route, "m2")]),
    );
    requests.sort_by_cached_key(|_| random.next_u64());
    let mut pick =
        |all: &[&'static str]| all[usize::try_from(random.below(all.len() as u64)).unwrap()];
    for ((method, pattern), node) in requests {
        let words = pattern.split('/').map(|word| match word {
            "{node}" => node,
            "{action}" => pick(&["off", "reboot", "set-maintenance", "release"]),
            _ if word.starts_with('{') => pick(&["system", "redfish", "observer"]),
            _ => word,
        });
        let path = Vec::from_iter(words).join("/");
        let (query, body) = match pattern.rsplit('/').next().unwrap() {
            "power" => ("", json!({"target": pick(&["power off", "rebooting"])})),
            "provision" => ("", json!({"target": pick(&["provide", "inspect"])})),
            "boot_device" => ("", json!({"boot_device": "pxe"})),
            "{action}" => ("?select=m*", json!({"select": node})),
            "redfish" => ("?path=/redfish/v1/Systems", json!({})),
            "vendor_passthru" => (
                pick(&["?method=bmc_reset", "?method=eject_vmedia"]),
                json!({}),
            ),
            _ => ("", json!({})),
        };
        // The response to a `GET` of this route never ends.
        let method = if pattern.ends_with("/watch") {
            "HEAD"
        } else {
            method
        };
        let response =
            forward(port, &format!("{method} {path}{query}"), &body.to_string()).unwrap();
        let is_read =
            matches!(method, "GET" | "HEAD") || path.ends_with("/read") || path.ends_with("/sync");
        let is_refused = response[9..].starts_with("403") && response.contains("only reads");
        let what = format!("seed {seed}: {method} {path}: {response}");
        let is_raw = pattern.ends_with("{node}/redfish");
        assert_ne!(is_read && !is_raw, is_refused, "{what}");
        assert!(
            response.contains("x-baton-observing: true") && !response.contains(PASSWORD),
            "{what}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn a_file_is_observed_with_a_read_only_account() {
    let fleet = Fleet::start(Privilege::User, 1);
    let without_baton = [Account::administrator("admin", "password")];
    fleet
        .farm
        .with(5, |bmc, _| bmc.set_accounts(without_baton.into()));
    let (process, port) = fleet.observe("nodes --interval 1");
    for (path, list) in [
        ("/admin/v1/nodes/m0/sensors", "sensors"),
        ("/admin/v1/nodes/m3/sensors", "sensors"),
        ("/v1/nodes/m3/firmware", "firmware"),
    ] {
        eventually(path, || get(port, path)?[list].get(0).cloned());
    }
    send_every_route(port, 1);
    let admin = format!("127.0.0.1:{port}");
    let status = Command::new(BATON)
        .args(["nodes", "--admin", &admin])
        .output()
        .unwrap();
    assert!(status.stderr.starts_with(b"observing"), "{status:?}");
    assert_eq!(get(port, "/admin/v1/whoami").unwrap()["observing"], true);

    fleet.farm.force_power(1, false);
    eventually("the new power state", || {
        get(port, "/v1/nodes/m1")
            .filter(|node| node["power_state"] == "power off" && node["health"] == "OK")
    });
    fleet.wait_for(&process, &["m1 correction undo", "m5 obstacle BMC"]);
    assert_eq!(fleet.streams(), 0);
    fleet.stop(process);
    let totals = fleet.farm.totals();
    assert_eq!((totals.logins_refused, totals.sessions_refused), (1, 0));
    let report = fleet.report();
    let mut models = report["models"].as_array().unwrap().iter();
    let model = models
        .find(|model| model["nodes"] == json!(["m2", "m4"]))
        .unwrap();
    assert!(
        ["model", "bmc_firmware", "bios"]
            .iter()
            .all(|key| model[key].is_string()),
        "{model}"
    );
    assert!(model["power_read_ms"]["p50"].is_u64(), "{model}");
}

#[test]
#[ignore = "slow"]
fn health_and_sensors_are_read_at_once_and_bad_health_is_reported() {
    let fleet = Fleet::start(Privilege::User, 1);
    let fan = serde_json::from_value(json!({"kind": "broken", "part": "fan"})).unwrap();
    fleet.farm.inject(3, fan).unwrap();
    let (process, port) = fleet.observe("nodes --interval 3600");
    eventually("the health", || {
        get(port, "/v1/nodes/m3").filter(|node| node["health"] == "Critical")
    });
    fleet.wait_for(
        &process,
        &["m3 health Fan 2: Critical", "m3 health System: Critical"],
    );
    fleet.stop(process);
}

#[test]
#[ignore = "slow"]
fn bmcs_that_are_silent_at_the_start_are_observed_later() {
    let fleet = Fleet::start(Privilege::User, 1);
    for machine in [1, 2] {
        let silent = serde_json::from_value(json!({"kind": "silent"})).unwrap();
        fleet.farm.inject(machine, silent).unwrap();
    }
    let (process, port) = fleet.observe("nodes --interval 1");
    assert!(fleet.read("err").contains("4 of 6 machines"));
    [1, 2]
        .into_iter()
        .for_each(|machine| fleet.farm.heal(machine));
    for path in ["/v1/nodes/m1", "/v1/nodes/m2"] {
        eventually(path, || {
            get(port, path).filter(|node| node["power_state"] == "power on")
        });
    }
    fleet.wait_for(&process, &[]);
    fleet.stop(process);
}

#[test]
#[ignore = "slow"]
fn bad_input_ends_an_observation_before_any_login() {
    let fleet = Fleet::start(Privilege::User, 1);
    for (arguments, cause) in [
        ("absent", "there is no file absent"),
        ("password", "header"),
        ("nodes --username baton", "--password-file"),
        ("nodes", "--yes trusts the certificates"),
        ("http://127.0.0.1:1", "--username"),
        ("http://[ --username a", "the URL of Ironic"),
        ("http://a:only-to-read@[ --username a", "OS_PASSWORD"),
        ("a:only-to-read@ironic", "OS_PASSWORD"),
    ] {
        let output = fleet.command(arguments).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(1) && text.contains(cause) && !text.contains(PASSWORD),
            "{arguments}: {text}"
        );
    }
    assert_eq!(fleet.farm.totals().logins, 0);
}

/// A real Ironic, with its port.
struct Ironic(Child, u16);

impl Ironic {
    fn start() -> Self {
        let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/oracle/run"));
        script
            .args([BATON, "serve"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut ironic = Self(script.spawn().unwrap(), 0);
        let line = BufReader::new(ironic.0.stdout.as_mut().unwrap())
            .lines()
            .next()
            .unwrap()
            .unwrap();
        ironic.1 = line.parse().expect(&line);
        ironic
    }

    /// Repeats the request while its node is locked.
    fn send(&self, method: &str, path: &str, body: &Value) {
        let sent = || forward(self.1, &format!("{method} /v1/{path}"), &body.to_string()).ok();
        let response = eventually(path, || sent().filter(|text| !text.contains("is locked")));
        assert!(response[9..].starts_with('2'), "{path}: {response}");
    }

    /// Requests a power or provision state, and returns the node when it has `state`.
    fn bring(&self, node: &str, kind: &str, target: &str, state: &str) -> Value {
        self.send(
            "PUT",
            &format!("nodes/{node}/states/{kind}"),
            &json!({"target": target}),
        );
        let read = || exchange(self.1, "GET", &format!("/v1/nodes/{node}"), "");
        eventually(state, || {
            read().filter(|node| node[format!("{kind}_state")] == state)
        })
    }
}

impl Drop for Ironic {
    fn drop(&mut self) {
        // `wait` closes the script's standard input, which makes it exit.
        drop(self.0.wait());
    }
}

mod nightly {
    use super::*;

    /// Quicker: `a_file_is_observed`.
    #[test]
    #[ignore = "needs programs"]
    fn a_real_ironic_is_observed_while_it_switches_machines() {
        // The BMCs would obey this account.
        let (fleet, ironic) = (Fleet::start(Privilege::Administrator, 16), Ironic::start());
        let mut nodes = fleet.nodes();
        nodes[3]["properties"] = json!({"memory_mb": 512});
        nodes[5]["deploy_interface"] = "anaconda".into();
        let instance = "1be26c0b-03f2-4d2e-ae87-c02d7f33c123";
        let mut late = nodes.pop().unwrap();
        late["instance_uuid"] = instance.into();
        for node in &mut nodes {
            node["driver_info"]["redfish_verify_ca"] = false.into();
            ironic.send("POST", "nodes", node);
            *node = ironic.bring(
                node["name"].as_str().unwrap(),
                "provision",
                "manage",
                "manageable",
            );
        }
        ironic.send(
            "POST",
            "ports",
            &json!({"node_uuid": nodes[3]["uuid"], "address": "00:00:5e:00:53:01"}),
        );
        ironic.send("PUT", "nodes/m4/maintenance", &json!({}));
        ironic.send(
            "POST",
            "nodes",
            &json!({"name": "none", "driver": "fake-hardware"}),
        );

        let (sender, requests) = std::sync::mpsc::channel();
        let record = move |_, line: &str, _: &str| sender.send(line.to_owned()).ok().and(None);
        let address = proxy(ironic.1, Arc::new(Mutex::new(Box::new(record))));
        let (process, port) =
            fleet.observe(&format!("http://{address} --interval 1 --grace 4 --events"));
        ironic.send("POST", "nodes", &late);
        let shown = eventually("the new node with Ironic's fields", || {
            get(port, "/v1/nodes/m5").filter(|node| node["instance_uuid"] == instance)
        });
        assert_eq!(
            [&shown["provision_state"], &shown["power_state"]],
            ["enroll", "power on"]
        );
        assert_eq!(get(port, "/v1/nodes/m4").unwrap()["maintenance"], true);
        fleet.farm.force_power(1, false);
        fleet.farm.force_power(4, false);
        std::thread::scope(|scope| {
            scope.spawn(|| send_every_route(port, 2));
            for node in ["m0", "m2"] {
                ironic.bring(node, "power", "power off", "power off");
                let read = || get(port, &format!("/v1/nodes/{node}"));
                eventually("Ironic's change", || {
                    read().filter(|node| node["power_state"] == "power off")
                });
            }
        });
        let expected = [
            "m1 correction switch it on",
            "m1 difference power_state: Ironic has power on, the BMC power off",
            "m3 difference memory_mb: Ironic has 512",
            "m3 difference ports: none in common",
            "m5 obstacle baton has no deploy_interface `anaconda`",
            "none note its driver has no BMC",
        ];
        fleet.wait_for(&process, &expected);
        eventually("the event stream", || (fleet.streams() == 1).then_some(()));
        fleet.stop(process);
        for machine in [0, 2] {
            assert_eq!(
                fleet
                    .farm
                    .with(machine, |bmc, _| bmc.core.writes.contains_key("admin")),
                Some(true)
            );
        }
        let requests = Vec::from_iter(requests.try_iter());
        assert!(
            requests.len() > 5 && requests.iter().all(|line| line.starts_with("GET ")),
            "{requests:?}"
        );
    }
}
