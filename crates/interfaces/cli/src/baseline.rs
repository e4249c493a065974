//! `baton baseline`: shows where machines differ from a baseline, and starts a rollout, in which
//! the cluster runs the baseline on the machines that differ.
//!
//! A baseline is a runbook that is marked with `baseline=true` in its `extra`. Its steps give the
//! wanted BIOS settings and firmware versions.

use super::nodes::Node;
use super::power::{pace_of, question_of};
use super::status::{cells, columns, display_text};
use super::{AdminClient, ClientError, parse, render};
use crate::args::selector;
use crate::screen::Scope;
use baton_admin_types as wire;
use baton_admin_types::Impact;
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Number of BMCs that are read concurrently, the same as the default of `baton power --at-once`.
const READS_AT_ONCE: usize = 50;

/// Timeout for reading one BMC, for which its conductor allows two minutes.
const READ_LIMIT: Duration = Duration::from_secs(150);

/// A rollout skips a machine that was not read, and some BMC of a large fleet always restarts. So
/// failed reads are retried for as long as a power change waits for its BMC by default.
const RETRY_FOR: Duration = Duration::from_secs(60);
/// How often a conductor lets a user's request through to a BMC that has not responded.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Arguments of `baton baseline`.
#[derive(Debug, clap::Args)]
pub struct BaselineArgs {
    /// Node names or patterns, such as `rack1-*`, and filters, such as `state=available`. Without
    /// `--apply`, the default is all nodes.
    #[arg(value_name = "SELECTOR")]
    select: Vec<String>,
    /// Show only the baseline of this runbook.
    #[arg(long)]
    runbook: Option<String>,
    /// Read the current values from the BMCs first, to detect drift.
    #[arg(long)]
    read: bool,
    /// Reboot and change the machines that differ from the baseline of this runbook. The command
    /// reads the current values, shows the differences, and starts a rollout that runs the runbook.
    /// The rollout continues if the command ends; see `baton rollout`.
    #[arg(long, value_name = "RUNBOOK", conflicts_with_all = ["runbook", "json", "output"])]
    apply: Option<String>,
    /// Also reboot and change the `active` machines that a pattern or a filter selects.
    #[arg(long, requires = "apply", conflicts_with = "runbook")]
    active: bool,
    /// Show what would change, and change nothing.
    #[arg(long, requires = "apply", conflicts_with = "runbook")]
    dry_run: bool,
    /// Skip the confirmation prompt.
    #[arg(long, short, requires = "apply", conflicts_with = "runbook")]
    yes: bool,
    /// Maximum number of machines that are changed at the same time.
    #[arg(long, value_name = "N", default_value_t = 5)]
    at_once: usize,
    /// Maximum number of machines in one rack that are changed at the same time. Default: 5.
    #[arg(long, value_name = "N")]
    per_rack: Option<usize>,
    /// Number of failed machines to tolerate. After one more failure, baton skips the remaining
    /// machines.
    #[arg(long, value_name = "N", default_value_t = 0)]
    failures: usize,
}

impl BaselineArgs {
    fn skip_reason(&self, node: &Node) -> Option<&'static str> {
        match node.state.as_str() {
            state if !["manageable", "available", "active"].contains(&state) => {
                Some("not manageable, available or active")
            }
            _ if node.is_in_maintenance => Some("in maintenance"),
            _ if self.select.contains(&node.name) => None,
            _ if node.is_protected => Some("protected and not named"),
            "active" if !self.active => Some("active and not named (see --active)"),
            _ => None,
        }
    }
}

/// Fails for the machines that an earlier run has not finished, and that no rollout takes in their
/// present state. A failed service keeps a machine out of use even if it has the wanted values.
fn check_finished(nodes: &[Node], differing: &BTreeSet<&str>) -> Result<(), ClientError> {
    let mut causes = BTreeMap::<&str, Vec<Box<str>>>::new();
    for node in nodes {
        let cause = match node.state.as_str() {
            "service failed" => {
                "a service has failed; correct the cause, end any maintenance, and run `baton abort NAME`"
            }
            _ if !differing.contains(&*node.name) => continue,
            "clean failed" => {
                "a cleaning has failed; correct the cause, end the maintenance, and run `baremetal node manage NAME`"
            }
            "servicing" | "service wait" | "cleaning" | "clean wait" => {
                "a service or a cleaning is running; wait for its end"
            }
            _ => continue,
        };
        causes
            .entry(cause)
            .or_default()
            .push(node.name.as_str().into());
    }
    if causes.is_empty() {
        return Ok(());
    }
    let lines = causes
        .iter()
        .map(|(cause, names)| format!("{}: {cause}\n", render::names(names, names.len() as u64)));
    let lines = String::from_iter(lines);
    Err(ClientError::new(format!(
        "these machines are not finished:\n{lines}Then run this command again."
    )))
}

