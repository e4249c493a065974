//! The task that sends the health requests, and acts on the diagnosis.

use super::diagnosis::{Diagnosis, MemberState, Observation};
use super::{Failures, INTERVAL, ROUND_TRIPS_KEPT};
use crate::codec::blob::Blob;
use crate::codec::peer::{HealthReport, Purpose, Request, Response};
use crate::handle::{Cluster, Inner};
use crate::raft::types::RaftId;
use baton_model::deadlines;
use baton_model::env::Clock as _;
use baton_model::ids::ConductorId;
use baton_model::port::cluster::{CLOCK_TOLERANCE_MS, HostFacts, Impairment};
use openraft::ServerState;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// The payload of an echo request. It is larger than a jumbo frame of 9,000 bytes, so that a packet
/// of the full size crosses the network in each direction.
const ECHO_BYTES: usize = 9 << 10;

/// If the others have elected nobody after a leader stepped down, it leads for this long before it
/// tries again. Each attempt is an outage of some seconds.
const STEP_DOWN_INTERVAL: Duration = Duration::from_secs(30);

/// How often a conductor that waits to start a session looks whether it may.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs until the member stops.
async fn run(inner: Weak<Inner>) {
    let mut checker = Checker::default();
    while let Some(inner) = inner.upgrade() {
        checker.check(&inner);
        request_reports(&inner);
        let stop = inner.stop.clone();
        drop(inner);
        let slept = stop.run_until_cancelled(tokio::time::sleep(INTERVAL));
        if slept.await.is_none() {
            return;
        }
    }
}

/// Sends a health request to each other member and an echo request to each other voter, without
/// waiting for the responses.
fn request_reports(inner: &Inner) {
    let membership = inner.raft.metrics().borrow().membership_config.clone();
    let others = membership.nodes().filter(|(id, _)| **id != inner.local.id);
    let others: BTreeMap<_, _> = others.collect();
    let health = &inner.service.health;
    health.state().peers.retain(|id, _| others.contains_key(id));
    health.clock.retain(|id| others.contains_key(id));
    for (&id, member) in others {
        let link = inner.peers.link(id, &member.address, Purpose::Call);
        let health = Arc::clone(health);
        let request = async move {
            let sent = Instant::now();
            let report = match link.request(&Request::Health, deadlines::HEALTH).await {
                Ok(Response::Health(report)) => Ok(report),
                Ok(Response::Failed(reason)) => Err(reason),
                Ok(other) => Err(format!("unexpected response: {other:?}")),
                Err(error) => Err(error.to_string()),
            };
            let round_trip = sent.elapsed();
            let mut state = health.state();
            let peer = state.peers.entry(id).or_default();
            let error = report.as_ref().err().map(String::as_str);
            Failures::record(&mut peer.failures, sent, error);
            peer.report = report.ok();
            // A response can also be late because this process was paused.
            if let Some(report) = peer
                .report
                .as_ref()
                .filter(|_| round_trip < deadlines::HEALTH)
            {
                let at = health.clock.now() - round_trip / 2;
                health.clock.record(id, report.clock, at);
                peer.round_trips.push_front(round_trip);
                peer.round_trips.truncate(ROUND_TRIPS_KEPT);
            }
        };
        let request = inner.stop.clone().run_until_cancelled_owned(request);
        inner.tasks.spawn(request);
        if membership.voter_ids().any(|voter| voter == id) {
            request_echo(inner, id, &member.address);
        }
    }
}

fn request_echo(inner: &Inner, id: RaftId, address: &str) {
    let link = inner.peers.link(id, address, Purpose::Echo);
    let health = Arc::clone(&inner.service.health);
    let request = async move {
        let request = Request::Echo(Blob::from(vec![0; ECHO_BYTES]));
        if let Ok(Response::Echo(_)) = link.request(&request, deadlines::HEALTH).await {
            health.state().echoes.insert(id);
        }
    };
    let request = inner.stop.clone().run_until_cancelled_owned(request);
    inner.tasks.spawn(request);
}

#[derive(Default)]
struct Checker {
    diagnosis: Diagnosis,
    stepped_down: Option<Instant>,
    is_clock_wrong: bool,
}

impl Checker {
    fn check(&mut self, inner: &Inner) {
        let health = &inner.service.health;
        let seen = observe(inner);
        let impairment = self.diagnosis.update(&seen, INTERVAL, health.timeout);
        health.state().is_leader = seen.own.is_leader;
        health.state().quorum_round_trip = seen.quorum_round_trip();
        let before = std::mem::replace(&mut health.state().impairment, impairment);
        match impairment {
            _ if impairment == before => {}
            // A short stall needs no operator. `BatonConductorImpaired` reports one that lasts.
            Some(cause) => tracing::warn!(
                event = "conductor_impaired",
                %cause,
                "this conductor cannot serve nodes, and gives them up"
            ),
            None => tracing::info!(
                event = "conductor_recovered",
                "this conductor is no longer impaired"
            ),
        }
        self.step_down(inner, &seen, impairment);
        self.log_clock(health.clock.read().offset_ms());
    }

