//! The days after the first: a rehearsed site is run with `baton` alone.

use crate::command_line::first_rack::{CONFIG, Rehearsal};
use crate::support::outcome;
use serde_json::{Value, json};
use std::process::Stdio;

const MACHINES: &str = "--ipmi 2 --redfish 2 --step-ms 50";

/// Runs `baton` without a terminal, checks whether it succeeds, and returns what it has printed.
#[track_caller]
fn baton(site: &Rehearsal, line: &str, succeeds: bool) -> String {
    let mut shell = site.shell(&format!("baton {line} {CONFIG}"));
    let (has_succeeded, printed) = outcome(shell.stdin(Stdio::null()));
    assert_eq!(has_succeeded, succeeds, "baton {line}: {printed}");
    printed
}

#[track_caller]
fn says(site: &Rehearsal, line: &str, succeeds: bool, text: &str) {
    let printed = baton(site, line, succeeds);
    assert!(printed.contains(text), "baton {line}: {printed}");
}

#[test]
#[ignore = "needs programs"]
fn a_machine_is_rescued_released_retired_and_removed() {
    let site = Rehearsal::enroll(MACHINES);
    site.succeeds(&site.shown("baton deploy"));
    let steps = |number, step: &str| {
        let activity = site.machine(number, "/activity").to_string();
        // A step has an entry for its start, and one for its end.
        activity.matches(&format!("{step}\"")).count() / 2
    };
    let column = |name: &str, key: &str| {
        let printed = baton(&site, &format!("nodes {name} --json --columns {key}"), true);
        printed.parse::<Value>().expect("JSON")[0][key].take()
    };
    says(
        &site,
        "release nothing-here --yes",
        false,
        "there is no node",
    );
    says(&site, "release sim-00000", false, "needs --yes");
    says(
        &site,
        "release sim-00000 --dry-run",
        true,
        "the data is not overwritten",
    );
    baton(&site, "maintenance on sim-00000 --reason fan", true);
    says(&site, "node sim-00000", true, "reason: fan");
    says(&site, "remove sim-00000 --yes", false, "it has an instance");
    says(
        &site,
        "release sim-00000 --yes",
        false,
        "in maintenance: fan",
    );
    baton(&site, "maintenance off sim-00000", true);
    assert_eq!(steps(0, "erase_devices_metadata"), 1);

    site.succeeds("echo rescue-Secret > password");
    says(
        &site,
        "rescue sim-00000 --yes --password-file password",
        true,
        "in rescue",
    );
    assert_eq!(column("sim-00000", "state"), "rescue");
    baton(&site, "rescue sim-00000 --end", true);
    assert_eq!(site.address(0), "dhcp");
    assert_eq!(site.machine(0, "/disk")["writes"], 1);

    baton(&site, "release sim-00000 --yes", true);
    let erased = baton(
        &site,
        "release sim-00002 --erase --yes --json 2>progress",
        true,
    );
    let erasure = erased.parse::<Value>().expect("JSON")["erasures"][0].take();
    assert_eq!(erasure["disks"][0]["result"], "erased", "{erasure}");
    assert_eq!(
        erasure["warnings"].as_array().map(Vec::len),
        Some(0),
        "{erasure}"
    );
    let serial = erasure["disks"][0]["serial_number"]
        .as_str()
        .expect("known");
    assert!(site.succeeds("cat progress").contains(serial));
    says(&site, "history sim-00002", true, serial);
    assert_eq!(
        (
            steps(0, "erase_devices_metadata"),
            steps(0, "erase_devices")
        ),
        (2, 0)
    );
    assert_eq!(steps(2, "erase_devices"), 1);
    assert_eq!(column("sim-00002", "state"), "available");

    baton(&site, "retire sim-00000 sim-00001 --reason old --yes", true);
    says(
        &site,
        "node sim-00001",
        true,
        "retired     yes, reason: old",
    );
    assert_eq!(column("sim-00001", "state"), "active");
    says(
        &site,
        "release sim-00001 --yes",
        true,
        "because it is retired",
    );
    says(
        &site,
        "release sim-00001 --yes",
        false,
        "only --erase cleans it",
    );
    baton(&site, "retire sim-00001 --undo", true);
    says(&site, "release sim-00001 --yes", true, "available");
    let summary = baton(
        &site,
        "remove sim-00000 sim-00002 --yes --json 2>progress",
        true,
    );
    assert_eq!(summary.parse::<Value>().expect("JSON")["done"], 2);
    says(&site, "history sim-00002", true, serial);
    assert_eq!(baton(&site, "node list", true).lines().count(), 3);

    // The released commands still act without a terminal, unless the site demands otherwise.
    baton(&site, "status --check", true);
    let strict = format!("BATON__ADMIN__REQUIRE_YES=true baton power off '*' {CONFIG} </dev/null");
    assert!(!site.run(&strict).0);
    assert_eq!(site.machine(3, "")["power"], "on");
    says(&site, "power off '*'", true, "--yes avoids this warning");
    assert_eq!(site.machine(3, "")["power"], "off");
}

