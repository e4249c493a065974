//! Tests of basic authentication in place of a session that the BMC cannot open.

use super::Calls as _;
use super::fake::{FakeBmc, error};
use super::server::{Reply, Server, http_response};
use super::{BUDGET, client, target};
use baton_bmc::redfish::RedfishClient;
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::{
    BmcCommand, BmcError, BmcSession, Call, CallResponse, PowerAction, PowerReading,
};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

const LOGIN: &str = "POST /redfish/v1/SessionService/Sessions";

/// A BMC with which the client has had a session, which has ended.
struct Scene {
    bmc: FakeBmc,
    server: Server,
    client: RedfishClient,
    target: Arc<RedfishTarget>,
    /// If not 0, each login gets this status.
    login_status: Arc<AtomicU16>,
}

impl Scene {
    async fn new() -> Self {
        let bmc = FakeBmc::new();
        let handler = bmc.handler();
        let login_status = Arc::new(AtomicU16::new(0));
        let status = Arc::clone(&login_status);
        let server = Server::plain(move |seen| {
            let status = status.load(Ordering::Relaxed);
            if status != 0 && seen.line() == LOGIN {
                return error(status, "Base.1.8.GeneralError", "no login");
            }
            handler(seen)
        })
        .await;
        let client = client();
        let target = target(&server.origin, json!({}));
        assert!(client.power_state(&target, BUDGET).await.is_ok());
        bmc.state().sessions.clear();
        server.take_requests();
        Self {
            bmc,
            server,
            client,
            target,
            login_status,
        }
    }

    async fn read(&self) -> Result<PowerReading, BmcError> {
        self.client.power_state(&self.target, BUDGET).await
    }
}

fn basic_requests(server: &Server) -> usize {
    let requests = server.take_requests().into_iter();
    requests
        .filter(|request| request.header("authorization").is_some())
        .count()
}

async fn advance(span: Duration) {
    tokio::time::pause();
    tokio::time::advance(span).await;
    tokio::time::resume();
}

#[tokio::test]
async fn a_machine_is_switched_off_whatever_prevents_the_next_session() {
    // With 0, the BMC says that all its sessions are taken.
    for status in [0, 404, 405, 429, 500, 503] {
        let scene = Scene::new().await;
        scene.bmc.state().sessions_max = 0;
        scene.login_status.store(status, Ordering::Relaxed);
        let read = scene
            .client
            .call(&scene.target, &Call::ReadPower, BUDGET)
            .await;
        let Ok(CallResponse::Power(read)) = read else {
            panic!("{status}: {read:?}");
        };
        // A takeover waits for a command that has no session.
        assert_eq!(read.session, Some(BmcSession::Unbound));
        let off = BmcCommand::Power(PowerAction::Off);
        assert_eq!(scene.client.send(&scene.target, off).await, Ok(()));
        assert_eq!(scene.bmc.state().power, "Off", "{status}");

        scene.bmc.state().sessions_max = 8;
        scene.login_status.store(0, Ordering::Relaxed);
        scene.server.take_requests();
        assert_eq!(scene.read().await, Ok(PowerReading::Off));
        assert_eq!(basic_requests(&scene.server), 0, "{status}");
    }
}

#[tokio::test]
async fn basic_authentication_that_is_switched_off_is_tried_once_and_is_no_wrong_password() {
    for status in [0, 404, 500, 503] {
        let scene = Scene::new().await;
        scene.bmc.state().sessions_max = 0;
        scene.bmc.state().offers_basic = false;
        scene.login_status.store(status, Ordering::Relaxed);
        for _ in 0..2 {
            for _ in 0..4 {
                let error = scene.read().await.expect_err("there is no way in");
                assert!(!matches!(error, BmcError::Refused { .. }), "{error}");
            }
            // This call goes on after errors.
            drop(scene.client.call_once(&scene.target, Call::ReadTasks).await);
            assert_eq!(basic_requests(&scene.server), 1, "{status}");
            advance(Duration::from_secs(601)).await;
        }
        scene.bmc.state().sessions_max = 8;
        scene.login_status.store(0, Ordering::Relaxed);
        assert_eq!(scene.read().await, Ok(PowerReading::On));
    }
}

