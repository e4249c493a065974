//! What a round's parts have in common: members, clock, and the records of what happened.

use super::flows::{Fleet, Flow, NetworkChange};
use super::history::{Call, Ms};
use super::member::Member;
use super::services::{Entry, Services};
use super::views::View;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// One round's world.
pub(super) struct World {
    began: Instant,
    pub(super) members: Vec<Member>,
    pub(super) services: Services,
    pub(super) fleet: Fleet,
    records: Mutex<Records>,
}

/// How everything was at the end.
#[derive(Debug, Default)]
pub(super) struct Final {
    /// All nodes as each member shows them, by name.
    pub(super) nodes: BTreeMap<usize, BTreeMap<String, Value>>,
    /// What the compute service knows: its counts, and its servers by instance.
    pub(super) compute: Value,
    /// Each change of the networks of a machine.
    pub(super) networks: Vec<NetworkChange>,
    /// What was not well within the limit.
    pub(super) unhealed: Vec<String>,
    /// How long it took.
    pub(super) healed_after_ms: Ms,
}

/// What happened so far.
#[derive(Default)]
pub(super) struct Records {
    pub(super) calls: Vec<Call>,
    pub(super) injections: Vec<Injection>,
    pub(super) events: Vec<Event>,
    pub(super) samples: Vec<Sample>,
    pub(super) views: Vec<View>,
    pub(super) journal: Vec<Entry>,
    pub(super) told: Vec<PowerEvent>,
    pub(super) flows: Vec<Flow>,
    /// Flows that were refused as bad requests.
    pub(super) refusals: Vec<(Ms, String)>,
}

/// Something to show in the timeline.
#[derive(Clone, Debug)]
pub(super) struct Event {
    pub(super) at: Ms,
    pub(super) member: usize,
    pub(super) text: String,
}

/// What came of an injection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    /// It was there and is undone.
    Installed,
    /// It could not be made, with the reason.
    Skipped(String),
    /// Something went wrong on the way: nobody knows how much of it was there.
    Indeterminate(String),
}

/// A fault that was made.
#[derive(Clone, Debug)]
pub(super) struct Injection {
    pub(super) start: Ms,
    pub(super) end: Ms,
    pub(super) name: &'static str,
    /// Members that it concerned.
    pub(super) members: Vec<usize>,
    pub(super) detail: String,
    pub(super) outcome: Outcome,
}

/// How the cluster looked at a moment, as one of its members showed it.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    pub(super) at: Ms,
    /// The member that showed it.
    pub(super) by: usize,
    pub(super) leader: Option<usize>,
    /// Nodes of each member.
    pub(super) owned: BTreeMap<usize, u64>,
    pub(super) unowned: u64,
    /// The oldest power state in the fleet.
    pub(super) stale_ms: Option<u64>,
}

/// A power event that the compute service took.
#[derive(Clone, Debug)]
pub(super) struct PowerEvent {
    pub(super) number: u64,
    pub(super) at: Ms,
    pub(super) instance: String,
    pub(super) on: bool,
}

impl World {
    /// Whether every member says that all are alive.
    pub(super) async fn all_up(&self) -> bool {
        for member in &self.members {
            let Some(list) = member.look("/v1/conductors").await else {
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

    pub(super) fn new(members: Vec<Member>, services: Services, fleet: Fleet) -> Self {
        Self {
            began: Instant::now(),
            members,
            services,
            fleet,
            records: Mutex::default(),
        }
    }

    /// Milliseconds since the round began.
    pub(super) fn now(&self) -> Ms {
        // A round takes minutes.
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(Ms::MAX)
    }

    pub(super) fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The member with this number, from 1 on.
    pub(super) fn member(&self, number: usize) -> &Member {
        &self.members[number - 1]
    }

    /// Notes an event of a member; 0 is the harness.
    pub(super) fn note(&self, member: usize, text: String) {
        let at = self.now();
        self.records().events.push(Event { at, member, text });
    }
}

/// Waits.
pub(super) async fn pause(ms: Ms) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}
