//! Tests of the Redfish client against correct fake servers, misbehaving fake servers, our BMC
//! simulator and `sushy-emulator`.

mod account;
mod actions;
mod bios_registry;
mod boot;
mod broken;
mod clock;
mod commands;
mod conformance;
mod event_log;
mod events;
mod fake;
mod fallback;
mod faults;
mod firmware;
mod jobs;
mod layout;
mod login;
mod media;
mod old_tls;
mod pool;
mod reads;
mod sensors;
mod server;
mod storage;
pub(crate) mod sushy;
mod tasks;
mod tls;
mod upload;
mod walking;
mod world;

use baton_bmc::redfish::{RedfishClient, RedfishConfig};
use baton_model::driver::redfish::{RedfishTarget, parse};
use baton_model::ids::NodeId;
use baton_model::machine::{
    BmcCommand, BmcError, BmcModel, BmcSession, BootState, Call, CallResponse, PowerAction,
};
use serde_json::{Value, json};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// The time limit of one call. It is longer than any call in these tests takes, even on a busy
/// host.
const BUDGET: Duration = Duration::from_secs(20);
/// The password of every fake BMC. It is distinctive, so tests can search output for leaks of it.
const PASSWORD: &str = "correct-horse-battery";

fn client() -> RedfishClient {
    RedfishClient::new(RedfishConfig::default())
}

/// Returns a target with credentials. Each key of `extra` overrides that key of `driver_info`, and
/// a null value removes the key.
fn target(origin: &str, extra: Value) -> Arc<RedfishTarget> {
    let mut info = json!({
        "redfish_address": origin,
        "redfish_username": "admin",
        "redfish_password": PASSWORD,
    });
    let map = info.as_object_mut().expect("an object");
    for (key, value) in extra.as_object().expect("an object") {
        if value.is_null() {
            map.remove(key);
        } else {
            map.insert(key.clone(), value.clone());
        }
    }
    Arc::new(parse(NodeId(uuid::Uuid::nil()), map).expect("a valid driver_info"))
}

/// Shorthands for single calls of the `RedfishClient`, with the time limit `BUDGET`.
trait Calls {
    async fn call_once(
        &self,
        target: &Arc<RedfishTarget>,
        call: Call,
    ) -> Result<CallResponse, BmcError>;

    async fn identify(
        &self,
        target: &Arc<RedfishTarget>,
        _: Duration,
    ) -> Result<BmcModel, BmcError> {
        match self.call_once(target, Call::Identify).await? {
            CallResponse::Model(identity) => Ok(identity),
            other => panic!("{other:?}"),
        }
    }

    async fn boot_state(
        &self,
        target: &Arc<RedfishTarget>,
        _: Duration,
    ) -> Result<BootState, BmcError> {
        match self.call_once(target, Call::ReadBoot).await? {
            CallResponse::Boot(state) => Ok(state),
            other => panic!("{other:?}"),
        }
    }

    /// Sends a command in the Redfish session whose path is `session`. With `None`, the client can
    /// use any session.
    async fn send_in(
        &self,
        target: &Arc<RedfishTarget>,
        command: BmcCommand,
        session: Option<&str>,
    ) -> Result<(), BmcError> {
        let session = session.map_or(BmcSession::Unbound, |path| BmcSession::Redfish(path.into()));
        let answer = self.call_once(target, Call::Send { command, session });
        assert_eq!(answer.await?, CallResponse::Done);
        Ok(())
    }

    async fn send(&self, target: &Arc<RedfishTarget>, command: BmcCommand) -> Result<(), BmcError> {
        self.send_in(target, command, None).await
    }

    async fn power_action(
        &self,
        target: &Arc<RedfishTarget>,
        action: PowerAction,
        _: Duration,
    ) -> Result<(), BmcError> {
        self.send(target, BmcCommand::Power(action)).await
    }
}

impl Calls for RedfishClient {
    async fn call_once(
        &self,
        target: &Arc<RedfishTarget>,
        call: Call,
    ) -> Result<CallResponse, BmcError> {
        self.call(target, &call, BUDGET).await
    }
}

/// Polls until `holds` returns true, and panics after `BUDGET`.
async fn until<F: Future<Output = bool>>(what: &str, mut holds: impl FnMut() -> F) {
    let waited = tokio::time::timeout(BUDGET, async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    assert!(waited.await.is_ok(), "still not: {what}");
}
