//! Redfish events with real processes. Power sync has an interval of a day, so whatever a conductor
//! notices here, it notices because of an event or a reconnect.

#![expect(clippy::expect_used, clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::{Dev, Timers, eventually, exchange, get};
use baton_cluster::peer::certs::{CertsRequest, make};
use baton_model::ids::WallMs;
use serde_json::{Value, json};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use tokio::time::Instant;

const INSTANCE: &str = "11111111-2222-4333-8444-555555555555";
const DAILY: (&str, &str) = ("BATON__CONDUCTOR__SYNC_POWER_STATE_INTERVAL", "86400");

/// A node and its machine. Requests go to conductor 1, which no test kills.
struct Node<'a>(&'a Dev, u32);

impl Node<'_> {
    fn name(&self) -> String {
        format!("sim-{:05}", self.1)
    }

    fn admin(&self) -> Value {
        let path = format!("/admin/v1/nodes/{}", self.name());
        get(self.0.admin(1), &path).unwrap_or_default()
    }

    fn api(&self, method: &str, below: &str, body: &Value) {
        let path = format!("/v1/nodes/{}{below}", self.name());
        eventually(&path, || {
            exchange(self.0.api(1), method, &path, &body.to_string())
        });
    }

    fn machine(&self) -> Value {
        get(self.0.control(), &format!("/v1/machines/{}", self.1)).unwrap()
    }

    fn control(&self, method: &str, below: &str, body: &Value) {
        let path = format!("/v1/machines/{}/{below}", self.1);
        exchange(self.0.control(), method, &path, &body.to_string()).expect(below);
    }

    fn fault(&self, kind: &str) {
        self.control("PUT", "faults", &json!({"kind": kind}));
    }

    fn counter(&self, name: &str) -> u64 {
        self.machine()["counters"][name].as_u64().unwrap()
    }

    /// Asks for scheduled reads until `condition` holds.
    fn sync_until(&self, what: &str, condition: impl Fn() -> bool) {
        let path = format!("/admin/v1/nodes/{}/sync", self.name());
        eventually(what, || {
            exchange(self.0.admin(1), "POST", &path, "");
            condition().then_some(())
        });
    }

    fn has_events(&self, how: &str) -> bool {
        self.admin()["live"]["events"] == how
    }

    fn move_to(&self, conductor: u8, how: &str) {
        self.0.pin(&self.name(), conductor);
        let host = format!("conductor-{conductor}");
        self.sync_until(how, || {
            self.admin()["conductor"] == *host && self.has_events(how)
        });
        self.await_quiet();
    }

    /// Waits until the read that follows a reconnect is over.
    fn await_quiet(&self) {
        eventually("an idle node", || {
            let live = &self.admin()["live"];
            (live["confirmed_age_ms"].as_u64()? > 200 && live["waiting_for"].is_null())
                .then_some(())
        });
    }

    /// Switches the machine without its BMC, and returns the new state.
    fn toggle(&self) -> &'static str {
        let state = if self.machine()["power"] == "on" {
            "off"
        } else {
            "on"
        };
        self.control("PUT", "power", &json!({"state": state}));
        state
    }

    fn await_record(&self, state: &str) {
        eventually("the change in the record", || {
            (self.admin()["power_state"] == format!("power {state}")).then_some(())
        });
    }

    fn await_streams(&self, count: u32) {
        eventually("the streams of the BMC", || {
            (self.machine()["events"]["streams"] == count).then_some(())
        });
    }

    /// Returns the destinations of baton's subscriptions.
    fn subscriptions(&self) -> Vec<String> {
        let all = self.machine()["events"]["subscriptions"].take();
        let all: Vec<String> = serde_json::from_value(all).unwrap();
        let is_own = |url: &String| url.contains("/baton-events/");
        all.into_iter().filter(is_own).collect()
    }

    fn await_no_subscription(&self) {
        eventually("no subscription", || {
            self.subscriptions().is_empty().then_some(())
        });
    }

    fn delete(&self) {
        self.api("DELETE", "", &json!({}));
    }
}

fn assert_no_refused_login(dev: &Dev) {
    let counters = get(dev.control(), "/v1/counters").unwrap();
    assert_eq!(counters["counters"]["logins_refused"], 0);
}

