//! Tests `baton import` with a second baton in Ironic's place. `oracle.rs` has the real Ironic.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod login;
mod whole_nodes;

use crate::support::{BATON, Dev, Running, eventually, exchange, get};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use tempfile::TempDir;

const COLLECTIONS: [&str; 10] = [
    "nodes?detail=true&include_children=true",
    "ports?detail=true",
    "portgroups?detail=true",
    "volume/connectors?detail=true",
    "volume/targets?detail=true",
    "allocations",
    "chassis?detail=true",
    "deploy_templates?detail=true",
    "runbooks?detail=true",
    "inspection_rules?detail=true",
];

/// Times, links, and what each conductor notes for itself or reads from its own fake machine.
#[rustfmt::skip] // one topic per line
const NOT_COMPARED: [&str; 13] = [
    "created_at", "updated_at", "provision_updated_at",
    "links", "nodes", "ports", "portgroups", "states", "volume",
    "conductor", "reservation", "driver_internal_info", "power_state",
];

/// The requests that set every field of every kind of record.
fn every_field() -> Vec<(String, String, Value)> {
    serde_json::from_str(include_str!("../../../scripts/oracle/every_field.json")).unwrap()
}

/// Sends a request, and returns its whole response, also if that is an error.
pub(crate) fn forward(port: u16, request_line: &str, body: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    write!(
        stream,
        "{request_line} HTTP/1.0\r\nhost: 127.0.0.1\r\ncontent-type: application/json\r\n\
         x-openstack-ironic-api-version: latest\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )?;
    io::read_to_string(stream)
}

fn response(status: u16, body: &Value) -> Option<String> {
    Some(format!("HTTP/1.0 {status} \r\n\r\n{body}"))
}

fn error(status: u16) -> Option<String> {
    response(
        status,
        &json!({"error_message": {"faultstring": format!("error {status}")}}),
    )
}

/// Decides about a request, given the server's port, the method and path, and the body. `None`
/// forwards the request.
type Hook = Box<dyn FnMut(u16, &str, &str) -> Option<String> + Send>;

/// Starts a proxy in front of `port`, and returns its address.
pub(crate) fn proxy(port: u16, hook: Arc<Mutex<Hook>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serve = move |mut stream: TcpStream| {
        let mut reader = BufReader::new(&stream);
        let lines = (&mut reader).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let line = head.first()?.strip_suffix(" HTTP/1.1")?;
        let length = head
            .iter()
            .find_map(|line| line.strip_prefix("content-length: "));
        let length = length.map_or(0, |length| length.parse().unwrap());
        let body = io::read_to_string(reader.take(length)).ok()?;
        let own = hook.lock().unwrap()(port, line, &body);
        let response = own.or_else(|| forward(port, line, &body).ok())?;
        stream.write_all(response.as_bytes()).ok()
    };
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // A killed client leaves a request unfinished.
            serve(stream);
        }
    });
    address
}

/// One cluster without machines.
struct Side {
    dev: Dev,
    _data: TempDir,
}

impl Side {
    fn start() -> Self {
        let data = tempfile::tempdir().unwrap();
        let dev = Dev::start_with(0, data.path(), &["--conductors", "1"]);
        Self { dev, _data: data }
    }

    fn send(&self, method: &str, path: &str, body: &Value) {
        let port = self.dev.api(1);
        if method == "settle" {
            let is_done =
                |node: &Value| node["provision_state"] == *body && node["reservation"].is_null();
            eventually("the state", || get(port, path).filter(is_done));
        } else {
            let response = forward(port, &format!("{method} {path}"), &body.to_string()).unwrap();
            assert!(
                response[9..].starts_with('2'),
                "{method} {path}: {response}"
            );
        }
    }

    fn node(&self, name: &str) -> Option<Value> {
        get(self.dev.api(1), &format!("/v1/nodes/{name}"))
    }

    /// Creates a node with the given further fields, and makes it `active`.
    fn instance(&self, name: &str, mut fields: Value) {
        fields["name"] = name.into();
        fields["driver"] = "fake-hardware".into();
        self.send("POST", "/v1/nodes", &fields);
        let path = format!("/v1/nodes/{name}");
        for (verb, state) in [("manage", "manageable"), ("adopt", "active")] {
            self.send(
                "PUT",
                &format!("{path}/states/provision"),
                &json!({"target": verb}),
            );
            self.send("settle", &path, &state.into());
        }
    }

    fn set(&self, name: &str, path: &str, value: Value) {
        let patch = json!([{"op": "add", "path": path, "value": value}]);
        self.send("PATCH", &format!("/v1/nodes/{name}"), &patch);
    }

