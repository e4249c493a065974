//! `GET /admin/v1/attention`: problems that need an operator, one entry per common cause, each with
//! advice.
//!
//! Forty machines behind a dead switch are one problem: nodes are reported together if their errors
//! differ only in names and numbers.

mod cause;
mod conductors;
mod racks;
mod storage;

use super::reported::Reported;
use super::scrape::on_scrape;
use super::select::Matcher;
use super::trouble::{Finding, NodeProblem, findings};
use super::typed::JsonReply;
use super::{Admin, AdminState};
use crate::http::out::time;
use axum::extract::State;
use baton_admin_types::Problem;
use baton_fleet::bulk;
use baton_model::ids::{NodeId, WallMs};
use baton_model::node::power::PowerCause;
use baton_model::node::rack;
use baton_model::node::record::NodeRecord;
use baton_model::outbox::{OutboxEvent, is_expected};
use baton_model::port::node::LAST_ACTIVITY;
use baton_model::port::power::LiveProblem;
use baton_model::state::ClusterState;
use baton_model::text::one_line;
use cause::Cause;
use prometheus_client::registry::Registry;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of names listed per problem.
const NAMES_MAX: usize = 100;
/// Maximum number of problems in a response.
const PROBLEMS_MAX: usize = 100;
/// A rack counts as the common cause if at least this many of its nodes are affected.
const RACK_MIN: u64 = 3;
/// A problem names this many racks, and its selector can have more: as many as are practical to
/// read, and to paste.
const RACKS_NAMED_MAX: usize = 5;
const RACKS_SELECTED_MAX: usize = 100;
/// The filters of this many problems are tried on the fleet, which takes a scan each. Further
/// problems get the names of their nodes as selector.
const TRIED_MAX: usize = 20;
/// Number of characters of a node's last error that are compared and shown.
const GIST_CHARS_MAX: usize = 500;
/// Nova corrects a server within two of its comparisons, and baton sees that a minute later.
const NOVA_DIFFERS_MS: u64 = 21 * 60_000;

/// Nodes with the same problem.
#[derive(Default)]
struct Group {
    since: Option<WallMs>,
    names: Vec<Box<str>>,
    count: u64,
    /// The number of nodes in each rack, if a rack can be the cause.
    racks: BTreeMap<String, u64>,
    /// The first node with an error, and that error.
    example: Option<(Box<str>, String)>,
    errors_differ: bool,
}

impl Group {
    /// Returns the words for where the nodes are, and a filter if the racks have all of them.
    fn location(&self) -> (String, String) {
        let mut racks = Vec::from_iter(self.racks.iter().filter(|(_, count)| **count >= RACK_MIN));
        if racks.is_empty() {
            return Default::default();
        }
        racks.sort_by_key(|(_, count)| Reverse(**count));
        let names = Vec::from_iter(racks.iter().map(|(name, _)| name.as_str()));
        let (named, others) = names.split_at(names.len().min(RACKS_NAMED_MAX));
        let is_all = racks.iter().map(|(_, count)| **count).sum::<u64>() == self.count;
        let rest = match others.len() {
            0 if is_all => String::new(),
            0 | 1 => " and elsewhere".to_owned(),
            more => format!(" and {more} more racks"),
        };
        let filter = (is_all && names.len() <= RACKS_SELECTED_MAX)
            .then(|| format!(" rack={}", names.join(",")));
        (
            format!(" in {}{rest}", named.join(", ")),
            filter.unwrap_or_default(),
        )
    }

    fn problem(mut self, kind: NodeProblem<'_>) -> Problem {
        let (location, filter) = self.location();
        let detail = self.example.map(|(node, error)| {
            let error = one_line(&error, GIST_CHARS_MAX);
            match self.errors_differ {
                true => format!("for example {node}: {error}"),
                false => error.to_string(),
            }
        });
        self.names.sort_unstable();
        Cause::of(kind).label(Problem {
            what: format!("{}{location}", kind.description()),
            detail,
            count: self.count,
            since: self.since.and_then(time),
            names: self.names,
            select: Some(kind.select() + &filter),
            actions: kind.actions().iter().map(|&one| one.into()).collect(),
            help: kind.help().into(),
            decisions: kind.decisions().iter().map(|&one| one.into()).collect(),
            ..Problem::default()
        })
    }
}

