//! Checks that every power change was caused by a user or by power sync. The simulator keeps a
//! *journal* for each machine: a list of its commands and power changes. The journals are compared
//! with the conductors' logs, which record API requests and *corrections* (power sync restoring the
//! recorded power state). Every test that stops its cluster ends with this check.
//!
//! The evidence does not come from the code that decides on commands. The simulator writes the
//! journals, and marks the power changes that a test made by hand. The API layer logs a request
//! before passing it to the node's conductor. So a spurious command appears in a journal, but has
//! no matching request in the logs.

#![expect(clippy::expect_used, reason = "helpers of tests")]

use crate::support::{Dev, eventually, get};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

/// The simulator keeps only this many entries of a machine's journal.
const KEPT: u64 = 64;

/// How many power changes of each kind (off, on, reset) one provision verb is allowed to cause.
/// Each step that the verb runs can reboot the machine, and no test runs more than this many steps
/// with one verb.
const EDGES_PER_VERB: u64 = 8;

/// The commands that change a machine's power, by their names in the journal.
const POWER_COMMANDS: [&str; 6] = [
    "power on",
    "power off",
    "power soft",
    "power reset",
    "power cycle",
    "power soft reset",
];

/// The commands and power changes that are allowed for a machine, named as in the journal.
#[derive(Default, Debug)]
struct Allowed {
    commands: BTreeSet<&'static str>,
    edges: BTreeMap<&'static str, u64>,
    /// How often power sync has logged a correction to each state.
    forced: BTreeMap<&'static str, u64>,
}

impl Allowed {
    fn add(&mut self, commands: &[&'static str], edges: &[&'static str], times: u64) {
        self.commands.extend(commands);
        for edge in edges {
            *self.edges.entry(edge).or_default() += times;
        }
    }

    /// Allows the commands and power changes that this user request may cause.
    fn allow_request(&mut self, request: &str) {
        match request {
            "power on" => self.add(&["power on"], &["on"], 1),
            "power off" => self.add(&["power off"], &["off"], 1),
            "soft power off" => self.add(&["power soft", "power off"], &["off"], 1),
            "rebooting" => {
                let commands = ["power off", "power on", "power reset", "power cycle"];
                self.add(&commands, &["off", "on", "reset"], 1);
            }
            "soft rebooting" => {
                let commands = POWER_COMMANDS;
                self.add(&commands, &["off", "on", "reset"], 1);
            }
            // With `automated_clean` off, as in `baton dev`, these verbs change no power state.
            "manage" | "provide" | "adopt" | "abort" | "unhold" => {}
            "early boot" => self.add(&["power on", "power off"], &["on", "off"], 1),
            "inject nmi" => self.add(&["power diag"], &["nmi"], 1),
            _verb => {
                let commands = POWER_COMMANDS;
                self.add(&commands, &["off", "on", "reset"], EDGES_PER_VERB);
            }
        }
    }

    fn force(&mut self, recorded: &str) {
        let (state, commands): (_, &[_]) = match recorded {
            "power on" => ("on", &["power on"]),
            "power off" => ("off", &["power off"]),
            // If the recorded state is a reboot, power sync powers the machine on.
            _ => ("on", &POWER_COMMANDS),
        };
        self.add(commands, &[state], 1);
        *self.forced.entry(state).or_default() += 1;
    }

    fn join(&mut self, other: &Self) {
        self.commands.extend(&other.commands);
        for (edge, times) in &other.edges {
            *self.edges.entry(edge).or_default() += times;
        }
        for (state, times) in &other.forced {
            *self.forced.entry(state).or_default() += times;
        }
    }

    /// Describes each entry of this machine's journal that is not allowed.
    fn violations(&self, machine: &str, journal: &Value) -> Vec<String> {
        let entries = journal["entries"].as_array().expect("a list").clone();
        let by_others =
            |entry: &Value| entry["via"] == "behind-the-back" || entry["via"] == "control";
        let (pulled, ours): (Vec<&Value>, Vec<&Value>) =
            entries.iter().partition(|entry| by_others(entry));
        let mut wrong = Vec::new();
        let mut edges: BTreeMap<&str, u64> = BTreeMap::new();
        for entry in ours {
            if let Some(command) = entry["command"].as_str() {
                let is_power = command.starts_with("power ");
                if is_power && !self.commands.contains(command) {
                    wrong.push(format!("{machine} was told `{command}`: {entry}"));
                }
            }
            if let Some(edge) = entry["edge"].as_str() {
                *edges.entry(edge).or_default() += 1;
            }
        }
        for (edge, times) in &edges {
            let allowed = self.edges.get(edge).copied().unwrap_or_default();
            if *times > allowed {
                wrong.push(format!(
                    "{machine} went {edge} {times} times, and {allowed} were asked for: {journal}"
                ));
            }
        }
        // A correction is legitimate only if something other than baton has changed the machine's
        // power state.
        let is_whole = journal["written"].as_u64() <= Some(KEPT);
        let requested = |state: &str| {
            let forced = self.forced.get(state).copied().unwrap_or_default();
            self.edges.get(state).copied().unwrap_or_default() - forced
        };
        for (state, times) in self.forced.iter().filter(|_| is_whole && pulled.is_empty()) {
            let seen = edges.get(state).copied().unwrap_or_default();
            if seen > requested(state) {
                wrong.push(format!(
                    "{machine} was forced to {state} up to {times} times, and nobody had touched it: {journal}"
                ));
            }
        }
        wrong
    }
}

