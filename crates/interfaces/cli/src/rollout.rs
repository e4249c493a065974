//! `baton rollout`: shows, follows, pauses, resumes and cancels rollouts. A rollout runs a
//! baseline, a deployment or an erasure on many machines, in the cluster. The command also lists
//! and cancels the operations that conductors run for other commands.

use super::args::{AdminArgs, FormatArgs, Output, ReportArgs};
use super::batch::{Outcome, describe_erasure};
use super::progress::{print_stages, stages};
use super::status::{cells, columns, display_text};
use super::{AdminClient, ClientError, parse, with_query};
use baton_admin_types as wire;
use baton_admin_types::RolloutStatus::{Cancelled, Paused, Running, Stopped};
use clap::{Args, Subcommand};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

const PATH: &str = "/admin/v1/rollouts";
const OPERATIONS: &str = "/admin/v1/operations";

/// How long `follow_rollout` waits for news. The cluster limits the time of each machine, so this
/// matters only for a rollout that has been paused and forgotten.
const NEWS_LIMIT: Duration = Duration::from_secs(365 * 24 * 3600);

/// `baton rollout`
#[derive(Debug, Subcommand)]
pub enum RolloutCommand {
    /// List the rollouts, the newest first, and the running commands. This is the default.
    List(ReportArgs),
    /// Show a rollout, and list the machines that are in progress or have failed.
    Show {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// Number of the rollout.
        id: u32,
        /// List all machines of the rollout.
        #[arg(long)]
        all: bool,
    },
    /// Print each failure of a rollout until the rollout ends. Exits with 1 unless all machines
    /// succeed.
    Follow(RolloutArgs),
    /// Pause a rollout until `baton rollout resume`. The rollout finishes the machines in progress,
    /// and leaves the other machines unchanged.
    Pause(RolloutArgs),
    /// Continue a rollout that is paused, or that has stopped after failures. The rollout does not
    /// retry failed machines.
    Resume(RolloutArgs),
    /// Cancel a rollout or a running command permanently. baton finishes the work that has begun,
    /// and leaves the other machines unchanged.
    Cancel {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// Number of the rollout, or ID of the running command, such as `op-5f3a09c1`.
        id: String,
    },
}

/// Arguments that name a rollout.
#[derive(Debug, Args)]
pub struct RolloutArgs {
    #[command(flatten)]
    admin: AdminArgs,
    #[command(flatten)]
    form: FormatArgs,
    /// Number of the rollout.
    id: u32,
}

fn table(rollouts: &[wire::Rollout]) -> String {
    let mut rows = vec![cells![
        "ID",
        "RUNBOOK",
        "STATUS",
        "TOTAL",
        "WAITING",
        "RUNNING",
        "DONE",
        "FAILED",
        "CREATED AT"
    ]];
    for one in rollouts {
        rows.push(cells![
            one.id,
            match &one.image {
                Some(_) => "(deploy)",
                None if one.erases => "(erase)",
                None => &*one.runbook,
            },
            one.status,
            one.total,
            one.waiting,
            one.running,
            one.done,
            one.failed,
            one.created_at
        ]);
    }
    columns(&rows)
}

fn overview(report: &wire::Rollouts) -> String {
    match report.rollouts.as_slice() {
        [] => "there is no rollout; `baton baseline --apply` or `baton deploy --detach` starts one"
            .to_owned(),
        all => table(all),
    }
}

fn commands(operations: &[wire::ClientOperation]) -> String {
    let mut rows = vec![cells![
        "ID",
        "COMMAND",
        "USER",
        "CONDUCTOR",
        "TOTAL",
        "WAITING",
        "RUNNING",
        "DONE",
        "FAILED"
    ]];
    for one in operations {
        rows.push(cells![
            one.id,
            one.kind,
            one.user,
            one.conductor,
            one.total,
            one.waiting,
            one.running,
            one.done,
            one.failed
        ]);
    }
    columns(&rows)
}

fn detail(detail: &wire::RolloutDetail) -> String {
    let (rollout, machines) = (&detail.rollout, &detail.machines);
    let mut head = table(std::slice::from_ref(rollout));
    if let Some(image) = &rollout.image {
        head += &format!("\nimage: {}", display_text(image));
    }
    if let Some(stages) = stages(&detail.stages) {
        head = format!("{head}\n{}", stages.trim_end());
    }
    for erasure in &detail.erasures {
        head = format!("{}\n{}", head.trim_end(), describe_erasure(erasure));
    }
    if machines.is_empty() {
        return head;
    }
    let mut rows = vec![cells!["NAME", "STAGE", "SINCE", "ERROR"]];
    for one in machines {
        rows.push(cells![one.name, one.stage, one.since, one.error]);
    }
    head + "\n" + &columns(&rows)
}

fn progress(rollout: &wire::Rollout) -> String {
    let [id, status] = cells![rollout.id, rollout.status];
    format!(
        "rollout {id} is {status}: {} waiting, {} running, {} done, {} failed",
        rollout.waiting, rollout.running, rollout.done, rollout.failed
    )
}

