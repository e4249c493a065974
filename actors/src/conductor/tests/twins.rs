//! Two nodes whose BMCs report one UUID are two machines only if a second fact differs.

use super::*;
use crate::emergency::machine::switch_off;
use crate::shared::BmcPorts;
use baton_model::machine::{Inventory, SystemUuid};
use baton_model::port::emergency::PendingOff;
use serde_json::json;

/// The addresses behind the name of a BMC, and the serial number and the card that it reports.
type Facts = (&'static str, &'static str, &'static str);

const FIRST: Facts = ("192.0.2.1", "S1", "02:00:00:00:00:01");
const SECOND_BMC: &str = "https://bmc2";

/// The facts of the second BMC, and whether it is that of another machine.
const CASES: [(Facts, bool); 6] = [
    (("192.0.2.2", FIRST.1, FIRST.2), true),
    // A proxy serves both names.
    ((FIRST.0, "S2", FIRST.2), true),
    ((FIRST.0, FIRST.1, "02:00:00:00:00:02"), true),
    (FIRST, false),
    (("2001:db8::1", FIRST.1, FIRST.2), false),
    // The name cannot be resolved.
    (("", FIRST.1, FIRST.2), false),
];

fn add_node(world: &World, number: u8, (addresses, serial, card): Facts) -> NodeId {
    let uuid = SystemUuid::parse("8f5c1e00-7b1d-11e8-8000-ac1f6b0a9d24");
    let (id, origin) = (
        NodeId(Uuid::from_u128(number.into())),
        format!("https://bmc{number}"),
    );
    let document = json!({"system_vendor": {"serial_number": serial}});
    world.machines.with(&origin, |machine| {
        machine.uuid = uuid;
        machine
            .addresses
            .extend(addresses.parse::<std::net::IpAddr>());
        machine.inventory = Some(Inventory {
            document: Json::parse(&document.to_string()).unwrap(),
            ports: vec![card.into()],
            ..Inventory::default()
        });
    });
    let mut record = NodeRecord::new(id, "redfish".into(), WallMs(0));
    record.interfaces.power = "redfish".into();
    record.provision_state = ProvisionState::Manageable;
    record.power_state = Some(PowerState::On);
    record.identity = uuid.filter(|_| number == 1);
    record.driver_info = Json::parse(&json!({"redfish_address": origin}).to_string()).unwrap();
    world.cluster.commit(Command::NodeCreate(Box::new(record)));
    id
}

/// Returns a world with both nodes, and the second node.
async fn two_nodes(second: Facts) -> (World, Conductor, NodeId) {
    let world = World::current();
    add_node(&world, 1, FIRST);
    let (node, conductor) = (add_node(&world, 2, second), world.conductor(1));
    conductor.shared.bmc_ports.get_or_init(|| BmcPorts {
        machines: conductor.bmc.clone(),
        runtime: Handle::current(),
        limit: Default::default(),
    });
    eventually(|| conductor.registry.len() == 2).await;
    (world, conductor, node)
}

#[track_caller]
fn assert_outcome(world: &World, (facts, is_other): (Facts, bool), error: &str) {
    let commands = |bmc| world.machines.with(bmc, |machine| machine.acted.clone());
    let expected = Vec::from_iter(is_other.then_some(PowerAction::Off));
    assert_eq!(commands(SECOND_BMC), expected, "{facts:?}: {error}");
    assert_eq!(commands("https://bmc1"), []);
    assert_eq!(
        error.contains("already belongs"),
        !is_other,
        "{facts:?}: {error}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_second_board_with_a_uuid_obeys_and_a_second_name_of_a_bmc_does_not() {
    for case in CASES {
        for caller in [Caller::Operator, Caller::Emergency] {
            local(async {
                let (world, conductor, node) = two_nodes(case.0).await;
                let response = conductor.power_off_as(node, caller).await;
                eventually(|| !world.record(node).is_locked()).await;
                let error = format!("{response:?} {:?}", world.record(node).last_error);
                assert_outcome(&world, case, &error);
            })
            .await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_emergency_stop_without_a_majority_tells_them_apart_too() {
    for case in CASES {
        local(async {
            let (world, conductor, node) = two_nodes(case.0).await;
            world.cluster.set_down(true);
            tokio::time::sleep(TTL * 5).await;
            let (shared, record) = (&conductor.shared, world.record(node));
            let off = PendingOff::new(&record, shared.env.clock.wall());
            shared.lease.pending_offs.add(vec![off]);
            let result = switch_off(shared, &world.cluster.state.copy(), &record).await;
            assert_outcome(&world, case, &result.err().unwrap_or_default());
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_that_is_changed_to_the_first_bmc_is_noticed() {
    local(async {
        let (world, conductor, node) = two_nodes(CASES[0].0).await;
        conductor
            .power_off_as(node, Caller::Operator)
            .await
            .unwrap();
        eventually(|| !world.record(node).is_locked()).await;
        world.machines.with(SECOND_BMC, |machine| {
            machine.addresses = vec![FIRST.0.parse().unwrap()];
        });
        tokio::time::sleep(Duration::from_secs(31)).await;
        let response = conductor.power_off_as(node, Caller::Operator).await;
        eventually(|| !world.record(node).is_locked()).await;
        let error = format!("{response:?} {:?}", world.record(node).last_error);
        assert!(error.contains("already belongs"), "{error}");
    })
    .await;
}
