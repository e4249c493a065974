//! `baton qualify`: asks for consent, and follows the qualification that a conductor runs.

use super::args::{Output, names};
use super::doctor::Recording;
use super::{AdminClient, ClientError, parse};
use crate::screen::Scope;
use baton_admin_types as wire;
use baton_model::causes::with_causes;
use baton_model::duration::counted_in;
use baton_model::qualification::{Check, Verdict};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use clap_complete::engine::ArgValueCompleter;
use serde_json::{Map, Value, json};
use std::path::PathBuf;

const RESTORED: &str = "the node's conductor restores what was changed";

/// Arguments of `baton qualify`.
#[derive(Clone, Debug, Args)]
pub struct QualifyArgs {
    /// Name, UUID, BMC address or MAC address of the node.
    #[arg(add = ArgValueCompleter::new(names), value_parser = NonEmptyStringValueParser::new())]
    node: String,
    /// `erase` erases the disks of the machine, and includes `boot`. `boot` powers the machine on
    /// and off and boots the deploy agent, and includes `read`. `read` does not change the machine.
    #[arg(long, default_value = "read", value_parser = ["read", "boot", "erase"])]
    level: String,
    /// Skip the confirmation prompt of the levels `boot` and `erase`.
    #[arg(long, short)]
    yes: bool,
    /// Skip these checks, separated by commas. For example, skip `network-boot` at a site without
    /// DHCP.
    #[arg(long, value_name = "CHECK", value_delimiter = ',')]
    skip: Vec<String>,
    /// How long to wait for the console and for each boot. Default: 900.
    #[arg(long, value_name = "SECONDS", value_parser = counted_in::<u32>("s", 0..=u32::MAX.into()))]
    timeout: Option<u32>,
    /// Record the test in this new directory: the same files as `baton doctor --record`, and a
    /// transcript of all requests and responses. `baton bmc-sim --tree` replays the recording.
    #[arg(long, value_name = "FOLDER")]
    record: Option<PathBuf>,
}

impl QualifyArgs {
    fn get_consent(&self, operator: &AdminClient, name: &str) -> Result<(), ClientError> {
        let effect = match &*self.level {
            _ if self.yes => return Ok(()),
            "read" => return Ok(()),
            "boot" => format!("switches {name} off and on several times"),
            _ => format!("switches {name} off and on, and ERASES ITS DISKS"),
        };
        match operator.ask(&format!("This {effect}. Continue?"), Scope::Named) {
            Some(consent) => consent.map(drop),
            None => Err(ClientError::new(format!(
                "this {effect}; without a terminal, it needs --yes"
            ))),
        }
    }
}

impl AdminClient {
    pub(super) async fn qualify(
        &self,
        args: &QualifyArgs,
        out: Output<'_>,
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let node: wire::Node = self
            .fetch(&format!("/admin/v1/nodes/{}", args.node))
            .await?;
        let uuid = node.uuid.to_string();
        args.get_consent(self, node.name.as_deref().unwrap_or(&uuid))?;
        tokio::select! {
            biased;
            Ok(()) = tokio::signal::ctrl_c() => Err(ClientError::new(format!("interrupted; {RESTORED}"))),
            result = Box::pin(self.run_qualification(&uuid, args, out, warn)) => result,
        }
    }

    async fn run_qualification(
        &self,
        uuid: &str,
        args: &QualifyArgs,
        out: Output<'_>,
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let recording = args.record.as_deref().map(Recording::new).transpose()?;
        let (report, exchanges) = self.follow_checks(uuid, args, out.print).await?;
        let conclusion = Conclusion::of(&report, &args.skip);
        let mut shown = json!(report);
        shown["verdict"] = conclusion.word().into();
        out.result(&shown);
        (out.print)(&format!(
            "{}\n{} at the level {}",
            summary(&report),
            conclusion.word(),
            report.level
        ));
        if let Some(mut recording) = recording {
            let is_redfish = exchanges
                .iter()
                .any(|one| one["request"]["protocol"] == "redfish");
            // The first check is the login, which must not be repeated after a refusal.
            let login = report.checks.first();
            if is_redfish
                && login.is_some_and(|login| has(login, Verdict::Passed))
                && let Err(error) = recording.read_resources(self, uuid, warn).await
            {
                warn(&with_causes(&error));
            }
            let checks = report.checks.iter();
            let verdicts =
                Map::from_iter(checks.map(|one| (one.check.clone(), json!(one.verdict))));
            let whole =
                json!({"level": report.level, "verdicts": verdicts, "exchanges": exchanges});
            (out.print)(&recording.write(Some(parse(&whole)?))?);
        }
        match conclusion {
            Conclusion::Qualified | Conclusion::BootsSkipped => Ok(()),
            Conclusion::NotQualified(cause) | Conclusion::Incomplete(cause) => {
                Err(ClientError::new(cause))
            }
        }
    }

