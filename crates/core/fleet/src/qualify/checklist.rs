//! One qualification: collects the results of its checks, and tells the client.

use super::Options;
use super::steps::Until;
use super::subject::Subject;
use baton_admin_types::{CheckResult, Qualification, QualifyLine};
use baton_model::driver::BmcTarget;
use baton_model::machine::BmcError;
use baton_model::node::edit::Refused;
use baton_model::node::record::NodeRecord;
use baton_model::qualification::{Check, Level, Verdict};
use baton_model::text::one_line;
use serde::Serialize;
use serde_json::json;
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, timeout, timeout_at};

/// The time for a call that does not go through the node's actor, as for a periodic read.
pub(super) const CALL_LIMIT: Duration = Duration::from_secs(60);
/// The time for the largest transcript at 1 Mbit/s.
const SEND_LIMIT: Duration = Duration::from_mins(5);
/// Room for the error of a BMC and the advice.
const DETAIL_CHARS_MAX: usize = 1000;

const SLOW_POWER: &str =
    "If the machine is only slow, increase `[conductor] power_state_change_timeout`";

/// Each check but the restoration, with its level and what may help after a failure. The errors of
/// BMC calls have their own advice.
#[rustfmt::skip]
const CHECKS: [(Check, Level, &str); 20] = [
    (Check::Login, Level::Read, ""),
    (Check::PowerState, Level::Read, "Unless the machine was being switched, set `[conductor] force_power_state_during_sync` to false"),
    (Check::Identity, Level::Read, ""),
    (Check::Firmware, Level::Read, ""),
    (Check::Inventory, Level::Read, "The inspect_interface `agent` does not need it"),
    (Check::BootSettings, Level::Read, ""),
    (Check::VirtualDrives, Level::Read, "The boot_interface `ipxe` does not need them"),
    (Check::Sensors, Level::Read, ""),
    (Check::EventLog, Level::Read, ""),
    (Check::BootDevice, Level::Boot, "With the management_interface `noop`, the firmware's own order applies"),
    (Check::PowerOn, Level::Boot, SLOW_POWER),
    (Check::Console, Level::Boot, "Check the console redirection in the BMC and the BIOS"),
    (Check::Events, Level::Boot, "baton then sees changes only at `[conductor] sync_power_state_interval`"),
    (Check::OneTimeBoot, Level::Boot, "After a cleaning, the machine may boot the same device again"),
    (Check::Reboot, Level::Boot, SLOW_POWER),
    (Check::PowerOff, Level::Boot, SLOW_POWER),
    (Check::EndSession, Level::Boot, "A takeover needs this to stop a delayed command; check that the account is an administrator"),
    (Check::NetworkBoot, Level::Boot, "`baton doctor NODE` checks the boot files, and --timeout waits longer"),
    (Check::MediaBoot, Level::Boot, "`baton doctor NODE` checks the boot files, and --timeout waits longer"),
    (Check::Erase, Level::Erase, ""),
];

/// What a check has observed, or why it has not passed.
pub(super) type Outcome = Result<String, NotPassed>;

#[derive(Clone)]
pub(super) struct NotPassed(pub(super) Verdict, pub(super) String);

pub(super) fn failed(cause: impl Into<String>) -> NotPassed {
    NotPassed(Verdict::Failed, cause.into())
}

pub(super) fn not_offered(cause: impl Into<String>) -> NotPassed {
    NotPassed(Verdict::NotOffered, cause.into())
}

pub(super) fn not_tried(cause: impl Into<String>) -> NotPassed {
    NotPassed(Verdict::NotTried, cause.into())
}

impl From<Refused> for NotPassed {
    fn from(refused: Refused) -> Self {
        match refused.status {
            400 => not_offered(refused.text),
            500 => failed(refused.text),
            // A lock, an intervention or an outage says nothing about the machine.
            _ => not_tried(refused.text),
        }
    }
}

impl From<BmcError> for NotPassed {
    fn from(error: BmcError) -> Self {
        match error {
            BmcError::Unsupported { .. } => not_offered(error.to_string()),
            _ => failed(error.to_string()),
        }
    }
}

/// Returns the name of a check, a level or a verdict.
pub(super) fn name(value: impl Serialize) -> String {
    json!(value).as_str().unwrap_or_default().to_owned()
}

pub(super) fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f32())
}

pub(super) struct Checklist {
    pub(super) subject: Subject,
    pub(super) target: BmcTarget,
    pub(super) options: Options,
    pub(super) result: Qualification,
    reported: Vec<Check>,
    lines: Sender<QualifyLine>,
}

impl Checklist {
    pub(super) fn new(
        subject: Subject,
        target: BmcTarget,
        options: Options,
        lines: Sender<QualifyLine>,
    ) -> Self {
        let result = Qualification {
            level: name(options.level),
            ..Qualification::default()
        };
        Self {
            subject,
            target,
            options,
            result,
            reported: Vec::new(),
            lines,
        }
    }

