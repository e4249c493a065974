//! The bulk action `deploy`, from each state in which it can find a node.

use crate::admin::{admin, admin_request, get};
use crate::bulk::{fleet, names, post};
use crate::world::{ME, World};
use axum::body::{Body, Bytes};
use axum::http::{Method, Request};
use baton_api::handle_admin_request;
use baton_model::command::{
    ActOnNode, Command, DeleteNode, EditNode, NodeChange, OwnerToken, Reply,
};
use baton_model::ids::{LogIndex, NodeId};
use baton_model::image_facts::ImageFacts;
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::PowerState;
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::port::BoxFuture;
use baton_model::port::cluster::ChangeSink as _;
use baton_model::port::node::{NodeError, NodeRequest};
use baton_model::port::provision::{CheckedImage, ImageCheck, Targets};
use http_body_util::{BodyExt as _, Full};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::timeout;

pub(crate) const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIH8fdzXMIXm2CKsgpwcdHQoxTj1TpmKBNI8yQYsmyQkE test";

/// Accepts every image whose URL does not contain `missing`. The files `uefi` and `bios` have 8
/// GiB, and boot `x86_64` only in that mode. The file `iso` is an ISO file.
pub(crate) struct FakeImages;

impl ImageCheck for FakeImages {
    fn check(&self, node: NodeRecord, _: Targets) -> BoxFuture<'_, Result<CheckedImage, String>> {
        let is_missing = node.instance_info.summary().text().contains("missing");
        let is = |name| {
            node.instance_info
                .summary()
                .text()
                .contains(&format!("h/{name}"))
        };
        let facts = match is("uefi") || is("bios") {
            true => ImageFacts {
                boots_with_uefi: Some(is("uefi")),
                boots_with_bios: Some(is("bios")),
                architecture: Some("x86_64".into()),
                bytes: Some(8 << 30),
                ..ImageFacts::default()
            },
            false => ImageFacts {
                is_iso: is("iso"),
                ..ImageFacts::default()
            },
        };
        let image = (!is_missing).then(|| CheckedImage {
            facts,
            digits: Some("ab".repeat(32).into()),
            ..CheckedImage::default()
        });
        Box::pin(async { image.ok_or_else(|| "no such image".to_owned()) })
    }
}

/// Deploys, and returns the last line of the response.
pub(crate) async fn deploy(world: &World, select: &str, mut wanted: Value) -> Value {
    wanted["ssh_keys"] = json!([KEY]);
    let body = json!({"select": select, "deploy": wanted, "failures": 0, "at_once": 1});
    let (status, lines) = post(world, "deploy", None, body).await;
    assert_eq!(status, 200, "{lines}");
    serde_json::from_str(lines.lines().last().expect("a line")).expect("JSON")
}

/// Returns and forgets the provision requests that the conductor of the nodes has got.
pub(crate) fn verbs(world: &World) -> Vec<Verb> {
    let mut requests = world.owner.requests.lock().expect("not poisoned");
    let verbs = requests.drain(..).filter_map(|request| match request.2 {
        NodeRequest::Provision { verb, .. } => Some(verb),
        _ => None,
    });
    verbs.collect()
}

pub(crate) fn fail(world: &World, node: NodeId, verb: Verb) {
    let steps = [verb, Verb::Fail].map(|verb| NodeChange::Provision { verb, target: None });
    world.cluster.act(node, steps.into());
}

#[tokio::test]
async fn a_machine_is_deployed_once_and_overwritten_only_on_request() {
    let (world, _) = fleet().await;
    let one = json!({"image": "https://h/one"});
    assert_eq!(deploy(&world, "n1", one.clone()).await["done"], 1);
    let all = [Verb::Manage, Verb::Inspect, Verb::Provide, Verb::Deploy];
    assert_eq!(verbs(&world), all);
    let node = world.get("/v1/nodes/n1").await.json();
    assert_eq!(node["instance_info"]["image_checksum"], "ab".repeat(32));

    assert_eq!(deploy(&world, "n1", one).await["done"], 1);
    let refused = deploy(&world, "n1", json!({"image": "https://h/two"})).await;
    let cause = "it has an instance, which only --overwrite replaces";
    assert_eq!(
        refused["causes"],
        json!([{"cause": cause, "nodes": ["n1"]}])
    );
    assert_eq!(verbs(&world), []);

    let two = json!({"image": "https://h/two", "overwrite": true});
    assert_eq!(deploy(&world, "n1", two).await["done"], 1);
    let sent = verbs(&world);
    assert_eq!((sent[0], sent.last()), (Verb::Delete, Some(&Verb::Deploy)));
}

