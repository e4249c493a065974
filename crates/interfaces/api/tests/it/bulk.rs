//! `baton power`, `baton corrections` and `baton rack`, against the admin endpoint.

use crate::admin::{admin, admin_request, get};
use crate::auth::{basic, users};
use crate::policies;
use crate::world::World;
use axum::body::Bytes;
use axum::http::{Method, Request};
use baton_api::{Auth, ServeOptions, handle_admin_request, serve};
use baton_cli::FleetCommand;
use baton_model::command::{Command, EditNode, NodeChange};
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::held::{Held, HoldReason};
use baton_model::node::power::{PowerRequest, PowerState};
use baton_model::node::protection::{Fault, ProtectionKind};
use baton_model::node::provision::Verb;
use baton_model::port::node::NodeRequest;
use clap::Parser;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use serde_json::{Value, json};
use std::cell::RefCell;
use tokio::net::TcpListener;

#[derive(Parser)]
struct Line {
    #[command(subcommand)]
    command: FleetCommand,
}

/// Returns a cluster with the nodes `n1` to `n9`.
pub(crate) async fn fleet() -> (World, Vec<NodeId>) {
    let world = World::new();
    let mut nodes = Vec::new();
    for number in 1..=9 {
        nodes.push(world.enroll(&format!("n{number}")).await);
    }
    (world, nodes)
}

/// Runs a `baton` command line. Returns the output, the warnings and the error in one string;
/// warnings and the error are marked by a prefix.
pub(crate) async fn baton(world: &World, line: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    let (operators, api) = (admin(world), world.api.clone());
    let respond = move |request: Request<Incoming>| {
        let (operators, api) = (operators.clone(), api.clone());
        async move { handle_admin_request(&operators, &api, true, request).await }
    };
    let options = ServeOptions::default();
    let server = tokio::spawn(serve(listener, respond, options, std::future::pending()));
    let args = ["baton"].into_iter().chain(line.split(' '));
    let command = Line::parse_from(args.chain(["--admin", &address])).command;
    let lines = RefCell::new(Vec::new());
    let print = |text: &str| lines.borrow_mut().push(text.to_owned());
    let warn = |text: &str| print(&format!("warning: {text}"));
    if let Err(error) = command
        .run(&print, &warn, |_| Ok(()), |_| unreachable!())
        .await
    {
        print(&format!("error: {error}"));
    }
    server.abort();
    lines.into_inner().join("\n")
}

/// Returns the names of the nodes that a selector matches.
pub(crate) async fn names(world: &World, select: &str) -> String {
    let path = format!("/admin/v1/bulk/sync?select={select}");
    let preview = get(&admin(world), &path).await;
    let names = preview["names"].as_array().expect("a list").iter();
    names
        .filter_map(Value::as_str)
        .collect::<Vec<_>>()
        .join(" ")
}

async fn set_maintenance(world: &World, name: &str) {
    let path = format!("/v1/nodes/{name}/maintenance");
    world.put(&path, json!({})).await.expect(202);
}

/// Sends a bulk action as the dashboard does. Returns the status and the body.
pub(crate) async fn post(
    world: &World,
    action: &str,
    login: Option<&str>,
    body: Value,
) -> (u16, String) {
    let mut request = Request::post(format!("/admin/v1/bulk/{action}"));
    if let Some(login) = login {
        request = request.header("authorization", basic(login));
    }
    let request = request.body(Full::new(Bytes::from(body.to_string())));
    let is_open = login.is_none();
    let response =
        handle_admin_request(&admin(world), &world.api, is_open, request.expect("valid")).await;
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.expect("complete");
    (
        status,
        String::from_utf8_lossy(&body.to_bytes()).into_owned(),
    )
}

#[tokio::test]
async fn machines_in_maintenance_are_switched_by_name_only() {
    let (world, _) = fleet().await;
    set_maintenance(&world, "n2").await;
    let run = async |line| baton(&world, line).await;
    let skipped =
        "warning: skipped machines in maintenance or with a leak: 1; name a machine to include it";
    assert_eq!(
        run("power on n[1-3] --dry-run").await,
        format!("{skipped}\nn1\nn3\n2 machines; nothing was changed")
    );
    assert_eq!(names(&world, "power=on").await, "");
    assert_eq!(
        run("power on n[1-3] --yes").await,
        format!("{skipped}\n2 of 2 machines succeeded")
    );
    assert_eq!(names(&world, "power=on").await, "n1 n3");
    let expected = "warning: n2: it is in maintenance: no reason\n1 of 1 machines succeeded";
    assert_eq!(run("power on n2").await, expected);
    assert_eq!(run("power on x*").await, "error: no node matches `x*`");
}

