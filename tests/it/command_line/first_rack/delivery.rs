//! A delivered rack takes three commands: `enroll`, `inspect`, and `deploy --mirror --network`.

use super::{CONFIG, Rehearsal};
use crate::support::eventually;
use serde_json::{Value, json};
use std::fs;

const MACHINES: usize = 4;
const NETWORK: &str = r#"network:
  version: 2
  ethernets:
    front: {match: {driver: ice}}
  bonds:
    bond0:
      interfaces: [front]
      parameters: {mode: active-backup}
      addresses: ["{extra/address}"]
      routes: [{to: default, via: 203.0.113.254}]
  vlans:
    storage: {id: 120, link: bond0, dhcp4: true}
"#;

/// Returns a rack whose machines have two small disks. Their rows have a serial number and an
/// address.
fn enrolled() -> Rehearsal {
    let site = Rehearsal::enroll("--ipmi 2 --redfish 2 --personality ami --step-ms 100");
    let path = site.dir.path().join("machines.csv");
    let rows = fs::read_to_string(&path).unwrap();
    let rows = rows.lines().enumerate().map(|(line, row)| match line {
        0 => format!("{row},Serial,extra/address\n"),
        _ => format!("{row},SIM{:07},203.0.113.{line}/24\n", line - 1),
    });
    fs::write(path, rows.collect::<String>()).unwrap();
    fs::write(site.dir.path().join("rack.yaml"), NETWORK).unwrap();
    let printed = site.succeeds(&site.shown("baton enroll"));
    assert!(!printed.contains("serial number"));
    site
}

fn baton(site: &Rehearsal, line: &str) -> String {
    site.succeeds(&format!("baton {line} {CONFIG}"))
}

fn steps(site: &Rehearsal, number: usize, name: &str) -> usize {
    let activity = site.machine(number, "/activity").to_string();
    activity.matches(name).count()
}

#[test]
#[ignore = "needs programs"]
fn three_commands_give_each_machine_a_mirror_and_a_bond_although_the_conductor_is_killed() {
    let mut site = enrolled();
    baton(&site, "inspect rack=r1");
    let deploy = format!(
        "{} --mirror --network rack.yaml --no-wait",
        site.shown("baton deploy")
    );
    let preview = site.succeeds(&format!("{deploy} --dry-run"));
    for text in ["203.0.113.1/24", "eth0 eth1", "DATA00000000"] {
        assert!(preview.contains(text), "{text}");
    }

    let _interrupted = site.spawn(&deploy);
    eventually("the first mirror", || {
        (0..MACHINES).find(|number| steps(&site, *number, "apply_configuration") > 0)
    });
    site.conductor = None;
    site.start_conductor();
    let printed = site.succeeds(&deploy);
    assert_eq!(printed.matches("mirror on").count(), MACHINES);
    for (number, node) in site.nodes().iter().enumerate() {
        let disk = site.machine(number, "/disk");
        assert!(disk["writes"] == 1 && disk["device"] == "/dev/md127");
        assert_eq!(
            node["raid_config"]["logical_disks"][0]["physical_disks"],
            json!([{"serial": format!("DISK{number:07}")}, {"serial": format!("DATA{number:07}0")}])
        );
        assert_eq!(node["target_raid_config"], json!({}));
        let data = &disk["config_drive"]["network_data.json"];
        let kinds = data["links"].as_array().unwrap().iter();
        let kinds = Value::from_iter(kinds.map(|link| link["type"].clone()));
        assert_eq!(kinds, json!(["phy", "phy", "bond", "vlan"]));
        let address = format!("203.0.113.{}", number + 1);
        assert_eq!(data["networks"][0]["ip_address"], address, "{data}");
    }

    // The system keeps what the file has given it.
    baton(&site, "edit sim-00000 --set extra/address=203.0.113.9/24");
    baton(&site, "edit sim-00001 --set extra/address=203.0.113.1/24");
    assert_eq!(
        site.succeeds(&deploy)
            .matches("keeps its addresses")
            .count(),
        2
    );
    let one = |options: &str| {
        site.succeeds(&format!(
            "{} --dry-run {options}",
            site.shown("baton deploy").replace("rack=r1", "sim-00001")
        ))
    };
    assert!(one("--keep-data").contains("only with --network"));
    assert!(one("--keep-data --network rack.yaml").contains("another node has its static address"));

    // Another file is another deployment, which replaces the mirror.
    let other = NETWORK.replace("120", "121");
    fs::write(site.dir.path().join("rack.yaml"), other).unwrap();
    let (has_succeeded, refusal) = site.run(&deploy);
    assert!(!has_succeeded && refusal.contains("--overwrite"));
    site.succeeds(&format!("{deploy} --overwrite"));
    assert_eq!(site.machine(0, "/disk")["writes"], 2);
    assert_eq!(site.machine(0, "/disk")["device"], "/dev/md127");
}

