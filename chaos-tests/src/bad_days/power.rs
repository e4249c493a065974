//! Simulation scripts in which many machines are off at once: powered off by hand, for planned
//! work, or by an outage.
//!
//! Power sync restores a machine's recorded power state; this is called a correction. If too many
//! machines need a correction, a safety limit (the brake) stops the corrections. The nodes then
//! await an operator's decision.

use super::script::{Nodes, Script, expect};
use crate::workload::ClientRequest;
use baton_model::corrections::CorrectionsCommand;
use baton_model::node::power::{PowerRequest, PowerState};
use baton_model::node::record::NodeRecord;

/// How long the operator takes to notice the incident. It is enough for several power sync
/// intervals, even if conductors are killed meanwhile.
const UNATTENDED_MS: u64 = 15_000;

/// Long enough for one read of each BMC to fail, but too short for baton to set a node's `fault` to
/// `power failure`.
const SHORT_OUTAGE_MS: u64 = 5000;

/// Technicians switch the machines off, some of them because they are overheated.
pub(super) fn switched_off(script: &mut Script<'_>) -> Result<(), String> {
    let running = start_most(script)?;
    let overheated = &script.every(7, 1) & &running;
    for address in script.addresses(&overheated) {
        script.world.farm().overheat(&address);
    }
    let since = script.world.now();
    script.kills = true;
    script.press(&running);
    let corrected = unattended(script, &running, since)?;
    if corrected.is_empty() {
        return Err("no machine was corrected before the brake engaged".to_owned());
    }
    resume(script, &(&running - &overheated))?;
    let commanded = &script.commanded_since(since) & &overheated;
    expect("overheated and commanded", &commanded, &Nodes::new())
}

/// The operator suspends all corrections, and then the machines are switched off.
pub(super) fn planned_work(script: &mut Script<'_>) -> Result<(), String> {
    let running = start_most(script)?;
    let hold = CorrectionsCommand::Hold {
        reason: "new power strips".into(),
        until: None,
    };
    if let Some(node) = running.first() {
        let ask = ClientRequest::Corrections(hold);
        script.world.send_request(script.world.now(), *node, ask);
    }
    script.wait_until("corrections are held", |script| {
        let mut conductors = script.world.conductors().into_values();
        conductors.any(|one| one.state.read().corrections().hold.is_some())
    })?;
    let since = script.world.now();
    script.kills = true;
    script.press(&running);
    let corrected = unattended(script, &running, since)?;
    expect("corrected during the hold", &corrected, &Nodes::new())?;
    resume(script, &running)
}

/// A power outage that ends before baton has set `fault` on any node.
pub(super) fn short_outage(script: &mut Script<'_>) -> Result<(), String> {
    let running = start_most(script)?;
    let since = script.world.now();
    script.kills = true;
    script.press(&running);
    script.set_silent(true);
    script.pass(SHORT_OUTAGE_MS);
    script.set_silent(false);
    unattended(script, &running, since)?;
    resume(script, &running)
}

/// A power outage that lasts until baton has set `fault` on all nodes. Setting `fault` clears a
/// node's recorded power state.
pub(super) fn long_outage(script: &mut Script<'_>) -> Result<(), String> {
    let running = start_most(script)?;
    let since = script.world.now();
    script.kills = true;
    script.press(&running);
    script.set_silent(true);
    script.pass(SHORT_OUTAGE_MS);
    // baton sets `fault` after several failed BMC reads. That count restarts whenever another
    // conductor takes over the node, so stop killing conductors.
    script.stop_kills();
    script.wait_until("all nodes have a fault", |script| {
        script.recorded(|node| node.fault.is_none()).is_empty()
    })?;
    script.kills = true;
    script.pass(SHORT_OUTAGE_MS);
    script.set_silent(false);
    let corrected = unattended(script, &running, since)?;
    expect("started without an operator", &corrected, &Nodes::new())?;
    resume(script, &running)
}

/// Powers three quarters of the machines on with a bulk action, and the others off. Returns the
/// nodes that are on.
fn start_most(script: &mut Script<'_>) -> Result<Nodes, String> {
    let idle = script.every(4, 0);
    let running = &script.every(1, 0) - &idle;
    for (nodes, state) in [(&idle, PowerState::Off), (&running, PowerState::On)] {
        let is_asked =
            |node: &NodeRecord| node.target_power_state.or(node.power_state) == Some(state);
        let request = PowerRequest::from(state);
        script.request_until(nodes, |_| ClientRequest::PacedPower(request), is_asked)?;
    }
    script.wait_until("the machines are as requested", |script| {
        script.running() == running && script.recorded(is_switching).is_empty()
    })?;
    Ok(running)
}

const fn is_switching(node: &NodeRecord) -> bool {
    node.target_power_state.is_some()
}

/// Lets time pass without an operator. Each machine in `ran` (those that were running before) must
/// be corrected or await a decision. Returns the corrected nodes. Their number is checked
/// elsewhere, by the invariant `braked`.
fn unattended(script: &mut Script<'_>, ran: &Nodes, since: u64) -> Result<Nodes, String> {
    let awaiting = |script: &Script<'_>| script.recorded(|node| node.awaiting_decision().is_some());
    script.wait_until("each machine runs or awaits a decision", |script| {
        awaiting(script) == ran - &script.running()
    })?;
    script.pass(UNATTENDED_MS);
    let corrected = script.commanded_since(since);
    expect(
        "awaiting a decision",
        &awaiting(script),
        &(ran - &corrected),
    )?;
    Ok(corrected)
}

/// The operator resumes the corrections of all nodes. That must power on exactly the machines in
/// `expected`.
fn resume(script: &mut Script<'_>, expected: &Nodes) -> Result<(), String> {
    let request = |node| ClientRequest::Corrections(CorrectionsCommand::Resume(vec![node]));
    let all = script.every(1, 0);
    for node in &all {
        script
            .world
            .send_request(script.world.now(), *node, request(*node));
    }
    script.request_until(&all, request, |node| !node.can_resume())?;
    script.wait_until("all starts are over", |script| {
        script.recorded(is_switching).is_empty()
    })?;
    script.stop_kills();
    expect("running at the end", &script.running(), expected)
}
