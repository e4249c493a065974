//! The deploy agent's description of its steps decides when they run, and whether they can be
//! aborted.

use super::deployment::STEP;
use super::*;
use serde_json::{Value, json};

/// A step as the agent's hardware managers describe it.
pub(super) fn offer(step: &str, priority: u32, more: Value) -> Value {
    let mut offer = json!({"interface": "deploy", "step": step, "priority": priority});
    let more = more.as_object().expect("an object").clone();
    offer.as_object_mut().expect("an object").extend(more);
    offer
}

/// Returns a `World` whose node has accepted the provision verb `verb`, and waits for its agent.
pub(super) fn started(
    verb: Verb,
    from: ProvisionState,
    arguments: Value,
    offers: Vec<Value>,
) -> World {
    let mut world = World::deployable(|node| node.provision_state = from);
    world.agent.offers = offers;
    assert_eq!(world.verb(verb, arguments), Ok(NodeResponse::Accepted));
    world.advance(Duration::from_secs(5));
    world
}

#[test]
fn a_deployment_has_the_steps_that_the_agent_wants_to_do() {
    let offers = || {
        vec![
            offer("check_age", 90, json!({})),
            offer("inject_files", 70, json!({})),
            // By its priority, this step would run after the agent is shut down.
            offer("say_goodbye", 5, json!({})),
            offer("burn_in", 0, json!({})),
            // The node's RAID interface is not `agent`, so this step does not run.
            json!({"interface": "raid", "step": "apply_configuration", "priority": 95}),
        ]
    };
    let disabled =
        json!({"interface": "deploy", "step": "inject_files", "args": {}, "priority": 0});
    for (arguments, done) in [
        (
            json!({}),
            &["check_age", "write_image", "inject_files", "say_goodbye"][..],
        ),
        (
            json!({"deploy_steps": [disabled]}),
            &["check_age", "write_image", "say_goodbye"],
        ),
    ] {
        let mut world = started(Verb::Deploy, ProvisionState::Available, arguments, offers());
        world.send_heartbeat();
        world.advance(STEP * 4 + Duration::from_secs(60));
        assert_eq!(
            world.state(),
            ProvisionState::Active,
            "{}",
            world.last_error()
        );
        let done: Vec<String> = done.iter().map(|step| format!("deploy.{step}")).collect();
        assert_eq!(world.agent.done, done);
        assert_eq!(world.record().power_state, Some(PowerState::On));
        let info = world.record().driver_internal_info.to_map();
        assert!(info.is_empty(), "{info:?}");
    }
}

#[test]
fn an_abort_waits_for_a_step_that_must_not_be_interrupted() {
    let firmware = || vec![offer("update_firmware", 0, json!({"abortable": false}))];
    let steps = |step: &str| {
        json!({"clean_steps": [
            {"interface": "deploy", "step": step}, {"interface": "deploy", "step": "erase_devices_metadata"},
        ]})
    };
    let clean = |step| {
        started(
            Verb::Clean,
            ProvisionState::Manageable,
            steps(step),
            firmware(),
        )
    };

    let mut world = clean("update_firmware");
    world.send_heartbeat();
    world.advance(Duration::from_secs(5));
    assert_eq!(
        world.verb(Verb::Abort, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.commands.clear();
    world.advance(STEP / 2);
    assert_eq!(world.state(), ProvisionState::CleanWait);
    assert!(world.commands.is_empty(), "{:?}", world.operations());
    world.advance(STEP);
    assert_eq!(world.state(), ProvisionState::CleanFailed);
    assert_eq!(world.agent.done, ["deploy.update_firmware"]);
    assert!(
        world.last_error().contains("was aborted"),
        "{}",
        world.last_error()
    );

    // An abortable step, and a step that has not begun, are aborted at once.
    for (step, has_agent) in [("erase_devices", true), ("update_firmware", false)] {
        let mut world = clean(step);
        if has_agent {
            world.send_heartbeat();
            world.advance(Duration::from_secs(5));
        }
        assert_eq!(
            world.verb(Verb::Abort, json!({})),
            Ok(NodeResponse::Accepted)
        );
        assert_eq!(world.state(), ProvisionState::CleanFailed, "{step}");
    }
}

#[test]
fn a_new_owner_ends_the_flow_after_the_step_too() {
    let firmware = vec![offer("update_firmware", 0, json!({"abortable": false}))];
    let steps = json!({"clean_steps": [{"interface": "deploy", "step": "update_firmware"}]});
    let mut world = started(Verb::Clean, ProvisionState::Manageable, steps, firmware);
    world.send_heartbeat();
    world.advance(Duration::from_secs(5));
    assert_eq!(
        world.verb(Verb::Abort, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.rebuild();
    world.advance(STEP * 2);
    assert_eq!(world.state(), ProvisionState::CleanFailed);
    assert_eq!(world.agent.done, ["deploy.update_firmware"]);
}

#[test]
fn steps_are_listed_again_when_the_agent_has_others() {
    let provide = || {
        started(
            Verb::Provide,
            ProvisionState::Manageable,
            json!({}),
            Vec::new(),
        )
    };
    let mut world = provide();
    world.send_heartbeat();
    world.advance(Duration::from_secs(5));
    world.agent.version = 2;
    world.agent.offers = vec![offer("update_firmware", 50, json!({}))];
    world.advance(STEP * 3 + Duration::from_secs(60));
    assert_eq!(
        world.state(),
        ProvisionState::Available,
        "{}",
        world.last_error()
    );
    let done = ["erase_devices_metadata", "update_firmware", "erase_devices"];
    assert_eq!(world.agent.done, done.map(|step| format!("deploy.{step}")));
}

#[test]
fn a_machine_is_off_after_cleaning_also_if_its_last_step_wants_a_restart() {
    let last = offer("update_firmware", 5, json!({"reboot_requested": true}));
    let mut world = started(
        Verb::Provide,
        ProvisionState::Manageable,
        json!({}),
        vec![last],
    );
    world.send_heartbeat();
    world.advance(STEP * 3 + Duration::from_secs(60));
    assert_eq!(
        world.state(),
        ProvisionState::Available,
        "{}",
        world.last_error()
    );
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert_eq!(world.operations().last(), Some(&"eject virtual media"));
}
