//! `GET /admin/v1/attention`: problems that need an operator, one entry per common cause, each with
//! advice.
//!
//! Forty machines behind a dead switch are one problem: nodes are reported together if they share a
//! rack and their errors differ only in names and numbers.

mod conductors;

use super::staleness::reports;
use super::trouble::NodeProblem;
use super::typed::JsonReply;
use super::{Admin, AdminState};
use crate::http::out::time;
use axum::extract::State;
use baton_admin_types::Problem;
use baton_fleet::bulk;
use baton_model::ids::WallMs;
use baton_model::node::rack;
use baton_model::node::record::{Fault, NodeRecord};
use baton_model::ownership::without_route;
use baton_model::port::power::LiveProblem;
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
/// Number of characters of a node's last error that are compared to group nodes.
const GIST_CHARS_MAX: usize = 500;

/// Nodes with the same problem.
#[derive(Default)]
struct Group {
    since: Option<WallMs>,
    names: Vec<Box<str>>,
    count: u64,
}

impl Group {
    fn add(&mut self, node: &NodeRecord, since: Option<WallMs>) {
        self.count += 1;
        self.since = self.since.into_iter().chain(since).min();
        if self.names.len() < NAMES_MAX {
            self.names.push(node.label());
        }
    }

    fn join(&mut self, other: Self) {
        self.count += other.count;
        self.since = self.since.into_iter().chain(other.since).min();
        let room = NAMES_MAX.saturating_sub(self.names.len());
        self.names.extend(other.names.into_iter().take(room));
    }

    /// Returns `None` for an empty group.
    fn problem(mut self, what: &str, select: &str, help: &'static str) -> Option<Problem> {
        self.names.sort_unstable();
        (self.count > 0).then(|| Problem {
            what: what.to_owned(),
            count: self.count,
            since: self.since.and_then(time),
            names: self.names,
            select: (!select.is_empty()).then(|| select.to_owned()),
            help: help.into(),
            decisions: Vec::new(),
        })
    }
}

/// Returns the text by which nodes are grouped: the [`pattern`] of the node's last error.
///
/// Returns an empty string for a power failure and for a held node (one whose power state waits for
/// an operator's decision). Such nodes are thus grouped regardless of their errors.
fn error_pattern(kind: NodeProblem, node: &NodeRecord) -> String {
    let error = node.error_cause().unwrap_or_default();
    if kind == NodeProblem::Fault(Fault::Power.as_str()) || matches!(kind, NodeProblem::Held(..)) {
        return String::new();
    }
    pattern(error)
}

/// Returns the [`bulk::pattern`] of an error as one short line.
fn pattern(error: &str) -> String {
    one_line(&bulk::pattern(error, None), GIST_CHARS_MAX)
}

fn known_rack(node: &NodeRecord) -> Option<String> {
    Some(String::from(node.rack())).filter(|name| name != rack::UNKNOWN)
}

const fn colon(gist: &str) -> &'static str {
    if gist.is_empty() { "" } else { ": " }
}

/// Groups nodes with the same error into `Problem`s: one for each rack with several affected nodes,
/// and one for all remaining nodes.
fn by_cause(found: BTreeMap<(NodeProblem, String, Option<String>), Group>) -> Vec<Problem> {
    let entry = |group: Group, kind: NodeProblem, location: &str, gist: &str, filter: &str| {
        let what = format!("{}{location}{}{gist}", kind.description(), colon(gist));
        Some(Problem {
            decisions: kind.decisions().iter().map(|&one| one.into()).collect(),
            ..group.problem(&what, &(kind.select() + filter), kind.help())?
        })
    };
    let mut causes: BTreeMap<(NodeProblem, String), (Vec<String>, Group)> = BTreeMap::new();
    let mut problems = Vec::new();
    for ((kind, gist, rack), group) in found {
        let (racks, rest) = causes.entry((kind, gist.clone())).or_default();
        match rack.filter(|_| group.count >= RACK_MIN) {
            Some(rack) => {
                let (location, filter) = (format!(" in {rack}"), format!(" rack={rack}"));
                problems.extend(entry(group, kind, &location, &gist, &filter));
                racks.push(rack);
            }
            None => rest.join(group),
        }
    }
    for ((kind, gist), (racks, rest)) in causes {
        let filter = match racks.len() {
            1..=EXCLUDED_MAX => format!(" rack!={}", racks.join(",")),
            _ => String::new(),
        };
        problems.extend(entry(rest, kind, "", &gist, &filter));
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
        help: "`baton rollout` lists them. Correct the cause, then resume or cancel each.".into(),
        ..Problem::default()
    })
}

