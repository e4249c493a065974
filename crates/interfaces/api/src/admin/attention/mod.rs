//! `GET /admin/v1/attention`: problems that need an operator, one entry per common cause, each with
//! advice.
//!
//! Forty machines behind a dead switch are one problem: nodes are reported together if they share a
//! rack and their errors differ only in names and numbers.

mod conductors;
mod storage;

use super::reported::Reported;
use super::select::Matcher;
use super::staleness::reports;
use super::trouble::{Finding, NodeProblem, findings};
use super::typed::JsonReply;
use super::{Admin, AdminState};
use crate::http::out::time;
use axum::extract::State;
use baton_admin_types::Problem;
use baton_fleet::bulk;
use baton_model::ids::WallMs;
use baton_model::node::rack;
use baton_model::node::record::{Fault, NodeRecord};
use baton_model::port::node::LAST_ACTIVITY;
use baton_model::state::ClusterState;
use baton_model::text::one_line;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Maximum number of names listed per problem.
const NAMES_MAX: usize = 100;
/// Maximum number of problems in a response.
const PROBLEMS_MAX: usize = 100;
/// A rack counts as the common cause if at least this many of its nodes are affected.
const RACK_MIN: u64 = 3;
/// A `Problem` has a selector (a filter expression for nodes), which can exclude racks with
/// `rack!=`. This is the maximum number of excluded racks; a longer selector is impractical to
/// type.
const EXCLUDED_MAX: usize = 10;
/// The filters of this many problems are tried on the fleet, which takes a scan each. Further
/// problems get the names of their nodes as selector.
const TRIED_MAX: usize = 20;
/// Number of characters of a node's last error that are compared and shown.
const GIST_CHARS_MAX: usize = 500;

/// Nodes with the same problem.
#[derive(Default)]
struct Group {
    since: Option<WallMs>,
    names: Vec<Box<str>>,
    count: u64,
    /// The whole error of the first node in `names`.
    error: String,
    errors_differ: bool,
}

impl Group {
    fn join(&mut self, other: Self) {
        if self.count == 0 {
            *self = other;
            return;
        }
        self.count += other.count;
        self.since = self.since.into_iter().chain(other.since).min();
        self.errors_differ |= other.errors_differ || self.error != other.error;
        let room = NAMES_MAX.saturating_sub(self.names.len());
        self.names.extend(other.names.into_iter().take(room));
    }

    /// Returns `None` for an empty group.
    fn problem(mut self, kind: NodeProblem<'_>, location: &str, filter: &str) -> Option<Problem> {
        let (first, error) = (self.names.first()?, one_line(&self.error, GIST_CHARS_MAX));
        let cause = match (error.is_empty(), self.errors_differ) {
            (true, _) => error,
            (false, true) => format!(": for example {first}: {error}"),
            (false, false) => format!(": {error}"),
        };
        self.names.sort_unstable();
        Some(Problem {
            what: format!("{}{location}{cause}", kind.description()),
            count: self.count,
            since: self.since.and_then(time),
            names: self.names,
            select: Some(kind.select() + filter),
            actions: kind.actions().iter().map(|&one| one.into()).collect(),
            help: kind.help().into(),
            decisions: kind.decisions().iter().map(|&one| one.into()).collect(),
        })
    }
}

/// Nodes by their problem, the [`bulk::pattern`] of their error, and their rack.
type Groups<'a> = BTreeMap<(NodeProblem<'a>, String, Option<String>), Group>;

fn add<'a>(groups: &mut Groups<'a>, node: &NodeRecord, finding: &Finding<'a>) {
    use NodeProblem::{Health, Log, Update};
    let kind = finding.kind;
    // An outage is one problem, whatever error it causes in each protocol.
    let error = finding
        .error
        .filter(|_| kind != NodeProblem::Fault(Fault::Power.as_str()));
    let error = error.and_then(|error| error.split(LAST_ACTIVITY).next());
    let error = error.unwrap_or_default();
    let can_be_rack = !is_general(kind) && !matches!(kind, Health(_) | Log | Update);
    let rack = can_be_rack.then(|| String::from(node.rack()));
    let pattern = one_line(&bulk::pattern(error, None), GIST_CHARS_MAX);
    let key = (kind, pattern, rack.filter(|name| name != rack::UNKNOWN));
    groups.entry(key).or_default().join(Group {
        since: finding.since,
        names: vec![node.label()],
        count: 1,
        error: error.to_owned(),
        errors_differ: false,
    });
}

