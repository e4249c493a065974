//! The problems of the cluster and its conductors.

use super::storage::{self, Finding};
use super::{Cause, Problem};
use crate::http::out::time;
use baton_model::port::cluster::{
    CLOCK_TOLERANCE_MS, ClusterReport, HostFacts, Impairment, MemberReport, SLOW_SYNC_MS,
    UnappliedFile,
};
use baton_model::state::{ClusterState, ConductorStatus};
use std::collections::BTreeSet;

/// As in the alert `BatonCertificateExpires`.
const CERTIFICATE_DAYS_MIN: i64 = 30;

/// At this age, a daily backup has failed at least once.
const OLD_BACKUP_DAYS: u64 = 2;

/// One crash can be a power cut, and a second one its aftermath.
const CRASHES_MIN: u8 = 3;

/// Returns one problem for each cause, with the hosts that it affects.
pub(super) fn problems(report: &ClusterReport, state: &ClusterState) -> Vec<Problem> {
    let mut problems: Vec<(Cause, Problem)> = Vec::new();
    find(report, state, |(cause, what, help), host| {
        let known = problems.iter().position(|(_, known)| known.what == what);
        let at = known.unwrap_or_else(|| {
            problems.push((
                cause,
                Problem {
                    what,
                    help: help.into(),
                    ..Problem::default()
                },
            ));
            problems.len() - 1
        });
        let problem = &mut problems[at].1;
        problem.count += 1;
        problem.names.extend(host.map(Box::from));
        if matches!(cause, Cause::ConductorDown | Cause::Drained) {
            let mut records = state.conductors().values();
            let record =
                records.find(|one| Some(&*one.host) == host && one.status != ConductorStatus::Up);
            let since = record.and_then(|one| time(one.updated_at));
            problem.since = problem.since.take().into_iter().chain(since).min();
        }
    });
    let all = problems.into_iter();
    all.map(|(cause, problem)| cause.label(problem)).collect()
}

