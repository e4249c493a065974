//! Machines that baton has not installed, and second runs.

use super::{PASSWORD, Site, assert_line};
use crate::support::{exchange, machine, reaches};
use serde_json::json;
use std::path::PathBuf;

const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIH8fdzXMIXm2CKsgpwcdHQoxTj1TpmKBNI8yQYsmyQkE test";

impl Site {
    /// Writes a list of the machine `one`, with one further column.
    fn list(&self, number: u32, title: &str, value: &str) -> PathBuf {
        self.write(&[
            format!("name,bmc,user,password,{title}"),
            format!("one,{},admin,{PASSWORD},{value}", self.bmc(number)),
        ])
    }

    /// Runs a command, checks its exit code, and returns all that it has printed.
    #[track_caller]
    fn command(&self, line: &str, code: i32) -> String {
        let output = self.dev.baton(1, &Vec::from_iter(line.split(' ')));
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(code), "{line}: {text}");
        text
    }
}

#[test]
#[ignore = "slow"]
fn a_machine_that_the_enrollment_starts_is_switched_off_again() {
    let options = [
        ("BATON__DEPLOY__FAST_TRACK", "true"),
        ("BATON__CONDUCTOR__INSPECT_WAIT_TIMEOUT", "16"),
    ];
    let site = Site::start_configured(2, "1", &[], &options);
    let with_mac = site.list(0, "mac", "02:5a:00:00:00:01");
    assert!(
        !site
            .enroll(1, &with_mac, &["--dry-run"], 0)
            .contains("boots")
    );

    // With `noop`, the machine boots its disk, so the inspection fails.
    let file = site.data.path().join("machines.json");
    let write = |management: &str| {
        let node = json!({
            "name": "one", "bmc": site.bmc(0), "user": "admin", "password": PASSWORD,
            "management_interface": management,
        });
        std::fs::write(&file, json!([node]).to_string()).expect("it is written");
    };
    write("noop");
    assert_line(
        &site.enroll(1, &file, &["--yes"], 1),
        &["boots the ramdisk"],
    );
    assert_eq!(site.simulated(0)["power"], "off");

    site.command("power on one", 0);
    assert_line(&site.enroll(1, &file, &["--yes"], 1), &["baton power off"]);
    assert_eq!(site.simulated(0)["power"], "on");
    site.command("power off one", 0);

    write("ipmitool");
    site.enroll(1, &file, &["--yes"], 0);
    assert!(site.macs("one") > 0);
    assert_eq!(site.simulated(0)["power"], "off");
    let commands = site.simulated(0)["commands"].clone();
    site.command("adopt one --yes", 0);
    assert_eq!(site.simulated(0)["commands"], commands);
    site.dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn an_adopted_machine_without_a_port_is_refused_while_it_runs() {
    let site = Site::start(2, "1");
    site.control("machines/0/power", &json!({"state": "on"}));
    site.enroll(1, &site.list(0, "mac", ""), &["--yes"], 0);
    site.set("one", &[("/automated_clean", true.into())]);
    assert_line(&site.command("release one --yes", 1), &["has no port"]);
    site.command("adopt one --yes", 0);
    let name = machine(&site.dev, "ipmi");
    let image = site.node(&name)["instance_info"]["image_source"].clone();
    let key = site.data.path().join("key.pub");
    std::fs::write(&key, KEY).expect("it is written");
    let image = image.as_str().expect("a URL");
    let deploy = format!("deploy one --image {image} --ssh-key {}", key.display());
    let provision = "api -X PUT nodes/one/states/provision -f target";
    for line in [
        format!("{deploy} --overwrite --dry-run"),
        format!("{deploy} --overwrite --yes"),
        "release one --yes".to_owned(),
        "release one --erase --yes".to_owned(),
        format!("{provision}=rebuild"),
        format!("{provision}=deleted"),
    ] {
        assert_line(&site.command(&line, 1), &["has no port"]);
    }
    assert_eq!(site.simulated(0)["commands"], 0);
    assert_eq!(site.node("one")["provision_state"], "active");
    assert!(!site.command("node one", 0).contains("erasure"));

    // Without a cleaning, no ramdisk boots.
    site.set("one", &[("/automated_clean", false.into())]);
    site.command("release one --yes", 0);
    site.command("adopt one --yes", 0);
    site.set("one", &[("/automated_clean", true.into())]);

    site.enroll(1, &site.list(0, "mac", "02:5a:00:00:00:01"), &["--yes"], 0);
    site.command("release one --yes", 0);
    site.dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn a_machine_with_virtual_media_is_reinstalled_and_cleaned_without_a_port() {
    let site = Site::start(2, "1");
    let file = site.list(1, "boot interface", "redfish-virtual-media");
    site.enroll(1, &file, &["--yes"], 0);
    site.command("adopt one --yes", 0);
    for mac in site.ports("one") {
        site.command(&format!("edit one --unset ports/{mac} --yes"), 0);
    }
    assert_eq!(site.macs("one"), 0);
    let hint = json!({"serial": "DISK0000001"});
    site.set("one", &[("/properties/root_device", hint)]);
    let key = site.data.path().join("key.pub");
    std::fs::write(&key, KEY).expect("it is written");
    let line = site.dev.line("image ");
    let image = line.split_whitespace().last().expect("a URL");
    let deploy = format!("deploy one --image {image} --ssh-key {}", key.display());
    let reinstall = format!("{deploy} --keep-data --yes");
    let address = json!({"static_address": {"address": "192.0.2.7/24"}});
    site.set("one", &[("/extra", address)]);
    assert_line(&site.command(&reinstall, 1), &["port"]);
    assert_eq!(site.simulated(1)["commands"], 0);
    site.set("one", &[("/extra", json!({}))]);
    site.command(&reinstall, 0);
    assert_eq!(site.node("one")["instance_info"]["image_source"], image);
    site.set("one", &[("/automated_clean", true.into())]);
    site.dev.provision("one", "deleted");
    reaches(&site.dev, 1, "one", "available");
    assert!(site.simulated(1)["commands"].as_u64() > Some(0));
    site.dev.stop();
}

#[test]
fn a_second_run_ends_what_follows_the_first_login() {
    let site = Site::start(2, "1");
    let file = site.list(1, "rack", "");
    site.enroll(1, &file, &["--yes"], 0);
    let complete = site.node("one");
    assert_eq!(complete["extra"], json!({}));

    // An operator's own choice stays.
    site.set(
        "one",
        &[("/driver_info/redfish_auth_type", "session".into())],
    );
    assert_line(&site.enroll(1, &file, &["--yes"], 0), &["1 unchanged"]);

    // A conductor that dies during the first login leaves this.
    let patch = json!([
        {"op": "add", "path": "/extra/enrollment_unfinished", "value": true},
        {"op": "remove", "path": "/driver_info/redfish_system_uuid"},
    ]);
    exchange(
        site.dev.api(1),
        "PATCH",
        "/v1/nodes/one",
        &patch.to_string(),
    )
    .expect("a patch");
    site.enroll(1, &file, &["--yes"], 0);
    for field in ["driver_info", "extra"] {
        assert_eq!(site.node("one")[field], complete[field]);
    }
    site.dev.stop();
}

#[test]
fn a_named_disk_is_the_hint_only_of_a_node_without_a_hint_and_an_instance() {
    let site = Site::start(2, "1");
    let enroll = |disk| site.enroll(1, &site.list(1, "install_disk", disk), &["--yes"], 0);
    let hint = || site.node("one")["properties"]["root_device"].clone();
    let remove_hint = || site.command("edit one --unset properties/root_device --yes", 0);
    for _ in 0..2 {
        assert!(!enroll("/dev/sdb").contains("install_disk"));
        assert_eq!(hint(), json!({"name": "/dev/sdb"}));
    }
    assert_line(
        &enroll("/dev/sdc"),
        &["`install_disk`", "another root device"],
    );
    assert_eq!(hint(), json!({"name": "/dev/sdb"}));
    remove_hint();
    assert_line(&enroll("2 x 480 GB"), &["`install_disk`", "not clearly"]);
    enroll("/dev/sdc");
    assert_eq!(hint(), json!({"name": "/dev/sdc"}));
    remove_hint();
    site.command("adopt one --yes", 0);
    assert_line(&enroll("/dev/sdb"), &["`install_disk`", "has an instance"]);
    assert!(hint().is_null());
    site.dev.stop();
}
