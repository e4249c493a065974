//! `baton qualify` with simulated machines. What it reports is compared with the machines.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod peers;
mod site;

use crate::support::{Running, eventually, exchange, get, send_signal};
use baton_bmc_sim::{Farm, Fault};
use rustix::process::Signal;
use serde_json::{Value, json};
use site::{PASSWORD, Site, USER, each, with};
use std::path::Path;
use std::process::Stdio;

const WITHOUT_AGENT: &str = "--level boot --skip network-boot,media-boot --timeout 10";

/// The folders in `tests/transcripts`, those of IPMI first. Each has the options with which it was
/// recorded, and the checks that have been corrected since.
const TRANSCRIPTS: &[(&str, &str, &[&str])] = &[("pyghmi", peers::OPTIONS, &[])];

fn view(farm: &Farm, path: &str) -> Value {
    get(
        farm.control().unwrap().port(),
        &format!("/v1/machines/{path}"),
    )
    .unwrap()
}

/// Returns what the machine itself has of the settings that a qualification changes.
fn settings(farm: &Farm, number: u32) -> Value {
    let (machine, activity) = (view(farm, &number.to_string()), activity(farm, number));
    let media = ["medium-inserted", "medium-ejected"].map(|event| activity.rfind(event));
    let dell = farm.with(number, |bmc, _| bmc.redfish().first_device.is_virtual);
    json!([
        machine["power"],
        machine["boot"],
        machine["ipmi_boot_flags"],
        media[0] > media[1],
        dell
    ])
}

fn activity(farm: &Farm, number: u32) -> String {
    view(farm, &format!("{number}/activity?after=0")).to_string()
}

/// Waits for the end of the restoration, and returns the fields that it covers.
fn restored_node(site: &Site, name: &str) -> [Value; 4] {
    let node = site.node(name, |node| {
        node["driver_internal_info"]["qualification"].is_null()
    });
    [
        "provision_state",
        "maintenance",
        "boot_interface",
        "console_enabled",
    ]
    .map(|key| node[key].clone())
}

fn start_from_disk(site: &Site, name: &str) {
    let disk = json!({"boot_device": "disk", "persistent": true});
    site.send(
        "PUT",
        &format!("/v1/nodes/{name}/management/boot_device"),
        &disk,
    );
    site.send(
        "PUT",
        &format!("/v1/nodes/{name}/states/power"),
        &json!({"target": "power on"}),
    );
    site.node(name, |node| node["power_state"] == "power on");
}

/// Returns the names and contents of all files below a path.
fn all_text(path: &Path) -> String {
    let Ok(entries) = std::fs::read_dir(path) else {
        return format!(
            "{}{}",
            path.display(),
            std::fs::read_to_string(path).unwrap()
        );
    };
    entries
        .map(|entry| all_text(&entry.unwrap().path()))
        .collect()
}

#[test]
#[ignore = "slow"]
fn good_machines_pass_and_their_transcripts_replay_without_secrets() {
    let site = Site::start("1");
    let farm = site.farm(1, 1, "xcc");
    let absent = ["events firmware inventory media-boot virtual-drives", ""];
    each(
        [(0, absent[0], ""), (1, absent[1], "console")],
        |(number, absent, untried)| {
            let name = site.enroll_machine(&farm, number);
            let before = (settings(&farm, number), restored_node(&site, &name));
            assert_eq!(site.qualify(&name)["power-on"], "not tried");
            assert_eq!(view(&farm, &number.to_string())["commands"], 0);

            let verdicts = site.qualify(&format!("{name} --level erase --record {number}"));
            let others = ["failed", "not offered", "not tried"].map(|one| with(&verdicts, one));
            assert_eq!(others, ["", absent, untried]);
            assert_eq!(
                (settings(&farm, number), restored_node(&site, &name)),
                before
            );
            let activity = activity(&farm, number);
            assert_eq!(
                activity.matches("agent-started").count(),
                2 + usize::from(number == 1)
            );
            assert_eq!(
                activity.matches("\"erase_devices\"").count(),
                2,
                "{activity}"
            );

            let text = all_text(&site.path(&number.to_string())).to_lowercase();
            let mac = baton_bmc_sim::redfish::parts::mac(number, 1).to_lowercase();
            // The last one is the beginning of the machine's UUID.
            for planted in [USER, PASSWORD, "127.0.0.1", "sim000000", &mac, "6261746f"] {
                assert!(!text.contains(planted), "{planted}");
            }
            // Session tokens and the keys in the URLs of media are long words with digits.
            let mut words = text.split(|c: char| !c.is_ascii_alphanumeric());
            assert_eq!(
                words.find(|word| word.len() >= 32 && word.contains(char::is_numeric)),
                None
            );
        },
    );
    let [ipmi, redfish] = ["0", "1"].map(|name| site.path(name));
    site.replay(&[
        (&ipmi, "--level erase", &[]),
        (&redfish, "--level erase", &[]),
    ]);
}