    /// Prints each check, and returns the report and the exchanges of the transcript.
    async fn follow_checks(
        &self,
        uuid: &str,
        args: &QualifyArgs,
        print: &dyn Fn(&str),
    ) -> Result<(wire::Qualification, Vec<Value>), ClientError> {
        let request = wire::QualifyRequest {
            level: args.level.clone(),
            skip: args.skip.clone(),
            timeout_s: args.timeout,
            record: args.record.is_some(),
        };
        let (mut report, mut exchanges) = (None, Vec::new());
        let on_line = |line| match line {
            wire::QualifyLine::Check(one) => {
                print(&format!(
                    "{:<16}{:<13}{}",
                    one.check, one.verdict, one.detail
                ));
            }
            wire::QualifyLine::Progress { progress } => print(&format!("{:<29}{progress}", "...")),
            wire::QualifyLine::Exchange { exchange } => exchanges.push(exchange.into()),
            wire::QualifyLine::Report(last) => report = Some(last),
            wire::QualifyLine::Other(_) => {}
        };
        let path = format!("/admin/v1/nodes/{uuid}/qualify");
        let response = self.client.post_for_lines(&path, &request, on_line).await;
        let lost = format!("lost the conductor; {RESTORED}");
        let (status, refusal) = response.map_err(ClientError::because(lost.clone()))?;
        self.checked(status, refusal)?;
        Ok((report.ok_or_else(|| ClientError::new(lost))?, exchanges))
    }
}

/// The verdict on the machine as a whole.
#[derive(Debug, PartialEq, Eq)]
enum Conclusion {
    Qualified,
    NotQualified(String),
    Incomplete(String),
    /// Incomplete, as the user has asked for.
    BootsSkipped,
}

impl Conclusion {
    fn of(report: &wire::Qualification, skipped: &[String]) -> Self {
        let failed = report.checks.iter().filter(|one| has(one, Verdict::Failed));
        let failed = Vec::from_iter(failed.map(|one| &*one.check)).join(", ");
        let results = |checks: &'static [Check]| {
            let is_wanted =
                |one: &&wire::CheckResult| checks.iter().any(|check| json!(check) == one.check);
            report.checks.iter().filter(is_wanted)
        };
        let boots = || results(&[Check::NetworkBoot, Check::MediaBoot]);
        let has_booted = boots().any(|one| has(one, Verdict::Passed));
        let has_erased = results(&[Check::Erase]).any(|one| has(one, Verdict::Passed));
        let mut needed = results(&[Check::BootDevice, Check::PowerOn, Check::PowerOff]);
        if !failed.is_empty() {
            Self::NotQualified(format!("failed: {failed}"))
        } else if let Some(absent) = needed.find(|one| has(one, Verdict::NotOffered) && !has_booted)
        {
            Self::NotQualified(format!(
                "a boot needs {}, which is not offered",
                absent.check
            ))
        } else if let Some(cause) = &report.stopped {
            Self::Incomplete(format!("stopped early: {cause}"))
        } else if report.level == "erase" && !has_erased {
            Self::Incomplete("the disks were not erased".to_owned())
        } else if report.level == "read" || has_booted {
            Self::Qualified
        } else if boots().all(|one| skipped.contains(&one.check) || has(one, Verdict::NotOffered)) {
            Self::BootsSkipped
        } else {
            Self::Incomplete("the deploy agent was not booted".to_owned())
        }
    }

    const fn word(&self) -> &'static str {
        match self {
            Self::Qualified => "qualified",
            Self::NotQualified(_) => "not qualified",
            Self::Incomplete(_) | Self::BootsSkipped => "incomplete",
        }
    }
}

fn has(check: &wire::CheckResult, verdict: Verdict) -> bool {
    json!(verdict) == check.verdict
}

fn summary(report: &wire::Qualification) -> String {
    use Verdict::{Failed, NotOffered, NotTried, Passed};
    let count = |verdict| report.checks.iter().filter(|one| has(one, verdict)).count();
    let [passed, failed, absent, untried] = [Passed, Failed, NotOffered, NotTried].map(count);
    let key = [
        &report.vendor,
        &report.model,
        &report.bmc_firmware,
        &report.bios_version,
    ];
    let [vendor, model, bmc, bios] = key.map(|one| one.as_deref().unwrap_or("unknown"));
    format!(
        "\nvendor {vendor}, model {model}, BMC firmware {bmc}, BIOS {bios}\n\
         {passed} passed, {failed} failed, {absent} not offered, {untried} not tried"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_machine_that_has_booted_is_qualified_for_booting() {
        let conclude = |level: &str, verdicts: [&str; 3], skipped: &str| {
            let checks = ["boot-device", "network-boot", "media-boot"]
                .into_iter()
                .zip(verdicts);
            let checks =
                Vec::from_iter(checks.map(
                    |(check, verdict)| json!({"check": check, "verdict": verdict, "detail": ""}),
                ));
            Conclusion::of(
                &parse(&json!({"level": level, "checks": checks})).unwrap(),
                &[skipped.into()],
            )
        };
        let (passed, absent, untried) = ("passed", "not offered", "not tried");
        for (level, verdicts, expected) in [
            ("read", [untried; 3], "qualified"),
            ("boot", [passed, passed, absent], "qualified"),
            ("boot", [absent, passed, absent], "qualified"),
            ("boot", [absent, untried, untried], "not qualified"),
            ("boot", [passed, passed, "failed"], "not qualified"),
            ("erase", [passed; 3], "incomplete"),
        ] {
            assert_eq!(
                conclude(level, verdicts, "").word(),
                expected,
                "{verdicts:?}"
            );
        }
        let unbooted = [passed, untried, absent];
        assert!(matches!(
            conclude("boot", unbooted, ""),
            Conclusion::Incomplete(_)
        ));
        assert_eq!(
            conclude("boot", unbooted, "network-boot"),
            Conclusion::BootsSkipped
        );
    }
}