/// Returns a cluster whose node `n1` has a protection.
async fn protected(kind: ProtectionKind) -> World {
    let (world, nodes) = fleet().await;
    world.cluster.apply(Command::NodeEdit(EditNode {
        node: nodes[0],
        expect: None,
        edits: vec![NodeEdit::Protect((kind, None))],
    }));
    world
}

#[tokio::test]
async fn a_list_of_names_starts_no_protected_machine_in_passing() {
    for kind in [ProtectionKind::Maintenance, ProtectionKind::Leak] {
        for (line, started) in [
            ("on n1 n2 n3", "n2 n3"),
            ("reboot n1 n2", "n2"),
            ("soft-reboot n1 n2", "n2"),
            ("on n1 N2", "n2"),
            ("on n1 n2,n3", "n2 n3"),
            ("on n1 n2 protection!=none", ""),
            ("on n1 n2 --dry-run", ""),
        ] {
            let world = protected(kind).await;
            let printed = baton(&world, &format!("power {line} --yes")).await;
            assert_eq!(names(&world, "power=on").await, started, "{line}");
            assert!(printed.contains("n1: skipped, because"), "{printed}");
            assert!(printed.contains("error: 1 of"), "{printed}");
        }
    }
}

#[tokio::test]
async fn only_its_name_alone_starts_a_machine_that_leaks() {
    for (line, started) in [
        ("n1 n9", "n9"),
        ("n1 n[2-3]", "n2 n3"),
        ("n1 power!=on", "n1"),
    ] {
        let world = protected(ProtectionKind::Leak).await;
        set_maintenance(&world, "n9").await;
        baton(&world, &format!("power on {line} --yes")).await;
        assert_eq!(names(&world, "power=on").await, started, "{line}");
    }
}

#[tokio::test]
async fn names_still_switch_protected_machines_on_purpose() {
    let power_failure = ProtectionKind::Fault(Fault::Power);
    for (kind, line, select, switched) in [
        (ProtectionKind::Maintenance, "on n1 n9", "power=on", "n1 n9"),
        (ProtectionKind::Leak, "on n1 n1", "power=on", "n1"),
        (
            ProtectionKind::Maintenance,
            "on n1 n[2-3]",
            "power=on",
            "n1 n2 n3",
        ),
        (
            ProtectionKind::Maintenance,
            "off n1 n2",
            "power=off",
            "n1 n2",
        ),
        (power_failure, "on n1 n2", "power=on", "n1 n2"),
    ] {
        let world = protected(kind).await;
        set_maintenance(&world, "n9").await;
        let printed = baton(&world, &format!("power {line} --yes")).await;
        assert_eq!(names(&world, select).await, switched, "{line}");
        assert!(!printed.contains("error:"), "{printed}");
    }
}

#[tokio::test]
async fn commands_take_a_list_of_names_that_is_too_long_for_a_url() {
    let (world, _) = fleet().await;
    let list = ["n1,n2"; 15_000].join(",");
    for (command, expected) in [
        ("nodes", "n2"),
        ("maintenance on --yes", "2 of 2 machines succeeded"),
        ("power off --emergency --yes", "2 of 2 machines succeeded"),
    ] {
        let printed = baton(&world, &format!("{command} {list}")).await;
        assert!(
            printed.contains(expected) && !printed.contains("error:"),
            "{printed:.300}"
        );
    }
}

#[tokio::test]
async fn the_status_shows_every_protection_with_a_command_that_ends_it() {
    for kind in ProtectionKind::ALL {
        let status = baton(&protected(kind).await, "status").await;
        // Either in the counts at the top, or as an entry that needs attention.
        let lines = [" 1 ", " 1 machine: "].map(|count| format!("{count}{}", kind.description()));
        assert!(lines.iter().any(|line| status.contains(line)), "{status}");
        let command = kind.remedy().split('`').nth(1).expect("a command");
        assert!(status.contains(command), "{status}");
    }
}

