//! What the API does with a power request that may come from Nova, for all inputs of that decision.
//! `compute_table.txt` has the expected outcomes; `UPDATE_TABLE=1` writes it again.

use crate::world::{ME, World};
use axum::http::Method;
use baton_model::command::{Command, EditNode};
use baton_model::ids::{NodeId, WallMs};
use baton_model::node::edit::NodeEdit;
use baton_model::node::held::{Held, HoldReason};
use baton_model::node::power::PowerState::{Off, On};
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::protection::ProtectionKind;
use baton_model::outbox::{Delivery, EventStatus, OutboxEvent};
use baton_model::port::compute::StopAuthor;
use baton_model::port::node::{Caller, NodeRequest};
use baton_model::state::{ClusterState, Stored};
use serde_json::json;
use std::sync::Arc;
use uuid::Uuid;

const INSTANCE: Uuid = Uuid::from_u128(77);

const LEGEND: &str = "\
# Columns: the node's power state, what keeps it off, its hold, its last event, and four senders:
# `compute_user`; `nova` without that option; `nova` beside another `compute_user`; an operator.
# Each sender has five requests: a start, a reboot, and a stop by nobody whom Nova names, by a tenant
# and by the comparison.
# C, P, O: obeyed as a request of Nova, a program or an operator. a: accepted without a command.
# r: refused with 409. x: refused with 400. +: Nova gets an event that the machine is on.
";

const REQUESTS: [(&str, Option<StopAuthor>); 5] = [
    ("power on", None),
    ("rebooting", None),
    ("power off", None),
    ("soft power off", Some(StopAuthor::Tenant)),
    ("power off", Some(StopAuthor::Comparison)),
];

const POWER_STATES: [(&str, Option<PowerState>); 3] =
    [("on", Some(On)), ("off", Some(Off)), ("unknown", None)];

/// Each with `is_stop_requested`, and a protection.
const STOPS: [(&str, bool, Option<ProtectionKind>); 5] = [
    ("-", false, None),
    ("stop", true, None),
    ("emergency", false, Some(ProtectionKind::EmergencyStop)),
    ("lockout", false, Some(ProtectionKind::Lockout)),
    ("leak", false, Some(ProtectionKind::Leak)),
];

fn holds() -> [(&'static str, Option<Held>); 5] {
    let held = |expected, reason| Held::new(expected, reason, WallMs(0));
    let with_fault = Held {
        fault: Some("it is too hot".into()),
        ..held(On, HoldReason::Fault)
    };
    [
        ("-", None),
        ("wants-on", Some(held(On, HoldReason::Brake))),
        ("wants-off", Some(held(Off, HoldReason::Brake))),
        ("fault", Some(with_fault)),
        ("restore", Some(held(Off, HoldReason::Restore))),
    ]
}

fn events(node: NodeId) -> [(&'static str, Option<OutboxEvent>); 7] {
    let event = |state, cause, how: Option<Delivery>| {
        let at = WallMs(0);
        Some(OutboxEvent {
            seq: 1,
            node,
            instance: INSTANCE,
            state,
            cause,
            at,
            sender: ME,
            status: how.map_or(EventStatus::Waiting, |how| EventStatus::Delivered {
                at,
                how,
            }),
            in_doubt: false,
            before: Some(if state == On { Off } else { On }),
        })
    };
    [
        ("-", None),
        ("on-waits", event(On, PowerCause::User, None)),
        ("off-waits", event(Off, PowerCause::User, None)),
        (
            "on-sent",
            event(On, PowerCause::User, Some(Delivery::Accepted)),
        ),
        (
            "off-sent",
            event(Off, PowerCause::User, Some(Delivery::Accepted)),
        ),
        (
            "on-ignored",
            event(On, PowerCause::User, Some(Delivery::Unconfirmed)),
        ),
        ("correction", event(On, PowerCause::Comparison, None)),
    ]
}

/// Sends each request to a cluster with these records, and returns the outcomes.
async fn outcomes(world: &World, user: &str, records: &ClusterState) -> String {
    let headers = [
        ("x-openstack-ironic-api-version", "1.115"),
        ("x-user-name", user),
    ];
    let mut cell = String::new();
    for (target, author) in REQUESTS {
        *world.cluster.state.write() = records.clone();
        *world.cluster.stop_author.lock().expect("fine") = author;
        let body = json!({"target": target}).to_string();
        let path = "/v1/nodes/one/states/power";
        let status = world.raw(Method::PUT, path, &headers, body).await.status;
        let caller = match world.owner.requests.lock().expect("fine").pop() {
            Some((_, _, NodeRequest::Power { caller, .. })) => Some(caller),
            _ => None,
        };
        cell.push(match (status.as_u16(), caller) {
            (202, Some(Caller::Compute)) => 'C',
            (202, Some(Caller::Program)) => 'P',
            (202, Some(Caller::Operator)) => 'O',
            (202, None) => 'a',
            (409, None) => 'r',
            (400, None) => 'x',
            other => panic!("{other:?}"),
        });
        let state = world.cluster.state.read();
        if caller.is_none() && state.event_of(INSTANCE) != records.event_of(INSTANCE) {
            cell.push('+');
        }
    }
    cell
}

/// Returns the records of a cluster whose only node has an instance, and perhaps a protection.
async fn records_with(protection: Option<ProtectionKind>) -> (NodeId, ClusterState) {
    let world = World::new();
    let node = world.enroll("one").await;
    let mut edits = vec![NodeEdit::InstanceUuid(Some(INSTANCE))];
    edits.extend(protection.map(|kind| NodeEdit::Protect((kind, None))));
    let expect = None;
    world.cluster.apply(Command::NodeEdit(EditNode {
        node,
        expect,
        edits,
    }));
    (node, world.cluster.state.copy())
}

#[tokio::test]
#[ignore = "slow"]
async fn each_request_of_nova_has_the_outcome_in_the_table() {
    let senders = [
        (Some("nova"), "nova"),
        (None, "nova"),
        (Some("compute"), "nova"),
        (Some("nova"), "admin"),
    ]
    .map(|(compute_user, user)| {
        let world = World::with(|options| options.compute_user = compute_user.map(Into::into));
        (world, user)
    });
    let mut table = LEGEND.to_owned();
    for (stop_name, is_stop_requested, protection) in STOPS {
        let (node, base) = records_with(protection).await;
        for (power_name, power_state) in POWER_STATES {
            for (hold_name, held) in holds() {
                let mut records = Vec::from_iter(base.all_stored());
                for record in &mut records {
                    if let Stored::Node(record) = record {
                        let record = Arc::make_mut(record);
                        record.power_state = power_state;
                        record.is_stop_requested = is_stop_requested;
                        record.held = held.clone().map(Box::new);
                    }
                }
                for (event_name, event) in events(node) {
                    let stored = records.iter().cloned().chain(event.map(Stored::Outbox));
                    let state = ClusterState::restore(stored);
                    let mut row =
                        format!("{power_name:8}{stop_name:10}{hold_name:10}{event_name:11}");
                    for (world, user) in &senders {
                        row += &format!("{:8}", outcomes(world, user, &state).await);
                    }
                    table += row.trim_end();
                    table.push('\n');
                }
            }
        }
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/compute_table.txt");
    if std::env::vars_os().any(|(name, _)| name == "UPDATE_TABLE") {
        std::fs::write(path, &table).expect("writable");
    }
    let expected = std::fs::read_to_string(path).expect("readable");
    for (found, expected) in table.lines().zip(expected.lines()) {
        assert_eq!(found, expected);
    }
    assert_eq!(table.lines().count(), expected.lines().count());
}
