//! What the BMC simulator and the Neutron simulator have observed of a machine. The checks use this
//! as evidence, because none of it is reported by baton.

use super::fleet::CONTROL_PORT;
use crate::blackbox::history::Ms;
use crate::blackbox::services::{self, Entry, PowerActivity, compute_control, control_at};
use anyhow::{Context as _, ensure};
use baton_bmc_sim::activity::{self, Device, Event};
use serde::Deserialize;
use serde_json::Value;
use std::ops::Range;

/// The complete history of a machine. Times are exact, because they come from the simulator's
/// clock.
#[derive(Clone, Debug, Default)]
pub(in crate::blackbox) struct Journal {
    /// The simulator's time when this history was read.
    pub(in crate::blackbox) now: Ms,
    pub(in crate::blackbox) activity: Vec<activity::Entry>,
    /// Power commands and changes.
    pub(in crate::blackbox) power: Vec<Entry>,
}

/// Returns the simulator's current time, and all entries of a machine's `activity` or `journal`
/// list.
async fn entries(machine: usize, list: &str) -> anyhow::Result<(Ms, Vec<Value>)> {
    let path = format!("/v1/machines/{machine}/{list}");
    let mut response = control_at(CONTROL_PORT, "GET", &path, &Value::Null).await?;
    let entries: Vec<Value> = serde_json::from_value(response["entries"].take())?;
    ensure!(response["written"] == entries.len(), "{path} has a gap");
    Ok((response["now_ms"].as_u64().context("no time")?, entries))
}

impl Journal {
    pub(super) async fn read(machine: usize) -> anyhow::Result<Self> {
        let (now, activity) = entries(machine, "activity").await?;
        let (_, power) = entries(machine, "journal").await?;
        let entry = |shown: &Value| {
            let number = |key: &str| shown[key].as_u64().unwrap_or(0);
            services::entry(machine, number("seq"), number("at_ms"), shown)
        };
        Ok(Self {
            now,
            activity: serde_json::from_value(activity.into())?,
            power: power.iter().map(entry).collect(),
        })
    }

    /// The events from this time on, with their times.
    pub(in crate::blackbox) fn events(&self, from: Ms) -> impl Iterator<Item = (Ms, &Event)> {
        let later = self.activity.iter().filter(move |one| one.at_ms >= from);
        later.map(|one| (one.at_ms, &one.event))
    }

    /// The power changes from this time on, with their times.
    pub(in crate::blackbox) fn edges(&self, from: Ms) -> impl Iterator<Item = (Ms, &str)> {
        let later = self.power.iter().filter(move |one| one.at >= from);
        later.filter_map(|one| match &one.event {
            PowerActivity::Edge(edge) => Some((one.at, edge.as_str())),
            PowerActivity::Command(..) => None,
        })
    }

    /// Returns the time of the last event that satisfies the predicate.
    pub(in crate::blackbox) fn last(&self, predicate: impl Fn(&Event) -> bool) -> Option<Ms> {
        let events = self.events(0).filter(|(_, event)| predicate(event));
        events.map(|(at, _)| at).last()
    }

    /// When the agent last finished this step.
    pub(in crate::blackbox) fn finished(&self, name: &str) -> Option<Ms> {
        self.last(|event| matches!(event, Event::StepFinished { step } if step == name))
    }

    /// Returns the device that the machine has booted from; `None` while it is off or restarts.
    pub(in crate::blackbox) fn runs_from(&self) -> Option<Device> {
        let boots = self.events(0).filter_map(|(at, event)| match event {
            Event::Boot { device } => Some((at, *device)),
            _ => None,
        });
        let (at, device) = boots.last()?;
        self.edges(at + 1).next().is_none().then_some(device)
    }

    pub(in crate::blackbox) fn has_medium(&self) -> bool {
        let changes = self.events(0).map(|(_, event)| event);
        let changes =
            changes.filter(|one| matches!(one, Event::MediumInserted | Event::MediumEjected));
        changes.last() == Some(&Event::MediumInserted)
    }

    /// Returns each firmware or RAID job of the BMC, with the period in which the job was running.
    pub(in crate::blackbox) fn jobs(&self) -> impl Iterator<Item = (&str, Range<Ms>)> {
        self.events(0).filter_map(|(at, event)| match event {
            Event::JobRunning { job, for_ms } => Some((job.as_str(), at..at + for_ms)),
            _ => None,
        })
    }

    /// Whether the BMC is running a job, or is fetching the file for a job.
    pub(super) fn has_job(&self) -> bool {
        let is_busy = self.events(0).filter_map(|(at, event)| match event {
            Event::JobReceived { accepted: true, .. } => Some(true),
            Event::JobNotFetched { .. } | Event::JobScheduled { .. } => Some(false),
            Event::JobRunning { for_ms, .. } => Some(self.now < at + for_ms),
            _ => None,
        });
        is_busy.last().unwrap_or(false)
    }

    /// Returns the token and the URL of the deploy agent that started last.
    pub(super) fn agent(&self) -> Option<(&str, &str)> {
        let agents = self.events(0).filter_map(|(_, event)| match event {
            Event::AgentStarted { token, url } => Some((token.as_str(), url.as_str())),
            _ => None,
        });
        agents.last()
    }
}

/// The networks of a machine after a request to Neutron has changed them.
#[derive(Clone, Debug, Deserialize)]
pub(in crate::blackbox) struct NetworkChange {
    /// On the clock of the simulated Neutron.
    pub(in crate::blackbox) at_ms: Ms,
    /// The UUID of the node.
    pub(in crate::blackbox) host: String,
    pub(in crate::blackbox) networks: Vec<String>,
    pub(in crate::blackbox) sender: String,
    /// Whether the test had made Neutron delay the request.
    pub(in crate::blackbox) late: bool,
}

/// Returns the network changes of all machines, the oldest first.
pub(in crate::blackbox) async fn network_changes() -> anyhow::Result<Vec<NetworkChange>> {
    let changes = compute_control("/bindings").await?["changes"].take();
    Ok(serde_json::from_value(changes)?)
}

/// The networks that the machine of this node is in.
pub(super) async fn networks(uuid: &str) -> anyhow::Result<Vec<String>> {
    let last = network_changes()
        .await?
        .into_iter()
        .rfind(|one| one.host == uuid);
    Ok(last.map(|one| one.networks).unwrap_or_default())
}