    /// Returns the value of each field of each record, by collection, UUID and field.
    fn records(&self) -> BTreeMap<(&'static str, String, String), Value> {
        let mut all = BTreeMap::new();
        for query in COLLECTIONS {
            let collection = query.split('?').next().unwrap();
            let list = get(self.dev.api(1), &format!("/v1/{query}")).unwrap();
            for record in list[collection.rsplit('/').next().unwrap()]
                .as_array()
                .unwrap()
            {
                let uuid = record["uuid"].as_str().unwrap();
                for (key, value) in record.as_object().unwrap() {
                    let mut value = value.clone();
                    if let ("traits", Value::Array(traits)) = (key.as_str(), &mut value) {
                        traits.sort_by_key(Value::to_string);
                    }
                    all.insert((collection, uuid.to_owned(), key.clone()), value);
                }
            }
        }
        all.retain(|(_, _, key), _| !NOT_COMPARED.contains(&key.as_str()));
        all
    }

    #[track_caller]
    fn assert_has(&self, expected: &BTreeMap<(&'static str, String, String), Value>) {
        let found = self.records();
        for place in expected.keys().chain(found.keys()) {
            assert_eq!(found.get(place), expected.get(place), "{place:?}");
        }
    }
}

/// Both sides, each behind a proxy that only `baton import` uses.
struct Both {
    ironic: Side,
    baton: Side,
    addresses: [String; 2],
    hook: Arc<Mutex<Hook>>,
    /// Where the command runs.
    directory: tempfile::TempDir,
}

impl Both {
    fn start() -> Self {
        let (ironic, baton) = (Side::start(), Side::start());
        let hook: Arc<Mutex<Hook>> = Arc::new(Mutex::new(Box::new(|_, _, _| None)));
        let addresses =
            [ironic.dev.api(1), baton.dev.admin(1)].map(|port| proxy(port, hook.clone()));
        Self {
            ironic,
            baton,
            addresses,
            hook,
            directory: tempfile::tempdir().unwrap(),
        }
    }

    fn hook(&self, hook: impl FnMut(u16, &str, &str) -> Option<String> + Send + 'static) {
        *self.hook.lock().unwrap() = Box::new(hook);
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let [ironic, baton] = &self.addresses;
        let mut command = Command::new(BATON);
        command.args(["import", &format!("http://{ironic}"), "--admin", baton]);
        command.args(arguments).current_dir(&self.directory);
        command
    }

    /// Runs the import, checks its exit code, and returns all that it has printed.
    #[track_caller]
    fn import(&self, arguments: &[&str], code: i32) -> String {
        let output = self.command(arguments).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {text}");
        text
    }

