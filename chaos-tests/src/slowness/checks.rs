//! What a slow cluster must do. `docs/develop/chaos.md` lists the checks.

use super::Run;
use super::client::{Client, Work};
use super::fault::{Resource, Scope};
use crate::flows::Observed;
use crate::invariants::Violation;
use crate::trace::short;
use crate::world::World;
use baton_flows::machine::{Edge, Event};
use baton_model::ids::NodeId;
use baton_model::machine::BmcCommand;
use hyper::StatusCode;

const STOP_LIMIT_MS: u64 = 10_000;

/// A client gets the true outcome after a stall of this length.
const STALL_MAX_MS: u64 = 30_000;

/// A healthy conductor sends a job within this time of its announcement, even if a packet is lost.
const SEND_MS: u64 = 600;

/// `is_in_time` says whether all work had ended before the fault did.
pub(super) fn all(world: &World, run: &Run, is_in_time: bool) -> Vec<Violation> {
    let mut found = Vec::new();
    if run.fault.allows_progress() && !is_in_time {
        found.push((
            "progress",
            "work has waited for the end of the fault".to_owned(),
        ));
    }
    found.extend(
        run.clients
            .iter()
            .filter_map(|client| outcome(world, run, client)),
    );
    let late = run
        .stopped
        .iter()
        .filter_map(|node| late_stop(world, run, *node));
    found.extend(late.map(|text| ("stopped_in_time", text)));
    found.extend(lost_session(world, run).map(|text| ("nodes_stay", text)));
    let violation = |(invariant, text)| Violation {
        invariant,
        message: format!("{text}, with {:?}", run.fault),
    };
    found.into_iter().map(violation).collect()
}

fn outcome(world: &World, run: &Run, client: &Client) -> Option<(&'static str, String)> {
    let Client {
        work, node, status, ..
    } = *client;
    let (count, error) = world
        .fleet()
        .with(node, |one| (work.count(one), one.node().last_error.clone()));
    let is_unknown = status == Some(StatusCode::GATEWAY_TIMEOUT) && client.waited_ms > STALL_MAX_MS;
    let invariant = match count {
        2.. => "once",
        // The client's own conductor can be too slow to learn the outcome.
        _ if is_unknown && run.fault.is_lasting && run.fault.exceeds_limit() => return None,
        1 if status != Some(StatusCode::ACCEPTED) => "true_outcome",
        1 if error.is_none() => return None,
        _ if !run.fault.allows_progress() => return None,
        0 if work == Work::Firmware && is_job_in_doubt(world, run, node) => return None,
        _ => "progress",
    };
    let name = short(node);
    let text = format!(
        "{work:?} ran {count} times on machine {name}; status {status:?}, last_error {error:?}"
    );
    Some((invariant, text))
}

/// Whether a conductor has announced a job under the fault, and then lost its session. The next
/// conductor cannot know that the job was not sent, and must not repeat it (ADR 33).
fn is_job_in_doubt(world: &World, run: &Run, node: NodeId) -> bool {
    let first = world.oracle().nodes()[&node].iter().find_map(|version| {
        let intent = version.record.as_ref()?.intent.as_ref()?;
        let is_job = matches!(intent.write.as_ref()?.command, BmcCommand::Job(_));
        is_job.then(|| (version.at, intent.holder_session()))
    });
    first
        .is_some_and(|(at, session)| at + SEND_MS > run.fault_at && world.oracle().is_over(session))
}

fn late_stop(world: &World, run: &Run, node: NodeId) -> Option<String> {
    let is_promised = match run.fault.scope {
        Scope::All => run.fault.resource == Resource::Disk,
        // A paused leader is a second slow conductor.
        Scope::Follower | Scope::Leader => run.fault.election_ms.is_none(),
    };
    let edge = |one: &Observed| match one.event {
        Event::Power { edge, .. } => Some((edge == Edge::Off).then_some(one.at)),
        _ => None,
    };
    let off_since = world
        .fleet()
        .with(node, |one| one.events.iter().rev().find_map(edge)?);
    let took_ms = off_since.map(|at| at.saturating_sub(run.stop_at));
    (is_promised && took_ms.is_none_or(|ms| ms > STOP_LIMIT_MS))
        .then(|| format!("machine {} was off after {took_ms:?} ms", short(node)))
}

/// If all conductors are equally slow, no other one would serve a node better.
fn lost_session(world: &World, run: &Run) -> Option<String> {
    let fault = &run.fault;
    let lost = run
        .sessions
        .iter()
        .find(|one| world.oracle().is_over(**one))?;
    (fault.scope == Scope::All && fault.election_ms.is_none() && fault.allows_progress())
        .then(|| format!("conductor {} has lost its session", lost.conductor))
}
