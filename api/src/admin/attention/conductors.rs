//! The problems of the cluster and its conductors.

use super::Problem;
use baton_model::port::cluster::{CLOCK_TOLERANCE_MS, ClusterReport, Impairment, MemberReport};
use baton_model::state::{ClusterState, ConductorStatus};

/// A disk is reported from this sync time. A change needs several syncs in a row, and an election
/// with the default timers fails if a sync takes this long.
const SLOW_SYNC_MS: u64 = 250;

/// A description and the advice for it.
type Finding = (String, &'static str);

/// Returns one problem for each cause, with the hosts that it affects.
pub(super) fn problems(report: &ClusterReport, state: &ClusterState) -> Vec<Problem> {
    let mut problems: Vec<Problem> = Vec::new();
    let mut add = |(what, help): Finding, host: Option<&str>| {
        let names = Vec::from_iter(host.map(Box::from));
        match problems.iter_mut().find(|known| known.what == what) {
            Some(known) => {
                known.count += 1;
                known.names.extend(names);
            }
            None => problems.push(Problem {
                what,
                count: 1,
                names,
                help: help.into(),
                ..Problem::default()
            }),
        }
    };
    if let Some(intruder) = &report.intruder {
        let what = format!(
            "conductor of another cluster, {}, which treats this conductor as a member: both clusters may control the same machines",
            intruder.cluster
        );
        let help = "Stop baton there, or here if this cluster is the wrong one, and move its data directory away.";
        add((what, help), Some(&intruder.host));
    }
    if report.leader.is_none() {
        let help = "A majority of the voting conductors must run and reach each other.";
        add(("no leader: nothing can be changed".into(), help), None);
    }
    for (id, conductor) in state.conductors() {
        let runs = |member: &MemberReport| member.id == *id && is_running(member);
        let (what, help) = match conductor.status {
            ConductorStatus::Up => continue,
            ConductorStatus::Down if report.members.iter().any(runs) => (
                "conductor running, but without a session",
                "It returns by itself when it is healthy: within 30 s, if it has lost its session repeatedly.",
            ),
            ConductorStatus::Down => (
                "conductor not up",
                "Start it, or remove it permanently with `baton cluster remove`.",
            ),
            ConductorStatus::Draining => (
                "conductor drained",
                "It manages no nodes, also after a restart, until `baton cluster undrain`.",
            ),
        };
        add((what.into(), help), Some(&conductor.host));
    }
    for member in &report.members {
        let connection = connection(member, state);
        for finding in connection.into_iter().chain(health(member, report)) {
            add(finding, Some(&member.host));
        }
    }
    problems
}

/// Whether a member responds, or sends requests although it has long been unreachable.
const fn is_running(member: &MemberReport) -> bool {
    member.health.is_some() || (member.is_calling && member.connection_error.is_some())
}

/// Reports a member that does not respond, unless it is known to have stopped.
fn connection(member: &MemberReport, state: &ClusterState) -> Option<Finding> {
    let error = member.connection_error.as_ref()?;
    let record = state.conductor(member.id);
    let is_down = record.is_some_and(|record| record.status == ConductorStatus::Down);
    let help = "Check its host, and the firewalls, routes and MTU for its cluster port.";
    (is_running(member) || !is_down).then(|| (format!("connection fails: {error}"), help))
}

/// Reports what a member says about itself, and its distance.
fn health(member: &MemberReport, report: &ClusterReport) -> Vec<Finding> {
    let Some(health) = &member.health else {
        return Vec::new();
    };
    let mut found = Vec::new();
    if let Some(cause) = health.impairment {
        let help = match cause {
            Impairment::DiskHangs => "Check the disk of its data directory.",
            Impairment::Unreachable => "Check the firewalls and routes to its cluster port.",
            Impairment::Lagging | Impairment::CannotCommit => {
                "Check its disk and CPU, and that large packets pass between the conductors (MTU)."
            }
            Impairment::LosesLargePackets => "Check the MTU of its interface and of the network.",
        };
        found.push((format!("conductor cannot serve nodes: {cause}"), help));
    }
    if health.sync_ms >= SLOW_SYNC_MS && health.impairment != Some(Impairment::DiskHangs) {
        let what = format!("slow disk: a write takes {} ms", health.sync_ms);
        let help = "Changes are slow, and an election can fail. Give the data directory a faster disk, or one of its own.";
        found.push((what, help));
    }
    // Without a leader, that is the cause everywhere.
    if let (Some(error), Some(_)) = (&health.request_error, report.leader) {
        let help = "Its requests to the leader fail. `baton cluster status` shows the leader.";
        found.push((format!("requests of conductor fail: {error}"), help));
    }
    if let Some(ms) = health.round_trip_ms.filter(|ms| *ms >= report.heartbeat_ms) {
        let what = format!("round trip of {ms} ms, which exceeds the heartbeat interval");
        let help = "Check the network, or raise the timers in `[cluster]` on all conductors.";
        found.push((what, help));
    }
    let offset_ms = health.clock_offset_ms;
    if offset_ms.unsigned_abs() > CLOCK_TOLERANCE_MS {
        let direction = if offset_ms > 0 { "ahead" } else { "behind" };
        let seconds = (offset_ms.unsigned_abs() + 500) / 1000;
        let help =
            "Synchronize the clocks with NTP. Until then, baton uses the time of the majority.";
        found.push((format!("clock {seconds} s {direction}"), help));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::cluster::tests::member;
    use baton_model::ids::{ConductorId, LogIndex};
    use baton_model::port::cluster::MemberHealth;

    /// Returns the problems of a cluster of two members, after `change` was made to the second.
    fn found(change: impl FnOnce(&mut MemberHealth, &mut MemberReport)) -> Vec<String> {
        let (mut health, mut second) = (MemberHealth::default(), member(2));
        change(&mut health, &mut second);
        second.health = Some(health);
        let report = ClusterReport {
            cluster: uuid::Uuid::nil(),
            me: ConductorId(1),
            leader: Some(ConductorId(1)),
            term: 1,
            last_log: LogIndex(0),
            applied: LogIndex(0),
            snapshot: None,
            members: vec![member(1), second],
            disk_bytes: None,
            intruder: None,
            sessions_lost: 0,
            heartbeat_ms: 80,
        };
        let all = problems(&report, &ClusterState::default()).into_iter();
        all.map(|one| format!("{}: {}", one.names.join(" "), one.what))
            .collect()
    }

    #[test]
    fn each_problem_names_the_conductor_and_the_cause() {
        assert_eq!(found(|health, _| health.round_trip_ms = Some(50)), [""; 0]);
        assert_eq!(
            found(|health, _| health.round_trip_ms = Some(90)),
            ["c2: round trip of 90 ms, which exceeds the heartbeat interval"]
        );
        assert_eq!(
            found(|health, _| health.sync_ms = 1200),
            ["c2: slow disk: a write takes 1200 ms"]
        );
        let hangs = Some(Impairment::DiskHangs);
        assert_eq!(
            found(|health, _| (health.sync_ms, health.impairment) = (9000, hangs)),
            ["c2: conductor cannot serve nodes: its disk hangs"]
        );
        assert_eq!(
            found(|health, _| health.clock_offset_ms = -7_199_990),
            ["c2: clock 7200 s behind"]
        );
        assert_eq!(
            found(|health, _| health.request_error = Some("the log is full".into())),
            ["c2: requests of conductor fail: the log is full"]
        );
        assert_eq!(
            found(|_, member| member.connection_error = Some("refused".into())),
            ["c2: connection fails: refused"]
        );
    }
}
