//! Tests of step lists, of the saved progress of steps, and of whether a conductor that takes a
//! node over can resume a step.

use super::list::deploy;
use super::*;
use baton_model::command::NodeChange;
use baton_model::hardware::Slot;
use baton_model::ids::{NodeId, WallMs};
use baton_model::machine::Flow;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{Progress, leave_steps, name};
use serde_json::{Map, Value, json};
use uuid::Uuid;

fn node() -> NodeRecord {
    let mut node = NodeRecord::new(
        NodeId(Uuid::from_u128(1)),
        "fake-hardware".into(),
        WallMs(0),
    );
    for slot in [
        Slot::Power,
        Slot::Deploy,
        Slot::Vendor,
        Slot::Bios,
        Slot::Raid,
    ] {
        slot.set(&mut node.interfaces, "fake".into());
    }
    node
}

fn apply_changes(changes: Vec<NodeChange>, node: &mut NodeRecord) {
    for change in changes {
        match change {
            NodeChange::InternalInfo(info) => node.driver_internal_info = info,
            NodeChange::Step { .. } => {}
            other => panic!("{other:?}"),
        }
    }
}

fn names(steps: &[Value]) -> Vec<String> {
    steps.iter().map(name).collect()
}

fn map(value: Value) -> Map<String, Value> {
    value.as_object().cloned().expect("an object")
}

#[test]
fn only_manual_cleaning_clears_the_event_log() {
    let mut node = node();
    node.interfaces.management = "ipmitool".into();
    node.provision_state = ProvisionState::Cleaning;
    let step = json!({"interface": "management", "step": "clear_event_log"});
    for (target, wanted) in [
        (ProvisionState::Manageable, true),
        (ProvisionState::Available, false),
    ] {
        node.target_provision_state = Some(target);
        assert_eq!(resolve(&node, Flow::Clean, &step).is_some(), wanted);
    }
}

#[test]
fn deployments_merge_template_and_user_steps_by_priority() {
    let node = node();
    let step = |interface: &str, step: &str, priority: u64| json!({"interface": interface, "step": step, "args": {}, "priority": priority});
    assert_eq!(names(&deploy(&node, &Map::new())), ["deploy.deploy"]);
    let arguments = map(json!({
        "template_steps": [step("raid", "create_configuration", 100), step("bios", "factory_reset", 150)],
        "deploy_steps": [step("bios", "factory_reset", 0), step("bios", "apply_configuration", 100)],
    }));
    assert_eq!(
        names(&deploy(&node, &arguments)),
        [
            "deploy.deploy",
            "bios.apply_configuration",
            "raid.create_configuration"
        ]
    );
    assert_eq!(
        names(&automated(&node, &[], &[].into())),
        ["vendor.log_passthrough"]
    );
}

#[test]
fn a_flow_goes_step_by_step_and_pauses_between_two() {
    let mut node = node();
    let steps = vec![
        json!({"step": "power_on"}),
        json!({"step": "hold"}),
        json!({"step": "wait", "args": {"seconds": 1}}),
    ];
    apply_changes(Progress::of(&node, Flow::Clean).begin(steps), &mut node);
    let at = |node: &NodeRecord| Progress::of(node, Flow::Clean);
    assert_eq!(at(&node).running(), None);
    for index in 0..3 {
        let progress = at(&node);
        assert_eq!(progress.next().map(|(next, _)| next), Some(index));
        apply_changes(progress.enter(index), &mut node);
        assert!(at(&node).running().is_some());
        apply_changes(at(&node).pause(), &mut node);
        assert_eq!(at(&node).running(), None);
    }
    assert_eq!(at(&node).next(), None);
    node.provision_state = ProvisionState::Cleaning;
    leave_steps(&mut node, ProvisionState::Manageable);
    assert!(node.driver_internal_info.is_empty());
}

#[test]
fn a_takeover_repeats_what_may_be_repeated_and_fails_the_rest() {
    let cases = [
        (json!({"step": "power_on"}), true),
        (json!({"step": "power_off"}), true),
        (json!({"step": "reboot"}), false),
        (json!({"step": "hold"}), true),
        (json!({"step": "wait", "args": {"seconds": 5}}), true),
        (
            json!({"interface": "raid", "step": "create_configuration"}),
            true,
        ),
        (json!({"interface": "raid", "step": "unknown"}), false),
    ];
    for (step, goes_on) in cases {
        let mut node = node();
        assert!(resume_error(&node, Flow::Service).is_some());
        apply_changes(
            Progress::of(&node, Flow::Clean).begin(vec![step.clone()]),
            &mut node,
        );
        assert_eq!(resume_error(&node, Flow::Clean), None);
        apply_changes(Progress::of(&node, Flow::Clean).enter(0), &mut node);
        let decision = resume_error(&node, Flow::Clean);
        assert_eq!(decision.is_none(), goes_on, "{step}: {decision:?}");
    }
}

#[test]
fn steps_that_nobody_can_carry_out_are_refused_by_name() {
    let node = node();
    let validate = |step: Value| {
        let arguments = map(json!({"clean_steps": [step]}));
        check(&node, Verb::Clean, &arguments, 30)
    };
    assert_eq!(
        validate(json!({"interface": "bios", "step": "factory_reset"})),
        Ok(())
    );
    assert_eq!(
        validate(json!({"step": "wait", "args": {"seconds": 30}})),
        Ok(())
    );
    for (step, part) in [
        (
            json!({"interface": "deploy", "step": "erase_devices"}),
            "deploy.erase_devices",
        ),
        (
            json!({"interface": "deploy", "step": "deploy"}),
            "not supported",
        ),
        (
            json!({"interface": "management", "step": "x"}),
            "management.x",
        ),
        (
            json!({"step": "wait", "args": {"seconds": 31}}),
            "at most 30",
        ),
        (json!({"step": "wait"}), "args.seconds"),
    ] {
        let refused = validate(step).expect_err("refused");
        assert_eq!(refused.status, 400);
        assert!(refused.text.contains(part), "{refused}");
    }
}

#[test]
fn a_request_with_a_job_of_the_bmc_needs_the_long_time_limit() {
    let mut node = node();
    node.interfaces.management = "redfish".into();
    let is_long =
        |steps: Value| needs_long_limit(&node, Verb::Clean, &map(json!({"clean_steps": steps})));
    let reset = json!({"interface": "management", "step": "reset_idrac"});
    assert!(!is_long(json!([{"step": "reboot"}])));
    assert!(is_long(json!([{"step": "reboot"}, reset])));
}

#[test]
fn a_user_cannot_supply_the_progress_of_a_step() {
    let step = json!({"interface": "firmware", "step": "update", "bmc_jobs": {}});
    let refused = check(
        &node(),
        Verb::Clean,
        &map(json!({"clean_steps": [step]})),
        30,
    );
    assert!(refused.unwrap_err().text.contains("has the key bmc_jobs"));
}
