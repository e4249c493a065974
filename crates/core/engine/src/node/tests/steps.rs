//! Tests of how `NodeCore` runs clean, deploy and service steps: their order, the `hold` step,
//! aborts, failures and takeovers.

use super::*;
use crate::freshness::Watch;
use baton_model::apply::leave_backup;
use baton_model::hardware::Slot;
use baton_model::machine::Flow;
use baton_model::node::edit::Refused;
use serde_json::{Value, json};

fn fake(node: &mut NodeRecord) {
    node.driver = "fake-hardware".into();
    for slot in [
        Slot::Power,
        Slot::Deploy,
        Slot::Vendor,
        Slot::Bios,
        Slot::Raid,
        Slot::Rescue,
    ] {
        slot.set(&mut node.interfaces, "fake".into());
    }
    node.power_state = Some(PowerState::Off);
    node.provision_state = ProvisionState::Manageable;
}

impl World {
    pub(super) fn verb(&mut self, verb: Verb, arguments: Value) -> Result<NodeResponse, NodeError> {
        let arguments = Json::from_map(arguments.as_object().expect("an object"));
        let caller = 1000 + u64::from(self.requests);
        self.request(caller, NodeRequest::Provision { verb, arguments });
        let found = self.responses.iter().find(|(who, _)| *who == caller);
        found.map(|(_, answer)| answer.clone()).expect("an answer")
    }

