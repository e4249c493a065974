//! Tests that work which began at an old feature level ends after the upgrade.

use super::offers::{offer, started};
use super::*;
use baton_model::ids::{Epoch, IntentId};
use baton_model::node::intent::Intent;
use serde_json::json;

#[test]
fn the_lock_of_an_old_power_request_is_continued() {
    let lock = Intent {
        id: IntentId(0),
        kind: IntentKind::Power {
            request: PowerRequest::Off,
            timeout_s: None,
            caller: None,
        },
        holder: ME.conductor,
        incarnation: ME.incarnation,
        epoch: Epoch(0),
        since: WallMs(0),
        limit_s: 60,
        request: None,
        write: None,
    };
    let changes = vec![
        NodeChange::OpenIntent(Box::new(lock)),
        NodeChange::TargetPower(Some(PowerState::Off)),
    ];
    let mut world = World::upgraded(1, |_| {}, changes);
    assert!(world.record().is_locked());
    world.advance(Duration::from_secs(30));
    assert_eq!(world.commands, [OFF]);
    assert_eq!(world.record().power_state, Some(PowerState::Off));
    assert!(!world.record().is_locked() && world.error().is_none());
}

#[test]
fn a_deferred_abort_ends_work_whose_suspension_was_not_stored() {
    let firmware = vec![offer("update_firmware", 0, json!({"abortable": false}))];
    let steps = json!({"clean_steps": [{"interface": "deploy", "step": "update_firmware"}]});
    let mut world = started(Verb::Clean, ProvisionState::Manageable, steps, firmware);
    world.send_heartbeat();
    world.advance(Duration::from_secs(5));
    let lock = world.record().intent.as_ref().expect("a lock").id;
    let abort = crate::work::steps::defer_abort(world.record()).expect("the step must end first");
    // Below feature level 3, an abort releases the lock in this way.
    world.commit_changes(vec![abort, NodeChange::CloseIntent(lock)]);
    assert_eq!(world.state(), ProvisionState::CleanWait);
    assert!(!world.record().is_locked() && world.record().unfinished.suspended.is_none());
    world.rebuild();
    world.advance(Duration::from_secs(600));
    assert_eq!(world.state(), ProvisionState::CleanFailed);
    assert_eq!(world.agent.done, ["deploy.update_firmware"]);
    assert!(
        world.last_error().contains("aborted"),
        "{}",
        world.last_error()
    );
}
