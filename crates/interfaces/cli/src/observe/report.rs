//! The report of an observation, by model and firmware.

use super::calls::Seen;
use super::machine::{Kind, Machine};
use crate::render::{names, span};
use crate::status::{cells, columns, display_text};
use baton_model::text::one_line;
use serde::Serialize;
use std::collections::BTreeMap;

/// Maximum length of a BMC's text in a column.
const CELL_CHARS_MAX: usize = 60;

#[derive(Serialize)]
pub(super) struct Report {
    seconds: u64,
    ironic: Option<IronicReads>,
    models: Vec<Group>,
}

/// How often Ironic's nodes were listed.
#[derive(Clone, Default, Serialize)]
pub(super) struct IronicReads {
    pub(super) reads: u64,
    pub(super) failed_reads: u64,
    /// Of the last read.
    pub(super) error: Option<String>,
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Model {
    model: Option<String>,
    protocol: Option<Box<str>>,
    bmc_firmware: Option<String>,
    bios: Option<String>,
}

#[derive(Default, Serialize)]
struct Group {
    #[serde(flatten)]
    model: Model,
    nodes: Vec<String>,
    nodes_read: usize,
    calls: u64,
    failed_calls: u64,
    power_read_ms: BTreeMap<&'static str, Option<u64>>,
    findings: Vec<Finding>,
}

#[derive(Serialize)]
struct Finding {
    kind: Kind,
    node: String,
    text: String,
}

impl Model {
    fn of(protocol: Option<Box<str>>, seen: &Seen) -> Self {
        let identity = seen.identity.clone().unwrap_or_default();
        let cell = |text: &str| one_line(text, CELL_CHARS_MAX);
        let words: Vec<_> = identity.vendor.into_iter().chain(identity.model).collect();
        Self {
            model: (!words.is_empty()).then(|| cell(&words.join(" "))),
            protocol,
            bmc_firmware: identity.firmware.as_deref().map(cell),
            bios: seen.bios.as_deref().map(cell),
        }
    }

    fn cells(&self) -> [String; 4] {
        let model = self.model.as_deref().unwrap_or("unknown model");
        cells![model, self.protocol, self.bmc_firmware, self.bios]
    }
}

/// Returns a percentile of the values whose frequencies are in `counts`.
fn percentile(counts: &BTreeMap<u64, u64>, percent: u64) -> Option<u64> {
    let (rank, mut passed) = ((counts.values().sum::<u64>() * percent).div_ceil(100), 0);
    counts.iter().find_map(|(value, count)| {
        passed += count;
        (passed >= rank).then_some(*value)
    })
}

impl Report {
    /// Each machine comes with its protocol and the results of its calls.
    pub(super) fn new<'a>(
        seconds: u64,
        ironic: Option<IronicReads>,
        machines: impl Iterator<Item = (&'a Machine, Option<Box<str>>, Seen)>,
    ) -> Self {
        let mut groups = BTreeMap::<Model, (Group, BTreeMap<u64, u64>)>::new();
        for (machine, protocol, seen) in machines {
            let (group, read_ms) = groups.entry(Model::of(protocol, &seen)).or_default();
            group.nodes.push(machine.name.clone());
            group.nodes_read += usize::from(!seen.read_ms.is_empty());
            group.calls += seen.calls;
            group.failed_calls += seen.errors.values().map(|(count, _)| count).sum::<u64>();
            for (kind, text) in machine.findings(&seen) {
                let node = machine.name.clone();
                group.findings.push(Finding { kind, node, text });
            }
            for (ms, count) in seen.read_ms {
                *read_ms.entry(ms).or_default() += count;
            }
        }
        let models = groups.into_iter().map(|(model, (group, read_ms))| {
            let times = [("p50", 50), ("p99", 99), ("max", 100)];
            let times = times.map(|(name, percent)| (name, percentile(&read_ms, percent)));
            Group {
                model,
                power_read_ms: times.into(),
                ..group
            }
        });
        let mut models: Vec<Group> = models.collect();
        models.sort_by_key(|group| group.model.model.is_none());
        Self {
            seconds,
            ironic,
            models,
        }
    }

    /// Returns the number of machines whose power state has been read, and that of all.
    pub(super) fn counts(&self) -> (usize, usize) {
        let add = |(read, all), one: &Group| (read + one.nodes_read, all + one.nodes.len());
        self.models.iter().fold((0, 0), add)
    }

    pub(super) fn text(&self) -> String {
        let ((read, all), time) = (self.counts(), span(self.seconds * 1000));
        let mut text =
            format!("\nObserved {read} of {all} machines for {time}. Nothing was changed.\n");
        if let Some(IronicReads {
            reads,
            failed_reads: failed @ 1..,
            error,
        }) = &self.ironic
        {
            let cause = error.as_deref().unwrap_or("the last one worked");
            text += &format!("{failed} of {reads} reads of Ironic failed: {cause}\n");
        }
        let titles = "MODEL,PROTOCOL,BMC,BIOS,MACHINES,CALLS,FAILED,READ P50,P99,MAX";
        let mut rows = vec![Vec::from_iter(titles.split(',').map(String::from))];
        for group in &self.models {
            let time = |name| group.power_read_ms[name].map(|ms| format!("{ms} ms"));
            let counts = cells![group.nodes.len(), group.calls, group.failed_calls];
            let times = cells![time("p50"), time("p99"), time("max")];
            rows.push([&group.model.cells()[..], &counts, &times].concat());
        }
        text += &format!("\n{}", columns(&rows));
        for (kind, title, is_always_shown) in [
            (Kind::Error, "Errors", true),
            (Kind::Health, "Bad health", true),
            (
                Kind::Difference,
                "Differences from Ironic's records",
                self.ironic.is_some(),
            ),
            (
                Kind::Correction,
                "Corrections that baton would have made",
                true,
            ),
            (Kind::Obstacle, "Obstacles to a move", true),
            (Kind::Note, "Notes", false),
        ] {
            let lines: String = self.models.iter().map(|group| group.lines(kind)).collect();
            if !lines.is_empty() {
                text += &format!("\n{title}:\n{lines}");
            } else if is_always_shown {
                text += &format!("\n{title}: none\n");
            }
        }
        text
    }
}

impl Group {
    /// Formats the findings of a kind. Of those that differ only in numbers and addresses, it shows
    /// the first.
    fn lines(&self, kind: Kind) -> String {
        let mut similar = BTreeMap::<Vec<&str>, (&Finding, Vec<Box<str>>)>::new();
        for finding in self.findings.iter().filter(|one| one.kind == kind) {
            let words = finding.text.split(' ');
            let words = words.filter(|word| !word.contains(char::is_numeric));
            similar
                .entry(words.collect())
                .and_modify(|(_, others)| others.push(finding.node.as_str().into()))
                .or_insert((finding, Vec::new()));
        }
        if similar.is_empty() {
            return String::new();
        }
        let labels = ["", "", "BMC ", "BIOS "].iter().zip(self.model.cells());
        let known = labels.filter(|(_, cell)| cell != "-");
        let title = Vec::from_iter(known.map(|(label, cell)| format!("{label}{cell}")));
        let mut text = format!("  {}\n", title.join(", "));
        for (first, others) in similar.values() {
            let [node, finding] = [&first.node, &first.text].map(display_text);
            text += &format!("    {node}: {finding}\n");
            if !others.is_empty() {
                text += &format!("      likewise {}\n", names(others, others.len() as u64));
            }
        }
        text
    }
}
