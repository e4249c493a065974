//! Follows a bulk action, which a conductor runs, and reports its outcome.

use super::args::Output;
use super::login::WHOAMI;
use super::progress::{self, ImageBar};
use super::status::{cells, columns, display_text};
use super::{AdminClient, ClientError};
use baton_admin_types as wire;
use hyper::Method;
use serde::Serialize;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// Number of machines that the summary names for each cause: what fits on a line.
const NAMES_MAX: usize = 8;

impl AdminClient {
    /// Starts a bulk action, and prints its progress, each failure and the summary.
    pub(super) async fn run_bulk(
        &self,
        path: &str,
        body: &impl Serialize,
        out: Output<'_>,
    ) -> Result<(), ClientError> {
        let print = out.print;
        let last = RefCell::new(String::new());
        let remember = |line: &str| {
            last.replace(line.to_owned());
            print(line);
        };
        let begun = RefCell::new(BTreeSet::new());
        let progress = |node: &str, text: &str| {
            begun.borrow_mut().insert(node.to_owned());
            remember(&format!("{node}: {text}"));
        };
        let summary = tokio::select! {
            biased;
            Ok(()) = tokio::signal::ctrl_c() => return Err(interrupt(&begun.borrow())),
            summary = self.read_bulk(path, body, progress, &remember) => summary?,
        };
        out.result(&summary);
        if let Some(id) = summary.rollout {
            print(&format!(
                "rollout {id} has started; `baton rollout follow {id}` waits for its result"
            ));
            return Ok(());
        }
        progress::print_stages(&summary.stages, print);
        summary
            .erasures
            .iter()
            .for_each(|one| print(&describe_erasure(one)));
        let is_printed = |one: &wire::FailureCause| last.borrow().ends_with(&one.cause);
        if summary.failed > 1 || !summary.causes.iter().all(is_printed) {
            print_causes(&summary, print);
        }
        let result = match &summary.cancelled {
            Some(reason) => Err(ClientError::new(format!(
                "{reason}: {} of {} machines succeeded",
                summary.done, summary.total
            ))),
            None => Outcome::of(&summary).report(print),
        };
        self.learn_conductors().await;
        result
    }

    /// Has the conductor check the first request for each machine, and puts the refusals into the
    /// preview, with the effects of an edit.
    pub(super) async fn check_bulk(
        &self,
        path: &str,
        body: wire::BulkRequest,
        preview: &mut wire::BulkPreview,
    ) -> Result<(), ClientError> {
        let body = wire::BulkRequest {
            dry_run: true,
            ..body
        };
        let (effects, summary) = self.reports_of(path, &body, &|_| {}).await?;
        preview.refusals = summary.causes;
        if body.edit.is_some() {
            preview.effects = effects;
        }
        Ok(())
    }

    /// Starts a dry run, and prints each failure. Returns its reports, each with the machines that
    /// have it, and its last line.
    pub(super) async fn reports_of(
        &self,
        path: &str,
        body: &wire::BulkRequest,
        print: &dyn Fn(&str),
    ) -> Result<(Vec<wire::FailureCause>, wire::BulkSummary), ClientError> {
        let mut reports = BTreeMap::<String, Vec<_>>::new();
        let note = |node: &str, text: &str| {
            let nodes = reports.entry(text.to_owned()).or_default();
            nodes.push(node.into());
        };
        let summary = self.read_bulk(path, body, note, print).await?;
        let report = |(cause, nodes)| wire::FailureCause { cause, nodes };
        Ok((reports.into_iter().map(report).collect(), summary))
    }

    /// Starts a bulk action, prints its progress and each failure, and returns its last line.
    pub(super) async fn follow_bulk(
        &self,
        path: &str,
        body: &impl Serialize,
        print: &dyn Fn(&str),
    ) -> Result<wire::BulkSummary, ClientError> {
        let progress = |node: &str, text: &str| print(&format!("{node}: {text}"));
        self.read_bulk(path, body, progress, print).await
    }

    /// Like [`Self::follow_bulk`], but gives the node and the text of each report to `progress`.
    async fn read_bulk(
        &self,
        path: &str,
        body: &impl Serialize,
        mut progress: impl FnMut(&str, &str),
        print: &dyn Fn(&str),
    ) -> Result<wire::BulkSummary, ClientError> {
        let (mut reported, mut summary) = (0, None);
        let mut bar = ImageBar::default();
        let on_line = |line| {
            if !matches!(line, wire::BulkLine::Image(_)) {
                bar.clear();
            }
            match line {
                wire::BulkLine::Image(line) => bar.show(&line, print),
                wire::BulkLine::Progress(line) => progress(&line.node, &line.progress),
                wire::BulkLine::Result(result) => {
                    reported += 1;
                    if let Some(error) = &result.error {
                        print(&format!("{}: {error}", label(&result)));
                    }
                }
                wire::BulkLine::Summary(last) => summary = Some(last),
                wire::BulkLine::Other(_) => {}
            }
        };
        let response = self.client.post_for_lines(path, body, on_line).await;
        bar.clear();
        let lost = format!(
            "lost the conductor after {reported} machines; `baton nodes` shows the states of all"
        );
        let (status, refusal) = response.map_err(ClientError::because(lost.clone()))?;
        self.checked(status, refusal)?;
        // A conductor ends the stream of a user who has lost access.
        if summary.is_none()
            && let Ok((401, refusal)) = self.send(Method::GET, WHOAMI, None).await
        {
            self.checked(401, refusal)?;
        }
        summary.ok_or_else(|| ClientError::new(lost))
    }
}