/// Problems of conductors, logins and locks, which are listed before the others.
const fn is_general(kind: NodeProblem<'_>) -> bool {
    use NodeProblem::{NoConductor, NoRoute, OverdueLock, PreviousPassword};
    matches!(
        kind,
        NoConductor | NoRoute(_) | PreviousPassword | OverdueLock
    )
}

/// Groups nodes with the same error into `Problem`s: one for each rack with several affected nodes,
/// and one for all remaining nodes.
fn by_cause(found: Groups<'_>) -> Vec<Problem> {
    let mut causes: BTreeMap<_, (Vec<String>, Group)> = BTreeMap::new();
    let mut problems = Vec::new();
    for ((kind, pattern, rack), group) in found {
        let (racks, rest) = causes.entry((kind, pattern)).or_default();
        match rack.filter(|_| group.count >= RACK_MIN) {
            Some(rack) => {
                let (location, filter) = (format!(" in {rack}"), format!(" rack={rack}"));
                problems.extend(group.problem(kind, &location, &filter));
                racks.push(rack);
            }
            None => rest.join(group),
        }
    }
    for ((kind, _), (racks, rest)) in causes {
        let filter = match racks.len() {
            1..=EXCLUDED_MAX => format!(" rack!={}", racks.join(",")),
            _ => String::new(),
        };
        problems.extend(rest.problem(kind, "", &filter));
    }
    problems
}

/// Reminds the operator of an active hold. A hold is an operator's order that stops power sync from
/// powering any machine on or off to restore its recorded power state.
fn hold(admin: &Admin, now: WallMs) -> Option<Problem> {
    let state = admin.ports.state.read();
    let hold = state.corrections().hold_at(now)?;
    let until = hold.until.and_then(time);
    let until = until.map_or_else(String::new, |until| format!(" until {until}"));
    Some(Problem {
        what: format!("hold on all power corrections{until}: {}", hold.reason),
        count: 1,
        since: time(hold.since),
        help: "Power sync switches no machine. `baton corrections resume` ends the hold.".into(),
        ..Problem::default()
    })
}

fn stopped_rollouts(state: &ClusterState) -> Option<Problem> {
    let stopped = || state.rollouts().stopped();
    let since = stopped().map(|one| one.updated_at).min()?;
    Some(Problem {
        what: "rollout stopped by failures".to_owned(),
        count: stopped().count() as u64,
        since: time(since),
        help: "`baton rollout` lists them. Correct the cause, then run `baton rollout resume` or `cancel`.".into(),
        ..Problem::default()
    })
}

/// Reports nodes whose power state has not been read for too long. The conductors count all of
/// them, and name only some.
async fn stale(admin: &Admin, reported: &Reported) -> Option<Problem> {
    let reports = reports(admin).await;
    let known = reports.iter().filter_map(|(_, one)| one.as_ref().ok());
    let count = known.map(|report| report.freshness.stale).sum();
    let kind = NodeProblem::Stale(reported.stale_after.as_secs());
    let state = admin.ports.state.read();
    let nodes = reported.stale.iter().filter_map(|node| state.node(*node));
    (count > 0).then(|| Problem {
        what: kind.description(),
        count,
        names: nodes.map(|node| node.label()).take(NAMES_MAX).collect(),
        help: kind.help().into(),
        ..Problem::default()
    })
}

/// The network is the likely cause if at least this many BMCs do not respond. A large fleet always
/// has a few unresponsive BMCs, so `silent` also requires that at least a tenth of all BMCs are
/// unresponsive.
const SILENT_MIN: u64 = 5;

/// Reports unresponsive BMCs. This happens long before baton sets the `fault` field of their nodes.
async fn silent(admin: &Admin) -> Option<Problem> {
    let reports = reports(admin).await;
    let pools = reports
        .iter()
        .filter_map(|(_, report)| Some(&report.as_ref().ok()?.pool));
    let (count, all) = pools.fold((0, 0), |(silent, all), pool| {
        (silent + pool.silent, all + pool.bmcs)
    });
    (count >= SILENT_MIN && count * 10 >= all).then(|| Problem {
        what: format!("BMC does not respond at the moment, of {all}"),
        count,
        help: "Check the management network. `/admin/v1/bmcs` shows which conductors are affected."
            .into(),
        ..Problem::default()
    })
}