/// Returns the value after `name=` in a log line, up to `until`.
fn field<'a>(line: &'a str, name: &str, until: &str) -> Option<&'a str> {
    let rest = line.split_once(&format!(" {name}="))?.1;
    Some(rest.split_once(until).map_or(rest, |(value, _)| value))
}

/// Collects the logged requests and corrections, by the node's UUID.
fn allowed(logs: &str) -> BTreeMap<String, Allowed> {
    let mut all: BTreeMap<String, Allowed> = BTreeMap::new();
    for line in logs.lines() {
        let Some(node) = field(line, "node", " ") else {
            continue;
        };
        if line.contains("a user requested an action that can change the power state") {
            let request = field(line, "asked", " request_id=").expect("what was asked for");
            all.entry(node.to_owned())
                .or_default()
                .allow_request(request);
        } else if line.contains("a user requested a power-off without a majority") {
            let node = all.entry(node.to_owned()).or_default();
            node.allow_request("power off");
        } else if line.contains("switching it to the recorded state") {
            let recorded = field(line, "recorded", "\n").expect("the recorded state");
            all.entry(node.to_owned()).or_default().force(recorded);
        }
    }
    all
}

/// Describes each command and power change of the simulated machines that nobody requested.
pub(crate) fn unrequested(dev: &Dev) -> Vec<String> {
    // Read the journals before the logs, so that the logs contain the cause of every journal entry.
    let control = dev.control();
    let list = get(control, "/v1/machines?limit=1000").expect("the simulator answers");
    let machines = list["machines"].as_array().expect("a list").clone();
    if machines.is_empty() {
        return Vec::new();
    }
    let journals: Vec<Value> = machines
        .iter()
        .map(|machine| {
            let path = format!("/v1/machines/{}/journal?after=0", machine["machine"]);
            get(control, &path).expect("the simulator answers")
        })
        .collect();
    let nodes = eventually("a conductor that answers", || {
        dev.conductors()
            .map(|conductor| dev.nodes(conductor))
            .find(|nodes| !nodes.is_empty())
    });
    let logs = allowed(&dev.logs());
    // It is unknown which machine a deleted node belonged to, so the requests for deleted nodes are
    // allowed on every machine.
    let known: BTreeSet<&str> = nodes
        .values()
        .filter_map(|node| node["uuid"].as_str())
        .collect();
    let mut gone = Allowed::default();
    for (_, one) in logs.iter().filter(|(node, _)| !known.contains(&***node)) {
        gone.join(one);
    }
    let mut wrong = Vec::new();
    for (machine, journal) in machines.iter().zip(&journals) {
        let name = machine["name"].as_str().expect("a name");
        let redfish = machine["redfish"].as_str();
        let mut may = Allowed::default();
        may.join(&gone);
        for (other, node) in &nodes {
            let info = &node["driver_info"];
            let host = info["ipmi_address"].as_str().unwrap_or_default();
            let is_it = other == name
                || machine["ipmi"] == format!("{host}:{}", info["ipmi_port"])
                || (redfish.is_some()
                    && node["driver_info"]["redfish_address"].as_str() == redfish);
            if let Some(one) = node["uuid"]
                .as_str()
                .filter(|_| is_it)
                .and_then(|id| logs.get(id))
            {
                may.join(one);
            }
        }
        wrong.extend(may.violations(name, journal));
    }
    wrong
}

#[test]
#[ignore = "needs programs"]
fn a_command_that_nobody_asked_for_is_found() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(
        2,
        data.path(),
        &["--conductors", "1", "--sync-interval", "60"],
    );
    let number = dev.machine("sim-00001")["machine"].clone();
    let pull = format!("/v1/machines/{number}/power");
    crate::support::exchange(dev.control(), "PUT", &pull, r#"{"state": "on"}"#).expect("pulled");
    assert_eq!(unrequested(&dev), Vec::<String>::new());
    let at = dev.machine("sim-00000")["ipmi"]
        .as_str()
        .expect("it speaks IPMI")
        .to_owned();
    let (host, port) = at.rsplit_once(':').expect("an address");
    let status = Command::new("ipmitool")
        .args(["-I", "lanplus", "-C", "3", "-H", host, "-p", port])
        .args(["-U", "admin", "-P", "password", "power", "on"])
        .status()
        .expect("ipmitool is missing: run scripts/setup");
    assert!(status.success());
    let found = unrequested(&dev);
    assert!(
        found
            .iter()
            .any(|one| one.contains("sim-00000 was told `power on`")),
        "{found:?}"
    );
    assert!(
        found
            .iter()
            .any(|one| one.contains("sim-00000 went on 1 times")),
        "{found:?}"
    );
    assert!(
        found.iter().all(|one| !one.contains("sim-00001")),
        "{found:?}"
    );
}