#[test]
#[ignore = "slow"]
fn the_settings_are_restored_after_the_command_or_its_conductor_is_killed() {
    let site = Site::start("3");
    let farm = site.farm(1, 3, "dell-idrac10");
    // No agent can call, so each qualification waits in a cleaning until it is interrupted.
    let runs = Vec::from_iter((0..4).map(|number| {
        let name = site.enroll_machine(&farm, number);
        if number != 1 {
            start_from_disk(&site, &name);
        }
        let before = (settings(&farm, number), restored_node(&site, &name));
        let skip = if number == 0 {
            "reboot"
        } else {
            "network-boot"
        };
        let mut command = site.command(&format!("{name} --level erase --yes --skip {skip}"));
        farm.inject(number, Fault::NoBoot).unwrap();
        (
            name,
            before,
            Running(command.stdout(Stdio::null()).spawn().unwrap()),
        )
    }));
    let signals = [
        Some(Signal::INT),
        Some(Signal::INT),
        Some(Signal::KILL),
        None,
    ];
    for ((number, (name, before, command)), signal) in (0..).zip(runs).zip(signals) {
        eventually("the boot", || {
            (site.dev.nodes(3).get(&name)?["provision_state"] == "clean wait").then_some(())
        });
        assert_ne!(settings(&farm, number), before.0);
        match signal {
            Some(signal) => send_signal(command.0.id(), signal).unwrap(),
            None => drop(site.dev.kill(1)),
        }
        assert_eq!(restored_node(&site, &name), before.1, "{name}");
        assert_eq!(settings(&farm, number), before.0, "{name}");
        assert!(!activity(&farm, number).contains("erase"));
    }
    assert_eq!(
        get(site.dev.admin(3), "/admin/v1/pins").unwrap()["total"],
        0
    );
}

#[test]
#[ignore = "slow"]
fn refusals_change_nothing_and_a_power_off_wins() {
    let site = Site::start("1");
    let farm = site.farm(0, 1, "supermicro");
    let name = site.enroll_machine(&farm, 0);
    let refused = |options: &str, cause: &str| {
        let output = site.command(&format!("{name} {options}")).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && text.contains(cause),
            "{options}: {text}"
        );
    };
    let odd = site.command("").arg("a b").output().unwrap();
    assert!(String::from_utf8_lossy(&odd.stderr).contains("a b could not be found"));
    refused("--level erase", "needs --yes");
    refused(
        "--level boot -y --skip restore --record new",
        "cannot be skipped",
    );
    refused(
        "--level boot -y --timeout 0 --record new",
        "timeout must be",
    );
    refused("--level boot -y --record conductor-1", "could not write");
    let path = format!("/v1/nodes/{name}");
    let instance =
        json!([{"op": "add", "path": "/instance_uuid", "value": uuid::Uuid::from_u128(7)}]);
    site.send("PATCH", &path, &instance);
    refused("--level boot -y", "has an instance");
    refused("--level erase -y", "has an instance");
    site.send(
        "PATCH",
        &path,
        &json!([{"op": "remove", "path": "/instance_uuid"}]),
    );
    assert_eq!(farm.totals().power_commands, 0);

    // This vendor resets the boot mode unless each change names it.
    let before = settings(&farm, 0);
    site.qualify(&format!("{name} {WITHOUT_AGENT} --skip reboot"));
    assert_eq!(settings(&farm, 0), before);

    start_from_disk(&site, &name);
    let mut expected = settings(&farm, 0);
    farm.inject(0, Fault::KeepsBootDevice).unwrap();
    let mut waiting = Running(
        site.command(&format!("{name} --level boot -y"))
            .spawn()
            .unwrap(),
    );
    site.node(&name, |_| farm.edges() == 5);
    refused("", "another qualification");
    assert!(
        exchange(
            site.dev.admin(1),
            "DELETE",
            &format!("/admin{path}/pin"),
            ""
        )
        .is_none()
    );
    let provide = r#"{"target": "provide"}"#;
    assert!(
        exchange(
            site.dev.api(1),
            "PUT",
            &format!("{path}/states/provision"),
            provide
        )
        .is_none()
    );
    site.send(
        "PUT",
        &format!("{path}/states/power"),
        &json!({"target": "power off"}),
    );
    restored_node(&site, &name);
    expected[0] = "off".into();
    assert_eq!((settings(&farm, 0), farm.edges()), (expected, 6));

    // The qualification aborts its own cleaning after an intervention too.
    waiting.0.wait().unwrap();
    farm.inject(0, Fault::NoBoot).unwrap();
    let skip = "one-time-boot,reboot,events,end-session";
    let mut command = site.command(&format!("{name} --level boot -y --skip {skip}"));
    let _cleaning = Running(command.spawn().unwrap());
    eventually("the boot", || {
        (site.dev.nodes(1).get(&name)?["provision_state"] == "clean wait").then_some(())
    });
    site.send(
        "PUT",
        &format!("{path}/maintenance"),
        &json!({"reason": "repair"}),
    );
    assert_eq!(restored_node(&site, &name)[0], "clean failed");
}

