//! Who may start and control a rollout (a run of a baseline on many machines), and which requests
//! are refused.

use crate::admin::{admin, admin_request, get};
use crate::auth::{basic, users};
use crate::policies::world_with_policy_and_options;
use crate::world::World;
use axum::body::Bytes;
use axum::http::{Method, Request};
use baton_api::{Auth, handle_admin_request};
use baton_model::command::NodeChange;
use baton_model::json::Json;
use baton_model::object::Kind;
use baton_model::rollout::MACHINES_MAX;
use http_body_util::Full;
use serde_json::{Value, json};

const PATH: &str = "/admin/v1/rollouts";

/// Returns a cluster with the baseline `CUSTOM_A` for the nodes `n0` to `n2`, of which `n1` is of
/// another model.
async fn fleet() -> World {
    let world = World::new();
    let settings = json!([{"name": "BootRetry", "value": "Off"}]);
    let step = json!({"interface": "bios", "step": "apply_configuration", "order": 1, "args": {"settings": settings}});
    let runbook = json!({"name": "CUSTOM_A", "steps": [step], "extra": {"baseline": true}});
    world.post("/v1/runbooks", runbook).await.expect(201);
    for (number, product) in ["R650", "R760", "R650"].into_iter().enumerate() {
        let id = world.enroll(&format!("n{number}")).await;
        let path = format!("/v1/nodes/{id}/traits/CUSTOM_A");
        world.put(&path, Value::Null).await.expect(204);
        let vendor = json!({"product_name": product, "serial_number": number});
        let inventory = json!({"inventory": {"system_vendor": vendor}}).to_string();
        let (kind, body) = (Kind::Inventory, Json::parse(&inventory).expect("JSON"));
        let findings = NodeChange::Findings { kind, body };
        world.cluster.act(id, vec![findings]);
    }
    world.enroll("other").await;
    world
}

fn request_for(names: impl IntoIterator<Item = impl Into<String>>) -> Value {
    let node = |name| (name, json!({"provision_state": "available"}));
    json!({"runbook": "CUSTOM_A", "nodes": names.into_iter().map(node).collect::<Value>()})
}

#[tokio::test]
async fn a_rollout_is_checked_before_it_is_stored() {
    let world = fleet().await;
    let api = admin(&world);
    let post = async |path: &str, body: Value, status: u16, wanted: &str| {
        let (found, text) = admin_request(&api, Method::POST, path, Some(body)).await;
        let text = String::from_utf8_lossy(&text);
        assert!(found == status && text.contains(wanted), "{found} {text}");
    };
    let with = |key: &str, value: Value| {
        let mut request = request_for(["n0"]);
        request[key] = value;
        request
    };
    let many = (0..=MACHINES_MAX).map(|number| format!("n{number}"));
    let uuid = world.get("/v1/nodes/n0").await.json()["uuid"].take();
    let twice = ["n0", uuid.as_str().expect("a text")];
    let busy = json!({"n0": {"provision_state": "cleaning"}});
    for (request, status, wanted) in [
        (request_for([""; 0]), 400, "not 0"),
        (request_for(many), 400, "1 to 20000 nodes"),
        (request_for(["n7"]), 404, "n7 could not be found"),
        (request_for(["other"]), 400, "has no trait"),
        (request_for(twice), 400, "listed twice"),
        (with("nodes", busy), 400, "manageable, available or active"),
        (with("runbook", "CUSTOM_B".into()), 404, "no baseline"),
        (with("runbook_revision", 7.into()), 409, "has changed"),
        (with("select", "*".into()), 400, "unknown field"),
    ] {
        post(PATH, request, status, wanted).await;
    }
    assert_eq!(get(&api, PATH).await["rollouts"], json!([]));

    post(PATH, request_for(["n0", "n1", "n2"]), 200, r#""id":1"#).await;
    let models: Vec<u32> = {
        let state = world.cluster.state.read();
        let machines = state.rollouts().machines(1);
        machines.map(|one| one.selected.model).collect()
    };
    assert_eq!(models, [0, 1, 0]);
    post(PATH, request_for(["n2"]), 409, "n2 is part of rollout 1").await;
    for (path, status, wanted) in [
        ("1/pause", 200, "paused"),
        ("1/cancel", 200, "cancelled"),
        ("1/resume", 409, "was cancelled"),
        ("one/resume", 404, "no rollout one"),
    ] {
        post(&format!("{PATH}/{path}"), json!({}), status, wanted).await;
    }
    post(PATH, request_for(["n2"]), 200, r#""id":2"#).await;
}

/// A rollout sends provision requests as an administrator, so it needs the login that they need.
#[tokio::test]
async fn only_an_administrator_of_the_api_changes_rollouts() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = users(dir.path(), "secret");
    let with_users = World::with(|options| options.auth = Auth::HttpBasic(file));
    let with_keystone = world_with_policy_and_options("{}", |_| {}).await;
    let (login, token) = ("authorization", "x-auth-token");
    let (wrong, right) = (basic("me:wrong"), basic("me:secret"));
    for (world, header, value, refusal) in [
        (&with_users, "accept", "*/*", Some(401)),
        (&with_users, login, wrong.as_str(), Some(401)),
        (&with_users, login, right.as_str(), None),
        (&with_users, login, "Bearer d4awn", None),
        (&with_keystone, "accept", "*/*", Some(401)),
        (&with_keystone, token, "admin,member,reader@p1", Some(403)),
        (&with_keystone, token, "member,reader", Some(403)),
        (&with_keystone, token, "admin,member,reader", None),
    ] {
        // An authorized caller gets as far as the empty body, or the missing rollout.
        for (path, status) in [("", 400), ("/1/resume", 404)] {
            let request = Request::post(format!("{PATH}{path}")).header(header, value);
            let request = request.body(Full::new(Bytes::new())).expect("valid");
            let response = handle_admin_request(&admin(world), &world.api, false, request).await;
            assert_eq!(response.status(), refusal.unwrap_or(status), "{value}");
        }
    }
}
