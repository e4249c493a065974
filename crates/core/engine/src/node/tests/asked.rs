//! Tests that each setting in a node record either takes effect, or causes an error that names the
//! setting before anything is changed.

use super::deployment::object;
use super::*;
use baton_model::machine::BootMode;
use baton_model::node::ramdisk::Ramdisk;
use serde_json::json;

/// Deploys, and lets the agent write the image.
pub(super) fn deploy(world: &mut World) {
    assert_eq!(
        world.verb(Verb::Deploy, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    world.send_heartbeat();
    world.advance(deployment::STEP + Duration::from_secs(15));
    assert_eq!(
        world.state(),
        ProvisionState::Active,
        "{}",
        world.last_error()
    );
}

#[test]
fn a_deployment_brings_the_firmware_into_the_mode_that_is_asked_for() {
    let mut world = World::deployable(|node| {
        node.boot_mode = Some("uefi".into());
        node.properties = object(json!({"capabilities": "boot_mode:bios"}));
    });
    deploy(&mut world);
    let mode = BmcCommand::SetBootMode(BootMode::Bios);
    assert_eq!(
        world.commands.get(1),
        Some(&mode),
        "before the ramdisk boots"
    );

    let mut world = World::deployable(|node| {
        node.boot_mode = Some("uefi".into());
        node.properties = object(json!({"capabilities": "boot_mode:uefi"}));
    });
    deploy(&mut world);
    assert!(!world.operations().contains(&"set boot mode"));
}

#[test]
fn secure_boot_is_on_for_the_instance_and_off_for_the_ramdisk() {
    let wants = |node: &mut NodeRecord| {
        let mut info = node.instance_info.summary_map();
        info.insert("capabilities".to_owned(), json!({"secure_boot": "true"}));
        node.instance_info = Json::from_map(&info).into();
    };
    let mut world = World::deployable(wants);
    deploy(&mut world);
    assert_eq!(
        world.verb(Verb::Delete, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    let switched = world.commands.iter().filter_map(|command| match command {
        BmcCommand::SetSecureBoot(on) => Some(*on),
        _ => None,
    });
    assert_eq!(
        switched.collect::<Vec<_>>(),
        [false, true, false],
        "cleaning boots a ramdisk too"
    );

    let mut world = World::deployable(|node| {
        wants(node);
        node.interfaces.management = "noop".into();
    });
    let refused = world.refused(Verb::Deploy, json!({}));
    assert!(refused.text.contains("secure_boot"), "{}", refused.text);
}

#[test]
fn a_machine_boots_the_medium_that_its_operator_has_made() {
    let mut world = World::deployable(|node| {
        let mut info = node.driver_info.to_map();
        info.retain(|key, _| !key.starts_with("deploy_"));
        info.insert("deploy_iso".to_owned(), json!("http://h/own.iso"));
        node.driver_info = Json::from_map(&info);
    });
    assert_eq!(
        world.verb(Verb::Deploy, json!({})),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    let medium = BmcCommand::InsertMedia("http://h/own.iso".into());
    assert!(world.commands.contains(&medium), "{:?}", world.commands);
    let ramdisk = Ramdisk::of(world.record()).expect("it boots");
    assert!(
        ramdisk.token_to_give(world.record()).is_some(),
        "its agent has none yet"
    );
}

#[test]
fn a_network_that_baton_cannot_switch_is_refused() {
    let mut world = World::deployable(|node| node.interfaces.network = "neutron".into());
    let refused = world.refused(Verb::Deploy, json!({}));
    assert!(refused.text.contains("set [neutron]"), "{}", refused.text);
    assert!(world.commands.is_empty());
}

#[test]
fn adoption_needs_no_ramdisk_but_the_medium_of_a_live_instance() {
    let adopted = |edit: fn(&mut NodeRecord)| {
        let mut world = World::deployable(|node| {
            node.provision_state = ProvisionState::Manageable;
            edit(node);
        });
        assert_eq!(
            world.verb(Verb::Adopt, json!({})),
            Ok(NodeResponse::Accepted)
        );
        world.advance(Duration::from_secs(5));
        assert!(world.commands.is_empty(), "the machine is left alone");
        (world.state(), world.last_error().to_owned())
    };
    assert_eq!(adopted(|_| {}).0, ProvisionState::Active);
    let (state, error) = adopted(|node| {
        let mut info = node.driver_info.to_map();
        info.remove("deploy_ramdisk");
        node.driver_info = Json::from_map(&info);
    });
    assert_eq!(state, ProvisionState::Active, "{error}");
    let (state, error) = adopted(|node| node.interfaces.deploy = "ramdisk".into());
    assert_eq!(state, ProvisionState::AdoptFailed);
    assert!(error.contains("boot_iso"), "{error}");
}
