//! The stable interfaces for programs: the admin API, the metrics, and the JSON output of commands.

#[path = "../../../../../tests/contract/kept.rs"]
pub(crate) mod kept;

use crate::admin::{admin, admin_request, get};
use crate::world::World;
use axum::body::Bytes;
use axum::http::{Method, Request};
use baton_api::{AdminApi, ServeOptions, serve};
use baton_cli::{FleetCommand, MembersCommand};
use baton_model::command::NodeChange;
use baton_model::node::record::Fault;
use clap::{Parser, Subcommand};
use http_body_util::{BodyExt as _, Full};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use tokio::net::TcpListener;

/// Replaces references by their targets, and merges alternatives: a field is required only if all
/// objects among them require it.
fn resolved(schema: &Value, document: &Value) -> Value {
    let mut all = Value::Object(schema.as_object().cloned().unwrap_or_default());
    for key in ["items", "additionalProperties"] {
        if schema[key].is_object() || schema[key] == true {
            all[key] = resolved(&schema[key], document);
        }
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        all["properties"][name] = resolved(field, document);
    }
    let target = schema["$ref"]
        .as_str()
        .map(|path| document.pointer(&path[1..]).expect("a component"));
    let parts = target
        .into_iter()
        .chain(list(&schema["anyOf"]))
        .chain(list(&schema["oneOf"]));
    let parts: Vec<Value> = parts.map(|part| resolved(part, document)).collect();
    let mut required = list(&schema["required"]).to_vec();
    for part in &parts {
        if all["type"].is_null() {
            all["type"] = part["type"].clone();
        } else if !part["type"].is_null() && all["type"] != part["type"] {
            all["type"] = json!([kind(&all), kind(part)]);
        }
        for (name, field) in part["properties"].as_object().into_iter().flatten() {
            all["properties"][name] = field.clone();
            let mut objects = parts.iter().filter(|one| one["type"] != "null");
            if objects.all(|one| list(&one["required"]).contains(&json!(name))) {
                required.push(json!(name));
            }
        }
    }
    all["required"] = required.into();
    all
}

/// Describes the type of a schema, such as `string or null`.
fn kind(schema: &Value) -> String {
    let kinds = match &schema["type"] {
        Value::Array(kinds) => kinds.iter().filter_map(Value::as_str).collect(),
        one => vec![one.as_str().unwrap_or("anything")],
    };
    kinds.join(" or ")
}

/// Lists the fields of a schema with their types, as in `live.queued: integer`. Optional fields
/// have a `?`.
fn fields(schema: &Value, path: &str, out: &mut Vec<String>) {
    if !path.is_empty() {
        out.push(format!("{path}: {}", kind(schema)));
    }
    if schema["items"].is_object() {
        fields(&schema["items"], &format!("{path}[]"), out);
    }
    if schema["additionalProperties"].is_object() {
        fields(&schema["additionalProperties"], &below(path, "*"), out);
    }
    let required: Vec<&str> = list(&schema["required"])
        .iter()
        .filter_map(Value::as_str)
        .collect();
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let mark = if required.contains(&name.as_str()) {
            ""
        } else {
            "?"
        };
        fields(field, &below(path, &format!("{name}{mark}")), out);
    }
}

