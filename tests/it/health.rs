//! A fan fails: everything that operators look at says so, on every conductor.

use crate::support::{Dev, eventually, exchange, get};
use std::process::Command;

#[test]
fn a_broken_fan_is_seen_everywhere_until_it_is_repaired() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start(2, data.path());
    // One speaks IPMI, the other Redfish.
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
    let baton = |words: &[&str]| {
        let admin = format!("127.0.0.1:{}", dev.admin(1));
        let mut command = Command::new(env!("CARGO_BIN_EXE_baton"));
        let said = command.args(words).args(["--admin", &admin]).output();
        String::from_utf8_lossy(&said.expect("baton starts").stdout).into_owned()
    };
    let fault = r#"{"machines": "all", "faults": {"kind": "broken", "part": "fan"}}"#;
    exchange(dev.control(), "PUT", "/v1/faults", fault).expect("a fault");
    until_critical(true);
    let status = baton(&["status"]);
    assert!(
        status.contains("2 hardware health Critical, since "),
        "{status}"
    );
    for name in names {
        for conductor in dev.conductors() {
            eventually("the readings", || {
                let told = get(
                    dev.admin(conductor),
                    &format!("/admin/v1/nodes/{name}/sensors"),
                )?;
                told["read_at"].is_string().then_some(())
            });
        }
        let node = baton(&["node", name]);
        assert!(node.contains("Critical: Fan 2, 0 RPM"), "{node}");
    }
    let fleet = get(dev.admin(1), "/admin/v1/fleet?select=health%3Dcritical").expect("the fleet");
    assert_eq!(fleet["care"].to_string(), "[3,3]");

    exchange(dev.control(), "DELETE", "/v1/faults", "").expect("no fault");
    until_critical(false);
    assert!(!baton(&["status"]).contains("hardware health"));
    dev.stop();
}
