//! A new user's first steps: start `baton dev`, list nodes, power machines on and off by hand, kill
//! conductors.

use crate::support::{BATON, Client, Dev, Timers, eventually, exchange, get};
use serde_json::Value;
use std::process::Command;

fn is_settled(node: &Value, power: &str) -> bool {
    node["power_state"] == power
        && node["target_power_state"].is_null()
        && node["reservation"].is_null()
}

#[test]
#[ignore = "needs programs"]
fn a_cluster_of_three_keeps_power_true_and_loses_nothing_when_conductors_are_killed() {
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = Dev::start_timed(Timers::Default, 6, data.path(), &[], &[]);

    // All machines are enrolled and have a power state; half use IPMI and half Redfish.
    let listed = Client::start(&dev, 1).table(&["node", "list", "--long"]);
    let listed = listed.as_array().expect("a list");
    assert_eq!(listed.len(), 6);
    assert!(
        listed
            .iter()
            .all(|node| node["provision_state"] == "available"),
        "{listed:?}"
    );
    assert!(
        listed.iter().all(|node| node["power_state"] == "power off"),
        "{listed:?}"
    );
    let racks = get(dev.admin(1), "/admin/v1/racks").expect("racks");
    let rack = &racks["racks"][0];
    assert!(rack["name"] == "r1" && rack["nodes"] == 6, "{racks}");
    let names: Vec<String> = dev.nodes(1).into_keys().collect();
    let (ipmi, redfish) = (names[0].as_str(), names[5].as_str());
    assert_eq!(dev.nodes(1)[ipmi]["driver"], "ipmi");
    assert_eq!(dev.nodes(1)[redfish]["driver"], "redfish");
    assert_eq!(
        dev.nodes(1)[redfish]["driver_info"]["redfish_password"],
        "******"
    );

    // A backup contains passwords. A user who can read the data directory can take a backup without
    // any setup. Other local processes are refused.
    assert!(get(dev.admin(1), "/admin/v1/members").is_some());
    assert!(get(dev.admin(1), "/admin/v1/cluster/backup").is_none());
    let saved = Command::new(BATON)
        .args(["cluster", "backup", "--config"])
        .arg(data.path().join("conductor-1/baton.toml"))
        .arg(data.path().join("backup"))
        .output()
        .expect("baton starts");
    assert!(saved.status.success(), "{saved:?}");

    // A user can power a machine on through any conductor, with both IPMI and Redfish.
    for (conductor, name) in [(2, ipmi), (3, redfish)] {
        Client::start(&dev, conductor).run(&["node", "power", "on", name]);
        eventually("the node to be on", || {
            is_settled(&dev.nodes(1)[name], "power on").then_some(())
        });
        assert_eq!(dev.machine(name)["power"], "on");
    }

    // If a machine is powered off by hand, power sync powers it on again.
    for name in [ipmi, redfish] {
        let number = dev.machine(name)["machine"].clone();
        exchange(
            dev.control(),
            "PUT",
            &format!("/v1/machines/{number}/power"),
            r#"{"state":"off"}"#,
        )
        .expect("the plug is pulled");
        eventually("power sync to force the machine on", || {
            (dev.machine(name)["power"] == "on" && is_settled(&dev.nodes(1)[name], "power on"))
                .then_some(())
        });
    }

    // The Raft leader dies. The other conductors take over its nodes, and carry out the commands
    // for those nodes.
    let leader =
        get(dev.admin(1), "/admin/v1/cluster").expect("the admin endpoint answers")["leader"]
            .clone();
    let victim = u8::try_from(leader.as_u64().expect("there is a leader")).expect("small");
    let survivor = victim % 3 + 1;
    let command = dev.kill(victim);
    eventually("the survivors to own everything", || {
        let nodes = dev.nodes(survivor);
        let dead = format!("conductor-{victim}");
        let owned = nodes
            .values()
            .all(|node| node["conductor"].is_string() && node["conductor"] != dead.as_str());
        (nodes.len() == 6 && owned).then_some(())
    });
    let mut client = Client::start(&dev, survivor);
    for name in &names {
        client.run(&["node", "power", "on", name]);
    }
    eventually("every machine to be on", || {
        dev.nodes(survivor)
            .values()
            .all(|node| is_settled(node, "power on"))
            .then_some(())
    });
    client.run(&[
        "node",
        "maintenance",
        "set",
        ipmi,
        "--reason",
        "while one was down",
    ]);

    // The conductor comes back with all records, including the changes made while it was down.
    dev.restart(&command);
    eventually("the killed conductor to know it all", || {
        let nodes = dev.nodes(victim);
        let node = nodes.get(ipmi)?;
        (nodes.len() == 6 && node["maintenance_reason"] == "while one was down").then_some(())
    });
    eventually("all conductors to be alive", || {
        let all = get(dev.api(victim), "/v1/conductors")?;
        all["conductors"]
            .as_array()?
            .iter()
            .all(|one| one["alive"] == true)
            .then_some(())
    });
    dev.stop();
}

mod nightly {
    use super::*;

    /// Quicker: `the_power_returns_after_all_nodes_have_a_fault`.
    #[test]
    #[ignore = "slow"]
    fn the_demo_starts_the_machines_that_ran_before_the_outage_of_their_rack() {
        let data = tempfile::tempdir().expect("a directory");
        let arguments = ["--demo", "--sync-interval", "1", "--redfish", "5"];
        let dev = Dev::start_timed(Timers::Default, 20, data.path(), &arguments, &[]);
        dev.line("demo           rack r2 has lost its power; 4 of its 5");
        dev.line("demo           baton has noticed it");
        dev.line("demo           the power is back");
        let power =
            || (5..10).map(|number| dev.machine(&format!("sim-{number:05}"))["power"].take());
        let status = dev.baton(1, &["status"]).stdout;
        let status = String::from_utf8_lossy(&status);
        assert!(
            status.contains("4 machines: off after a power outage in r2"),
            "{status}"
        );
        assert!(power().all(|state| state == "off"));
        crate::support::Monitor::of_dev(&dev).await_alerts(&["BatonMachinesOffAfterOutage"]);
        let resumed = dev.baton(2, &["corrections", "resume"]);
        assert!(resumed.status.success(), "{resumed:?}");
        dev.line("demo           rack r2 has recovered");
        assert_eq!(Vec::from_iter(power()), ["on", "on", "on", "on", "off"]);
        dev.stop();
    }
}