    /// Kills the import when the servers have carried out this many of its changes. Returns false
    /// if the import makes fewer.
    fn interrupt(&self, argument: &str, changes: usize) -> bool {
        let count = Arc::new(AtomicUsize::new(0));
        let counted = count.clone();
        self.hook(move |port, line, body| {
            if counted.load(Ordering::SeqCst) == changes {
                return Some(String::new());
            }
            let response = forward(port, line, body).ok();
            counted.fetch_add(usize::from(!line.starts_with("GET")), Ordering::SeqCst);
            response
        });
        let mut import = Running(
            self.command(&[argument])
                .stdout(Stdio::null())
                .spawn()
                .unwrap(),
        );
        let is_due = || count.load(Ordering::SeqCst) == changes;
        eventually("the change or the end", || {
            (is_due() || import.0.try_wait().unwrap().is_some()).then_some(())
        });
        drop(import);
        // A proxy serves its connections in order, so no request of the import is left after these.
        for address in &self.addresses {
            let port = address.rsplit(':').next().unwrap().parse().unwrap();
            exchange(port, "GET", "/v1/", "");
        }
        self.hook(|_, _, _| None);
        is_due()
    }
}

#[test]
fn every_field_of_every_record_is_imported() {
    let both = Both::start();
    let requests = every_field();
    for (method, path, body) in &requests {
        both.ironic.send(method, path, body);
    }
    // The API's tables decide which fields exist, and which of them a request can set.
    let port = both.ironic.dev.api(1);
    for (collection, uuid, key) in both.ironic.records().into_keys() {
        let path = format!("/v1/{collection}");
        let is_set = requests.iter().any(|(_, target, body)| {
            let text = format!("{target}\"{body}");
            let is_named =
                text.contains(&format!("\"{key}\":")) || text.contains(&format!("/{key}\""));
            target.starts_with(&path) && is_named
        });
        if !is_set {
            let post = forward(
                port,
                &format!("POST {path}"),
                &json!({&key: null}).to_string(),
            );
            let patch = json!([{"op": "remove", "path": format!("/{key}")}]).to_string();
            let patch = forward(port, &format!("PATCH {path}/{uuid}"), &patch);
            assert!(
                post.unwrap().contains("was unexpected") && patch.unwrap().contains("Cannot patch"),
                "set `{key}` of {collection} in every_field.json, to a value that is not its default"
            );
        }
    }
    // Ironic attaches a VIF only with Neutron, so this is not in the file.
    both.ironic
        .instance("wired", json!({"network_interface": "flat"}));
    let node = both.ironic.node("wired").unwrap()["uuid"].clone();
    both.ironic.send(
        "POST",
        "/v1/ports",
        &json!({"node_uuid": node, "address": "52:54:00:00:02:01"}),
    );
    both.ironic
        .send("POST", "/v1/nodes/wired/vifs", &json!({"id": "vif"}));
    let before = both.ironic.records();

    assert!(both.import(&[], 0).contains("3 of 3 nodes can be moved"));
    let report: Value =
        serde_json::from_slice(&both.command(&["--json"]).output().unwrap().stdout).unwrap();
    assert_eq!(report["nodes"][2]["succeeded"], true);
    both.baton.assert_has(&BTreeMap::new());
    assert!(
        both.import(&["--move", "full"], 1)
            .contains("move its parent")
    );
    both.import(&["--move", "parent"], 0);
    assert!(both.baton.node("full").is_some());
    both.import(&["--move"], 0);
    both.baton.assert_has(&before);
    assert!(
        both.import(&["--undo", "parent"], 1)
            .contains("child nodes first")
    );
    both.import(&["--undo"], 0);
    both.ironic.assert_has(&before);
    assert_eq!(both.baton.node("full"), None);
}

#[test]
fn what_is_not_imported_is_reported() {
    let both = Both::start();
    both.ironic.instance("one", json!({}));
    let source = both.ironic.dev.api(1);
    for status in [403, 404, 500] {
        both.hook(move |_, line, _| error(status).filter(|_| line.starts_with("GET /v1/runbooks")));
        let told = both.import(&[], 1);
        assert!(
            told.contains(&format!(
                "runbooks cannot be read from Ironic: error {status}"
            )),
            "{told}"
        );
    }
    // An Ironic from before runbooks and child nodes.
    both.hook(|_, line, _| match line {
        "GET /v1/" => response(200, &json!({"version": {"version": "1.82"}})),
        _ => error(404).filter(|_| line.contains("runbooks") || line.contains("include_children")),
    });
    both.import(&[], 0);

    // A newer Ironic, with fields that baton lacks.
    both.hook(move |port, line, _| {
        if port != source || !line.starts_with("GET /v1/nodes") {
            return None;
        }
        let shown = get(port, &line["GET ".len()..])?.to_string();
        let newer = shown.replace(r#""lessee":"#, r#""colour":"red","unused":false,"lessee":"#);
        response(200, &serde_json::from_str(&newer).unwrap())
    });
    assert!(
        both.import(&[], 1)
            .contains("one: active; would differ in colour\n")
    );
    assert!(
        both.import(&["--move"], 1)
            .contains("one: active; copied, but differs in colour\n")
    );
    assert!(
        both.import(&["--move"], 0)
            .contains("one: colour differs in baton")
    );
    both.hook(|_, _, _| None);

    let step = json!({"interface": "bios", "step": "factory_reset", "args": {"password": "p"}, "order": 1});
    both.ironic.send(
        "POST",
        "/v1/runbooks",
        &json!({"name": "secret", "steps": [step]}),
    );
    let rule = json!({"sensitive": true, "actions": [{"op": "fail", "args": ["no"]}]});
    both.ironic.send("POST", "/v1/inspection_rules", &rule);
    let told = both.import(&["--move"], 1);
    assert!(
        told.contains("runbook secret: Ironic hides steps/0/args/password"),
        "{told}"
    );
    assert!(
        told.contains("Ironic hides its conditions and actions"),
        "{told}"
    );
    assert_eq!(get(both.baton.dev.api(1), "/v1/runbooks/secret"), None);
}

#[test]
fn a_node_that_cannot_be_imported_stays_as_it_is() {
    let both = Both::start();
    both.ironic.instance("fails", json!({}));
    both.ironic
        .set("fails", "/driver_info/fake_failures", json!(["adopt"]));
    both.ironic.instance("live", json!({}));
    both.ironic.send(
        "PUT",
        "/v1/nodes/live/maintenance",
        &json!({"reason": "a fan"}),
    );
    both.ironic
        .set("live", "/deploy_interface", "ramdisk".into());
    both.ironic.instance("cloned", json!({}));
    let uuid = both.ironic.node("cloned").unwrap()["uuid"].clone();
    both.baton.instance("cloned", json!({"uuid": uuid}));
    both.ironic.instance("twin", json!({}));
    for (side, name) in [(&both.ironic, "twin"), (&both.baton, "cloned")] {
        let node = side.node(name).unwrap()["uuid"].clone();
        side.send(
            "POST",
            "/v1/ports",
            &json!({"node_uuid": node, "address": "52:54:00:00:02:01"}),
        );
    }
    let before = [both.ironic.records(), both.baton.records()];
    let [preview, moved] = [both.import(&[], 1), both.import(&["--move"], 1)];
    let line = |told: &str, name: &str| {
        let start = format!("{name}: cannot be moved: ");
        told.lines()
            .find_map(|line| line.strip_prefix(&start))
            .unwrap_or_default()
            .to_owned()
    };
    for (name, cause) in [
        ("live", "boot_iso"),
        ("cloned", "has it already"),
        ("twin", "52:54:00:00:02:01"),
    ] {
        assert!(line(&preview, name).contains(cause), "{preview}");
        assert!(line(&moved, name).contains(cause), "{moved}");
    }
    assert!(line(&moved, "fails").contains("fails at adopt"), "{moved}");
    both.ironic.assert_has(&before[0]);
    both.baton.assert_has(&before[1]);
}

#[test]
#[ignore = "slow"]
fn an_import_that_is_interrupted_after_any_change_can_be_run_again() {
    let both = Both::start();
    both.ironic
        .instance("one", json!({"resource_class": "large"}));
    both.ironic.set("one", "/protected", true.into());
    both.ironic
        .set("one", "/protected_reason", "a database".into());
    both.ironic.send(
        "PUT",
        "/v1/nodes/one/maintenance",
        &json!({"reason": "a fan"}),
    );
    let before = both.ironic.records();
    let finish = |argument: &str| {
        both.import(&[argument], 0);
        if argument == "--move" {
            both.baton.assert_has(&before);
            assert_eq!(
                both.ironic.node("one").unwrap()["maintenance_reason"],
                "moved to baton; before: a fan"
            );
        } else {
            both.ironic.assert_has(&before);
            assert_eq!(both.baton.node("one"), None);
        }
    };
    for (first, opposite) in [("--move", "--undo"), ("--undo", "--move")] {
        for then in [first, opposite] {
            let mut changes = 1;
            finish(opposite);
            while both.interrupt(first, changes) {
                finish(then);
                finish(opposite);
                changes += 1;
            }
            assert!(changes > 5, "{first} makes at least five changes");
        }
    }
}

#[test]
fn protection_survives_an_undo_of_an_import_whether_it_fails_or_not() {
    let both = Both::start();
    both.ironic.instance("one", json!({}));
    both.import(&["--move"], 0);
    both.baton.set("one", "/protected", true.into());
    both.baton
        .set("one", "/protected_reason", "a database".into());
    let before = both.baton.records();
    let is_deletion = |line: &str| line.starts_with("DELETE") && !line.ends_with("maintenance");
    both.hook(move |_, line, _| error(500).filter(|_| is_deletion(line)));
    assert!(both.import(&["--undo"], 1).contains("error 500"));
    both.baton.assert_has(&before);
    assert_eq!(both.ironic.node("one").unwrap()["maintenance"], true);
    both.hook(|_, _, _| None);
    both.import(&["--undo"], 0);
    both.ironic.assert_has(&before);
    both.import(&["--move"], 0);
    both.baton.set("one", "/protected", false.into());
    both.import(&["--undo"], 0);
    assert_eq!(both.ironic.node("one").unwrap()["protected"], false);
}

#[test]
fn an_import_keeps_what_others_do_while_it_runs() {
    let both = Both::start();
    both.ironic.instance("one", json!({}));
    both.hook(|port, line, body| {
        if line.starts_with("GET /v1/chassis?") {
            // An operator sets a maintenance after the nodes were listed.
            forward(
                port,
                "PUT /v1/nodes/one/maintenance",
                r#"{"reason": "a fan"}"#,
            )
            .unwrap();
        } else if line == "POST /v1/nodes" {
            // Another import creates the node first.
            forward(port, line, body).unwrap();
        }
        None
    });
    assert!(both.import(&["--move"], 1).contains("another import"));
    assert!(both.baton.node("one").is_some());
    assert_eq!(
        both.ironic.node("one").unwrap()["maintenance_reason"],
        "being moved to baton; before: a fan"
    );
}

#[test]
fn a_late_request_of_an_interrupted_import_does_not_stop_the_next_one() {
    let both = Both::start();
    both.ironic.instance("one", json!({}));
    both.hook(|port, line, _| {
        if line.starts_with("GET /v1/chassis?") {
            let reason = r#"{"reason": "being moved to baton"}"#;
            forward(port, "PUT /v1/nodes/one/maintenance", reason).unwrap();
        }
        None
    });
    both.import(&["--move"], 0);
    assert!(both.baton.node("one").is_some());
}
