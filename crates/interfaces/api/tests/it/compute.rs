//! The events that tell Nova about power changes of machines, as seen through the API and the admin
//! endpoint.

use crate::admin::{admin, admin_request};
use crate::world::{ME, World};
use axum::http::{Method, StatusCode};
use baton_model::command::{
    ActOnNode, Command, EditNode, EventDone, EventOutcome, NodeChange, OwnerToken,
};
use baton_model::ids::{NodeId, WallMs};
use baton_model::node::edit::NodeEdit;
use baton_model::node::held::{Held, HoldReason};
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::outbox::Delivery;
use baton_model::port::compute::StopAuthor::{self, Comparison, Tenant};
use baton_model::port::node::{Caller, NodeRequest};
use serde_json::{Value, json};
use uuid::Uuid;

/// A node named `one` with an instance.
async fn on_instance(world: &World) -> (NodeId, Uuid) {
    let node = world.enroll("one").await;
    let instance = Uuid::from_u128(77);
    world.cluster.apply(Command::NodeEdit(EditNode {
        node,
        expect: None,
        edits: vec![NodeEdit::InstanceUuid(Some(instance))],
    }));
    (node, instance)
}

fn json_of(body: &[u8]) -> Value {
    serde_json::from_slice(body).expect("JSON")
}

fn change(state: PowerState) -> Vec<NodeChange> {
    vec![NodeChange::Power {
        state: Some(state),
        cause: PowerCause::User,
        notify: true,
    }]
}

#[tokio::test]
async fn the_compute_service_may_not_undo_a_change_that_it_has_not_heard_of() {
    let world = World::with(|options| options.compute_user = Some("nova".into()));
    let (node, _) = on_instance(&world).await;
    world.cluster.act(node, change(PowerState::On));
    let path = "/v1/nodes/one/states/power";
    let power = async |user: &str, target: &str| {
        let headers = [
            ("x-openstack-ironic-api-version", "1.115"),
            ("x-user-name", user),
        ];
        let body = json!({"target": target}).to_string();
        world.raw(Method::PUT, path, &headers, body).await
    };
    let refused = power("nova", "power off").await;
    assert_eq!(refused.status, StatusCode::CONFLICT);
    let text = refused.fault();
    assert!(
        text.contains("changed to \"power on\" by a request through the API 7 s ago"),
        "{text}"
    );
    assert!(world.owner.requests.lock().expect("fine").is_empty());
    assert_eq!(power("nova", "power on").await.status, StatusCode::ACCEPTED);
    assert_eq!(
        power("admin", "power off").await.status,
        StatusCode::ACCEPTED
    );
    let asked = world.owner.requests.lock().expect("fine").clone();
    let callers: Vec<Caller> = asked
        .iter()
        .filter_map(|(_, _, request)| match request {
            NodeRequest::Power { caller, .. } => Some(*caller),
            _ => None,
        })
        .collect();
    assert_eq!(callers, [Caller::Compute, Caller::Operator]);
}

/// The API shows Nova the old power state until Nova has received the event about the change.
/// Otherwise Nova would record the new state, undo the change, and then ignore the event.
#[tokio::test]
async fn the_compute_service_sees_no_change_before_it_hears_of_it() {
    let world = World::with(|options| options.compute_user = Some("nova".into()));
    let (node, _) = on_instance(&world).await;
    world.cluster.act(node, change(PowerState::Off));
    let shown = async |user: &str, path: &str| {
        let headers = [
            ("x-openstack-ironic-api-version", "1.115"),
            ("x-user-name", user),
        ];
        let response = world.raw(Method::GET, path, &headers, "").await;
        let mut document = json_of(&response.body);
        if let Some(first) = document["nodes"].get_mut(0) {
            document = first.take();
        }
        document["power_state"].clone()
    };
    let event_delivered = || {
        let state = world.cluster.state.read();
        let event = state.outbox_of(Uuid::from_u128(77)).expect("waits");
        Command::EventsDone(vec![EventDone {
            instance: event.instance,
            seq: event.seq,
            outcome: EventOutcome::Delivered(Delivery::Accepted),
            in_doubt: false,
        }])
    };
    let first = event_delivered();
    world.cluster.apply(first);
    world.cluster.act(node, change(PowerState::On));
    let paths = [
        "/v1/nodes/one",
        "/v1/nodes/one/states",
        "/v1/nodes/detail",
        "/v1/nodes?fields=uuid,power_state",
    ];
    for path in paths {
        assert_eq!(shown("nova", path).await, "power off", "{path}");
        assert_eq!(shown("admin", path).await, "power on", "{path}");
    }
    let second = event_delivered();
    world.cluster.apply(second);
    for path in paths {
        assert_eq!(shown("nova", path).await, "power on", "{path}");
    }
}

