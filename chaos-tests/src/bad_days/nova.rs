//! A script with nova-compute. First Nova misses the start of every machine. Then tenants and
//! operators switch the machines under random faults, while nova-compute stops and starts.

use super::script::{Nodes, Script, expect};
use crate::invariants::differences_in_nova;
use crate::workload::ClientRequest;
use crate::world::World;
use crate::world::nemesis::Nemesis;
use crate::world::process::instance_of;
use baton_flows::rng::Rng;
use baton_model::node::power::{PowerRequest, PowerState};
use baton_openstack_sim::nova::{self, Action};

/// The pause between two random requests: each of six machines gets one in about three seconds.
const PAUSE_MS: (u64, u64) = (100, 900);

/// The chance in percent that nova-compute stops instead of a request, and that it starts again.
/// It is then down for about five seconds at a time, and for a quarter of the run.
const COMPUTE_DOWN_PERCENT: u64 = 3;
const COMPUTE_UP_PERCENT: u64 = 10;

/// The time limit for Nova to follow the machines: two of its longest pauses before a retry, and
/// the healing of the cluster.
const FOLLOWING_LIMIT_MS: u64 = 210_000;

pub(super) fn run(script: &mut Script<'_>) -> Result<(), String> {
    miss_all_starts(script)?;
    let mut chance = Rng::seeded(script.plan.seed).child("users of Nova");
    let world = &mut *script.world;
    let began = world.now();
    world.nemesis.enable(began, script.plan.fault_mix);
    while world.now() < began + script.plan.faults_ms {
        act(world, &mut chance);
        let pause_ms = chance.between(PAUSE_MS.0, PAUSE_MS.1);
        world.wait(pause_ms, pause_ms, |_| false);
    }
    Nemesis::heal(world);
    world.nova().set_compute_down(false);
    // The invariant `shown_in_nova` reports the servers that still differ afterwards.
    world.wait(FOLLOWING_LIMIT_MS, 100, |world| has_followed(world));
    Ok(())
}

/// Nova ignores the start of half of the machines because it has stored no power state for them,
/// and that of the others because it has queued the event before it has handled their stop.
fn miss_all_starts(script: &mut Script<'_>) -> Result<(), String> {
    let (all, dark) = (script.every(1, 0), script.every(2, 0));
    let others = &all - &dark;
    switch(script, &others, PowerState::On)?;
    switch(script, &dark, PowerState::Off)?;
    let set_silent = |script: &Script<'_>, silent| {
        for address in script.addresses(&dark) {
            script.world.farm().set_silent(&address, silent);
        }
    };
    script.wait_until("Nova shows the machines", |one| has_followed(one.world))?;
    set_silent(script, true);
    script.wait_until("Nova has stored no power state", |script| {
        script.world.nova().with_servers(|servers| {
            let mut found = dark.iter().map(|node| servers.get(&instance_of(*node)));
            found.all(|one| {
                one.is_some_and(|one| one.record.power_state == nova::PowerState::NoState)
            })
        })
    })?;
    script.world.nova().set_compute_down(true);
    set_silent(script, false);
    switch(script, &all, PowerState::Off)?;
    switch(script, &all, PowerState::On)?;
    script.world.nova().set_compute_down(false);
    // Nova must first handle the queued stops.
    script.pass(1);
    script.wait_until("Nova shows the starts", |one| has_followed(one.world))?;
    expect("running after the comparison", &script.running(), &all)
}

/// An operator switches these machines, and waits until Nova has accepted the events.
fn switch(script: &mut Script<'_>, nodes: &Nodes, state: PowerState) -> Result<(), String> {
    script.request_until(
        nodes,
        |_| ClientRequest::Power(state.into()),
        |node| node.power_state == Some(state) && node.intent.is_none(),
    )?;
    script.wait_until("Nova has accepted the events", |script| {
        let received = script.world.nova().received();
        let last = |node| Some(received.get(&instance_of(node))?.last()?.state);
        nodes.iter().all(|node| last(*node) == Some(state))
    })
}

/// Whether Nova shows every machine, and runs no task. A held machine can cause tasks without end,
/// but there are pauses between them.
fn has_followed(world: &World) -> bool {
    let nova = world.nova();
    nova.with_servers(|servers| servers.values().all(|one| one.record.task.is_none()))
        && differences_in_nova(world).is_empty()
}

fn act(world: &mut World, chance: &mut Rng) {
    let is_down = world.nova().is_compute_down();
    let percent = if is_down {
        COMPUTE_UP_PERCENT
    } else {
        COMPUTE_DOWN_PERCENT
    };
    if chance.chance(percent) {
        world.nova().set_compute_down(!is_down);
        return;
    }
    let Some(&(node, _)) = chance.pick(world.workload.nodes()) else {
        return;
    };
    let action = match chance.below(12) {
        kind @ 0..6 => {
            let request = match kind {
                0..3 => PowerRequest::On,
                3..5 => PowerRequest::Off,
                _ => PowerRequest::Reboot,
            };
            world.send_request(world.now(), node, ClientRequest::Power(request));
            return;
        }
        6..8 => Action::Stop,
        8..10 => Action::Start,
        10 => Action::SoftReboot,
        _ => Action::HardReboot,
    };
    world.nova().with_servers(|servers| {
        if let Some(server) = servers.get_mut(&instance_of(node)) {
            server.request(action, "tenant");
        }
    });
}
