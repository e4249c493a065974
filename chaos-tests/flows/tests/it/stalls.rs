//! Tests that the list of the BMC's tasks is read again after a stall of the conductor, and not
//! because the BMC is slow.

use crate::{scenarios, steps};
use baton_engine::interface::{Effect, Input};
use baton_flows::machine::Event;
use baton_flows::requests::power;
use baton_flows::world::{Point, Scenario, World};
use baton_model::machine::{Call, Flow};
use baton_model::node::power::{Caller, PowerRequest};
use baton_model::node::provision::ProvisionState::Active;
use std::time::Duration;

type IsLate = fn(&Call) -> bool;

const SECOND: Duration = Duration::from_secs(1);

/// Runs until the first power command or job, and returns the reads of the tasks until then.
/// `delay` passes between each call for which `is_late` holds and its response.
fn task_reads(world: &mut World, is_late: IsLate, mut delay: impl FnMut(&mut World)) -> u32 {
    let mut reads = 0;
    let is_command = |(_, event): &(_, Event)| matches!(event, Event::Command(..) | Event::Job(_));
    while !world.machine.journal().iter().any(is_command) {
        match world.next_point().expect("the command is sent") {
            Point::Effect(ref effect @ Effect::Call { ref call, .. }) => {
                reads += u32::from(*call == Call::ReadTasks);
                let response = world.perform(effect.clone());
                if is_late(call) {
                    delay(world);
                }
                world.deliver(response);
            }
            point => world.pass(point),
        }
    }
    reads
}

fn cases() -> [(Scenario, IsLate); 3] {
    let off = power(PowerRequest::Off, Caller::Operator);
    let job = steps::one("raid.apply_configuration", "redfish", Flow::Service).expect("a scenario");
    let lists = |call: &Call| *call == Call::ReadTasks;
    [
        (scenarios::flow("", Active, off, Active), lists),
        (job.clone(), lists),
        (job, |call| matches!(call, Call::PrepareJob(_))),
    ]
}

#[test]
fn a_stall_repeats_the_read_once_and_a_slow_bmc_never() {
    for (scenario, is_late) in cases() {
        let reads = |delay: fn(&mut World)| task_reads(&mut World::new(&scenario), is_late, delay);
        let usual = reads(|_| {});
        let slow = reads(|world| {
            for _ in 0..12 {
                world.outage(SECOND);
                world.deliver(Input::Wake);
            }
        });
        let stalled = reads(|world| world.outage(12 * SECOND));
        assert_eq!((slow, stalled), (usual, usual + 1), "{}", scenario.name);
    }
}

#[test]
fn an_update_that_begins_during_a_stall_delays_the_command() {
    for (scenario, is_late) in cases() {
        let (mut world, mut is_first) = (World::new(&scenario), true);
        task_reads(&mut world, is_late, |world| {
            if std::mem::take(&mut is_first) {
                world.machine.begin_foreign_update(false);
                world.outage(12 * SECOND);
            }
        });
        // The update takes 40 s.
        assert!(world.now.0 >= 40_000, "{}", scenario.name);
        assert_eq!(world.finish(), Ok(()));
    }
}
