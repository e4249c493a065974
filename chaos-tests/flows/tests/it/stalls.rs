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

const SECOND: Duration = Duration::from_secs(1);

/// A command, and the call before it whose response is late.
struct Case {
    scenario: Scenario,
    is_command: fn(&Event) -> bool,
    is_late: fn(&Call) -> bool,
}

impl Case {
    fn all() -> [Self; 3] {
        let off = power(PowerRequest::Off, Caller::Operator);
        let job = |is_late| Self {
            scenario: steps::one("raid.apply_configuration", "redfish", Flow::Service)
                .expect("a scenario"),
            is_command: |event| matches!(event, Event::Job(_)),
            is_late,
        };
        let off = Self {
            scenario: scenarios::flow("", Active, off, Active),
            is_command: |event| matches!(event, Event::Command(..)),
            is_late: |call| *call == Call::ReadTasks,
        };
        let (lists, prepares) = (
            job(off.is_late),
            job(|call| matches!(call, Call::PrepareJob(_))),
        );
        [off, lists, prepares]
    }

    /// Runs until the command. `delay` passes before the response to each late call, from the one
    /// with the number `first` on. Returns the world, the reads of the tasks, and the late calls.
    fn run(&self, first: u32, mut delay: impl FnMut(&mut World)) -> (World, u32, u32) {
        let (mut world, mut reads, mut late) = (World::new(&self.scenario), 0, 0);
        while !world
            .machine
            .journal()
            .iter()
            .any(|one| (self.is_command)(&one.1))
        {
            match world.next_point().expect("the command is sent") {
                Point::Effect(ref effect @ Effect::Call { ref call, .. }) => {
                    reads += u32::from(*call == Call::ReadTasks);
                    late += u32::from((self.is_late)(call));
                    let response = world.perform(effect.clone());
                    if (self.is_late)(call) && late >= first {
                        delay(&mut world);
                    }
                    world.deliver(response);
                }
                point => world.pass(point),
            }
        }
        (world, reads, late)
    }
}

#[test]
fn a_stall_repeats_the_read_once_and_a_slow_bmc_never() {
    for case in Case::all() {
        let (_, usual, last) = case.run(0, |_| {});
        let (_, slow, _) = case.run(last, |world| {
            for _ in 0..12 {
                world.outage(SECOND);
                world.deliver(Input::Wake);
            }
        });
        let (_, stalled, _) = case.run(last, |world| world.outage(12 * SECOND));
        assert_eq!(
            (slow, stalled),
            (usual, usual + 1),
            "{}",
            case.scenario.name
        );
    }
}

#[test]
fn an_update_that_begins_during_a_stall_delays_the_command() {
    for case in Case::all() {
        let ((usual, _, last), mut is_first) = (case.run(0, |_| {}), true);
        let (mut world, ..) = case.run(last, |world| {
            if std::mem::take(&mut is_first) {
                world.machine.begin_foreign_update(false);
                world.outage(12 * SECOND);
            }
        });
        // The update takes 40 s.
        assert!(
            world.now >= usual.now + 40 * SECOND,
            "{}",
            case.scenario.name
        );
        assert_eq!(world.finish(), Ok(()));
    }
}
