//! Tests of the dry run, with a fixed set of responses in place of a BMC.

use super::*;
use baton_model::hardware::Slot;
use baton_model::ids::{NodeId, WallMs};
use baton_model::json::Json;
use baton_model::machine::{CallResponse, Controller, Drive, Findings, Volume};
use baton_model::node::power::PowerState;
use serde_json::json;
use uuid::Uuid;

fn object(value: &Value) -> Json {
    Json::from_map(value.as_object().expect("an object"))
}

/// A machine with its BMC's responses.
struct Fixture {
    node: NodeRecord,
    controllers: Vec<Controller>,
}

impl Fixture {
    /// The controller has four disks. Disks 0 and 1 are in a volume, and the others are foreign.
    fn new() -> Self {
        let mut node = NodeRecord::new(NodeId(Uuid::from_u128(1)), "redfish".into(), WallMs(0));
        for slot in [Slot::Power, Slot::Management, Slot::Raid, Slot::Firmware] {
            slot.set(&mut node.interfaces, "redfish".into());
        }
        Slot::Deploy.set(&mut node.interfaces, "direct".into());
        node.target_raid_config = object(&mirror());
        let drive = |number: u8| Drive {
            id: number.to_string().into(),
            path: format!("/d/{number}").into(),
            bytes: 100 << 30,
            unfit: (number > 1).then(|| Drive::FOREIGN.into()),
            ..Drive::default()
        };
        let controller = Controller {
            id: "c".into(),
            types: vec!["RAID1".into()],
            drives: (0..4).map(drive).collect(),
            volumes: vec![Volume {
                id: "old".into(),
                path: "/v/old".into(),
                raid_type: "RAID1".into(),
                bytes: 99 << 30,
                drives: vec!["/d/0".into(), "/d/1".into()],
                ..Volume::default()
            }],
            ..Controller::default()
        };
        let controllers = vec![controller];
        Self { node, controllers }
    }

    /// Returns the plan as JSON, and the calls that it has needed.
    fn plan(&self, verb: Verb, steps: &[Value]) -> (Value, Vec<Call>) {
        let arguments = json!({"clean_steps": steps, "service_steps": steps});
        let (arguments, mut readings) = (object(&arguments).to_map(), Vec::new());
        loop {
            let call = match dry_run(&self.node, verb, &arguments, &readings) {
                ControlFlow::Continue(call) => call,
                ControlFlow::Break(plan) => {
                    return (json!(plan), readings.into_iter().map(|one| one.0).collect());
                }
            };
            let version = json!({"current_version": "1.0"});
            let response = match call {
                Call::ReadStorage => CallResponse::Storage(self.controllers.clone()),
                Call::ReadFirmware => CallResponse::Firmware(Findings {
                    firmware: Some(object(
                        &json!({"bios": version, "bmc": version, "nic:1": version}),
                    )),
                    ..Findings::default()
                }),
                _ => panic!("a dry run needs {call:?}"),
            };
            readings.push((call, Ok(response)));
        }
    }

    /// Returns one line for each change of a volume, and then the error if there is one.
    fn outline(&self, verb: Verb, steps: &[Value]) -> Vec<String> {
        let (plan, _) = self.plan(verb, steps);
        let steps = plan["steps"].as_array().expect("a list").iter();
        let changes = steps.filter_map(|step| step["preview"]["changes"].as_array());
        let line = |one: &Value| format!("{} {}", one["action"], one["physical_disks"]);
        let lines = changes.flatten().map(|one| line(one).replace('"', ""));
        let error = plan["error"].as_str().map(str::to_owned);
        lines.chain(error).collect()
    }
}

fn mirror() -> Value {
    json!({"logical_disks": [{"raid_level": "1", "size_gb": 50, "is_root_volume": true}]})
}

fn raid(step: &str) -> Value {
    json!({"interface": "raid", "step": step})
}

fn update(files: &[Value]) -> Value {
    json!({"interface": "firmware", "step": "update", "args": {"settings": files}})
}

fn file(component: &str) -> Value {
    json!({"component": component, "url": format!("https://ann:hunter2@files/{component}?sig=hunter2")})
}

