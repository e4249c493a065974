//! What the node's conductor does after a power-off without a majority was committed.

use super::*;
use crate::emergency::{check, next_command};
use baton_model::node::unfinished::{PowerCleanup, Suspended};
use baton_model::port::emergency::PendingOff;

const SECOND: Duration = Duration::from_secs(1);

impl World {
    fn pending_off(&self) -> PendingOff {
        PendingOff::new(self.record(), WallMs(self.now.0))
    }

    fn commit_off(&mut self, off: PendingOff) -> Result<(), String> {
        while let Some(command) = next_command(off, &self.state, WallMs(self.now.0))? {
            assert!(matches!(self.commit(command), Reply::Done { .. }));
        }
        self.deliver_record();
        Ok(())
    }
}

#[test]
fn nothing_that_was_pending_starts_the_machine() {
    let cases: [fn() -> World; 6] = [
        || World::new(|_| {}),
        || World::new(|node| node.maintenance = true),
        || {
            World::new(|node| {
                node.provision_state = ProvisionState::ServiceFailed;
                node.unfinished.power = Some(PowerCleanup::StartInstance);
            })
        },
        || {
            World::new(|node| {
                node.provision_state = ProvisionState::CleanWait;
                node.unfinished.suspended = Some(Suspended::Resume);
            })
        },
        || {
            let mut world = World::new(|_| {});
            world.request(1, NodeRequest::PacedPower((PowerRequest::Reboot, None)));
            assert!(world.record().queued.is_some());
            world
        },
        || {
            let mut world = World::new(|_| {});
            world.obeys = false;
            world.power(1, PowerRequest::Reboot);
            assert!(world.record().is_locked());
            world
        },
    ];
    let day = 86_400 * SECOND;
    for (number, case) in cases.into_iter().enumerate() {
        for (machine, outage, commands) in [
            (PowerReading::Off, SECOND, vec![]),
            (PowerReading::On, SECOND, vec![OFF]),
            (PowerReading::Off, day, vec![]),
            // The stop is too old to repeat, but power sync enforces it outside maintenance.
            (
                PowerReading::On,
                day,
                Vec::from_iter((!case().record().maintenance).then_some(OFF)),
            ),
        ] {
            let mut world = case();
            let off = world.pending_off();
            (world.bmc, world.obeys, world.now) = (Ok(machine), true, world.now + outage);
            world.commands.clear();
            world.session = BmcSession::Ipmi(2);
            world.rebuild();
            world.commit_off(off).unwrap();
            world.advance(600 * SECOND);
            assert_eq!(world.commands, commands, "{number} {machine:?} {outage:?}");
        }
    }
}

#[test]
fn a_newer_request_wins_also_if_the_power_off_is_committed_twice() {
    for is_committed in [false, true] {
        let mut world = World::new(|_| {});
        let off = world.pending_off();
        world.bmc = Ok(PowerReading::Off);
        if is_committed {
            world.commit_off(off).unwrap();
        }
        world.advance(SECOND);
        world.power(1, PowerRequest::On);
        world.interval();
        assert!(world.commit_off(off).is_err());
        world.interval();
        assert_eq!(world.commands, vec![ON]);
    }
}

#[test]
fn a_correction_and_an_older_request_of_a_majority_elsewhere_do_not_win() {
    let mut world = World::new(|_| {});
    let off = PendingOff::new(world.record(), WallMs(world.now.0 + 5000));
    world.advance(SECOND);
    world.power(1, PowerRequest::On);
    world.advance(4 * SECOND);
    world.bmc = Ok(PowerReading::Off);
    world.advance(300 * SECOND);
    world.commit_off(off).unwrap();
    world.interval();
    assert_eq!(world.commands, vec![ON, OFF]);
}

#[test]
fn a_newer_request_wins_over_a_power_off_from_a_clock_that_was_ahead() {
    let mut world = World::new(|_| {});
    let off = PendingOff::new(world.record(), WallMs(world.now.0 + 7_200_000));
    world.advance(SECOND);
    world.power(1, PowerRequest::On);
    world.interval();
    assert!(world.commit_off(off).is_err());
}

#[test]
fn a_machine_stays_on_if_that_protects_it_or_its_child() {
    let dangers: [fn(&mut NodeRecord); 2] = [
        |node| node.disable_power_off = true,
        |node| (node.maintenance, node.unfinished.job) = (true, true),
    ];
    for danger in dangers {
        let mut parent = World::new(|_| {});
        let mut child = NodeRecord::new(NodeId(Uuid::from_u128(7)), "ipmi".into(), WallMs(0));
        child.parent_node = Some(NODE);
        danger(&mut child);
        parent.commit(Command::NodeCreate(Box::new(child)));
        for mut world in [World::new(danger), parent] {
            assert!(check(&world.state, world.record()).is_err());
            assert!(world.commit_off(world.pending_off()).is_err());
        }
    }
}
