//! The cluster is restored from a backup that lists machines as free although they are now in use.

use super::script::{Nodes, Script, expect};
use crate::workload::ClientRequest;
use crate::world::World;
use baton_model::corrections::CorrectionsCommand;
use baton_model::node::power::{PowerRequest, PowerState};
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;

/// How many times users try to claim every machine, half a second apart.
const ATTEMPTS: u32 = 20;

pub(super) fn run(script: &mut Script<'_>) -> Result<(), String> {
    let (all, available) = (script.every(1, 0), script.every(2, 0));
    let is_off = |node: &NodeRecord| node.power_state == Some(PowerState::Off) && !node.is_locked();
    script.request_until(&all, |_| ClientRequest::Power(PowerRequest::Off), is_off)?;
    script.request_until(
        &all,
        |_| ClientRequest::Release,
        |node| node.instance_uuid.is_none(),
    )?;
    script.request_until(&available, |_| ClientRequest::Provide, is_available)?;
    let backup = script.world.backup()?;

    // The same machines, with a new cluster that has no records of the previous one.
    *script.world = World::new(script.plan);
    let in_use = script.every(3, 0);
    script.press(&(&script.running() ^ &in_use));
    script.world.restore(backup)?;
    for attempt in 0..ATTEMPTS {
        script.kills = attempt > 0 && (script.kills || script.world.is_whole());
        claim(script, &all);
    }
    script.wait_until("all conductors have joined", |script| {
        script.kills || script.world.is_whole()
    })?;
    script.kills = true;
    // Only an operator can tell a free machine from one that its user has stopped.
    let free = &all - &in_use;
    expect("allocated", &script.recorded(is_allocated), &Nodes::new())?;
    let accept = |node| ClientRequest::Corrections(CorrectionsCommand::Accept(vec![node]));
    script.request_until(&free, accept, |node| node.held.is_none())?;
    script.request_until(&free, |_| ClientRequest::Provide, is_available)?;
    script.request_until(&free, |_| ClientRequest::Allocate, is_allocated)?;
    claim(script, &all);
    expect("allocated", &script.recorded(is_allocated), &free)?;
    expect(
        "available",
        &script.recorded(is_available),
        &(&free | &available),
    )?;
    let awaiting = script.recorded(|node| node.awaiting_decision().is_some() && node.maintenance);
    expect("awaiting a decision", &awaiting, &in_use)?;

    script.request_until(&in_use, accept, |node| node.held.is_none())?;
    expect(
        "commanded",
        &(&script.commanded_since(0) & &in_use),
        &Nodes::new(),
    )?;
    script.request_until(
        &(&in_use & &available),
        |_| ClientRequest::Allocate,
        is_allocated,
    )?;
    script.stop_kills();
    Ok(())
}

/// Tries to claim each machine as a user would. An `available` node is allocated. Any other node
/// gets a `provide` request, which would erase the machine's disks.
fn claim(script: &mut Script<'_>, nodes: &Nodes) {
    let available = script.recorded(is_available);
    for node in nodes {
        let ask = if available.contains(node) {
            ClientRequest::Allocate
        } else {
            ClientRequest::Provide
        };
        script.world.send_request(script.world.now(), *node, ask);
    }
    script.pass(500);
}

fn is_available(node: &NodeRecord) -> bool {
    node.provision_state == ProvisionState::Available
}

const fn is_allocated(node: &NodeRecord) -> bool {
    node.allocation_uuid.is_some()
}
