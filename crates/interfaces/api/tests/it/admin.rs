//! The admin endpoint.

use crate::auth::{basic, users};
use crate::world::{FakeDrives, FakeNotifier, ME, World, env};
use axum::body::Bytes;
use axum::http::{Method, Request, StatusCode};
use baton_api::{AdminApi, AdminToken, ApiPorts, Auth, Policy, handle_admin_request};
use baton_engine::EngineRules;
use baton_engine::freshness::{Freshness, Watch};
use baton_model::command::Command;
use baton_model::driver::BmcTarget;
use baton_model::env::Mono;
use baton_model::ids::{ConductorId, LogIndex, NodeId};
use baton_model::machine::{
    BmcError, Call, CallResponse as MachineAnswer, PowerRead, PowerReading, SensorCounts,
    SensorDigest, SensorSnapshot,
};
use baton_model::port::BoxFuture;
use baton_model::port::cluster::{
    BackupParts, ChangeError, ClusterReport, ClusterStatus, Departure, HostFacts, MemberHealth,
    MemberReport, MemberRole, Members, Proposer,
};
use baton_model::port::freshness::FreshnessReport;
use baton_model::port::lease::OwnLease;
use baton_model::port::machine::Machines;
use baton_model::port::node::NodeGateway;
use baton_model::port::power;
use baton_model::port::power::{PoolReport, PowerReport, PowerReports, SlowNode};
use baton_model::secret::Secret;
use baton_model::state::StateView;
use http_body_util::{BodyExt, Full};
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Fake reports of two conductors: one has all nodes, and the other does not respond.
struct Reports(StateView);

/// While a node has this name, the reports never arrive.
pub(crate) const HANGS_REPORTS: &str = "hangs-reports";

impl PowerReports for Reports {
    fn set_operations(&self, _: baton_model::port::power::ListOperations) {}

    fn failures(&self, _: baton_model::node::provision::ProvisionState) -> u64 {
        0
    }

    fn corrected(&self) -> u64 {
        7
    }

    fn sensor_counts(&self) -> SensorCounts {
        SensorCounts::default()
    }

    fn sensors(&self) -> Vec<SensorDigest> {
        Vec::new()
    }

    fn sensors_of(&self, _: NodeId) -> Option<SensorSnapshot> {
        Some(crate::machine_metrics::readings())
    }

    fn stale_after(&self) -> Duration {
        Duration::from_secs(1)
    }

    fn here(&self, worst: usize) -> FreshnessReport {
        let mut all = Freshness::new();
        let now = Mono(10_000);
        for node in self.0.read().nodes() {
            let watch = if node.maintenance {
                Watch::Nobody
            } else {
                Watch::Sync
            };
            let read_at = Mono(8500);
            all.update(read_at, node.id, watch, Some(read_at));
        }
        all.report(now, worst, self.stale_after())
    }

    fn everywhere(
        &self,
        worst: usize,
    ) -> BoxFuture<'_, Vec<(ConductorId, power::PowerReportResult)>> {
        if self.0.read().node_by_name(HANGS_REPORTS).is_some() {
            return Box::pin(std::future::pending());
        }
        let node = self.0.read().nodes().next().map(|node| node.id);
        let slowest = node
            .map(|node| SlowNode { node, rtt_us: 900 })
            .into_iter()
            .collect();
        let report = PowerReport {
            operations: Vec::new(),
            racks: Vec::new(),
            freshness: self.here(worst),
            pool: PoolReport {
                limit: 32,
                slowest,
                ..PoolReport::default()
            },
            problems: Vec::new(),
            has_pending_offs: false,
        };
        let silent = Err("no answer came".into());
        Box::pin(async { vec![(ConductorId(1), Ok(report)), (ConductorId(2), silent)] })
    }
}

/// A fake in which every address has an IPMI BMC with the password `right`.
struct SameBmc;

impl Machines for SameBmc {
    fn call<'a>(
        &'a self,
        target: &'a BmcTarget,
        _: &'a Call,
        _: Duration,
    ) -> BoxFuture<'a, Result<MachineAnswer, BmcError>> {
        let is_right =
            matches!(target, BmcTarget::Ipmi(target) if &**target.password.expose() == "right");
        Box::pin(async move {
            let refused = BmcError::Refused {
                bmc: "10.0.0.1:623".into(),
                username: "admin".into(),
                reason: "wrong password".into(),
            };
            let read = PowerRead::new(PowerReading::On, None);
            is_right
                .then_some(MachineAnswer::Power(read))
                .ok_or(refused)
        })
    }

    fn forget<'a>(&'a self, _: &'a BmcTarget) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    fn close(&self, _: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

struct SingleMemberCluster;

/// What its conductor reports of its host.
pub(crate) const CONDUCTOR_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 250);
pub(crate) const CONDUCTOR_MAC: [u8; 6] = [0, 0, 0x5e, 0, 0x53, 0xfe];

