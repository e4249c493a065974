//! Firmware updates against each vendor's way to run them, and against bad files and busy BMCs. One
//! conductor updates all machines at the same time.

use super::{jobs_received, update};
use crate::support::{Dev, eventually, exchange, get, reaches};
use serde_json::{Value, json};

/// How an update must end.
#[derive(Clone, Copy)]
enum End {
    /// The step succeeds, and each component has the new version.
    Updated,
    /// The step fails with this text in `last_error`, and no component has the new version.
    Failed(&'static str),
}

use End::{Failed, Updated};

/// The personality, the fault, the components, and the end.
type Case = (&'static str, &'static str, &'static [&'static str], End);

const ALL: &[&str] = &["bmc", "bios", "nic:1"];
const BIOS: &[&str] = &["bios"];

/// The case with `endless-task` comes last, so that the others give it time.
const CASES: &[Case] = &[
    ("generic", "", ALL, Updated),
    ("idrac", "", ALL, Updated),
    ("ilo", "", ALL, Updated),
    ("hpe-ilo6", "", BIOS, Updated),
    ("xcc", "", ALL, Updated),
    ("supermicro", "", ALL, Updated),
    ("openbmc", "", &["bmc", "bios"], Updated),
    ("idrac", "task-vanishes", BIOS, Updated),
    ("idrac", "user-intervention", BIOS, Updated),
    ("ilo", "no-task", BIOS, Updated),
    ("ilo", "hidden-adapters", &["nic:1"], Updated),
    ("generic", "lost-response", BIOS, Updated),
    ("idrac", "lost-response", BIOS, Updated),
    ("xcc", "lost-response", BIOS, Updated),
    ("supermicro", "lost-response", BIOS, Updated),
    ("openbmc", "lost-response", BIOS, Updated),
    (
        "generic",
        "lost-request",
        BIOS,
        Failed("probably not arrived"),
    ),
    ("generic", "other-model", BIOS, Failed("No target device")),
    (
        "idrac",
        "other-model",
        BIOS,
        Failed("not in the target system"),
    ),
    ("xcc", "other-model", BIOS, Failed("No target device")),
    (
        "openbmc",
        "other-model",
        BIOS,
        Failed("internal service error"),
    ),
    ("generic", "truncated-file", BIOS, Failed("Verification")),
    ("idrac", "truncated-file", BIOS, Failed("Unable to verify")),
    ("xcc", "truncated-file", &["bmc"], Failed("Verification")),
    ("openbmc", "truncated-file", BIOS, Failed("malformed")),
    (
        "generic",
        "old-tasks",
        BIOS,
        Failed("delete its old entries"),
    ),
    ("idrac", "old-tasks", BIOS, Updated),
    ("openbmc", "old-tasks", BIOS, Updated),
    ("generic", "other-update", BIOS, Updated),
    ("idrac", "other-update", BIOS, Updated),
    ("ilo", "other-update", BIOS, Updated),
    ("xcc", "other-update", BIOS, Updated),
    ("supermicro", "other-update", BIOS, Updated),
    ("openbmc", "other-update", BIOS, Updated),
    ("xcc", "endless-task", BIOS, Updated),
];

fn fault(name: &str) -> Option<Value> {
    Some(match name {
        "" => return None,
        "old-tasks" => json!({"kind": name, "count": 3000}),
        "other-update" => json!({"kind": name, "for_ms": 8000}),
        _ => json!({"kind": "update", "problem": name}),
    })
}

/// A conductor, and one simulated machine in the state `manageable` for each case.
struct Fleet {
    dev: Dev,
    _data: tempfile::TempDir,
}

fn name(number: usize) -> String {
    format!("sim-{number:05}")
}

impl Fleet {
    fn start(vendors: &[&str]) -> Self {
        let data = tempfile::tempdir().expect("a directory");
        let options = [
            "--conductors=1",
            &format!("--redfish={}", vendors.len()),
            &format!("--personality={}", vendors.join(",")),
        ];
        let count = u32::try_from(vendors.len()).expect("few");
        // A Dell refuses logins after its own update. baton tries again after a twelfth of this
        // time; the whole of it would exceed the deadline of the test.
        let breaker = [("BATON__SYNC_POOL__AUTH_BREAKER_OPEN", "144")];
        let dev = Dev::start_configured(count, data.path(), &options, &breaker);
        let fleet = Self { dev, _data: data };
        for number in 0..vendors.len() {
            reaches(&fleet.dev, 1, &name(number), "available");
            fleet.provision(number, &json!({"target": "manage"}));
        }
        for number in 0..vendors.len() {
            reaches(&fleet.dev, 1, &name(number), "manageable");
        }
        fleet
    }