/// Describes these nodes in the format of a conductor's preview.
fn preview_of(nodes: &[Node]) -> wire::BulkPreview {
    let count = |is: fn(&Node) -> bool| nodes.iter().filter(|node| is(node)).count();
    wire::BulkPreview {
        names: nodes.iter().map(|node| node.name.as_str().into()).collect(),
        matching: nodes.len(),
        active: count(|node| node.state == "active"),
        protected: count(|node| node.is_protected),
        in_maintenance: count(|node| node.is_in_maintenance),
        ..Default::default()
    }
}

fn joined(texts: &[String]) -> String {
    display_text(&texts.join(", "))
}

/// Formats one baseline, with a table row for each difference.
fn describe(one: &wire::Baseline) -> String {
    let runbook = display_text(&one.runbook);
    if let Some(problem) = &one.problem {
        return format!("{runbook}: {problem}");
    }
    let names = |group: &wire::NodeGroup| render::names(&group.names, group.count);
    let mut lines = vec![format!(
        "{runbook}: {} matching, {} differing, {} unknown",
        one.matching.count, one.differing.count, one.unknown.count
    )];
    let mut rows = vec![["NODES", "WHAT", "FOUND", "WANTED", "NAMES"].map(str::to_owned)];
    rows.extend(one.differences.iter().map(|row| {
        let what = format!("{} {}", row.kind, row.name);
        let found = row.found.as_deref().unwrap_or("(missing)");
        let cells = cells![row.nodes.count, what, found, row.wanted, names(&row.nodes)];
        cells.map(|text| text.replace(char::is_control, " "))
    }));
    if rows.len() > 1 {
        lines.push(columns(&rows).trim_end().to_owned());
    }
    if one.truncated {
        lines.push("there are more differences; select fewer nodes to see them".to_owned());
    }
    for (what, which) in [
        ("no values are recorded", names(&one.unknown)),
        ("passwords are not compared", joined(&one.not_compared)),
    ] {
        lines.extend((!which.is_empty()).then(|| format!("{what}: {which}")));
    }
    lines.join("\n")
}

fn only(mut report: wire::Baselines) -> Result<wire::Baseline, ClientError> {
    let missing = || ClientError::new("the conductor has sent no baseline");
    report.baselines.pop().ok_or_else(missing)
}

impl AdminClient {
    async fn compare(&self, runbook: Option<&str>, select: &str) -> Result<Value, ClientError> {
        let query = wire::BaselineQuery {
            runbook: runbook.map(str::to_owned),
            select: select.to_owned(),
        };
        let path = "/admin/v1/baselines";
        self.get_selection(path, path, &query).await
    }

    /// Returns one baseline, with the names of all its nodes.
    async fn compare_one(
        &self,
        runbook: &str,
        select: &str,
    ) -> Result<wire::Baseline, ClientError> {
        only(parse(&self.compare(Some(runbook), select).await?)?)
    }