/// Joins `live` and `queued` to `live.queued`.
fn below(path: &str, name: &str) -> String {
    let dot = if path.is_empty() { "" } else { "." };
    format!("{path}{dot}{name}")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns a valid value for the field `name`. An object has only its required fields.
fn example(name: &str, schema: &Value) -> Value {
    match kind(schema).split(' ').next() {
        Some("integer") => json!(1),
        Some("boolean") => json!(true),
        Some("anything") => json!("all"),
        Some("array") => json!([]),
        Some("object") => {
            let needed = list(&schema["required"]).iter().filter_map(Value::as_str);
            let field = |name: &str| (name.to_owned(), example(name, &schema["properties"][name]));
            needed.map(field).collect::<Map<_, _>>().into()
        }
        _ if name == "instances" => json!("all"),
        _ if name == "action" => json!("set"),
        _ => json!("c1"),
    }
}

/// Returns valid bodies for a schema: one with only the required fields, and one more for each
/// optional field.
fn bodies(schema: &Value) -> Vec<Value> {
    let all = schema["properties"].as_object().expect("an object");
    let needed = example("", schema);
    let with = |(name, schema): (&String, &Value)| {
        let mut body = needed.clone();
        body[name] = example(name, schema);
        body
    };
    all.iter().map(with).chain([needed.clone()]).collect()
}

/// Whether the admin endpoint accepts the request in `line`, which has a method, a path and
/// optionally a body. A response that the named resource does not exist counts as accepted.
async fn is_known(api: &AdminApi, line: &str) -> bool {
    let mut parts = line.splitn(3, ' ');
    let method = parts
        .next()
        .and_then(|word| Method::from_bytes(word.as_bytes()).ok());
    let (Some(method), Some(path)) = (method, parts.next()) else {
        return false;
    };
    let body = parts
        .next()
        .map(|body| serde_json::from_str(body).expect("JSON"));
    let path = path.replace("{node}", "one").replace("{host}", "rack-1");
    let (status, response) = admin_request(api, method, &path, body).await;
    let text = String::from_utf8_lossy(&response).into_owned();
    !matches!(status.as_u16(), 400 | 405) && !text.contains("Unknown path")
}

#[tokio::test]
async fn the_admin_api_keeps_its_requests_and_fields() {
    let (_world, api) = small_cluster().await;
    let document = get(&api, "/admin/v1/openapi.json").await;
    let mut today = BTreeSet::new();
    for (path, methods) in document["paths"].as_object().expect("an object") {
        for (method, operation) in methods.as_object().expect("an object") {
            let line = format!("{} {path}", method.to_uppercase());
            let content = &operation["requestBody"]["content"]["application/json"]["schema"];
            if content.is_object() {
                let bodies = bodies(&resolved(content, &document)).into_iter();
                today.extend(bodies.map(|body| format!("{line} {body}")));
            } else {
                today.insert(line.clone());
            }
            let parameters = list(&operation["parameters"]).iter();
            let query = parameters.filter(|one| one["in"] == "query");
            today.extend(
                query.map(|one| format!("{line} ?{}", one["name"].as_str().expect("a name"))),
            );
            for (form, content) in operation["responses"]["200"]["content"]
                .as_object()
                .into_iter()
                .flatten()
            {
                let mut response_fields = Vec::new();
                let schema = resolved(&content["schema"], &document);
                fields(&schema, "", &mut response_fields);
                let form = if form == "application/json" {
                    String::new()
                } else {
                    format!("{form} ")
                };
                today.extend(
                    response_fields
                        .into_iter()
                        .map(|field| format!("{line} -> {form}{field}")),
                );
            }
        }
    }
    // A request body that an earlier version accepted must still be accepted, even if the OpenAPI
    // description no longer has it.
    let text = include_str!("../../../../../tests/contract/admin-api.txt");
    let mut known = BTreeSet::new();
    for line in text.lines().filter(|line| line.contains(" {")) {
        // These requests refuse a sample for its values: it has no node, no file of passwords, or
        // no path of a field.
        let has_useless_sample = [
            "/rollouts {",
            "/passwords/preview {\"action\":\"set\"",
            "/fleet {\"fields\"",
        ]
        .iter()
        .any(|request| line.contains(request));
        if is_known(&api, line).await || has_useless_sample && today.contains(line) {
            known.insert(line);
        }
    }
    kept::keep("admin-api.txt", &today, |line| {
        if line.contains(" {") {
            known.contains(line)
        } else {
            today.contains(line)
        }
    });
}

/// Returns a small cluster with nodes in various conditions, such as in maintenance or with a
/// fault.
pub(crate) async fn small_cluster() -> (World, AdminApi) {
    let world = World::new();
    let id = world.enroll("one").await;
    world.enroll("two").await;
    world
        .put("/v1/nodes/two/maintenance", json!({}))
        .await
        .expect(202);
    let faulty = world.enroll("four").await;
    let fault = NodeChange::EnterMaintenance {
        fault: Fault::Power,
        reason: "no answer".into(),
    };
    world.cluster.act(faulty, vec![fault]);
    world.cluster.begin_power_off(id);
    let api = admin(&world);
    (world, api)
}

#[tokio::test]
async fn metrics_keep_their_names_and_labels() {
    let (_world, api) = small_cluster().await;
    let (_, text) = admin_request(&api, Method::GET, "/metrics", None).await;
    let text = String::from_utf8_lossy(&text);
    let kinds: BTreeMap<&str, &str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '))
        .collect();
    let mut today: BTreeSet<String> = kinds
        .iter()
        .map(|(name, kind)| format!("{name} is a {kind}"))
        .collect();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        // Histogram buckets are not part of the contract: dashboards do not name them.
        let series = line.rsplit_once(' ').expect("a value").0;
        let series = series.split("{le=").next().expect("a name");
        today.insert(series.to_owned());
    }
    kept::keep("metrics.txt", &today, |line| today.contains(line));
}

