//! Tests how the client gets events from the simulated BMCs of each vendor.

use super::fake::{FakeBmc, json_response};
use super::sensors::link;
use super::server::{RecordedRequest, Reply, Server, http_response};
use super::world::{Machine, World};
use super::{Calls as _, RedfishClient, RedfishConfig, client, target};
use baton_bmc_sim::redfish::personality::OPENBMC;
use baton_model::driver::redfish::RedfishTarget;
use baton_model::ids::NodeId;
use baton_model::machine::{BmcError, BmcSession, Call, CallResponse, EventRequest, EventSource};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// Logs in, and returns the call for a node that wants any kind of events.
async fn event_call(client: &RedfishClient, target: &Arc<RedfishTarget>, node: u128) -> Call {
    let Ok(CallResponse::Power(read)) = client.call_once(target, Call::ReadPower).await else {
        panic!("no power state");
    };
    let Some(BmcSession::Redfish(session)) = read.session else {
        panic!("no session");
    };
    let node = NodeId(Uuid::from_u128(node));
    let destination = EventRequest::destination("https://conductor", node, Uuid::max());
    Call::WatchEvents(Box::new(EventRequest {
        node,
        session,
        wants_stream: true,
        destination: Some(destination),
    }))
}

impl World {
    async fn source(&self, machine: &Machine, node: u128) -> EventSource {
        let call = event_call(&self.client, &machine.target, node).await;
        match self.call(machine, call).await {
            CallResponse::Events(source) => source,
            other => panic!("{other:?}"),
        }
    }

    fn destinations(&self, machine: &Machine) -> usize {
        let count = self.farm.with(machine.number, |bmc, _| {
            bmc.redfish().subscriptions.destinations().count()
        });
        count.expect("a machine")
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_vendor_gives_what_it_has_and_keeps_nothing_afterwards() {
    let world = World::start(71).await;
    for machine in &world.machines {
        let (name, service) = (machine.personality.name, machine.personality.quirks.events);
        match world.source(machine, 1).await {
            EventSource::Unavailable(_) => assert!(!service.is_enabled, "{name}"),
            EventSource::Stream(path) => assert!(path.ends_with(service.stream.unwrap()), "{name}"),
            source => {
                assert_eq!(source, EventSource::Subscription { is_new: true }, "{name}");
                let again = world.source(machine, 1).await;
                assert_eq!(again, EventSource::Subscription { is_new: false }, "{name}");
                assert_eq!(world.destinations(machine), 1, "{name}");
            }
        }
        world.client.forget(&machine.target).await;
        assert_eq!(world.destinations(machine), 0, "{name}");
    }
    world.farm.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_free_stream_each_node_of_a_bmc_gets_its_own_subscription() {
    let mut world = World::of(72, vec![&OPENBMC]).await;
    for node in [1, 2, 1] {
        // Like another conductor. Streams get at most half of the connections.
        world.client = RedfishClient::new(RedfishConfig {
            connections_max: 1,
            ..RedfishConfig::default()
        });
        let source = world.source(&world.machines[0], node).await;
        assert_eq!(source, EventSource::Subscription { is_new: true });
    }
    assert_eq!(world.destinations(&world.machines[0]), 2);
    world.farm.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn asking_for_events_never_logs_in() {
    let world = World::of(73, vec![&OPENBMC]).await;
    let machine = &world.machines[0];
    let call = event_call(&world.client, &machine.target, 1).await;
    world.farm.with(machine.number, |bmc, _| bmc.end_sessions());
    let result = world.client.call_once(&machine.target, call).await;
    assert!(result.is_err_and(|error| matches!(error, BmcError::SessionOver { .. })));
    let counters = world.farm.totals();
    assert_eq!((counters.logins, counters.logins_refused), (1, 0));
    world.farm.stop().await;
}

/// Asks for the events of `bmc`, which accepts a subscription and never responds about it again.
async fn subscribe(bmc: &FakeBmc) -> (Server, RedfishClient, EventSource) {
    bmc.state().root = json!({"EventService": link("EventService")});
    let bmc = bmc.clone();
    let server = Server::plain(move |seen: &RecordedRequest| match &*seen.line() {
        "GET /redfish/v1/EventService" => json_response(&json!({"Subscriptions": link("All")})),
        "POST /redfish/v1/All" => http_response(201, &[("Location", "/redfish/v1/All/1")], "{}"),
        "GET /redfish/v1/All/1" => Reply::Hang,
        _ => bmc.respond(seen),
    })
    .await;
    let system = json!({"redfish_system_id": "/redfish/v1/Systems/1"});
    let (client, target) = (client(), target(&server.origin, system));
    let call = event_call(&client, &target, 1).await;
    match client.call_once(&target, call).await {
        Ok(CallResponse::Events(source)) => (server, client, source),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_bmc_with_several_systems_gives_no_events() {
    let bmc = FakeBmc::new();
    bmc.state().members.push("/redfish/v1/Systems/2");
    let (_, _, source) = subscribe(&bmc).await;
    let reason = "the BMC manages several systems";
    assert_eq!(source, EventSource::Unavailable(reason.into()));
}

#[tokio::test]
async fn a_subscription_that_cannot_be_deleted_leaves_time_for_the_logout() {
    let bmc = FakeBmc::new();
    let (_server, client, source) = subscribe(&bmc).await;
    assert_eq!(source, EventSource::Subscription { is_new: true });
    client.close(Duration::from_secs(4)).await;
    assert!(bmc.state().sessions.is_empty());
}