/// Says what goes on after Ctrl-C, and ends the process by that signal, so that a shell's loop ends
/// too. Returns only if that fails.
fn interrupt(begun: &BTreeSet<String>) -> ClientError {
    let names = Vec::from_iter(begun.iter().map(String::as_str)).join(",");
    baton_terminal::output::print_error(&match begun.len() {
        0 => "\nInterrupted. baton begins no further machine; `baton lock list` shows work that has begun.".to_owned(),
        count => format!(
            "\nInterrupted. baton begins no further machine, but continues the running operation of those that it has begun ({count}).\nTo stop them: baton abort {names}"
        ),
    });
    drop(signal_hook::low_level::emulate_default_handler(
        signal_hook::consts::SIGINT,
    ));
    ClientError::new("interrupted")
}

/// Names a machine by its place in a file, by its node, or by both.
fn label(wire::MachineResult { node, place, .. }: &wire::MachineResult) -> String {
    match place {
        Some(place) if node.is_empty() || **node == **place => place.clone(),
        Some(place) => format!("{place}: {node}"),
        None => node.to_string(),
    }
}

/// Prints the failures in the last line of a bulk action, grouped by cause.
fn print_causes(summary: &wire::BulkSummary, print: &dyn Fn(&str)) {
    let causes = &summary.causes;
    if !causes.is_empty() {
        print("\nFailures by cause:");
    }
    for cause in causes {
        print(&describe(cause));
    }
}

/// Returns the number of machines and the cause, and the first names in a second line.
pub(super) fn describe(wire::FailureCause { cause, nodes }: &wire::FailureCause) -> String {
    let mut names: Vec<String> = nodes.iter().take(NAMES_MAX).map(display_text).collect();
    if nodes.len() > NAMES_MAX {
        names.push(format!("and {} more", nodes.len() - NAMES_MAX));
    }
    let (text, names) = (display_text(cause), names.join(" "));
    format!("{:>5}  {text}\n       {names}", nodes.len())
}

/// Returns the record of an erasure, with a line for each disk.
pub(super) fn describe_erasure(one: &wire::Erasure) -> String {
    let at = display_text(&one.created_at).replace('T', " ");
    let mut rows = vec![["DISK", "RESULT", "MODEL", "SERIAL", "GB"].map(str::to_owned)];
    rows.extend(one.disks.iter().map(|disk| {
        let gb = disk.size / 1_000_000_000;
        cells![disk.name, disk.result, disk.model, disk.serial_number, gb]
    }));
    let options = one
        .options
        .iter()
        .map(|(name, value)| format!("{name}={value}"));
    let warnings = one.warnings.iter().map(|text| format!("\nwarning: {text}"));
    format!(
        "{}: the agent's report of {}, at {at:.19} UTC; machine {}, requested by {}\n{}options: {}{}",
        one.node,
        one.step,
        display_text(&one.serial_number),
        display_text(&one.user),
        columns(&rows),
        Vec::from_iter(options).join(" "),
        String::from_iter(warnings),
    )
}

/// Describes the machines of a preview that would fail; empty if there are none.
pub(super) fn refusals(preview: &wire::BulkPreview) -> String {
    let causes = Vec::from_iter(preview.refusals.iter().map(describe));
    if causes.is_empty() {
        return String::new();
    }
    format!("These would fail:\n{}", causes.join("\n"))
}

/// Ends a dry run, with an error if a machine would fail.
pub(super) fn end_dry_run(preview: &wire::BulkPreview) -> Result<(), ClientError> {
    let causes = preview.refusals.iter();
    match causes.map(|cause| cause.nodes.len()).sum::<usize>() {
        0 => Ok(()),
        failed => Err(ClientError::new(format!(
            "{failed} of {} machines would fail",
            preview.matching
        ))),
    }
}

/// How many machines have succeeded and failed.
pub(super) struct Outcome {
    pub(super) all: usize,
    pub(super) done: usize,
    pub(super) failed: usize,
    pub(super) is_stopped: bool,
}

impl Outcome {
    pub(super) const fn of(summary: &wire::BulkSummary) -> Self {
        Self {
            all: summary.total,
            done: summary.done,
            failed: summary.failed,
            is_stopped: summary.stopped,
        }
    }

    pub(super) fn report(self, print: &dyn Fn(&str)) -> Result<(), ClientError> {
        let (all, done, failed) = (self.all, self.done, self.failed);
        let result = format!("{done} of {all} machines succeeded");
        if self.is_stopped {
            return Err(ClientError::new(format!(
                "stopped after {failed} failures: {result}"
            )));
        }
        if all > 1 || failed == 0 {
            print(&result);
        }
        if failed > 0 {
            return Err(ClientError::new(format!(
                "{failed} of {all} machines failed"
            )));
        }
        if done < all {
            let text = format!("{} of {all} machines have no result", all - done);
            return Err(ClientError::new(text));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_without_a_result_is_no_success() {
        let outcome = Outcome {
            all: 3,
            done: 2,
            failed: 0,
            is_stopped: false,
        };
        let error = outcome.report(&|_| {}).unwrap_err();
        assert_eq!(error.to_string(), "1 of 3 machines have no result");
    }
}
