//! The limits on the memory that requests and responses use, and the health check.

use crate::auth::{basic, users};
use crate::world::World;
use axum::body::Body;
use axum::http::{Method, Request};
use baton_api::Auth;
use baton_config::sections::KeystoneSection;
use baton_model::port::cluster::ProposeError;
use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use serde_json::json;

const VERSION: (&str, &str) = ("x-openstack-ironic-api-version", "1.112");

/// Returns a request whose body starts a JSON string, sends `mib` MiB of it, and then stalls.
fn stalled(method: Method, path: &str, mib: usize) -> Request<Body> {
    let mebibyte = Bytes::from(vec![b'a'; 1 << 20]);
    let parts = [Bytes::from("\"")].into_iter().chain(vec![mebibyte; mib]);
    let parts = stream::iter(parts.map(Ok::<_, std::io::Error>)).chain(stream::pending());
    let request = Request::builder().method(method).uri(path);
    request.body(Body::from_stream(parts)).expect("valid")
}

#[tokio::test]
async fn a_large_body_is_not_awaited_before_its_node_is_found() {
    let world = World::new();
    let request = stalled(Method::PUT, "/v1/nodes/none/states/provision", 0);
    assert_eq!(world.api.handle(request).await.status(), 404);
}

#[tokio::test]
async fn uploads_without_a_login_leave_room_for_config_drives_and_heartbeats() {
    let world = World::new();
    world.node_after("one", &["manage", "provide"]).await;
    let upload = |mib| {
        Box::pin(
            world
                .api
                .handle(stalled(Method::POST, "/v1/continue_inspection", mib)),
        )
    };
    // The five uploads that send no data reserve no memory. The two uploads of 40 MiB use up the
    // memory budget for unauthenticated callers.
    let mut uploads = [0, 0, 0, 0, 0, 40, 40].map(upload);
    for upload in &mut uploads {
        assert!(upload.now_or_never().is_none());
    }
    assert_eq!(upload(2).await.status(), 503);
    let heartbeat = json!({"callback_url": "https://a"});
    world
        .post("/v1/heartbeat/none", heartbeat)
        .await
        .expect(404);
    let drive = json!({"target": "active", "configdrive": {"user_data": "x".repeat(2 << 20)}});
    let path = "/v1/nodes/one/states/provision";
    world.put(path, drive).await.expect(202);
}

#[tokio::test]
async fn the_number_of_values_is_limited() {
    let world = World::new();
    let node = |values: usize| json!({"driver": "fake-hardware", "extra": {"a": vec![0; values]}});
    world.post("/v1/nodes", node(99_000)).await.expect(201);
    let refused = world.post("/v1/nodes", node(100_000)).await.expect(413);
    assert!(refused.json().to_string().contains("100000 JSON values"));
    // Data of the agent's inspection collectors that is too large to store does not fail the
    // request: the node is still looked up, which gives 404 here.
    let data = |values: usize| json!({"inventory": {}, "data": vec![0; values]});
    let path = "/v1/continue_inspection";
    world.post(path, data(200_000)).await.expect(404);
    world.post(path, data(1_000_000)).await.expect(413);
}

#[tokio::test]
async fn unread_responses_are_limited_and_leave_room_for_small_ones_and_for_changes() {
    let world = World::new();
    let node = json!({"driver": "fake-hardware", "extra": {"a": "x".repeat(1_000_000)}});
    world.post("/v1/nodes", node.clone()).await.expect(201);
    let mut unread = Vec::new();
    loop {
        let request = Request::get("/v1/nodes/detail").body(Body::empty());
        let response = world.api.handle(request.expect("valid")).await;
        if response.status() == 503 {
            break;
        }
        unread.push(response);
        assert!(unread.len() < 64);
    }
    world.get("/v1/nodes").await.expect(200);
    world.post("/v1/nodes", node).await.expect(201);
    drop(unread);
    world.get("/v1/nodes/detail").await.expect(200);
}

#[tokio::test]
async fn responses_are_bounded() {
    let world = World::new();
    let long = "x".repeat(1_000_000);
    for _ in 0..19 {
        let node = json!({"driver": "fake-hardware", "extra": {"a": long}});
        world.post("/v1/nodes", node).await.expect(201);
    }
    let first = world.get("/v1/nodes/detail").await.json();
    let next = first["next"].as_str().expect("a link");
    let rest = world
        .get(&next[next.find("/v1").expect("a path")..])
        .await
        .json();
    let counts = [&first, &rest].map(|page| page["nodes"].as_array().map(Vec::len));
    assert_eq!((counts, rest.get("next")), ([Some(17), Some(2)], None));
    let refused = world
        .put("/v1/nodes/a/states/provision", json!({long: 1}))
        .await;
    assert!(refused.expect(400).body.len() < 64 << 10);
}

#[tokio::test]
async fn the_health_check_needs_a_majority_and_no_login() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = users(dir.path(), "secret");
    let world = World::with(|options| options.auth = Auth::HttpBasic(file));
    let check = async |method, accept| {
        world
            .raw(method, "/healthcheck", &[("accept", accept)], "")
            .await
    };
    assert_eq!(
        check(Method::GET, "text/plain").await.expect(200).body,
        "OK"
    );
    check(Method::HEAD, "*/*").await.expect(204);
    let document = check(Method::GET, "application/json").await.json();
    assert_eq!(document, json!({"detailed": false, "reasons": ["OK"]}));
    let reason = "no leader".into();
    *world.cluster.injected_error.lock().expect("not poisoned") =
        Some(ProposeError::Unavailable { reason });
    check(Method::GET, "*/*").await.expect(503);
    check(Method::HEAD, "*/*").await.expect(503);
    let login = basic("me:secret");
    let headers = [VERSION, ("authorization", login.as_str())];
    world
        .raw(Method::GET, "/v1/nodes", &headers, "")
        .await
        .expect(503);
}

#[tokio::test]
async fn the_health_check_needs_no_login_in_any_mode_and_fails_during_the_shutdown() {
    let dir = tempfile::tempdir().expect("a directory");
    for (auth, list_status) in [
        (Auth::NoAuth, 200),
        (Auth::HttpBasic(users(dir.path(), "secret")), 401),
        (Auth::Keystone(KeystoneSection::default()), 401),
    ] {
        let world = World::with(|options| options.auth = auth);
        let get = async |path| world.raw(Method::GET, path, &[], "").await;
        get("/healthcheck").await.expect(200);
        world.api.set_stopping();
        let body = get("/healthcheck").await.expect(503).body;
        assert_eq!(body, "This conductor is shutting down.");
        let list = get("/v1/nodes").await.expect(list_status);
        assert_eq!(list.headers["connection"], "close");
    }
}
