//! Tests of hardware types and boot interfaces, using the real `baremetal` client.

use crate::support::{BATON, Client, Dev, eventually, get, machine, reaches};
use serde_json::json;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
#[ignore = "needs programs"]
fn a_machine_describes_its_bios_settings_and_is_deployed_over_http_boot_and_as_idrac() {
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = Dev::start_with(2, data.path(), &["--step-delay", "50", "--conductors", "1"]);
    let mut client = Client::start(&dev, 1);
    let name = machine(&dev, "redfish");
    let path = format!("/v1/nodes/{name}/bios/NumaNodesPerSocket");
    let described =
        |dev: &Dev| get(dev.api(1), &path)?["NumaNodesPerSocket"]["upper_bound"].as_u64();
    assert_eq!(eventually("the registry", || described(&dev)), 4);
    client.run(&["node", "set", &name, "--boot-interface", "redfish-https"]);
    client.run(&["node", "deploy", &name]);
    reaches(&dev, 1, &name, "active");

    dev.stop_one(1);
    let mut config = std::fs::read_to_string(dev.config(1)).expect("readable");
    for (list, more) in [
        ("hardware_types", "idrac"),
        ("bios_interfaces", "idrac-redfish"),
        ("boot_interfaces", "idrac-redfish-virtual-media"),
        ("management_interfaces", "idrac-redfish"),
        ("power_interfaces", "idrac-redfish"),
    ] {
        config = config.replace(&format!("{list} = ["), &format!("{list} = [\"{more}\", "));
    }
    std::fs::write(dev.config(1), config).expect("writable");
    dev.start_one(1, BATON.as_ref());
    eventually("the driver", || get(dev.api(1), "/v1/drivers/idrac"));
    let settings = client.table(&words(&format!("node bios setting list {name} --long")));
    let allowed = json!(["Enabled", "Disabled"]).to_string();
    assert!(settings.to_string().contains(&allowed), "{settings}");
    for line in [
        "maintenance set",
        "set --driver idrac --reset-interfaces --boot-interface idrac-redfish-virtual-media",
        "maintenance unset",
        "rebuild",
    ] {
        client.run(&words(&format!("node {line} {name}")));
    }
    let node = reaches(&dev, 1, &name, "active");
    assert_eq!(node["power_interface"], "idrac-redfish");
    assert_eq!(node["boot_interface"], "idrac-redfish-virtual-media");
    dev.stop();
}
