//! A machine that does not do what baton waits for shows the cause wherever an operator looks.

#![expect(clippy::unwrap_used, reason = "a test of real processes")]

use crate::support::{Dev, eventually, exchange, get, machine, reaches};
use serde_json::Value;

fn printed(dev: &Dev, arguments: &[&str]) -> String {
    let output = dev.baton(1, arguments);
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Waits for the entry of `/admin/v1/attention` that lists the node with this cause.
fn attention(dev: &Dev, name: &str, cause: &str) -> Value {
    eventually(&format!("attention for `{cause}`"), || {
        let problems = get(dev.admin(1), "/admin/v1/attention")?;
        let mut problems = problems.as_array()?.iter();
        let is_it = |one: &&Value| {
            one["what"].to_string().contains(cause) && one["names"].to_string().contains(name)
        };
        problems.find(is_it).cloned()
    })
}

/// Asserts that the API and the commands show `cause`; `field` is its place in `live`.
fn assert_shown(dev: &Dev, name: &str, field: &str, cause: &str) {
    attention(dev, name, cause);
    // While a boot is repeated, the node waits for its BMC for a moment.
    eventually(&format!("`{cause}` in {field}"), || {
        let node = get(dev.admin(1), &format!("/admin/v1/nodes/{name}"))?;
        node["live"][field]
            .to_string()
            .contains(cause)
            .then_some(())
    });
    let doctor = printed(dev, &["doctor", name]);
    let is_wrong = |line: &str| line.starts_with("WRONG") && line.contains(cause);
    assert!(doctor.lines().any(is_wrong), "{doctor}");
    let shown = printed(dev, &["node", name]);
    assert!(shown.contains(cause), "{shown}");
    let report = |path: &str| get(dev.admin(1), &format!("/admin/v1/{path}")).unwrap();
    assert_eq!(report(&format!("fleet?select={name}"))["care"][0], 3);
    assert!(report("racks")["racks"][0]["attention"].as_u64() > Some(0));
    let problems = &report(&format!("fleet/details?nodes={name}"))["nodes"][0]["attention"];
    assert!(problems.to_string().contains(cause), "{problems}");
}

/// Counts the warnings about a boot of this node that contain `cause`.
fn logged(dev: &Dev, name: &str, cause: &str) -> usize {
    let uuid = dev.nodes(1)[name]["uuid"].as_str().unwrap().to_owned();
    let parts = ["does not reach baton", &uuid, cause];
    let logs = dev.logs();
    let lines = logs.lines();
    lines
        .filter(|line| parts.iter().all(|part| line.contains(part)))
        .count()
}

/// Manages the nodes, while simulated machines and these tests call conductor 1.
const OTHER_CONDUCTOR: u8 = 2;

#[test]
#[ignore = "slow"]
fn an_agent_without_tls_is_refused_with_that_cause() {
    const CAUSE: &str = "TLS is required";
    let data = tempfile::tempdir().unwrap();
    let options = [
        ("BATON__AGENT__REQUIRE_TLS", "true"),
        ("BATON__CONDUCTOR__INSPECT_WAIT_TIMEOUT", "16"),
    ];
    let dev = Dev::start_configured(2, data.path(), &["--redfish", "2"], &options);
    let (waits, fails) = (machine(&dev, "redfish"), "sim-00001");
    dev.pin(&waits, OTHER_CONDUCTOR);
    dev.set(&waits, "/boot_interface", "ipxe");
    dev.provision(&waits, "active");
    dev.set(fails, "/inspect_interface", "agent");
    dev.provision(fails, "manage");
    reaches(&dev, 1, fails, "manageable");
    dev.provision(fails, "inspect");

    assert_shown(&dev, &waits, "waiting_for", CAUSE);
    let error = reaches(&dev, 1, fails, "inspect failed")["last_error"].to_string();
    assert!(
        error.contains(CAUSE) && error.contains("require_tls"),
        "{error}"
    );
    attention(&dev, fails, CAUSE);
    // The agents have retried every second.
    assert_eq!(logged(&dev, &waits, CAUSE), 1);
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn a_machine_that_boots_its_disk_is_missed_with_that_cause() {
    const CAUSE: &str = "has not requested its boot script";
    let data = tempfile::tempdir().unwrap();
    let options = [("BATON__CONDUCTOR__DEPLOY_CALLBACK_TIMEOUT", "30")];
    let dev = Dev::start_configured(2, data.path(), &[], &options);
    let name = machine(&dev, "redfish");
    dev.pin(&name, OTHER_CONDUCTOR);
    // With `noop`, baton leaves the boot order as it is.
    dev.set(&name, "/management_interface", "noop");
    dev.set(&name, "/boot_interface", "ipxe");
    dev.provision(&name, "active");

    assert_shown(&dev, &name, "waiting_for", CAUSE);
    let error = reaches(&dev, 1, &name, "deploy failed")["last_error"].to_string();
    assert!(error.contains(CAUSE) && error.contains("DHCP"), "{error}");
    assert_eq!(logged(&dev, &name, CAUSE), 1);
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn a_silent_bmc_is_blamed_and_the_conductor_is_not() {
    const CAUSE: &str = "did not respond";
    let data = tempfile::tempdir().unwrap();
    let dev = Dev::start_with(2, data.path(), &[]);
    let names = ["sim-00000", "sim-00001"];
    let faults = |name| format!("/v1/machines/{}/faults", dev.machine(name)["machine"]);
    let sync = |name| {
        exchange(
            dev.admin(1),
            "POST",
            &format!("/admin/v1/nodes/{name}/sync"),
            "",
        )
    };
    for name in names {
        dev.pin(name, OTHER_CONDUCTOR);
        exchange(dev.control(), "PUT", &faults(name), r#"{"kind": "silent"}"#).unwrap();
        sync(name).unwrap();
    }
    let folder = data.path().join("recorded");
    let record = ["doctor", names[1], "--record", folder.to_str().unwrap()];
    std::thread::scope(|threads| {
        let recorded = threads.spawn(|| printed(&dev, &record));
        assert_shown(&dev, names[0], "bmc_error", CAUSE);
        let recorded = recorded.join().unwrap();
        assert!(
            recorded.contains("BMC") && recorded.contains(CAUSE),
            "{recorded}"
        );
        assert!(!recorded.contains("admin endpoint"), "{recorded}");
    });

    for name in names {
        let path = format!("{}?kind=silent", faults(name));
        exchange(dev.control(), "DELETE", &path, "").unwrap();
    }
    eventually("the end of the problem", || {
        sync(names[0])?;
        let problems = get(dev.admin(1), "/admin/v1/attention")?.to_string();
        (!problems.contains(names[0])).then_some(())
    });
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn a_kernel_that_no_conductor_can_get_is_named_before_a_deployment() {
    const KEY: &str =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIH8fdzXMIXm2CKsgpwcdHQoxTj1TpmKBNI8yQYsmyQkE test";
    const IN_ANOTHER_GLANCE: &str = "11111111-2222-4333-8444-555555555555";
    let data = tempfile::tempdir().unwrap();
    let dev = Dev::start_with(2, data.path(), &[]);
    let name = machine(&dev, "redfish");
    dev.set(&name, "/boot_interface", "ipxe");
    let folder = data.path().display();
    let (image, key) = (
        format!("file://{folder}/images/disk.raw"),
        format!("{folder}/key.pub"),
    );
    std::fs::write(&key, KEY).unwrap();
    let deploy = ["deploy", &name, "--image", &image, "--ssh-key", &key];
    let dry_run = || printed(&dev, &[&deploy[..], &["--dry-run"]].concat());
    let before = dry_run();
    assert!(!before.contains("deploy_kernel"), "{before}");

    dev.set(&name, "/driver_info/deploy_kernel", IN_ANOTHER_GLANCE);
    let after = dry_run();
    for part in ["deploy_kernel", IN_ANOTHER_GLANCE, "would be deployed"] {
        assert!(after.contains(part), "{after}");
    }
    let detached = printed(&dev, &[&deploy[..], &["--yes", "--detach"]].concat());
    assert!(detached.contains(IN_ANOTHER_GLANCE), "{detached}");
    dev.stop();
}
