//! Who may switch machines off without a majority, and when that way is taken.

use crate::admin::admin;
use crate::bulk::{baton, fleet};
use crate::policies;
use crate::world::{Cluster, Owner, World};
use axum::body::Bytes;
use axum::http::{Method, Request};
use baton_api::handle_admin_request;
use baton_model::ids::{NodeId, RequestId};
use baton_model::node::power::PowerRequest;
use baton_model::port::BoxFuture;
use baton_model::port::cluster::ProposeError;
use baton_model::port::emergency::{LocalPowerOff, LocalRecords, PowerOffResult};
use baton_model::port::node::NodeRequest;
use baton_model::state::ClusterState;
use http_body_util::{BodyExt as _, Full};
use serde_json::{Value, json};
use std::time::Duration;

/// The request id with which the fake records a local power-off.
const LOCAL: &str = "local";

impl LocalRecords for Cluster {
    fn newest(&self) -> BoxFuture<'_, ClusterState> {
        Box::pin(async { self.state.copy() })
    }

    fn majority_elsewhere(&self) -> BoxFuture<'_, Option<Vec<String>>> {
        Box::pin(async { None })
    }
}

impl LocalPowerOff for Owner {
    fn majority_timeout(&self) -> Duration {
        Duration::from_secs(5)
    }

    fn start(&self, _: ClusterState, nodes: &[NodeId]) -> Vec<BoxFuture<'static, PowerOffResult>> {
        let mut requests = self.requests.lock().expect("not poisoned");
        let one = |node: &NodeId| {
            let request = NodeRequest::PacedPower((PowerRequest::Off, None));
            requests.push((*node, RequestId(LOCAL.into()), request));
            Box::pin(async { Ok(None) }) as _
        };
        nodes.iter().map(one).collect()
    }
}

fn local_power_offs(world: &World) -> usize {
    let requests = world.owner.requests.lock().expect("not poisoned");
    requests.iter().filter(|(_, id, _)| &*id.0 == LOCAL).count()
}

fn set_majority(world: &World, is_present: bool) {
    let reason = "there is no leader".into();
    *world.cluster.injected_error.lock().expect("not poisoned") =
        (!is_present).then_some(ProposeError::Unavailable { reason });
}

/// Sends the action as a caller with these roles, or to an open API. Returns status and body.
async fn post(world: &World, action: &str, roles: Option<&str>, body: Value) -> String {
    let mut request = Request::post(format!("/admin/v1/bulk/{action}"));
    if let Some(roles) = roles {
        request = request.header("x-auth-token", roles);
    }
    let request = request
        .body(Full::new(Bytes::from(body.to_string())))
        .expect("valid");
    let response = handle_admin_request(&admin(world), &world.api, roles.is_none(), request).await;
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.expect("complete");
    format!("{status} {}", String::from_utf8_lossy(&body.to_bytes()))
}

#[tokio::test]
async fn only_a_caller_who_may_switch_a_machine_can_do_so_without_a_majority() {
    let world = policies::world_with_policy_and_options("{}", |_| {}).await;
    let (roles, node) = ("admin,member,reader", json!({"driver": "fake-hardware"}));
    policies::request_as(&world, roles, Method::POST, "/v1/nodes", node)
        .await
        .expect(201);
    set_majority(&world, false);
    let body = json!({"select": "*", "without_majority": true});
    let by = |roles| post(&world, "emergency-off", Some(roles), body.clone());
    let (reader, member) = tokio::join!(by("reader"), by("member,reader"));
    assert!(reader.contains("disallowed by policy"), "{reader}");
    assert!(member.contains(r#""done":1"#), "{member}");
    assert_eq!(local_power_offs(&world), 1);
}

#[tokio::test]
async fn with_a_majority_the_option_changes_nothing_and_other_actions_refuse_it() {
    let (world, _) = fleet().await;
    let output = baton(&world, "power off n1 --emergency --without-majority").await;
    assert_eq!(output, "1 of 1 machines succeeded");
    let body = json!({"select": "*", "without_majority": true});
    assert!(post(&world, "on", None, body).await.starts_with("400"));
    assert_eq!(local_power_offs(&world), 0);
}

#[tokio::test(start_paused = true)]
async fn without_the_option_an_election_is_awaited_and_a_lost_majority_names_the_option() {
    let (world, _) = fleet().await;
    let off = || post(&world, "emergency-off", None, json!({"select": "n1"}));
    let change_after_2_s = async |is_present| {
        tokio::time::sleep(Duration::from_secs(2)).await;
        set_majority(&world, is_present);
    };
    set_majority(&world, false);
    for action in ["emergency-off", "lockout"] {
        let refused = post(&world, action, None, json!({"select": "n1"})).await;
        assert!(
            refused.starts_with("503") && refused.contains("--without-majority"),
            "{refused}"
        );
    }
    let (elected, ()) = tokio::join!(off(), change_after_2_s(true));
    assert!(elected.contains(r#""done":1"#), "{elected}");

    // The majority is lost while the request is being retried.
    let no_owner = baton_model::port::node::NodeError::NotOwner(None);
    *world.owner.injected_error.lock().expect("not poisoned") = Some(no_owner);
    let (lost, ()) = tokio::join!(off(), change_after_2_s(false));
    assert!(
        lost.starts_with("200") && lost.contains("--without-majority"),
        "{lost}"
    );
    assert_eq!(local_power_offs(&world), 0);
}
