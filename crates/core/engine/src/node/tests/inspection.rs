//! Tests of inspection, of BMC reads and single BMC commands that users request, and of refused
//! logins during any of these.

use super::*;
use baton_model::machine::{BootMode, Delivery};
use baton_model::node::provision::Verb;
use baton_model::object::ObjectCommand;
use serde_json::{Value, json};

fn redfish(node: &mut NodeRecord) {
    node.driver = "redfish".into();
    node.interfaces.power = "redfish".into();
    node.interfaces.management = "redfish".into();
    node.interfaces.inspect = "redfish".into();
    node.interfaces.vendor = "redfish".into();
    node.provision_state = ProvisionState::Manageable;
}

fn inventory() -> Inventory {
    Inventory {
        memory_mb: Some(65_536),
        cpus: Some(32),
        cpu_arch: Some("x86_64".into()),
        local_gb: 479,
        boot_mode: Some(BootMode::Uefi),
        vendor: Some("ACME".into()),
        ports: vec!["02:5a:00:00:00:01".into(), "02:5a:00:00:00:02".into()],
        document: Json::parse(r#"{"cpu":{"count":32}}"#).expect("JSON"),
    }
}

impl World {
    fn inspect(&mut self) {
        let response = self.verb(Verb::Inspect, json!({}));
        assert_eq!(response, Ok(NodeResponse::Accepted));
        self.advance(Duration::from_secs(1));
    }

    fn properties(&self) -> Value {
        Value::Object(self.record().properties.to_map())
    }

    fn addresses(&self) -> Vec<String> {
        let ports = self.state.objects().of_node(NODE, Kind::Port, None);
        let address = |body: &Json| body.to_map()["address"].as_str().expect("text").to_owned();
        ports.map(|port| address(port.json())).collect()
    }
}

fn refused_login() -> CallError {
    CallError::Bmc(BmcError::Refused {
        bmc: "192.0.2.1:443".into(),
        username: "admin".into(),
        reason: "HTTP 401".into(),
    })
}

#[test]
fn an_inspection_leaves_properties_ports_and_an_inventory() {
    let mut world = World::new(|node| {
        redfish(node);
        let own = json!({"capabilities": "cpu_vt:true", "note": "mine", "vendor": "ours"});
        node.properties = Json::from_map(own.as_object().expect("an object"));
    });
    world.inventory = inventory();
    world.inspect();
    assert_eq!(
        world.state(),
        ProvisionState::Manageable,
        "{}",
        world.last_error()
    );
    let wanted = json!({
        "capabilities": "cpu_vt:true,boot_mode:uefi", "note": "mine", "vendor": "ours",
        "memory_mb": 65_536, "cpus": 32, "cpu_arch": "x86_64", "local_gb": 479,
    });
    assert_eq!(world.properties(), wanted);
    assert_eq!(
        world.addresses(),
        ["02:5a:00:00:00:01", "02:5a:00:00:00:02"]
    );
    assert_eq!(world.record().boot_mode.as_deref(), Some("uefi"));
    assert!(world.record().inspection_finished_at.is_some());
    let kept = world
        .state
        .objects()
        .get(Kind::Inventory, NODE.0)
        .expect("an inventory");
    let kept = kept.load_body().expect("whole").to_map();
    assert_eq!(kept["inventory"]["cpu"]["count"], 32);
    assert!(kept.contains_key("plugin_data"));

    // A second inspection duplicates neither the ports nor the capabilities.
    world.inspect();
    assert_eq!(world.addresses().len(), 2);
    assert_eq!(
        world.properties()["capabilities"],
        "cpu_vt:true,boot_mode:uefi"
    );
}

#[test]
fn an_incomplete_inventory_fails_and_names_the_missing_properties() {
    let mut world = World::new(redfish);
    world.inventory = Inventory {
        memory_mb: None,
        cpu_arch: None,
        ..inventory()
    };
    world.inspect();
    assert_eq!(world.state(), ProvisionState::InspectFailed);
    let error = world.last_error();
    assert!(error.contains("properties: memory_mb on node"), "{error}");
    assert!(world.addresses().is_empty(), "nothing is half done");
    assert_eq!(world.properties(), json!({}));
}

#[test]
fn a_machine_that_does_not_name_its_instruction_set_is_inspected_all_the_same() {
    let mut world = World::new(redfish);
    world.inventory = Inventory {
        cpu_arch: None,
        ..inventory()
    };
    world.inspect();
    assert_eq!(world.state(), ProvisionState::Manageable);
    assert_eq!(world.properties()["cpu_arch"], "");
    assert_eq!(world.properties()["cpus"], 32);
    assert_eq!(world.addresses().len(), 2);

    let mut world = World::new(|node| {
        redfish(node);
        let known = json!({"cpu_arch": "aarch64"});
        node.properties = Json::from_map(known.as_object().expect("an object"));
    });
    world.inventory = Inventory {
        cpu_arch: None,
        ..inventory()
    };
    world.inspect();
    assert_eq!(
        world.properties()["cpu_arch"],
        "aarch64",
        "somebody knows it"
    );
}

#[test]
fn a_silent_bmc_fails_the_inspection_and_a_refused_login_is_recorded_with_it() {
    let mut world = World::new(redfish);
    // Let power sync make its first read now, so that no read is due during the inspection. The
    // scripted BMC accepts power state reads, and a successful read would remove the refused login
    // from the record.
    world.advance(Duration::from_secs(2));
    world.read_error = Some(refused_login());
    world.inspect();
    assert_eq!(world.state(), ProvisionState::InspectFailed);
    assert!(
        world.last_error().contains("refused user `admin`"),
        "{}",
        world.last_error()
    );
    assert!(world.record().login_refused.is_some());
}

#[test]
fn an_inspection_needs_the_bmc_that_the_power_interface_reaches() {
    let mut world = World::new(|node| {
        redfish(node);
        node.interfaces.power = "fake".into();
    });
    assert_eq!(world.refused(Verb::Inspect, json!({})).status, 400);
}

#[test]
fn a_login_refused_during_a_query_is_recorded_at_once() {
    let mut world = World::new(|node| {
        redfish(node);
        node.provision_state = ProvisionState::Active;
    });
    world.boot_state = Err(refused_login());
    let reads = world.reads;
    world.request(1, NodeRequest::Ask(Call::ReadBoot));
    assert!(world.record().login_refused.is_some());
    assert_eq!(world.reads, reads, "no power read had to come first");
    assert_eq!(world.failures(), 0);
}

#[test]
fn a_single_command_is_announced_sent_and_acknowledged() {
    let mut world = World::new(redfish);
    let unsubscribe = BmcCommand::Unsubscribe("7".into());
    world.request(1, NodeRequest::Command(unsubscribe.clone()));
    assert_eq!(world.responses.last(), Some(&(1, Ok(NodeResponse::Done))));
    assert_eq!(world.commands, std::slice::from_ref(&unsubscribe));
    assert_eq!(world.record().intent, None);

    // If the BMC declines a command, that counts as the caller's mistake. If the caller does not
    // wait for the result, the error is stored in `last_error`.
    let declined = CallError::Bmc(BmcError::Declined {
        bmc: "192.0.2.1:443".into(),
        operation: "delete subscription",
        reason: "HTTP 404".into(),
    });
    world.command_results.push_back(Err(declined.clone()));
    world.request(2, NodeRequest::Command(unsubscribe));
    let Some((2, Err(NodeError::Refused(refused)))) = world.responses.last() else {
        panic!("{:?}", world.responses);
    };
    assert_eq!(refused.status, 400);
    assert_eq!(world.record().last_error, None);
    world.command_results.push_back(Err(declined));
    world.request(3, NodeRequest::Command(BmcCommand::EjectMedia(None)));
    assert_eq!(
        world.responses.last(),
        Some(&(3, Ok(NodeResponse::Accepted)))
    );
    assert!(world.last_error().contains("Failed to eject virtual media"));

    // A command is refused unless the node has the interface that offers it.
    world.request(
        4,
        NodeRequest::Command(BmcCommand::SendRaw("0x00 0x01".into())),
    );
    assert!(matches!(
        world.responses.last(),
        Some((4, Err(NodeError::Refused(_))))
    ));
}

#[test]
fn a_raw_command_without_a_response_is_not_sent_again() {
    let mut world = World::new(|node| {
        node.interfaces.vendor = "ipmitool".into();
        node.provision_state = ProvisionState::Active;
    });
    let silent = CallError::Bmc(BmcError::Silent {
        bmc: "192.0.2.1:623".into(),
        operation: "raw",
        within: Duration::from_secs(2),
        attempts: 3,
        cause: Default::default(),
        delivery: Delivery::Unknown,
    });
    let raw = NodeRequest::Command(BmcCommand::SendRaw("0x06 0x01".into()));
    world.command_results.push_back(Err(silent));
    world.request(1, raw);
    assert_eq!(world.commands.len(), 1, "it is never sent twice");
    assert!(world.last_error().contains("Failed to send raw bytes"));
}

#[test]
fn rules_of_users_are_applied_to_what_an_inspection_finds() {
    let mut world = World::new(redfish);
    world.inventory = inventory();
    let mut rule = Object::new(Kind::InspectionRule, uuid::Uuid::from_u128(1), WallMs(0));
    let body = json!({"actions": [
        {"op": "set-attribute", "args": {"path": "/resource_class", "value": "cpus-{inventory[cpu][count]}"}},
        {"op": "set-attribute", "args": {"path": "/properties/rack", "value": "{node.properties[memory_mb]}"}},
        {"op": "set-attribute", "args": {"path": "/boot_interface", "value": "{node.inspect_interface}-virtual-media"}},
    ]});
    rule.body = Json::from_map(body.as_object().expect("an object")).into();
    world.commit(Command::Object(ObjectCommand::Create(Box::new(rule))));
    world.inspect();
    assert_eq!(
        world.state(),
        ProvisionState::Manageable,
        "{}",
        world.last_error()
    );
    assert_eq!(world.record().resource_class.as_deref(), Some("cpus-32"));
    assert_eq!(world.properties()["rack"], 65_536);
    assert_eq!(
        world.record().interfaces.boot.as_str(),
        "redfish-virtual-media"
    );
}

impl World {
    fn with_agent(edit: impl FnOnce(&mut NodeRecord)) -> Self {
        Self::deployable(|node| {
            node.provision_state = ProvisionState::Manageable;
            node.interfaces.inspect = "agent".into();
            edit(node);
        })
    }

    fn with_actions(actions: Value) -> Self {
        let mut world = Self::new(redfish);
        world.inventory = inventory();
        let mut rule = Object::new(Kind::InspectionRule, NODE.0, WallMs(0));
        rule.body = deployment::object(json!({ "actions": actions })).into();
        world.commit(Command::Object(ObjectCommand::Create(Box::new(rule))));
        world
    }

    fn stored(&self, kind: Kind) -> Option<Value> {
        let mut all = self.state.objects().of_node(NODE, kind, None);
        all.next()
            .map(|first| first.load_body().expect("whole").to_map().into())
    }
}

#[test]
fn the_report_of_the_last_boot_counts() {
    let mut world = World::with_agent(|_| {});
    let report = |world: &mut World, number: u32| {
        let sent = deployment::object(json!({"number": number, "auto_discovered": true}));
        world.commit(Command::NodeReport((NODE, sent)));
    };
    report(&mut world, 1);
    assert_eq!(world.stored(Kind::Report), None);
    world.inspect();
    world.advance(Duration::from_secs(5));
    report(&mut world, 2);
    world.rebuild();
    world.advance(Duration::from_secs(60));
    report(&mut world, 3);
    world.send_heartbeat();
    world.advance(Duration::from_secs(5));
    let kept = world.stored(Kind::Inventory).expect("an inventory");
    assert_eq!(kept["plugin_data"]["number"], 3);
    assert_eq!(kept["plugin_data"].get("auto_discovered"), None);
    assert_eq!(world.stored(Kind::Report), None);
}

#[test]
fn two_different_reports_fail_an_inspection_and_a_repeated_one_does_not() {
    for (second, state) in [
        ("Ethernet0", ProvisionState::Manageable),
        ("Ethernet48", ProvisionState::InspectFailed),
    ] {
        let mut world = World::with_agent(|_| {});
        world.inspect();
        world.advance(Duration::from_secs(5));
        for port in ["Ethernet0", second, "Ethernet0"] {
            let sent = deployment::object(json!({"port": port}));
            world.commit(Command::NodeReport((NODE, sent)));
        }
        world.send_heartbeat();
        world.advance(Duration::from_secs(5));
        assert_eq!(world.state(), state, "{}", world.last_error());
        let has_failed = state == ProvisionState::InspectFailed;
        assert_eq!(world.last_error().contains("two different"), has_failed);
        assert_eq!(world.stored(Kind::Inventory).is_none(), has_failed);
    }
}

#[test]
fn a_machine_boots_the_ramdisk_of_the_site_and_stays_on_if_that_is_configured() {
    let mut world = World::with_agent(|node| {
        node.interfaces.boot = "pxe".into();
        let mut info = node.driver_info.to_map();
        info.remove("deploy_kernel");
        node.driver_info = Json::from_map(&info);
    });
    assert!(
        world
            .refused(Verb::Inspect, json!({}))
            .text
            .contains("deploy_kernel")
    );
    world.settings.inspection.allows_unmanaged = true;
    world.settings.inspection.leaves_on = true;
    world.inspect();
    world.advance(Duration::from_secs(5));
    world.send_heartbeat();
    world.advance(Duration::from_secs(5));
    assert_eq!(world.state(), ProvisionState::Manageable);
    assert_eq!(world.record().power_state, Some(PowerState::On));
    assert_eq!(world.bmc, Ok(PowerReading::On));
}

#[test]
fn rules_change_new_and_existing_ports() {
    let mac = "02:5A:00:00:00:01";
    let mut world = World::with_actions(json!([
        {"op": "set-port-attribute", "args": [mac, "/pxe_enabled", false]},
        {"op": "set-port-attribute", "args": [mac, "/extra/gone", 1]},
        {"op": "del-port-attribute", "args": [mac, "/extra/gone"]},
        {"op": "extend-port-attribute", "args": [mac, "/extra/cpus", "{inventory[cpu][count]}"]},
    ]));
    world.inspect();
    world.inspect();
    let port = world.stored(Kind::Port).expect("a port");
    assert_eq!(port["pxe_enabled"], false);
    assert_eq!(port["extra"], json!({"cpus": [32, 32]}));

    for (port, error) in [(mac, "must be true or false"), ("eth0", "has no port eth0")] {
        let action = json!({"op": "set-port-attribute", "args": [port, "/pxe_enabled", "no"]});
        let mut world = World::with_actions(json!([action]));
        world.inspect();
        assert!(world.last_error().contains(error), "{}", world.last_error());
        assert_eq!(world.stored(Kind::Port), None);
    }
}

#[test]
fn the_request_of_a_rule_is_never_repeated() {
    let inspected = |fails| {
        let mut world = World::with_actions(json!([
            {"op": "api-call", "args": ["http://a.test/"]},
            {"op": "set-attribute", "args": ["/extra/called", true]},
        ]));
        world.agent.fails = fails;
        world.inspect();
        world
    };
    let world = inspected(None);
    assert_eq!(
        (world.state(), world.agent.web_calls),
        (ProvisionState::Manageable, 1)
    );
    assert_eq!(world.record().kept.get("extra"), Some(r#"{"called":true}"#));
    let world = inspected(Some("web"));
    assert_eq!(
        (world.state(), world.agent.web_calls),
        (ProvisionState::InspectFailed, 1)
    );

    let mut world = inspected(Some("slow web"));
    world.agent.web_calls = 0;
    world.rebuild();
    world.advance(Duration::from_secs(60));
    assert!(world.last_error().contains("not repeated"));
    assert_eq!(
        (world.stored(Kind::Report), world.agent.web_calls),
        (None, 0)
    );
}

#[test]
fn a_bmc_that_knows_one_card_and_no_address_deletes_no_port() {
    use baton_model::inspection::options::{AddPorts, KeepPorts};
    let mut world = World::new(redfish);
    world.settings.inspection.add_ports = AddPorts::Active;
    world.settings.inspection.keep_ports = KeepPorts::Present;
    world.inventory = inventory();
    world.inspect();
    world.inventory.ports.pop();
    world.inventory.document =
        Json::parse(r#"{"interfaces": [{"name": "1", "mac_address": "02:5a:00:00:00:01"}]}"#)
            .expect("JSON");
    world.inspect();
    assert_eq!(
        (world.state(), world.addresses().len()),
        (ProvisionState::Manageable, 2)
    );
}

#[test]
fn a_second_boot_serves_any_machine_only_after_a_refusal_and_is_no_sooner() {
    use baton_model::node::ramdisk::Ramdisk;
    use baton_model::timeline::Entry;
    use baton_model::timeline::EntryKind::{ExpectedMachine, UnexpectedMachine};
    for (reports, usual_s, restart_s, serves_any) in [
        (&[][..], None, 900, false),
        (&[UnexpectedMachine], None, 900, true),
        (&[UnexpectedMachine], Some(200), 260, true),
        (&[UnexpectedMachine, ExpectedMachine], None, 900, false),
        (&[ExpectedMachine, UnexpectedMachine], None, 900, false),
    ] {
        let mut world = World::with_agent(|_| {});
        world.usual_boot = usual_s.map(Duration::from_secs);
        let boot = |world: &World| {
            let ramdisk = Ramdisk::of(world.record()).expect("a boot");
            (ramdisk.boots(), ramdisk.serves_any_machine())
        };
        world.inspect();
        world.advance(Duration::from_secs(10));
        for kind in reports {
            world.request(8, NodeRequest::Observed(Entry::new(*kind, "a", "b")));
        }
        world.advance(Duration::from_secs(restart_s - 20));
        assert_eq!(boot(&world), (1, false), "{reports:?}");
        world.advance(Duration::from_secs(30));
        assert_eq!(boot(&world), (2, serves_any), "{reports:?}");

        world.rebuild();
        world.advance(Duration::from_secs(100));
        assert_eq!(boot(&world).1, serves_any, "after a takeover: {reports:?}");
        world.send_heartbeat();
        world.advance(Duration::from_secs(5));
        assert_eq!(world.state(), ProvisionState::Manageable, "{reports:?}");
    }
}

#[test]
fn an_inspection_for_an_enrollment_leaves_the_machine_off_however_it_ends() {
    use baton_model::node::ramdisk::ENDS_OFF;
    for (has_agent, is_taken_over) in [(true, false), (true, true), (false, false), (false, true)] {
        let mut world = World::with_agent(|_| {});
        world.settings.fast_track = Some(Duration::from_secs(300));
        world.settings.inspection.leaves_on = true;
        // The second inspection is an ordinary one.
        for (arguments, expected) in [
            (json!({ENDS_OFF: true}), PowerReading::Off),
            (json!({}), PowerReading::On),
        ] {
            let response = world.verb(Verb::Inspect, arguments);
            assert_eq!(response, Ok(NodeResponse::Accepted));
            world.advance(Duration::from_secs(10));
            if is_taken_over {
                world.rebuild();
                world.advance(Duration::from_secs(100));
            }
            assert_eq!(world.bmc, Ok(PowerReading::On));
            let (seconds, state) = if has_agent {
                world.send_heartbeat();
                (30, ProvisionState::Manageable)
            } else {
                (3600, ProvisionState::InspectFailed)
            };
            world.advance(Duration::from_secs(seconds));
            assert_eq!(world.state(), state);
            assert_eq!(world.bmc, Ok(expected), "{has_agent} {is_taken_over}");
        }
    }
}

#[test]
fn an_inspection_of_a_fleet_restarts_no_system_and_frees_the_node_without_a_cleaning() {
    use baton_model::node::ramdisk::{ENDS_AVAILABLE, ENDS_OFF, SPARES_SYSTEM};
    for (power, is_taken_over, state) in [
        (PowerReading::Off, false, ProvisionState::Available),
        (PowerReading::Off, true, ProvisionState::Available),
        (PowerReading::On, false, ProvisionState::InspectFailed),
    ] {
        let recorded = if power == PowerReading::On {
            PowerState::On
        } else {
            PowerState::Off
        };
        let mut world = World::with_agent(|node| node.power_state = Some(recorded));
        world.bmc = Ok(power);
        let arguments = json!({SPARES_SYSTEM: true, ENDS_AVAILABLE: true, ENDS_OFF: true});
        let response = world.verb(Verb::Inspect, arguments);
        assert_eq!(response, Ok(NodeResponse::Accepted));
        world.advance(Duration::from_secs(10));
        if is_taken_over {
            world.rebuild();
            world.advance(Duration::from_secs(100));
        }
        if power == PowerReading::Off {
            world.send_heartbeat();
        }
        world.advance(Duration::from_secs(30));
        assert_eq!((world.state(), &world.bmc), (state, &Ok(power)));
    }
}
