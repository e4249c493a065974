//! The shared state of a round (one test of a new cluster under injected faults): the cluster
//! members, the clock, and everything that was observed.

use super::flows::{Fleet, Flow, NetworkChange};
use super::history::{Call, ClientResult, Ms};
use super::member::Member;
use super::network::Delay;
use super::services::{Entry, Services};
use super::views::View;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Everything that runs in one round, and the observations so far.
pub(super) struct World {
    began: Instant,
    pub(super) members: Vec<Member>,
    pub(super) services: Services,
    pub(super) fleet: Fleet,
    pub(super) delay: Delay,
    records: Mutex<Records>,
}

/// The state at the end of a round.
#[derive(Debug, Default)]
pub(super) struct Final {
    /// For each member number, the nodes that this member shows, by node name.
    pub(super) nodes: BTreeMap<usize, BTreeMap<String, Value>>,
    /// The simulated Nova's counters, and its servers by instance UUID.
    pub(super) compute: Value,
    /// Each change of the networks of a machine.
    pub(super) networks: Vec<NetworkChange>,
    /// The problems that did not heal within the timeout.
    pub(super) unhealed: Vec<String>,
    /// How long the healing took.
    pub(super) healed_after_ms: Ms,
}

/// All observations of a round so far.
#[derive(Default)]
pub(super) struct Records {
    pub(super) calls: Vec<Call>,
    pub(super) injections: Vec<Injection>,
    pub(super) events: Vec<Event>,
    /// The events in which a member ended by itself.
    pub(super) exits: Vec<Event>,
    pub(super) probes: Vec<Probe>,
    pub(super) value_checks: Vec<ValueCheck>,
    /// The times in which power corrections were on hold and no probe was sent.
    pub(super) holds: Vec<Range<Ms>>,
    pub(super) samples: Vec<Sample>,
    pub(super) views: Vec<View>,
    pub(super) journal: Vec<Entry>,
    pub(super) power_events: Vec<PowerEvent>,
    pub(super) flows: Vec<Flow>,
    /// The provisioning requests that baton refused as bad requests, with their times.
    pub(super) refusals: Vec<(Ms, String)>,
}

impl Records {
    /// The name of the fault that was being injected at this time.
    pub(super) fn fault_at(&self, at: Ms) -> &'static str {
        let mut all = self.injections.iter();
        let found = all.find(|one| (one.start..=one.end).contains(&at));
        found.map_or("no fault", |one| one.name)
    }
}

/// The result of reading damaged large fields from one member.
pub(super) struct ValueCheck {
    pub(super) start: Ms,
    pub(super) member: usize,
    /// The nodes whose fields the member has not repaired in time.
    pub(super) missing: Vec<String>,
}

/// A power request during a fault, repeated until it was accepted.
#[derive(Clone, Debug)]
pub(super) struct Probe {
    pub(super) machine: usize,
    /// The member that received the requests.
    pub(super) member: usize,
    pub(super) start: Ms,
    /// Whether the fault left a majority of the members healthy.
    pub(super) has_majority: bool,
    /// The response to the last attempt.
    pub(super) response: ClientResult,
    pub(super) result: ProbeResult,
}

/// What the machine did after a probe.
#[derive(Clone, Debug)]
pub(super) enum ProbeResult {
    ObeyedAfter(Ms),
    /// It did not obey in time. Holds the problems that `baton status` then listed on the same
    /// member, or the error of that command.
    Failed(Result<Vec<String>, String>),
}

/// An event for the timeline of the report.
#[derive(Clone, Debug)]
pub(super) struct Event {
    pub(super) at: Ms,
    pub(super) member: usize,
    pub(super) text: String,
}

/// The outcome of an injection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    /// The fault was injected and has been undone.
    Installed,
    /// The fault could not be injected, for this reason.
    Skipped(String),
    /// The injection failed with an error, so the fault may have been partly applied.
    Indeterminate(String),
}

/// The record of one injected fault.
#[derive(Clone, Debug)]
pub(super) struct Injection {
    pub(super) start: Ms,
    pub(super) end: Ms,
    pub(super) name: &'static str,
    /// The affected members.
    pub(super) members: Vec<usize>,
    pub(super) detail: String,
    pub(super) outcome: Outcome,
}

/// The cluster status that one member reported at one time.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    pub(super) at: Ms,
    /// The member that reported the status.
    pub(super) by: usize,
    pub(super) leader: Option<usize>,
    /// The number of nodes that each member manages.
    pub(super) owned: BTreeMap<usize, u64>,
    pub(super) unowned: u64,
    /// The age of the oldest power reading among all nodes.
    pub(super) stale_ms: Option<u64>,
}

/// A power event (`power-update`) that the simulated Nova accepted.
#[derive(Clone, Debug)]
pub(super) struct PowerEvent {
    pub(super) number: u64,
    pub(super) at: Ms,
    pub(super) instance: String,
    pub(super) on: bool,
}

impl World {
    /// Whether every member reports all members as alive.
    pub(super) async fn all_up(&self) -> bool {
        for member in &self.members {
            let Some(list) = member.get_json("/v1/conductors").await else {
                return false;
            };
            let alive = list["conductors"].as_array().map_or(0, |all| {
                all.iter().filter(|one| one["alive"] == true).count()
            });
            if alive != self.members.len() {
                return false;
            }
        }
        true
    }

    /// Waits until every member is up again; returns false after `limit`. Call this before
    /// injecting a fault that destroys a member's data. If two members lost their data at the same
    /// time, committed data could be lost without any bug in baton.
    pub(super) async fn settled(&self, limit: Ms) -> bool {
        let end = self.now() + limit;
        while self.now() < end {
            if self.all_up().await {
                return true;
            }
            pause(300).await;
        }
        false
    }

    pub(super) fn new(
        members: Vec<Member>,
        services: Services,
        fleet: Fleet,
        delay: Delay,
    ) -> Self {
        Self {
            began: Instant::now(),
            members,
            services,
            fleet,
            delay,
            records: Mutex::default(),
        }
    }

    /// Milliseconds since the round began.
    pub(super) fn now(&self) -> Ms {
        // A round takes only minutes, so the value fits into a `u64`.
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(Ms::MAX)
    }

    pub(super) fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the member with this number. Members are numbered from 1.
    pub(super) fn member(&self, number: usize) -> &Member {
        &self.members[number - 1]
    }

    /// Records an event of a member. The member number 0 stands for the test harness.
    pub(super) fn record_event(&self, member: usize, text: String) {
        let at = self.now();
        self.records().events.push(Event { at, member, text });
    }
}

pub(super) async fn pause(ms: Ms) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}