#[test]
#[ignore = "slow"]
fn other_operations_leave_a_machine_alone_while_it_is_qualified() {
    let site = Site::start("1");
    let farm = site.farm(0, 1, "supermicro");
    let name = site.enroll_machine(&farm, 0);
    let (admin, path) = (site.dev.admin(1), "/admin/v1/bulk/off");
    // An operation that is confirmed now, and whose turn comes during the qualification.
    let as_of = get(admin, &format!("{path}?select={name}")).unwrap()["as_of"].take();
    farm.inject(0, Fault::KeepsBootDevice).unwrap();
    let mut command = site.command(&format!("{name} --level boot -y"));
    let waiting = Running(command.spawn().unwrap());
    site.node(&name, |node| node["power_state"] == "power on");

    let body = json!({"select": name, "as_of": as_of}).to_string();
    let (_, older) = crate::upgrades::rolling::send(&[admin], 0, "POST", path, &body);
    assert!(
        older.contains("a qualification has taken the machine"),
        "{older}"
    );
    let newer = site.dev.baton(1, &["release", "--erase", "--yes", &name]);
    assert!(String::from_utf8_lossy(&newer.stdout).contains("it is being qualified"));
    assert_eq!(view(&farm, "0")["power"], "on");

    send_signal(waiting.0.id(), Signal::KILL).unwrap();
    restored_node(&site, &name);
    let node = get(admin, &format!("/admin/v1/nodes/{name}")).unwrap();
    assert_eq!(node["protections"], json!([]));
    assert!(!activity(&farm, 0).contains("erase"));
}

#[test]
#[ignore = "slow"]
fn a_child_that_is_added_meanwhile_stays_on() {
    let site = Site::start("1");
    let farm = site.farm(0, 2, "supermicro");
    let [parent, child] = [0, 1].map(|number| site.enroll_machine(&farm, number));
    start_from_disk(&site, &child);
    let before = settings(&farm, 1);
    // The qualification then waits in `one-time-boot`.
    farm.inject(0, Fault::KeepsBootDevice).unwrap();
    let mut command = site.command(&format!("{parent} --level boot -y"));
    let waiting = Running(command.spawn().unwrap());
    let node = site.node(&parent, |node| node["power_state"] == "power on");
    let patch = json!([
        {"op": "add", "path": "/parent_node", "value": node["uuid"]},
        {"op": "add", "path": "/instance_uuid", "value": uuid::Uuid::from_u128(7)},
    ]);
    site.send("PATCH", &format!("/v1/nodes/{child}"), &patch);
    send_signal(waiting.0.id(), Signal::KILL).unwrap();
    restored_node(&site, &parent);
    assert_eq!(settings(&farm, 1), before);
}

#[test]
#[ignore = "slow"]
fn a_node_keeps_its_machine_unless_it_is_in_maintenance() {
    let site = Site::start("1");
    let farm = site.farm(0, 2, "supermicro");
    let name = site.enroll_machine(&farm, 0);
    farm.inject(0, Fault::KeepsBootDevice).unwrap();
    let mut command = site.command(&format!("{name} --level boot -y"));
    let _waiting = Running(command.spawn().unwrap());
    site.node(&name, |node| node["power_state"] == "power on");
    let (port, path) = (site.dev.api(1), format!("/v1/nodes/{name}"));
    let other = farm.machine(1).unwrap().redfish;
    let patch = json!([{"op": "add", "path": "/driver_info/redfish_address", "value": other}]);
    assert!(exchange(port, "PATCH", &path, &patch.to_string()).is_none());
    assert!(exchange(port, "DELETE", &path, "").is_none());
    // The restoration cannot end now, so only the maintenance allows the change.
    let broken = serde_json::from_value(json!({"kind": "internal-error"}));
    farm.inject(0, broken.unwrap()).unwrap();
    site.send("PUT", &format!("{path}/maintenance"), &json!({}));
    site.send("PATCH", &path, &patch);
}

