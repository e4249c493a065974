//! Tests with what bmcweb (7debb8928f) sends, and with BMCs that are starting.

use super::fake::{FakeBmc, json_response};
use super::server::{Server, http_response};
use super::tasks::link;
use super::{BUDGET, Calls as _, client, target};
use baton_model::machine::{ErrorClass, PowerAction};
use serde_json::json;

#[tokio::test]
async fn bmcweb_is_recognized_on_any_board_and_only_its_chassis_costs_a_second_request() {
    for maker in ["Acme", "HPE", "Supermicro"] {
        let bmc = FakeBmc::new();
        let (path, shared) = (bmc.state().system_path, bmc.clone());
        // Only `openbmc.toml` resets a machine this way.
        bmc.state().allowed = Some(vec!["PowerCycle"]);
        let system = json!({
            "Id": "system", "Manufacturer": maker, "PowerState": "Off",
            "Actions": {"#ComputerSystem.Reset": {"target": format!("{path}/Actions/ComputerSystem.Reset")}},
            "Links": {"Chassis": [link("/chassis")], "ManagedBy": [link("/redfish/v1/Managers/bmc")]},
        });
        let server = Server::plain(move |seen| match &*seen.path {
            "/chassis" => json_response(&json!({"ChassisType": "RackMount", "PowerState": "On"})),
            other if other == path => json_response(&system),
            _ => shared.respond(seen),
        })
        .await;
        let (client, target) = (client(), target(&server.origin, json!({})));
        client
            .power_action(&target, PowerAction::Reset, BUDGET)
            .await
            .unwrap();
        assert_eq!(bmc.state().resets, ["ForceRestart", "PowerCycle"]);
        server.take_requests();
        client.power_state(&target, BUDGET).await.unwrap();
        assert_eq!(server.take_requests().len(), 1);
        assert!(client.may_have_power(&target, BUDGET).await);
        assert_eq!(server.take_requests().len(), 1);
    }
}

#[tokio::test]
async fn a_bmc_without_any_system_is_starting_even_at_the_first_contact() {
    for (status, system) in [
        (200, None),
        (404, None),
        (200, Some("/redfish/v1/Systems/7")),
    ] {
        let bmc = FakeBmc::new();
        let server = Server::plain(move |seen| match &*seen.path {
            "/redfish/v1/Systems" => http_response(status, &[], r#"{"Members": []}"#),
            _ => bmc.respond(seen),
        })
        .await;
        let target = target(&server.origin, json!({"redfish_system_id": system}));
        let error = client().power_state(&target, BUDGET).await.unwrap_err();
        assert_eq!(error.class(), ErrorClass::Transient, "{error}");
    }
}

#[tokio::test]
async fn a_repeated_start_does_not_push_the_button_again() {
    let bmc = FakeBmc::new();
    bmc.state().allowed = Some(vec!["PushPowerButton"]);
    let server = Server::plain(bmc.handler()).await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    for _ in 0..2 {
        bmc.state().power = json!("Off");
        client
            .power_action(&target, PowerAction::On, BUDGET)
            .await
            .unwrap();
    }
    assert_eq!(bmc.state().resets.len(), 1);
}