#[test]
#[ignore = "needs programs"]
fn nodes_are_edited_and_exported() {
    let site = Rehearsal::enroll(MACHINES);
    // Scripts for version 0.3 add these keys to the file of `baton setup`.
    site.succeeds(
        r#"sed -e '/^.deploy.$/a fast_track = false' -e '/^.DEFAULT.$/a enabled_rescue_interfaces = ["no-rescue"]' site/baton.toml > edited.toml"#,
    );
    let shown = site.succeeds("baton config show edited.toml");
    assert!(shown.contains("fast_track = false") && shown.contains("redfish-ssh"));
    says(
        &site,
        "edit sim-00000 --name sim-00001",
        false,
        "already exists",
    );
    says(&site, "edit '*' --name one --yes", false, "is for one node");
    baton(
        &site,
        "edit sim-00000 --name 007 --set 'resource_class={{ 6*7 }}'",
        true,
    );

    site.succeeds(&site.shown("baton deploy"));

    // An address with a typing error leads to the neighbour, which must get no command.
    site.succeeds("echo password > password");
    for (name, own, other) in [
        ("007", "127.1.0.1", "127.1.0.2"),
        ("sim-00002", "127.2.0.1", "127.2.0.2"),
    ] {
        let moved = |to| {
            baton(
                &site,
                &format!("edit {name} --bmc {to} --password-file password"),
                true,
            )
        };
        moved(other);
        baton(&site, &format!("power off {name}"), false);
        moved(own);
        baton(&site, &format!("power off {name}"), true);
    }
    let power = [0, 1, 2, 3].map(|number| site.machine(number, "")["power"].take());
    assert_eq!(power, ["off", "on", "off", "on"]);

    site.succeeds(&format!("baton nodes --format csv {CONFIG} > out.csv"));
    let file = site.succeeds("cat out.csv");
    assert!(file.contains("\"'007\"") && !file.to_lowercase().contains("password"));
    says(&site, "enroll out.csv --dry-run", true, "4 unchanged");
    says(
        &site,
        "nodes 007 --columns name,address,serial",
        true,
        "007   198.18.0.1  SIM0000000",
    );

    site.succeeds(&format!(
        "baton nodes --format ansible {CONFIG} > hosts.yml"
    ));
    let task = "-m copy -a 'dest=seen content=\"{{ ansible_host }} {{ baton_resource_class }}\"'";
    let local = "-c local -e ansible_python_interpreter=$(command -v python3)";
    site.succeeds(&format!(
        "LC_ALL=C.UTF-8 ansible -i hosts.yml 'rack_r1:&007' {local} {task}"
    ));
    assert_eq!(site.succeeds("cat seen"), "198.18.0.1 {{ 6*7 }}");

    // Ansible gets each value with its type.
    let texts = [
        "",
        "~",
        "null",
        "no",
        "0123",
        "1.10",
        "12:30",
        "2027-01-09",
        "<<",
        "=",
        "*",
        "7\n",
    ];
    let mut extra = Value::from_iter(texts.map(|text| (text, text)));
    extra["k".repeat(1100)] = json!([1e-7, 7, true, null]);
    baton(&site, &format!("edit 007 --set 'extra/a:={extra}'"), true);
    site.succeeds(&format!(
        "baton nodes 007 --format ansible --columns name,power,extra/a {CONFIG} > hosts.yml && \
         LC_ALL=C.UTF-8 ansible-inventory -i hosts.yml --host 007 > seen"
    ));
    let seen: Value = serde_json::from_str(&site.succeeds("cat seen")).unwrap();
    assert_eq!([&seen["baton_name"], &seen["baton_power"]], ["007", "off"]);
    assert_eq!(seen["baton_extra_a"], extra);

    let of = |node: &Value| json!([node["console_interface"], node["firmware_interface"]]);
    let nodes = site.nodes();
    assert_eq!(of(&nodes[0]), json!(["ipmitool-socat", "no-firmware"]));
    assert_eq!(of(&nodes[3]), json!(["redfish-ssh", "redfish"]));
}

#[test]
#[ignore = "needs programs"]
fn an_edit_sets_a_software_raid_or_deletes_a_port() {
    let site = Rehearsal::enroll("--ipmi 0 --redfish 2 --step-ms 50");
    let edit = |change: &str| format!("edit sim-00001 {change}");
    let members = json!([{"serial": "DATA00000010"}, {"serial": "DATA00000011"}]);
    let volume = json!({"raid_level": "1", "size_gb": "MAX", "controller": "software",
        "physical_disks": members});
    let mirror = json!({"logical_disks": [volume]});
    let raid = format!("--set 'target_raid_config:={mirror}'");
    baton(&site, &edit("--set raid_interface=agent"), true);
    let before = baton(&site, "nodes --columns name,macs", true);
    for (change, cause) in [
        (&*format!("{raid} --name other"), "an edit of their own"),
        ("--set target_raid_config=1", "must be a JSON object"),
        ("--unset ports/02:5a:00:00:00:01", "it has no port"),
    ] {
        says(&site, &edit(change), false, cause);
    }
    assert_eq!(baton(&site, "nodes --columns name,macs", true), before);

    baton(&site, &edit("--unset ports/02:5A:00:00:01:01"), true);
    let after = baton(&site, "nodes --columns name,macs", true);
    assert_ne!(after, before);
    assert_eq!(after, before.replace("02:5a:00:00:01:01 ", ""));

    baton(&site, &edit(&raid), true);
    site.succeeds(&format!("{} --raid", site.shown("baton deploy")));
    let activity = site.machine(1, "/activity").to_string();
    assert!(activity.contains("apply_configuration"), "{activity}");
    baton(&site, &edit("--unset target_raid_config"), true);
    assert_eq!(site.nodes()[1]["target_raid_config"], json!({}));

    let shown = baton(&site, "node sim-00001", true);
    assert!(shown.matches("\n  events ").count() <= 1, "{shown}");
}
