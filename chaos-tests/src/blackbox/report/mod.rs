//! The output of a run: a summary on standard output, `report.html` for people and `summary.json`
//! for programs.

mod flow_log;
mod timeline;

use super::flows::Interruption;
use super::history::{ClientResult, Ms, Seconds};
use super::round::Round;
use super::takeovers;
use super::world::{Injection, Outcome, ProbeResult, Records};
use anyhow::Context as _;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

/// The file name of the HTML report.
pub(super) const PAGE: &str = "report.html";
/// The HTML template into which the rounds are inserted.
const FRAME: &str = include_str!("frame.html");

/// The report of a run, with the results of its rounds so far. A round is one test of a new cluster
/// under injected faults.
pub(super) struct Run {
    out: PathBuf,
    sections: Vec<String>,
    rounds: Vec<Value>,
    is_broken: bool,
}

impl Run {
    pub(super) fn new(out: &Path) -> Self {
        Self {
            out: out.to_owned(),
            sections: Vec::new(),
            rounds: Vec::new(),
            is_broken: false,
        }
    }

    pub(super) const fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// Adds a round, and rewrites `report.html` and `summary.json`. So both files exist even if the
    /// run is aborted later.
    pub(super) fn add(&mut self, round: &Round) -> anyhow::Result<()> {
        self.is_broken |= !round.violations.is_empty();
        self.rounds.push(summary(round));
        self.sections.push(timeline::section(round));
        flow_log::write(round)?;
        let sum = |name: &str| -> u64 {
            let of = |round: &Value| round[name].as_u64().unwrap_or(0);
            self.rounds.iter().map(of).sum()
        };
        let total = json!({
            "rounds": self.rounds.len(), "seconds": sum("seconds"), "faults": sum("faults"),
            "requests": sum("requests"), "flows": sum("flows"), "violations": sum("violations_found"),
        });
        let headline = format!(
            "{} rounds, {} minutes, {} faults, {} requests, {} flows, {} violations",
            self.rounds.len(),
            sum("seconds") / 60,
            sum("faults"),
            sum("requests"),
            sum("flows"),
            sum("violations_found")
        );
        let page = FRAME
            .replace("<!--total-->", &headline)
            .replace("<!--rounds-->", &self.sections.concat());
        let all = json!({"total": total, "rounds": self.rounds});
        let write = |name: &str, text: &str| {
            let file = self.out.join(name);
            std::fs::write(&file, text)
                .with_context(|| format!("could not write {}", file.display()))
        };
        write(PAGE, &page)?;
        write("summary.json", &serde_json::to_string_pretty(&all)?)
    }
}

/// Returns, for each kind of fault, how many were injected and how many were skipped.
fn faults(records: &Records) -> BTreeMap<&'static str, (u64, u64)> {
    let mut counts = BTreeMap::new();
    for injection in &records.injections {
        let count: &mut (u64, u64) = counts.entry(injection.name).or_default();
        match injection.outcome {
            Outcome::Installed | Outcome::Indeterminate(_) => count.0 += 1,
            Outcome::Skipped(_) => count.1 += 1,
        }
    }
    counts
}

fn requests(records: &Records) -> BTreeMap<&'static str, u64> {
    let mut counts = BTreeMap::new();
    for call in &records.calls {
        let word = match call.result {
            ClientResult::Done => "done",
            ClientResult::Saw(_) => "read",
            ClientResult::Absent => "not found",
            ClientResult::Refused(..) => "refused",
            ClientResult::Unknown(_) => "unknown",
        };
        *counts.entry(word).or_default() += 1;
    }
    counts
}

/// Returns, for each kind of provisioning operation, how many were completed and how many ended
/// early.
fn flows(records: &Records) -> BTreeMap<&'static str, (u64, u64)> {
    let mut counts = BTreeMap::new();
    for flow in &records.flows {
        let count: &mut (u64, u64) = counts.entry(flow.kind.name()).or_default();
        *(if flow.is_completed() {
            &mut count.0
        } else {
            &mut count.1
        }) += 1;
    }
    counts
}

fn interruptions(records: &Records) -> BTreeMap<&'static str, u64> {
    let mut counts = BTreeMap::new();
    for flow in &records.flows {
        let word = match flow.interruption {
            None => continue,
            Some(Interruption::Abort) => "abort",
            Some(Interruption::BrokenLock(_)) => "broken lock",
            Some(Interruption::Maintenance) => "maintenance",
        };
        *counts.entry(word).or_default() += 1;
    }
    counts
}

/// Returns how long baton took to repair a machine's networks, for each delayed Neutron request
/// that changed them.
fn repairs(records: &Records) -> Vec<Ms> {
    records
        .flows
        .iter()
        .filter_map(|flow| flow.repaired_after)
        .collect()
}

/// Returns how long it took until a failed member's nodes were taken over, for each takeover, the
/// shortest first.
fn takeovers(records: &Records) -> Vec<Ms> {
    let mut times: Vec<Ms> = takeovers::of(records)
        .filter_map(|away| away.taken_after)
        .collect();
    times.sort_unstable();
    times
}