#[tokio::test]
async fn a_locked_out_machine_that_still_runs_is_the_first_problem() {
    let (world, nodes) = fleet().await;
    baton(&world, "corrections hold --reason work").await;
    baton(&world, "power on n1 n2 --yes").await;
    let never_off = json!([{"op": "add", "path": "/disable_power_off", "value": true}]);
    world.patch("/v1/nodes/n1", never_off).await.expect(200);
    for node in &nodes[..2] {
        world.cluster.apply(Command::NodeEdit(EditNode {
            node: *node,
            expect: None,
            edits: vec![NodeEdit::Protect((ProtectionKind::Lockout, None))],
        }));
    }
    world.power(nodes[1], PowerState::Off);
    let attention = get(&admin(&world), "/admin/v1/attention").await;
    assert_eq!(attention[0]["cause"], "failed_stop", "{attention}");
    assert_eq!(attention[0]["names"], json!(["n1"]));
    assert!(
        attention
            .to_string()
            .contains("hold on all power corrections")
    );
}

#[tokio::test]
async fn nova_starts_no_leaking_machine_even_if_baton_does_not_notify_it() {
    let world = protected(ProtectionKind::Leak).await;
    for (user, status) in [("nova", 409), ("ann", 202)] {
        let request = Request::put("/v1/nodes/n1/states/power")
            .header("x-openstack-ironic-api-version", "1.109")
            .header("content-type", "application/json")
            .header("x-user-name", user)
            .body(Full::new(Bytes::from(r#"{"target": "power on"}"#)));
        let response = world.api.handle(request.expect("valid")).await;
        assert_eq!(response.status(), status, "{user}");
    }
}

#[tokio::test]
async fn starts_are_paced() {
    let (world, _) = fleet().await;
    assert_eq!(
        baton(&world, "power on n1").await,
        "1 of 1 machines succeeded"
    );
    let request = world.owner.requests.lock().expect("fine").pop();
    assert_eq!(
        request.expect("one").2,
        NodeRequest::PacedPower((PowerRequest::On, None))
    );
}

#[tokio::test]
async fn an_action_stops_after_too_many_failures_and_an_emergency_does_not() {
    let (world, _) = fleet().await;
    *world.owner.injected_error.lock().expect("fine") = Some(Refused::new(403, "no").into());
    assert_eq!(
        baton(&world, "power off * -y --at-once 1 --failures 1").await,
        "n1: no\nn2: no\nerror: stopped after 2 failures: 0 of 9 machines succeeded"
    );
    let output = baton(&world, "power off * -y --emergency").await;
    assert!(output.contains("n9: no"), "{output}");
    assert!(output.ends_with("9 of 9 machines failed"), "{output}");
}

#[tokio::test]
async fn a_failed_request_is_no_success_because_the_record_has_the_state() {
    let (world, nodes) = fleet().await;
    let error = "Failed to change power state to 'power off': the BMC does not respond";
    let changes = vec![NodeChange::LastError(Some(error.into()))];
    world.cluster.act(nodes[0], changes);
    let output = baton(&world, "power off n1 --emergency").await;
    assert!(output.starts_with(&format!("n1: {error}")), "{output}");
}

#[tokio::test]
async fn an_emergency_reaches_all_machines_but_those_that_it_would_damage() {
    let (world, nodes) = fleet().await;
    set_maintenance(&world, "n1").await;
    let firmware = json!({"interface": "firmware", "step": "update", "bmc_jobs": {}});
    let erase = json!({"interface": "deploy", "step": "erase_devices"});
    for (node, step) in [(nodes[1], erase), (nodes[2], firmware)] {
        let info = json!({"clean_steps": [step], "clean_step_index": 0}).to_string();
        let verbs = [Verb::Manage, Verb::Done, Verb::Clean];
        let mut changes = Vec::from(verbs.map(|verb| NodeChange::Provision { verb, target: None }));
        changes.push(NodeChange::InternalInfo(Json::parse(&info).expect("JSON")));
        world.cluster.lock(node);
        world.cluster.act(node, changes);
    }
    let flag = json!([{"op": "add", "path": "/disable_power_off", "value": true}]);
    world.patch("/v1/nodes/n4", flag).await.expect(200);
    let output = baton(&world, "power off n[1-5] --emergency --yes").await;
    for part in [
        "n3: a firmware update",
        "n4: disable_power_off",
        "3 of 5",
        "error: 2 of 5",
    ] {
        assert!(output.contains(part), "{part}: {output}");
    }
    assert_eq!(names(&world, "power=off").await, "n1 n2 n5");
    assert_eq!(names(&world, "state=clean-failed").await, "n2");
    assert_eq!(names(&world, "locked=yes").await, "n3");
}

#[tokio::test]
async fn a_limit_shortens_the_list_but_not_the_counts_or_the_digest() {
    let (world, _) = fleet().await;
    let api = admin(&world);
    let listed = get(&api, "/admin/v1/fleet?select=n[1-5]&limit=2").await;
    assert_eq!([&listed["total"], &listed["matching"]], [9, 5]);
    assert_eq!(listed["name"].as_array().map(Vec::len), Some(2));
    let mut whole = get(&api, "/admin/v1/bulk/on?select=n[1-5]").await;
    assert_eq!(whole["matching"], 5);
    whole["names"] = json!(["n1", "n2"]);
    assert_eq!(
        get(&api, "/admin/v1/bulk/on?select=n[1-5]&limit=2").await,
        whole
    );
}

#[tokio::test]
async fn an_action_needs_the_credentials_that_a_single_request_needs() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = users(dir.path(), "secret");
    let world = World::with(|options| options.auth = Auth::HttpBasic(file));
    let (login, node) = (basic("me:secret"), r#"{"driver": "fake-hardware"}"#);
    let headers = [("authorization", login.as_str())];
    let created = world.raw(Method::POST, "/v1/nodes", &headers, node).await;
    created.expect(201);
    let all = json!({"select": "*"});
    let refused = post(&world, "emergency-off", Some("me:wrong"), all.clone()).await;
    assert_eq!(refused.0, 401);
    assert!(world.owner.requests.lock().expect("fine").is_empty());
    let (status, body) = post(&world, "on", Some("me:secret"), all).await;
    assert!(status == 200 && body.contains(r#""done":1"#), "{body}");
}

#[tokio::test]
async fn an_emergency_breaks_no_lock_for_a_caller_who_may_not_switch_the_machine() {
    let world = policies::world_with_policy_and_options("{}", |_| {}).await;
    let node = json!({"driver": "fake-hardware"});
    let created = policies::request_as(
        &world,
        "admin,member,reader",
        Method::POST,
        "/v1/nodes",
        node,
    )
    .await;
    let id = created.expect(201).json()["uuid"].take();
    let id = NodeId(id.as_str().expect("a text").parse().expect("a UUID"));
    world.cluster.begin_verifying(id);
    for (name, value, stays_locked) in [
        ("x-auth-token", "reader", true),
        ("x-auth-token", "member,reader", false),
    ] {
        let request = Request::post("/admin/v1/bulk/emergency-off").header(name, value);
        let request = request.body(Full::new(Bytes::from_static(br#"{"select": "*"}"#)));
        let response =
            handle_admin_request(&admin(&world), &world.api, false, request.expect("valid")).await;
        response.into_body().collect().await.expect("complete");
        let state = world.cluster.state.read();
        assert_eq!(state.node(id).expect("exists").is_locked(), stays_locked);
    }
}

#[tokio::test]
async fn racks_are_named_listed_and_selected() {
    let (world, _) = fleet().await;
    assert_eq!(
        baton(&world, "rack set R1 n[1-4]").await,
        "4 nodes are in rack r1"
    );
    baton(&world, "rack unset n4").await;
    assert_eq!(names(&world, "rack=r[1-9]").await, "n1 n2 n3");
    let racks = baton(&world, "rack").await;
    assert!(
        racks.contains("r1       3") && racks.contains("unknown  6"),
        "{racks}"
    );
    assert!(
        baton(&world, "rack set a,b n1")
            .await
            .starts_with("error: ")
    );
}

/// Returns a fleet in which `n1` to `n5` are held: each machine is unexpectedly off, and baton
/// waits for an operator's decision instead of powering it on.
///
/// `n1` to `n4` are held by the brake, which stops automatic power corrections when many machines
/// change at once. `n4` also has a fault. `n5` is held because its power state differs from that in
/// a restored backup.
pub(crate) async fn held_fleet() -> World {
    let (world, nodes) = fleet().await;
    for (number, node) in (1..=5).zip(nodes) {
        world.power(node, PowerState::Off);
        let held = Held {
            allows_tenant: false,
            expected: PowerState::On,
            reason: if number == 5 {
                HoldReason::Restore
            } else {
                HoldReason::Brake
            },
            since: baton_model::ids::WallMs(1_700_000_000_000),
            fault: (number == 4).then(|| "fan 2 has stopped".into()),
        };
        world
            .cluster
            .act(node, vec![NodeChange::Hold(Box::new(held))]);
    }
    world
}

#[tokio::test]
async fn held_machines_need_attention_and_each_entry_selects_its_own() {
    let world = held_fleet().await;
    baton(&world, "rack set r1 *").await;
    let api = admin(&world);
    let problems = get(&api, "/admin/v1/attention").await;
    let mut found = Vec::new();
    for problem in problems.as_array().expect("a list") {
        if let Some(select) = problem["select"].as_str() {
            found.push(names(&world, &select.replace(' ', "+")).await);
        }
    }
    assert_eq!(found, ["n1 n2 n3", "n4", "n5"]);
    let status = baton(&world, "status").await;
    assert!(
        status.contains("'held=brake power=off rack=r1'"),
        "{status}"
    );
    let list = baton(&world, "corrections").await;
    assert!(
        list.contains("the brake has stopped") && list.contains("fan 2"),
        "{list}"
    );
    let (_, metrics) = admin_request(&api, Method::GET, "/metrics", None).await;
    assert!(String::from_utf8_lossy(&metrics).contains(r#"baton_nodes_held{reason="brake"} 3"#));
}

#[tokio::test]
async fn only_a_resume_without_a_selector_ends_the_hold() {
    let world = held_fleet().await;
    let held = baton(&world, "corrections hold --reason cables --for 2h").await;
    assert!(
        held.ends_with("until 2023-11-15T00:15:00+00:00: cables"),
        "{held}"
    );
    assert!(
        baton(&world, "status")
            .await
            .contains("hold on all power corrections")
    );
    baton(&world, "corrections resume --dry-run").await;
    assert!(
        baton(&world, "corrections resume n1")
            .await
            .ends_with("cables")
    );
    assert_eq!(names(&world, "held=brake").await, "n2 n3");
    let output = baton(&world, "corrections resume --yes").await;
    for part in [
        "skipped n4: hardware fault",
        "skipped n5",
        "hold has ended",
        "2 machines",
    ] {
        assert!(output.contains(part), "{part}: {output}");
    }
    let report = get(&admin(&world), "/admin/v1/corrections").await;
    assert_eq!(
        (&report["queued"], &report["hold"]),
        (&json!(3), &Value::Null)
    );
}

#[tokio::test]
async fn machines_of_a_restore_are_accepted_only_with_a_selector() {
    let world = held_fleet().await;
    let output = baton(&world, "corrections accept --yes").await;
    assert!(
        output.ends_with("4 machines keep their power state"),
        "{output}"
    );
    assert_eq!(names(&world, "held!=none").await, "n5");
    baton(&world, "corrections accept held=restore").await;
    assert_eq!(names(&world, "held!=none").await, "");
}

#[tokio::test]
async fn the_export_of_a_large_fleet_has_the_same_entries_as_that_of_single_nodes() {
    let world = World::new();
    for number in 0..202 {
        let node = world.enroll(&format!("m{number:03}")).await;
        for card in 0..2 {
            let address = format!("52:54:00:00:{number:02x}:0{card}");
            let port = json!({"node_uuid": node, "address": address});
            world.post("/v1/ports", port).await.expect(201);
        }
    }
    // A list of nodes omits a child by default.
    let parent = world.enroll("chassis").await;
    let patch = json!([{"op": "add", "path": "/parent_node", "value": parent}]);
    world.patch("/v1/nodes/m007", patch).await.expect(200);
    let export = async |select: &str| {
        let text = baton(&world, &format!("nodes {select} --format inventory")).await;
        let mut file: Value = serde_json::from_str(&text).expect("JSON");
        file["nodes"].take()
    };
    let (many, one) = (export("m[001-201]").await, export("m201").await);
    assert_eq!(many.as_array().map(Vec::len), Some(201));
    assert_eq!(many[200], one[0]);
    assert!(one.to_string().contains("52:54:00:00:c9:01"), "{one}");
}
