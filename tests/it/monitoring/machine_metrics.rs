//! A real Prometheus scrapes the metrics of machines with the configuration from the manual.

use crate::support::browser::Browser;
use crate::support::{BATON, Dev, Running, Timers, client, eventually, exchange, get, reaches};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

const MANUAL: &str = include_str!("../../../docs/reference/machine-metrics.md");
/// A sensor name with every character that has a meaning in the text format.
const FOREIGN: &str = "ü\",a=\"b\"} 1\n# EOF \\n\\";
/// Machines with IPMI, with Redfish, and with [`FOREIGN`] names.
const NAMES: [&str; 3] = ["sim-00000", "sim-00001", "foreign"];

/// Starts a server, and returns the port in the first line of its output that has `marker`.
fn serve(command: &mut Command, log: &Path, marker: &str) -> (Running, u16) {
    let file = File::create(log).expect("writable");
    command.stdout(file.try_clone().expect("open")).stderr(file);
    let process = Running(command.spawn().expect("run scripts/setup"));
    let port = eventually(marker, || {
        let text = fs::read_to_string(log).ok()?;
        let (_, rest) = text.split_once(marker)?.1.split_once("127.0.0.1:")?;
        rest.split_once(|c: char| !c.is_ascii_digit())?
            .0
            .parse()
            .ok()
    });
    (process, port)
}

fn start_prometheus(dev: &Dev, folder: &Path) -> (Running, u16) {
    let example = MANUAL
        .split("```")
        .find_map(|part| part.strip_prefix("yaml"));
    let mut config = format!(
        "global: {{scrape_interval: 1s}}{}",
        example.expect("in the manual")
    );
    for n in dev.conductors() {
        config = config.replace(
            &format!("c{n}:6386"),
            &format!("127.0.0.1:{}", dev.admin(n)),
        );
    }
    fs::write(folder.join("prometheus.yml"), config).expect("writable");
    let mut command = Command::new("prometheus");
    command.current_dir(folder).args([
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=tsdb",
        "--web.listen-address=127.0.0.1:0",
    ]);
    serve(&mut command, &folder.join("prometheus.log"), "Listening on")
}

/// Returns the labels and the value of each series in the result.
fn query(port: u16, expression: &str) -> Vec<(Value, f64)> {
    let encoded = String::from_iter(expression.bytes().map(|byte| format!("%{byte:02x}")));
    let response = eventually(expression, || {
        get(port, &format!("/api/v1/query?query={encoded}"))
    });
    let sample = |one: &Value| {
        Some((
            one["metric"].clone(),
            one["value"][1].as_str()?.parse().ok()?,
        ))
    };
    let result = response["data"]["result"].as_array().expect("a vector");
    result.iter().filter_map(sample).collect()
}

fn until(port: u16, condition: &str) {
    eventually(condition, || query(port, condition).pop());
}

fn enroll_foreign(dev: &Dev, folder: &Path) -> Running {
    let link = |path: &str| json!({"@odata.id": format!("/redfish/v1/{path}")});
    let sensor = json!({"Name": FOREIGN, "MemberId": FOREIGN, "PhysicalContext": FOREIGN, "ReadingCelsius": -7.25});
    for (path, resource) in [
        ("", json!({"Systems": link("Systems")})),
        ("Systems", json!({"Members": [link("Systems/1")]})),
        (
            "Systems/1",
            json!({"PowerState": "Off", "Links": {"Chassis": [link("Chassis/1")]}}),
        ),
        (
            "Chassis/1",
            json!({"@odata.type": "#Chassis.Chassis", "Thermal": link("Thermal")}),
        ),
        (
            "Thermal",
            json!({"@odata.type": "#Thermal.Thermal", "Temperatures": [sensor, sensor]}),
        ),
    ] {
        let place = folder.join("redfish/v1").join(path);
        fs::create_dir_all(&place).expect("writable");
        fs::write(place.join("index.json"), resource.to_string()).expect("writable");
    }
    let mut command = Command::new(BATON);
    command
        .args(["bmc-sim", "--address=127.0.0.1", "--no-tls", "--tree"])
        .arg(folder);
    command.args(["--redfish-port=0", "--ipmi-port=0", "--control-port=0"]);
    let (simulator, port) = serve(&mut command, &folder.join("sim.log"), "Redfish");
    let node = json!({"name": "foreign", "driver": "redfish", "driver_info": {
        "redfish_address": format!("http://127.0.0.1:{port}"),
        "redfish_username": "admin", "redfish_password": "password",
    }});
    exchange(dev.api(1), "POST", "/v1/nodes", &node.to_string()).expect("created");
    let path = "/v1/nodes/foreign/states/provision";
    exchange(dev.api(1), "PUT", path, r#"{"target": "manage"}"#).expect("accepted");
    reaches(dev, 1, "foreign", "manageable");
    simulator
}

/// Waits until Prometheus has each sample that Ironic's exporter has for the same machines.
fn agrees_with_the_exporter(dev: &Dev, port: u16) {
    let nodes = dev.nodes(1);
    let mut python = Command::new(client().with_file_name("python3"));
    python.arg(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/it/scripts/ironic_exporter.py"
    ));
    python.args(NAMES[..2].iter().map(|name| nodes[*name].to_string()));
    let output = python.output().expect("Python starts");
    assert!(output.status.success(), "{output:?}");
    let samples: Vec<(Value, f64)> = serde_json::from_slice(&output.stdout).expect("JSON");
    assert!(samples.len() >= 14, "{samples:?}");
    for (labels, value) in samples {
        let shared = [
            "__name__",
            "node_name",
            "node_uuid",
            "instance_uuid",
            "sensor_id",
        ];
        let matchers = shared.map(|name| format!("{name}={}", labels[name]));
        until(port, &format!("{{{}}} == {value}", matchers.join(",")));
    }
}