impl ClusterStatus for SingleMemberCluster {
    fn report(&self) -> ClusterReport {
        ClusterReport {
            cluster: uuid::Uuid::nil(),
            me: ME.conductor,
            leader: Some(ME.conductor),
            term: 3,
            last_log: LogIndex(10),
            applied: LogIndex(10),
            snapshot: None,
            members: vec![MemberReport {
                id: ConductorId(1),
                host: "c1".into(),
                address: "127.0.0.1:6390".into(),
                role: MemberRole::Leader,
                matched: Some(LogIndex(10)),
                heard_ms: None,
                feature_level: Some(baton_model::level::LEVEL),
                health: Some(MemberHealth {
                    host: Some(HostFacts {
                        agent: Some(1),
                        addresses: vec![CONDUCTOR_ADDRESS.into()],
                        macs: vec![CONDUCTOR_MAC],
                        ..HostFacts::default()
                    }),
                    ..MemberHealth::default()
                }),
                connection_error: None,
                is_calling: false,
            }],
            disk_bytes: Some(4096),
            unreserved_bytes: 0,
            write_error: None,
            sessions_lost: 0,
            heartbeat_ms: 80,
            intruder: None,
        }
    }
}

/// A fake lease (the conductor's time-limited right to manage nodes) that always has half a second
/// left.
struct HalfSecondLease;

impl OwnLease for HalfSecondLease {
    fn remaining(&self) -> Duration {
        Duration::from_millis(500)
    }
}

/// Records the membership operations that were requested.
#[derive(Default)]
struct RecordingMembers(Mutex<Vec<String>>);

impl RecordingMembers {
    fn record(&self, what: String) {
        self.0.lock().expect("fine").push(what);
    }
}

impl Members for RecordingMembers {
    fn remove(&self, id: ConductorId, force: bool) -> BoxFuture<'_, Result<(), ChangeError>> {
        self.record(format!("remove {id} {force}"));
        Box::pin(async move {
            if force {
                Ok(())
            } else {
                Err(ChangeError::Refused("it is alive".into()))
            }
        })
    }

    fn transfer_leader(
        &self,
        to: Option<ConductorId>,
    ) -> BoxFuture<'_, Result<ConductorId, ChangeError>> {
        self.record(format!("transfer {to:?}"));
        Box::pin(async move { Ok(to.unwrap_or(ConductorId(1))) })
    }

    fn backup(&self, stale: bool) -> BoxFuture<'_, Result<BackupParts, ChangeError>> {
        self.record(format!("backup {stale}"));
        Box::pin(async move {
            let parts = [b"one ".to_vec(), b"two".to_vec()];
            Ok(Box::new(parts.into_iter()) as BackupParts)
        })
    }
}

impl Departure for RecordingMembers {
    fn leave(&self, wait: bool) -> BoxFuture<'_, Result<(), ChangeError>> {
        self.record(format!("leave {wait}"));
        Box::pin(async { Ok(()) })
    }
}