/// Reports nodes whose power state has not been read for too long.
async fn stale(admin: &Admin) -> Option<Problem> {
    let reports = reports(admin).await;
    let known = reports.iter().filter_map(|(_, one)| one.as_ref().ok());
    let count = known.clone().map(|report| report.freshness.stale).sum();
    let limit = admin.ports.power.stale_after();
    let worst = known.flat_map(|report| &report.freshness.worst);
    let late = worst.filter(|row| u128::from(row.age_ms) > limit.as_millis());
    let state = admin.ports.state.read();
    let names = late
        .filter_map(|row| state.node(row.node).map(|node| node.label()))
        .take(NAMES_MAX)
        .collect();
    (count > 0).then(|| Problem {
        what: format!("power state not read for {} s", limit.as_secs()),
        count,
        names,
        help: "`baton node NAME` shows the last error of the BMC.".into(),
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

/// Reports the problems that only the conductors of the nodes know. `has_outage` says whether
/// [`silent`] has reported the unresponsive BMCs already.
async fn live(admin: &Admin, has_outage: bool) -> Vec<Problem> {
    let reports = reports(admin).await;
    let known = reports.iter().filter_map(|(_, one)| one.as_ref().ok());
    let state = admin.ports.state.read();
    let mut groups = BTreeMap::<_, Group>::new();
    for (node, since, problem) in known.flat_map(|report| &report.problems) {
        let Some(node) = state.node(*node) else {
            continue;
        };
        let is_listed = has_outage || NodeProblem::management_problem(node).is_some();
        let key = match problem {
            LiveProblem::Boot(text) => {
                let state = node.provision_state.as_str();
                let select = format!("state={}", state.replace(' ', "-"));
                let help = "`baton node NAME` shows the details. When the cause is corrected, the boot goes on or is repeated once.";
                (format!("{state}: {}", pattern(text)), select, help)
            }
            LiveProblem::Update(_) => {
                let what = "not switched while the BMC runs an update";
                let help = "`baton node NAME` shows the task. Wait for its end. If it hangs, `baton ignore-update NAME` overrides it.";
                (what.to_owned(), String::new(), help)
            }
            LiveProblem::Bmc(_) if is_listed || node.maintenance => continue,
            LiveProblem::Bmc(text) => {
                let help = "`baton doctor NAME` calls the BMC again.";
                (pattern(text), "maintenance=no".to_owned(), help)
            }
        };
        groups.entry(key).or_default().add(node, Some(*since));
    }
    let problems = groups.into_iter();
    problems
        .filter_map(|((what, select, help), group)| group.problem(&what, &select, help))
        .collect()
}

/// The problems that the records show.
#[derive(Default)]
pub(super) struct Recorded {
    /// Problems of conductors, logins and locks, which are listed before the others.
    general: Vec<Problem>,
    by_cause: Vec<Problem>,
    dead_letters: u64,
}

/// Keeps the most important problems. Those that need a decision come first.
fn rank(problems: &mut Vec<Problem>) {
    problems.sort_by_key(|problem| (problem.decisions.is_empty(), Reverse(problem.count)));
    problems.truncate(PROBLEMS_MAX);
}

fn recorded(state: &ClusterState, now: WallMs) -> Recorded {
    let mut found: BTreeMap<_, Group> = BTreeMap::new();
    let (mut unowned, mut overdue) = (Group::default(), Group::default());
    let (mut unreachable, mut previous) = (BTreeMap::<String, Group>::new(), Group::default());
    for node in state.nodes() {
        if state.owner(node).is_none() {
            unowned.add(node, None);
        }
        for (host, since) in without_route(state.conductors(), node) {
            let group = unreachable.entry(host.to_owned()).or_default();
            group.add(node, Some(since));
        }
        if let Some(since) = node.relies_on_previous_password() {
            previous.add(node, Some(since));
        }
        if let Some(intent) = &node.intent {
            let age_ms = now.0.saturating_sub(intent.since.0);
            if age_ms > u64::from(intent.limit_s) * 1000 {
                overdue.add(node, Some(intent.since));
            }
        }
        for kind in NodeProblem::of(node) {
            let key = match kind {
                // Hardware problems are grouped by kind only, because they have nothing to do with
                // the node's last error or its rack.
                NodeProblem::Health(_) | NodeProblem::Log => (kind, String::new(), None),
                _ => (kind, error_pattern(kind, node), known_rack(node)),
            };
            found.entry(key).or_default().add(node, kind.since(node));
        }
    }
    let mut general = Vec::new();
    let help = "Start a conductor in their conductor group.";
    general.extend(unowned.problem("node without a conductor", "conductor=none", help));
    for (host, group) in unreachable {
        let what = format!("BMC not reachable from conductor {host}, but from another one");
        let help = "Check the routes and the firewall of this conductor. Others manage these nodes, unless they are pinned. They return some minutes after the repair.";
        general.extend(group.problem(&what, "route=broken", help));
    }
    let what = "managed with the previous password of the BMC";
    let help = "The BMC refuses the password in driver_info. Change it on the BMC, or correct driver_info.";
    general.extend(previous.problem(what, "login=previous", help));
    let help = "`baton lock list` shows the operation; `baton lock break` ends it.";
    general.extend(overdue.problem("lock beyond its time limit", "locked=yes", help));
    let mut by_cause = by_cause(found);
    rank(&mut by_cause);
    Recorded {
        general,
        by_cause,
        dead_letters: state.dead_letters().count() as u64,
    }
}

/// Handles `GET /admin/v1/attention`.
pub(super) async fn list(State(admin): AdminState) -> JsonReply<Vec<Problem>> {
    let (state, now) = (&admin.ports.state, admin.ports.env.clock.wall());
    let recorded = admin
        .problems
        .scan(state, |state| recorded(state, now))
        .await;
    let mut problems = conductors::problems(&admin.ports.cluster.report(), &state.read());
    problems.extend(hold(&admin, now));
    problems.extend(stopped_rollouts(&state.read()));
    problems.extend_from_slice(&recorded.general);
    let outage = silent(&admin).await;
    let live = live(&admin, outage.is_some()).await;
    problems.extend(outage);
    problems.extend(stale(&admin).await);
    if recorded.dead_letters > 0 {
        problems.push(Problem {
            what: "power event refused by Nova".to_owned(),
            count: recorded.dead_letters,
            help: "`/admin/v1/compute/dead` shows the reasons.".into(),
            ..Problem::default()
        });
    }
    let mut nodes = recorded.by_cause.clone();
    nodes.extend(live);
    rank(&mut nodes);
    problems.extend(nodes);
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
        let mut found = BTreeMap::new();
        for number in 1..=9_u8 {
            let id = NodeId(Uuid::from_u128(number.into()));
            let mut node = NodeRecord::new(id, "ipmi".into(), WallMs(0));
            node.interfaces.power = "ipmitool".into();
            let network = if number < 8 { 3 } else { number };
            let info = format!(
                r#"{{"ipmi_address":"10.1.{network}.{number}","ipmi_username":"a","ipmi_password":"b"}}"#
            );
            node.driver_info = Json::parse(&info).expect("valid");
            node.provision_state = ProvisionState::CleanFailed;
            node.last_error = Some(
                format!("BMC 10.1.{network}.{number}:623 did not respond within 4995 ms").into(),
            );
            let kind = NodeProblem::of(&node).next().expect("it has a fault");
            let key = (kind, error_pattern(kind, &node), known_rack(&node));
            let group: &mut Group = found.entry(key).or_default();
            group.add(&node, Some(WallMs(number.into())));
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
                    "clean failed in 10.1.3.0/24: BMC … did not respond within … ms"
                ),
                (2, "clean failed: BMC … did not respond within … ms")
            ]
        );
        let selectors: Vec<_> = problems.iter().flat_map(|one| &one.select).collect();
        let wanted = ["=", "!="].map(|is| format!("state=clean-failed rack{is}10.1.3.0/24"));
        assert_eq!(selectors, [&wanted[0], &wanted[1]]);
        assert_eq!(
            problems[0].since.as_deref(),
            Some("1970-01-01T00:00:00+00:00")
        );
    }
}