    fn provision(&self, number: usize, body: &Value) {
        let path = format!("/v1/nodes/{}/states/provision", name(number));
        exchange(self.dev.api(1), "PUT", &path, &body.to_string()).expect("it is accepted");
    }

    fn simulator(&self, method: &str, number: usize, below: &str, body: &Value) -> Value {
        let path = format!("/v1/machines/{number}{below}");
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        exchange(self.dev.control(), method, &path, &body).expect("the simulator responds")
    }

    fn node(&self, number: usize) -> Value {
        let path = format!("/v1/nodes/{}", name(number));
        get(self.dev.api(1), &path).expect("the node")
    }

    /// Waits for the end of the cleaning. Returns what differs from the expected end.
    fn check(&self, number: usize, components: &[&str], end: End) -> Option<String> {
        let node = eventually(
            &format!("the end of the update of {}", name(number)),
            || {
                let node = self.node(number);
                let has_ended = node["provision_state"] == "manageable"
                    || node["provision_state"] == "clean failed";
                (has_ended && node["reservation"].is_null()).then_some(node)
            },
        );
        let machine = self.simulator("GET", number, "", &Value::Null);
        let is_new =
            |component: &&&str| machine["firmware"][component.trim_end_matches(":1")] == "9.9";
        let updated = components.iter().filter(is_new).count();
        let is_right = match (end, node["last_error"].as_str()) {
            (Updated, None) => updated == components.len(),
            (Failed(text), Some(error)) => updated == 0 && error.contains(text),
            _ => false,
        };
        (!is_right || machine["counters"]["harms"] != 0).then(|| {
            let activity = self.simulator("GET", number, "/activity", &Value::Null);
            format!(
                "{}, {}, {}",
                node["last_error"], machine["firmware"], activity["entries"]
            )
        })
    }
}

fn clean(dev: &Dev, components: &[&str]) -> Value {
    json!({"target": "clean", "clean_steps": [update(dev, components, "takes_ms=1500")]})
}

#[test]
#[ignore = "slow"]
fn each_vendor_and_fault_ends_as_it_should_without_harm() {
    let fleet = Fleet::start(&CASES.iter().map(|case| case.0).collect::<Vec<_>>());
    // Write all files first, because the cases share them.
    let requests: Vec<Value> = CASES.iter().map(|case| clean(&fleet.dev, case.2)).collect();
    for (number, (case, request)) in CASES.iter().zip(&requests).enumerate() {
        if let Some(fault) = fault(case.1) {
            fleet.simulator("PUT", number, "/faults", &fault);
        }
        fleet.provision(number, request);
    }
    let mut wrong = Vec::new();
    for (number, &(vendor, fault, components, end)) in CASES.iter().enumerate() {
        if fault == "endless-task" {
            // All other updates have ended by now.
            assert_eq!(fleet.node(number)["provision_state"], "cleaning");
            fleet.simulator("DELETE", number, "/faults", &Value::Null);
        }
        let problem = fleet.check(number, components, end).or_else(|| {
            let jobs = jobs_received(&fleet.dev, number);
            (jobs > components.len()).then(|| format!("the BMC got {jobs} jobs"))
        });
        wrong.extend(problem.map(|problem| format!("{vendor} {fault} {components:?}: {problem}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    fleet.dev.stop();
}

#[test]
#[ignore = "slow"]
fn the_same_version_again_is_no_failure() {
    // The first two say that they have the version. The others would write it again, so their step
    // names the version.
    let vendors = ["generic", "openbmc", "idrac", "xcc"];
    let (fleet, components) = (Fleet::start(&vendors), ["bmc", "bios"]);
    let plain = clean(&fleet.dev, &components);
    let mut named = plain.clone();
    for index in 0..components.len() {
        named["clean_steps"][0]["args"]["settings"][index]["version"] = "9.9".into();
    }
    for jobs in [[2, 2, 2, 2], [4, 4, 2, 2]] {
        for number in 0..vendors.len() {
            fleet.provision(number, if number < 2 { &plain } else { &named });
        }
        for (number, vendor) in vendors.iter().enumerate() {
            assert_eq!(fleet.check(number, &components, Updated), None, "{vendor}");
            assert_eq!(jobs_received(&fleet.dev, number), jobs[number], "{vendor}");
        }
    }
    fleet.dev.stop();
}
