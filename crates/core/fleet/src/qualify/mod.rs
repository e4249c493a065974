//! Qualification: tests one machine for what baton relies on (ADR 61). It is a sequence of reads,
//! and of the kinds in `steps`.
//!
//! The node is pinned to this conductor meanwhile. Whichever conductor manages a node with saved
//! settings, and does not run its qualification, restores them.

mod boot;
mod checklist;
mod read;
mod restore;
mod steps;
mod subject;

pub use subject::Claims;

use crate::backend::Backend;
use crate::kind::Failure;
use crate::runner::{Origin, Runner};
use baton_admin_types::{QualifyLine, QualifyRequest};
use baton_model::hardware::bmc_target;
use baton_model::ids::{ConductorId, NodeId, WallMs};
use baton_model::port::BoxFuture;
use baton_model::port::machine::Machines;
use baton_model::precondition::Confirmation;
use baton_model::qualification::{Check, Level};
use checklist::Checklist;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use steps::Admit;
use subject::Subject;
use tokio::sync::mpsc;

/// Large servers need ten minutes from the power-on to the agent's call.
const TIMEOUT_S: u32 = 900;
/// No boot takes two hours.
const TIMEOUT_S_MAX: u32 = 7200;
/// More than all checks and their progress, so that a stalled client cannot delay the restoration.
const LINES_MAX: usize = 128;
/// The checks on which no other one depends.
const OPTIONAL: [Check; 11] = [
    Check::Firmware,
    Check::Inventory,
    Check::Sensors,
    Check::EventLog,
    Check::Console,
    Check::Events,
    Check::OneTimeBoot,
    Check::Reboot,
    Check::EndSession,
    Check::NetworkBoot,
    Check::MediaBoot,
];

fn named<T: DeserializeOwned>(name: &str) -> Option<T> {
    serde_json::from_value(name.into()).ok()
}

/// What the user has asked for.
pub struct Options {
    /// How much may be changed.
    pub level: Level,
    skip: Vec<Check>,
    timeout: Duration,
    is_recorded: bool,
}

impl Options {
    /// Checks a request.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(request: &QualifyRequest) -> Result<Self, String> {
        let level = named(&request.level).ok_or("The level must be read, boot or erase.")?;
        let skip = request.skip.iter().map(|name| {
            let check = named(name).filter(|check| OPTIONAL.contains(check));
            let names = OPTIONAL.map(checklist::name).join(", ");
            check.ok_or(format!(
                "'{name:.40}' cannot be skipped; these can: {names}."
            ))
        });
        let seconds = request.timeout_s.unwrap_or(TIMEOUT_S);
        if !(1..=TIMEOUT_S_MAX).contains(&seconds) {
            return Err(format!("The timeout must be 1 to {TIMEOUT_S_MAX} seconds."));
        }
        Ok(Self {
            level,
            skip: skip.collect::<Result<_, _>>()?,
            timeout: Duration::from_secs(seconds.into()),
            is_recorded: request.record,
        })
    }
}

/// A conductor, as qualifications use it.
#[derive(Clone)]
pub struct Qualifier {
    /// With the permissions of the user.
    pub backend: Arc<dyn Backend>,
    /// For the three checks that do not go through the node's actor, and for transcripts.
    pub machines: Arc<dyn Machines>,
    /// This conductor.
    pub me: ConductorId,
    /// Shared by all qualifications of this conductor.
    pub claims: Arc<Claims>,
}

impl Qualifier {
    /// Takes the node. Returns the qualification, which must run to its end, and its lines.
    ///
    /// # Errors
    /// Why the node cannot be qualified.
    pub async fn admit(
        self,
        node: NodeId,
        options: Options,
    ) -> Result<(BoxFuture<'static, ()>, mpsc::Receiver<QualifyLine>), Failure> {
        let (claim, runner) = (self.claims.claim(node)?, self.runner(WallMs(0)));
        let admitted = runner
            .run_stage(node, &Admit(&self, &options), None)
            .await?;
        let saved = admitted.flatten().ok_or_else(subject::unexpected)?;
        let target = bmc_target(&*runner.record(node)?).map_err(|error| error.to_string())?;
        let (sender, lines) = mpsc::channel(LINES_MAX);
        let last_reboot = self.backend.state().read().corrections().last_reboot;
        let subject = Subject::new(self, claim, saved, last_reboot);
        let list = Checklist::new(subject, target, options, sender);
        Ok((Box::pin(qualify(list)), lines))
    }

    /// Returns a runner whose requests carry the time `since`.
    fn runner(&self, since: WallMs) -> Runner {
        Runner {
            backend: Arc::clone(&self.backend),
            confirmed: Confirmation {
                as_of: 0,
                at: since,
            },
            origin: Origin::Qualification,
        }
    }
}

async fn qualify(mut run: Checklist) {
    let machines = Arc::clone(&run.subject.qualifier.machines);
    let recording = run
        .options
        .is_recorded
        .then(|| machines.record(&run.target))
        .flatten();
    if recording.is_some() {
        // A replay needs the login, and what the client reads only once.
        machines.forget(&run.target).await;
    }
    let result = match Box::pin(read::check(&mut run)).await {
        Ok(found) if run.options.level > Level::Read => {
            Box::pin(boot::check(&mut run, found)).await
        }
        result => result.map(drop),
    };
    run.end_checks(result.err());
    let restored = Box::pin(restore::restore(&run.subject)).await;
    run.report(Check::Restore, restored);
    let (exchanges, is_whole) = recording.map_or((Vec::new(), true), |one| one.finish());
    if !is_whole {
        run.progress("the transcript has reached its size limit, and lacks the end");
    }
    let exchanges = exchanges.into_iter().filter_map(|one| match one {
        Value::Object(exchange) => Some(QualifyLine::Exchange { exchange }),
        _ => None,
    });
    let transcript = Vec::from_iter(exchanges);
    Box::pin(run.finish(transcript)).await;
}