/// Returns, for each kind of fault, the longest time after which a machine obeyed a probe.
fn slowest_probes(records: &Records) -> BTreeMap<&'static str, Ms> {
    let mut slowest = BTreeMap::new();
    for probe in &records.probes {
        if let ProbeResult::ObeyedAfter(ms) = probe.result {
            let max = slowest.entry(records.fault_at(probe.start)).or_default();
            *max = ms.max(*max);
        }
    }
    slowest
}

/// Describes the injections that were skipped or ended with an error.
fn incomplete(records: &Records) -> Vec<String> {
    let describe = |injection: &Injection| match &injection.outcome {
        Outcome::Installed => None,
        Outcome::Skipped(reason) | Outcome::Indeterminate(reason) => {
            Some(format!("{}: {reason}", injection.name))
        }
    };
    records.injections.iter().filter_map(describe).collect()
}

fn summary(round: &Round) -> Value {
    let records = &round.records;
    let faults = faults(records);
    let all = |of: fn(&(u64, u64)) -> u64| faults.values().map(of).sum::<u64>();
    let takeovers = takeovers(records);
    let by_flow = flows(records).into_iter();
    let by_flow = by_flow.map(|(name, n)| (name, json!({"completed": n.0, "ended_early": n.1})));
    json!({
        "seed": round.plan.seed,
        "members": round.plan.members,
        "seconds": round.end_ms / 1000,
        "faults": all(|count| count.0),
        "skipped": all(|count| count.1),
        "by_fault": faults.iter().map(|(name, count)| (*name, count.0)).collect::<BTreeMap<_, _>>(),
        "requests": records.calls.len(),
        "answers": requests(records),
        "fast_track": round.plan.fast_track,
        "flows": records.flows.len(),
        "by_flow": by_flow.collect::<BTreeMap<_, _>>(),
        "interruptions": interruptions(records),
        "repair_ms": repairs(records),
        "takeover_ms": {"count": takeovers.len(), "median": takeovers.get(takeovers.len() / 2), "max": takeovers.last()},
        "incomplete_faults": incomplete(records),
        "obeyed_within_ms": slowest_probes(records),
        "failed_probes": records.probes.iter().filter(|probe| matches!(probe.result, ProbeResult::Failed(_))).count(),
        "healed_after_ms": round.last.healed_after_ms,
        "violations_found": round.violations.len(),
        "violations": round.violations,
    })
}

/// Returns the summary of a round for standard output.
pub(super) fn text_summary(round: &Round) -> String {
    let counts = |all: Vec<(String, u64)>| {
        let parts: Vec<String> = all.iter().map(|(name, n)| format!("{n} {name}")).collect();
        parts.join(", ")
    };
    let records = &round.records;
    let by_fault = faults(records);
    let made = by_fault.iter().map(|(name, n)| ((*name).to_owned(), n.0));
    let skipped: u64 = by_fault.values().map(|count| count.1).sum();
    let requests = requests(records).into_iter();
    let mut text = format!(
        "{}, {} s, healed after {} s\n    requests: {}\n    faults: {}, {skipped} skipped\n",
        if round.violations.is_empty() {
            "ok"
        } else {
            "BROKEN"
        },
        round.end_ms / 1000,
        Seconds(round.last.healed_after_ms),
        counts(requests.map(|(name, n)| (name.to_owned(), n)).collect()),
        counts(made.filter(|(_, n)| *n > 0).collect()),
    );
    if !records.probes.is_empty() {
        let slowest = slowest_probes(records);
        let _infallible = writeln!(text, "    machines obeyed within ms: {slowest:?}");
    }
    if round.plan.flow_machines > 0 {
        let by_flow = flows(records).into_iter();
        let by_flow: Vec<String> = by_flow
            .map(|(name, n)| format!("{}/{} {name}", n.0, n.0 + n.1))
            .collect();
        let interrupted = interruptions(records).into_iter();
        let _infallible = writeln!(
            text,
            "    flows completed (fast_track = {}): {}\n    interruptions: {}\n    \
             late network requests repaired after ms: {:?}",
            round.plan.fast_track,
            by_flow.join(", "),
            counts(interrupted.map(|(name, n)| (name.to_owned(), n)).collect()),
            repairs(records),
        );
    }
    for violation in &round.violations {
        let _infallible = writeln!(text, "    {}: {}", violation.check, violation.what);
    }
    if !round.violations.is_empty() {
        let _infallible = writeln!(
            text,
            "    logs and data: {}\n    again: {}",
            round.plan.dir.display(),
            repeat_command(round)
        );
    }
    text
}

/// The command that repeats a round.
fn repeat_command(round: &Round) -> String {
    let plan = &round.plan;
    let mut text = format!(
        "cargo chaos blackbox --minutes 0 --seed {} --members {} --trouble-s {}",
        plan.seed,
        plan.members,
        plan.faults_ms / 1000
    );
    let (machines, fast_track) = (plan.flow_machines, plan.fast_track);
    let _infallible = write!(
        text,
        " --flow-machines {machines} --fast-track {fast_track} --round-trip-ms {}",
        plan.round_trip_ms
    );
    if plan.once {
        text.push_str(" --once");
    }
    if plan.default_snapshots {
        text.push_str(" --default-snapshots");
    }
    if !plan.only.is_empty() {
        let _infallible = write!(text, " --only '{}'", plan.only.join(","));
    }
    if let Some(plant) = &plan.plant {
        let _infallible = write!(text, " --plant {plant}");
    }
    text
}
