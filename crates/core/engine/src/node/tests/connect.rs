//! Tests of which networks a machine is connected to during a provisioning operation, after the
//! operation, and after a failure.

use super::deployment::STEP;
use super::*;
use baton_model::machine::{BootDevice, Network};
use baton_model::node::cleanup;
use baton_model::timeline::Entry;
use serde_json::json;

/// Configures Neutron as available.
fn connected(world: &mut World) {
    world.settings.provided.networks = true;
}

#[test]
fn a_machine_is_in_the_network_of_its_ramdisk_then_of_its_instance_and_then_in_none() {
    let mut world = World::deployable(|node| node.interfaces.network = "neutron".into());
    connected(&mut world);
    assert_eq!(
        world.verb(Verb::Deploy, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    assert_eq!(world.agent.connected, [Network::Ramdisk]);
    world.send_heartbeat();
    world.advance(STEP + Duration::from_secs(15));
    assert_eq!(
        world.state(),
        ProvisionState::Active,
        "{}",
        world.last_error()
    );
    assert_eq!(world.agent.connected, [Network::Ramdisk, Network::Instance]);
    // Networks are changed only while the machine is off, so no running operating system sees both
    // the ramdisk's network and the instance's network.
    world.settings.automated_clean = false;
    assert_eq!(
        world.verb(Verb::Delete, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(30));
    assert_eq!(
        world.state(),
        ProvisionState::Available,
        "{}",
        world.last_error()
    );
    assert_eq!(world.agent.connected.last(), Some(&Network::Nothing));
    assert_eq!(world.record().power_state, Some(PowerState::Off));
}

#[test]
fn while_the_network_service_is_away_a_deployment_waits_and_says_for_what() {
    let mut world = World::deployable(|node| node.interfaces.network = "flat".into());
    connected(&mut world);
    world.agent.neutron_down_until = world.now + Duration::from_secs(300);
    assert_eq!(
        world.verb(Verb::Deploy, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(60));
    assert_eq!(world.agent.connected, []);
    let waits = world.core.live(world.now).waiting_for.unwrap_or_default();
    assert!(waits.contains("Neutron: connection refused"), "{waits}");
    // Simulate a takeover: the new conductor continues to wait for Neutron.
    world.rebuild();
    world.advance(Duration::from_secs(300));
    assert_eq!(
        world.state(),
        ProvisionState::WaitCallBack,
        "{}",
        world.last_error()
    );
    // After a takeover, repairs repeat the last connection.
    assert_eq!(world.agent.connected, [Network::Ramdisk; 3]);
}

const SOON: Duration = Duration::from_secs(30);

/// Returns a `World` whose node was in `state`, and has just accepted the provision verb `verb`.
fn begun(state: ProvisionState, verb: Verb) -> World {
    let mut world = World::deployable(|node| {
        node.interfaces.network = "neutron".into();
        node.interfaces.boot = "ipxe".into();
        node.interfaces.rescue = "agent".into();
        node.interfaces.inspect = "agent".into();
        node.provision_state = state;
    });
    connected(&mut world);
    world.settings.automated_clean = true;
    let arguments = json!({"hashed_rescue_password": "$6$a"});
    assert_eq!(world.verb(verb, arguments), Ok(NodeResponse::Accepted));
    world.advance(SOON);
    world
}

#[test]
fn however_work_ends_early_its_machine_leaves_the_network_of_the_ramdisk() {
    use ProvisionState::{Active, Available, Manageable};
    let ends: [fn(&mut World); 3] = [
        |world| assert!(world.verb(Verb::Abort, json!({})).is_ok()),
        |world| world.advance(Duration::from_secs(7200)),
        |world| {
            world.break_lock();
            world.advance(Duration::from_secs(7200));
        },
    ];
    for (state, verb, last) in [
        (Available, Verb::Deploy, Network::Nothing),
        (Manageable, Verb::Provide, Network::Nothing),
        (Manageable, Verb::Inspect, Network::Nothing),
        (Active, Verb::Rescue, Network::Instance),
    ] {
        for (number, end) in ends.into_iter().enumerate() {
            let mut world = begun(state, verb);
            assert_eq!(world.agent.connected, [Network::Ramdisk]);
            end(&mut world);
            world.advance(SOON);
            assert!(world.state().is_failed(), "{verb} {number}");
            assert_eq!(world.agent.connected.last(), Some(&last), "{verb} {number}");
            assert!(world.record().intent.is_none() && world.error().is_some());
        }
    }
}

#[test]
fn a_clean_up_outlasts_neutron_and_its_conductor_and_holds_no_lock_meanwhile() {
    for is_old in [true, false] {
        let mut world = begun(ProvisionState::Available, Verb::Deploy);
        world.agent.fails = Some("write_image");
        world.agent.neutron_down_until = world.now + Duration::from_secs(600);
        world.send_heartbeat();
        world.advance(Duration::from_secs(400));
        let error = world.last_error().to_owned();
        assert!(
            error.contains("disk is broken") && error.matches("Neutron").count() == 1,
            "{error}"
        );
        assert!(world.record().intent.is_none());
        if is_old {
            world.forget_error_kind();
        }
        world.rebuild();
        world.advance(Duration::from_secs(1000));
        assert_eq!(world.agent.connected, [Network::Ramdisk, Network::Nothing]);
        assert!(world.last_error().ends_with("the disk is broken."));
    }
}

#[test]
fn a_machine_leaves_its_tenant_although_its_bmc_is_dead() {
    let mut world = begun(ProvisionState::Manageable, Verb::Adopt);
    world.bmc = dead();
    assert!(world.verb(Verb::Delete, json!({})).is_ok());
    world.advance(Duration::from_secs(300));
    assert_eq!(world.state(), ProvisionState::Error);
    assert_eq!(world.agent.connected, [Network::Nothing]);
}

#[test]
fn a_rescued_machine_is_where_its_user_can_log_in() {
    let mut world = begun(ProvisionState::Active, Verb::Rescue);
    world.agent.neutron_down_until = world.now + SOON;
    world.send_heartbeat();
    world.rebuild();
    world.advance(SOON * 2);
    assert_eq!(
        (world.state(), world.agent.rescued),
        (ProvisionState::Rescue, 1)
    );
    // After a takeover, repairs repeat the last connection.
    assert_eq!(world.agent.connected[0], Network::Ramdisk);
    assert_eq!(world.agent.connected[1..], [Network::Instance; 3]);
}

#[test]
fn an_event_of_neutron_ends_the_wait_at_once() {
    let mut world = begun(ProvisionState::Manageable, Verb::Adopt);
    world.agent.neutron_down_until = world.now + SOON;
    assert!(world.verb(Verb::Rebuild, json!({})).is_ok());
    world.advance(SOON / 2);
    world.agent.neutron_down_until = world.now;
    world.request(9, NodeRequest::Observed(Entry::plain("its port: ACTIVE")));
    assert_eq!(world.agent.connected, [Network::Ramdisk]);
}

#[test]
fn an_instance_on_a_volume_boots_from_the_network_without_an_agent() {
    let mut world = World::deployable(|node| {
        node.interfaces.storage = "cinder".into();
        node.interfaces.boot = "ipxe".into();
        node.instance_info = Json::EMPTY.into();
    });
    world.settings.provided.volumes = true;
    assert!(world.verb(Verb::Deploy, json!({})).is_ok());
    world.advance(SOON);
    assert_eq!(world.state(), ProvisionState::Active);
    assert_eq!(world.agent.connected, [Network::Instance]);
    assert_eq!(
        world.operations(),
        ["power off", "set boot device", "power on"]
    );
    assert!(
        matches!(world.commands[1], BmcCommand::SetBootDevice(order) if order.device == BootDevice::Pxe && order.persistent)
    );
}

#[test]
fn a_rebuild_that_has_no_image_leaves_the_running_system_connected() {
    let mut world = begun(ProvisionState::Manageable, Verb::Adopt);
    world.agent.fails = Some("prepare");
    assert!(world.verb(Verb::Rebuild, json!({})).is_ok());
    world.advance(SOON);
    assert_eq!(world.state(), ProvisionState::DeployFailed);
    assert_eq!(world.agent.connected, []);
}

#[test]
fn an_undeployment_whose_lock_is_broken_is_cleaned_up_but_not_from_a_backup() {
    let mut world = begun(ProvisionState::Manageable, Verb::Adopt);
    world.agent.neutron_down_until = world.now + SOON * 2;
    assert!(world.verb(Verb::Delete, json!({})).is_ok());
    world.advance(SOON);
    world.break_lock();
    let mut restored = world.record().clone();
    assert!(cleanup::is_due(&restored));
    baton_model::apply::leave_backup(&mut restored, &crate::EngineRules);
    assert!(!cleanup::is_due(&restored));
    world.advance(SOON * 10);
    // After a broken lock, repairs repeat the clean-up.
    assert_eq!(world.agent.connected, [Network::Nothing; 3]);
}

#[test]
fn http_ipxe_selects_http_boot_where_neutron_offers_it() {
    for (network, device) in [("neutron", BootDevice::UefiHttp), ("noop", BootDevice::Pxe)] {
        let mut world = World::deployable(|node| {
            node.interfaces.boot = "http-ipxe".into();
            node.interfaces.network = network.into();
        });
        connected(&mut world);
        world.verb(Verb::Deploy, json!({})).unwrap();
        world.advance(Duration::from_secs(15));
        let last = world
            .commands
            .iter()
            .rev()
            .find_map(|command| match command {
                BmcCommand::SetBootDevice(order) => Some(order.device),
                _ => None,
            });
        assert_eq!(last, Some(device), "{network}");
    }
}
