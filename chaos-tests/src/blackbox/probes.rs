//! Probes: power requests that are sent while a fault lasts, and observed at the simulated machine.
//!
//! They go to machines that no client uses, so that no other request explains a delay. One such
//! machine is pinned to each member, so every fault hits one.

use super::clients::perform;
use super::history::{ClientRequest, ClientResult, Ms};
use super::services::is_on;
use super::world::{Probe, ProbeResult, World, pause};
use futures_util::future::join_all;
use std::cell::Cell;

/// The time in which a machine must obey, from the first attempt: 5 s until a leader has handed
/// over, 5 s until a conductor has lost its nodes, and 5 s for the command on a loaded host.
pub(super) const LIMIT_MS: Ms = 15_000;
/// The time between two requests for one machine. It lets baton release the lock of the first.
const INTERVAL_MS: Ms = 500;
/// The interval at which the simulator is read, and so the precision of the measured times.
const POLL_MS: Ms = 100;

/// Probes each machine repeatedly while `activity` runs, and once more after it. The members
/// `faulty` get requests only if there are no others. The caller ends the fault afterwards.
pub(super) async fn during<T>(
    world: &World,
    faulty: &[usize],
    activity: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let all = 1..=world.members.len();
    let healthy: Vec<usize> = all.filter(|one| !faulty.contains(one)).collect();
    let has_majority = healthy.len() > faulty.len();
    let members = if healthy.is_empty() { faulty } else { &healthy };
    let is_over = Cell::new(false);
    let repeat = async |machine: usize| {
        for member in members.iter().cycle().skip(machine) {
            let is_last = is_over.get();
            let probe = probe(world, machine, *member, has_majority).await?;
            let has_failed = matches!(probe.result, ProbeResult::Failed(_));
            world.records().probes.push(probe);
            if is_last || has_failed {
                break;
            }
            pause(INTERVAL_MS).await;
        }
        anyhow::Ok(())
    };
    let activity = async {
        let result = activity.await;
        is_over.set(true);
        result
    };
    let probes = join_all(world.services.probed().map(&repeat));
    let (result, probes) = tokio::join!(activity, probes);
    probes.into_iter().collect::<anyhow::Result<()>>()?;
    result
}

/// Asks `member` to switch a machine to its other power state, until it accepts the request.
async fn probe(
    world: &World,
    machine: usize,
    member: usize,
    has_majority: bool,
) -> anyhow::Result<Probe> {
    let was_on = is_on(machine).await?;
    let target = if was_on { "power off" } else { "power on" };
    let (node, start) = (format!("m{machine}"), world.now());
    let has_obeyed = Cell::new(false);
    let is_waiting = || !has_obeyed.get() && world.now() - start < LIMIT_MS;
    let send = async {
        loop {
            let response = perform(world, member, &node, ClientRequest::Power(target)).await;
            if response != ClientResult::Done {
                pause(INTERVAL_MS).await;
            }
            if response == ClientResult::Done || !is_waiting() {
                return response;
            }
        }
    };
    let observe = async {
        while is_waiting() {
            if is_on(machine).await? != was_on {
                has_obeyed.set(true);
                return anyhow::Ok(ProbeResult::ObeyedAfter(world.now() - start));
            }
            pause(POLL_MS).await;
        }
        let attention = world.member(member).attention().await;
        Ok(ProbeResult::Failed(
            attention.map_err(|error| format!("{error:#}")),
        ))
    };
    let (response, result) = tokio::join!(send, observe);
    Ok(Probe {
        machine,
        member,
        start,
        has_majority,
        response,
        result: result?,
    })
}