    /// Makes an impaired leader stop sending, so that the others elect a new one. A leadership
    /// transfer would need a successor that has all entries, which this leader may be unable to
    /// send.
    fn step_down(&mut self, inner: &Inner, seen: &Observation, impairment: Option<Impairment>) {
        let last = self.stepped_down;
        if let Some(cause) = impairment
            && seen.own.is_leader
            && seen.others_can_elect(inner.service.health.timeout)
            && last.is_none_or(|last| last.elapsed() >= STEP_DOWN_INTERVAL)
        {
            tracing::warn!(%cause, "stepping down as the leader");
            self.stepped_down = Some(Instant::now());
            let term = inner.raft.metrics().borrow().current_term;
            inner
                .peers
                .pause_term(term, inner.service.health.timeout * 2);
        }
    }

    fn log_clock(&mut self, offset_ms: i64) {
        let is_wrong = offset_ms.unsigned_abs() > CLOCK_TOLERANCE_MS;
        if is_wrong && !self.is_clock_wrong {
            tracing::warn!(
                event = "clock_wrong",
                offset_ms,
                "the clock of this host differs from the other conductors' clocks; using theirs"
            );
        }
        self.is_clock_wrong = is_wrong;
    }
}

fn observe(inner: &Inner) -> Observation {
    let metrics = inner.raft.metrics().borrow().clone();
    let health = &inner.service.health;
    let echoes = std::mem::take(&mut health.state().echoes);
    health.state().gets_echoes = !echoes.is_empty();
    let member = |id: RaftId, report: &HealthReport, round_trip| {
        let silence = inner.service.processes.silence(id);
        MemberState {
            is_leader: report.is_leader,
            applied: report.applied,
            sync_time: Duration::from_millis(report.sync_ms),
            has_called: silence.is_some_and(|silence| silence < INTERVAL * 3 / 2),
            has_echoed: echoes.contains(&id),
            gets_echoes: report.gets_echoes,
            round_trip,
            quorum_round_trip: report.quorum_round_trip,
        }
    };
    let own = MemberState {
        is_leader: metrics.state == ServerState::Leader
            && !inner.peers.is_paused(metrics.current_term),
        ..member(metrics.id, &health.report(), None)
    };
    // A slow conductor is better than none. A renewal takes a round trip, and the next must be
    // confirmed before the lease runs out.
    let round_trip_max = has_substitute(inner).then(|| inner.service.sessions.periods().ttl / 2);
    let state = health.state();
    let peer = |id| {
        let peer = state.peers.get(&id)?;
        Some(member(
            id,
            peer.report.as_ref()?,
            peer.round_trips.front().copied(),
        ))
    };
    let voters = || metrics.membership_config.voter_ids();
    Observation {
        own,
        round_trip_max,
        last_log: metrics.last_log_index.unwrap_or(0),
        voters: voters().count(),
        peers: voters().filter_map(peer).collect(),
    }
}

/// Whether another conductor can manage the nodes of this one.
fn has_substitute(inner: &Inner) -> bool {
    let (state, me) = (inner.view.read(), ConductorId(inner.local.id));
    state
        .conductor(me)
        .is_some_and(|own| state.has_substitute(me, &own.group, &own.drivers))
}

impl Cluster {
    /// Sets what this member reports about its host.
    pub fn set_host_facts(&self, facts: HostFacts) {
        self.inner().service.health.state().host = Some(Box::new(facts));
    }

    /// Sets the directory that this member reports as hung.
    pub fn set_hung_directory(&self, path: Option<Box<str>>) {
        let health = &self.inner().service.health;
        health.update_storage(|storage| storage.hung_directory = path);
    }

    /// Starts the task that checks the health of the members until this member stops.
    pub(crate) fn start_health_checks(&self) {
        let inner = self.inner();
        inner.start("the health checks", run(Arc::downgrade(inner)));
    }

    /// Waits until this member is not impaired, gets the leader's responses in time, and has
    /// compared its clock with those of a majority of the voters.
    pub(crate) async fn healthy(&self) {
        let (inner, health) = (self.inner(), &self.inner().service.health);
        let knows_time = || {
            let metrics = inner.raft.metrics();
            let voters = metrics.borrow().membership_config.voter_ids().count() as u64;
            health.clock.read().clocks * 2 > voters
        };
        let is_leader_slow = || {
            self.leader()
                .is_some_and(|id| health.connection_error(id.0).is_some())
        };
        while health.impairment().is_some() || is_leader_slow() || !knows_time() {
            tokio::time::sleep(READY_POLL_INTERVAL).await;
        }
    }
}
