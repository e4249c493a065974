//! Tests SIGUSR1, which logs a state report, and SIGUSR2, which drains and stops a conductor.

use crate::support::rack::{Endpoint, Rack};
use crate::support::{BATON, Dev, Timers, eventually, exchange, get, reaches, rewrite};
use rustix::process::Signal;
use serde_json::{Value, json};

#[test]
fn a_starting_conductor_reports_its_state_and_stops_cleanly() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut rack = Rack::configure(dir.path(), &[(); 3].map(|()| Endpoint::loopback()), None);
    // Without the two other founders, its start does not end.
    let one = rack.at_mut(1);
    one.start();
    eventually("the admin endpoint", || one.admin("/healthz"));
    one.signal(Signal::USR1);
    assert!(one.logged("state report").contains("starting"));
    one.signal(Signal::USR2);
    assert_eq!(one.exit_code(), Some(0));
    one.logged("nothing to drain");
}

#[test]
fn a_report_is_bounded_and_sigterm_ends_a_drain_without_a_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut rack = Rack::configure(dir.path(), &[Endpoint::loopback()], None);
    let options = "drain_shutdown_timeout = 0\n[fake]\npower_delay = \"50\"\n\
                   [conductor]\ngraceful_shutdown_timeout = 1";
    rewrite(&rack.at(1).config(), "[conductor]", options);
    rack.start_all();
    let one = rack.at_mut(1);
    for number in 0..21 {
        let info = json!({"ipmi_password": "sesame"});
        let node =
            json!({"name": format!("n{number}"), "driver": "fake-hardware", "driver_info": info});
        one.api("POST", "/v1/nodes", &node);
        let path = format!("/v1/nodes/n{number}/states/power");
        let sent = one.api("PUT", &path, &json!({"target": "power on"}));
        assert_eq!(sent.expect("a response").0, 202);
    }
    one.signal(Signal::USR2);
    let report = eventually("a report of the drain", || {
        one.signal(Signal::USR1);
        let line = one.logged("state report");
        let report: Value = serde_json::from_str(line.split_once(" report=")?.1).ok()?;
        (report["status"] == "Draining").then_some(report)
    });
    assert_eq!(report["locks"], 21);
    assert_eq!(report["oldest_locks"].as_array().map(Vec::len), Some(20));
    assert_eq!(report["cluster"]["members"][0]["host"], "c1");
    assert!(one.admin("/readyz").is_none());
    one.stop();
    one.logged("handed_over=21");
    let log = one.log();
    assert!(
        !log.contains("sesame") && !log.contains("has passed"),
        "{log}"
    );
}

#[test]
#[ignore = "slow"]
fn a_drain_finishes_deployments_and_hands_them_over_at_its_timeout() {
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = Dev::start_timed(
        Timers::Takeover,
        2,
        data.path(),
        &["--redfish", "2", "--step-delay", "7000"],
        &[],
    );
    let line = dev.line("image ");
    let image = line.split_whitespace().last().expect("an address");
    let cases = [(1, "sim-00000", 1), (2, "sim-00001", 600)];
    for (conductor, name, timeout) in cases {
        let option = format!("[DEFAULT]\ndrain_shutdown_timeout = {timeout}\n");
        rewrite(&dev.config(conductor), "[DEFAULT]\n", &option);
        // So a mere stop would not wait for the image.
        let option = "[conductor]\ngraceful_shutdown_timeout = 1\n";
        rewrite(&dev.config(conductor), "[conductor]\n", option);
        dev.signal(conductor, Signal::HUP);
        deploy(&dev, conductor, name, image);
    }
    for (conductor, name, _) in cases {
        eventually("the image to be written", || {
            (node(&dev, name)["deploy_step"]["step"] == "write_image").then_some(())
        });
        dev.signal(conductor, Signal::USR2);
    }
    dev.line("conductor 1 ended");
    assert_eq!(node(&dev, "sim-00000")["target_provision_state"], "active");
    dev.start_one(1, BATON.as_ref());
    dev.line("conductor 2 ended");
    assert_eq!(node(&dev, "sim-00001")["provision_state"], "active");
    assert_eq!(dev.logs().matches("handed_over=1").count(), 1);
    for (_, name, _) in cases {
        assert_eq!(reaches(&dev, 3, name, "active")["last_error"], Value::Null);
        assert_eq!(dev.machine(name)["power"], "on");
    }
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn a_stop_finishes_the_images_that_it_has_begun_and_begins_no_other() {
    let data = tempfile::tempdir().expect("a directory");
    // An image takes longer than the 5 s after which other work is handed over.
    let arguments = [
        "--redfish",
        "2",
        "--step-delay",
        "9000",
        "--power-delay",
        "2000",
    ];
    let dev = Dev::start_timed(Timers::Takeover, 2, data.path(), &arguments, &[]);
    let line = dev.line("image ");
    let image = line.split_whitespace().last().expect("an address");
    let events = |name: &str| {
        let activity = get(dev.control(), &format!("/v1/machines/{name}/activity")).unwrap();
        let entries = activity["entries"].as_array().unwrap().iter();
        let of_image = entries.filter(|entry| entry["step"] == "write_image");
        Vec::from_iter(of_image.map(|entry| entry["event"].clone()))
    };
    let [early, late] = ["sim-00000", "sim-00001"];
    deploy(&dev, 1, early, image);
    eventually("the first image", || events(early).pop());
    deploy(&dev, 1, late, image);
    dev.terminate(1);
    let once = ["step-started", "step-finished"];
    assert_eq!(events(early), once);
    assert!(events(late).len() < once.len());
    for name in [early, late] {
        reaches(&dev, 3, name, "active");
        assert_eq!(events(name), once);
    }
    dev.stop();
}

fn deploy(dev: &Dev, conductor: u8, name: &str, image: &str) {
    dev.pin(name, conductor);
    let (api, path) = (dev.api(conductor), format!("/v1/nodes/{name}"));
    let patch = json!([{"op": "add", "path": "/instance_info/image_source", "value": image}]);
    exchange(api, "PATCH", &path, &patch.to_string()).expect("accepted");
    let provision = format!("{path}/states/provision");
    exchange(api, "PUT", &provision, r#"{"target": "active"}"#).expect("accepted");
}

fn node(dev: &Dev, name: &str) -> Value {
    eventually("the node", || get(dev.api(3), &format!("/v1/nodes/{name}")))
}
