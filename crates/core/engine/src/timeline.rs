//! A short log of what was recently done to a machine and observed about it. The log shows
//! operators why a node is waiting.

use super::interface::{Effect, LogEvent};
use baton_model::ids::WallMs;
use baton_model::machine::{AgentCall, Call, ProvisionCall};
use baton_model::timeline::{Entry, EntryKind};
use std::collections::VecDeque;

/// The number of entries that are kept. A deployment adds about thirty.
const ENTRIES_MAX: usize = 64;

/// The maximum length of the summary that is stored in the node's history. About 25 timeline
/// entries fit.
const SUMMARY_BYTES_MAX: usize = 1500;

/// The number of activities that can be observed at the same time: the console, and two file
/// downloads. `observe` looks for an entry to replace only among this many of the newest entries.
const CONCURRENT_SUBJECTS: usize = 3;

/// Timestamped messages, oldest first. They exist only in the memory of the conductor that manages
/// the node.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeTimeline(VecDeque<(WallMs, Entry)>);

impl NodeTimeline {
    /// Adds an entry, unless it equals the last one.
    pub(super) fn add(&mut self, at: WallMs, entry: Entry) {
        if self.0.back().is_some_and(|(_, last)| *last == entry) {
            return;
        }
        if self.0.len() >= ENTRIES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((at, entry));
    }

    /// Adds an observation of the form `subject: state`. It replaces a recent entry with the same
    /// subject, so that a slow boot does not push out all other entries.
    pub(super) fn observe(&mut self, at: WallMs, entry: Entry) {
        let is_same = |(_, known): &(WallMs, Entry)| {
            let both = known.parts().zip(entry.parts());
            both.is_some_and(|((known, _), (subject, _))| known == subject)
        };
        let recent = self.0.len().saturating_sub(CONCURRENT_SUBJECTS);
        if let Some(index) = self.0.iter().skip(recent).position(is_same) {
            self.0.remove(recent + index);
        }
        self.add(at, entry);
    }

    /// Adds entries for the commands, agent calls, state transitions and failures among `effects`.
    pub(super) fn add_effects(&mut self, at: WallMs, effects: &[Effect]) {
        for effect in effects {
            let entry = match effect {
                Effect::Call {
                    call: Call::Send { command, .. },
                    ..
                } => Entry::new(EntryKind::Other, "sent to the BMC", command),
                Effect::Call {
                    call: Call::Provision(ProvisionCall::Agent(AgentCall::RunStep { step, .. })),
                    ..
                } => Entry::new(
                    EntryKind::Other,
                    "step in the deploy agent",
                    baton_model::node::steps::name_of(step),
                ),
                Effect::Call {
                    call: Call::Provision(call),
                    ..
                } => Entry::plain(call.operation()),
                Effect::Log(LogEvent::Moved { to, .. }) => {
                    Entry::new(EntryKind::StateChange, "provision state", to)
                }
                Effect::Log(LogEvent::WorkFailed { error }) => {
                    Entry::new(EntryKind::Failure, "failed", error)
                }
                Effect::Log(LogEvent::BootDeviceNotShown { error }) => {
                    Entry::new(EntryKind::Other, "warning", error)
                }
                Effect::Log(LogEvent::TasksUnreadable { error }) => {
                    Entry::new(EntryKind::Other, "could not check for updates", error)
                }
                _ => continue,
            };
            self.add(at, entry);
        }
    }

    /// Formats the last entry with its age, for error messages.
    pub(super) fn last(&self, now: WallMs) -> String {
        self.0.back().map_or_else(
            || "no activity from the machine".to_owned(),
            |(at, entry)| {
                let age_s = now.0.saturating_sub(at.0) / 1000;
                format!("{}, {age_s} s ago", entry.text())
            },
        )
    }

    /// Summarizes the entries from `since` on; `None` if there are none.
    pub(super) fn summary(&self, since: WallMs) -> Option<Box<str>> {
        const REPORTED_ELSEWHERE: [EntryKind; 3] = [
            EntryKind::StateChange,
            EntryKind::Failure,
            EntryKind::Console,
        ];
        let parts = self
            .since(since)
            .filter(|(_, entry)| !REPORTED_ELSEWHERE.contains(&entry.kind))
            .map(|(at, entry)| format!("{} s: {}", (at.0 - since.0) / 1000, entry.text()));
        let mut summary = parts.collect::<Vec<_>>().join("; ");
        while summary.len() > SUMMARY_BYTES_MAX {
            summary.pop();
        }
        (!summary.is_empty()).then(|| summary.into())
    }

    pub(super) fn since(&self, since: WallMs) -> impl Iterator<Item = &(WallMs, Entry)> {
        self.0.iter().filter(move |(at, _)| *at >= since)
    }

    /// Returns the texts of all entries, oldest first.
    pub(super) fn entries(&self) -> Vec<(WallMs, Box<str>)> {
        let entries = self.0.iter();
        entries
            .map(|(at, entry)| (*at, entry.text().into()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use EntryKind::{Console, Other, StateChange};

    #[test]
    fn the_summary_of_some_work_is_what_happened_since_it_began() {
        let mut timeline = NodeTimeline::default();
        for (at, what) in [
            (1, Entry::new(Other, "sent to the BMC", "power off")),
            (10, Entry::new(StateChange, "provision state", "deploying")),
            (12, Entry::new(Other, "sent to the BMC", "power on")),
            (14, Entry::new(Console, "the machine prints", "login:")),
            (80, Entry::plain("the deploy agent called")),
        ] {
            timeline.add(WallMs(at * 1000), what);
        }
        let summary = timeline.summary(WallMs(10_000));
        assert_eq!(
            summary.as_deref(),
            Some("2 s: sent to the BMC: power on; 70 s: the deploy agent called")
        );
        assert_eq!(timeline.summary(WallMs(81_000)), None);
    }

    #[test]
    fn repeated_observations_of_one_subject_take_one_entry() {
        let mut timeline = NodeTimeline::default();
        timeline.add(WallMs(0), Entry::new(Other, "sent to the BMC", "power on"));
        for step in 1..=100_u64 {
            let at = WallMs(step * 1000);
            timeline.observe(
                at,
                Entry::new(Other, "fetched the ramdisk", format!("{step} %")),
            );
            timeline.observe(
                at,
                Entry::new(Console, "the machine prints", format!("line {step}")),
            );
        }
        let entries = timeline.entries();
        let all: Vec<&str> = entries.iter().map(|(_, what)| &**what).collect();
        assert_eq!(
            all,
            [
                "sent to the BMC: power on",
                "fetched the ramdisk: 100 %",
                "the machine prints: line 100"
            ]
        );
    }
}