/// Waits for a line of `baton rack` with this name and these last columns.
fn rack_has(dev: &Dev, rack: &str, watts_and_metered: [&str; 2]) {
    eventually(&format!("{watts_and_metered:?} in {rack}"), || {
        let table = String::from_utf8(dev.baton(1, &["rack", "list"]).stdout).ok()?;
        let line = table.lines().find(|line| line.starts_with(rack))?;
        Vec::from_iter(line.split_whitespace())
            .ends_with(&watts_and_metered)
            .then_some(())
    });
}

#[test]
#[ignore = "needs programs"]
fn prometheus_has_the_series_of_the_exporter_before_and_after_a_takeover() {
    let [data, folder] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let dev = Dev::start_timed(
        Timers::Takeover,
        2,
        data.path(),
        &["--sync-interval=3600"],
        &[],
    );
    let (_prometheus, port) = start_prometheus(&dev, folder.path());
    let _simulator = enroll_foreign(&dev, folder.path());
    let run = |arguments: &[&str]| assert!(dev.baton(1, arguments).status.success());
    let fault = |fault: Value| {
        let body = json!({"machines": "all", "faults": fault}).to_string();
        exchange(dev.control(), "PUT", "/v1/faults", &body).expect("a fault");
    };
    let read_every = |seconds: u32| {
        for conductor in dev.conductors() {
            let text = fs::read_to_string(dev.config(conductor)).expect("readable");
            let section =
                "\n[sensor_data]\nsend_sensor_data = true\nenable_for_undeployed_nodes = true\n";
            let rest = text.split(section).next().expect("one part");
            fs::write(
                dev.config(conductor),
                format!("{rest}{section}interval = {seconds}\n"),
            )
            .expect("writable");
            dev.signal(conductor, Signal::HUP);
        }
    };
    fault(json!({"kind": "broken", "part": "fan"}));
    // The readings of a simulated machine are constant while it is off: 18 W.
    run(&["power", "off", "sim-*"]);
    for (name, conductor) in NAMES.into_iter().zip([3, 2, 2]) {
        dev.pin(name, conductor);
    }
    exchange(dev.admin(1), "POST", "/admin/v1/nodes/sim-00001/sync", "").expect("read");
    until(port, "baton_machine_health{node_name='sim-00001'} == 2");
    until(
        port,
        "count(baton_machine_power_on{node_name=~'sim.*'} == 0) == 2",
    );
    rack_has(&dev, "r1", ["-", "0"]);

    read_every(1);
    agrees_with_the_exporter(&dev, port);
    let name = json!(FOREIGN.replace('\n', " "));
    until(
        port,
        &format!("sum(baremetal_temp_a_b_1_eof_n_celsius{{sensor_name={name}}}) == -14.5"),
    );
    // Each series comes from one conductor, and Prometheus has dropped none.
    until(
        port,
        "sum(scrape_samples_scraped) == count({node_uuid!=''})",
    );

    read_every(3600);
    eventually("scrapes without a call to a BMC", || {
        let counters = || get(dev.control(), "/v1/counters").expect("counters")["counters"].clone();
        let (before, now) = (counters(), query(port, "vector(time())")[0].1);
        until(
            port,
            &format!("count(timestamp(baremetal_pwr_consumption) > {now} + 1) == 2"),
        );
        (counters() == before).then_some(())
    });
    run(&["rack", "set", "r7", "*"]);
    rack_has(&dev, "r7", ["36", "2"]);
    Browser::start(dev.admin(1)).shows("racks", "36 W from 2 of 3 machines");
    let by_rack = MANUAL
        .split('`')
        .find(|part| part.starts_with("sum by (rack)"));
    until(port, "count(baton_machine_info{rack='r7'}) == 3");
    until(port, &format!("{} == 36", by_rack.expect("in the manual")));

    let series = || {
        let all = query(port, "{node_uuid!='',__name__!='baton_machine_health'}");
        BTreeSet::from_iter(all.iter().map(|(labels, _)| labels.to_string()))
    };
    let before = eventually("all series", || {
        Some(series()).filter(|all| {
            NAMES
                .iter()
                .all(|name| all.iter().any(|one| one.contains(name)))
        })
    });
    read_every(1);
    dev.kill(2);
    let now = query(port, "vector(time())")[0].1;
    until(
        port,
        &format!("count(baremetal_last_payload_timestamp_seconds > {now}) == 3"),
    );
    eventually("the same series", || (series() == before).then_some(()));
    rack_has(&dev, "r7", ["36", "2"]);

    // Only the time remains of readings that cannot be renewed.
    fault(json!({"kind": "internal-error"}));
    until(
        port,
        "baremetal_last_payload_timestamp_seconds{node_name='sim-00001'} unless on (node_uuid) baremetal_fan_status",
    );
    rack_has(&dev, "r7", ["18", "1"]);

    // Without a majority, a conductor cannot know which nodes it has.
    dev.kill(3);
    let url = format!("127.0.0.1:{}/metrics/machines", dev.admin(1));
    eventually("a refusal", || {
        let output = Command::new("curl")
            .args(["-s", "--noproxy", "*", &url])
            .output();
        let text = String::from_utf8(output.expect("curl is installed").stdout).ok()?;
        text.contains("has no session").then_some(())
    });
}
