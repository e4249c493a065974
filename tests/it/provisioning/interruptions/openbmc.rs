//! Machines with OpenBMC, whose system is off four seconds before the power is, and whose health is
//! always good. Each test runs over IPMI and Redfish at once.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use super::{Node, SHORT};
use crate::support::{Dev, Timers, eventually, exchange, get};
use serde_json::{Value, json};
use std::path::Path;

fn start(data: &Path, conductors: &str) -> Dev {
    let arguments = [
        "--personality=openbmc",
        "--sync-interval=3600",
        "--step-delay",
        SHORT,
        "--conductors",
        conductors,
    ];
    Dev::start_timed(Timers::Takeover, 2, data, &arguments, &[])
}

fn with_each_protocol(test: fn(&Node<'_>)) {
    std::thread::scope(|scope| {
        for index in 0..2 {
            scope.spawn(move || {
                let data = tempfile::tempdir().unwrap();
                let dev = start(data.path(), "1");
                let node = &Node::both(&dev)[index];
                node.switch("power on", "power on");
                test(node);
            });
        }
    });
}

impl Node<'_> {
    fn simulate(&self, method: &str, below: &str, body: &Value) {
        let path = format!("/v1/machines/{}/{below}", self.name);
        exchange(self.dev.control(), method, &path, &body.to_string()).unwrap();
    }

    fn real_power(&self) -> Value {
        self.dev.machine(self.name)["power"].take()
    }

    fn refusals(&self) -> u64 {
        let machine = get(self.dev.control(), &format!("/v1/machines/{}", self.name)).unwrap();
        machine["counters"]["logins_refused"].as_u64().unwrap()
    }

    fn edge_count(&self) -> usize {
        self.entries("journal", "edge").len()
    }

    /// Has the BMC refuse the right password for one login, which `request` causes.
    fn refuse_one_login(&self, request: impl FnOnce()) {
        let rename = |user| {
            self.simulate(
                "PUT",
                "credentials",
                &json!({"username": user, "password": "password"}),
            )
        };
        let before = self.refusals();
        rename("another");
        self.simulate("DELETE", "sessions", &Value::Null);
        request();
        eventually("the refusal", || (self.refusals() > before).then_some(()));
        rename("admin");
    }
}

#[test]
#[ignore = "slow"]
fn a_reboot_a_deployment_and_a_fence_wait_until_the_power_is_gone() {
    with_each_protocol(|node| {
        let before = node.edge_count();
        node.switch("rebooting", "power on");
        assert_eq!(node.edge_count(), before + 2);
        node.go("active", "active");
        assert_eq!(
            node.must("GET", "/management/boot_device", &Value::Null)["boot_device"],
            "disk"
        );
        node.fence("off", 0);
        assert_eq!(node.real_power(), "off");
        let commands = json!(node.entries("journal", "command")).to_string();
        assert!(!commands.contains("ignored"), "{commands}");
    });
}

#[test]
#[ignore = "slow"]
fn a_power_off_that_another_has_begun_is_awaited_too() {
    let data = tempfile::tempdir().unwrap();
    let dev = start(data.path(), "3");
    let [_, node] = Node::both(&dev);
    dev.pin(node.name, 3);
    node.switch("power on", "power on");
    let begin_reboot = || {
        node.must("PUT", "/states/power", &json!({"target": "rebooting"}));
        eventually("the button", || {
            (node.real_power() == "powering-off").then_some(())
        });
    };
    let before = node.edge_count();
    begin_reboot();
    dev.kill(3);
    eventually("the start", || {
        (node.edge_count() == before + 2).then_some(())
    });
    node.await_unlocked_in("available");
    begin_reboot();
    node.fence("off", 0);
    assert_eq!(node.real_power(), "off");
}

#[test]
#[ignore = "slow"]
fn power_sync_starts_a_sound_machine_and_no_overheated_one() {
    with_each_protocol(|node| {
        let path = format!("/admin/v1/nodes/{}", node.name);
        let trip = || {
            node.await_unlocked_in("available");
            node.simulate("PUT", "power", &json!({"state": "off"}));
            exchange(node.dev.admin(1), "POST", &format!("{path}/sync"), "").unwrap();
        };
        trip();
        eventually("the correction", || node.is_on().then_some(()));
        node.simulate(
            "PUT",
            "faults",
            &json!({"kind": "broken", "part": "cooling"}),
        );
        trip();
        eventually("the hold", || {
            let held = get(node.dev.admin(1), &path)?["held"].to_string();
            held.contains("CPU Temp").then_some(())
        });
        assert_eq!(node.real_power(), "off");
    });
}

