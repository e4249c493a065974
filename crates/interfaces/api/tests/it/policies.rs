//! Authorization with the rules of a policy file. The fake Keystone parses each token as a
//! description of its user.

use crate::world::{TestResponse, World};
use axum::http::Method;
use baton_api::{ApiOptions, Auth, Policy, compatibility};
use baton_config::sections::KeystoneSection;
use baton_config::{Config, Environment};
use baton_model::command::NodeChange;
use baton_model::ids::NodeId;
use serde_json::{Value, json};
use std::fmt::Write as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// Returns Keystone's response for a token of the form `ROLE,ROLE@PROJECT/DOMAIN`, where `DOMAIN`
/// is the user's domain. `/DOMAIN` is optional. Without `@PROJECT` the token has system scope.
fn token(text: &str) -> Value {
    let (text, domain) = text.split_once('/').unwrap_or((text, "default"));
    let (roles, project) = text.split_once('@').unwrap_or((text, ""));
    let roles: Vec<Value> = roles
        .split(',')
        .map(|role| json!({"id": role, "name": role}))
        .collect();
    let named = |name: &str| json!({"id": name, "name": name});
    let mut user = named("eve");
    user["domain"] = named(domain);
    let mut token = json!({"user": user, "roles": roles});
    if project.is_empty() {
        token["system"] = json!({"all": true});
    } else {
        token["project"] = named(project);
        token["project"]["domain"] = named("default");
    }
    json!({ "token": token })
}

async fn serve_token(mut stream: TcpStream) -> std::io::Result<()> {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        request.push(stream.read_u8().await?);
    }
    let request = String::from_utf8_lossy(&request);
    let header = request
        .lines()
        .find_map(|line| line.strip_prefix("x-subject-token: "));
    let body = token(header.expect("a token")).to_string();
    let head = format!(
        "HTTP/1.1 200 OK\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
        body.len()
    );
    stream.write_all((head + &body).as_bytes()).await
}

/// Returns a cluster with Keystone authentication and these policy rules.
async fn world_with_policy(rules: &str) -> World {
    world_with_policy_and_options(rules, |_| {}).await
}

/// Like `world_with_policy`, with changed options.
pub(crate) async fn world_with_policy_and_options(
    rules: &str,
    change: impl FnOnce(&mut ApiOptions),
) -> World {
    world_at_level(baton_model::level::LEVEL, rules, change).await
}

pub(crate) fn policy_of(rules: &str) -> Policy {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), rules).expect("written");
    let mut config = Config::load(None, &Environment::empty()).expect("valid");
    config.oslo_policy.policy_file = Some(file.path().to_owned());
    Policy::load(&config).expect("good rules")
}

pub(crate) async fn world_at_level(
    level: u32,
    rules: &str,
    change: impl FnOnce(&mut ApiOptions),
) -> World {
    let keystone = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = keystone.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((stream, _)) = keystone.accept().await {
            tokio::spawn(serve_token(stream));
        }
    });
    World::at_level(level, policy_of(rules), |options| {
        options.auth = Auth::Keystone(KeystoneSection {
            auth_url: Some(format!("http://{address}")),
            ..KeystoneSection::default()
        });
        change(options);
    })
}

pub(crate) async fn request_as(
    world: &World,
    who: &str,
    method: Method,
    path: &str,
    body: Value,
) -> TestResponse {
    let headers = [
        ("x-openstack-ironic-api-version", "1.112"),
        ("x-auth-token", who),
    ];
    let body = match body {
        Value::Null => String::new(),
        body => body.to_string(),
    };
    world.raw(method, path, &headers, body).await
}

pub(crate) const ADMIN: &str = "admin,manager,member,reader";
const MEMBER: &str = "member,reader";

/// Creates a node with these fields, using the token `who`. Returns its UUID.
async fn node(world: &World, who: &str, fields: Value) -> String {
    let mut body = json!({"driver": "fake-hardware"});
    let all = body.as_object_mut().expect("an object");
    all.extend(fields.as_object().expect("an object").clone());
    let made = request_as(world, who, Method::POST, "/v1/nodes", body).await;
    let made = made.expect(201).json();
    made["uuid"].as_str().expect("a uuid").to_owned()
}

async fn provision(world: &World, who: &str, node: &str, body: Value) -> TestResponse {
    let path = format!("/v1/nodes/{node}/states/provision");
    request_as(world, who, Method::PUT, &path, body).await
}

