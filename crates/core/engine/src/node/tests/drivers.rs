//! Tests of how the node's interfaces and the keys of `driver_info` affect deployment and other
//! operations.

use super::asked::deploy;
use super::deployment::object;
use super::*;
use baton_model::machine::{BiosRegistry, BootDevice};
use baton_model::node::boot::remembered;
use baton_model::node::ramdisk::is_medium_url;
use serde_json::{Value, json};

fn with_info(more: Value) -> World {
    World::deployable(|node| {
        let mut info = node.driver_info.to_map();
        info.extend(object(more).to_map());
        node.driver_info = info.into();
        node.interfaces.rescue = "agent".into();
    })
}

#[test]
fn the_operator_decides_which_boot_devices_last() {
    for (value, expected) in [
        ("Always", [true, true]),
        ("True", [true, true]),
        ("Never", [false, false]),
        ("Default", [false, true]),
        ("False", [false, true]),
    ] {
        let mut world = with_info(json!({"force_persistent_boot_device": value}));
        deploy(&mut world);
        let lasts = world.commands.iter().filter_map(|command| match command {
            BmcCommand::SetBootDevice(order) => Some(order.persistent),
            _ => None,
        });
        assert_eq!(lasts.collect::<Vec<_>>(), expected, "{value}");
    }
}

#[test]
fn the_disk_must_replace_a_lasting_device_of_the_ramdisk() {
    for (value, is_active) in [("Always", false), ("Default", true)] {
        let mut world = with_info(json!({"force_persistent_boot_device": value}));
        // The first six commands succeed. The seventh sets the disk as the persistent boot device,
        // and the eighth retries that for one boot only. The BMC declines both.
        world.command_results.extend(vec![Ok(()); 6]);
        world
            .command_results
            .extend([Err(declined()), Err(declined())]);
        world.verb(Verb::Deploy, json!({})).unwrap();
        world.advance(Duration::from_secs(5));
        world.send_heartbeat();
        world.advance(deployment::STEP + Duration::from_secs(15));
        assert_eq!(world.state() == ProvisionState::Active, is_active);
        assert_eq!(world.record().last_error.is_none(), is_active);
    }
}

#[test]
fn the_boot_device_of_the_ramdisk_is_not_set_again_for_the_instance() {
    let mut world = with_info(json!({"force_persistent_boot_device": "Always"}));
    world
        .command_results
        .extend([Ok(()), Ok(()), Err(declined())]);
    deploy(&mut world);
    assert_eq!(remembered(world.record()), None);
}

#[test]
fn http_boot_that_cannot_persist_is_set_for_each_boot() {
    let mut world = World::deployable(|node| {
        node.interfaces.boot = "redfish-https".into();
        node.interfaces.deploy = "ramdisk".into();
        node.instance_info = object(json!({"boot_iso": "http://h/live.iso"})).into();
    });
    world.command_results.extend([Ok(()), Err(declined())]);
    world.verb(Verb::Deploy, json!({})).unwrap();
    world.advance(Duration::from_secs(15));
    assert_eq!(world.state(), ProvisionState::Active);
    assert!(
        matches!(&world.commands[2], BmcCommand::SetHttpBoot(http_boot) if !http_boot.0.persistent)
    );
    assert_eq!(remembered(world.record()), Some(BootDevice::UefiHttp));
}

#[test]
fn a_rescue_prefers_its_own_files() {
    for (keys, expected) in [
        (&["rescue_iso"][..], "/rescue"),
        (&["rescue_kernel", "rescue_ramdisk"], "/boot.iso"),
        (&["rescue_ramdisk"], "/deploy"),
        (&[], "/deploy"),
    ] {
        let mut info = json!({"deploy_iso": "http://h/deploy"});
        for key in keys {
            info[*key] = "http://h/rescue".into();
        }
        let mut world = with_info(info);
        deploy(&mut world);
        assert!(
            world
                .commands
                .contains(&BmcCommand::InsertMedia("http://h/deploy".into()))
        );
        world.commands.clear();
        world.verb(Verb::Rescue, json!({})).unwrap();
        world.advance(Duration::from_secs(5));
        let is_it = |command: &BmcCommand| matches!(command, BmcCommand::InsertMedia(url) if url.ends_with(expected));
        assert!(world.commands.iter().any(is_it), "{:?}", world.commands);
    }
    let mut world = with_info(json!({"rescue_iso": "rescue.iso"}));
    deploy(&mut world);
    assert!(
        world
            .refused(Verb::Rescue, json!({}))
            .text
            .contains("rescue_iso")
    );
}

#[test]
fn http_boot_needs_uefi() {
    let machine = |mode: &str| {
        World::deployable(|node| {
            node.interfaces.boot = "redfish-https".into();
            node.boot_mode = Some(mode.into());
        })
    };
    assert!(
        machine("bios")
            .refused(Verb::Deploy, json!({}))
            .text
            .contains("UEFI")
    );
    let mut world = machine("uefi");
    deploy(&mut world);
    assert!(
        matches!(&world.commands[1], BmcCommand::SetHttpBoot(http_boot) if is_medium_url(&http_boot.1))
    );
    assert!(!world.operations().concat().contains("media"));
}

#[test]
fn the_registry_waits_for_capacity() {
    let mut world = World::deployable(|node| node.interfaces.bios = "redfish".into());
    let (id, body) = (NODE.0, object(json!({"A": ["String"]})));
    let found = CallResponse::BiosRegistry(Some(BiosRegistry { id, body }));
    world.findings.bios = Some(object(json!({"A": {"value": "a"}})));
    world.registry = CallResponse::Running("".into());
    world.request(1, NodeRequest::Ask(Call::ReadFirmware));
    world.advance(Duration::from_secs(200));
    assert_eq!(world.record().bios_registry, None);
    world.registry = found;
    world.advance(Duration::from_secs(200));
    assert_eq!(world.record().bios_registry, Some(id));
}

#[test]
fn speed_select_is_set_for_each_socket() {
    let mut world = World::new(|node| {
        node.provision_state = ProvisionState::Available;
        node.interfaces.management = "ipmitool".into();
        node.interfaces.deploy = "fake".into();
    });
    let steps = |profile: &str, sockets: u32| {
        json!({"deploy_steps": [{
            "interface": "management", "step": "configure_intel_speedselect", "priority": 200,
            "args": {"intel_speedselect_config": profile, "socket_count": sockets},
        }]})
    };
    for wrong in [steps("0x03", 1), steps("0x02", 0), steps("0x02", 9)] {
        assert!(world.refused(Verb::Deploy, wrong).text.contains("args."));
    }
    world.verb(Verb::Deploy, steps("0x02", 2)).unwrap();
    world.advance(Duration::from_secs(20));
    assert_eq!(
        world.state(),
        ProvisionState::Active,
        "{}",
        world.last_error()
    );
    let sent = ["0x2c 0x41 0x04 0x00 0 0x02", "0x2c 0x41 0x04 0x00 1 0x02"];
    assert_eq!(
        world.commands,
        sent.map(|bytes| BmcCommand::SendRaw(bytes.into()))
    );
}
