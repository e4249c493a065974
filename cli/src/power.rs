//! `baton power`: asks the user for confirmation, requests a bulk action from a conductor, and
//! prints the results.
//!
//! A bulk action is one request that changes the power state of all selected machines. The command
//! first fetches a preview from the conductor, which lists the machines that the action would
//! affect.

mod legacy;

use super::args::names;
use super::batch::Outcome;
use super::nodes::{Node, matching, select_query};
use super::screen::confirm;
use super::status::display_text;
use super::{AdminClient, ClientError, is_unknown_path, list};
use baton_model::node::power::PowerRequest;
use clap::ValueEnum as _;
use clap_complete::engine::ArgValueCompleter;
use hyper::Method;
use serde_json::{Value, json};
use std::io::IsTerminal as _;

/// The power actions of `baton power`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum PowerAction {
    /// Power on.
    On,
    /// Power off immediately.
    Off,
    /// Hard reboot.
    Reboot,
    /// Shut down the operating system gracefully.
    SoftOff,
    /// Reboot the operating system gracefully.
    SoftReboot,
}

impl PowerAction {
    const fn request(self) -> PowerRequest {
        match self {
            Self::On => PowerRequest::On,
            Self::Off => PowerRequest::Off,
            Self::Reboot => PowerRequest::Reboot,
            Self::SoftOff => PowerRequest::SoftOff,
            Self::SoftReboot => PowerRequest::SoftReboot,
        }
    }
}

/// The arguments of `baton power`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct PowerArgs {
    /// The power action.
    action: PowerAction,
    /// Node names or patterns, such as `rack1-*` or `node[01-40]`, and filters, such as `rack=r12`
    /// or `power=off`. Nodes in maintenance are skipped unless you give their exact names.
    #[arg(required = true, value_name = "SELECTOR", add = ArgValueCompleter::new(names))]
    select: Vec<String>,
    /// List the selected machines and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// With `off`: include machines in maintenance, end running operations, and do not stop
    /// after failures.
    #[arg(long, conflicts_with_all = ["at_once", "failures"])]
    emergency: bool,
    /// With `--emergency`: if the conductor cannot reach a majority, switch the machines off from
    /// its local records.
    #[arg(long, requires = "emergency")]
    without_majority: bool,
    /// Skip the confirmation prompt, which appears for more than one machine. There is no prompt if
    /// standard input is not a terminal, as in a pipe or with `ssh HOST baton power`.
    #[arg(long, short)]
    yes: bool,
    /// Maximum number of concurrent power actions.
    #[arg(long, value_name = "N", default_value_t = 50)]
    at_once: usize,
    /// Number of failures to tolerate. After one more, no further action is started.
    #[arg(long, value_name = "N", default_value_t = 5)]
    failures: usize,
}

impl PowerArgs {
    fn selector(&self) -> String {
        self.select.join(" ")
    }

    fn path(&self) -> String {
        let action = self.action.to_possible_value();
        let action = action.as_ref().map_or("", |value| value.get_name());
        let emergency = if self.emergency { "emergency-" } else { "" };
        format!("/admin/v1/bulk/{emergency}{action}")
    }

    /// Shows the preview and, for more than one machine, asks for confirmation. Returns whether to
    /// proceed.
    fn review(
        &self,
        preview: &Value,
        print: &dyn Fn(&str),
        warn: &dyn Fn(&str),
    ) -> Result<bool, ClientError> {
        if let Some(warning) = preview["warning"].as_str() {
            warn(warning);
        }
        if preview["skipped"].as_u64() > Some(0) {
            warn(&format!(
                "skipped machines in maintenance: {}; name a machine to include it",
                preview["skipped"]
            ));
        }
        let count = matching(preview);
        if count == 0 {
            let select = self.selector();
            return Err(ClientError::new(format!("no node matches `{select}`")));
        }
        if self.dry_run {
            let names: Vec<String> = list(&preview["names"]).iter().map(display_text).collect();
            print(&names.join("\n"));
            print(&format!("{count} machines; nothing was changed"));
            return Ok(false);
        }
        let emergency = if self.emergency { "emergency " } else { "" };
        let what = format!("{emergency}{}", self.action.request());
        if count > 1 && !self.yes && !confirm(&question_of(&what, preview)) {
            return Err(ClientError::new("nothing was changed"));
        }
        Ok(true)
    }
}

/// Describes these nodes in the format of a conductor's preview.
fn preview_of(nodes: &[Node]) -> Value {
    let count = |is: fn(&Node) -> bool| nodes.iter().filter(|node| is(node)).count();
    json!({
        "names": nodes.iter().map(|node| node.name.as_str()).collect::<Value>(),
        "active": count(|node| node.state == "active"),
        "protected": count(|node| node.is_protected),
        "in_maintenance": count(|node| node.is_in_maintenance),
    })
}

/// Returns the confirmation prompt for applying the action `what` to these machines.
pub(super) fn question(what: &str, nodes: &[Node]) -> String {
    question_of(what, &preview_of(nodes))
}

fn question_of(what: &str, preview: &Value) -> String {
    let special = ["active", "protected", "in_maintenance", "locked"].map(|key| {
        let count = preview[key].as_u64().filter(|count| *count > 0)?;
        Some(format!("{count} {}", key.replace('_', " ")))
    });
    let special: Vec<String> = special.into_iter().flatten().collect();
    let special = if special.is_empty() {
        String::new()
    } else {
        format!(" ({})", special.join(", "))
    };
    let count = matching(preview);
    format!("{what}: {count} machines{special}?")
}

impl AdminClient {
    /// Carries out the power action in `args`, and prints each failure and the result.
    pub(super) async fn power(
        &self,
        args: PowerArgs,
        print: &dyn Fn(&str),
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        if args.emergency && args.action != PowerAction::Off {
            return Err(ClientError::new("--emergency works only with `off`"));
        }
        if args.selector().trim().is_empty() {
            // This typically comes from an empty variable in a script.
            let text = "the selector is empty; `*` selects all nodes";
            return Err(ClientError::new(text));
        }
        let path = args.path();
        // Only a dry run prints the names, which can be too many for one response.
        let limit = if args.dry_run { "" } else { "&limit=0" };
        let query = format!("{path}?{}{limit}", select_query(&args.selector()));
        let (status, preview) = self.send(Method::GET, &query, None).await?;
        if is_unknown_path(status, &preview) {
            return self.power_by_node(&args, print, warn).await;
        }
        let preview = self.checked(status, preview)?;
        if !args.review(&preview, print, warn)? {
            return Ok(());
        }
        // The digest identifies the list of machines in the preview. If the request has a digest,
        // the conductor acts only if the selector still matches exactly those machines. That
        // matters only if a person has confirmed the list, so the digest is sent only then. An
        // emergency power-off never sends it, because a changed list must not prevent that action.
        let is_confirmed = !args.yes && !args.emergency && std::io::stdin().is_terminal();
        let mut body = json!({
            "select": args.selector(),
            "digest": is_confirmed.then_some(&preview["digest"]),
            "at_once": args.at_once,
            "failures": args.failures,
        });
        // Earlier versions refuse a request that has this field.
        if args.without_majority {
            body["without_majority"] = true.into();
        }
        Outcome::of(&self.follow_bulk(&path, &body, print).await?).report(print)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_question_names_what_is_special() {
        let preview =
            json!({"names": ["a", "b"], "active": 1, "protected": 0, "in_maintenance": 2});
        assert_eq!(
            question_of("power off", &preview),
            "power off: 2 machines (1 active, 2 in maintenance)?"
        );
    }
}