    /// Retries a failure of the BMC or of the cluster until `deadline`.
    async fn read_firmware(
        &self,
        node: &Node,
        deadline: Option<Instant>,
    ) -> Result<(), ClientError> {
        let path = format!("/admin/v1/nodes/{}/firmware/read", node.name);
        loop {
            let (status, body) = self
                .client
                .send_within(READ_LIMIT, hyper::Method::POST, &path, &json!({}))
                .await?;
            if status < 500 || deadline.is_none_or(|at| at <= Instant::now()) {
                return self.checked(status, body).map(drop);
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Reads the BMCs, and returns the names of the nodes that could not be read.
    async fn read_all(
        &self,
        nodes: &[Node],
        is_for_rollout: bool,
        warn: &dyn Fn(&str),
    ) -> BTreeSet<String> {
        let read = |node, deadline| async move {
            Some((node, self.read_firmware(node, deadline).await.err()?))
        };
        let first = stream::iter(nodes).map(|node| read(node, None));
        let mut failures: Vec<_> = first.buffer_unordered(READS_AT_ONCE).collect().await;
        if is_for_rollout {
            let deadline = Instant::now() + RETRY_FOR;
            let retries =
                stream::iter(failures.into_iter().flatten()).map(|(node, error)| async move {
                    if node.is_in_maintenance || deadline <= Instant::now() {
                        return Some((node, error));
                    }
                    read(node, Some(deadline)).await
                });
            failures = retries.buffer_unordered(READS_AT_ONCE).collect().await;
        }
        let mut unread = BTreeSet::new();
        for (node, error) in failures.into_iter().flatten() {
            warn(&format!("{} was not read: {error}", node.name));
            unread.insert(node.name.clone());
        }
        unread
    }

    /// Returns the selected nodes without the hosts of conductors, if there are such hosts. The
    /// preview that this reads also refuses a pattern that fits a UUID by chance.
    async fn erasable(&self, select: &str) -> Result<Option<BTreeSet<Box<str>>>, ClientError> {
        let query = wire::SelectQuery {
            select: select.into(),
            limit: None,
        };
        let preview = self.bulk_preview("/admin/v1/bulk/deploy", &query).await?;
        Ok((preview.skipped > 0).then(|| preview.names.into_iter().collect()))
    }

    /// Prints the differences and, with `--apply`, applies the baseline.
    pub(super) async fn baseline(
        &self,
        args: &BaselineArgs,
        json: bool,
        print: &dyn Fn(&str),
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let impact = if args.apply.is_some() {
            // A runbook can have any step.
            Impact::Erases
        } else {
            Impact::Reads
        };
        let select = selector(&args.select, impact)?;
        let erasable = match impact {
            Impact::Erases => self.erasable(&select).await?,
            _ => None,
        };
        let runbook = args.apply.as_deref().or(args.runbook.as_deref());
        let mut nodes = self.selected(&select, warn).await?;
        let mut raw = self.compare(runbook, &select).await?;
        let mut report: wire::Baselines = parse(&raw)?;
        // The reads below can take minutes, and `--yes` was given before them.
        let as_of = report.as_of;
        let mut unread = BTreeSet::new();
        if args.read || args.apply.is_some() {
            let mut all = BTreeSet::new();
            for one in &report.baselines {
                let whole = self.compare_one(&one.runbook, &select).await?;
                for group in [whole.matching, whole.differing, whole.unknown] {
                    all.extend(group.names);
                }
            }
            nodes.retain(|node| all.contains(&*node.name));
            unread = self.read_all(&nodes, args.apply.is_some(), warn).await;
            raw = self.compare(runbook, &select).await?;
            report = parse(&raw)?;
        } else if !json && report.total != 0 {
            warn("these are recorded values; --read gets the current ones from the BMCs");
        }
        let all = report.baselines.as_slice();
        if report.total != all.len() {
            warn(&format!(
                "{} of {} baselines; name another one with --runbook",
                all.len(),
                report.total
            ));
        }
        print(&match all {
            _ if json => format!("{raw:#}"),
            [] => "no runbook is a baseline; mark one with `baremetal runbook set RUNBOOK --extra baseline=true`".to_owned(),
            _ => all.iter().map(describe).collect::<Vec<_>>().join("\n\n"),
        });
        if let Some(erasable) = erasable {
            // An active node gets a service, which keeps its system.
            nodes.retain(|node| {
                let is_kept = node.state == "active" || erasable.contains(&*node.name);
                if !is_kept {
                    warn(&format!(
                        "{} is the host of a conductor, and is left out unless you name it alone",
                        node.name
                    ));
                }
                is_kept
            });
        }
        if args.apply.is_some() {
            self.apply_baseline(args, &only(report)?, as_of, nodes, &unread, print)
                .await?;
        }
        match unread.len() {
            0 => Ok(()),
            count => Err(ClientError::new(format!("{count} BMCs were not read"))),
        }
    }

    /// Asks for confirmation, then runs the runbook on the nodes that differ and whose BMCs were
    /// just read.
    async fn apply_baseline(
        &self,
        args: &BaselineArgs,
        baseline: &wire::Baseline,
        as_of: u64,
        mut nodes: Vec<Node>,
        unread: &BTreeSet<String>,
        print: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let runbook = display_text(&baseline.runbook);
        if nodes.is_empty() {
            return Err(ClientError::new(format!(
                "no selected node is compared with {runbook}"
            )));
        }
        let differing: BTreeSet<&str> =
            baseline.differing.names.iter().map(AsRef::as_ref).collect();
        let finished = check_finished(&nodes, &differing);
        nodes.retain(|node| differing.contains(&*node.name));
        let mut skipped: BTreeMap<&str, Vec<Box<str>>> = BTreeMap::new();
        nodes.retain(|node| {
            let why = args
                .skip_reason(node)
                .or(unread.contains(&node.name).then_some("BMC not read"));
            if let Some(why) = why {
                let names = skipped.entry(why).or_default();
                names.push(node.name.as_str().into());
            }
            why.is_none()
        });
        for (why, names) in skipped {
            let names = render::names(&names, names.len() as u64);
            print(&format!("skipped, {why}: {names}"));
        }
        if nodes.is_empty() {
            return finished.inspect(|()| print("no machine needs a change"));
        }
        let names: Vec<_> = nodes.iter().map(|node| node.name.clone()).collect();
        let (steps, names) = (joined(&baseline.steps), joined(&names));
        print(&format!("steps: {steps}\nmachines: {names}"));
        if nodes.iter().any(|node| node.state == "available") {
            print(
                "available nodes are provided again afterwards, with automated cleaning if it is on",
            );
        }
        if args.dry_run {
            print("nothing was changed");
            return finished;
        }
        let preview = preview_of(&nodes);
        let question = pace_of(&preview, args.at_once, args.failures)
            + &question_of(&format!("run {runbook} and restart"), &preview);
        if !args.yes {
            self.confirm(&question, Scope::Named)?;
        }
        let nodes = nodes.into_iter().map(|node| {
            let seen = wire::ConfirmedNode {
                provision_state: node.state,
                protected: node.is_protected,
            };
            (node.name, seen)
        });
        let request = wire::RolloutRequest {
            runbook,
            runbook_revision: Some(baseline.revision),
            as_of: Some(as_of),
            nodes: nodes.collect(),
            at_once: Some(args.at_once),
            per_rack: args.per_rack,
            failures: args.failures,
        };
        self.roll_out(&request, print).await.and(finished)
    }
}