fn find(report: &ClusterReport, state: &ClusterState, mut add: impl FnMut(Finding, Option<&str>)) {
    if let Some(error) = &report.write_error {
        let own = report.members.iter().find(|member| member.id == report.me);
        let help = "Make room on that disk, or repair it; the conductor then restarts by itself. Until then, use another conductor. If none works, this one can still run `baton power off --emergency --without-majority`.";
        add(
            (
                Cause::ReadOnly,
                format!("conductor is read-only: {error}"),
                help,
            ),
            own.map(|own| &*own.host),
        );
        // It knows nothing about the other conductors.
        return;
    }
    if let Some(intruder) = &report.intruder {
        let what = format!(
            "conductor of another cluster, {}, which treats this conductor as a member: both clusters may control the same machines",
            intruder.cluster
        );
        let help = "Stop baton there, or here if this cluster is the wrong one, and move its data directory away.";
        add((Cause::OtherCluster, what, help), Some(&intruder.host));
    }
    if report.leader.is_none() {
        let help = "A majority of the voting conductors must run and reach each other.";
        add(
            (
                Cause::NoLeader,
                "no leader: nothing can be changed".into(),
                help,
            ),
            None,
        );
    }
    for (id, conductor) in state.conductors() {
        let runs = |member: &MemberReport| member.id == *id && is_running(member);
        let (cause, what, help) = match conductor.status {
            ConductorStatus::Up => continue,
            ConductorStatus::Down if report.members.iter().any(runs) => (
                Cause::ConductorDown,
                "conductor running, but without a session",
                "It returns by itself when it is healthy: within 30 s, if it has lost its session repeatedly.",
            ),
            ConductorStatus::Down => (
                Cause::ConductorDown,
                "conductor not up",
                "Start it, or remove it permanently with `baton cluster remove`.",
            ),
            ConductorStatus::Draining => (
                Cause::Drained,
                "conductor drained",
                "It manages no nodes, also after a restart, until `baton cluster undrain`.",
            ),
        };
        add((cause, what.into(), help), Some(&conductor.host));
    }
    for member in &report.members {
        let connection = connection(member, state);
        let found = connection.into_iter().chain(health(member, report));
        for finding in found.chain(host(member, report)) {
            add(finding, Some(&member.host));
        }
        for finding in storage::findings(member, state) {
            add(finding, Some(&member.host));
        }
    }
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
    (is_running(member) || !is_down).then(|| {
        (
            Cause::Connection,
            format!("connection fails: {error}"),
            help,
        )
    })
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
            Impairment::Slow => "Check the load of its host and of its network link.",
            Impairment::LosesLargePackets => "Check the MTU of its interface and of the network.",
        };
        found.push((
            Cause::Impaired,
            format!("conductor cannot serve nodes: {cause}"),
            help,
        ));
    }
    if health.sync_ms >= SLOW_SYNC_MS && health.impairment != Some(Impairment::DiskHangs) {
        let what = format!("slow disk: a write takes {} ms", health.sync_ms);
        let help = "Changes and elections are slow. Give the data directory a faster disk, or one of its own.";
        found.push((Cause::SlowDisk, what, help));
    }
    // Without a leader, that is the cause everywhere.
    if let (Some(error), Some(_)) = (&health.request_error, report.leader) {
        let help = "Its requests to the leader fail. `baton cluster status` shows the leader.";
        found.push((
            Cause::FailedRequests,
            format!("requests of conductor fail: {error}"),
            help,
        ));
    }
    if let Some(ms) = health.round_trip_ms.filter(|ms| *ms >= report.heartbeat_ms) {
        let what = format!("round trip of {ms} ms, which exceeds the heartbeat interval");
        let help = "Check the network, or raise the timers in `[cluster]` on all conductors.";
        found.push((Cause::RoundTrip, what, help));
    }
    let offset_ms = health.clock_offset_ms;
    if offset_ms.unsigned_abs() > CLOCK_TOLERANCE_MS {
        let direction = if offset_ms > 0 { "ahead" } else { "behind" };
        let seconds = (offset_ms.unsigned_abs() + 500) / 1000;
        let help =
            "Synchronize the clocks with NTP. Until then, baton uses the time of the majority.";
        found.push((Cause::Clock, format!("clock {seconds} s {direction}"), help));
    }
    found
}

fn facts(member: &MemberReport) -> Option<&HostFacts> {
    member.health.as_ref()?.host.as_ref()
}

/// Reports a member's certificates and backups, and where it differs from the majority of its
/// conductor group. Without a majority, all of them differ.
fn host(member: &MemberReport, report: &ClusterReport) -> Vec<Finding> {
    let Some(own) = facts(member) else {
        return Vec::new();
    };
    let mut found = Vec::new();
    if let Some(days @ ..CERTIFICATE_DAYS_MIN) = own.certificate_days {
        let what = match days {
            ..0 => "certificate has expired".to_owned(),
            0 => "certificate expires within a day".to_owned(),
            _ => format!("certificate expires within {} days", days + 1),
        };
        let help = "Run `baton setup --renew` there, or replace your own certificate files; `baton doctor` names the file. No restart is needed.";
        found.push((Cause::Certificate, what, help));
    }
    if let Some(days @ OLD_BACKUP_DAYS..) = own.backup_days {
        let what = match days {
            u64::MAX => "`backup_directory` cannot be read".to_owned(),
            _ => format!("no backup for {days} days"),
        };
        let help =
            "`journalctl -u baton-backup` there shows why. `baton setup --backup` makes one now.";
        found.push((Cause::Backup, what, help));
    }
    if own.crashes >= CRASHES_MIN {
        let what = format!("conductor crashed {} times within an hour", own.crashes);
        let help = "`journalctl -u baton` there shows why, and `journalctl -k` a lack of memory. After the repair, `systemctl restart baton` ends this.";
        found.push((Cause::Crashes, what, help));
    }
    if own.is_dnsmasq_stopped {
        let help = "Machines cannot boot from the network through this conductor. Run `systemctl start baton-dnsmasq` there.";
        found.push((Cause::Dnsmasq, "dnsmasq is stopped".to_owned(), help));
    }
    found.extend(own.unapplied.as_ref().map(unapplied));
    let group = report.members.iter().filter_map(facts);
    let group: Vec<_> = group.filter(|other| other.group == own.group).collect();
    let differs = |value: &dyn Fn(&HostFacts) -> Option<u32>| {
        let same = group.iter().filter(|other| value(other) == value(own));
        same.count() * 2 <= group.len()
    };
    if own.agent.is_none() {
        let help =
            "`baton doctor` there names the file. `baton setup --update-agent` gets it again.";
        found.push((
            Cause::DeployAgent,
            "deploy agent cannot be read".to_owned(),
            help,
        ));
    } else if differs(&|facts| facts.agent.or(own.agent)) {
        let help = "Give all conductors the same kernel and ramdisk, for example with `baton setup --update-agent` on each.";
        found.push((
            Cause::DeployAgent,
            "deploy agent differs between conductors".to_owned(),
            help,
        ));
    }
    let sections = group.iter().flat_map(|facts| facts.options.keys());
    for section in sections.collect::<BTreeSet<_>>() {
        if differs(&|facts| facts.options.get(section).copied()) {
            let help = "Compare `baton config show` on the conductors, and restart those whose file has changed. List intended differences in `[cluster] local_options`.";
            found.push((
                Cause::OptionsDiffer,
                format!("options in [{section}] differ between conductors"),
                help,
            ));
        }
    }
    found
}

