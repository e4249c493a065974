//! `baton rollout`: shows, follows, pauses, resumes and cancels rollouts. A rollout runs a baseline
//! on many machines, in the cluster; `baton baseline --apply` starts one.

use super::args::{AdminArgs, ReportArgs};
use super::batch::Outcome;
use super::status::{columns, display_text, fields};
use super::{AdminClient, ClientError, list};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

const PATH: &str = "/admin/v1/rollouts";

const COLUMNS: [&str; 9] = [
    "id",
    "runbook",
    "status",
    "total",
    "waiting",
    "running",
    "done",
    "failed",
    "created_at",
];

/// How long `follow_rollout` waits for news. The cluster limits the time of each machine, so this
/// matters only for a rollout that has been paused and forgotten.
const NEWS_LIMIT: Duration = Duration::from_secs(365 * 24 * 3600);

/// `baton rollout`
#[derive(Debug, Subcommand)]
pub enum RolloutCommand {
    /// List the rollouts, the newest first. This is the default.
    List(ReportArgs),
    /// Show a rollout with its machines that are in progress or have failed.
    Show {
        /// The conductor and the output format.
        #[command(flatten)]
        report: ReportArgs,
        /// Number of the rollout.
        id: u32,
        /// List all its machines.
        #[arg(long)]
        all: bool,
    },
    /// Print the failures of a rollout until it ends. Exit with 1 unless all machines succeed.
    Follow(RolloutArgs),
    /// Start no further machine until `resume`. Machines in progress are finished.
    Pause(RolloutArgs),
    /// Continue a rollout that is paused, or that failures have stopped. Failed machines are not
    /// tried again.
    Resume(RolloutArgs),
    /// Never start a further machine. Machines in progress are finished.
    Cancel(RolloutArgs),
}

/// Arguments that name a rollout.
#[derive(Debug, Args)]
pub struct RolloutArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// Number of the rollout.
    id: u32,
}

fn table<const N: usize>(keys: [&str; N], rows: &[Value]) -> String {
    let header = keys.map(|key| key.replace('_', " ").to_uppercase());
    let rows = rows.iter().map(|row| fields(row, keys));
    columns(&Vec::from_iter([header].into_iter().chain(rows)))
}

fn progress(rollout: &Value) -> String {
    let [id, status] = fields(rollout, ["id", "status"]);
    let counts = ["waiting", "running", "done", "failed"];
    let counts = counts.map(|key| format!("{} {key}", rollout[key]));
    format!("rollout {id} is {status}: {}", counts.join(", "))
}

impl RolloutCommand {
    pub(super) async fn run(self, print: &dyn Fn(&str)) -> Result<(), ClientError> {
        let order = async |RolloutArgs { admin, id }, verb: &str| {
            let path = format!("{PATH}/{id}/{verb}");
            let rollout = admin.operator()?.post(&path, json!({})).await?;
            Ok::<_, ClientError>(progress(&rollout))
        };
        let text = match self {
            Self::List(ReportArgs { admin, form }) => {
                let report = admin.operator()?.get(PATH).await?;
                match list(&report["rollouts"]) {
                    _ if form.is_json() => format!("{report:#}"),
                    [] => "there is no rollout; `baton baseline --apply` starts one".to_owned(),
                    all => table(COLUMNS, all),
                }
            }
            Self::Show { report, id, all } => {
                let query = if all { "?machines=all" } else { "" };
                let path = format!("{PATH}/{id}{query}");
                let rollout = report.admin.operator()?.get(&path).await?;
                let head = table(COLUMNS, std::slice::from_ref(&rollout));
                match list(&rollout["machines"]) {
                    _ if report.form.is_json() => format!("{rollout:#}"),
                    [] => head,
                    rows => head + "\n" + &table(["name", "stage", "since", "error"], rows),
                }
            }
            Self::Follow(RolloutArgs { admin, id }) => {
                let operator = admin.operator()?;
                let rollout = operator.get(&format!("{PATH}/{id}")).await?;
                return operator.follow_rollout(&rollout, print).await;
            }
            Self::Pause(args) => order(args, "pause").await?,
            Self::Resume(args) => order(args, "resume").await?,
            Self::Cancel(args) => order(args, "cancel").await?,
        };
        print(&text);
        Ok(())
    }
}

impl AdminClient {
    /// Creates a rollout, and follows it to its end.
    pub(super) async fn roll_out(
        &self,
        request: Value,
        print: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let rollout = self.post(PATH, request).await?;
        let id = &rollout["id"];
        print(&format!(
            "rollout {id} has started, and goes on if this command ends; `baton rollout pause {id}` pauses it"
        ));
        self.follow_rollout(&rollout, print).await
    }

    /// Prints each failure and each change of the status, until no machine is in progress and none
    /// will be started.
    async fn follow_rollout(
        &self,
        rollout: &Value,
        print: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let id = display_text(&rollout["id"]);
        let path = format!("{PATH}/{id}");
        let brief = format!("{path}?machines=none");
        let has_ended = |now: &Value| {
            now["running"] == 0 && now["status"] != "running" && now["status"] != "paused"
        };
        let (mut printed, mut is_paused) = (BTreeSet::new(), false);
        let lost = || {
            ClientError::because(format!(
                "lost sight of rollout {id}, which the cluster continues; run `baton rollout follow {id}` with another conductor"
            ))
        };
        loop {
            let has_news = |now: &Value| {
                has_ended(now)
                    || now["failed"].as_u64() > Some(printed.len() as u64)
                    || (now["status"] == "paused") != is_paused
            };
            let news = self.poll_until(&brief, NEWS_LIMIT, has_news).await;
            news.map_err(lost())?;
            let now = self.poll_until(&path, NEWS_LIMIT, |_| true).await;
            let now = now.map_err(lost())?;
            for machine in list(&now["machines"]) {
                let [name, error] = fields(machine, ["name", "error"]);
                if machine["error"].is_string() && printed.insert(name.clone()) {
                    print(&format!("{name}: {error}"));
                }
            }
            if now["status"] == "cancelled" && has_ended(&now) {
                return Err(ClientError::new(progress(&now)));
            } else if has_ended(&now) {
                if now["status"] == "stopped" && now["waiting"] != 0 {
                    print(&format!("`baton rollout resume {id}` continues it"));
                }
                let mut result = now.clone();
                result["stopped"] = (now["failed"].as_u64() > now["failures"].as_u64()).into();
                return Outcome::of(&result).report(print);
            } else if (now["status"] == "paused") != is_paused {
                is_paused = !is_paused;
                print(&progress(&now));
            }
        }
    }
}