#[test]
#[ignore = "slow"]
fn streams_report_changes_survive_failures_and_end_with_their_nodes() {
    let data = tempfile::tempdir().unwrap();
    let arguments = ["--redfish=4", "--personality=openbmc,xcc,idrac,ilo"];
    let record = ("BATON__CONDUCTOR__FORCE_POWER_STATE_DURING_SYNC", "false");
    let dev = Dev::start_timed(
        Timers::Takeover,
        4,
        data.path(),
        &arguments,
        &[DAILY, record],
    );
    let [openbmc, xcc, idrac, ilo] = [0, 1, 2, 3].map(|number| Node(&dev, number));
    openbmc.move_to(2, "stream");
    xcc.move_to(1, "stream");
    for (node, reason) in [(&idrac, "is disabled"), (&ilo, "offers no event stream")] {
        node.sync_until(reason, || {
            let live = &node.admin()["live"];
            live["no_events_because"].to_string().contains(reason)
        });
    }
    let shown = dev.baton(1, &["node", &xcc.name()]).stdout;
    assert!(String::from_utf8_lossy(&shown).contains("by stream"));
    eventually("the coverage of the cluster", || {
        let counts = &get(dev.admin(1), "/admin/v1/staleness")?["events"];
        (*counts == json!({"stream": 2, "subscription": 0})).then_some(())
    });

    let instance = json!([{"op": "add", "path": "/instance_uuid", "value": INSTANCE}]);
    openbmc.api("PATCH", "", &instance);
    let state = openbmc.toggle();
    eventually("the change in Nova", || {
        let servers = get(dev.compute(), "/control/servers")?;
        (servers["servers"][INSTANCE]["on"] == (state == "on")).then_some(())
    });

    // A flood of false events changes nothing, and hides no true change.
    if xcc.machine()["power"] == "off" {
        xcc.await_record(xcc.toggle());
    }
    let (began, reads, revision) = (
        Instant::now(),
        xcc.counter("power_reads"),
        xcc.admin()["revision"].take(),
    );
    xcc.fault("event-flood");
    eventually("a flood", || (xcc.counter("events") > 1000).then_some(()));
    let reads = xcc.counter("power_reads") - reads;
    assert!(
        (1..=11 + began.elapsed().as_secs() / 5).contains(&reads),
        "{reads}"
    );
    assert_eq!(xcc.admin()["revision"], revision);
    xcc.await_record(xcc.toggle());
    xcc.control("DELETE", "faults", &json!({}));

    // The change during the restart has no event, so the reads around the reconnect find it.
    openbmc.control("PUT", "faults", &json!({"kind": "reboot", "for_ms": 1500}));
    openbmc.await_record(openbmc.toggle());
    eventually("a new stream", || {
        openbmc.has_events("stream").then_some(())
    });
    openbmc.await_quiet();
    openbmc.await_record(openbmc.toggle());

    // Only a scheduled read can find out that a stream is dead.
    openbmc.fault("dead-streams");
    let state = format!("power {}", openbmc.toggle());
    openbmc.sync_until("the change", || openbmc.admin()["power_state"] == *state);
    eventually("a new stream", || {
        openbmc.has_events("stream").then_some(())
    });
    openbmc.await_quiet();
    openbmc.await_record(openbmc.toggle());
    openbmc.await_streams(1);

    dev.kill(2);
    eventually("a stream after the takeover", || {
        let has_moved = openbmc.admin()["conductor"].as_str()? != "conductor-2";
        (has_moved && openbmc.has_events("stream")).then_some(())
    });
    openbmc.await_quiet();
    openbmc.await_record(openbmc.toggle());
    openbmc.await_streams(1);

    openbmc.api("PUT", "/maintenance", &json!({}));
    openbmc.await_streams(0);
    xcc.move_to(3, "stream");
    xcc.await_streams(1);
    xcc.delete();
    xcc.await_streams(0);
    eventually("no session", || {
        (xcc.machine()["sessions"]["redfish"] == json!([])).then_some(())
    });
    assert_no_refused_login(&dev);
    dev.stop();
}