#[test]
#[ignore = "needs programs"]
fn a_missing_value_card_or_disk_stops_a_machine_before_its_disks_are_erased() {
    let site = enrolled();
    let deploy = |name: &str, options: &str| {
        let line = site.shown("baton deploy").replace("rack=r1", name);
        let (has_succeeded, printed) = site.run(&format!("{line} {options}"));
        assert!(!has_succeeded);
        printed
    };
    baton(&site, "edit sim-00001 --unset extra/address");
    assert!(deploy("sim-00001", "--network rack.yaml").contains("extra/address"));
    let other = NETWORK.replace("ice", "tg3");
    fs::write(site.dir.path().join("other.yaml"), other).unwrap();
    assert!(deploy("sim-00002", "--network other.yaml").contains("eth0 (ice"));
    baton(
        &site,
        r#"edit sim-00003 --set 'properties/root_device:={"serial": "DATA00000031"}'"#,
    );
    assert!(deploy("sim-00003", "--mirror").contains("another disk"));
    for number in 1..MACHINES {
        assert_eq!(site.machine(number, "/disk")["writes"], 0);
        assert_eq!(steps(&site, number, "erase_devices"), 0);
    }
}

#[test]
#[ignore = "needs programs"]
fn an_inspection_leaves_states_power_and_running_systems_as_they_are() {
    let site = enrolled();
    site.succeeds(
        &site
            .shown("baton deploy")
            .replace("rack=r1", "sim-00000,sim-00002"),
    );
    baton(&site, "release sim-00000");
    baton(&site, "power off sim-00000");
    baton(&site, "power on sim-00001");
    let seen = |number: usize| {
        let node = &site.nodes()[number];
        let erasures = steps(&site, number, "erase_devices");
        json!([node["provision_state"], node["power_state"], erasures])
    };
    let inspected = |number: usize| site.nodes()[number]["inspection_finished_at"].take();
    let before = Vec::from_iter((0..MACHINES).map(|number| (seen(number), inspected(number))));
    assert_eq!(before[0].0[0], "available");

    let (_, printed) = site.run(&format!("baton inspect rack=r1 {CONFIG}"));
    assert!(printed.contains("baton power off") && printed.contains("baton release"));
    for (number, (state, time)) in before.iter().enumerate() {
        assert_eq!(seen(number), *state);
        assert_eq!(inspected(number) != *time, [0, 3].contains(&number));
    }
    let gpus = baton(&site, "nodes sim-00000 --columns inventory/gpus");
    assert!(gpus.contains("10de:1eb8"));
}

#[test]
#[ignore = "needs programs"]
fn each_column_is_a_filter_and_each_filter_a_column() {
    let site = enrolled();
    site.succeeds(&site.shown("baton deploy").replace("rack=r1", "sim-00000"));
    let names = "name uuid state power maintenance retired conductor rack address bmc mac macs model serial cpus \
                 memory-mb image resource-class error lessee disks fault health event locked held protection login route class driver claim";
    for name in names.split_whitespace() {
        let line = format!("baton nodes sim-00000 --columns {name} --format json {CONFIG}");
        let output = site.shell(&line).output().unwrap();
        let rows: Value = serde_json::from_slice(&output.stdout).expect(name);
        let value = rows[0].as_object().unwrap().values().next().unwrap();
        let first = value.as_array().map_or(Some(value), |all| all.first());
        let text = match first.unwrap_or(&Value::Null) {
            Value::Null if name == "error" => String::new(),
            Value::Null if name == "health" => "unknown".to_owned(),
            Value::Null => "none".to_owned(),
            Value::Bool(flag) => if *flag { "yes" } else { "no" }.to_owned(),
            Value::String(text) => text.replace(' ', "-"),
            Value::Object(disk) => format!("*{}*", disk["serial"].as_str().unwrap()),
            other => other.to_string(),
        };
        let line = format!("baton nodes sim-00000 '{name}={text}' --columns name {CONFIG}");
        let output = site.shell(&line).output().unwrap();
        let listed = String::from_utf8_lossy(&output.stdout);
        assert!(listed.contains("sim-00000"), "{name}={text}: {output:?}");
    }
}

#[test]
#[ignore = "needs programs"]
fn a_second_enrollment_finds_swapped_serial_numbers_and_an_export_changes_nothing() {
    let site = enrolled();
    baton(
        &site,
        r#"edit rack=r1 --set extra/n:=7 --set 'extra/l:=["a b", "c"]' --set 'extra/o:={"a": 1}'"#,
    );
    site.succeeds(&format!("baton nodes --format csv --columns name,bmc,serial,extra/n,extra/l,extra/o {CONFIG} > export.csv"));
    assert!(baton(&site, "enroll export.csv").contains("4 unchanged"));

    site.succeeds("sed -i 's/SIM0000002/other/; s/SIM0000003/SIM0000002/' machines.csv");
    let (has_succeeded, printed) = site.run(&site.shown("baton enroll"));
    assert!(!has_succeeded && printed.contains("which is that of line 5"));
    assert!(printed.contains("the row has SIM0000002"));
}
