//! Tests of following the links between a BMC's resources: resources that are missing briefly or
//! permanently, endless collections, and BMCs that break connections.

use super::Calls as _;
use super::fake::{FakeBmc, error, json_response};
use super::server::{RecordedRequest, Reply, Server, http_response};
use super::world::World;
use super::{BUDGET, client, target};
use baton_bmc_sim::Fault;
use baton_bmc_sim::redfish::personality::{GENERIC, ILO};
use baton_model::machine::{BmcError, Call, CallResponse, Inventory, PowerAction, PowerReading};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

async fn inventory(server: &Server, budget: Duration) -> Result<Inventory, BmcError> {
    let target = target(&server.origin, json!({}));
    match client().call(&target, &Call::ReadInventory, budget).await? {
        CallResponse::Inventory(found) => Ok(*found),
        other => panic!("{other:?}"),
    }
}

/// Starts a BMC whose machine has two NICs. `intercept` can override any response.
async fn with_cards(
    intercept: impl Fn(&RecordedRequest) -> Option<Reply> + Send + Sync + 'static,
) -> Server {
    const CARDS: &str = "/redfish/v1/Systems/1/EthernetInterfaces";
    let bmc = FakeBmc::new();
    Server::plain(move |seen: &RecordedRequest| {
        if let Some(reply) = intercept(seen) {
            return reply;
        }
        match seen.path.as_str() {
            "/redfish/v1/Systems/1" => json_response(&json!({
                "PowerState": "On", "EthernetInterfaces": {"@odata.id": CARDS},
                "Storage": {"@odata.id": "/redfish/v1/Systems/1/Storage"},
            })),
            CARDS => {
                let members = [1, 2].map(|card| json!({"@odata.id": format!("{CARDS}/{card}")}));
                json_response(&json!({ "Members": members }))
            }
            path => match path.strip_prefix(CARDS) {
                Some(card) => {
                    let mac = format!("02:00:00:00:00:0{}", card.trim_matches('/'));
                    json_response(&json!({"Id": card, "MACAddress": mac}))
                }
                None => bmc.respond(seen),
            },
        }
    })
    .await
}

#[tokio::test]
async fn a_bmc_that_stumbles_is_asked_again_and_one_that_falls_fails_the_inspection() {
    let stumbles = AtomicUsize::new(0);
    let server = with_cards(move |seen| {
        let is_first = seen.path.ends_with("/EthernetInterfaces/2")
            && stumbles.fetch_add(1, Ordering::SeqCst) == 0;
        is_first.then(|| error(500, "Base.1.8.InternalError", "try again"))
    })
    .await;
    let found = inventory(&server, BUDGET).await.expect("it is only once");
    assert_eq!(found.ports.len(), 2);

    let server = with_cards(|seen| {
        let is_broken = seen.path.ends_with("/EthernetInterfaces/2");
        is_broken.then(|| error(500, "Base.1.8.InternalError", "try again"))
    })
    .await;
    let result = inventory(&server, Duration::from_millis(1200)).await;
    let text = result.expect_err("a port would be missing").to_string();
    assert!(
        text.contains("EthernetInterfaces/2") && text.contains("HTTP 500"),
        "{text}"
    );

    for status in [403, 404, 405, 501] {
        let server = with_cards(move |seen| {
            let is_absent = seen.path.ends_with("/EthernetInterfaces/2");
            is_absent.then(|| error(status, "Base.1.8.ResourceMissingAtURI", "nothing"))
        })
        .await;
        let found = inventory(&server, BUDGET).await;
        assert_eq!(found.map(|found| found.ports.len()), Ok(1), "{status}");
    }
}

/// Starts a BMC with these resources, which are keyed by path.
async fn with_resources(all: Value) -> Server {
    with_cards(move |seen| all.get(&seen.path).map(json_response)).await
}

#[tokio::test]
async fn parts_that_are_null_are_left_out_of_the_inventory() {
    let [odd, storage, drive] =
        ["/null", "/storage", "/drive"].map(|path| json!({"@odata.id": path}));
    let server = with_resources(json!({
        "/redfish/v1/Systems/1/Storage": {"Members": [odd, storage]},
        "/storage": {"Drives": [odd, drive], "Volumes": odd},
        "/drive": {"CapacityBytes": 1_u64 << 40},
        "/null": Value::Null,
    }))
    .await;
    let found = inventory(&server, BUDGET).await.expect("the rest is there");
    assert_eq!((found.local_gb, found.ports.len()), (1023, 2));
}