/// Nodes by their problem and the [`bulk::pattern`] of their error.
type Groups<'a> = BTreeMap<(NodeProblem<'a>, String), Group>;

fn add<'a>(groups: &mut Groups<'a>, node: &NodeRecord, finding: &Finding<'a>) {
    use NodeProblem::{Health, Log, Update};
    let (kind, cause) = (finding.kind, Cause::of(finding.kind));
    let error = finding.error.filter(|_| cause != Cause::PowerFailure);
    let error = error.and_then(|error| error.split(LAST_ACTIVITY).next());
    let error = error.filter(|error| !error.is_empty());
    // An outage or a changed password is one problem, whatever error it causes in each protocol.
    let distinct = error.filter(|_| !matches!(cause, Cause::SilentBmc | Cause::LoginRefused));
    let pattern = one_line(
        &bulk::pattern(distinct.unwrap_or_default(), None),
        GIST_CHARS_MAX,
    );
    let group = groups.entry((kind, pattern)).or_default();
    group.count += 1;
    group.since = group.since.into_iter().chain(finding.since).min();
    group
        .names
        .extend((group.names.len() < NAMES_MAX).then(|| node.label()));
    if let Some(error) = error {
        let (_, first) = group
            .example
            .get_or_insert_with(|| (node.label(), error.to_owned()));
        group.errors_differ |= first != error;
    }
    let can_be_rack = !is_general(kind) && !matches!(kind, Health(_) | Log | Update);
    let rack = can_be_rack.then(|| String::from(node.rack()));
    if let Some(rack) = rack.filter(|name| name != rack::UNKNOWN) {
        *group.racks.entry(rack).or_default() += 1;
    }
}

/// Problems of conductors, logins and locks, which are listed before the others.
const fn is_general(kind: NodeProblem<'_>) -> bool {
    use NodeProblem::{NoConductor, NoRoute, OverdueLock, PreviousPassword};
    matches!(
        kind,
        NoConductor | NoRoute(_) | PreviousPassword | OverdueLock
    )
}

fn by_cause(found: Groups<'_>) -> Vec<Problem> {
    let all = found.into_iter();
    all.map(|((kind, _), group)| group.problem(kind)).collect()
}

/// Reminds the operator of an active hold. A hold is an operator's order that stops power sync from
/// powering any machine on or off to restore its recorded power state.
fn hold(admin: &Admin, now: WallMs) -> Option<Problem> {
    let state = admin.ports.state.read();
    let hold = state.corrections().hold_at(now)?;
    let until = hold.until.and_then(time);
    let until = until.map_or_else(String::new, |until| format!(" until {until}"));
    Some(Cause::Hold.label(Problem {
        what: format!("hold on all power corrections{until}"),
        detail: Some(hold.reason.to_string()),
        count: 1,
        since: time(hold.since),
        help: "Power sync switches no machine. `baton corrections resume` ends the hold.".into(),
        ..Problem::default()
    }))
}

fn stopped_rollouts(state: &ClusterState) -> Option<Problem> {
    let stopped = || state.rollouts().stopped();
    let since = stopped().map(|one| one.updated_at).min()?;
    Some(Cause::RolloutStopped.label(Problem {
        what: "rollout stopped by failures".to_owned(),
        count: stopped().count() as u64,
        since: time(since),
        help: "`baton rollout` lists them. Correct the cause, then run `baton rollout resume` or `cancel`.".into(),
        ..Problem::default()
    }))
}