#[tokio::test]
async fn machines_of_others_are_left_alone_and_do_not_stop_the_rest() {
    let world = World::new();
    world.node_after("a", &["manage", "adopt"]).await;
    world.node_after("b", &["manage", "provide"]).await;
    let instance = "2d0ab8d9-0000-4000-8000-000000000001";
    let claim = json!([{"op": "add", "path": "/instance_uuid", "value": instance}]);
    world.patch("/v1/nodes/b", claim).await.expect(200);
    let rebuilt = world.node_after("c", &["manage", "adopt"]).await;
    fail(&world, rebuilt, Verb::Rebuild);
    world.enroll("d").await;
    let maintenance = world.put("/v1/nodes/d/maintenance", json!({})).await;
    maintenance.expect(202);
    world.enroll("e").await;
    verbs(&world);

    let summary = deploy(&world, "*", json!({"image": "https://h/one"})).await;
    assert_eq!(summary["causes"][0]["nodes"], json!(["a", "b", "c"]));
    assert_eq!(summary["causes"][1]["nodes"], json!(["d"]), "{summary}");
    assert_eq!(names(&world, "state=active").await, "a e");
    assert_eq!(verbs(&world).len(), 4);
}

#[tokio::test]
async fn no_machine_is_touched_for_a_wrong_image_or_address_or_in_a_dry_run() {
    let (world, _) = fleet().await;
    let summary = deploy(&world, "n[1-3]", json!({"image": "https://h/missing"})).await;
    assert_eq!(summary["causes"][0]["cause"], "no such image");
    assert_eq!(summary["failed"], 3);
    let dry = json!({"image": "https://h/one", "dry_run": true});
    assert_eq!(deploy(&world, "*", dry).await["done"], 9);
    let wrong = json!([{"op": "add", "path": "/extra/static_address", "value": {"address": "x"}}]);
    world.patch("/v1/nodes/n1", wrong).await.expect(200);
    let summary = deploy(&world, "*", json!({"image": "https://h/one"})).await;
    assert_eq!(
        (&summary["failed"], &summary["stopped"]),
        (&json!(1), &json!(true))
    );
    assert_eq!(verbs(&world), []);
}

#[tokio::test]
async fn a_second_run_continues_after_each_kind_of_failure() {
    let world = World::new();
    let inspected = world.node_after("a", &["manage"]).await;
    fail(&world, inspected, Verb::Inspect);
    let cleaned = world.node_after("b", &["manage"]).await;
    fail(&world, cleaned, Verb::Provide);
    let deployed = world.enroll("c").await;
    deploy(&world, "c", json!({"image": "https://h/one"})).await;
    fail(&world, deployed, Verb::Rebuild);
    let other = deploy(&world, "c", json!({"image": "https://h/two"})).await;
    assert_eq!(
        other["failed"], 1,
        "a failed rebuild can have kept its disk"
    );

    let summary = deploy(&world, "*", json!({"image": "https://h/one"})).await;
    assert_eq!(summary["done"], 3, "{summary}");
    assert_eq!(names(&world, "state=active").await, "a b c");
}

