//! `POST /admin/v1/nodes/{node}/qualify`: tests one machine for what baton relies on (ADR 61).
//!
//! The node is pinned to this conductor meanwhile. Whichever conductor manages a node with saved
//! settings, and does not run its qualification, restores them.

mod boot;
mod read;
mod restore;
mod run;
mod subject;

pub(super) use restore::restore_abandoned;
pub(super) use subject::Claims;

use super::caller::{Caller, SET_POWER};
use super::error::AdminError;
use super::typed::{JsonBody, Lines};
use axum::extract::Path;
use baton_admin_types::{QualifyLine, QualifyRequest};
use baton_fleet::backend::Backend as _;
use baton_model::driver::BmcTarget;
use baton_model::hardware::{PowerDriver, bmc_target};
use baton_model::level::Feature;
use baton_model::node::edit::NodeEdit;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::qualification::{Check, Level, Saved, fingerprint};
use baton_model::state::ClusterState;
use futures_util::stream::poll_fn;
use run::{Options, Run};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use subject::{RETRIES, SHARES_POWER, Subject, shares_power};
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

fn options(request: &QualifyRequest) -> Result<Options, String> {
    let level = named(&request.level).ok_or("The level must be read, boot or erase.")?;
    let skip = request.skip.iter().map(|name| {
        let check = named(name).filter(|check| OPTIONAL.contains(check));
        let names = OPTIONAL.map(run::name).join(", ");
        check.ok_or(format!(
            "'{name:.40}' cannot be skipped; these can: {names}."
        ))
    });
    let seconds = request.timeout_s.unwrap_or(TIMEOUT_S);
    if !(1..=TIMEOUT_S_MAX).contains(&seconds) {
        return Err(format!("The timeout must be 1 to {TIMEOUT_S_MAX} seconds."));
    }
    Ok(Options {
        level,
        skip: skip.collect::<Result<_, _>>()?,
        timeout: Duration::from_secs(seconds.into()),
    })
}

/// Returns why the node cannot be qualified at this level.
fn obstacle(state: &ClusterState, node: &NodeRecord, level: Level) -> Option<&'static str> {
    Some(if !PowerDriver::of(node).has_bmc() {
        "it has no BMC"
    } else if Saved::of(node).is_some() {
        "another qualification is running, or is restoring its settings"
    } else if level > Level::Read && node.has_instance() {
        "it has an instance; use a spare machine, or the level read"
    } else if node.is_locked() {
        "it is locked; try again when its operation has finished"
    } else if node.uses_previous_password() {
        "its BMC has not accepted its new password; see `baton password set`"
    } else if level == Level::Read {
        return None;
    } else if node.provision_state != ProvisionState::Manageable {
        "it is not manageable; run `baremetal node manage` first"
    } else if node.maintenance {
        "it is in maintenance"
    } else if node.disable_power_off {
        "it has disable_power_off"
    } else if shares_power(state, node) {
        SHARES_POWER
    } else {
        return None;
    })
}

pub(super) async fn start(
    Path(ident): Path<String>,
    caller: Caller,
    body: JsonBody<QualifyRequest>,
) -> Result<Lines<QualifyLine>, AdminError> {
    let request = body.parse(r#"{"level": "read"}"#)?;
    let options = options(&request).map_err(AdminError::bad)?;
    let admin = Arc::clone(&caller.admin);
    admin.needs(Feature::Qualification, "Qualification")?;
    admin.ports.proposer.barrier().await?;
    let mut retries = RETRIES;
    let (subject, target) = loop {
        let node = admin.node(&ident)?;
        let error = match admit(&caller, &node, options.level).await {
            Ok(admitted) => break admitted,
            Err(error) => error,
        };
        admin.ports.proposer.barrier().await?;
        if admin.node(&ident)?.revision == node.revision || retries.next().is_none() {
            return Err(error);
        }
    };
    let (sender, mut lines) = mpsc::channel(LINES_MAX);
    let run = Run::new(subject, target, options, sender);
    tokio::spawn(Box::pin(qualify(run, request.record)));
    Ok(Lines::of(poll_fn(move |context| lines.poll_recv(context))))
}

/// Checks the caller and the node, and brings the node to this conductor.
async fn admit(
    caller: &Caller,
    node: &NodeRecord,
    level: Level,
) -> Result<(Subject, BmcTarget), AdminError> {
    let (admin, state) = (&caller.admin, caller.state().copy());
    caller.check("baremetal:node:update:driver_info", node)?;
    if level > Level::Read {
        caller.check(SET_POWER, node)?;
        caller.check("baremetal:node:set_provision_state", node)?;
    }
    let refuse = |cause: &str| {
        let (name, cause) = (node.label(), cause.trim_end_matches('.'));
        AdminError::conflict(format!("Node {name} cannot be qualified: {cause}."))
    };
    if let Some(cause) = obstacle(&state, node, level) {
        return Err(refuse(cause));
    }
    let target = bmc_target(node).map_err(|error| refuse(&error.to_string()))?;
    let (me, mut pinned) = (admin.ports.cluster.report().me, node.clone());
    pinned.pin = Some(state.host_of(me));
    if state.owner(&pinned) != Some(me) {
        let cause = "this conductor cannot manage it; use --admin with the conductor of the node";
        return Err(refuse(cause));
    }
    let saved = Saved {
        since: caller.now().max(node.power_requested_at),
        fingerprint: fingerprint(node),
        pin: node.pin.clone(),
        machine: None,
    };
    let subject = Subject::claim(caller.clone(), node.id, &saved).map_err(refuse)?;
    if level > Level::Read || state.owner(node) != Some(me) {
        let edits = vec![NodeEdit::Pin(pinned.pin), saved.edit()];
        let stored = subject.edit(node, edits).await;
        stored.map_err(|refused| refuse(&refused.text))?;
    }
    Ok((subject, target))
}

async fn qualify(mut run: Run, is_recorded: bool) {
    let machines = Arc::clone(&run.subject.ports().machines);
    let recording = is_recorded.then(|| machines.record(&run.target)).flatten();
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