    /// Fails if the checks must end. No request is ever cancelled, because it could then take
    /// effect after the restoration.
    pub(super) fn go_on(&self) -> Result<(), NotPassed> {
        let node = self.subject.node()?;
        if self.lines.is_closed() {
            return Err(not_tried("the client has disconnected"));
        } else if let Some(reason) = self.subject.qualifier.backend.stop_reason() {
            return Err(not_tried(&*reason));
        }
        if self.options.level > Level::Read {
            self.subject.check_undisturbed(&node)?;
        } else {
            self.subject.check_same_machine(&node)?;
        }
        Ok(())
    }

    /// Fails unless this check is to run.
    pub(super) fn begin(&self, check: Check) -> Result<(), NotPassed> {
        if self.options.skip.contains(&check) {
            return Err(not_tried("skipped"));
        }
        self.go_on()
    }

    pub(super) async fn pause(&self, time: Duration) -> Result<(), NotPassed> {
        timeout(time, self.lines.closed()).await.unwrap_or_default();
        self.go_on()
    }

    /// Waits until `is_reached` is true for the node, or the checks must end.
    pub(super) async fn until(&self, is_reached: fn(&NodeRecord) -> bool) -> Result<(), NotPassed> {
        let subject = &self.subject;
        let checked = |node: &NodeRecord| {
            subject.check_undisturbed(node).and_then(|()| {
                match subject.qualifier.backend.stop_reason() {
                    Some(reason) => Err(Refused::new(412, &*reason)),
                    None => Ok(is_reached(node)),
                }
            })
        };
        tokio::select! {
            biased;
            () = self.lines.closed() => self.go_on(),
            result = subject.run(Until(subject, checked)) => Ok(result?),
        }
    }

    pub(super) fn progress(&self, text: &str) {
        let progress = text.to_owned();
        drop(self.lines.try_send(QualifyLine::Progress { progress }));
    }

    /// Returns whether the check has passed.
    pub(super) fn report(&mut self, check: Check, outcome: Outcome) -> bool {
        let (verdict, mut detail) = match outcome {
            Ok(seen) => (Verdict::Passed, seen),
            Err(NotPassed(verdict, cause)) => (verdict, cause),
        };
        let row = CHECKS
            .iter()
            .find(|row| row.0 == check && !row.2.is_empty());
        if let (Verdict::Failed, Some((.., advice))) = (verdict, row) {
            detail = format!("{}. {advice}", detail.trim_end_matches('.'));
        }
        let result = CheckResult {
            check: name(check),
            verdict: name(verdict),
            detail: one_line(&detail, DETAIL_CHARS_MAX),
        };
        self.reported.push(check);
        self.result.checks.push(result.clone());
        drop(self.lines.try_send(QualifyLine::Check(result)));
        verdict == Verdict::Passed
    }

    /// Reports a check on which all later ones depend.
    pub(super) fn require(&mut self, check: Check, outcome: Outcome) -> Result<(), NotPassed> {
        if self.report(check, outcome) {
            return Ok(());
        }
        Err(not_tried(format!("{} has not passed", name(check))))
    }

    /// Reports the checks that have not run.
    pub(super) fn end_checks(&mut self, stop: Option<NotPassed>) {
        let stop = self.go_on().err().or(stop).map(|stop| stop.1);
        for (check, level, _) in CHECKS {
            if !self.reported.contains(&check) {
                let cause = stop.clone().filter(|_| level <= self.options.level);
                let cause = cause.unwrap_or_else(|| format!("needs --level {}", name(level)));
                self.report(check, Err(not_tried(cause)));
            }
        }
        self.result.stopped = stop;
    }

    /// Sends the transcript under the claim, which bounds the memory for transcripts. The report
    /// follows the release, so that its client can start another qualification at once.
    pub(super) async fn finish(self, transcript: Vec<QualifyLine>) {
        let is_sent = send_all(&self.lines, transcript).await;
        drop(self.subject);
        if is_sent {
            send_all(&self.lines, vec![QualifyLine::Report(self.result)]).await;
        }
    }
}

/// Returns whether the client has taken all lines in time.
async fn send_all(sender: &Sender<QualifyLine>, lines: Vec<QualifyLine>) -> bool {
    let deadline = Instant::now() + SEND_LIMIT;
    for line in lines {
        if !matches!(timeout_at(deadline, sender.send(line)).await, Ok(Ok(()))) {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::{QualifyLine, send_all};

    #[tokio::test(start_paused = true)]
    async fn sending_to_a_stalled_client_ends() {
        let (sender, _stalled) = tokio::sync::mpsc::channel(1);
        for has_room in [true, false] {
            let progress = String::new();
            let lines = vec![QualifyLine::Progress { progress }];
            assert_eq!(send_all(&sender, lines).await, has_room);
        }
    }
}
