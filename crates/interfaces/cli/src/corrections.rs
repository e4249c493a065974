//! `baton corrections`: shows and controls power corrections. In a correction, power sync switches
//! a machine back to its expected power state.
//!
//! An operator can suspend all corrections; this is called a hold. For a machine that power sync
//! has left uncorrected, the operator either resumes the correction or accepts the present power
//! state.

use super::args::{AdminArgs, FormatArgs, ReportArgs};
use super::status::{cells, columns, display_text};
use super::{AdminClient, ClientError};
use crate::args::selector;
use crate::screen::Scope;
use baton_admin_types as wire;
use baton_admin_types::Impact;
use baton_model::node::held::HoldReason;
use clap::{Args, Subcommand};

const AFTER_RESTORE: &str = "`resume` skips the machines with HELD restore, which may be in use. Run \
     `baton adopt NAME` for a machine that is in use; `accept` allows baton to erase the machine";

/// `baton corrections`
#[derive(Debug, Subcommand)]
pub enum CorrectionsCommand {
    /// Show whether power sync makes corrections, and list the held nodes. The correction of a held
    /// node waits for `resume` or `accept`. This is the default.
    List(ReportArgs),
    /// Put a hold on all corrections in the cluster, for example before planned work. Power sync
    /// still reads and records the power states.
    Hold {
        /// The conductor.
        #[command(flatten)]
        admin: AdminArgs,
        /// As text or JSON.
        #[command(flatten)]
        form: FormatArgs,
        /// The reason for the hold. `baton status` and the dashboard show the reason.
        #[arg(long)]
        reason: String,
        /// End the hold after this time, such as `30m`, `4h` or `2d`. No machine is powered on when
        /// the hold expires. Default: the hold lasts until the next `baton corrections resume`.
        #[arg(long = "for", value_name = "DURATION")]
        duration: Option<String>,
    },
    /// Power the machines of held nodes off or on, to match their expected power state. baton
    /// limits the rate of power-ons in each rack. Without a selector, the command also ends the
    /// hold on corrections.
    Resume(DecisionArgs),
    /// Accept the present power state of held nodes, and switch no machine. After a restore, a
    /// machine that was free in the backup may be in use; the command includes such a machine only
    /// if you give a selector.
    Accept(DecisionArgs),
}

/// Arguments of `resume` and `accept`.
#[derive(Debug, Args)]
pub struct DecisionArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// As text or JSON.
    #[command(flatten)]
    form: FormatArgs,
    /// Node names, patterns and filters, such as `rack=r12` or `held=outage`. Default: all held
    /// nodes.
    #[arg(value_name = "SELECTOR")]
    select: Vec<String>,
    /// List the selected machines, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt, which appears on a terminal for more than one machine.
    #[arg(long, short)]
    yes: bool,
}

/// The API verb and the messages of `resume` or `accept`.
struct Decision {
    verb: &'static str,
    question: &'static str,
    result: &'static str,
}

const RESUME: Decision = Decision {
    verb: "resume",
    question: "switch to the expected power state",
    result: "are being switched; `baton corrections` shows the progress",
};

const ACCEPT: Decision = Decision {
    verb: "accept",
    question: "keep the present power state",
    result: "keep their power state",
};

impl CorrectionsCommand {
    pub(super) async fn run(self, warn: &dyn Fn(&str)) -> Result<String, ClientError> {
        match self {
            Self::List(ReportArgs { admin, form }) => {
                let path = "/admin/v1/corrections";
                admin.operator()?.report(path, form.is_json(), table).await
            }
            Self::Hold {
                admin,
                form,
                reason,
                duration,
            } => {
                let duration = duration.as_deref().map(baton_model::duration::parse);
                let duration = duration.transpose().map_err(ClientError::new)?;
                let duration_s = duration
                    .map(|duration| duration.as_secs().try_into())
                    .transpose();
                let duration_s = duration_s.map_err(|_| ClientError::new("--for is too long"))?;
                let request = wire::HoldRequest { reason, duration_s };
                let path = "/admin/v1/corrections/hold";
                let result: wire::HoldResult = admin.operator()?.call(path, &request).await?;
                let text = result
                    .hold
                    .as_ref()
                    .map_or_else(|| "the hold has ended".to_owned(), held);
                Ok(form.either(&result, text))
            }
            Self::Resume(args) => args.admin.operator()?.decide(&RESUME, &args, warn).await,
            Self::Accept(args) => args.admin.operator()?.decide(&ACCEPT, &args, warn).await,
        }
    }
}

