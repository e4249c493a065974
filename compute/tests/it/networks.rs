//! Machines in the networks of the simulated network service.

use super::simulator;
use baton_compute::{ComputeOptions, NeutronClient, ServiceLogin};
use baton_compute_sim::{PASSWORD, Simulator, USER};
use baton_config::sections::NeutronSection;
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::machine::Tenant;
use baton_model::port::network::{Card, Connection, Networks as _, RamdiskNetwork, Vif};
use baton_model::secret::Secret;
use serde_json::Value;
use uuid::Uuid;

const MAC: &str = "52:54:00:00:00:01";

fn client(simulator: &Simulator) -> NeutronClient {
    let section = NeutronSection {
        auth_type: Some("password".into()),
        auth_url: Some(simulator.auth_url()),
        username: Some(USER.into()),
        password: Some(Secret::new(PASSWORD.to_owned())),
        project_name: Some("service".into()),
        ..NeutronSection::default()
    };
    let options = ComputeOptions::from_login(&section.login()).expect("sound");
    NeutronClient::new(ServiceLogin::new(options).expect("no files"))
}

fn card() -> Card {
    Card {
        address: Some(MAC.into()),
        ..Card::default()
    }
}

fn wish(ramdisk: Option<&str>, vif: Option<&str>, has_instance: bool) -> Connection {
    Connection {
        node: NodeId(Uuid::from_u128(7)),
        ramdisk: ramdisk.map(|network| RamdiskNetwork {
            network: network.into(),
            tenant: Tenant::default(),
            security_groups: Vec::new(),
            cards: vec![card()],
        }),
        vifs: Vec::from_iter(vif.map(|id| Vif {
            id: id.into(),
            card: card(),
            is_wanted: has_instance,
        })),
        leaves_all: ramdisk.is_none() && !has_instance,
        boot: None,
        awaits_switch: false,
    }
}

/// Owner and host of the port that has the address of the machine.
fn of_machine(simulator: &Simulator) -> Vec<(Value, Value, Value)> {
    let ports = simulator.ports().into_iter();
    let own = ports.filter(|port| port["mac_address"] == MAC);
    own.map(|port| {
        let [owner, network, host] = ["device_owner", "network_id", "binding:host_id"];
        (
            port[owner].clone(),
            port[network].clone(),
            port[host].clone(),
        )
    })
    .collect()
}

#[tokio::test]
async fn a_machine_goes_from_network_to_network_and_leaves_nothing_behind() {
    let simulator = simulator().await;
    let [racks, cleaning] = ["racks", "cleaning"].map(|name| simulator.network(name).to_string());
    let client = client(&simulator);
    let user = simulator.user_port(&racks);
    let node = NodeId(Uuid::from_u128(7)).to_string();
    // The same network for both, in which an address can be once only. Each is asked for twice, as after a takeover.
    for _ in 0..2 {
        client
            .connect(wish(Some("racks"), Some(&user), false))
            .await
            .expect("the ramdisk");
        assert_eq!(
            of_machine(&simulator),
            [(
                "baremetal:none".into(),
                racks.clone().into(),
                node.clone().into()
            )]
        );
    }
    for _ in 0..2 {
        client
            .connect(wish(None, Some(&user), true))
            .await
            .expect("the instance");
        assert_eq!(
            of_machine(&simulator),
            [(
                "compute:nova".into(),
                racks.clone().into(),
                node.clone().into()
            )]
        );
    }
    client
        .connect(wish(Some(&cleaning), Some(&user), false))
        .await
        .expect("cleaning");
    assert_eq!(of_machine(&simulator).len(), 1);
    client.connect(wish(None, None, false)).await.expect("none");
    assert_eq!(of_machine(&simulator), []);
    assert_eq!(simulator.ports().len(), 1, "the port of the user stays");
}

