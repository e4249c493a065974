//! A fan fails: every view for operators shows the failure, on every conductor.

use crate::support::browser::Browser;
use crate::support::{Client, Dev, Timers, eventually, exchange, get, reaches};
use rustix::process::Signal;
use std::process::Command;

fn baton(dev: &Dev, arguments: &[&str]) -> String {
    let admin = format!("127.0.0.1:{}", dev.admin(1));
    let mut command = Command::new(env!("CARGO_BIN_EXE_baton"));
    let output = command.args(arguments).args(["--admin", &admin]).output();
    String::from_utf8_lossy(&output.expect("baton starts").stdout).into_owned()
}

#[test]
fn a_broken_fan_is_seen_everywhere_until_it_is_repaired() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start(2, data.path());
    // One machine uses IPMI, the other Redfish.
    let names = ["sim-00000", "sim-00001"];
    let until_critical = |wanted: bool| {
        for name in names {
            eventually("the health to change", || {
                exchange(
                    dev.admin(1),
                    "POST",
                    &format!("/admin/v1/nodes/{name}/sync"),
                    "",
                );
                let node = get(dev.api(1), &format!("/v1/nodes/{name}"))?;
                ((node["health"] == "Critical") == wanted).then_some(())
            });
        }
    };
    let fault = r#"{"machines": "all", "faults": {"kind": "broken", "part": "fan"}}"#;
    exchange(dev.control(), "PUT", "/v1/faults", fault).expect("a fault");
    until_critical(true);
    let status = baton(&dev, &["status"]);
    assert!(
        status.contains("2 machines: hardware health Critical, since "),
        "{status}"
    );
    for name in names {
        for conductor in dev.conductors() {
            eventually("the readings", || {
                let sensors = get(
                    dev.admin(conductor),
                    &format!("/admin/v1/nodes/{name}/sensors"),
                )?;
                sensors["read_at"].is_string().then_some(())
            });
        }
        let node = baton(&dev, &["node", name]);
        assert!(node.contains("Critical: Fan 2, 0 RPM"), "{node}");
    }
    let fleet = get(dev.admin(1), "/admin/v1/fleet?select=health%3Dcritical").expect("the fleet");
    assert_eq!(fleet["care"].to_string(), "[3,3]");

    exchange(dev.control(), "DELETE", "/v1/faults", "").expect("no fault");
    until_critical(false);
    assert!(!baton(&dev, &["status"]).contains("hardware health"));
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn power_sync_starts_a_machine_with_a_failed_disk_but_not_with_a_failed_fan() {
    let data = tempfile::tempdir().expect("a directory");
    // One machine uses IPMI, the other Redfish.
    let dev = Dev::start_with(2, data.path(), &["--conductors=1", "--sync-interval=1"]);
    let power = || ["sim-00000", "sim-00001"].map(|name| dev.machine(name)["power"].clone());
    let stops_with = |part: &str| {
        assert!(dev.baton(1, &["power", "on", "*"]).status.success());
        let fault =
            format!(r#"{{"machines": "all", "faults": {{"kind": "broken", "part": "{part}"}}}}"#);
        exchange(dev.control(), "PUT", "/v1/faults", &fault).expect("a fault");
        let off = r#"{"machines": "all", "state": "off"}"#;
        exchange(dev.control(), "PUT", "/v1/power", off).expect("they stop");
    };
    stops_with("disk");
    eventually("the corrections", || {
        (power() == ["on", "on"]).then_some(())
    });
    stops_with("fan");
    eventually("two held nodes", || {
        baton(&dev, &["status"])
            .contains("2 machines: left off because of a hardware fault")
            .then_some(())
    });
    assert_eq!(power(), ["off", "off"]);
    crate::support::Monitor::of_dev(&dev).await_alerts(&["BatonMachinesOffWithFault"]);
}

#[test]
#[ignore = "needs programs"]
fn the_event_logs_of_four_vendors_and_ipmi_are_told_once_and_cleared() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_timed(
        Timers::Takeover,
        5,
        data.path(),
        &[
            "--redfish=4",
            "--personality=idrac,ilo,xcc,supermicro",
            "--sync-interval=1",
        ],
        &[],
    );
    for conductor in dev.conductors() {
        let periodic = "\n[sensor_data]\nsend_sensor_data = true\ninterval = 1\nenable_for_undeployed_nodes = true\n";
        let text = std::fs::read_to_string(dev.config(conductor)).expect("readable");
        std::fs::write(dev.config(conductor), text + periodic).expect("writable");
        dev.signal(conductor, Signal::HUP);
    }
    let mut client = Client::start(&dev, 1);
    let names = [0, 1, 2, 3, 4].map(|number| format!("sim-0000{number}"));
    let log_with = |name: &str, total: u8| {
        eventually("the event log", || {
            let sensors = get(dev.admin(1), &format!("/admin/v1/nodes/{name}/sensors"))?;
            (sensors["log"]["total"] == total).then(|| sensors["log"]["entries"].clone())
        })
    };
    let breaks = |part: &str| {
        let fault =
            format!(r#"{{"machines": "all", "faults": {{"kind": "broken", "part": "{part}"}}}}"#);
        exchange(dev.control(), "PUT", "/v1/faults", &fault).expect("a fault");
    };
    for name in &names {
        dev.pin(name, 2);
        assert_eq!(
            reaches(&dev, 1, name, "available")["conductor"],
            "conductor-2"
        );
        log_with(name, 0);
    }
    breaks("memory");
    let alarms = "5 machines: critical event in the log of the BMC, since ";
    eventually("the alarms", || {
        baton(&dev, &["status"]).contains(alarms).then_some(())
    });
    let metrics = Command::new("curl")
        .args([
            "-s",
            "--noproxy",
            "*",
            &format!("127.0.0.1:{}/metrics", dev.admin(2)),
        ])
        .output();
    let metrics = String::from_utf8(metrics.expect("curl is installed").stdout).expect("text");
    assert!(
        metrics.contains("baton_bmc_log_entries_total{severity=\"Critical\"} 5\n"),
        "{metrics}"
    );
    let (_, reads) = metrics
        .split_once("baton_sensor_reads_total{outcome=\"complete\"} ")
        .expect("the counter");
    assert!(!reads.starts_with('0'));

    dev.kill(2);
    breaks("fan");
    let mut browser = Browser::start(dev.admin(1));
    for name in &names {
        let entries = log_with(name, 2);
        for (row, part) in ["Fan 2", "DIMM 1"].into_iter().enumerate() {
            let message = entries[row]["message"].as_str().expect("text");
            assert!(message.contains(part), "{entries}");
            assert!(baton(&dev, &["node", name]).contains(&format!("Critical: {message}")));
        }
        eventually("the health", || {
            (client.table(&["node", "show", name])["health"] == "Critical").then_some(())
        });
        assert!(baton(&dev, &["nodes", "event=critical"]).contains(name));
        browser.shows(
            &format!("node/{name}"),
            &format!("{name}.*0 RPM.*Fan 2.*DIMM 1"),
        );
        client.run(&["node", "manage", name]);
        reaches(&dev, 1, name, "manageable");
        let step = r#"[{"interface": "management", "step": "clear_event_log"}]"#;
        client.run(&["node", "clean", name, "--clean-steps", step]);
    }
    for name in &names {
        reaches(&dev, 1, name, "manageable");
        log_with(name, 0);
        let history = client.table(&["node", "history", "list", name]).to_string();
        assert_eq!(
            history.matches("has logged a critical event").count(),
            1,
            "{history}"
        );
    }
    eventually("the end of the alarms", || {
        (!baton(&dev, &["status"]).contains("critical event")).then_some(())
    });
    dev.stop();
}