impl AdminClient {
    async fn decide(
        &self,
        decision: &Decision,
        args: &DecisionArgs,
        warn: &dyn Fn(&str),
    ) -> Result<String, ClientError> {
        let path = format!("/admin/v1/corrections/{}", decision.verb);
        let select = (!args.select.is_empty())
            .then(|| selector(&args.select, Impact::Changes))
            .transpose()?;
        self.warn_of_patterns(select.as_deref().unwrap_or_default(), warn)
            .await;
        let body = |dry_run: bool, digest| wire::DecisionRequest {
            select: select.clone(),
            dry_run,
            digest,
        };
        let mut response: wire::DecisionResult = self.call(&path, &body(true, None)).await?;
        if !args.dry_run {
            let count = response.names.len();
            let question = format!("{}: {count} machines?", decision.question);
            let digest = match count > 1 && !args.yes {
                true => self.confirm(&question, Scope::Preview(response.digest))?,
                false => None,
            };
            response = self.call(&path, &body(false, digest)).await?;
        }
        for node in &response.skipped {
            let (name, why) = (display_text(&node.name), display_text(&node.why));
            warn(&format!("skipped {name}: {why}"));
        }
        let names = &response.names;
        let mut lines = Vec::new();
        if args.dry_run {
            lines.extend(names.iter().map(display_text));
            lines.push(format!("{} machines; nothing was changed", names.len()));
        } else {
            lines.extend(response.ends_hold.then(|| "the hold has ended".to_owned()));
            lines.push(match names.len() {
                0 => format!("there is no machine to {}", decision.verb),
                count => format!("{count} machines {}", decision.result),
            });
            lines.extend(response.hold.as_ref().map(held));
        }
        Ok(args.form.either(&response, lines.join("\n")))
    }
}

fn held(hold: &wire::Hold) -> String {
    let (reason, since) = (&hold.reason, display_text(&hold.since));
    let until = hold.until.as_deref();
    let until = until.unwrap_or("`baton corrections resume`");
    format!("corrections are held since {since}, until {until}: {reason}")
}

fn table(report: &wire::Corrections) -> String {
    let mut lines = Vec::from_iter(report.hold.as_ref().map(held));
    if report.braked {
        lines.push("the brake has stopped corrections: many machines differed at once".to_owned());
    }
    if lines.is_empty() {
        lines.push("corrections are neither held nor stopped by the brake".to_owned());
    }
    for (count, what) in [
        (report.queued, "wait for their turn to be switched"),
        (
            report.unreachable,
            "will be listed when their BMCs respond again",
        ),
        (
            report.total,
            "wait for `baton corrections resume` or `accept`",
        ),
    ] {
        if count > 0 {
            lines.push(format!("{count} machines {what}"));
        }
    }
    let nodes = &report.nodes;
    let mut holds = nodes.iter().flat_map(|node| &node.held);
    if holds.any(|held| held.reason == HoldReason::Restore.as_str()) {
        lines.push(AFTER_RESTORE.to_owned());
    }
    if !nodes.is_empty() {
        let power = |state: Option<&String>| state.map(|state| state.replace("power ", ""));
        let mut rows =
            vec![["NAME", "RACK", "POWER", "EXPECTED", "HELD", "SINCE", ""].map(str::to_owned)];
        rows.extend(nodes.iter().map(|node| {
            let held = node.held.as_ref();
            cells![
                node.name,
                node.rack,
                power(node.power_state.as_ref()),
                power(held.map(|held| &held.expected)),
                held.map(|held| &held.reason),
                held.map(|held| &held.since),
                held.and_then(|held| held.fault.as_deref())
                    .unwrap_or_default()
            ]
        }));
        lines.push(format!("\n{}", columns(&rows).trim_end()));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_restored_machine_gets_its_own_advice() {
        for reason in HoldReason::ALL {
            let held =
                json!({"expected": "power off", "reason": reason.as_str(), "explanation": ""});
            let report = json!({
                "braked": false, "queued": 0, "unreachable": 0, "total": 1,
                "nodes": [{"name": "n1", "rack": "r1", "held": held}],
            });
            let text = table(&serde_json::from_value(report).unwrap());
            assert_eq!(text.contains("baton adopt"), reason == HoldReason::Restore);
        }
    }
}
