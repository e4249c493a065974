//! Tests `baton baseline`. A baseline is a runbook whose steps give the wanted BIOS settings and
//! firmware versions. The command finds and shows where machines differ from the baseline, and
//! removes the differences.

use crate::support::browser::Browser;
use crate::support::{BATON, Client, Dev, Timers, eventually, exchange, get};
use serde_json::json;
use std::process::Command;

#[test]
#[ignore = "needs programs"]
fn machines_are_compared_with_a_baseline_and_brought_to_it() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(6, data.path(), &["--conductors=1"]);
    let mut client = Client::start(&dev, 1);
    let mut baremetal = |line: &str| client.run(&line.split(' ').collect::<Vec<_>>());
    let baton = |line: &str, succeeds: bool, wanted: &[&str]| {
        let admin = format!("127.0.0.1:{}", dev.admin(1));
        let mut command = Command::new(BATON);
        command
            .args(["baseline", "--admin", &admin])
            .args(line.split(' '));
        let out = command.output().expect("baton starts");
        let printed = String::from_utf8([out.stdout, out.stderr].concat()).expect("text");
        let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(out.status.success(), succeeds, "{line}: {printed}");
        assert!(
            wanted.iter().all(|part| printed.contains(part)) && !printed.contains("hunter2"),
            "{line}: {printed}"
        );
    };
    let reaches = |name: &str, state: &str| {
        eventually(state, || {
            let node = get(dev.api(1), &format!("/v1/nodes/{name}"))?;
            (node["provision_state"] == state && node["reservation"].is_null()).then_some(())
        });
    };
    for (runbook, settings) in [
        (
            "CUSTOM_WEB",
            [("BootRetry", "Disabled"), ("ProcVirtualization", "true")],
        ),
        ("CUSTOM_ODD", [("Colour", "red"), ("SetupPwd", "hunter2")]),
    ] {
        let settings = settings.map(|(name, value)| json!({"name": name, "value": value}));
        let steps = json!([{"interface": "bios", "step": "apply_configuration", "order": 1, "args": {"settings": settings}}]);
        baremetal(&format!(
            "runbook create --name {runbook} --steps {steps} --extra baseline=true"
        ));
    }
    // These nodes use Redfish.
    for number in [3, 4, 5] {
        baremetal(&format!(
            "node add trait sim-0000{number} CUSTOM_WEB CUSTOM_ODD"
        ));
    }
    baremetal("node add trait sim-00000 CUSTOM_ODD");
    baremetal("node maintenance set sim-00005");
    baremetal("node manage sim-00003");
    reaches("sim-00003", "manageable");
    baremetal("node adopt sim-00003");
    reaches("sim-00003", "active");

    let row = "3 setting BootRetry Enabled Disabled sim-00003, sim-00004, sim-00005";
    baton(
        "--read",
        false,
        &[row, "Colour (missing) red", "recorded: sim-00000"],
    );
    baton("--json", true, &[r#""not_compared": [ "SetupPwd" ]"#]);
    baton("--apply CUSTOM_WEB", false, &["the selector is empty"]);
    baton(
        "--apply CUSTOM_WEB * --dry-run",
        true,
        &["nothing was changed"],
    );
    let left = [row, "--active): sim-00003", "maintenance: sim-00005"];
    baton(
        "--apply CUSTOM_WEB sim-00005",
        true,
        &["no machine needs a change"],
    );
    baton("--apply CUSTOM_WEB *", true, &left);
    reaches("sim-00004", "available");
    baremetal("node set sim-00003 --protected");
    baton(
        "--apply CUSTOM_WEB * --active",
        true,
        &["protected and not named"],
    );
    let restart = r#"{"kind": "reboot", "for_ms": 4000}"#;
    exchange(
        dev.control(),
        "PUT",
        "/v1/machines/sim-00003/faults",
        restart,
    )
    .expect("the BMC restarts");
    baton("--apply CUSTOM_WEB sim-00003", true, &["1 of 1 machines"]);
    baton("*", true, &["WEB: 2 matching, 1 differing, 0 unknown"]);

    // Change a setting directly at the BMC.
    let node = get(dev.api(1), "/v1/nodes/sim-00004").expect("the node");
    let info = |key: &str| node["driver_info"][key].as_str().expect("a text");
    let url = format!(
        "{}{}/Bios/Settings",
        info("redfish_address"),
        info("redfish_system_id")
    );
    let mut curl = Command::new("curl");
    curl.args([
        "-fsS",
        "--noproxy",
        "*",
        "-u",
        "admin:password",
        "-X",
        "PATCH",
        &url,
    ]);
    curl.args([
        "--cacert",
        info("redfish_verify_ca"),
        "--json",
        r#"{"Attributes": {"ProcVirtualization": false}}"#,
    ]);
    assert!(curl.status().expect("curl starts").success());
    baremetal("node reboot sim-00004");
    reaches("sim-00004", "available");
    baton("--read sim-00004", true, &["ProcVirtualization False true"]);

    baremetal(r#"runbook set CUSTOM_WEB --extra baseline={"untold":"1"}"#);
    baton(
        "--apply CUSTOM_WEB sim-00004",
        true,
        &["untold (missing)", "no machine needs a change"],
    );

    // No step of the runbook installs the BMC firmware version that is required here. So the first
    // machine fails, and the second is not tried.
    baremetal(r#"runbook set CUSTOM_WEB --extra baseline={"bmc":"99"}"#);
    let stops = [
        "2 firmware bmc",
        "still differs",
        "after 1 failures: 0 of 2",
    ];
    baton(
        "--apply CUSTOM_WEB sim-00004 sim-00003 --at-once 1",
        false,
        &stops,
    );
    baton("--apply CUSTOM_ODD sim-00004", false, &["clean failed: "]);
    baremetal("runbook set CUSTOM_ODD --extra baseline=7");
    baton("--apply CUSTOM_ODD *", false, &["must be true"]);
    baremetal("runbook set CUSTOM_ODD --owner tenant");
    baton("--apply CUSTOM_ODD *", false, &["no baseline CUSTOM_ODD"]);
    dev.stop();
}

mod nightly {
    use super::*;

    /// Quicker: `machines_are_compared_with_a_baseline`.
    #[test]
    #[ignore = "needs programs"]
    fn four_vendors_reach_a_baseline_although_their_conductor_dies() {
        let data = tempfile::tempdir().expect("a directory");
        let vendors = ["--redfish=4", "--personality=idrac,ilo,xcc,supermicro"];
        let dev = Dev::start_timed(Timers::Takeover, 4, data.path(), &vendors, &[]);
        let mut client = Client::start(&dev, 1);
        let mut firmware = crate::hardware::firmware::update(&dev, &["bios"], "takes_ms=10000");
        firmware["order"] = 1.into();
        let steps = json!([firmware, {"interface": "bios", "step": "apply_configuration", "order": 2,
            "args": {"settings": [{"name": "BootRetry", "value": "Disabled"}]}}]);
        let (steps, extra) = (
            format!("--steps={steps}"),
            r#"--extra=baseline={"bios":"9.9"}"#,
        );
        client.run(&["runbook", "create", "--name=CUSTOM_WEB", &steps, extra]);
        let names: Vec<String> = dev.nodes(1).into_keys().collect();
        for name in &names {
            client.run(&["node", "add", "trait", name, "CUSTOM_WEB"]);
            // Only machines of different models start together, and no vendor is recorded this
            // early.
            client.run(&["node", "set", name, "--resource-class", name]);
            dev.pin(name, 2);
        }
        let mut browser = Browser::start(dev.admin(1));
        browser.shows(
            "baselines",
            "0 matching . 4 differing.*BootRetryEnabledDisabled",
        );

        let fault =
            json!({"machines": "all", "faults": [{"kind": "update", "problem": "no-response"}]});
        exchange(dev.control(), "PUT", "/v1/faults", &fault.to_string()).expect("the fault is set");
        let mut apply = Command::new(BATON);
        apply.args(["baseline", "--apply=CUSTOM_WEB", "*", "--at-once=4"]);
        apply.arg(format!("--admin=127.0.0.1:{}", dev.admin(1)));
        let applying = std::thread::spawn(move || apply.output().expect("baton starts"));
        // The conductor dies after it has sent each job, and before it knows the task of any.
        let counter = |number: usize, key: &str| {
            let machine = get(dev.control(), &format!("/v1/machines/{number}"));
            machine.expect("the simulator responds")["counters"][key].clone()
        };
        eventually("the jobs at the BMCs", || {
            (0..4)
                .all(|number| counter(number, "swallowed") == 1)
                .then_some(())
        });
        for node in dev.nodes(1).values() {
            assert_eq!(node["conductor"], "conductor-2");
            assert!(node.to_string().contains(r#""stage":"Send""#), "{node}");
        }
        dev.kill(2);
        let applied = applying.join().expect("no panic");
        assert!(applied.status.success(), "{applied:?}");
        for name in &names {
            crate::support::reaches(&dev, 1, name, "available");
            let setting = client.table(&["node", "bios", "setting", "show", name, "BootRetry"]);
            assert_eq!(setting["value"], "Disabled");
        }
        assert!((0..4).all(|number| counter(number, "harms") == 0));
        browser.shows("baselines", "4 matching . 0 differing . 0 unknown");
        dev.stop();
    }
}
