//! Tests the gate of `baton observe` with an administrator's account, so that only the gate stands
//! between a call and the simulated machine.

use baton_bmc::client::BmcClient;
use baton_bmc::read_only::ReadOnly;
use baton_bmc::redfish::RedfishConfig;
use baton_bmc_sim::core::Limits;
use baton_bmc_sim::{Account, Farm, FarmConfig, Fault, Layout};
use baton_model::driver::{BmcTarget, ipmi, redfish};
use baton_model::ids::NodeId;
use baton_model::machine::{
    BmcCommand, BmcError, BmcSession, Call, CallResponse, EventRequest, PowerAction,
};
use baton_model::port::machine::Machines;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

const BUDGET: Duration = Duration::from_secs(20);

fn client() -> BmcClient {
    BmcClient::new(
        RedfishConfig::default(),
        Arc::new(crate::ipmi_sim::client()),
    )
}

/// Starts one machine, and returns its targets for IPMI and Redfish.
async fn machine(sessions_max: u16) -> (Farm, [BmcTarget; 2]) {
    let layout = || Layout::Ports {
        address: [127, 0, 0, 1].into(),
        first: 0,
    };
    let config = FarmConfig {
        both: 1,
        tls: false,
        ipmi_layout: layout(),
        redfish_layout: layout(),
        limits: Limits {
            redfish_sessions_max: sessions_max,
            ..Limits::default()
        },
        ..FarmConfig::default()
    };
    let farm = Farm::start(config).await.unwrap();
    let machine = farm.machine(0).unwrap();
    let info = json!({
        "ipmi_address": "127.0.0.1", "ipmi_port": machine.ipmi.unwrap().port(), "ipmi_username": "admin", "ipmi_password": "password",
        "redfish_address": machine.redfish, "redfish_username": "admin", "redfish_password": "password", "redfish_auth_type": "session",
    });
    let (node, info) = (NodeId::default(), info.as_object().unwrap());
    let ipmi = BmcTarget::Ipmi(ipmi::parse(node, info).unwrap().into());
    let redfish = BmcTarget::Redfish(redfish::parse(node, info).unwrap().into());
    (farm, [ipmi, redfish])
}

async fn session(client: &dyn Machines, target: &BmcTarget) -> BmcSession {
    match client.call(target, &Call::ReadPower, BUDGET).await {
        Ok(CallResponse::Power(read)) => read.session.unwrap(),
        other => panic!("{other:?}"),
    }
}

fn writes(farm: &Farm) -> u64 {
    farm.with(0, |bmc, _| bmc.core.writes.values().sum())
        .unwrap()
}

/// Returns calls that change something. The last one looks like a read, but deletes the
/// subscription that the one before it has made.
fn changes(own: &BmcSession, foreign: BmcSession) -> Vec<Call> {
    let send = |command| Call::Send {
        command,
        session: own.clone(),
    };
    let mut calls = vec![
        send(BmcCommand::Power(PowerAction::On)),
        send(BmcCommand::ClearLog),
        Call::EndSession(foreign),
    ];
    if let BmcSession::Redfish(session) = own {
        let node = NodeId::default();
        let url = EventRequest::destination("https://127.0.0.1:1", node, uuid::Uuid::max());
        calls.extend([Some(url), None].map(|destination| {
            let session = session.clone();
            Call::WatchEvents(Box::new(EventRequest {
                node,
                session,
                wants_stream: true,
                destination,
            }))
        }));
    }
    calls
}

#[tokio::test]
async fn the_gate_stops_each_call_that_writes_without_it() {
    let (farm, targets) = machine(16).await;
    let (gate, manager, other) = (ReadOnly::new(client()), client(), client());
    for target in &targets {
        let foreign = session(&other, target).await;
        let gated = changes(&session(&gate, target).await, foreign.clone());
        let ungated = changes(&session(&manager, target).await, foreign);
        for (gated, ungated) in gated.iter().zip(&ungated) {
            let before = writes(&farm);
            let refusal = gate.call(target, gated, BUDGET).await.unwrap_err();
            assert!(refusal.to_string().contains("only observes"), "{refusal}");
            assert_eq!(writes(&farm), before, "{gated:?}");
            manager.call(target, ungated, BUDGET).await.unwrap();
            assert!(writes(&farm) > before, "{ungated:?}");
        }
    }
}

#[tokio::test]
async fn the_gate_never_repeats_a_refused_login() {
    for protocol in 0..2 {
        let (farm, targets) = machine(16).await;
        let (gate, target) = (ReadOnly::new(client()), &targets[protocol]);
        // A second login would succeed.
        for password in ["other", "password"] {
            let accounts = [Account::administrator("admin", password)];
            farm.with(0, |bmc, _| bmc.set_accounts(accounts.into()));
            let result = gate.call(target, &Call::ReadPower, BUDGET).await;
            assert!(
                matches!(result, Err(BmcError::Refused { .. })),
                "{result:?}"
            );
            gate.forget(target).await;
        }
    }
}

#[tokio::test]
async fn the_gate_has_one_session_and_ends_it_even_during_the_login() {
    let (farm, [_, first]) = machine(1).await;
    let mut second = first.clone();
    if let BmcTarget::Redfish(target) = &mut second {
        Arc::make_mut(target).system_id =
            farm.machine(0).unwrap().redfish_system_id.map(Into::into);
    }
    let gate = ReadOnly::new(client());
    tokio::join!(session(&gate, &first), session(&gate, &second));
    assert_eq!(farm.totals().logins, 1, "two systems share the session");

    let accounts = ["admin", "other"].map(|user| Account::administrator(user, "password"));
    farm.with(0, |bmc, _| bmc.set_accounts(accounts.into()));
    if let BmcTarget::Redfish(target) = &mut second {
        Arc::make_mut(target).username = Some("other".into());
    }
    session(&gate, &second).await;

    let slow = json!({"kind": "slow", "min_ms": 200, "max_ms": 200});
    farm.inject(0, serde_json::from_value::<Fault>(slow).unwrap())
        .unwrap();
    let close = async {
        while farm.totals().logins < 3 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        gate.close(BUDGET).await;
    };
    tokio::join!(session(&gate, &first), close);
    assert!(gate.call(&first, &Call::ReadPower, BUDGET).await.is_err());
    let totals = farm.totals();
    assert_eq!(
        (
            totals.logins,
            totals.sessions_closed,
            totals.sessions_refused
        ),
        (3, 3, 0)
    );
}