fn unapplied(file: &UnappliedFile) -> Finding {
    let (what, help) = match file {
        UnappliedFile::Invalid => (
            "configuration file cannot be loaded".to_owned(),
            "A restart would fail. `baton config check FILE` there names the error; baton's user must be able to read the file.",
        ),
        UnappliedFile::Differs {
            first,
            more,
            needs_restart,
        } => {
            let more = (*more > 0).then(|| format!(" and {more} more"));
            let what = format!(
                "changed options not in effect: {}{}",
                first.join(", "),
                more.unwrap_or_default()
            );
            match needs_restart {
                true => (
                    what,
                    "A reload is refused. Run `systemctl restart baton` there, while the other conductors are up.",
                ),
                false => (what, "Run `systemctl reload baton` there."),
            }
        }
    };
    (Cause::OptionsNotInEffect, what, help)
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
            unreserved_bytes: 0,
            write_error: None,
            intruder: None,
            sessions_lost: 0,
            heartbeat_ms: 80,
        };
        let all = problems(&report, &crate::empty_state()).into_iter();
        all.map(|one| format!("{}: {}", one.names.join(" "), one.what))
            .collect()
    }

    #[test]
    fn certificates_and_backups_are_reported_from_their_limits() {
        let of = |certificate, backup| {
            let facts = HostFacts {
                agent: Some(1),
                certificate_days: Some(certificate),
                backup_days: Some(backup),
                ..HostFacts::default()
            };
            found(|health, _| health.host = Some(facts)).join(", ")
        };
        assert_eq!(of(30, 1), "");
        assert_eq!(
            of(29, 2),
            "c2: certificate expires within 30 days, c2: no backup for 2 days"
        );
        assert_eq!(
            of(-1, u64::MAX),
            "c2: certificate has expired, c2: `backup_directory` cannot be read"
        );
    }

    #[test]
    fn disk_and_quota_are_reported_before_their_limits() {
        let of = |free_mib: u64, record_mib: u64| {
            let storage = baton_model::port::cluster::StorageHealth {
                free_bytes: free_mib << 20,
                floor_bytes: 64 << 20,
                record_bytes: record_mib << 20,
                quota_bytes: 100 << 20,
                ..Default::default()
            };
            found(|health, _| health.storage = Some(storage)).join(", ")
        };
        assert_eq!(of(1088, 69), "");
        assert_eq!(
            of(1087, 70),
            "c2: disk nearly full: less than 1 GiB left for records, c2: over 70 % of the quota of 100 MiB is used"
        );
        assert_eq!(
            of(63, 100),
            "c2: disk full: less than 64 MiB free, c2: quota of 100 MiB reached: requests that add data are refused"
        );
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