#[tokio::test]
async fn a_restart_of_a_bmc_without_sessions_blocks_basic_authentication_only_briefly() {
    let scene = Scene::new().await;
    scene.login_status.store(500, Ordering::Relaxed);
    assert_eq!(scene.read().await, Ok(PowerReading::On));
    scene.login_status.store(503, Ordering::Relaxed);
    scene.bmc.state().offers_basic = false;
    scene.read().await.expect_err("it restarts");
    scene.login_status.store(500, Ordering::Relaxed);
    scene.bmc.state().offers_basic = true;
    advance(Duration::from_secs(76)).await;
    assert_eq!(scene.read().await, Ok(PowerReading::On));
}

#[tokio::test]
async fn the_systems_of_a_bmc_share_one_attempt() {
    let bmc = FakeBmc::new();
    bmc.state().sessions_max = 0;
    bmc.state().offers_basic = false;
    let slow = move |seen: &_| Reply::Late(Duration::from_millis(50), Box::new(bmc.respond(seen)));
    let server = Server::plain(slow).await;
    let client = client();
    let system = |id| json!({"redfish_system_id": format!("/redfish/v1/Systems/{id}")});
    let targets = [1, 2, 3, 4].map(|id| target(&server.origin, system(id)));
    let reads = targets
        .iter()
        .map(|target| client.power_state(target, BUDGET));
    for read in futures_util::future::join_all(reads).await {
        assert!(matches!(read, Err(BmcError::Busy { .. })), "{read:?}");
    }
    assert_eq!(basic_requests(&server), 1);
}

#[tokio::test]
async fn a_changed_password_causes_no_third_refusal_within_a_minute() {
    for code in ["SessionLimitExceeded", "ServiceTemporarilyUnavailable"] {
        change_password_at_a_busy_bmc(format!("Base.1.8.{code}")).await;
    }
}

async fn change_password_at_a_busy_bmc(code: String) {
    let bmc = FakeBmc::new();
    let handler = bmc.handler();
    let full = bmc.clone();
    // This BMC counts its sessions before it checks the password.
    let server = Server::plain(move |seen| {
        if full.state().sessions_max == 0 && seen.line() == LOGIN {
            return error(503, &code, "no");
        }
        handler(seen)
    })
    .await;
    let client = client();
    let target = target(&server.origin, json!({}));
    let read = async || client.power_state(&target, BUDGET).await;
    assert!(read().await.is_ok());
    bmc.state().sessions.clear();
    bmc.state().sessions_max = 0;
    bmc.state().password = "changed".to_owned();
    assert!(matches!(read().await, Err(BmcError::Busy { .. })));
    bmc.state().sessions_max = 8;
    assert!(matches!(read().await, Err(BmcError::Refused { .. })));
    server.take_lines();
    assert!(matches!(read().await, Err(BmcError::Busy { .. })));
    assert!(server.take_lines().is_empty());
    advance(Duration::from_secs(76)).await;
    assert!(matches!(read().await, Err(BmcError::Refused { .. })));
}

#[tokio::test]
async fn a_password_that_has_never_worked_is_refused_by_basic_authentication() {
    for login_status in [500, 503] {
        let server = Server::plain(move |seen| {
            if seen.line() != LOGIN {
                return http_response(401, &[("WWW-Authenticate", "Basic realm=\"BMC\"")], "");
            }
            match login_status {
                503 => error(503, "Base.1.8.SessionLimitExceeded", "too many"),
                _ => error(500, "Base.1.8.InternalError", "no"),
            }
        })
        .await;
        let read = client()
            .power_state(&target(&server.origin, json!({})), BUDGET)
            .await;
        assert!(matches!(read, Err(BmcError::Refused { .. })), "{read:?}");
    }
}

#[tokio::test]
async fn a_node_that_asks_for_sessions_gets_no_basic_authentication() {
    let scene = Scene::new().await;
    scene.login_status.store(500, Ordering::Relaxed);
    let strict = target(
        &scene.server.origin,
        json!({"redfish_auth_type": "session"}),
    );
    assert!(scene.client.power_state(&strict, BUDGET).await.is_err());
    assert_eq!(basic_requests(&scene.server), 0);
}