/// The result of a scan of all nodes.
#[derive(Default)]
pub(super) struct Scanned {
    general: Vec<Problem>,
    by_cause: Vec<Problem>,
    dead_letters: u64,
}

/// Keeps the most important problems. Those that need a decision come first.
fn rank(problems: &mut Vec<Problem>) {
    problems.sort_by_key(|problem| (problem.decisions.is_empty(), Reverse(problem.count)));
    problems.truncate(PROBLEMS_MAX);
}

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
        Some(filter)
    } else {
        // Without the last comma, a single name would count as consent despite a maintenance.
        let names = format!("{}, {}", problem.names.join(","), filter.trim());
        (problem.names.len() as u64 == problem.count).then(|| names.trim_end().to_owned())
    };
}

/// `has_outage` says whether [`silent`] reports the unresponsive BMCs.
fn scan(state: &ClusterState, reported: &Reported, now: WallMs, has_outage: bool) -> Scanned {
    let (mut general, mut others) = (Groups::new(), Groups::new());
    for node in state.nodes() {
        for finding in findings(state, node, reported, now) {
            match finding.kind {
                NodeProblem::Stale(_) => {}
                NodeProblem::Silent if has_outage => {}
                kind if is_general(kind) => add(&mut general, node, &finding),
                _ => add(&mut others, node, &finding),
            }
        }
    }
    let (mut general, mut by_cause) = (by_cause(general), by_cause(others));
    rank(&mut by_cause);
    for (number, problem) in general.iter_mut().chain(&mut by_cause).enumerate() {
        make_exact(problem, state, now, number < TRIED_MAX);
    }
    Scanned {
        general,
        by_cause,
        dead_letters: state.dead_letters().count() as u64,
    }
}

/// Handles `GET /admin/v1/attention`.
pub(super) async fn list(State(admin): AdminState) -> JsonReply<Vec<Problem>> {
    let (state, now) = (&admin.ports.state, admin.ports.env.clock.wall());
    let (reported, outage) = (Reported::fetch(&admin).await, silent(&admin).await);
    let scanned = admin
        .problems
        .scan(state, |state| scan(state, &reported, now, outage.is_some()))
        .await;
    let mut problems = conductors::problems(&admin.ports.cluster.report(), &state.read());
    problems.extend(hold(&admin, now));
    problems.extend(stopped_rollouts(&state.read()));
    problems.extend_from_slice(&scanned.general);
    problems.extend(outage);
    problems.extend(stale(&admin, &reported).await);
    if scanned.dead_letters > 0 {
        problems.push(Problem {
            what: "power event refused by Nova".to_owned(),
            count: scanned.dead_letters,
            help: "`/admin/v1/compute/dead` shows the reasons.".into(),
            ..Problem::default()
        });
    }
    problems.extend_from_slice(&scanned.by_cause);
    problems.truncate(PROBLEMS_MAX);
    JsonReply::of(&problems)
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::NodeId;
    use baton_model::json::Json;
    use baton_model::node::provision::ProvisionState;
    use uuid::Uuid;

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
        let (nodes, state, reported): (Vec<_>, _, _) = (
            nodes.collect(),
            ClusterState::default(),
            Reported::default(),
        );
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
                    7,
                    "clean failed in 10.1.3.0/24: for example n1: BMC 10.1.3.1:623 did not respond within 4995 ms"
                ),
                (
                    2,
                    "clean failed: for example n8: BMC 10.1.8.8:623 did not respond within 4995 ms"
                ),
                (
                    1,
                    "deploy failed: BMC 10.1.10.10:623 did not respond within 4995 ms"
                )
            ]
        );
        let selectors: Vec<_> = problems.iter().flat_map(|one| &one.select).collect();
        let wanted = ["=", "!="].map(|is| format!("state=clean-failed rack{is}10.1.3.0/24"));
        assert_eq!(selectors[..2], [&wanted[0], &wanted[1]]);
        assert_eq!(
            problems[0].since.as_deref(),
            Some("1970-01-01T00:00:00+00:00")
        );
    }
}