#[tokio::test]
async fn operators_see_what_was_told_what_waits_and_what_is_dead_and_decide_about_it() {
    let world = World::with(|_| {});
    let (node, instance) = on_instance(&world).await;
    let api = admin(&world);
    let get = async |path: &str| {
        let (status, body) = admin_request(&api, Method::GET, path, None).await;
        assert_eq!(status, StatusCode::OK, "{path}");
        json_of(&body)
    };
    let shown = async || get("/admin/v1/nodes/one").await["compute"].clone();
    assert_eq!(shown().await["status"], "nothing to tell yet");

    world.cluster.act(node, change(PowerState::On));
    assert_eq!(shown().await["status"], "waiting");
    let report = get("/admin/v1/compute").await;
    assert_eq!(
        (&report["waiting"], &report["dead"]),
        (&json!(1), &json!(0))
    );
    assert_eq!(report["here"]["results"]["HTTP 503"], 4);
    assert_eq!(
        get("/admin/v1/compute/waiting").await["events"][0]["power_state"],
        "power on"
    );

    let give_up = || {
        let seq = world
            .cluster
            .state
            .read()
            .outbox_of(instance)
            .expect("waits")
            .seq;
        world.cluster.apply(Command::EventsDone(vec![EventDone {
            instance,
            seq,
            outcome: EventOutcome::Rejected(404),
            in_doubt: false,
        }]));
    };
    give_up();
    let dead = get("/admin/v1/compute/dead").await;
    let reason = "the compute service did not find the server (404)";
    assert_eq!(dead["events"][0]["status_reason"], reason);
    let post = async |what: &str, body: Value| {
        let path = format!("/admin/v1/compute/dead/{what}");
        admin_request(&api, Method::POST, &path, Some(body)).await.0
    };
    assert_eq!(
        post("resend", json!({"instances": "some"})).await,
        StatusCode::BAD_REQUEST
    );
    assert_eq!(
        post("resend", json!({"instances": [instance]})).await,
        StatusCode::OK
    );
    assert_eq!(shown().await["status"], "waiting");
    give_up();
    assert_eq!(
        post("drop", json!({"instances": "all"})).await,
        StatusCode::OK
    );
    assert_eq!(get("/admin/v1/compute/dead").await["total"], 0);

    let (_, text) = admin_request(&api, Method::GET, "/metrics", None).await;
    let text = String::from_utf8(text.to_vec()).expect("text");
    assert!(text.contains("baton_compute_events_waiting 3"), "{text}");
    assert!(
        text.contains("baton_compute_event_results_total{result=\"HTTP 503\"} 4"),
        "{text}"
    );
}

#[tokio::test]
async fn nova_is_recognised_at_a_held_node_without_compute_user() {
    let world = World::with(|_| {});
    let (node, _) = on_instance(&world).await;
    world.cluster.act(node, change(PowerState::On));
    let held = Held {
        allows_tenant: false,
        expected: PowerState::Off,
        reason: HoldReason::Hold,
        since: WallMs(0),
        fault: None,
    };
    world
        .cluster
        .act(node, vec![NodeChange::Hold(Box::new(held))]);
    for (user, status) in [
        ("nova", StatusCode::CONFLICT),
        ("admin", StatusCode::ACCEPTED),
    ] {
        let body = json!({"target": "power off"}).to_string();
        let path = "/v1/nodes/one/states/power";
        let headers = [
            ("x-openstack-ironic-api-version", "1.115"),
            ("x-user-name", user),
        ];
        let response = world.raw(Method::PUT, path, &headers, body).await;
        assert_eq!(response.status, status, "{user}");
    }
}