#[tokio::test]
async fn without_a_total_the_memory_is_the_sum_of_all_modules() {
    for (total, last, wanted) in [
        (None, "/dimm", Some(2048)),
        (Some(0), "/dimm", Some(2048)),
        (Some(4), "/dimm", Some(4096)),
        (None, "/missing", None),
        (None, "/garbled", None),
    ] {
        let modules = ["/dimm", "/empty", "/optane", last].map(|path| json!({"@odata.id": path}));
        let server = with_resources(json!({
            "/redfish/v1/Systems/1": {"MemorySummary": {"TotalSystemMemoryGiB": total}, "Memory": {"@odata.id": "/memory"}},
            "/memory": {"Members": modules},
            "/dimm": {"CapacityMiB": 1024, "MemoryType": "DRAM"},
            "/empty": {"CapacityMiB": null, "Status": {"State": "Absent"}},
            "/optane": {"CapacityMiB": 8192, "MemoryType": "IntelOptane"},
            "/garbled": [],
        }))
        .await;
        let found = inventory(&server, BUDGET).await.expect("an inventory");
        assert_eq!(found.memory_mb, wanted, "{total:?} {last}");
    }
}

/// Every link under `Storage` points back to the same resource.
#[tokio::test]
async fn a_collection_that_contains_itself_ends() {
    let server = with_cards(|seen| {
        let path = &seen.path;
        let link = json!({ "@odata.id": path });
        let has_no_end = path.contains("Storage");
        has_no_end.then(|| {
            json_response(&json!({
                "Members": vec![&link; 200], "Drives": vec![&link; 200], "Volumes": link, "CapacityBytes": 1_u64 << 40,
            }))
        })
    })
    .await;
    let found = inventory(&server, BUDGET).await.expect("it ends");
    assert_eq!(found.local_gb, 1023);
    let requests = server.take_requests().len();
    assert!(requests < 600, "{requests} requests");
}

#[tokio::test]
async fn what_no_client_can_read_fails_the_call_and_says_why() {
    let deep = format!("{{\"Name\": {}1{}}}", "[".repeat(1000), "]".repeat(1000));
    let huge = format!("{{\"Name\": \"{}\"}}", "x".repeat(300 << 10));
    for (body, expected) in [(deep, "recursion limit"), (huge, "larger than")] {
        let server = with_cards(move |seen| {
            let is_odd = seen.path.ends_with("/EthernetInterfaces/2");
            is_odd.then(|| http_response(200, &[], &body))
        })
        .await;
        let error = inventory(&server, BUDGET).await.expect_err("it is odd");
        assert!(matches!(error, BmcError::Garbled { .. }), "{error}");
        assert!(error.to_string().contains(expected), "{error}");
    }
}

/// BMCs can send invalid UTF-8: an uninitialised serial number consists of 0xFF bytes, and some
/// names are in Latin-1.
#[tokio::test]
async fn bytes_that_are_no_text_do_not_hide_the_rest() {
    let world = World::of(19, vec![&GENERIC]).await;
    let machine = &world.machines[0];
    world.inject(machine, Fault::NoSerial);
    let read = world.client.power_state(&machine.target, BUDGET).await;
    assert_eq!(read, Ok(PowerReading::Off));
    let CallResponse::Inventory(found) = world.call(machine, Call::ReadInventory).await else {
        panic!("another answer");
    };
    let serial: &Value = &found.document.to_map()["system_vendor"]["serial_number"];
    assert!(
        serial
            .as_str()
            .is_some_and(|text| text.starts_with('\u{fffd}')),
        "{serial}"
    );
    world.farm.stop().await;
}

#[tokio::test]
async fn a_bmc_that_breaks_each_connection_at_its_second_request_is_managed_all_the_same() {
    let world = World::of(20, vec![&GENERIC, &ILO]).await;
    for machine in &world.machines {
        world.inject(machine, Fault::OneRequest);
        for (action, power) in [
            (PowerAction::On, PowerReading::On),
            (PowerAction::Off, PowerReading::Off),
        ] {
            let result = world.client.power_action(&machine.target, action, BUDGET);
            assert_eq!(result.await, Ok(()), "{action}");
            let read = world.client.power_state(&machine.target, BUDGET).await;
            assert_eq!(read, Ok(power));
        }
        let edges = world.farm.with(machine.number, |bmc, now| {
            bmc.core.machine.journal(now).commands()
        });
        assert_eq!(edges, Some(2), "nothing happened twice");
    }
    world.farm.stop().await;
}

/// A power command must use a new connection, because the BMC might have closed the idle one. If
/// the command failed on the idle connection, the client could not tell whether the BMC had carried
/// it out.
#[tokio::test]
async fn a_power_command_does_not_leave_on_a_connection_that_has_rested() {
    let bmc = FakeBmc::new();
    let server = Server::plain(bmc.handler()).await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    assert!(client.power_state(&target, BUDGET).await.is_ok());
    assert_eq!(server.connections(), 1);
    let off = client.power_action(&target, PowerAction::Off, BUDGET).await;
    assert_eq!((off, server.connections()), (Ok(()), 2));
    assert!(client.power_state(&target, BUDGET).await.is_ok());
    assert_eq!(server.connections(), 2, "a question may be asked twice");
}