/// Reports nodes whose power state has not been read for too long, unless their BMCs are reported
/// as silent. The conductors count all of them, and name only some.
fn stale(state: &ClusterState, reported: &Reported) -> Option<Problem> {
    let is_silent =
        |node: &&NodeId| matches!(reported.problems.get(node), Some((_, LiveProblem::Bmc(_))));
    let (silent, others): (Vec<&NodeId>, Vec<_>) = reported.stale.iter().partition(is_silent);
    let count = reported.stale_count.saturating_sub(silent.len() as u64);
    let kind = NodeProblem::Stale(reported.stale_after.as_secs());
    let nodes = others.iter().filter_map(|node| state.node(**node));
    (count > 0 && (silent.is_empty() || !others.is_empty())).then(|| {
        Cause::StalePower.label(Problem {
            what: kind.description(),
            count,
            names: nodes.map(|node| node.label()).take(NAMES_MAX).collect(),
            help: kind.help().into(),
            ..Problem::default()
        })
    })
}

fn refused_events(state: &ClusterState) -> Option<Problem> {
    let count = state.dead_letters().count() as u64;
    (count > 0).then(|| {
        Cause::RefusedEvent.label(Problem {
            what: "power event refused by Nova".to_owned(),
            count,
            help: "`/admin/v1/compute/dead` shows the reasons.".into(),
            ..Problem::default()
        })
    })
}

/// Reports machines whose power state Nova has lacked for long, as far as baton knows.
fn unknown_to_nova(state: &ClusterState, now: WallMs) -> Option<Problem> {
    let differs = |event: &&OutboxEvent| {
        let is_open =
            event.is_unconfirmed() || event.is_waiting() && event.cause != PowerCause::Compute;
        is_open && now.0.saturating_sub(event.at.0) >= NOVA_DIFFERS_MS && !is_expected(state, event)
    };
    let found = Vec::from_iter(state.events().filter(differs).filter_map(|event| {
        let node = state.node(event.node)?;
        (node.instance_uuid == Some(event.instance)).then_some((event.at, node))
    }));
    let since = found.iter().map(|(at, _)| *at).min()?;
    Some(Cause::NovaDiffers.label(Problem {
        what: "power state differs in Nova".to_owned(),
        count: found.len() as u64,
        since: time(since),
        names: found.iter().map(|(_, node)| node.label()).take(NAMES_MAX).collect(),
        help: "`baton api /admin/v1/compute` shows whether Nova takes the events. If so, check nova-compute, or stop or start the server in Nova.".into(),
        ..Problem::default()
    }))
}

/// The problems that a scan of all nodes has found, the most important first.
#[derive(Default)]
pub(super) struct Scanned(Vec<Problem>);

/// Makes the selector of a problem take its nodes and no others. Its filter alone can take more,
/// such as all nodes of the same state. A problem with too many nodes to name then gets none.
fn make_exact(problem: &mut Problem, state: &ClusterState, now: WallMs, may_scan: bool) {
    let Some(filter) = problem.select.take() else {
        return;
    };
    let takes_no_others = |selector: Matcher| {
        let taken = state
            .nodes()
            .filter(|node| selector.matches(state, node, now));
        taken.zip(0..=problem.count).count() as u64 == problem.count
    };
    let can_filter = may_scan && !filter.is_empty();
    problem.select = if can_filter && Matcher::parse(&filter).is_ok_and(takes_no_others) {
        Some(filter.trim().to_owned())
    } else {
        // Without the last comma, a single name would count as consent despite a maintenance.
        let names = format!("{}, {}", problem.names.join(","), filter.trim());
        (problem.names.len() as u64 == problem.count).then(|| names.trim_end().to_owned())
    };
}

fn scan(state: &ClusterState, reported: &Reported, now: WallMs) -> Scanned {
    let mut failed_stops = Groups::new();
    let mut general = Groups::new();
    let mut others = Groups::new();
    let together = racks::failing_together(state);
    for node in state.nodes() {
        for mut finding in findings(state, node, reported, now) {
            if matches!(finding.kind, NodeProblem::Health(_)) && together.contains(&node.id) {
                finding.kind = NodeProblem::RackHealth;
            }
            match finding.kind {
                NodeProblem::Stale(_) => {}
                NodeProblem::FailedStop => add(&mut failed_stops, node, &finding),
                kind if is_general(kind) => add(&mut general, node, &finding),
                _ => add(&mut others, node, &finding),
            }
        }
    }
    let mut all = by_cause(failed_stops);
    all.extend(by_cause(general));
    let mut others = by_cause(others);
    // Those that need a decision come first.
    others.sort_by_key(|problem| (problem.decisions.is_empty(), Reverse(problem.count)));
    all.extend(
        stale(state, reported)
            .into_iter()
            .chain(refused_events(state))
            .chain(unknown_to_nova(state, now))
            .chain(others),
    );
    for (number, problem) in all.iter_mut().take(PROBLEMS_MAX).enumerate() {
        make_exact(problem, state, now, number < TRIED_MAX);
    }
    Scanned(all)
}