    pub(super) fn refused(&mut self, verb: Verb, arguments: Value) -> Refused {
        match self.verb(verb, arguments) {
            Err(NodeError::Refused(refused)) => refused,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn state(&self) -> ProvisionState {
        self.record().provision_state
    }

    fn running(&self) -> String {
        let record = self.record();
        let steps = [
            &record.clean_step,
            &record.deploy_step,
            &record.service_step,
        ];
        steps
            .iter()
            .filter_map(|step| step.to_map().get("step")?.as_str().map(str::to_owned))
            .collect()
    }

    pub(super) fn last_error(&self) -> &str {
        self.record().last_error.as_deref().unwrap_or_default()
    }
}

#[test]
fn manual_cleaning_runs_its_steps_in_order_and_returns_to_manageable() {
    let mut world = World::new(fake);
    let steps = json!({"clean_steps": [
        {"step": "power_on"},
        {"interface": "raid", "step": "create_configuration"},
        {"step": "wait", "args": {"seconds": 7}},
        {"step": "reboot"},
    ]});
    assert_eq!(world.verb(Verb::Clean, steps), Ok(NodeResponse::Accepted));
    assert_eq!(world.state(), ProvisionState::Cleaning);
    let manual = Some(ProvisionState::Manageable);
    assert_eq!(world.record().target_provision_state, manual);
    assert_eq!(world.running(), "wait");
    assert_eq!(world.record().power_state, Some(PowerState::On));
    world.advance(Duration::from_secs(6));
    assert_eq!(world.running(), "wait");
    world.advance(Duration::from_secs(2));
    assert_eq!(world.state(), ProvisionState::Manageable);
    assert_eq!(world.record().intent, None);
    assert_eq!(world.running(), "");
    assert!(world.record().driver_internal_info.is_empty());
    assert_eq!(world.last_error(), "");
}

#[test]
fn each_step_is_logged_once() {
    let mut world = World::new(fake);
    let wait = json!({"step": "wait", "args": {"seconds": 7}});
    let raid = json!({"interface": "raid", "step": "create_configuration"});
    let steps = json!({"clean_steps": [wait, wait, raid]});
    assert_eq!(world.verb(Verb::Clean, steps), Ok(NodeResponse::Accepted));
    world.advance(Duration::from_secs(20));
    assert_eq!(world.state(), ProvisionState::Manageable);
    let logged = world.log_events.iter().filter_map(|event| match event {
        LogEvent::StepStarted { step, .. } => Some(&**step),
        _ => None,
    });
    assert_eq!(
        Vec::from_iter(logged),
        ["wait", "wait", "raid.create_configuration"]
    );
}

#[test]
fn a_node_does_not_become_stale_while_its_steps_run() {
    let mut world = World::new(|node| node.provision_state = ProvisionState::Manageable);
    let steps = json!({"clean_steps": [{"step": "wait", "args": {"seconds": 7}}]});
    assert_eq!(world.verb(Verb::Clean, steps), Ok(NodeResponse::Accepted));
    assert_eq!(world.core.freshness(world.context()).0, Watch::Nobody);
    world.advance(Duration::from_secs(20));
    assert_eq!(world.core.freshness(world.context()).0, Watch::Sync);
}

#[test]
fn a_hold_keeps_the_node_until_it_is_let_go_and_goes_on_after_it() {
    let mut world = World::new(fake);
    let steps = json!({"clean_steps": [{"step": "hold"}, {"step": "power_on"}]});
    assert_eq!(world.verb(Verb::Clean, steps), Ok(NodeResponse::Accepted));
    assert_eq!(world.state(), ProvisionState::CleanHold);
    assert_eq!(world.record().intent, None);
    world.advance(Duration::from_secs(7200));
    assert_eq!(world.state(), ProvisionState::CleanHold);
    world.rebuild();
    assert_eq!(
        world.verb(Verb::Unhold, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(1));
    assert_eq!(world.state(), ProvisionState::Manageable);
    assert_eq!(world.record().power_state, Some(PowerState::On));
}

#[test]
fn steps_that_were_broken_off_never_run_again() {
    let cleaning = || {
        let mut world = World::new(fake);
        world.settings.automated_clean = false;
        let steps = json!({"clean_steps": [{"step": "wait", "args": {"seconds": 20}}, {"step": "power_on"}]});
        assert_eq!(world.verb(Verb::Clean, steps), Ok(NodeResponse::Accepted));
        world
    };
    let mut world = cleaning();
    world.break_lock();
    assert_eq!(world.state(), ProvisionState::CleanFailed);
    assert!(world.record().maintenance, "the step may be half done");
    world.edit(NodeEdit::Maintenance {
        on: false,
        reason: None,
    });
    for verb in [Verb::Manage, Verb::Provide] {
        assert_eq!(world.verb(verb, json!({})), Ok(NodeResponse::Accepted));
        world.advance(Duration::from_secs(60));
    }
    assert_eq!(world.state(), ProvisionState::Available);
    assert_eq!(world.record().power_state, Some(PowerState::Off));

    // Back up the same node while it is cleaning, and restore a new cluster from that backup.
    let mut node = cleaning().record().clone();
    node.unfinished.job = true;
    leave_backup(&mut node, &crate::EngineRules);
    assert!(node.unfinished.job, "a job of the BMC may still run");
    assert_eq!(node.provision_state, ProvisionState::CleanFailed);
    assert!(node.clean_step.is_empty() && node.driver_internal_info.is_empty());
    assert_eq!((node.intent, node.power_state), (None, None));
}

#[test]
fn steps_pause_while_the_node_is_in_maintenance_or_fail() {
    for pauses in [true, false] {
        let mut world = World::new(fake);
        world.settings.pauses = pauses;
        let steps = json!({"clean_steps": [{"step": "wait", "args": {"seconds": 20}}, {"step": "power_on"}]});
        assert_eq!(world.verb(Verb::Clean, steps), Ok(NodeResponse::Accepted));
        let maintenance = |on| NodeEdit::Maintenance { on, reason: None };
        world.edit(maintenance(true));
        world.advance(Duration::from_secs(24 * 3600));
        assert_eq!(world.record().power_state, Some(PowerState::Off));
        if !pauses {
            assert_eq!(world.state(), ProvisionState::CleanFailed);
            assert!(world.last_error().contains("set to maintenance"));
            continue;
        }
        assert_eq!(world.state(), ProvisionState::Cleaning);
        world.rebuild();
        world.edit(maintenance(false));
        world.advance(Duration::from_secs(10));
        assert_eq!(world.state(), ProvisionState::Manageable);
        assert_eq!(world.record().power_state, Some(PowerState::On));
    }
}

#[test]
fn cleaning_that_has_nothing_to_do_ends_after_the_maintenance() {
    let mut world = World::new(fake);
    world.settings.automated_clean = false;
    let maintenance = |on| NodeEdit::Maintenance { on, reason: None };
    world.edit(maintenance(true));
    let accepted = Ok(NodeResponse::Accepted);
    assert_eq!(world.verb(Verb::Provide, json!({})), accepted);
    world.advance(Duration::from_secs(60));
    assert_eq!(world.state(), ProvisionState::Cleaning);
    world.edit(maintenance(false));
    world.advance(Duration::from_secs(10));
    assert_eq!(world.state(), ProvisionState::Available);
    assert_eq!(world.record().intent, None);
}

#[test]
fn a_held_flow_can_be_aborted() {
    let mut world = World::new(fake);
    let hold = json!([{"step": "hold"}]);
    assert_eq!(
        world.verb(Verb::Clean, json!({"clean_steps": hold})),
        Ok(NodeResponse::Accepted)
    );
    assert_eq!(
        world.verb(Verb::Abort, json!({})),
        Ok(NodeResponse::Accepted)
    );
    assert_eq!(world.state(), ProvisionState::CleanFailed);
    assert!(world.last_error().contains("clean operation was aborted"));
    assert!(!world.record().maintenance);
    let mut world = World::new(|node| {
        fake(node);
        node.provision_state = ProvisionState::Active;
    });
    assert_eq!(
        world.verb(Verb::Service, json!({"service_steps": hold})),
        Ok(NodeResponse::Accepted)
    );
    assert_eq!(world.state(), ProvisionState::ServiceHold);
    assert_eq!(
        world.verb(Verb::Abort, json!({})),
        Ok(NodeResponse::Accepted)
    );
    assert_eq!(world.state(), ProvisionState::Active);
}

#[test]
fn an_asynchronous_step_waits_and_its_silence_faults_the_node() {
    let mut world = World::new(|node| {
        fake(node);
        node.provision_state = ProvisionState::Active;
    });
    let steps = json!({"service_steps": [{"interface": "vendor", "step": "trigger_servicewait"}]});
    assert_eq!(world.verb(Verb::Service, steps), Ok(NodeResponse::Accepted));
    assert_eq!(world.state(), ProvisionState::ServiceWait);
    assert_eq!(world.record().intent, None);
    world.advance(Duration::from_secs(1790));
    assert_eq!(world.state(), ProvisionState::ServiceWait);
    world.advance(Duration::from_secs(60));
    assert_eq!(world.state(), ProvisionState::ServiceFailed);
    assert!(
        world.last_error().contains("trigger_servicewait"),
        "{}",
        world.last_error()
    );
    assert_eq!(world.record().fault, Some(Fault::Service));
    let refused = world.refused(Verb::Abort, json!({}));
    assert!(refused.text.contains("maintenance"));
    world.edit(NodeEdit::Maintenance {
        on: false,
        reason: None,
    });
    assert_eq!(
        world.verb(Verb::Abort, json!({})),
        Ok(NodeResponse::Accepted)
    );
    assert_eq!(world.state(), ProvisionState::Active);
}

#[test]
fn a_step_that_fails_on_the_machine_sets_maintenance_and_fault() {
    let mut world = World::new(|node| node.provision_state = ProvisionState::Manageable);
    world.obeys = false;
    let steps = json!({"clean_steps": [{"step": "power_off"}]});
    assert_eq!(world.verb(Verb::Clean, steps), Ok(NodeResponse::Accepted));
    world.advance(Duration::from_secs(120));
    assert_eq!(world.state(), ProvisionState::CleanFailed);
    assert_eq!(world.record().fault, Some(Fault::Clean));
    assert!(
        world.last_error().contains("failed step power_off"),
        "{}",
        world.last_error()
    );
    assert_eq!(world.commands, [OFF]);
}

#[test]
fn a_new_owner_repeats_a_wait_and_does_not_repeat_a_reboot() {
    let mut world = World::new(fake);
    let steps = json!({"clean_steps": [{"step": "wait", "args": {"seconds": 20}}]});
    assert_eq!(world.verb(Verb::Clean, steps), Ok(NodeResponse::Accepted));
    assert_eq!(world.running(), "wait");
    world.rebuild();
    world.advance(Duration::from_secs(30));
    assert_eq!(
        world.state(),
        ProvisionState::Manageable,
        "{}",
        world.last_error()
    );

    let mut world = World::new(|node| node.provision_state = ProvisionState::Manageable);
    let steps = json!({"clean_steps": [{"step": "reboot"}]});
    assert_eq!(world.verb(Verb::Clean, steps), Ok(NodeResponse::Accepted));
    assert_eq!(world.running(), "reboot");
    world.rebuild();
    world.advance(Duration::from_secs(30));
    assert_eq!(world.state(), ProvisionState::CleanFailed);
    assert!(
        world.last_error().contains("not known"),
        "{}",
        world.last_error()
    );
}

#[test]
fn a_deployment_runs_its_steps_and_undeploy_cleans() {
    let mut world = World::new(|node| {
        fake(node);
        node.provision_state = ProvisionState::Available;
    });
    let arguments = json!({
        "configdrive": "aGVsbG8=",
        "deploy_steps": [{"interface": "bios", "step": "factory_reset", "args": {}, "priority": 200}],
        "lessee": "p1",
    });
    assert_eq!(
        world.verb(Verb::Deploy, arguments),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(1));
    assert_eq!(world.state(), ProvisionState::Active);
    assert_eq!(world.record().lessee.as_deref(), Some("p1"));
    assert!(
        world
            .record()
            .instance_info
            .summary()
            .text()
            .contains("configdrive")
    );
    assert_eq!(
        world.verb(Verb::Rescue, json!({})),
        Ok(NodeResponse::Accepted)
    );
    assert_eq!(world.state(), ProvisionState::Rescue);
    assert_eq!(
        world.verb(Verb::Unrescue, json!({})),
        Ok(NodeResponse::Accepted)
    );
    assert_eq!(world.state(), ProvisionState::Active);
    assert_eq!(
        world.verb(Verb::Delete, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(1));
    assert_eq!(world.state(), ProvisionState::Available);
    assert!(world.record().instance_info.is_empty());
    assert_eq!(
        world.record().lessee,
        None,
        "the lease ends with the instance"
    );
}

#[test]
fn steps_that_the_node_does_not_have_are_refused_before_anything_happens() {
    let mut world = World::new(|node| {
        node.provision_state = ProvisionState::Manageable;
        node.interfaces.deploy = "anaconda".into();
    });
    let steps = json!({"clean_steps": [{"interface": "deploy", "step": "erase_devices"}]});
    let refused = world.refused(Verb::Clean, steps);
    assert_eq!(refused.status, 400);
    assert!(refused.text.contains("deploy.erase_devices"));
    assert_eq!(world.state(), ProvisionState::Manageable);
}

#[test]
fn more_than_the_limit_is_refused_in_the_log_itself() {
    let mut world = World::new(fake);
    world.settings.limits.concurrent_clean = 0;
    let steps = json!({"clean_steps": [{"step": "power_on"}]});
    let refused = world.refused(Verb::Clean, steps);
    assert_eq!(refused.status, 503);
    assert!(
        refused
            .text
            .contains("concurrent action limit for cleaning")
    );
    assert_eq!(world.state(), ProvisionState::Manageable);
    assert_eq!(world.record().intent, None);
}

/// A step that cannot be aborted runs to its end, and no further step starts.
#[test]
fn an_abort_that_had_to_wait_stops_the_flow_after_the_step() {
    for (verb, from, key, flow, end) in [
        (
            Verb::Clean,
            ProvisionState::Manageable,
            "clean_steps",
            Flow::Clean,
            ProvisionState::CleanFailed,
        ),
        (
            Verb::Service,
            ProvisionState::Active,
            "service_steps",
            Flow::Service,
            ProvisionState::Active,
        ),
    ] {
        let mut world = World::new(|node| {
            fake(node);
            node.provision_state = from;
        });
        let steps = json!([{"step": "wait", "args": {"seconds": 5}}, {"step": "power_on"}]);
        assert_eq!(
            world.verb(verb, json!({ key: steps })),
            Ok(NodeResponse::Accepted)
        );
        let step = Json::parse(r#"{"step": "wait", "args": {"seconds": 5}, "abort_after": true}"#);
        let changes = vec![NodeChange::Step {
            flow,
            step: step.expect("JSON"),
        }];
        let epoch = world.record().epoch;
        world.commit(Command::NodeAct(ActOnNode {
            node: NODE,
            token: OwnerToken { session: ME, epoch },
            expect: None,
            changes,
        }));
        world.deliver_record();
        world.advance(Duration::from_secs(10));
        assert_eq!(world.state(), end);
        assert_eq!(
            world.record().power_state,
            Some(PowerState::Off),
            "it went on"
        );
        assert!(
            world.last_error().contains("was aborted"),
            "{}",
            world.last_error()
        );
        assert!(world.record().driver_internal_info.is_empty());
        assert!(!world.record().maintenance);
    }
}
