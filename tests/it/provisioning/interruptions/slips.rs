//! Typing mistakes in commands that erase, and the way back.

use super::{ENDLESS, Node, start};
use crate::support::{Dev, Timers, eventually, exchange, get};
use serde_json::json;

#[track_caller]
fn baton(dev: &Dev, line: &str, code: i32) -> String {
    let output = dev.baton(1, &Vec::from_iter(line.split(' ')));
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    text
}

#[test]
#[ignore = "slow"]
fn neither_an_empty_variable_nor_a_short_uuid_pattern_releases_a_machine() {
    let data = tempfile::tempdir().unwrap();
    let dev = &start(data.path(), ENDLESS, false);
    let [node, _] = Node::both(dev);
    baton(dev, "adopt sim-00000", 0);
    let uuid = node.record()["uuid"].take();
    let pattern = |digits| format!("{:.digits$}*", uuid.as_str().unwrap());
    for (select, cause) in [
        (" state=active", "is empty"),
        ("group=", "empty value"),
        (&pattern(3), "by chance"),
    ] {
        for command in [
            "release --yes",
            "release --erase --yes",
            "baseline --apply CUSTOM_A --yes",
        ] {
            assert!(baton(dev, &format!("{command} {select}"), 1).contains(cause));
        }
        for command in ["nodes", "power on --dry-run", "rack unset"] {
            assert!(
                baton(dev, &format!("{command} {select}"), 0).contains(cause),
                "{command}"
            );
        }
    }
    let preview = |digits| {
        get(
            dev.admin(1),
            &format!("/admin/v1/bulk/deploy?select={}", pattern(digits)),
        )
    };
    assert!(preview(3).is_none() && preview(4).is_some());
    assert_eq!(node.record()["provision_state"], "active");
}

#[test]
#[ignore = "slow"]
fn a_release_is_taken_back_until_the_erasure_begins_even_after_a_takeover() {
    let data = tempfile::tempdir().unwrap();
    let arguments = ["--conductors=3", "--step-delay", ENDLESS];
    let dev = &Dev::start_timed(Timers::Takeover, 2, data.path(), &arguments, &[]);
    let [early, late] = Node::both(dev);
    dev.pin(early.name, 3);
    baton(dev, "adopt * --yes", 0);
    let faults = format!("/v1/machines/{}/faults", early.name);
    exchange(dev.control(), "PUT", &faults, r#"{"kind": "no-boot"}"#).unwrap();
    // Otherwise only an abort within moments leaves the ramdisk as the boot device.
    early.set("/driver_info/force_persistent_boot_device", json!("Always"));
    for node in [&early, &late] {
        node.set("/automated_clean", json!(true));
        node.go("deleted", "clean wait");
    }
    dev.kill(3);
    eventually("the takeover", || {
        early.record()["conductor"]
            .as_str()
            .filter(|host| *host != "conductor-3")
            .map(drop)
    });
    assert!(baton(dev, "abort sim-00000", 0).contains("the erasure had not begun"));
    let status = baton(dev, "status", 0);
    assert!(
        status.contains("baton adopt") && !status.contains("baton release"),
        "{status}"
    );
    exchange(dev.control(), "DELETE", &faults, "").unwrap();
    baton(dev, "adopt sim-00000", 0);
    baton(dev, "power on sim-00000", 0);
    early.runs_from_its_disk();
    assert!(
        !json!(early.entries("activity", "step"))
            .to_string()
            .contains("erase")
    );

    eventually("the erasure", || {
        late.record()["clean_step"]["step"]
            .is_string()
            .then_some(())
    });
    assert!(baton(dev, "abort sim-00001", 0).contains("may have begun"));
    let failure = baton(dev, "abort sim-00001", 1);
    assert_eq!(failure.lines().count(), 2, "{failure}");
}

#[test]
#[ignore = "slow"]
fn other_slips_are_refused_or_get_a_warning() {
    let data = tempfile::tempdir().unwrap();
    let dev = &start(data.path(), ENDLESS, false);
    let nodes = Node::both(dev);
    let file = |name: &str, text: &str| {
        std::fs::write(data.path().join(name), text).unwrap();
        data.path().join(name).display().to_string()
    };
    let private = file("key", "-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\n");
    let deploy = format!(
        "deploy sim-00000 --image /none/disk.raw --ssh-key {}",
        file("key.pub", super::fence_agent::KEY)
    );
    for (line, code, cause) in [
        ("power on sim-* !sim-00001* --yes", 1, "cannot be excluded"),
        ("power on sim-00000 –dry-run", 1, "typographic dash"),
        ("power off sim-[0-1] sim-00000", 0, "leading zeros"),
        ("power off web-* sim-00000", 0, "`web-*` matches no name"),
        ("release age --yes", 1, "quote"),
        (
            "edit sim-00000 --set extra/a=1 --set extra/a=2",
            0,
            "set twice",
        ),
        (
            "edit sim-00000 --set extra/a= --dry-run",
            0,
            "becomes empty",
        ),
        ("edit sim-00000 --set extra/a=1,owner=b", 0, "its own --set"),
        (
            &format!("rescue sim-00000 --password-file {private} --yes"),
            1,
            "several lines",
        ),
        (
            &format!("{deploy} --user-data {private}"),
            1,
            "is a private key",
        ),
        (&format!("{deploy} --wait 30"), 1, "--wait=30"),
    ] {
        let text = baton(dev, line, code);
        assert!(text.contains(cause), "{line}: {text}");
    }
    assert!(!baton(dev, &deploy, 1).contains("Glance"));
    assert!(nodes.iter().all(|node| !node.is_on()));
}
