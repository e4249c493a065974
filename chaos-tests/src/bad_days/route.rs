//! Simulation scripts in which one conductor, or every conductor, loses its network route to the
//! BMCs. In this file, the owner of a node is the conductor that manages it.

use super::script::{Nodes, Script, expect};
use crate::workload::ClientRequest;
use crate::world::net::Host;
use baton_model::ids::NodeId;
use baton_model::node::edit::NodeEdit;
use baton_model::node::record::NodeRecord;

fn owner(script: &Script<'_>, node: NodeId) -> Option<Host> {
    let conductor = script.world.conductors().into_values().next()?;
    let state = conductor.state.read();
    let owner = state.owner(state.node(node)?)?;
    script.world.oracle().host_of(owner)
}

/// The conductor of the first node.
fn first_owner(script: &Script<'_>) -> Result<Host, String> {
    let first = script.every(1, 0).pop_first();
    let owner = first.and_then(|node| owner(script, node));
    owner.ok_or_else(|| "a node has no owner".to_owned())
}

fn owned_by(script: &Script<'_>, host: Host) -> Nodes {
    script.recorded(|node| owner(script, node.id) == Some(host))
}

fn avoided(node: &NodeRecord) -> impl Iterator<Item = &str> {
    let all = node.detour.iter().flat_map(|detour| &detour.avoided);
    all.map(|(host, _)| &**host)
}

fn repair(script: &mut Script<'_>, host: Host) -> Result<(), String> {
    script.world.farm().set_cut(host, false);
    script.wait_until("all nodes have returned", |script| {
        let away = script.recorded(|node| avoided(node).next().is_some());
        away.is_empty()
    })
}

/// One conductor is cut off from the BMCs while clients keep sending power requests. One node is
/// pinned (assigned by an operator) to that conductor, and so must stay there.
pub(super) fn broken_route(script: &mut Script<'_>) -> Result<(), String> {
    let (cut, none) = (first_owner(script)?, Nodes::new());
    let name = format!("conductor-{cut}");
    let pinned = Nodes::from_iter(script.every(1, 0).pop_last());
    let pin = ClientRequest::Edit(NodeEdit::Pin(Some(name.as_str().into())));
    script.request_until(&pinned, |_| pin.clone(), |node| node.pin.is_some())?;
    let its_own = owned_by(script, cut);

    script.world.farm().set_cut(cut, true);
    (script.world.clients_work, script.kills) = (true, true);
    script.pass(20_000);
    script.world.clients_work = false;
    script.stop_kills();
    script.wait_until("each of its nodes names the conductor", |script| {
        its_own.is_subset(&script.recorded(|node| node.avoids(&name)))
    })?;
    script.pass(15_000);
    expect("still there", &owned_by(script, cut), &pinned)?;

    script.kills = true;
    repair(script, cut)?;
    script.stop_kills();
    expect("back there", &owned_by(script, cut), &its_own)?;
    let faulted = script.ever(|node| node.fault.is_some());
    expect("in maintenance", &(&faulted - &pinned), &none)?;
    let blamed = script.ever(|node| avoided(node).any(|host| host != name));
    expect("blamed another conductor", &blamed, &none)?;
    let flapped = script.ever(|node| node.detour.as_ref().is_some_and(|one| one.moves > 1));
    expect("moved more than once", &flapped, &none)
}

/// No conductor reaches the BMCs. Nodes must not move to another conductor. Each BMC must get only
/// a few calls from the conductors that do not manage its node.
pub(super) fn dead_rack(script: &mut Script<'_>) -> Result<(), String> {
    let none = Nodes::new();
    script.set_silent(true);
    script.kills = true;
    script.pass(10_000);
    script.stop_kills();
    script.wait_until("all nodes have a fault", |script| {
        script.recorded(|node| node.fault.is_none()).is_empty()
    })?;
    script.pass(10_000);
    let since = script.world.now();
    script.pass_without_writes(40_000)?;
    for machine in script.world.farm().machines() {
        let owner = owner(script, machine.node);
        let calls = machine.calls.iter().filter(|(at, _)| *at >= since);
        let own = calls.clone().filter(|(_, by)| Some(*by) == owner).count();
        let others = calls.count() - own;
        if others == 0 || others > own / 4 + 1 {
            let (node, calls) = (machine.node, &machine.calls);
            return Err(format!(
                "{node}: {own} calls of its owner, {others} of others since {since}: {calls:?}"
            ));
        }
    }
    expect("moved", &script.ever(|node| node.detour.is_some()), &none)?;

    // The BMCs respond again, but one conductor still cannot reach them.
    let cut = first_owner(script)?;
    script.world.farm().set_cut(cut, true);
    script.set_silent(false);
    script.wait_until("no node has a fault", |script| {
        script.recorded(|node| node.fault.is_some()).is_empty()
    })?;
    repair(script, cut)
}
