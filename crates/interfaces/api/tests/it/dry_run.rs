//! `baton dry-run` against the admin endpoint: the checks before a BMC is read, and a BMC that
//! cannot be read.

use crate::bulk::baton;
use crate::world::World;
use baton_model::machine::{Call, Flow};
use baton_model::node::edit::Refused;
use baton_model::port::node::NodeRequest;
use serde_json::json;

const WAIT: &str = r#"[{"step":"wait","args":{"seconds":1}}]"#;

fn world() -> World {
    World::with(|options| {
        options.disallowed_steps = vec![(Flow::Service, vec!["bios.factory_reset".to_owned()])];
    })
}

#[tokio::test]
async fn a_dry_run_makes_the_checks_of_a_real_request() {
    let world = world();
    for name in ["n1", "n2"] {
        world.enroll(name).await;
    }
    world.cluster.lock(world.enroll("locked").await);
    let steps = json!([{"interface": "bios", "step": "factory_reset", "order": 1}]);
    let runbook = json!({"name": "CUSTOM_A", "steps": steps});
    world.post("/v1/runbooks", runbook).await.expect(201);
    let url = r#"[["http://ann:hunter2@files/a"]]"#;
    for (arguments, expected) in [
        ("n1".to_owned(), "has no target_raid_config"),
        ("n1 --runbook CUSTOM_A".to_owned(), "is not approved"),
        ("n1 --runbook B".to_owned(), "error: Runbook B could not"),
        ("n1 --clean-steps []".to_owned(), "should be non-empty"),
        (format!("n1 --clean-steps {url}"), "Invalid clean_steps"),
        (format!("n1 --service-steps {steps}"), "is not allowed"),
        (format!("locked --clean-steps {WAIT}"), "is locked"),
        (format!("power=on --clean-steps {WAIT}"), "no node matches"),
        (
            r#"n* --clean-steps [{"step":"wait"}]"#.to_owned(),
            "2 machines: n1, n2\n  error: Validation of node for cleaning failed: step wait needs",
        ),
    ] {
        let printed = baton(&world, &format!("dry-run {arguments}")).await;
        let last = printed.lines().last().expect("a line");
        assert!(printed.contains(expected), "{arguments}: {printed}");
        assert!(last.starts_with("error: ") && !printed.contains("hunter2"));
    }
    let expected = "\
2 machines: n1, n2
  wait: no preview

warning for 2 machines: n1, n2
  The request would be refused now: The requested action \"clean\" can not be performed on node while it is in state \"enroll\".

2 of 2 machines have a valid plan, 2 of them with steps that have no preview; nothing was changed";
    let printed = baton(&world, &format!("dry-run n* --clean-steps {WAIT}")).await;
    assert_eq!(printed, expected);
    assert_eq!(*world.owner.requests.lock().expect("not poisoned"), []);
}

#[tokio::test]
async fn a_bmc_that_cannot_be_read_has_no_valid_plan() {
    let world = world();
    let node = json!({"name": "n1", "driver": "redfish", "raid_interface": "redfish"});
    world.post("/v1/nodes", node).await.expect(201);
    let error = Refused::new(500, "the BMC does not respond");
    *world.owner.injected_error.lock().expect("not poisoned") = Some(error.into());
    let steps = json!([{"interface": "raid", "step": "clear_foreign_configuration"}]);
    let printed = baton(&world, &format!("dry-run n1 --clean-steps {steps}")).await;
    for part in [
        "cannot be planned: the BMC does not respond",
        "error: 1 of 1 machines have no valid plan",
    ] {
        assert!(printed.contains(part), "{printed}");
    }
    let requests = world.owner.requests.lock().expect("not poisoned");
    let requests = Vec::from_iter(requests.iter().map(|(.., request)| request));
    assert_eq!(requests, [&NodeRequest::Ask(Call::ReadStorage)]);
}