#[tokio::test]
async fn operators_change_the_members_by_name_or_number() {
    let world = World::new();
    let members = Arc::new(RecordingMembers::default());
    let api = admin_with(&world, &members, generated_token());
    let post = async |path: &str, body: Value| {
        let (status, body) = admin_request(&api, Method::POST, path, Some(body)).await;
        (status.as_u16(), String::from_utf8_lossy(&body).into_owned())
    };
    let remove = "/admin/v1/cluster/remove";
    let refused = post(remove, json!({"conductor": "c1"})).await;
    assert_eq!(refused, (409, r#"{"error":"it is alive"}"#.to_owned()));
    assert_eq!(
        post(remove, json!({"conductor": "1", "force": true}))
            .await
            .0,
        200
    );
    assert_eq!(post(remove, json!({"conductor": "c9"})).await.0, 404);
    assert_eq!(
        post(remove, json!({"conductor": "c1", "really": true}))
            .await
            .0,
        400
    );
    assert_eq!(
        post("/admin/v1/cluster/transfer-leader", json!({})).await.0,
        200
    );
    assert_eq!(post("/admin/v1/cluster/leave", json!({})).await.0, 200);
    // A backup contains secrets, so even a local process needs the admin token to get one.
    let backup = "/admin/v1/cluster/backup?stale=true";
    assert_eq!(admin_request(&api, Method::GET, backup, None).await.0, 401);
    let request = Request::get(backup)
        .header("authorization", "Bearer d4awn")
        .body(Full::new(Bytes::new()))
        .expect("valid");
    let response = api.handle(request).await;
    assert_eq!(response.status(), 200);
    let body = response.into_body().collect().await.expect("in memory");
    assert_eq!(&body.to_bytes()[..], b"one two");
    let recorded = members.0.lock().expect("fine").clone();
    assert_eq!(
        recorded,
        [
            "remove 1 false",
            "remove 1 true",
            "transfer None",
            "leave false",
            "backup true"
        ]
    );
}

#[tokio::test]
async fn a_token_closes_every_page_to_whoever_does_not_show_it() {
    let world = World::new();
    let token = AdminToken::Configured(Secret::new("s3cret".to_owned()));
    let api = admin_with(&world, &Arc::default(), token);
    for path in [
        "/",
        "/metrics",
        "/metrics/machines",
        "/admin/v1/cluster",
        "/admin/v1/nowhere",
    ] {
        let (status, body) = admin_request(&api, Method::GET, path, None).await;
        assert_eq!(status, 401, "{path}");
        assert!(!String::from_utf8_lossy(&body).contains("s3cret"));
    }
    let request = Request::get("/admin/v1/cluster")
        .header("authorization", "Bearer s3cret")
        .body(Full::new(Bytes::new()))
        .expect("valid");
    assert_eq!(api.handle(request).await.status(), 200);
}

/// Returns the admin token that a conductor generates if `[admin] token` is not configured.
fn generated_token() -> AdminToken {
    AdminToken::Generated(Secret::new("d4awn".to_owned()))
}

pub(crate) fn admin(world: &World) -> AdminApi {
    admin_with(world, &Arc::default(), generated_token())
}

fn admin_with(world: &World, members: &Arc<RecordingMembers>, token: AdminToken) -> AdminApi {
    admin_of(world, members, token, Policy::default())
}

pub(crate) fn admin_with_policy(world: &World, policy: Policy) -> AdminApi {
    admin_of(world, &Arc::default(), generated_token(), policy)
}

fn admin_of(
    world: &World,
    members: &Arc<RecordingMembers>,
    token: AdminToken,
    policy: Policy,
) -> AdminApi {
    let registry = Arc::new(Mutex::new(prometheus_client::registry::Registry::default()));
    world
        .api
        .register_metrics(&mut registry.lock().expect("fine"));
    baton_api::register_host_metrics(&mut registry.lock().expect("fine"), &Default::default());
    baton_api::NotificationMetrics::default().register(&mut registry.lock().expect("fine"));
    let notifier = Arc::new(FakeNotifier(Arc::clone(&world.cluster)));
    baton_api::register_notifier_metrics(&mut registry.lock().expect("fine"), notifier.clone());
    let power = Arc::new(Reports(world.cluster.state.clone()));
    baton_api::register_power_metrics(
        &mut registry.lock().expect("fine"),
        power.clone(),
        Arc::new(SameBmc),
    );
    let ports = ApiPorts {
        observer: None,
        peers: None,
        logs: None,
        config: None,
        state: world.cluster.state.clone(),
        proposer: Arc::clone(&world.cluster) as Arc<dyn Proposer>,
        nodes: Arc::clone(&world.owner) as Arc<dyn NodeGateway>,
        cluster: Arc::new(SingleMemberCluster),
        lease: Arc::new(HalfSecondLease),
        members: members.clone(),
        departure: members.clone(),
        notifier,
        power,
        machines: Arc::new(SameBmc),
        records: world.cluster.clone(),
        power_off: world.owner.clone(),
        changes: Arc::clone(&world.cluster.changes),
        env: env(),
        drives: Arc::new(FakeDrives),
        images: Some(Arc::new(crate::deploy::FakeImages)),
        rules: &EngineRules,
        policy,
    };
    AdminApi::new(ports, token, registry)
}

pub(crate) async fn admin_request(
    api: &AdminApi,
    method: Method,
    path: &str,
    body: Option<Value>,
) -> (StatusCode, Bytes) {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header("content-type", "application/json")
        .body(Full::new(Bytes::from(
            body.map(|body| body.to_string()).unwrap_or_default(),
        )))
        .expect("valid");
    let response = api.handle(request).await;
    let status = response.status();
    (
        status,
        response
            .into_body()
            .collect()
            .await
            .expect("in memory")
            .to_bytes(),
    )
}

pub(crate) async fn get(api: &AdminApi, path: &str) -> Value {
    let (status, body) = admin_request(api, Method::GET, path, None).await;
    assert_eq!(status, 200, "{path}");
    serde_json::from_slice(&body).expect("JSON")
}

#[tokio::test]
async fn it_shows_the_cluster_and_the_fleet() {
    let world = World::new();
    let id = world.enroll("one").await;
    world.enroll("two").await;
    world
        .put("/v1/nodes/two/maintenance", json!({}))
        .await
        .expect(202);
    world.cluster.lock(id);
    let api = admin(&world);
    assert_eq!(get(&api, "/admin/v1/cluster").await["term"], 3);
    let members = get(&api, "/admin/v1/members").await;
    assert_eq!(members["members"][0]["nodes"], 2);
    assert_eq!(members["members"][0]["role"], "leader");
    assert_eq!(members["members"][0]["host"], "rack-1");
    let summary = get(&api, "/admin/v1/summary").await;
    assert_eq!(summary["nodes"], 2);
    assert_eq!(summary["maintenance"], 1);
    assert_eq!(summary["provision_state"]["enroll"], 2);
    assert_eq!(summary["outbox"]["depth"], 0);
    let staleness = get(&api, "/admin/v1/staleness?worst=1").await;
    assert_eq!(staleness["age_ms"]["max"], 1500);
    assert_eq!(staleness["worst"].as_array().map(Vec::len), Some(1));
    let worst = &staleness["worst"][0];
    assert_eq!(
        (&worst["name"], &worst["age_ms"]),
        (&json!("one"), &json!(1500))
    );
    assert_eq!(worst["live"]["confirmed_age_ms"], 1500);
    assert_eq!(
        (&staleness["synced"], &staleness["not_read"]),
        (&json!(1), &json!(1))
    );
    assert_eq!(
        (&staleness["stale"], &staleness["alarm"]),
        (&json!(1), &json!(true))
    );
    assert_eq!(
        staleness["histogram"][0],
        json!({"within_s": 5, "nodes": 1})
    );
    assert_eq!(staleness["conductors"][1]["error"], "no answer came");
    let bmcs = get(&api, "/admin/v1/bmcs").await;
    assert_eq!(bmcs["pools"][0]["limit"], 32);
    assert_eq!(bmcs["pools"][1]["error"], "no answer came");
    assert_eq!(bmcs["slowest"][0]["rtt_us"], 900);
    let node = get(&api, "/admin/v1/nodes/one").await;
    assert_eq!(
        (&node["conductor"], &node["conductor_why"]),
        (&json!("rack-1"), &json!("hash"))
    );
    assert_eq!(node["live"]["confirmed_age_ms"], 1500);
    assert_eq!(node["lock"]["holder"], "rack-1");
    let (status, body) = admin_request(&api, Method::GET, "/metrics", None).await;
    assert_eq!(status, 200);
    assert!(
        String::from_utf8_lossy(&body)
            .contains("baton_api_requests_total{method=\"POST\",status=\"201\"} 2")
    );
    let (status, _) = admin_request(&api, Method::POST, "/admin/v1/nodes/one/sync", None).await;
    assert_eq!(status, 202);
    let (status, _) = admin_request(&api, Method::GET, "/admin/v1/nodes/none", None).await;
    assert_eq!(status, 404);
}

#[tokio::test]
async fn the_alert_rules_ask_for_metrics_that_exist() {
    let world = World::new();
    world.enroll("one").await;
    let (_, body) = admin_request(&admin(&world), Method::GET, "/metrics", None).await;
    let metrics = String::from_utf8_lossy(&body);
    assert!(metrics.contains("baton_nodes{provision_state=\"enroll\"} 1"));
    let rules = include_str!("../../../../../docs/alerts.yml");
    let is_name = |c: char| c.is_ascii_lowercase() || c == '_';
    let names: Vec<&str> = rules
        .split(|c| !is_name(c))
        .filter(|word| word.starts_with("baton_"))
        .collect();
    assert!(names.len() > 5);
    for name in names {
        let kind = format!("# TYPE {} ", name.trim_end_matches("_total"));
        assert!(metrics.contains(&kind), "{name}");
    }
    for line in rules
        .lines()
        .filter_map(|line| line.split_once("runbook: "))
    {
        let page = std::path::Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../..")
            .join(line.1);
        assert!(page.is_file(), "{}", line.1);
    }
}

#[tokio::test]
async fn the_reference_page_lists_each_openapi_path() {
    let world = World::new();
    let api = admin(&world);
    let paths = get(&api, "/admin/v1/openapi.json").await["paths"].clone();
    let page = include_str!("../../../../../docs/reference/admin-api.md");
    let paths = paths.as_object().expect("an object");
    assert!(paths.len() > 25, "{}", paths.len());
    for (path, methods) in paths {
        for (method, operation) in methods.as_object().expect("an object") {
            let begin = format!("| {} | `{path}", method.to_uppercase());
            let purpose = operation["summary"].as_str().expect("a text");
            let found = page.lines().any(|line| {
                let rest = line.strip_prefix(&begin);
                rest.is_some_and(|rest| rest.starts_with(['`', '?']) && rest.contains(purpose))
            });
            assert!(
                found,
                "docs/reference/admin-api.md lacks `{begin}` | {purpose}"
            );
        }
    }
}

#[tokio::test]
async fn the_feature_level_of_the_cluster_can_be_behind_that_of_a_member() {
    let former = baton_model::level::LEVEL - 1;
    let world = World::at_level(former, baton_api::Policy::default(), |_| {});
    let members = get(&admin(&world), "/admin/v1/members").await;
    assert_eq!(members["feature_level"], former);
    let own = &members["members"][0];
    assert_eq!(own["feature_level"], baton_model::level::LEVEL);
}

#[tokio::test]
async fn a_lock_is_broken_by_its_id_and_with_a_reason() {
    let world = World::new();
    let id = world.enroll("one").await;
    let intent = world.cluster.begin_verifying(id);
    let api = admin(&world);
    let locks = get(&api, "/admin/v1/locks").await;
    assert_eq!(locks["total"], 1);
    assert_eq!(locks["locks"][0]["purpose"], "provision action manage");
    assert_eq!(locks["locks"][0]["overdue"], true);
    let path = format!("/admin/v1/nodes/{id}/lock/break");
    for (body, wanted) in [
        (json!({}), 400),
        (json!({"intent": intent, "reason": " "}), 400),
        (json!({"intent": 99, "reason": "stuck"}), 409),
        (json!({"intent": intent, "reason": "stuck since noon"}), 200),
        (json!({"intent": intent, "reason": "stuck since noon"}), 409),
        (json!({"reason": "stuck since noon"}), 409),
    ] {
        let (status, response) = admin_request(&api, Method::POST, &path, Some(body.clone())).await;
        assert_eq!(
            status,
            wanted,
            "{body}: {}",
            String::from_utf8_lossy(&response)
        );
    }
    let node = world.get("/v1/nodes/one").await.json();
    assert_eq!(node["reservation"], Value::Null);
    let last_error = node["last_error"].as_str().unwrap_or_default();
    assert!(
        last_error.starts_with("An administrator broke the lock of "),
        "{last_error}"
    );
    assert!(
        last_error.ends_with("(provision action manage): stuck since noon"),
        "{last_error}"
    );
}

#[tokio::test]
async fn the_page_is_whole() {
    let world = World::new();
    let api = admin(&world);
    let (status, body) = admin_request(&api, Method::GET, "/", None).await;
    assert_eq!(status, 200);
    let page = String::from_utf8_lossy(&body);
    for foreign in ["http://", "https://", "src=\"//", "@import"] {
        assert!(
            !page.contains(foreign),
            "the page loads something from elsewhere: {foreign}"
        );
    }
}

/// The admin endpoint accepts requests from an operator's browser without a token. It refuses
/// requests that a page of another site makes that browser send.
#[tokio::test]
async fn foreign_pages_cannot_use_the_browser_of_an_operator() {
    let world = World::new();
    world.enroll("one").await;
    let operators = admin(&world);
    for path in [
        "/admin/v1/nodes/one/sync",
        "/v1/nodes/one/vendor_passthru?method=bmc_reset",
    ] {
        for (name, value, refused) in [
            ("accept", "*/*", false),
            ("origin", "http://127.0.0.1:6386", false),
            ("origin", "http://127.0.0.1:8000", true),
            ("origin", "https://evil.example", true),
            ("origin", "null", true),
            ("sec-fetch-site", "same-origin", false),
            ("sec-fetch-site", "cross-site", true),
        ] {
            for kind in ["application/json", "text/plain"] {
                let needs_preflight = name == "origin" && kind == "application/json";
                let request = Request::post(path)
                    .header("host", "127.0.0.1:6386")
                    .header("x-openstack-ironic-api-version", "1.90")
                    .header("content-type", kind)
                    .header(name, value)
                    .body(Full::new(Bytes::from_static(b"{}")))
                    .expect("valid");
                let status = handle_admin_request(&operators, &world.api, true, request)
                    .await
                    .status();
                let refused = refused && !needs_preflight;
                assert_eq!(status == 403, refused, "{path} {kind} {name}: {value}");
            }
        }
    }
}

#[tokio::test]
async fn conductors_drain_and_serve_again_and_the_effect_is_told_before() {
    let world = World::new();
    for n in 0..40 {
        world.enroll(&format!("node-{n}")).await;
    }
    let api = admin(&world);
    let other = world.join("rack-2");
    let preview = get(&api, "/admin/v1/rebalance?without=rack-2").await;
    let moved = preview["moved"].as_u64().expect("a number");
    assert!((8..=32).contains(&moved), "{preview}");
    assert_eq!(preview["moves"][0]["from"], "rack-2");
    assert_eq!(preview["moves"][0]["to"], "rack-1");
    let leases = get(&api, "/admin/v1/leases").await;
    assert_eq!(leases["leases"][0]["remaining_ms"], 500);
    assert_eq!(leases["leases"][1]["remaining_ms"], Value::Null);

    let path = "/admin/v1/conductors/rack-2/drain";
    let (status, body) = admin_request(&api, Method::POST, path, Some(json!({}))).await;
    assert_eq!(status, 200, "{body:?}");
    let members = get(&api, "/admin/v1/members").await;
    assert_eq!(members["members"][0]["nodes"], 40);
    assert_eq!(members["members"][1]["status"], "draining");
    assert_eq!(members["members"][1]["drained"], true);
    let preview = get(&api, "/admin/v1/rebalance?with=rack-2").await;
    assert_eq!(preview["moved"], moved);

    // The order to drain a conductor (move its nodes to others) stays in force after the conductor
    // goes down, and even if the host rejoins with another id.
    world.cluster.apply(Command::ConductorDown(other));
    let drains = get(&api, "/admin/v1/drains").await;
    assert_eq!(drains["drains"][0]["host"], "rack-2");
    assert_eq!(drains["drains"][0]["status"], "down");
    let shown = world.get("/v1/conductors/rack-2").await.json();
    assert_eq!(shown["alive"], false);
    world
        .cluster
        .apply(Command::ConductorRemove(other.conductor));
    let other = world.join_as(ConductorId(7), "rack-2");
    let members = get(&api, "/admin/v1/members").await;
    assert_eq!(members["members"][1]["status"], "draining");
    assert_eq!(members["members"][1]["nodes"], 0);
    let path = "/admin/v1/conductors/rack-2/undrain";
    let (status, _) = admin_request(&api, Method::POST, path, Some(json!({}))).await;
    assert_eq!(status, 200);
    let members = get(&api, "/admin/v1/members").await;
    assert_ne!(members["members"][1]["nodes"], 0);

    world.cluster.apply(Command::ConductorDown(other));
    let (status, _) = admin_request(&api, Method::POST, path, Some(json!({}))).await;
    assert_eq!(status, 200, "there was no order to take back");
    let path = "/admin/v1/conductors/nobody/drain";
    let (status, body) = admin_request(&api, Method::POST, path, Some(json!({}))).await;
    assert_eq!(status, 404);
    assert!(String::from_utf8_lossy(&body).contains("rack-1, rack-2"));
}

#[tokio::test]
async fn a_pin_moves_one_node_and_holds_while_its_conductor_is_up() {
    let world = World::new();
    world.enroll("one").await;
    let api = admin(&world);
    let other = world.join("rack-2");
    for host in ["rack-1", "rack-2"] {
        let body = Some(json!({"conductor": host}));
        let (status, _) = admin_request(&api, Method::PUT, "/admin/v1/nodes/one/pin", body).await;
        assert_eq!(status, 200);
        let node = get(&api, "/admin/v1/nodes/one").await;
        assert_eq!(
            (&node["conductor"], &node["conductor_why"]),
            (&json!(host), &json!("pin"))
        );
    }
    world.cluster.apply(Command::ConductorDown(other));
    let pins = get(&api, "/admin/v1/pins").await;
    assert_eq!(pins["total"], 1);
    assert_eq!(pins["pins"][0]["conductor"], "rack-2");
    assert_eq!(pins["pins"][0]["current_conductor"], "rack-1");
    assert_eq!(pins["pins"][0]["current_conductor_why"], "hash");
    let (status, _) = admin_request(&api, Method::DELETE, "/admin/v1/nodes/one/pin", None).await;
    assert_eq!(status, 200);
    assert_eq!(get(&api, "/admin/v1/pins").await["total"], 0);
}

/// Returns the names that a selector matches, and the warning about it.
async fn select(world: &World, word: &str) -> (Value, Value) {
    let mut fleet = get(&admin(world), &format!("/admin/v1/fleet?select={word}")).await;
    let mut names: Vec<String> = serde_json::from_value(fleet["name"].take()).expect("names");
    names.sort();
    (names.into(), fleet["warning"].take())
}

async fn set_owner(world: &World, project: &str) {
    let patch = json!([{"op": "add", "path": "/owner", "value": project}]);
    world.patch("/v1/nodes/one", patch).await.expect(200);
}

#[tokio::test]
async fn the_filter_owner_selects_by_project() {
    let world = World::new();
    world.enroll("one").await;
    world.enroll("two").await;
    assert_eq!(
        select(&world, "owner=rack-9").await,
        (json!([]), Value::Null)
    );
    assert_eq!(
        select(&world, "owner!=none").await,
        (json!([]), Value::Null)
    );
    set_owner(&world, "Rack-9").await;
    for (word, names) in [
        ("owner=rack-9", json!(["one"])),
        ("owner=*-9,red", json!(["one"])),
        ("owner!=none", json!(["one"])),
        ("owner!=rack-9", json!(["two"])),
        ("owner=none", json!(["two"])),
        ("lessee=none", json!(["one", "two"])),
        ("lessee=rack-9", json!([])),
        ("lessee=rack-1", json!([])),
        ("conductor=rack-1", json!(["one", "two"])),
    ] {
        assert_eq!(select(&world, word).await, (names, Value::Null), "{word}");
    }
}

/// A script that still means `conductor!=` would otherwise select the whole fleet.
#[tokio::test]
async fn the_filter_owner_refuses_the_name_of_a_conductor() {
    let world = World::new();
    world.enroll("one").await;
    let api = admin(&world);
    for project in ["red", "rack-1"] {
        set_owner(&world, project).await;
        for (word, advice) in [
            ("owner=rack-1", "`conductor=`"),
            ("owner=red,RACK-1", "`conductor=`"),
            ("owner=rack-*", "`conductor=`"),
            ("owner!=rack-1", "`conductor!=`"),
        ] {
            for path in [
                "/admin/v1/fleet",
                "/admin/v1/baselines",
                "/metrics/machines",
            ] {
                let path = format!("{path}?select={word}");
                let (status, body) = admin_request(&api, Method::GET, &path, None).await;
                let text = String::from_utf8_lossy(&body);
                assert!(status == 400 && text.contains(advice), "{path}: {text}");
            }
        }
    }
    let listed = world.get("/v1/nodes?owner=rack-1").await.json();
    assert_eq!(listed["nodes"][0]["name"], "one", "as the refusal advises");
}

/// A script that still means `conductor=none` would select the whole fleet.
#[tokio::test]
async fn owner_none_is_refused_while_no_node_has_an_owner() {
    let world = World::new();
    world.enroll("one").await;
    world.enroll("two").await;
    let body = json!({"select": "owner=none"});
    let switch_off = async || crate::bulk::post(&world, "off", None, body.clone()).await;
    let (status, text) = switch_off().await;
    assert!(status == 400 && text.contains("`conductor=none`"), "{text}");
    set_owner(&world, "red").await;
    let (status, text) = switch_off().await;
    assert!(status == 200 && text.contains("two"), "{text}");
}

#[tokio::test]
async fn watchers_are_told_what_each_change_made_of_a_node() {
    let world = World::new();
    let api = admin(&world);
    let request = Request::builder()
        .uri("/admin/v1/watch")
        .body(Full::new(Bytes::new()))
        .expect("a request");
    let response = api.handle(request).await;
    assert_eq!(response.headers()["content-type"], "text/event-stream");
    let mut body = response.into_body();
    let mut next = async || {
        let frame = body.frame().await.expect("not over").expect("no error");
        String::from_utf8(frame.into_data().expect("data").to_vec()).expect("UTF-8")
    };
    assert!(next().await.starts_with("retry:"));
    let id = world.enroll("one").await;
    let event = next().await;
    assert!(event.starts_with("event: node\ndata: {"), "{event}");
    assert!(event.contains(&id.to_string()) && event.contains("\"provision_state\":\"enroll\""));
    world
        .put(
            "/v1/nodes/one/states/provision",
            json!({"target": "manage"}),
        )
        .await
        .expect(202);
    assert!(next().await.contains("manageable"));
    next().await;
    world.delete("/v1/nodes/one").await.expect(204);
    assert!(next().await.starts_with("event: gone"));
}

/// Before migrating a node, an operator wants to test the login at its BMC.
#[tokio::test]
async fn a_bmc_without_a_node_is_tried() {
    let api = admin(&World::new());
    let tried = async |driver: &str, password: &str| {
        let info = json!({"ipmi_address": "10.0.0.1", "ipmi_username": "admin", "ipmi_password": password});
        let body = json!({"driver": driver, "driver_info": info});
        let (status, body) =
            admin_request(&api, Method::POST, "/admin/v1/bmcs/try", Some(body)).await;
        (status.as_u16(), String::from_utf8_lossy(&body).into_owned())
    };
    let (status, text) = tried("ipmi", "right").await;
    assert_eq!((status, &*text), (200, r#"{"power_state":"power on"}"#));
    let (status, text) = tried("ipmi", "wr0ng").await;
    assert!(
        status == 502 && text.contains("wrong password") && !text.contains("wr0ng"),
        "{text}"
    );
    assert!(tried("ipmi", "wr0ng").await.1.contains("wrong password"));
    let (status, text) = tried("ipmi", "wr0ng").await;
    assert!(status == 502 && text.contains("does not log in"), "{text}");
    for driver in ["redfish", "snmp"] {
        assert_eq!(tried(driver, "right").await.0, 422, "{driver}");
    }
}

#[tokio::test]
async fn a_machine_is_found_by_whatever_names_it_alone() {
    let world = World::new();
    let one = world.enroll("Rack1-07").await;
    world.enroll("rack1-08").await;
    let api = admin(&world);
    for word in ["rack1-07", &one.to_string()[..8]] {
        let (status, _) =
            admin_request(&api, Method::GET, &format!("/admin/v1/nodes/{word}"), None).await;
        assert_eq!(status.as_u16(), 200, "{word}");
    }
    let (status, _) = admin_request(&api, Method::GET, "/admin/v1/nodes/rack1-0*", None).await;
    assert_eq!(status.as_u16(), 404);
}

/// The dashboard lists nodes through the Bare Metal API, so an operator can sign in as a user of
/// that API.
#[tokio::test]
async fn an_operator_without_the_token_signs_in_as_a_user_of_the_api() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = users(dir.path(), "secret");
    let world = World::with(|options| options.auth = Auth::HttpBasic(file));
    let operators = admin(&world);
    for (shown, status) in [
        (None, 401),
        (Some(basic("me:wrong")), 401),
        (Some(basic("me:secret")), 200),
        (Some("Bearer d4awn".to_owned()), 200),
    ] {
        let mut request = Request::get("/v1/nodes").header("host", "127.0.0.1:6386");
        if let Some(shown) = &shown {
            request = request.header("authorization", shown);
        }
        let request = request.body(Full::new(Bytes::new())).expect("valid");
        let response = handle_admin_request(&operators, &world.api, false, request).await;
        assert_eq!(response.status().as_u16(), status, "{shown:?}");
        // The challenge makes a browser prompt for credentials.
        assert_eq!(
            response.headers().contains_key("www-authenticate"),
            status == 401
        );
    }
    // Scripts on the conductor's host read from the admin API without a login.
    let request = Request::get("/admin/v1/fleet").body(Full::new(Bytes::new()));
    let response =
        handle_admin_request(&operators, &world.api, false, request.expect("valid")).await;
    assert_eq!(response.status(), 200);
}

/// The routes come from the OpenAPI document, so that a new one is covered too.
#[tokio::test]
async fn with_passwords_no_local_process_changes_anything_without_a_login() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = users(dir.path(), "secret");
    let world = World::with(|options| options.auth = Auth::HttpBasic(file));
    let operators = admin(&world);
    let status = async |method: &str, path: &str, login: Option<&str>| {
        let mut request = Request::builder().method(method).uri(path);
        if let Some(login) = login {
            request = request.header("authorization", login);
        }
        let request = request.body(Full::new(Bytes::new())).expect("valid");
        let response = handle_admin_request(&operators, &world.api, false, request).await;
        response.status().as_u16()
    };
    let (_, document) =
        admin_request(&operators, Method::GET, "/admin/v1/openapi.json", None).await;
    let document: Value = serde_json::from_slice(&document).expect("JSON");
    let mut changes = vec![("POST".to_owned(), "/admin/v1/bulk/sync".to_owned())];
    for (path, methods) in document["paths"].as_object().expect("paths") {
        let methods = methods.as_object().expect("methods").keys();
        let changing = methods.filter(|method| *method != "get");
        changes.extend(changing.map(|one| (one.to_uppercase(), path.replace(['{', '}'], ""))));
    }
    assert!(changes.len() > 30, "{changes:?}");
    for (method, path) in &changes {
        assert_eq!(status(method, path, None).await, 401, "{method} {path}");
    }
    for (login, expected) in [
        (basic("me:wrong"), 401),
        (basic("me:secret"), 404),
        ("Bearer d4awn".to_owned(), 404),
    ] {
        let found = status("DELETE", "/admin/v1/nodes/none/pin", Some(&login)).await;
        assert_eq!(found, expected, "{login}");
    }
    for path in [
        "/",
        "/metrics",
        "/metrics/machines",
        "/admin/v1/corrections",
    ] {
        assert_eq!(status("GET", path, None).await, 200, "{path}");
    }
}

#[tokio::test]
async fn with_keystone_the_admin_api_is_for_operators() {
    let world = crate::policies::world_with_policy_and_options("{}", |_| {}).await;
    let operators = admin(&world);
    let keystone = |roles| ("x-auth-token", roles);
    for (credentials, read, change, backup) in [
        (("accept", "*/*"), 401_u16, 401, 401),
        (keystone("admin,manager,member,reader@p1"), 403, 403, 403),
        (keystone("member,reader"), 200, 403, 401),
        (keystone("admin,member,reader"), 200, 404, 401),
        (("authorization", "Bearer d4awn"), 200, 404, 200),
    ] {
        // `view` is the expected status for the dashboard, the metrics and the fleet view. These
        // are refused only to a caller whose Keystone token lacks the permission; a caller without
        // credentials gets them.
        let view = if read == 403 { read } else { 200 };
        let enroll = if change == 404 { 400 } else { change };
        for (method, path, expected) in [
            ("GET", "/", view),
            ("GET", "/page/app.js", view),
            ("GET", "/metrics", view),
            ("GET", "/metrics/machines", view),
            ("GET", "/admin/v1/fleet", view),
            (
                "GET",
                "/admin/v1/nodes/none/redfish?path=/redfish/v1",
                if read == 200 { 404 } else { read },
            ),
            ("DELETE", "/admin/v1/nodes/none/pin", change),
            ("GET", "/admin/v1/cluster/backup", backup),
            // An authorized caller gets 400, because the request has no body.
            ("POST", "/admin/v1/bulk/off", read.max(400)),
            ("POST", "/admin/v1/enroll", enroll),
            ("POST", "/admin/v1/bulk/passwords", enroll),
            ("POST", "/admin/v1/enroll/preview", enroll),
            (
                "POST",
                "/admin/v1/bulk/sync",
                if change == 404 { 400 } else { change },
            ),
        ] {
            let request = Request::builder().method(method).uri(path);
            let request = request.header(credentials.0, credentials.1);
            let request = request.body(Full::new(Bytes::new())).expect("valid");
            let response = handle_admin_request(&operators, &world.api, false, request).await;
            assert_eq!(response.status(), expected, "{path} with {credentials:?}");
        }
    }
}

#[tokio::test]
async fn a_pattern_for_names_selects_no_node_by_its_uuid() {
    let world = World::new();
    world.enroll("db-1").await;
    let web = json!({"driver": "fake-hardware", "name": "web-1", "uuid": "db7f0000-0000-4000-8000-000000000000"});
    world.post("/v1/nodes", web).await.expect(201);
    let api = admin(&world);
    for (pattern, name) in [("db*", "db-1"), ("db7f*", "web-1")] {
        let found = get(&api, &format!("/admin/v1/fleet?select={pattern}")).await;
        assert_eq!(found["name"], json!([name]));
    }
}