#[test]
#[ignore = "slow"]
fn one_refused_login_fails_neither_a_power_request_nor_a_deployment() {
    with_each_protocol(|node| {
        node.refuse_one_login(|| {
            drop(node.must("PUT", "/states/power", &json!({"target": "power off"})))
        });
        node.await_unlocked_in("available");
        assert_eq!(node.real_power(), "off", "{}", node.record()["last_error"]);
        node.refuse_one_login(|| node.provision("active"));
        node.reaches("active");
        assert_eq!(node.refusals(), 2);
    });
}

#[test]
#[ignore = "slow"]
fn one_refused_login_does_not_fail_an_inspection() {
    with_each_protocol(|node| {
        node.go("manage", "manageable");
        node.refuse_one_login(|| node.provision("inspect"));
        assert!(node.reaches("manageable")["inspection_finished_at"].is_string());
    });
}

#[test]
#[ignore = "slow"]
fn one_refused_login_does_not_fail_manage() {
    with_each_protocol(|node| {
        let mut old = node.record();
        let protocol = old["driver"].as_str().unwrap().to_owned();
        old["driver_info"][format!("{protocol}_password")] = "password".into();
        let new = json!({"name": node.name, "driver": protocol, "driver_info": old["driver_info"]});
        node.must("DELETE", "", &Value::Null);
        exchange(node.dev.api(1), "POST", "/v1/nodes", &new.to_string()).unwrap();
        node.switch("power off", "power off");
        #[expect(
            clippy::disallowed_methods,
            reason = "the last reading is valid for a second"
        )]
        std::thread::sleep(std::time::Duration::from_millis(1100));
        node.refuse_one_login(|| node.provision("manage"));
        node.reaches("manageable");
    });
}

#[test]
#[ignore = "slow"]
fn a_repeated_reboot_ends_the_fence_of_one_whose_conductor_has_died() {
    let data = tempfile::tempdir().unwrap();
    let dev = start(data.path(), "3");
    let [_, node] = Node::both(&dev);
    dev.pin(node.name, 3);
    node.switch("power on", "power on");
    let (admin, body) = (dev.admin(3), json!({"select": node.name}).to_string());
    std::thread::scope(|scope| {
        scope.spawn(|| exchange(admin, "POST", "/admin/v1/bulk/fence?reboot=true", &body));
        eventually("the power-off", || {
            (node.real_power() != "on").then_some(())
        });
        dev.kill(3);
    });
    node.await_unlocked_in("available");
    assert_eq!(node.record()["maintenance"], true);
    node.fence("reboot", 0);
    eventually("the start", || node.is_on().then_some(()));
    let details = get(dev.admin(1), &format!("/admin/v1/nodes/{}", node.name)).unwrap();
    assert_eq!(details["protections"], json!([]));
}

#[test]
#[ignore = "slow"]
fn resume_does_not_wait_for_the_next_recovery_read() {
    with_each_protocol(|node| {
        node.simulate(
            "PUT",
            "faults",
            &json!({"kind": "reboot", "for_ms": 600_000}),
        );
        node.simulate("PUT", "power", &json!({"state": "off"}));
        let sync = format!("/admin/v1/nodes/{}/sync", node.name);
        eventually("the power fault", || {
            exchange(node.dev.admin(1), "POST", &sync, "");
            node.record()["fault"].is_string().then_some(())
        });
        node.simulate("DELETE", "faults", &Value::Null);
        eventually("a preview with the machine", || {
            let preview = node.dev.baton(1, &["corrections", "resume", "--dry-run"]);
            preview
                .stdout
                .starts_with(node.name.as_bytes())
                .then_some(())
        });
        assert_eq!(node.record()["fault"], "power failure");
        let resumed = node.dev.baton(1, &["corrections", "resume", "--yes"]);
        assert!(resumed.status.success(), "{resumed:?}");
        eventually("the start", || node.is_on().then_some(()));
    });
}
