//! A short log of what was recently done to a machine and observed about it. The log shows
//! operators why a node is waiting.

use super::interface::{Effect, LogEvent};
use baton_model::ids::WallMs;
use baton_model::machine::{AgentCall, Call, ProvisionCall};
use baton_model::port::node::{FAILED, PRINTS};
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
pub(super) struct NodeTimeline(VecDeque<(WallMs, Box<str>)>);

impl NodeTimeline {
    /// Adds a message, unless it equals the last one.
    pub(super) fn add(&mut self, at: WallMs, message: Box<str>) {
        if self.0.back().is_some_and(|(_, last)| *last == message) {
            return;
        }
        if self.0.len() >= ENTRIES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((at, message));
    }

    /// Adds an observation of the form `subject: state`. It replaces a recent entry with the same
    /// subject, so that a slow boot does not push out all other entries.
    pub(super) fn observe(&mut self, at: WallMs, message: Box<str>) {
        let subject = message.split_once(": ").map(|(thing, _)| thing);
        let is_same = |(_, known): &(WallMs, Box<str>)| {
            subject.is_some() && known.split_once(": ").map(|(thing, _)| thing) == subject
        };
        let recent = self.0.len().saturating_sub(CONCURRENT_SUBJECTS);
        if let Some(index) = self.0.iter().skip(recent).position(is_same) {
            self.0.remove(recent + index);
        }
        self.add(at, message);
    }

    /// Adds entries for the commands, agent calls, state transitions and failures among `effects`.
    pub(super) fn add_effects(&mut self, at: WallMs, effects: &[Effect]) {
        for effect in effects {
            let message = match effect {
                Effect::Call {
                    call: Call::Send { command, .. },
                    ..
                } => format!("sent to the BMC: {command}"),
                Effect::Call {
                    call: Call::Provision(ProvisionCall::Agent(AgentCall::RunStep { step, .. })),
                    ..
                } => format!(
                    "step in the deploy agent: {}",
                    baton_model::node::steps::name_of(step)
                ),
                Effect::Call {
                    call: Call::Provision(call),
                    ..
                } => call.operation().to_owned(),
                Effect::Log(LogEvent::Moved { to, .. }) => format!("provision state: {to}"),
                Effect::Log(LogEvent::WorkFailed { error }) => format!("{FAILED}: {error}"),
                _ => continue,
            };
            self.add(at, message.into());
        }
    }

    /// Formats the last entry with its age, for error messages.
    pub(super) fn last(&self, now: WallMs) -> String {
        self.0.back().map_or_else(
            || "no activity from the machine".to_owned(),
            |(at, message)| format!("{message}, {} s ago", now.0.saturating_sub(at.0) / 1000),
        )
    }

    /// Summarizes the entries from `since` on; `None` if there are none.
    pub(super) fn summary(&self, since: WallMs) -> Option<Box<str>> {
        let is_reported_elsewhere = |message: &str| {
            let kind = message.split_once(": ").map(|(kind, _)| kind);
            kind.is_some_and(|kind| ["provision state", FAILED, PRINTS].contains(&kind))
        };
        let entries = self
            .0
            .iter()
            .filter(|(at, message)| *at >= since && !is_reported_elsewhere(message));
        let parts =
            entries.map(|(at, message)| format!("{} s: {message}", (at.0 - since.0) / 1000));
        let mut summary = parts.collect::<Vec<_>>().join("; ");
        while summary.len() > SUMMARY_BYTES_MAX {
            summary.pop();
        }
        (!summary.is_empty()).then(|| summary.into())
    }

    /// Returns all entries, oldest first.
    pub(super) fn entries(&self) -> Vec<(WallMs, Box<str>)> {
        self.0.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_of_some_work_is_what_happened_since_it_began() {
        let mut timeline = NodeTimeline::default();
        for (at, what) in [
            (1, "sent to the BMC: power off"),
            (10, "provision state: deploying"),
            (12, "sent to the BMC: power on"),
            (14, "the machine prints: login:"),
            (80, "the deploy agent called"),
        ] {
            timeline.add(WallMs(at * 1000), what.into());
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
        timeline.add(WallMs(0), "sent to the BMC: power on".into());
        for step in 1..=100_u64 {
            let at = WallMs(step * 1000);
            timeline.observe(at, format!("fetched the ramdisk: {step} %").into());
            timeline.observe(at, format!("the machine prints: line {step}").into());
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