/// Returns the problems of the cluster, and those of its nodes.
async fn problems(admin: &Admin, reported: &Reported) -> (Vec<Problem>, Arc<Scanned>) {
    let (state, now) = (&admin.ports.state, admin.ports.env.clock.wall());
    let scanned = admin
        .problems
        .scan(state, |state| scan(state, reported, now))
        .await;
    let mut problems = conductors::problems(&admin.ports.cluster.report(), &state.read());
    problems.extend(hold(admin, now));
    problems.extend(stopped_rollouts(&state.read()));
    (problems, scanned)
}

/// Handles `GET /admin/v1/attention`.
pub(super) async fn list(State(admin): AdminState) -> JsonReply<Vec<Problem>> {
    let (first, scanned) = problems(&admin, &*Reported::fetch(&admin).await).await;
    // A machine that runs in an emergency comes even before the problems of the cluster.
    let is_failed_stop = |problem: &Problem| problem.cause == Cause::FailedStop.name();
    let (failed_stops, others) = scanned
        .0
        .split_at(scanned.0.partition_point(is_failed_stop));
    let all = failed_stops.iter().chain(&first).chain(others);
    JsonReply::of(&all.take(PROBLEMS_MAX).cloned().collect())
}

/// Registers `baton_attention` for one scrape.
pub(super) async fn register(registry: &mut Registry, admin: &Arc<Admin>) {
    let (first, scanned) = problems(admin, &*Reported::recent(admin).await).await;
    let mut counts = BTreeMap::from_iter(Cause::ALL.iter().map(|cause| (cause.name(), 0)));
    for problem in first.iter().chain(&scanned.0) {
        if let Some(count) = counts.get_mut(problem.cause.as_str()) {
            *count += problem.count;
        }
    }
    // Alert rules for `health` are older than `rack_health`, and still cover its machines.
    let of_racks = counts[Cause::RackHealth.name()];
    *counts.entry(Cause::Health.name()).or_default() += of_racks;
    let help = "What `baton status` lists, by cause: the number of machines, conductors, rollouts or events";
    on_scrape(registry, move |out| {
        out.gauges("baton_attention", help, "cause", counts.clone())
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::json::Json;
    use baton_model::node::provision::ProvisionState;
    use uuid::Uuid;

    #[test]
    fn a_state_that_nova_lacks_is_reported_after_two_comparisons() {
        use baton_model::outbox::{Delivery, EventStatus};
        use baton_model::state::Stored;
        let delivered = |how| EventStatus::Delivered { at: WallMs(0), how };
        for (status, minutes, is_reported) in [
            (EventStatus::Waiting, 21, true),
            (delivered(Delivery::Unconfirmed), 21, true),
            (delivered(Delivery::Unconfirmed), 20, false),
            (delivered(Delivery::Accepted), 21, false),
        ] {
            let instance = Uuid::from_u128(2);
            let mut node = NodeRecord::new(NodeId(Uuid::from_u128(1)), "ipmi".into(), WallMs(0));
            node.instance_uuid = Some(instance);
            let event = OutboxEvent {
                seq: 1,
                node: node.id,
                instance,
                state: baton_model::node::power::PowerState::On,
                cause: PowerCause::User,
                at: WallMs(0),
                sender: baton_model::command::Session {
                    conductor: baton_model::ids::ConductorId(1),
                    incarnation: baton_model::ids::Incarnation(1),
                },
                status,
                in_doubt: false,
                before: None,
            };
            let records = [
                Stored::Level(baton_model::level::LEVEL),
                Stored::Node(node.into()),
                Stored::Outbox(event),
            ];
            let found = scan(
                &ClusterState::restore(records),
                &Reported::default(),
                WallMs(minutes * 60_000),
            );
            let differs = |one: &Problem| one.cause == "nova_differs";
            assert_eq!(found.0.iter().any(differs), is_reported, "{status:?}");
        }
    }

    #[test]
    fn a_larger_outage_keeps_its_racks_its_selector_and_its_beginning() {
        for (racks, expected) in [
            (
                1,
                "200 machines: unresponsive BMC in r0: for example n0: no IPMI",
            ),
            (
                7,
                "1400 machines: unresponsive BMC in r0, r1, r2, r3, r4 and 2 more racks: for example n0: no IPMI",
            ),
        ] {
            let (mut reported, mut records) = (Reported::default(), Vec::new());
            for number in 0..racks * 200 + 50 {
                let id = NodeId(Uuid::from_u128(number.into()));
                let mut node = NodeRecord::new(id, "ipmi".into(), WallMs(0));
                (node.name, node.serial) = (Some(format!("n{number}").into()), number);
                node.rack_name = Some(format!("r{}", number / 200).into());
                records.push(baton_model::state::Stored::Node(Arc::new(node)));
                let error = ["no IPMI", "no Redfish", ""][usize::try_from(number % 3).unwrap()];
                if number < racks * 200 {
                    reported
                        .problems
                        .insert(id, (WallMs(1000 + number), LiveProblem::Bmc(error.into())));
                    reported.stale.insert(id);
                    reported.stale_count += 1;
                }
            }
            let mut found = scan(&ClusterState::restore(records), &reported, WallMs(0)).0;
            found.retain(|one| one.cause != "no_conductor");
            let [one] = &found[..] else {
                panic!("{} problems", found.len())
            };
            assert_eq!(one.headline, expected);
            assert!(
                one.select
                    .as_ref()
                    .is_some_and(|text| text.starts_with("rack=r0"))
            );
            assert_eq!(one.since.as_deref(), Some("1970-01-01T00:00:01+00:00"));
        }
    }

    #[test]
    fn nodes_with_the_same_cause_are_one_problem() {
        let nodes = (1..=10_u8).map(|number| {
            let id = NodeId(Uuid::from_u128(number.into()));
            let mut node = NodeRecord::new(id, "ipmi".into(), WallMs(0));
            node.name = Some(format!("n{number}").into());
            node.interfaces.power = "ipmitool".into();
            let network = if number < 8 { 3 } else { number };
            let info = format!(
                r#"{{"ipmi_address":"10.1.{network}.{number}","ipmi_username":"a","ipmi_password":"b"}}"#
            );
            node.driver_info = Json::parse(&info).expect("valid");
            node.provision_state = match number { 10 => ProvisionState::DeployFailed, _ => ProvisionState::CleanFailed };
            node.last_error = Some(
                format!("BMC 10.1.{network}.{number}:623 did not respond within 4995 ms").into(),
            );
            node.provision_updated_at = Some(WallMs(number.into()));
            node
        });
        let (nodes, state, reported): (Vec<_>, _, _) =
            (nodes.collect(), crate::empty_state(), Reported::default());
        let mut found = Groups::new();
        for node in &nodes {
            add(
                &mut found,
                node,
                &findings(&state, node, &reported, WallMs(0))[0],
            );
        }
        let problems = by_cause(found);
        let summaries: Vec<(u64, &str)> = problems
            .iter()
            .map(|problem| (problem.count, problem.what.as_str()))
            .collect();
        assert_eq!(
            summaries,
            [
                (
                    9,
                    "clean failed in 10.1.3.0/24 and elsewhere: for example n1: BMC 10.1.3.1:623 did not respond within 4995 ms"
                ),
                (
                    1,
                    "deploy failed: BMC 10.1.10.10:623 did not respond within 4995 ms"
                )
            ]
        );
        assert_eq!(problems[0].select.as_deref(), Some("state=clean-failed"));
        assert_eq!(
            problems[0].since.as_deref(),
            Some("1970-01-01T00:00:00+00:00")
        );
    }
}
