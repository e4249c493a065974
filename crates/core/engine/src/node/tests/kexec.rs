//! Tests of deployments that start their system by kexec.

use super::deployment::object;
use super::*;
use baton_model::node::kexec::ARGUMENT;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::system::Kexec;
use serde_json::json;

/// Returns a free machine of a site with `[deploy] kexec`.
fn site(edit: impl FnOnce(&mut NodeRecord)) -> World {
    let mut world = World::deployable(|node| {
        let mut info = node.driver_info.to_map();
        info.remove("deploy_ramdisk");
        node.driver_info = info.into();
        edit(node);
    });
    world.settings.provided.ramdisk = true;
    world.settings.provided.kexec = true;
    world
}

fn deploy(world: &mut World, takeover: Option<u32>) {
    world.work_with(Verb::Deploy, json!({ARGUMENT: true}), takeover);
    assert_eq!(
        world.state(),
        ProvisionState::Active,
        "{}",
        world.last_error()
    );
}

fn starts(world: &World) -> usize {
    world.commands.iter().filter(|it| it.is_start()).count()
}

fn refusal(world: &World) -> &str {
    match world.record().kexec.as_deref() {
        Some(Kexec::Refused(reason)) => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_machine_stays_on_and_its_boot_loader_is_untried_until_a_reboot() {
    let mut world = site(|_| {});
    deploy(&mut world, None);
    assert!(world.agent.has_jumped && world.record().has_untried_boot_loader());
    assert_eq!(starts(&world), 1, "only the ramdisk has booted");
    assert_eq!(Ramdisk::of(world.record()).map(|_| "a token"), None);
    assert!(matches!(
        world.commands[..],
        [.., BmcCommand::EjectMedia(_), BmcCommand::SetBootDevice(_)]
    ));
    world.power(1, PowerRequest::Reboot);
    world.advance(Duration::from_secs(60));
    assert_eq!((starts(&world), &world.record().kexec), (2, &None));
}

#[test]
fn a_refusal_of_the_agent_boots_through_the_firmware() {
    for (fails, reason) in [("load", "signature"), ("start", "no kernel")] {
        let mut world = site(|_| {});
        world.agent.fails = Some(fails);
        deploy(&mut world, None);
        assert!(refusal(&world).contains(reason) && !world.agent.has_jumped);
        assert_eq!((starts(&world), world.rows_with(reason)), (2, 1));
    }
}

#[test]
fn a_doubt_boots_through_the_firmware_and_is_named() {
    type Edit = fn(&mut NodeRecord);
    let cases: [(Edit, &str); 3] = [
        (
            |node| (node.owner, node.automated_clean) = (Some("red".into()), Some(false)),
            "project",
        ),
        (
            |node| {
                let info = json!({"image_source": "file:///a.raw", "capabilities": {"secure_boot": "true"}});
                node.instance_info = object(info).into();
            },
            "Secure Boot",
        ),
        (
            |node| {
                let mut info = node.driver_info.to_map();
                info.insert("deploy_ramdisk".into(), "http://h/own".into());
                node.driver_info = info.into();
            },
            "names a ramdisk",
        ),
    ];
    for (edit, reason) in cases {
        let mut world = site(edit);
        deploy(&mut world, None);
        assert!(refusal(&world).contains(reason), "{}", refusal(&world));
        assert_eq!((starts(&world), world.agent.has_jumped), (2, false));
    }
}

#[test]
fn an_agent_without_the_addition_is_not_restarted_for_it() {
    let mut world = site(|_| {});
    world.settings.provided.kexec = false;
    assert!(world.verb(Verb::Deploy, json!({ARGUMENT: true})).is_ok());
    world.advance(Duration::from_secs(5));
    world.settings.provided.kexec = true;
    world.run_work(None);
    assert!(refusal(&world).contains("without the addition"));
    assert_eq!(starts(&world), 2);
}

#[test]
fn the_next_conductor_keeps_the_power_of_a_machine_that_may_have_jumped() {
    for has_jumped in [false, true] {
        let mut world = site(|_| {});
        world.agent.fails = Some("slow start");
        world.work_with(Verb::Deploy, json!({ARGUMENT: true}), None);
        assert_eq!(world.record().kexec.as_deref(), Some(&Kexec::Jumping));
        (world.agent.fails, world.agent.has_jumped) = (None, has_jumped);
        let commands = world.commands.len();
        world.run_work(Some(0));
        assert_eq!(
            world.state(),
            ProvisionState::Active,
            "{}",
            world.last_error()
        );
        assert!(world.agent.has_jumped && world.record().has_untried_boot_loader());
        assert_eq!(world.commands.len(), commands);
    }
}

#[test]
fn a_rebuild_without_the_argument_boots_through_the_firmware() {
    let mut world = site(|_| {});
    deploy(&mut world, None);
    world.agent.has_jumped = false;
    world.work(Verb::Rebuild, None);
    assert_eq!(world.state(), ProvisionState::Active);
    assert_eq!(
        (&world.record().kexec, world.agent.has_jumped),
        (&None, false)
    );
}