fn path_of(id: u32, machines: Option<wire::ListedMachines>) -> String {
    with_query(&format!("{PATH}/{id}"), &wire::RolloutQuery { machines })
}

impl RolloutCommand {
    pub(super) async fn run(self, print: &dyn Fn(&str)) -> Result<(), ClientError> {
        let order = async |RolloutArgs { admin, form, id }, verb: &str| {
            let path = format!("{PATH}/{id}/{verb}");
            let rollout = admin.operator()?.call(&path, &json!({})).await?;
            Ok::<_, ClientError>(form.either(&rollout, progress(&rollout)))
        };
        let text = match self {
            Self::List(ReportArgs { admin, form }) => {
                let operator = admin.operator()?;
                let mut report = operator.get(PATH).await?;
                let mut text = overview(&parse(&report)?);
                let wire::Operations { operations } = operator.fetch(OPERATIONS).await?;
                if !operations.is_empty() {
                    text = format!("{}\n\n{}", text.trim_end(), commands(&operations));
                }
                report["operations"] = json!(operations);
                form.either(&report, text)
            }
            Self::Show { report, id, all } => {
                let path = path_of(id, all.then_some(wire::ListedMachines::All));
                let operator = report.admin.operator()?;
                operator
                    .report(&path, report.form.is_json(), detail)
                    .await?
            }
            Self::Follow(RolloutArgs { admin, form, id }) => {
                let operator = admin.operator()?;
                let rollout = operator.fetch(&path_of(id, None)).await?;
                return operator.follow_rollout(&rollout, form.output(print)).await;
            }
            Self::Pause(args) => order(args, "pause").await?,
            Self::Resume(args) => order(args, "resume").await?,
            Self::Cancel {
                report: ReportArgs { admin, form },
                id,
            } => match id.parse() {
                Ok(id) => order(RolloutArgs { admin, form, id }, "cancel").await?,
                Err(_) => {
                    let path = format!("{OPERATIONS}/{id}/cancel");
                    let cancelled = admin.operator()?.post(&path, json!({})).await?;
                    let text = format!(
                        "cancelled {id}; `baton abort NAME` ends the work that has begun on a machine"
                    );
                    form.either(&cancelled, text)
                }
            },
        };
        print(&text);
        Ok(())
    }
}

impl AdminClient {
    /// Creates a rollout, and follows it to its end.
    pub(super) async fn roll_out(
        &self,
        request: &wire::RolloutRequest,
        print: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let rollout: wire::Rollout = self.call(PATH, request).await?;
        let id = rollout.id;
        print(&format!(
            "rollout {id} has started, and goes on if this command ends; `baton rollout pause {id}` pauses it"
        ));
        self.follow_rollout(&rollout, Output::text(print)).await
    }

    /// Prints each failure and each change of the status, until no machine is in progress and none
    /// will be started.
    async fn follow_rollout(
        &self,
        rollout: &wire::Rollout,
        out: Output<'_>,
    ) -> Result<(), ClientError> {
        let print = out.print;
        let id = rollout.id;
        let path = path_of(id, None);
        let brief = path_of(id, Some(wire::ListedMachines::None));
        let has_ended =
            |now: &wire::Rollout| now.running == 0 && now.status != Running && now.status != Paused;
        let (mut printed, mut is_paused) = (BTreeSet::new(), false);
        let lost = || {
            ClientError::because(format!(
                "lost sight of rollout {id}, which the cluster continues; run `baton rollout follow {id}` with another conductor"
            ))
        };
        loop {
            let has_news = |now: &wire::Rollout| {
                has_ended(now) || now.failed > printed.len() || (now.status == Paused) != is_paused
            };
            let news = self.poll_until(&brief, NEWS_LIMIT, has_news).await;
            news.map_err(lost())?;
            let now = self.poll_until(&path, NEWS_LIMIT, |_| true).await;
            let detail: wire::RolloutDetail = now.map_err(lost())?;
            if has_ended(&detail.rollout) {
                out.result(&detail);
            }
            let (now, machines) = (detail.rollout, detail.machines);
            for machine in machines {
                let [name, error] = cells![machine.name, machine.error];
                if machine.error.is_some() && printed.insert(name.clone()) {
                    print(&format!("{name}: {error}"));
                }
            }
            if has_ended(&now) {
                print_stages(&detail.stages, print);
                for erasure in &detail.erasures {
                    print(&describe_erasure(erasure));
                }
            }
            if now.status == Cancelled && has_ended(&now) {
                return Err(ClientError::new(progress(&now)));
            } else if has_ended(&now) {
                if now.status == Stopped && now.waiting != 0 {
                    print(&format!("`baton rollout resume {id}` continues it"));
                }
                let outcome = Outcome {
                    all: now.total,
                    done: now.done,
                    failed: now.failed,
                    // Only a baseline counts the machines that it skips towards the limit.
                    is_stopped: now.failed > now.failures
                        && (!now.runbook.is_empty() || now.status == Stopped),
                };
                return outcome.report(print);
            } else if (now.status == Paused) != is_paused {
                is_paused = !is_paused;
                print(&progress(&now));
            }
        }
    }
}