/// Posts an event which says that the machine is off, and returns the status. A range such as
/// `[1-3]` in the URL repeats that, and the statuses are concatenated.
fn forge(url: &str) -> String {
    let event = json!({"Events": [{"MessageId": "iLOEvents.2.1.ServerPoweredOff"}]});
    let output = Command::new("curl")
        .args(["--silent", "--insecure", "--noproxy", "*"])
        .args([
            "--write-out",
            "%{http_code}",
            "--data",
            &event.to_string(),
            url,
        ])
        .output()
        .expect("curl is installed");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[ignore = "needs programs"]
fn subscriptions_report_changes_are_restored_and_none_is_left_behind() {
    let (data, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let request = CertsRequest {
        hosts: vec!["c1".into()],
        shared: Vec::new(),
        dir: files.path().to_owned(),
        days: 36_500,
        ca_days: 36_500,
    };
    make(&request, WallMs(1_000_000_000_000)).unwrap();
    let free = TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = free.local_addr().unwrap().to_string();
    let url = format!("https://{listen}");
    let push = ("BATON__REDFISH__EVENT_URL", url.as_str());
    let arguments = ["--redfish=3", "--personality=hpe-ilo6,generic,generic"];
    let mut dev = Dev::start_timed(Timers::Takeover, 3, data.path(), &arguments, &[DAILY, push]);
    // Only conductor 1 receives events, and passes them on.
    let command = dev.terminate(1);
    drop(free);
    let daily = (DAILY.0, Path::new(DAILY.1));
    let variables = [
        daily,
        (push.0, Path::new(push.1)),
        ("BATON__DEPLOY__TLS_LISTEN", Path::new(&listen)),
        ("BATON__DEPLOY__CERT_FILE", &files.path().join("c1.pem")),
        ("BATON__DEPLOY__KEY_FILE", &files.path().join("c1.key")),
    ];
    dev.restart_with(&command, &variables);

    let [ilo, moved, deleted] = [0, 1, 2].map(|number| Node(&dev, number));
    let foreign = format!("{url}/monitoring");
    let passthru = "/vendor_passthru?method=create_subscription";
    deleted.api("POST", passthru, &json!({"Destination": foreign}));
    // A machine that should be on would be corrected only after 30 s.
    ilo.api("PUT", "/states/power", &json!({"target": "power off"}));
    ilo.await_record("off");
    for node in [&ilo, &moved, &deleted] {
        node.move_to(2, "subscription");
    }
    let is_corrected = |node: &Node<'_>| {
        node.await_quiet();
        let state = node.toggle();
        eventually("the correction", || {
            (node.machine()["power"] != state).then_some(())
        });
        node.await_quiet();
    };
    is_corrected(&ilo);

    let [own] = &ilo.subscriptions()[..] else {
        panic!("{:?}", ilo.subscriptions());
    };
    let (reads, commands) = (ilo.counter("power_reads"), ilo.counter("power_commands"));
    let (of_node, _) = own.rsplit_once('/').unwrap();
    assert_eq!(forge(&format!("{of_node}/{}", "7".repeat(32))), "404");
    assert_eq!(forge(own), "200");
    eventually("a read", || {
        (ilo.counter("power_reads") > reads).then_some(())
    });
    ilo.await_quiet();
    assert_eq!(ilo.counter("power_commands"), commands);

    ilo.control("PUT", "faults", &json!({"kind": "reboot", "for_ms": 1}));
    ilo.fault("lost-subscriptions");
    ilo.sync_until("a new subscription", || ilo.subscriptions().len() == 1);
    is_corrected(&ilo);

    dev.kill(2);
    for node in [&ilo, &moved, &deleted] {
        eventually("a subscription after the takeover", || {
            let has_moved = node.admin()["conductor"].as_str()? != "conductor-2";
            (has_moved && node.has_events("subscription")).then_some(())
        });
        assert_eq!(node.subscriptions().len(), 1);
    }
    assert_eq!(forge(own), "404");
    is_corrected(&ilo);

    // A flood with the right token changes nothing, and hides no true change.
    let (began, reads) = (Instant::now(), ilo.counter("power_reads"));
    let commands = ilo.counter("power_commands");
    let flood = format!("{}?[1-200]", ilo.subscriptions()[0]);
    assert_eq!(forge(&flood), "200".repeat(200));
    let reads = ilo.counter("power_reads") - reads;
    assert!(reads <= 11 + began.elapsed().as_secs() / 5, "{reads}");
    assert_eq!(ilo.counter("power_commands"), commands);
    is_corrected(&ilo);

    let of_deleted = deleted.subscriptions().remove(0);
    deleted.delete();
    deleted.await_no_subscription();
    // This status makes a BMC drop a subscription that no conductor could delete.
    assert_eq!(forge(&of_deleted), "404");
    deleted.control("PUT", "power", &json!({"state": moved.machine()["power"]}));
    let address = &deleted.machine()["redfish"];
    let change = json!([
        {"op": "add", "path": "/driver_info/redfish_address", "value": address},
        {"op": "add", "path": "/driver_info/redfish_password", "value": "password"},
    ]);
    moved.api("PATCH", "", &change);
    moved.await_no_subscription();
    eventually("a subscription at the new address", || {
        (deleted.subscriptions().len() == 1).then_some(())
    });

    // The option is switched off. Conductor 2 returns first, so that there is always a majority.
    let command = format!("{} run --config ", crate::support::BATON);
    for conductor in [2, 3, 1] {
        if conductor != 2 {
            dev.stop_one(conductor);
        }
        let config = dev.config(conductor);
        dev.restart_with(&format!("{command}{}", config.display()), &[daily]);
        eventually("the conductor", || get(dev.admin(conductor), "/readyz"));
    }
    Node(&dev, 0).await_no_subscription();
    eventually("only the foreign subscription", || {
        (Node(&dev, 2).machine()["events"]["subscriptions"] == json!([foreign])).then_some(())
    });
    assert_no_refused_login(&dev);
    dev.stop();
}