#[tokio::test]
async fn secrets_in_urls_and_settings_are_for_those_who_may_write_them() {
    let world = world_with_policy("{}").await;
    let url = "http://u:hunter2@h/disk?sig=hunter3";
    let fields = json!({"owner": "p1", "lessee": "p2", "instance_info": {"image_source": url}});
    let id = node(&world, ADMIN, fields).await;
    let settings = json!({"settings": [{"name": "AdminPassword", "value": "hunter4"}]});
    let step =
        json!({"interface": "bios", "step": "apply_configuration", "args": settings, "order": 1});
    let runbook = json!({"name": "CUSTOM_R", "steps": [step], "owner": "p2"});
    let made = request_as(&world, ADMIN, Method::POST, "/v1/runbooks", runbook).await;
    made.expect(201);
    let masked = "http://******@h/disk?******";
    for (who, source, setting) in [
        (ADMIN, url, "hunter4"),
        ("manager,member,reader@p2", url, "hunter4"),
        ("reader@p2", masked, "******"),
        ("reader", masked, "******"),
    ] {
        let get = async |path: &str| {
            request_as(&world, who, Method::GET, path, Value::Null)
                .await
                .json()
        };
        let shown = get(&format!("/v1/nodes/{id}")).await;
        assert_eq!(shown["instance_info"]["image_source"], source, "{who}");
        let args = &get("/v1/runbooks/CUSTOM_R").await["steps"][0]["args"];
        assert_eq!(args["settings"][0]["value"], setting, "{who}");
    }
    // Users of a project see no URLs in the history, because an entry can be from a previous owner
    // or lessee.
    let error = NodeChange::LastError(Some(format!("no image at {url}").into()));
    world.cluster.act(NodeId(id.parse().unwrap()), vec![error]);
    let path = format!("/v1/nodes/{id}/history?detail=true");
    for (who, shown) in [(ADMIN, masked), ("reader@p1", "http://******")] {
        let rows = request_as(&world, who, Method::GET, &path, Value::Null).await;
        // The first row says who has created the node.
        let event = &rows.json()["history"][1]["event"];
        assert_eq!(*event, format!("no image at {shown}"));
    }
}

#[tokio::test]
async fn the_volume_connectors_of_a_project_go_with_its_lease() {
    let world = world_with_policy("").await;
    let id = node(&world, ADMIN, json!({"owner": "green", "lessee": "blue"})).await;
    let off = baton_model::node::power::PowerState::Off;
    world.power(NodeId(id.parse().expect("a uuid")), off);
    let (blue, green) = ("manager,member,reader@blue", "manager,member,reader@green");
    let (all, lessee) = ("/v1/volume/connectors", format!("/v1/nodes/{id}"));
    for (who, name) in [(ADMIN, "operator"), (green, "owner"), (blue, "lessee")] {
        let body = json!({"node_uuid": id, "type": "iqn", "connector_id": name});
        let made = request_as(&world, who, Method::POST, all, body).await;
        let made = made.expect(201).json();
        assert!(!made.to_string().contains("authors"), "{made}");
        // baton records who set a connector's values (the author). An edit of `extra` by another
        // caller does not change the author.
        let remark = json!([{"op": "add", "path": "/extra/a", "value": 1}]);
        let path = format!("{all}/{}", made["uuid"].as_str().expect("a uuid"));
        let other = if who == blue { ADMIN } else { blue };
        request_as(&world, other, Method::PATCH, &path, remark)
            .await
            .expect(200);
    }
    let red = json!([{"op": "add", "path": "/lessee", "value": "red"}]);
    request_as(&world, ADMIN, Method::PATCH, &lessee, red)
        .await
        .expect(200);
    let left = request_as(&world, ADMIN, Method::GET, all, Value::Null)
        .await
        .json();
    let left = left["connectors"].as_array().expect("a list").iter();
    let left: Vec<_> = left.map(|one| &one["connector_id"]).collect();
    assert_eq!(left, ["operator", "owner"]);
}

#[tokio::test]
async fn steps_can_be_left_to_runbooks() {
    let world = world_with_policy(
        "baremetal:node:set_provision_state:clean_steps: '!'\n\
         baremetal:node:set_provision_state:service_steps: rule:system_admin\n\
         baremetal:step:execute:bios.factory_reset: rule:system_admin\n",
    )
    .await;
    let id = node(&world, ADMIN, json!({"name": "a", "owner": "p1"})).await;
    provision(&world, ADMIN, &id, json!({"target": "manage"}))
        .await
        .expect(202);
    let step = json!({"interface": "bios", "step": "factory_reset", "args": {}});
    let clean = json!({"target": "clean", "clean_steps": [step]});
    for who in [ADMIN, MEMBER, "member,reader@p1"] {
        let refused = provision(&world, who, &id, clean.clone()).await.expect(403);
        assert!(refused.fault().contains("clean_steps"), "{refused:?}");
    }
    // An operator's runbook can run a step that the policy refuses to the caller. A project's own
    // runbook cannot.
    let put = format!("/v1/nodes/{id}/traits");
    let traits = json!({"traits": ["CUSTOM_WIPE", "CUSTOM_OURS"]});
    request_as(&world, ADMIN, Method::PUT, &put, traits)
        .await
        .expect(204);
    let mut ordered = step.clone();
    ordered["order"] = 1.into();
    for (who, name, public) in [
        (ADMIN, "CUSTOM_WIPE", true),
        ("manager,member,reader@p1", "CUSTOM_OURS", false),
    ] {
        let mut body = json!({"name": name, "steps": [ordered]});
        if public {
            body["public"] = true.into();
        }
        request_as(&world, who, Method::POST, "/v1/runbooks", body)
            .await
            .expect(201);
    }
    let with = |name: &str| json!({"target": "clean", "runbook": name});
    let ours = "manager,member,reader@p1";
    let refused = provision(&world, ours, &id, with("CUSTOM_OURS")).await;
    assert!(refused.expect(403).fault().contains("factory_reset"));
    provision(&world, MEMBER, &id, with("CUSTOM_WIPE"))
        .await
        .expect(202);
}