#[tokio::test]
async fn what_would_fail_or_harm_others_is_refused_before_a_disk_is_erased() {
    let world = World::new();
    let set = async |name: &str, path: &str, value: Value| {
        let patch = json!([{"op": "add", "path": path, "value": value}]);
        let path = format!("/v1/nodes/{name}");
        world.patch(&path, patch).await.expect(200);
    };
    let host = world.node_after("host", &["manage", "adopt"]).await;
    world.enroll("card").await;
    set("card", "/parent_node", json!(host)).await;
    world.enroll("live").await;
    set("live", "/deploy_interface", json!("ramdisk")).await;
    let file = "https://h/agent";
    let info = json!({"ipmi_address": "192.0.2.1", "deploy_kernel": file, "deploy_ramdisk": file});
    let portless = json!({"name": "portless", "driver": "ipmi", "driver_info": info});
    world.post("/v1/nodes", portless).await.expect(201);
    let paused = world.node_after("paused", &["manage"]).await;
    let steps =
        [Verb::Provide, Verb::Wait].map(|verb| NodeChange::Provision { verb, target: None });
    world.cluster.act(paused, steps.into());
    let maintenance = world.put("/v1/nodes/paused/maintenance", json!({})).await;
    maintenance.expect(202);
    let one = json!({"image": "https://h/one"});
    world.enroll("rebuilt").await;
    deploy(&world, "rebuilt", json!({"image": "https://h/two"})).await;
    // The machine runs its old image until the rebuild.
    set(
        "rebuilt",
        "/instance_info/image_source",
        json!("https://h/one"),
    )
    .await;
    verbs(&world);

    for (name, expected) in [
        ("card", "parent or child"),
        ("live", "writes no disk image"),
        ("portless", "no port"),
        ("paused", "in maintenance"),
        ("rebuilt", "has an instance"),
    ] {
        let causes = deploy(&world, name, one.clone()).await["causes"].to_string();
        assert!(causes.contains(expected), "{name}: {causes}");
    }
    assert_eq!(verbs(&world), [Verb::Manage, Verb::Inspect], "for the port");
}

#[tokio::test]
async fn a_machine_with_a_disallowed_boot_mode_is_not_erased() {
    let world = World::with(|options| options.provided.disallows_uefi = true);
    world.enroll("a").await;
    let last = deploy(&world, "a", json!({"image": "https://h/one"})).await;
    assert!(last.to_string().contains("mode is not allowed"), "{last}");
    assert_eq!(verbs(&world), []);
}

