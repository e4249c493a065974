//! Tests of the shutdown that precedes a power-off where data is meant to survive.

use super::*;
use serde_json::{Value, json};

const SECOND: Duration = Duration::from_secs(1);

fn running(edit: impl FnOnce(&mut NodeRecord)) -> World {
    let mut world = World::deployable(|node| {
        node.provision_state = ProvisionState::Active;
        node.power_state = Some(PowerState::On);
        node.interfaces.rescue = "agent".into();
        node.interfaces.bios = "redfish".into();
        edit(node);
    });
    world.bmc = Ok(PowerReading::On);
    world
}

/// Returns a world whose system has ignored the request of a rebuild for 30 s.
fn hanging() -> World {
    let mut world = running(|_| {});
    world.obeys = false;
    world.begin(Verb::Rebuild, json!({}));
    world.advance(25 * SECOND);
    assert_eq!(world.power_commands(), [SOFT_OFF]);
    world
}

impl World {
    fn begin(&mut self, verb: Verb, arguments: Value) {
        assert_eq!(self.verb(verb, arguments), Ok(NodeResponse::Accepted));
        self.advance(5 * SECOND);
    }

    fn power_commands(&self) -> Vec<BmcCommand> {
        let all = self.commands.iter().cloned();
        all.filter(|one| matches!(one, BmcCommand::Power(_)))
            .collect()
    }
}

#[test]
fn only_work_that_keeps_data_shuts_the_system_down() {
    let bios = json!([{"interface": "bios", "step": "factory_reset"}]);
    let in_agent = json!([{"interface": "deploy", "step": "burnin_cpu"}]);
    let (active, manageable) = (ProvisionState::Active, ProvisionState::Manageable);
    for (state, verb, arguments, first) in [
        (active, Verb::Rebuild, json!({}), SOFT_OFF),
        (
            active,
            Verb::Rescue,
            json!({"hashed_rescue_password": "x"}),
            SOFT_OFF,
        ),
        (
            active,
            Verb::Service,
            json!({"service_steps": bios}),
            SOFT_OFF,
        ),
        (
            active,
            Verb::Service,
            json!({"service_steps": in_agent}),
            SOFT_OFF,
        ),
        (
            manageable,
            Verb::Clean,
            json!({"clean_steps": bios}),
            SOFT_OFF,
        ),
        (
            manageable,
            Verb::Clean,
            json!({"clean_steps": in_agent}),
            OFF,
        ),
        (active, Verb::Delete, json!({}), OFF),
        (ProvisionState::Available, Verb::Deploy, json!({}), OFF),
    ] {
        let mut world = running(|node| node.provision_state = state);
        world.begin(verb, arguments);
        let commands = world.power_commands();
        assert_eq!(commands.first(), Some(&first), "{verb}");
        assert!(first == OFF || commands == [SOFT_OFF, OFF, ON], "{verb}");
    }
}

#[test]
fn no_machine_is_shut_down_that_is_off_or_must_stay_on_or_runs_a_ramdisk() {
    let mut off = running(|_| {});
    off.bmc = Ok(PowerReading::Off);
    for mut world in [off, running(|node| node.disable_power_off = true)] {
        world.begin(Verb::Rebuild, json!({}));
        assert_eq!(world.state(), ProvisionState::WaitCallBack);
        assert!(!world.commands.contains(&SOFT_OFF));
    }
    let mut world = running(|_| {});
    world.begin(Verb::Rebuild, json!({}));
    world.commands.clear();
    // The next conductor boots the ramdisk again.
    world.rebuild();
    world.advance(30 * SECOND);
    world.send_heartbeat();
    world.advance(60 * SECOND);
    assert_eq!(world.state(), ProvisionState::Active);
    assert_eq!(world.power_commands(), [OFF, ON, OFF, ON]);
}

#[test]
fn a_system_that_hangs_loses_its_power_after_three_minutes() {
    let mut world = hanging();
    world.advance(149 * SECOND);
    assert_eq!(world.power_commands(), [SOFT_OFF]);
    world.obeys = true;
    world.advance(5 * SECOND);
    assert_eq!(world.power_commands(), [SOFT_OFF, OFF, ON]);
    assert_eq!(world.state(), ProvisionState::WaitCallBack);
}

#[test]
fn a_bmc_that_cannot_request_a_shutdown_delays_nothing() {
    let busy = || {
        Err(CallError::Bmc(BmcError::Busy {
            bmc: "bmc".into(),
            reason: "try again".into(),
            retry_after: None,
        }))
    };
    for results in [vec![Err(declined())], vec![busy(), busy(), busy()]] {
        let mut world = running(|_| {});
        world.command_results = results.into();
        world.begin(Verb::Rebuild, json!({}));
        assert!(world.power_commands().ends_with(&[SOFT_OFF, OFF, ON]));
        assert_eq!(world.state(), ProvisionState::WaitCallBack);
    }
}

#[test]
fn a_takeover_does_not_cut_a_shutdown_short() {
    for (power, requests) in [(PowerReading::On, 2), (PowerReading::PoweringOff, 1)] {
        let mut world = hanging();
        world.bmc = Ok(power);
        world.rebuild();
        world.advance(30 * SECOND);
        assert_eq!(world.power_commands(), vec![SOFT_OFF; requests]);
        (world.bmc, world.obeys) = (Ok(PowerReading::Off), true);
        world.advance(5 * SECOND);
        assert_eq!(world.state(), ProvisionState::WaitCallBack);
    }
}

#[test]
fn an_emergency_stop_overtakes_a_shutdown() {
    let mut world = hanging();
    world.obeys = true;
    // As `baton power off --emergency` does.
    world.break_lock();
    let stop = NodeRequest::Power {
        request: PowerRequest::Off,
        timeout_s: None,
        caller: Caller::Emergency,
    };
    world.request(9, stop);
    world.advance(SECOND);
    assert_eq!(world.power_commands().get(1), Some(&OFF));
    world.advance(600 * SECOND);
    assert!(!world.commands.contains(&ON));
}

#[test]
fn a_power_off_ends_the_wait_for_a_shutdown() {
    let mut world = hanging();
    world.obeys = true;
    world.power(9, PowerRequest::Off);
    world.advance(SECOND);
    assert_eq!(world.power_commands().get(1), Some(&OFF));
    world.advance(30 * SECOND);
    assert!(world.responses.contains(&(9, Ok(NodeResponse::Accepted))));
    assert_eq!(world.bmc, Ok(PowerReading::Off));
}

#[test]
fn only_a_machine_that_was_started_again_has_no_earlier_agent() {
    use baton_model::node::ramdisk::Ramdisk;
    assert!(Ramdisk::may_meet_earlier_agent(hanging().record()));
    // The BMC accepts the start, and still reports that the machine is off.
    let mut world = World::deployable(|_| {});
    world.obeys = false;
    world.begin(Verb::Deploy, json!({}));
    assert_eq!(world.power_commands().last(), Some(&ON));
    assert!(!Ramdisk::is_awaited(world.record()));
    assert!(!Ramdisk::may_meet_earlier_agent(world.record()));
}