/// Gives each machine a fault, and asserts the checks that fail. The first `ipmi` have IPMI. Those
/// that can log in are replayed too.
fn assert_failures(ipmi: u32, cases: &[(Value, &str, &str)]) {
    let site = Site::start("1");
    let farm = site.farm(ipmi, u32::try_from(cases.len()).unwrap() - ipmi, "xcc");
    each((0..).zip(cases), |(number, (fault, options, failed))| {
        let name = site.enroll_machine(&farm, number);
        let fault: Fault = serde_json::from_value(fault.clone()).unwrap();
        if fault == Fault::DeadStreams {
            exchange(
                site.dev.admin(1),
                "POST",
                &format!("/admin/v1/nodes/{name}/sync"),
                "",
            );
            site.node(&name, |_| {
                view(&farm, &number.to_string())["events"]["streams"] == 1
            });
        }
        farm.inject(number, fault).unwrap();
        let verdicts = site.qualify(&format!("{name} {options} --record {number}"));
        assert_eq!(with(&verdicts, "failed"), *failed, "{number}: {fault:?}");
    });
    let folders = Vec::from_iter((0..cases.len()).map(|number| site.path(&number.to_string())));
    let replayed = folders
        .iter()
        .zip(cases)
        .filter(|(_, case)| case.2 != "login");
    site.replay(&Vec::from_iter(
        replayed.map(|(folder, case)| (&**folder, case.1, &[][..])),
    ));
}

#[test]
#[ignore = "slow"]
fn a_fault_fails_its_check_also_in_the_replay() {
    let cases = [
        (
            json!({"kind": "ignores-boot-device"}),
            WITHOUT_AGENT,
            "boot-device",
        ),
        (
            json!({"kind": "wrong-state", "reports": "unknown"}),
            "",
            "power-state",
        ),
        (json!({"kind": "factory-password"}), "", "login"),
    ];
    assert_failures(1, &cases);
}

#[test]
#[ignore = "slow"]
fn the_stored_transcripts_give_their_verdicts() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    assert_eq!(
        std::fs::read_dir(&folder).unwrap().count(),
        TRANSCRIPTS.len()
    );
    let folders = Vec::from_iter(TRANSCRIPTS.iter().map(|one| folder.join(one.0)));
    let all = folders.iter().zip(TRANSCRIPTS);
    Site::start("1").replay(&Vec::from_iter(
        all.map(|(folder, one)| (&**folder, one.1, one.2)),
    ));
}

mod nightly {
    use super::*;

    /// Quicker: `a_fault_fails_its_check`.
    #[test]
    #[ignore = "slow"]
    fn every_fault_of_a_bmc_fails_its_check() {
        let of_both = [
            (json!({"kind": "silent"}), "", "login"),
            (json!({"kind": "busy"}), "", "login"),
            (json!({"kind": "garbage"}), "", "login"),
            (json!({"kind": "reset-mid-body"}), "", "login"),
            (
                json!({"kind": "flapping", "period_ms": 700}),
                "",
                "power-state",
            ),
            (
                json!({"kind": "ignores-commands"}),
                WITHOUT_AGENT,
                "power-on",
            ),
            (
                json!({"kind": "wrong-state", "reports": "on"}),
                WITHOUT_AGENT,
                "power-off",
            ),
            (
                json!({"kind": "rests-after-off", "for_ms": 600_000}),
                WITHOUT_AGENT,
                "reboot",
            ),
            (
                json!({"kind": "ignores-boot-device"}),
                WITHOUT_AGENT,
                "boot-device",
            ),
            (
                json!({"kind": "keeps-boot-device"}),
                WITHOUT_AGENT,
                "one-time-boot",
            ),
            (
                json!({"kind": "no-boot"}),
                "--level boot --timeout 10 --skip media-boot",
                "network-boot",
            ),
        ];
        let of_redfish = [
            (json!({"kind": "internal-error"}), "", "login"),
            (json!({"kind": "dead-streams"}), WITHOUT_AGENT, "events"),
            (
                json!({"kind": "no-boot"}),
                "--level boot --timeout 10 --skip network-boot",
                "media-boot",
            ),
        ];
        assert_failures(
            12,
            &[
                &of_both[..],
                &[(json!({"kind": "session-full"}), "", "login")],
            ]
            .concat(),
        );
        assert_failures(0, &[&of_both[..], &of_redfish].concat());
    }
}
