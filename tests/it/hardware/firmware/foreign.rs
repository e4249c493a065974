//! Another tool updates the firmware of a machine, and its task never ends.

use super::curl;
use crate::clients::metal3::web::Web;
use crate::support::{Dev, Timers, eventually, exchange, get, reaches};
use serde_json::json;

#[test]
#[ignore = "needs programs"]
fn only_an_emergency_or_an_override_switches_a_machine_during_an_update() {
    let (data, web, name) = (tempfile::tempdir().unwrap(), Web::start(), "sim-00000");
    let arguments = ["--redfish=1", "--personality=idrac", "--sync-interval=1"];
    let dev = Dev::start_timed(Timers::Takeover, 1, data.path(), &arguments, &[]);
    let baton = |line: &str| {
        let output = dev.baton(1, &line.split(' ').collect::<Vec<_>>());
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let node = reaches(&dev, 1, name, "available");
    dev.pin(name, 2);
    baton("power off sim-00000");
    let fault = r#"{"machines": "all", "faults": {"kind": "update", "problem": "endless-task"}}"#;
    exchange(dev.control(), "PUT", "/v1/faults", fault).unwrap();
    let bmc = node["driver_info"]["redfish_address"].as_str().unwrap();
    // As Dell's script: stage the file, and start the machine to install it.
    let update = |file: &str| {
        let action = format!("{bmc}/redfish/v1/UpdateService/Actions/UpdateService.SimpleUpdate");
        let (login, body) = ("-kuadmin:password", json!({"ImageURI": web.url(file)}));
        curl(&[login, "--json", &body.to_string(), &action]);
        let jobs = format!("{bmc}/redfish/v1/TaskService/Tasks?$expand=.");
        eventually("a staged job", || {
            curl(&[login, &jobs]).contains("Scheduled").then_some(())
        });
        let on = r#"{"state": "on"}"#;
        exchange(dev.control(), "PUT", "/v1/machines/0/power", on).unwrap();
    };
    update("/bios-2.0.bin");
    eventually("the update in the status", || {
        baton("status")
            .contains("the BMC runs an update")
            .then_some(())
    });
    let shown = baton("node sim-00000");
    assert!(
        shown.contains("the end of the BMC's task /redfish/"),
        "{shown}"
    );
    let harms = || get(dev.control(), "/v1/counters").unwrap()["counters"]["harms"].clone();
    let off = r#"{"target": "power off"}"#;
    exchange(dev.api(1), "PUT", "/v1/nodes/sim-00000/states/power", off).unwrap();
    dev.kill(2);
    eventually("the next conductor to find the task", || {
        baton("node sim-00000")
            .contains("the end of the BMC's task")
            .then_some(())
    });
    assert_eq!(
        (dev.machine(name)["power"].clone(), harms()),
        (json!("on"), json!(0))
    );

    let output = baton("power off --emergency sim-00000");
    assert_eq!(dev.machine(name)["power"], "off", "{output}");

    update("/nic-2.0.bin");
    let mut overrides = 0;
    eventually("the correction after an override", || {
        overrides += u32::from(baton("ignore-update sim-00000").contains("no longer waits"));
        (dev.machine(name)["power"] == "off").then_some(())
    });
    assert_eq!(overrides, 1);
}