#[test]
fn each_raid_step_sees_what_the_earlier_ones_have_done() {
    let fixture = Fixture::new();
    let [create, delete, clear] =
        ["create", "delete", "clear_foreign"].map(|verb| raid(&format!("{verb}_configuration")));
    let outline = |steps: &[&Value]| {
        fixture.outline(Verb::Clean, &Vec::from_iter(steps.iter().copied().cloned()))
    };
    assert!(outline(&[&create])[0].starts_with("Step raid.create_configuration would fail"));
    assert_eq!(
        outline(&[&delete, &create]),
        ["delete_volume [0,1]", "create_volume [0,1]"]
    );
    let expected = [
        "clear_foreign [2,3]",
        "create_volume [2,3]",
        "delete_volume [2,3]",
        "delete_volume [0,1]",
    ];
    assert_eq!(outline(&[&clear, &clear, &create, &delete]), expected);
    let late = outline(&[&delete, &create, &create]);
    assert!(
        late[2].starts_with("The earlier steps would run"),
        "{late:?}"
    );
    let (_, calls) = fixture.plan(Verb::Clean, &[delete, create]);
    assert_eq!(calls, [Call::ReadStorage]);
}

#[test]
fn a_deletion_is_left_to_the_agent_until_a_step_has_recorded_hardware_volumes() {
    let mut fixture = Fixture::new();
    fixture.node.target_raid_config = Json::EMPTY;
    let delete = raid("delete_configuration");
    let (plan, calls) = fixture.plan(Verb::Service, std::slice::from_ref(&delete));
    assert_eq!(
        (&plan["steps"][0]["preview"], calls),
        (&json!(null), vec![])
    );
    assert!(plan["warnings"].to_string().contains("deploy agent"));
    let mut apply = raid("apply_configuration");
    apply["args"] = json!({"raid_config": mirror()});
    let steps = [raid("clear_foreign_configuration"), apply, delete];
    let outline = fixture.outline(Verb::Service, &steps);
    assert_eq!(outline.last().expect("a line"), "delete_volume [0,1]");
}

#[test]
fn a_machine_that_is_off_is_named_as_the_cause_of_missing_controllers() {
    let mut fixture = Fixture::new();
    let steps = [raid("delete_configuration")];
    fixture.node.power_state = Some(PowerState::Off);
    let (plan, _) = fixture.plan(Verb::Clean, &steps);
    assert_eq!(plan["error"], Value::Null);
    assert!(plan["warnings"].to_string().contains("The machine is off"));
    fixture.controllers.clear();
    for (power, is_named) in [(PowerState::Off, true), (PowerState::On, false)] {
        fixture.node.power_state = Some(power);
        let error = fixture.outline(Verb::Clean, &steps).concat();
        assert!(error.contains("cannot be planned"), "{error}");
        assert_eq!(error.contains("The machine is off"), is_named, "{error}");
    }
}

#[test]
fn steps_that_a_request_would_be_refused_for_need_no_read() {
    let mut fixture = Fixture::new();
    fixture.node.disable_power_off = true;
    let (plan, calls) = fixture.plan(Verb::Clean, &[raid("delete_configuration")]);
    assert!(plan["error"].to_string().contains("disable_power_off"));
    assert_eq!(calls, []);
}

#[test]
fn a_firmware_plan_has_versions_and_restarts_but_no_credentials() {
    let fixture = Fixture::new();
    let steps = ["bmc", "bios", "bios", "nic:2"].map(|name| update(&[file(name)]));
    let (plan, calls) = fixture.plan(Verb::Clean, &steps);
    let preview = |at: usize| &plan["steps"][at]["preview"];
    let bmc = json!({
        "action": "update_firmware", "component": "bmc", "current_version": "1.0", "version": null,
        "url": "https://******@files/bmc?******",
    });
    assert_eq!(*preview(0), json!({"restart": "no", "changes": [bmc]}));
    assert_eq!(preview(1)["restart"], "yes");
    assert_eq!(preview(2)["changes"][0]["current_version"], Value::Null);
    assert!(plan["error"].to_string().contains("has no nic:2"), "{plan}");
    assert!(!plan.to_string().contains("hunter2"), "{plan}");
    assert_eq!(calls, [Call::ReadFirmware]);
}

#[test]
fn a_file_is_skipped_if_the_machine_or_an_earlier_step_has_its_version() {
    let bios = |version: &str| {
        let mut file = file("bios");
        file["version"] = version.into();
        update(&[file])
    };
    let (plan, _) = Fixture::new().plan(Verb::Clean, &["1.0", "2.0", "2.0", "1.0"].map(bios));
    let expected = [
        ["skip_firmware", "1.0", "no"],
        ["update_firmware", "1.0", "yes"],
        ["skip_firmware", "2.0", "no"],
        ["update_firmware", "2.0", "yes"],
    ];
    for (at, expected) in expected.into_iter().enumerate() {
        let preview = &plan["steps"][at]["preview"];
        let change = &preview["changes"][0];
        let found = [
            &change["action"],
            &change["current_version"],
            &preview["restart"],
        ];
        assert_eq!(json!(found), json!(expected), "{plan}");
    }
}
