//! `baton power`: asks the user for confirmation, requests a bulk action from a conductor, and
//! prints the results.
//!
//! A bulk action is one request that changes the power state of all selected machines. The command
//! first fetches a preview from the conductor, which lists the machines that the action would
//! affect.

use super::args::{Output, names};
use super::batch::{Outcome, end_dry_run, refusals};
use super::status::display_text;
use super::{AdminClient, ClientError};
use crate::args::selector;
use crate::screen::Scope;
use baton_admin_types as wire;
use baton_admin_types::Impact;
use baton_model::node::power::PowerRequest;
use clap::ValueEnum as _;
use clap_complete::engine::ArgValueCompleter;

/// The power actions of `baton power`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum PowerAction {
    /// Power on.
    On,
    /// Cut the power immediately, without a shutdown of the operating system.
    Off,
    /// Reboot immediately, without a shutdown of the operating system.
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
    /// or `power=off`. baton skips a node in maintenance unless you give the node's exact name.
    /// A start of several names skips those with a leak, and those in a user's maintenance unless
    /// all are protected.
    #[arg(required = true, value_name = "SELECTOR", add = ArgValueCompleter::new(names))]
    select: Vec<String>,
    /// List the selected machines, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// With `off`: make an emergency stop. An emergency stop includes machines in maintenance, ends
    /// running operations, and continues after any number of failures.
    #[arg(long, conflicts_with_all = ["at_once", "failures"])]
    emergency: bool,
    /// With `--emergency`: power off the machines even if the conductor cannot reach a majority.
    /// The conductor then uses its own copy of the records.
    #[arg(long, requires = "emergency")]
    without_majority: bool,
    /// With `--emergency`: keep the machines off, and refuse every request to power them on, until
    /// `baton lift lockout`.
    #[arg(long, requires = "emergency", conflicts_with = "without_majority")]
    lockout: bool,
    /// Skip a machine that is in maintenance or has a coolant leak, even if you give the node's
    /// exact name. Also skip a name that no node has, with a warning.
    #[arg(long, conflicts_with = "emergency")]
    skip_protected: bool,
    /// Skip the confirmation prompt, which appears for more than one machine. There is no prompt if
    /// standard input is not a terminal, as in a pipe or with `ssh HOST baton power`.
    #[arg(long, short)]
    yes: bool,
    /// Maximum number of power actions that run at the same time.
    #[arg(long, value_name = "N", default_value_t = 50)]
    at_once: usize,
    /// Number of failures to tolerate. After one more failure, baton skips the remaining machines.
    #[arg(long, value_name = "N", default_value_t = 5)]
    failures: usize,
}

impl PowerArgs {
    fn selector(&self) -> String {
        self.select.join(" ")
    }

    fn path(&self) -> String {
        if self.lockout {
            return "/admin/v1/bulk/lockout".to_owned();
        }
        let action = self.action.to_possible_value();
        let action = action.as_ref().map_or("", |value| value.get_name());
        let emergency = if self.emergency { "emergency-" } else { "" };
        format!("/admin/v1/bulk/{emergency}{action}")
    }

    /// Shows the warnings of the preview, and in a dry run its machines.
    fn show(
        &self,
        preview: &wire::BulkPreview,
        print: &dyn Fn(&str),
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        if let Some(warning) = preview.warning.as_deref() {
            warn(warning);
        }
        if preview.skipped > 0 {
            warn(&format!(
                "skipped machines in maintenance or with a leak: {}; name a machine to include it",
                preview.skipped
            ));
        }
        let count = preview.matching;
        if count == 0 {
            let select = self.selector();
            return Err(ClientError::new(format!("no node matches `{select}`")));
        }
        if self.dry_run {
            let names: Vec<String> = preview.names.iter().map(display_text).collect();
            print(format!("{}\n{}", names.join("\n"), refusals(preview)).trim_end());
            print(&format!("{count} machines; nothing was changed"));
        }
        Ok(())
    }

    /// Asks for confirmation of more than one machine, and returns the digest for the request.
    fn confirm(
        &self,
        operator: &AdminClient,
        preview: &wire::BulkPreview,
    ) -> Result<Option<String>, ClientError> {
        if preview.matching < 2 || self.yes {
            return Ok(None);
        }
        let emergency = if self.emergency { "emergency " } else { "" };
        let what = format!("{emergency}{}", self.action.request());
        let is_paced = !self.emergency && self.action != PowerAction::On;
        let pace = is_paced.then(|| pace_of(preview, self.at_once, self.failures));
        let question = pace.unwrap_or_default() + &question_of(&what, preview);
        let scope = match self.emergency {
            true => Scope::Emergency,
            false => Scope::Preview(Some(preview.digest.clone())),
        };
        operator.confirm(&question, scope)
    }
}