#[tokio::test]
async fn callers_excluded_by_not_are_refused() {
    let world = world_with_policy(
        "baremetal:node:set_power_state: role:member and not user_domain_id:contractors\n\
         baremetal:node:set_boot_device: role:member and not 'critical':%(node.owner)s\n",
    )
    .await;
    let id = node(&world, ADMIN, json!({"owner": "critical"})).await;
    let other = node(&world, ADMIN, json!({"owner": "p1"})).await;
    let power = async |who: &str, id: &str| {
        let path = format!("/v1/nodes/{id}/states/power");
        request_as(
            &world,
            who,
            Method::PUT,
            &path,
            json!({"target": "power on"}),
        )
        .await
    };
    power("member,reader/contractors", &id).await.expect(403);
    power("member,reader@p1/contractors", &other)
        .await
        .expect(403);
    power("member,reader", &id).await.expect(202);
    power("member,reader@p1", &other).await.expect(202);
    // A rule on the node's owner also applies to callers who may see all nodes.
    let boot = async |id: &str| {
        let path = format!("/v1/nodes/{id}/management/boot_device");
        let device = json!({"boot_device": "pxe"});
        request_as(&world, MEMBER, Method::PUT, &path, device).await
    };
    boot(&id).await.expect(403);
    boot(&other).await.expect(204);
}

/// If the policy limits callers to the resources of their own project, no route gives them access
/// to other resources.
#[tokio::test]
async fn every_route_checks_the_owner() {
    let mut rules = String::new();
    for action in Policy::default().actions() {
        let own = ["node", "allocation", "runbook"].map(|of| format!("project_id:%({of}.owner)s"));
        writeln!(rules, "{action}: {}", own.join(" or ")).expect("a string");
    }
    let world = world_with_policy(&rules).await;
    let foreign = node(&world, "reader@p2", json!({"name": "foreign"})).await;
    for row in compatibility().lines() {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let [_, method, path, ..] = cells[..] else {
            continue;
        };
        let Ok(method) = method.parse::<Method>() else {
            continue;
        };
        if !path.starts_with("`/v1/") {
            continue;
        }
        let path = path.trim_matches('`').replace("{node}", &foreign);
        let body = if method.is_safe() || method == Method::DELETE {
            Value::Null
        } else {
            json!({"target": "power on"})
        };
        let got = request_as(&world, "reader@p1", method.clone(), &path, body).await;
        let text = String::from_utf8_lossy(&got.body);
        let is_leaked = text.contains("\"name\":\"foreign\"") || text.contains("power_state");
        let is_done = !method.is_safe() && got.status.is_success();
        assert!(!is_leaked && !is_done, "{method} {path}: {got:?}");
        if path.contains(&foreign) && !path.contains("heartbeat") {
            assert!(!got.status.is_success(), "{method} {path}: {got:?}");
        }
    }
}

#[tokio::test]
async fn the_link_to_a_bmc_is_only_for_those_who_may_see_its_address() {
    let world = world_with_policy("baremetal:node:get:driver_info: rule:system_admin\n").await;
    let fields =
        json!({"owner": "p1", "console_interface": "redfish-graphical", "console_enabled": true});
    let path = format!(
        "/v1/nodes/{}/states/console",
        node(&world, ADMIN, fields).await
    );
    for (who, url) in [(ADMIN, Some("https://bmc/")), ("member,reader@p1", None)] {
        let shown = request_as(&world, who, Method::GET, &path, Value::Null).await;
        assert_eq!(shown.expect(200).json()["console_info"]["url"], json!(url));
    }
}

#[tokio::test]
async fn reading_a_console_and_typing_on_it_are_two_rights() {
    let world = world_with_policy("baremetal:node:set_console_state: rule:system_admin\n").await;
    let id = node(&world, ADMIN, json!({"owner": "p1", "lessee": "p2"})).await;
    let path = |end: &str| format!("/v1/nodes/{id}/states/console/{end}");
    // An authorized caller gets 400, because the console is not enabled.
    for (who, reads, types) in [
        (ADMIN, 400, 400),
        ("member,reader@p1", 400, 403),
        ("reader", 403, 403),
        ("member,reader@p2", 403, 403),
        ("member,reader@p3", 404, 403),
    ] {
        for end in ["output", "history"] {
            request_as(&world, who, Method::GET, &path(end), Value::Null)
                .await
                .expect(reads);
        }
        let keys = json!({"cursor": "1-0", "keystrokes": "x"});
        request_as(&world, who, Method::POST, &path("input"), keys)
            .await
            .expect(types);
    }
}