#[tokio::test]
async fn overwrite_erases_only_the_instances_of_the_preview() {
    let (world, _) = fleet().await;
    world.node_after("a", &["manage", "adopt"]).await;
    world.node_after("b", &["manage"]).await;
    let preview = get(&admin(&world), "/admin/v1/bulk/deploy?select=a+b").await;
    let adopted = world
        .put("/v1/nodes/b/states/provision", json!({"target": "adopt"}))
        .await;
    adopted.expect(202);
    verbs(&world);
    let wanted = json!({"image": "https://h/one", "ssh_keys": [KEY], "overwrite": true});
    let body = json!({"select": "a b", "digest": preview["digest"], "as_of": preview["as_of"], "deploy": wanted});
    let (_, lines) = post(&world, "deploy", None, body).await;
    let cause = r#""cause":"the node has got an instance after this action began","nodes":["b"]"#;
    assert!(
        lines.contains(cause) && lines.contains(r#""done":1"#),
        "{lines}"
    );
    assert_eq!(
        verbs(&world)
            .iter()
            .filter(|verb| **verb == Verb::Delete)
            .count(),
        1
    );
}

#[tokio::test(start_paused = true)]
async fn a_failed_canary_stops_a_detached_deployment_and_a_skipped_machine_does_not() {
    let (world, _) = fleet().await;
    world
        .put("/v1/nodes/n1/maintenance", json!({}))
        .await
        .expect(202);
    let wrong = json!([{"op": "add", "path": "/deploy_interface", "value": "ramdisk"}]);
    world.patch("/v1/nodes/n2", wrong).await.expect(200);
    let wanted = json!({"image": "https://me:hunter2@h/one?sig=hunter2", "ssh_keys": [KEY], "detach": true, "canary": true});
    let (_, line) = post(
        &world,
        "deploy",
        None,
        json!({"select": "*", "deploy": wanted, "failures": 0}),
    )
    .await;
    assert!(line.contains(r#""rollout":1"#), "{line}");
    let api = admin(&world);
    let drive = async || {
        drop(
            timeout(
                Duration::from_secs(60),
                api.drive_rollouts(world.api.clone()),
            )
            .await,
        );
        get(&api, "/admin/v1/rollouts/1").await
    };
    let shown = drive().await;
    assert!(
        shown["status"] == "stopped" && shown["waiting"] == 7,
        "{shown}"
    );
    assert!(!shown.to_string().contains("hunter2"), "{shown}");
    assert_eq!(verbs(&world), []);
    assert!(
        get(&api, "/admin/v1/attention")
            .await
            .to_string()
            .contains("rollout stopped")
    );
    let (_, metrics) = admin_request(&api, Method::GET, "/metrics", None).await;
    assert!(String::from_utf8_lossy(&metrics).contains("baton_rollouts_stopped 1"));
    admin_request(
        &api,
        Method::POST,
        "/admin/v1/rollouts/1/resume",
        Some(json!({})),
    )
    .await;
    assert_eq!(drive().await["done"], 7);
    assert_eq!(names(&world, "state!=active").await, "n1 n2");
}

#[tokio::test(start_paused = true)]
async fn a_deployment_widens_after_a_success_and_not_after_a_failure() {
    const WAITING: [&str; 7] = ["b", "c", "d", "e", "f", "g", "h"];
    for (query, at_once, is_sound, is_overwrite, of_others, running) in [
        // A fifth of the site's limit stays free.
        ("?widen=true", 1, true, false, 0, 4),
        ("?widen=true", 1, false, false, 0, 1),
        ("?widen=true", 1, true, true, 0, 1),
        // The deployments of other clients narrow a wave, but not below its first width.
        ("?widen=true", 1, true, false, 1, 3),
        ("?widen=true", 2, true, false, 5, 2),
        // An operator's number is obeyed.
        ("", 1, true, false, 0, 1),
        ("", 6, true, false, 2, 6),
    ] {
        for detach in [false, true] {
            let world = World::with(|options| options.limits.concurrent_deploy = 5);
            world.enroll("a").await;
            if !is_sound {
                let wrong = json!([{"op": "add", "path": "/deploy_interface", "value": "ramdisk"}]);
                world.patch("/v1/nodes/a", wrong).await.expect(200);
            }
            // Their cleaning never ends.
            for name in WAITING {
                let node = world.node_after(name, &["manage"]).await;
                let steps = [Verb::Provide, Verb::Wait];
                let steps = steps.map(|verb| NodeChange::Provision { verb, target: None });
                world.cluster.act(node, steps.into());
            }
            for number in 0..of_others {
                let name = format!("nova-{number}");
                let node = world.node_after(&name, &["manage", "provide"]).await;
                let steps = [Verb::Deploy, Verb::Wait];
                let steps = steps.map(|verb| NodeChange::Provision { verb, target: None });
                world.cluster.act(node, steps.into());
            }
            let wanted = json!({"image": "https://h/one", "ssh_keys": [KEY], "detach": detach, "overwrite": is_overwrite});
            let select = format!("a,{}", WAITING.join(","));
            let body = json!({"select": select, "deploy": wanted, "at_once": at_once}).to_string();
            let request = Request::post(format!("/admin/v1/bulk/deploy{query}"));
            let (request, api) = (request.body(Full::new(Bytes::from(body))), admin(&world));
            let response =
                handle_admin_request(&api, &world.api, true, request.expect("valid")).await;
            let driver = api.drive_rollouts(world.api.clone());
            drop(timeout(Duration::from_secs(30), driver).await);
            let (mut lines, mut printed) = (response.into_body(), Vec::new());
            while let Ok(Some(frame)) = timeout(AT_ONCE, lines.frame()).await {
                printed.extend(frame.expect("no error").into_data().expect("data"));
            }
            let printed = String::from_utf8_lossy(&printed);
            let started = WAITING.map(|name| printed.contains(&format!(r#""{name}""#)));
            let found = match detach {
                true => get(&api, "/admin/v1/rollouts/1").await["running"].take(),
                false => started.iter().filter(|is| **is).count().into(),
            };
            assert_eq!(found, running, "{query} {of_others} {detach}: {printed}");
        }
    }
}

#[tokio::test]
async fn a_dry_run_stores_no_rollout_and_a_canary_needs_one() {
    for (options, status) in [(["detach", "dry_run"], 200), (["canary"; 2], 400)] {
        let (world, _) = fleet().await;
        let wanted = json!({"image": "https://h/one", "ssh_keys": [KEY], options[0]: true, options[1]: true});
        let (found, text) = post(
            &world,
            "deploy",
            None,
            json!({"select": "*", "deploy": wanted}),
        )
        .await;
        assert_eq!((found, verbs(&world)), (status, vec![]), "{text}");
        assert_eq!(world.cluster.state.read().rollouts().iter().count(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_newer_power_off_wins_over_a_waiting_deployment() {
    let (world, node) = with_cleaning_node().await;
    let mut lines = waiting_deployment(&world).await;
    verbs(&world);
    let cleaned =
        [Verb::Resume, Verb::Done].map(|verb| NodeChange::Provision { verb, target: None });
    world.cluster.act(node, cleaned.into());
    let power_off = world.cluster.begin_power_off(node);
    world.power(node, PowerState::Off);
    world
        .cluster
        .act(node, vec![NodeChange::CloseIntent(power_off)]);
    assert!(
        next(&mut lines, "error", AT_ONCE)
            .await
            .to_string()
            .contains("switched the machine off")
    );
    assert_eq!(verbs(&world), []);
}

/// A limit below the interval of progress reports, which also make the action read the record.
const AT_ONCE: Duration = Duration::from_secs(1);

/// Returns a world with the node `a`, which is in `clean wait`.
async fn with_cleaning_node() -> (World, NodeId) {
    let world = World::new();
    let node = world.node_after("a", &["manage"]).await;
    let steps =
        [Verb::Provide, Verb::Wait].map(|verb| NodeChange::Provision { verb, target: None });
    world.cluster.act(node, steps.into());
    (world, node)
}

/// Starts to deploy `a`, and returns the rest of the response once it waits for the cleaning.
async fn waiting_deployment(world: &World) -> Body {
    let body = json!({"select": "a", "deploy": {"image": "https://h/one", "ssh_keys": [KEY]}});
    let body = Full::new(Bytes::from(body.to_string()));
    let request = Request::post("/admin/v1/bulk/deploy").body(body);
    let response =
        handle_admin_request(&admin(world), &world.api, true, request.expect("valid")).await;
    let mut lines = response.into_body();
    assert_eq!(next(&mut lines, "progress", AT_ONCE).await, "cleaning");
    lines
}

/// Returns the value of `key` in the next line that has it.
async fn next(lines: &mut Body, key: &str, limit: Duration) -> Value {
    let found = async {
        loop {
            let frame = lines.frame().await.expect("a line").expect("no error");
            let data = frame.into_data().expect("data");
            // A frame has all lines that were ready, or an empty one as a sign of life.
            let ready = serde_json::Deserializer::from_slice(&data).into_iter::<Value>();
            let mut ready = ready.map(|line| line.expect("JSON"));
            if let Some(value) = ready.find_map(|line| line.get(key).cloned()) {
                return value;
            }
        }
    };
    timeout(limit, found).await.expect("the action hangs")
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_when_the_node_is_deleted() {
    let (world, node) = with_cleaning_node().await;
    let mut lines = waiting_deployment(&world).await;
    // Only maintenance allows the deletion. The action does not run between the two entries.
    world.cluster.apply(Command::NodeEdit(EditNode {
        node,
        expect: None,
        edits: vec![NodeEdit::Maintenance {
            on: true,
            reason: None,
        }],
    }));
    world.cluster.apply(Command::NodeDelete(DeleteNode {
        node,
        available_too: true,
        precondition: None,
    }));
    let causes = json!([{"cause": "the node was deleted", "nodes": ["a"]}]);
    assert_eq!(next(&mut lines, "causes", AT_ONCE).await, causes);
}

#[tokio::test(start_paused = true)]
async fn a_deployment_continues_when_a_snapshot_has_the_end_of_the_cleaning() {
    let (world, node) = with_cleaning_node().await;
    let behind = world.cluster.state.copy();
    let steps = [Verb::Resume, Verb::Done].map(|verb| NodeChange::Provision { verb, target: None });
    world.cluster.act(node, steps.into());
    let snapshot = std::mem::replace(&mut *world.cluster.state.write(), behind);

    let mut lines = waiting_deployment(&world).await;
    *world.cluster.state.write() = snapshot;
    world.cluster.changes.reset(LogIndex(0));
    assert_eq!(next(&mut lines, "done", AT_ONCE).await, 1);
    assert_eq!(names(&world, "state=active").await, "a");
}

#[tokio::test(start_paused = true)]
async fn a_wait_outlasts_the_conductor_of_the_node_and_ends_with_the_result_of_the_next() {
    let (world, node) = with_cleaning_node().await;
    let mut lines = waiting_deployment(&world).await;
    world.cluster.apply(Command::ConductorDown(ME));
    let error = NodeError::unavailable("no conductor responds");
    *world.owner.injected_error.lock().expect("not poisoned") = Some(error);
    let report = next(&mut lines, "progress", Duration::from_secs(90)).await;
    assert_eq!(
        report,
        "cleaning for 1 min: waits for its conductor (no conductor responds)"
    );

    let session = world.join("rack-2");
    let epoch = world.cluster.state.read().node(node).expect("there").epoch;
    let (verb, target) = (Verb::Fail, None);
    let reply = world.cluster.apply(Command::NodeAct(ActOnNode {
        node,
        token: OwnerToken { session, epoch },
        expect: None,
        changes: vec![
            NodeChange::Provision { verb, target },
            NodeChange::LastError(Some("the agent is gone".into())),
        ],
    }));
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
    let causes = json!([{"cause": "the agent is gone", "nodes": ["a"]}]);
    assert_eq!(next(&mut lines, "causes", AT_ONCE).await, causes);
}

#[tokio::test]
async fn even_a_refused_emergency_stop_blocks_the_machine_and_its_relatives() {
    for (stopped, deployed) in [("n1", "n3"), ("n2", "n3"), ("n3", "n2")] {
        let (world, nodes) = fleet().await;
        for (name, path, value) in [
            ("n2", "/parent_node", json!(nodes[0])),
            ("n3", "/parent_node", json!(nodes[0])),
            ("n3", "/driver_info/has_dedicated_power_supply", json!(true)),
            (stopped, "/disable_power_off", json!(true)),
        ] {
            let patch = json!([{"op": "add", "path": path, "value": value}]);
            world
                .patch(&format!("/v1/nodes/{name}"), patch)
                .await
                .expect(200);
        }
        let preview = get(&admin(&world), "/admin/v1/bulk/deploy?select=n[1-3]").await;
        let (_, lines) = post(&world, "emergency-off", None, json!({"select": stopped})).await;
        assert!(lines.contains("disable_power_off is set"), "{lines}");
        let wanted = json!({"image": "https://h/one", "ssh_keys": [KEY]});
        post(
            &world,
            "deploy",
            None,
            json!({"select": "n[1-3]", "as_of": preview["as_of"], "deploy": wanted}),
        )
        .await;
        assert_eq!(names(&world, "state!=enroll").await, deployed, "{stopped}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_the_concurrency_limit_blocks_does_not_begin_after_a_cancellation() {
    let (world, _) = fleet().await;
    let node = world.node_after("a", &["manage", "provide"]).await;
    let port = json!({"node_uuid": node, "address": "02:00:00:00:00:01"});
    world.post("/v1/ports", port).await.expect(201);
    *world.owner.injected_error.lock().expect("not poisoned") =
        Some(NodeError::unavailable("the limit"));
    deploy(
        &world,
        "a",
        json!({"image": "https://h/one", "detach": true}),
    )
    .await;
    let api = admin(&world);
    for stage in ["prepared", "skipped"] {
        drop(
            timeout(
                Duration::from_secs(20),
                api.drive_rollouts(world.api.clone()),
            )
            .await,
        );
        assert_eq!(
            get(&api, "/admin/v1/rollouts/1").await["machines"][0]["stage"],
            stage
        );
        admin_request(
            &api,
            Method::POST,
            "/admin/v1/rollouts/1/cancel",
            Some(json!({})),
        )
        .await;
    }
}