/// Returns a line for a question about several machines, if some are in use.
pub(super) fn pace_of(preview: &wire::BulkPreview, at_once: usize, failures: usize) -> String {
    if preview.active == 0 || preview.matching < 2 {
        return String::new();
    }
    let down = preview.active.min(at_once.max(1));
    let end = match failures.saturating_add(1) {
        count if count >= preview.matching => "No number of failures stops the command".to_owned(),
        1 => "The command stops after 1 failure".to_owned(),
        count => format!("The command stops after {count} failures"),
    };
    let down = match preview.active {
        1 => "The machine in use goes down".to_owned(),
        active => {
            format!("Up to {down} of the {active} machines in use go down at once (--at-once)")
        }
    };
    format!("{down}. {end} (--failures).\n")
}

/// Returns the confirmation prompt for applying the action `what` to these machines.
pub(super) fn question_of(what: &str, preview: &wire::BulkPreview) -> String {
    let special = [
        (preview.active, "active"),
        (preview.protected, "protected"),
        (preview.in_maintenance, "in maintenance"),
        (preview.locked, "locked"),
    ];
    let special = special.map(|(count, what)| (count > 0).then(|| format!("{count} {what}")));
    let special: Vec<String> = special.into_iter().flatten().collect();
    let special = if special.is_empty() {
        String::new()
    } else {
        format!(" ({})", special.join(", "))
    };
    let count = preview.matching;
    let plural = if count == 1 { "" } else { "s" };
    format!("{what}: {count} machine{plural}{special}?")
}

impl AdminClient {
    /// Carries out the power action in `args`, and prints each failure and the result.
    pub(super) async fn power(
        &self,
        args: PowerArgs,
        out: Output<'_>,
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let print = out.print;
        if args.emergency && args.action != PowerAction::Off {
            return Err(ClientError::new("--emergency works only with `off`"));
        }
        selector(
            &args.select,
            if args.emergency {
                Impact::Stops
            } else {
                Impact::Changes
            },
        )?;
        let path = args.path();
        // Only a dry run prints the names, which can be too many for one response.
        let (select, limit) = (args.selector(), (!args.dry_run).then_some(0));
        let query = wire::PreviewQuery {
            select,
            limit,
            skip_unknown: args.skip_protected,
            keep_data: false,
            mirror: false,
            network: None,
        };
        let mut preview = self.bulk_preview(&path, &query).await?;
        let body = || wire::BulkRequest {
            without_majority: args.without_majority,
            skip_protected: args.skip_protected,
            at_once: args.at_once,
            failures: args.failures,
            ..wire::BulkRequest::new(args.selector())
        };
        if args.dry_run && !args.emergency {
            self.check_bulk(&path, body(), &mut preview).await?;
        }
        args.show(&preview, print, warn)?;
        if args.dry_run {
            out.result(&preview);
            return end_dry_run(&preview);
        }
        let body = wire::BulkRequest {
            digest: args.confirm(self, &preview)?,
            as_of: Some(preview.as_of),
            ..body()
        };
        let summary = self.follow_bulk(&path, &body, print).await?;
        out.result(&summary);
        Outcome::of(&summary).report(print)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pace_says_how_many_go_down_and_what_stops_the_command() {
        let of = |active, at_once, failures| {
            let preview = wire::BulkPreview {
                matching: 35,
                active,
                ..Default::default()
            };
            pace_of(&preview, at_once, failures)
        };
        assert!(of(26, 50, 5).starts_with("Up to 26 of the 26 machines in use go down at once"));
        assert!(of(26, 2, 5).contains("2 of the 26") && of(26, 2, 5).contains("after 6 failures"));
        assert!(of(26, 2, 40).contains("No number of failures"));
        assert_eq!(of(0, 50, 5), "");
    }

    #[test]
    fn the_question_names_what_is_special() {
        let preview = wire::BulkPreview {
            matching: 2,
            active: 1,
            in_maintenance: 2,
            ..Default::default()
        };
        assert_eq!(
            question_of("power off", &preview),
            "power off: 2 machines (1 active, 2 in maintenance)?"
        );
    }
}