#[tokio::test]
async fn nova_stops_a_held_machine_only_after_it_has_recorded_the_start() {
    for (outcome, status) in [
        (None, StatusCode::CONFLICT),
        (Some(Delivery::Unconfirmed), StatusCode::CONFLICT),
        (Some(Delivery::Accepted), StatusCode::ACCEPTED),
    ] {
        let world = World::with(|_| {});
        let (node, instance) = on_instance(&world).await;
        let held = Held::new(PowerState::Off, HoldReason::Brake, WallMs(0));
        let (state, cause, notify) = (Some(PowerState::On), PowerCause::Sync, outcome.is_some());
        let changes = vec![
            NodeChange::Power {
                state,
                cause,
                notify,
            },
            NodeChange::Hold(held.into()),
        ];
        world.cluster.act(node, changes);
        if let Some(outcome) = outcome.map(EventOutcome::Delivered) {
            let seq = world
                .cluster
                .state
                .read()
                .outbox_of(instance)
                .expect("waits")
                .seq;
            let done = EventDone {
                instance,
                seq,
                outcome,
                in_doubt: false,
            };
            world.cluster.apply(Command::EventsDone(vec![done]));
        }
        let headers = [
            ("x-openstack-ironic-api-version", "1.115"),
            ("x-user-name", "nova"),
        ];
        let (path, body) = ("/v1/nodes/one/states/power", r#"{"target": "power off"}"#);
        let response = world.raw(Method::PUT, path, &headers, body).await;
        assert_eq!(response.status, status, "{outcome:?}");
    }
}

/// A node whose machine is in this state, and whose last event Nova has accepted.
async fn known_to_nova(compute_user: Option<&str>, state: PowerState) -> (World, NodeId) {
    let world = World::with(|options| options.compute_user = compute_user.map(Into::into));
    let (node, instance) = on_instance(&world).await;
    world.cluster.act(node, change(state));
    let seq = world
        .cluster
        .state
        .read()
        .outbox_of(instance)
        .expect("waits")
        .seq;
    world.cluster.apply(Command::EventsDone(vec![EventDone {
        instance,
        seq,
        outcome: EventOutcome::Delivered(Delivery::Accepted),
        in_doubt: false,
    }]));
    (world, node)
}

/// Sends a stop as this user. Returns the status, and the caller if the conductor got the request.
async fn stop(world: &World, user: &str, author: Option<StopAuthor>) -> (u16, Option<Caller>) {
    *world.cluster.stop_author.lock().expect("fine") = author;
    let headers = [
        ("x-openstack-ironic-api-version", "1.115"),
        ("x-user-name", user),
    ];
    let (path, body) = ("/v1/nodes/one/states/power", r#"{"target": "power off"}"#);
    let status = world.raw(Method::PUT, path, &headers, body).await.status;
    let caller = match world.owner.requests.lock().expect("fine").pop() {
        Some((_, _, NodeRequest::Power { caller, .. })) => Some(caller),
        _ => None,
    };
    (status.as_u16(), caller)
}

async fn shown_to(world: &World, user: &str) -> Value {
    let headers = [
        ("x-openstack-ironic-api-version", "1.115"),
        ("x-user-name", user),
    ];
    let response = world.raw(Method::GET, "/v1/nodes/one", &headers, "").await;
    json_of(&response.body)["power_state"].clone()
}

#[tokio::test]
async fn a_stop_by_the_comparison_leaves_a_running_machine_on_and_leads_to_an_event() {
    for (compute_user, user) in [(Some("compute"), "compute"), (None, "nova")] {
        let (world, _) = known_to_nova(compute_user, PowerState::On).await;
        assert_eq!(stop(&world, user, Some(Comparison)).await, (202, None));
        let event = world
            .cluster
            .state
            .read()
            .outbox_of(Uuid::from_u128(77))
            .cloned();
        assert_eq!(event.map(|event| event.state), Some(PowerState::On));
        assert_eq!(shown_to(&world, user).await, "power off");
        assert_eq!(shown_to(&world, "admin").await, "power on");
        // Nova repeats the stop, and its API has failed meanwhile.
        assert_eq!(stop(&world, user, None).await, (202, None));
        let operator = stop(&world, "admin", Some(Comparison)).await;
        assert_eq!(operator, (202, Some(Caller::Operator)));
    }
}

#[tokio::test]
async fn without_compute_user_nova_is_recognised_by_its_user_agent() {
    for (compute_user, user_agent, is_nova) in [
        (
            None,
            "nova-compute keystoneauth1/5.11.0 python-requests/2.32.3",
            true,
        ),
        (None, "nova-compute-exporter/1.0", false),
        (None, "openstacksdk/4.6.0 nova-compute ", false),
        (Some("compute"), "nova-compute keystoneauth1/5.11.0", false),
    ] {
        let (world, _) = known_to_nova(compute_user, PowerState::On).await;
        *world.cluster.stop_author.lock().expect("fine") = Some(Comparison);
        let headers = [
            ("x-openstack-ironic-api-version", "1.115"),
            ("x-user-name", "ironic"),
            ("user-agent", user_agent),
        ];
        let (path, body) = ("/v1/nodes/one/states/power", r#"{"target": "power off"}"#);
        assert_eq!(
            world.raw(Method::PUT, path, &headers, body).await.status,
            202
        );
        let stays_on = world.owner.requests.lock().expect("fine").is_empty();
        assert_eq!(stays_on, is_nova, "{user_agent}");
    }
}

#[tokio::test]
async fn a_stop_by_a_tenant_is_obeyed_although_an_event_waits() {
    let (world, node) = known_to_nova(Some("nova"), PowerState::Off).await;
    world.cluster.act(node, change(PowerState::On));
    assert_eq!(stop(&world, "nova", None).await, (409, None));
    let obeyed = stop(&world, "nova", Some(Tenant)).await;
    assert_eq!(obeyed, (202, Some(Caller::Compute)));
}

#[tokio::test]
async fn a_stop_is_decided_on_the_record_after_the_wait_for_nova() {
    let (world, node) = known_to_nova(Some("nova"), PowerState::On).await;
    let epoch = world.cluster.state.read().node(node).expect("exists").epoch;
    let held = Held::new(PowerState::Off, HoldReason::Restore, WallMs(0));
    let hold = Command::NodeAct(ActOnNode {
        node,
        token: OwnerToken { session: ME, epoch },
        expect: None,
        changes: vec![NodeChange::Hold(held.into())],
    });
    *world.cluster.during_question.lock().expect("fine") = Some(hold);
    assert_eq!(stop(&world, "nova", None).await, (409, None));
}

#[tokio::test]
async fn only_a_tenant_decides_about_a_held_node() {
    let (on, off) = (PowerState::On, PowerState::Off);
    for (found, expected, author, outcome) in [
        (off, on, Comparison, (202, None)),
        (off, on, Tenant, (202, Some(Caller::Program))),
        (on, off, Comparison, (400, None)),
        (on, off, Tenant, (202, Some(Caller::Compute))),
    ] {
        let (world, node) = known_to_nova(Some("nova"), found).await;
        let held = Held::new(expected, HoldReason::Brake, WallMs(0));
        world.cluster.act(node, vec![NodeChange::Hold(held.into())]);
        let seen = stop(&world, "nova", Some(author)).await;
        assert_eq!(seen, outcome, "{author:?} stops a machine that is {found}");
    }
}

#[tokio::test]
async fn a_stop_of_unknown_origin_ends_a_hold_only_if_nova_cannot_have_seen_the_machine_off() {
    let (on, off) = (PowerState::On, PowerState::Off);
    for (before, state, caller) in [
        (on, None, Caller::Program),
        (off, None, Caller::Compute),
        (on, Some(off), Caller::Compute),
    ] {
        let (world, node) = known_to_nova(Some("nova"), before).await;
        let (cause, notify) = (PowerCause::Sync, true);
        let held = Held::new(on, HoldReason::Outage, WallMs(0));
        let changes = vec![
            NodeChange::Power {
                state,
                cause,
                notify,
            },
            NodeChange::Hold(held.into()),
        ];
        world.cluster.act(node, changes);
        assert_eq!(stop(&world, "nova", None).await, (202, Some(caller)));
    }
}

#[tokio::test]
async fn a_change_by_nova_itself_ends_the_hiding() {
    let (world, node) = known_to_nova(Some("nova"), PowerState::Off).await;
    world.cluster.act(node, change(PowerState::On));
    assert_eq!(shown_to(&world, "nova").await, "power off");
    let (state, cause, notify) = (Some(PowerState::On), PowerCause::Compute, true);
    world.cluster.act(
        node,
        vec![NodeChange::Power {
            state,
            cause,
            notify,
        }],
    );
    assert_eq!(shown_to(&world, "nova").await, "power on");
}

#[tokio::test]
async fn without_compute_user_a_start_after_a_stop_by_the_comparison_is_that_of_nova() {
    let (world, _) = known_to_nova(None, PowerState::On).await;
    assert_eq!(stop(&world, "nova", Some(Comparison)).await, (202, None));
    let headers = [
        ("x-openstack-ironic-api-version", "1.115"),
        ("x-user-name", "nova"),
    ];
    let (path, body) = ("/v1/nodes/one/states/power", r#"{"target": "power on"}"#);
    world
        .raw(Method::PUT, path, &headers, body)
        .await
        .expect(202);
    let asked = world.owner.requests.lock().expect("fine").pop();
    assert!(matches!(
        asked,
        Some((
            _,
            _,
            NodeRequest::Power {
                caller: Caller::Compute,
                ..
            }
        ))
    ));
}

#[tokio::test]
async fn without_notifications_nova_is_not_asked() {
    let world = World::with(|options| options.notifies_compute = false);
    let (node, _) = on_instance(&world).await;
    world.power(node, PowerState::On);
    assert_eq!(
        stop(&world, "nova", Some(Comparison)).await,
        (202, Some(Caller::Program))
    );
}

#[tokio::test]
async fn a_stop_from_before_level_8_outlasts_a_silent_bmc() {
    let world = World::at_level(7, baton_api::Policy::default(), |options| {
        options.compute_user = Some("nova".into())
    });
    let (node, _) = on_instance(&world).await;
    world.cluster.act(node, change(PowerState::Off));
    world
        .cluster
        .apply(Command::RaiseLevel(baton_model::level::LEVEL));
    for state in [None, Some(PowerState::On)] {
        let (cause, notify) = (PowerCause::Sync, false);
        world.cluster.act(
            node,
            vec![NodeChange::Power {
                state,
                cause,
                notify,
            }],
        );
    }
    assert_eq!(
        stop(&world, "nova", Some(Comparison)).await,
        (202, Some(Caller::Compute))
    );
}
