//! Tests of the steps that change BIOS settings. Such a step sends the settings, restarts the
//! machine and reads the settings back; it is skipped if no setting would change. The fake BIOS
//! interface is covered too.

use super::*;
use baton_model::node::provision::Verb;
use baton_model::object::Kind;
use serde_json::{Value, json};

/// Returns the command that [`apply_steps`] causes.
fn apply() -> BmcCommand {
    BmcCommand::ApplyBios(Json::parse(r#"{"Virtualization":"True"}"#).expect("JSON"))
}

fn redfish(node: &mut NodeRecord) {
    node.driver = "redfish".into();
    node.interfaces.power = "redfish".into();
    node.interfaces.management = "redfish".into();
    node.interfaces.bios = "redfish".into();
    node.interfaces.inspect = "redfish".into();
    node.provision_state = ProvisionState::Manageable;
}

fn findings(virtualization: &str) -> Findings {
    let bios = json!({"Virtualization": {"value": virtualization}});
    Findings {
        bios: bios.as_object().map(Json::from_map),
        ..Findings::default()
    }
}

fn steps(step: &str, settings: &Value) -> Value {
    json!({"clean_steps": [
        {"interface": "bios", "step": step, "args": {"settings": settings}}, {"step": "power_off"},
    ]})
}

fn apply_steps() -> Value {
    steps(
        "apply_configuration",
        &json!([{"name": "Virtualization", "value": "True"}]),
    )
}

impl World {
    /// Returns the BIOS settings that the API shows.
    fn bios_settings(&self) -> Value {
        let object = self.state.objects().get(Kind::Bios, NODE.0);
        Value::Object(
            object
                .map(|object| object.load_body().expect("whole").to_map())
                .unwrap_or_default(),
        )
    }

    fn commands(&self) -> Vec<BmcCommand> {
        self.commands.clone()
    }
}

#[test]
fn settings_are_read_again_after_a_takeover_and_after_a_passing_error() {
    let mut world = World::new(redfish);
    world.findings = findings("True");
    world.read_error = Some(CallError::Postponed("busy".into()));
    world.core.on_missing_bios();
    world.advance(Duration::from_secs(300));
    assert_eq!(world.bios_settings(), json!({}));
    world.read_error = None;
    world.advance(Duration::from_secs(600));
    assert_eq!(world.bios_settings()["Virtualization"]["value"], "True");
}

#[test]
fn settings_are_sent_the_machine_restarts_and_they_are_read_back() {
    let mut world = World::new(redfish);
    world.findings = findings("False");
    world.findings_later = Some((Mono(60_000), findings("True")));
    assert_eq!(
        world.verb(Verb::Clean, apply_steps()),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(30));
    assert_eq!(world.state(), ProvisionState::Cleaning);
    assert_eq!(world.commands(), [apply(), SOFT_OFF, OFF, ON]);
    let live = world.core.live(world.now).waiting_for;
    assert!(live.is_some_and(|text| text.contains("BIOS settings")));
    world.advance(Duration::from_secs(60));
    assert_eq!(
        world.state(),
        ProvisionState::Manageable,
        "{}",
        world.last_error()
    );
    assert_eq!(world.bios_settings()["Virtualization"]["value"], "True");
    assert_eq!(
        world.record().power_state,
        Some(PowerState::Off),
        "the next step ran"
    );
}

#[test]
fn a_password_is_set_although_it_cannot_be_read_back() {
    let mut world = World::new(redfish);
    world.findings.bios = Json::parse(r#"{"SetupPassword": {"value": null}}"#).ok();
    let set = steps(
        "apply_configuration",
        &json!([{"name": "SetupPassword", "value": "x"}]),
    );
    assert_eq!(world.verb(Verb::Clean, set), Ok(NodeResponse::Accepted));
    world.advance(Duration::from_secs(60));
    assert_eq!(world.state(), ProvisionState::Manageable);
    assert!(matches!(world.commands()[0], BmcCommand::ApplyBios(_)));
}

#[test]
fn settings_that_are_there_already_restart_nothing() {
    let mut world = World::new(redfish);
    world.findings = findings("True");
    assert_eq!(
        world.verb(Verb::Clean, apply_steps()),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    assert_eq!(world.state(), ProvisionState::Manageable);
    assert_eq!(world.commands(), [OFF], "only the next step");
    assert_eq!(world.bios_settings()["Virtualization"]["value"], "True");
}

#[test]
fn a_right_setting_is_sent_again_while_another_value_is_pending() {
    for (changing, is_sent) in [("Virtualization", true), ("Other", false)] {
        let mut world = World::new(redfish);
        let mut bios = json!({"Virtualization": {"value": "True"}, "Other": {"value": "True"}});
        bios[changing]["pending"] = "False".into();
        world.findings.bios = bios.as_object().map(Json::from_map);
        world.findings_later = Some((Mono(60_000), findings("True")));
        world.verb(Verb::Clean, apply_steps()).unwrap();
        world.advance(Duration::from_secs(30));
        assert_eq!(world.commands().contains(&apply()), is_sent);
        assert_eq!(world.state() == ProvisionState::Cleaning, is_sent);
        world.advance(Duration::from_secs(60));
        assert_eq!(world.state(), ProvisionState::Manageable);
    }
}

#[test]
fn settings_that_are_not_applied_fail_the_step_and_are_named() {
    let mut world = World::new(redfish);
    world.findings = findings("False");
    assert_eq!(
        world.verb(Verb::Clean, apply_steps()),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(1500));
    assert_eq!(world.state(), ProvisionState::CleanFailed);
    let error = world.last_error();
    assert!(
        error.contains("bios.apply_configuration") && error.contains("Virtualization is"),
        "{error}"
    );
    assert_eq!(world.record().fault, Some(Fault::Clean));

    let mut world = World::new(redfish);
    world.findings = findings("False");
    let declined = CallError::Bmc(BmcError::Declined {
        bmc: "192.0.2.1:443".into(),
        operation: "apply BIOS settings",
        reason: "read only".into(),
    });
    world.command_results.push_back(Err(declined));
    assert_eq!(
        world.verb(Verb::Clean, apply_steps()),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(5));
    assert_eq!(world.state(), ProvisionState::CleanFailed);
    assert!(
        world.last_error().contains("read only"),
        "{}",
        world.last_error()
    );
    assert_eq!(world.commands(), [apply()], "the machine was not restarted");
}

#[test]
fn a_reset_waits_until_the_bmc_says_that_none_is_pending() {
    let mut world = World::new(redfish);
    world.findings = Findings {
        reset_pending: true,
        ..findings("False")
    };
    world.findings_later = Some((Mono(90_000), findings("True")));
    let reset = steps("factory_reset", &Value::Null);
    assert_eq!(world.verb(Verb::Clean, reset), Ok(NodeResponse::Accepted));
    world.advance(Duration::from_secs(60));
    assert_eq!(world.state(), ProvisionState::Cleaning);
    world.advance(Duration::from_secs(60));
    assert_eq!(
        world.state(),
        ProvisionState::Manageable,
        "{}",
        world.last_error()
    );
    assert_eq!(world.commands().first(), Some(&BmcCommand::ResetBios));
    assert_eq!(world.bios_settings()["Virtualization"]["value"], "True");
}

/// For example, the read of a dry run, or the read that follows the verification.
#[test]
fn settings_that_were_read_before_a_step_do_not_replace_its_result() {
    let mut world = World::new(redfish);
    world.findings = findings("False");
    world.findings_later = Some((Mono(60_000), findings("True")));
    assert_eq!(
        world.verb(Verb::Clean, apply_steps()),
        Ok(NodeResponse::Accepted)
    );
    world.request(2, NodeRequest::Ask(Call::ReadFirmware));
    world.advance(Duration::from_secs(120));
    assert_eq!(world.state(), ProvisionState::Manageable);
    assert_eq!(world.bios_settings()["Virtualization"]["value"], "True");
}

#[test]
fn a_takeover_begins_the_step_again() {
    let mut world = World::new(redfish);
    world.findings = findings("False");
    assert_eq!(
        world.verb(Verb::Clean, apply_steps()),
        Ok(NodeResponse::Accepted)
    );
    world.advance(Duration::from_secs(30));
    world.findings = findings("True");
    world.rebuild();
    world.advance(Duration::from_secs(60));
    assert_eq!(
        world.state(),
        ProvisionState::Manageable,
        "{}",
        world.last_error()
    );
    let sent = world
        .commands()
        .iter()
        .filter(|action| **action == apply())
        .count();
    assert_eq!(sent, 1, "what is as wanted is not told again");
}

#[test]
fn a_step_without_settings_or_without_its_bmc_is_refused() {
    let mut world = World::new(redfish);
    let refused = world.refused(Verb::Clean, steps("apply_configuration", &Value::Null));
    assert_eq!(refused.status, 400);
    assert!(refused.text.contains("args.settings"), "{}", refused.text);
    let mut world = World::new(|node| {
        redfish(node);
        node.interfaces.power = "fake".into();
    });
    let refused = world.refused(Verb::Clean, apply_steps());
    assert!(
        refused.text.contains("power interface redfish"),
        "{}",
        refused.text
    );
}

#[test]
fn a_fake_bios_keeps_applied_settings_until_a_reset() {
    let mut world = World::new(|node| {
        redfish(node);
        node.driver = "fake-hardware".into();
        node.interfaces.power = "fake".into();
        node.interfaces.bios = "fake".into();
    });
    let only = |step: &str, settings: Value| json!({"clean_steps": [{"interface": "bios", "step": step, "args": {"settings": settings}}]});
    let settings = json!([{"name": "Hyperthreading", "value": true}]);
    let apply = only("apply_configuration", settings);
    assert_eq!(world.verb(Verb::Clean, apply), Ok(NodeResponse::Accepted));
    world.advance(Duration::from_secs(1));
    assert_eq!(
        world.bios_settings(),
        json!({"Hyperthreading": {"value": "True"}})
    );
    let reset = only("factory_reset", Value::Null);
    assert_eq!(world.verb(Verb::Clean, reset), Ok(NodeResponse::Accepted));
    world.advance(Duration::from_secs(1));
    assert_eq!(world.bios_settings(), json!({}));
}