#[tokio::test]
async fn what_is_missing_is_named_and_final_and_what_may_pass_is_not() {
    let simulator = simulator().await;
    let _ = (simulator.network("twice"), simulator.network("twice"));
    let client = client(&simulator);
    let gone = Uuid::from_u128(1).to_string();
    for (wish, word) in [
        (wish(Some("nowhere"), None, false), "no network nowhere"),
        (
            wish(Some("twice"), None, false),
            "2 networks of the name twice",
        ),
        (wish(None, Some(&gone), true), "no port 00000000"),
    ] {
        let error = client.connect(wish).await.expect_err(word);
        assert!(
            error.is_final && error.text.contains(word),
            "{}",
            error.text
        );
    }
    assert_eq!(client.connect(wish(None, Some(&gone), false)).await, Ok(()));
    simulator.revoke_tokens();
    assert_eq!(client.connect(wish(None, None, false)).await, Ok(()));
    simulator.fault(|faults| faults.down = true);
    let error = client
        .connect(wish(None, None, false))
        .await
        .expect_err("down");
    assert!(!error.is_final, "{}", error.text);
}

#[tokio::test]
async fn a_port_that_no_record_names_is_freed_and_half_an_answer_is_no_proof_of_that() {
    let simulator = simulator().await;
    let user = simulator.user_port(&simulator.network("racks").to_string());
    let client = client(&simulator);
    assert_eq!(client.connect(wish(None, Some(&user), true)).await, Ok(()));
    simulator.fault(|faults| faults.half_answers = true);
    let error = client
        .connect(wish(None, None, false))
        .await
        .expect_err("half");
    assert!(
        !error.is_final && error.text.contains("incomplete"),
        "{error}"
    );
    simulator.fault(|faults| faults.half_answers = false);
    assert_eq!(client.connect(wish(None, None, false)).await, Ok(()));
    assert_eq!(of_machine(&simulator), []);
    assert_eq!(simulator.ports()[0]["binding:host_id"], "");
}

#[tokio::test]
async fn a_ramdisk_needs_one_card_that_can_be_bound() {
    let simulator = simulator().await;
    let racks = simulator.network("racks").to_string();
    let client = client(&simulator);
    let mut wish = Connection {
        awaits_switch: true,
        ..wish(Some(&racks), None, false)
    };
    let error = client.connect(wish.clone()).await.expect_err("no switch");
    assert!(
        error.is_final && error.text.contains("local_link_connection"),
        "{error}"
    );
    wish.ramdisk.as_mut().expect("it has").cards.push(Card {
        address: Some("52:54:00:00:00:02".into()),
        links: vec![Json::parse(r#"{"port_id": "7"}"#).expect("JSON")],
        ..Card::default()
    });
    assert_eq!(client.connect(wish).await, Ok(()));
}

#[tokio::test]
async fn a_node_of_a_project_gets_no_port_of_another_one() {
    let simulator = simulator().await;
    let user = simulator.user_port(&simulator.network("racks").to_string());
    let client = client(&simulator);
    let find = |vif: &str, project: &str| client.find_vif(vif.into(), Tenant(vec![project.into()]));
    assert_eq!(find(&user, "tenant").await, Ok(vec!["racks".into()]));
    for (vif, project) in [(&*user, "other"), (&format!("{user}?a b"), "tenant")] {
        let error = find(vif, project).await.expect_err(vif);
        assert!(
            error.is_final && error.text.contains("has no port"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_ramdisk_gets_no_port_in_a_network_of_another_project() {
    let simulator = simulator().await;
    let id = simulator.network("private").to_string();
    let client = client(&simulator);
    let connect = |network: &str, project: &str| {
        let mut wish = wish(Some(network), None, false);
        wish.ramdisk.as_mut().expect("it has").tenant = Tenant(vec![project.into()]);
        client.connect(wish)
    };
    for network in ["private", &id] {
        let error = connect(network, "other").await.expect_err(network);
        assert!(
            error.is_final && error.text.contains("has no network"),
            "{error}"
        );
        assert!(of_machine(&simulator).is_empty());
    }
    assert_eq!(connect("private", "tenant").await, Ok(()));
    assert_eq!(of_machine(&simulator).len(), 1);
}