#[derive(Parser)]
struct Line {
    #[command(subcommand)]
    command: TestedCommand,
}

#[derive(Subcommand)]
enum TestedCommand {
    #[command(flatten)]
    Fleet(FleetCommand),
    #[command(subcommand)]
    Cluster(MembersCommand),
}

/// Adds the path and JSON type of each field in `value` to `out`.
fn sample(value: &Value, path: &str, out: &mut BTreeMap<String, &'static str>) {
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    if !path.is_empty() {
        out.insert(path.to_owned(), kind);
    }
    for item in list(value) {
        sample(item, &format!("{path}[]"), out);
    }
    for (name, inner) in value.as_object().into_iter().flatten() {
        sample(inner, &below(path, name), out);
    }
}

#[tokio::test]
async fn json_for_programs_keeps_its_fields() {
    let (world, api) = small_cluster().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    let (served, options) = (api.clone(), ServeOptions::default());
    let handler = move |request| {
        let api = served.clone();
        async move { api.handle(request).await }
    };
    let server = tokio::spawn(serve(listener, handler, options, std::future::pending()));
    let mut today = BTreeMap::new();
    let mut record = |from: &str, document: &Value| {
        let mut fields = BTreeMap::new();
        sample(document, "", &mut fields);
        let fields = fields.into_iter();
        today.extend(fields.map(|(path, kind)| (format!("{from}: {path}"), kind)));
    };
    for line in [
        "status --json",
        "node one --json",
        "lock list --json",
        "corrections --json",
        "rack --json",
        "cluster status --json",
    ] {
        let args = ["baton"]
            .into_iter()
            .chain(line.split(' '))
            .chain(["--admin", &address]);
        let printed = Mutex::new(String::new());
        let print = |text: &str| printed.lock().expect("fine").push_str(text);
        match Line::parse_from(args).command {
            TestedCommand::Fleet(command) => command
                .run(&print, &|_| {}, |_| Ok(()), |_| unreachable!())
                .await
                .expect("it answers"),
            TestedCommand::Cluster(command) => print(&command.run().await.expect("it answers")),
        }
        let printed = printed.into_inner().expect("fine");
        let printed = serde_json::from_str(&printed).expect("JSON and nothing else");
        record(&format!("baton {line}"), &printed);
    }
    server.abort();

    let request = Request::get("/admin/v1/watch").body(Full::new(Bytes::new()));
    let mut body = api.handle(request.expect("valid")).await.into_body();
    let mut next = async |wanted: &str| loop {
        let frame = body.frame().await.expect("not over").expect("no error");
        let text = String::from_utf8(frame.into_data().expect("data").to_vec()).expect("UTF-8");
        let payload = text.strip_prefix(&format!("event: {wanted}\ndata: "));
        if let Some(data) = payload {
            return serde_json::from_str(data.trim()).expect("JSON");
        }
    };
    world.enroll("three").await;
    record("event node", &next("node").await);
    world.delete("/v1/nodes/three").await.expect(204);
    record("event gone", &next("gone").await);
    let lines = today
        .iter()
        .map(|(path, kind)| format!("{path} {kind}"))
        .collect();
    kept::keep("json.txt", &lines, |line| {
        let (path, kind) = line.rsplit_once(' ').unwrap_or_default();
        // A field that was null in an earlier version's sample may have a value now.
        today
            .get(path)
            .is_some_and(|now| *now == kind || kind == "null")
    });
}
