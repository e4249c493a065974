//! Tests that notifications travel through a real RabbitMQ to an oslo.messaging listener. The
//! scenarios are in `tests/openstack/notifications.py`.

use std::path::Path;
use std::process::Command;

fn run(scenario: &str) {
    let data = tempfile::tempdir().expect("a directory");
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let status = Command::new(root.join(".venv/bin/python"))
        .args(["-W", "ignore"])
        .arg(root.join("tests/openstack/notifications.py"))
        .args([scenario, env!("CARGO_BIN_EXE_baton")])
        .arg(data.path())
        .status();
    assert!(status.expect("run `scripts/setup`").success());
}

#[test]
#[ignore = "needs programs"]
fn each_change_is_heard_once_with_the_payload_of_ironic() {
    run("events");
}

mod nightly {
    use super::*;

    /// Quicker: `each_change_is_heard_once`.
    #[test]
    #[ignore = "needs programs"]
    fn a_broker_in_trouble_delays_only_notifications() {
        run("outages");
    }

    /// Quicker: `each_change_is_heard_once`.
    #[test]
    #[ignore = "needs programs"]
    fn sensor_readings_are_heard_and_hold_up_nothing_else() {
        run("sensors");
    }
}
