//! Checks that no request can exhaust the memory of a real conductor, or send control sequences to
//! an operator's terminal.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::rack::{Endpoint, Rack};
use crate::support::{BATON, eventually, exchange, get};
use serde_json::json;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::fd::AsRawFd as _;
use std::process::Command;
use std::sync::Barrier;
use std::time::Duration;

const CLIENTS: usize = 32;

/// Sends the head of a request whose body has `length` bytes.
fn begin(port: u16, request: &str, length: usize) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let head = format!(
        "{request} HTTP/1.1\r\nhost: 127.0.0.1\r\nx-openstack-ironic-api-version: 1.112\r\n\
         content-type: application/json\r\ncontent-length: {length}\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).unwrap();
    stream
}

/// Sends the body and returns the response status. Like Python's HTTP clients, it sends the whole
/// request before it reads the response.
fn finish(mut stream: TcpStream, body: &str) -> u16 {
    stream.write_all(body.as_bytes()).unwrap();
    let mut line = [0; "HTTP/1.1 200".len()];
    stream.read_exact(&mut line).unwrap();
    str::from_utf8(&line[9..]).unwrap().parse().unwrap()
}

fn status(port: u16, request: &str, body: &str) -> u16 {
    finish(begin(port, request, body.len()), body)
}

/// Enrolls the node `one`, and makes it available.
fn provide(port: u16) {
    let url = format!("http://127.0.0.1:{port}/none");
    let node = json!({
        "driver": "fake-hardware", "name": "one",
        "driver_info": {"deploy_kernel": url, "deploy_ramdisk": url},
        "instance_info": {"image_source": url, "image_checksum": "0".repeat(64)},
    });
    let node = node.to_string();
    eventually("a node", || exchange(port, "POST", "/v1/nodes", &node));
    for (verb, state) in [("manage", "manageable"), ("provide", "available")] {
        let (path, body) = ("/v1/nodes/one/states/provision", json!({"target": verb}));
        eventually(verb, || exchange(port, "PUT", path, &body.to_string()));
        eventually(state, || {
            get(port, "/v1/nodes/one").filter(|node| node["provision_state"] == state)
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_conductor_with_3_gib_refuses_the_worst_requests_and_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let place = Endpoint::loopback();
    let port = place.port;
    let mut rack = Rack::configure(dir.path(), &[place], None);
    let mut limited = Command::new("sh");
    limited.args(["-c", r#"ulimit -v 3145728; exec "$0" "$@""#, BATON]);
    // Limit the number of malloc arenas, which count against `ulimit -v`: glibc reserves 64 MiB of
    // address space for each arena, and by default creates up to eight arenas per core.
    rack.at_mut(1)
        .start_command(limited.env("MALLOC_ARENA_MAX", "16"));
    provide(port);

    let drive = |drive: &str| format!(r#"{{"target":"active","configdrive":{drive}}}"#);
    // Objects with one key take the most memory per byte of JSON.
    let nested = format!("{}0{},", r#"{"":"#.repeat(19), "}".repeat(19));
    let values = |count: usize| format!("[{}0]", nested.repeat(count / 20));
    let many = drive(&format!(r#"{{"user_data":{}}}"#, values(8_000_000)));
    let text = format!(r#""{}""#, "a".repeat(63 << 20));
    let mut zeros = Command::new("sh");
    let zeros = zeros.args(["-c", "head -c 65M /dev/zero | gzip | base64 -w0"]);
    let zeros = String::from_utf8(zeros.output().unwrap().stdout).unwrap();
    let patch = format!(
        r#"[{{"op":"add","path":"/extra/a","value":{}}},{{"op":"remove","path":"/extra/b"}}]"#,
        values(99_000)
    );
    let (provision, inspection) = (
        "PUT /v1/nodes/one/states/provision",
        "POST /v1/continue_inspection",
    );
    for (request, body, refusal) in [
        ("PUT /v1/nodes/none/states/provision", &many, 404),
        (provision, &many, 413),
        (
            provision,
            &drive(&format!(r#"{{"user_data":{text}}}"#)),
            400,
        ),
        (provision, &drive(&format!(r#""{zeros}""#)), 400),
        ("PATCH /v1/nodes/one", &patch, 400),
        (inspection, &format!(r#"{{"logs":{text}}}"#), 404),
    ] {
        let start = Barrier::new(CLIENTS);
        let statuses = std::thread::scope(|scope| {
            let client = || {
                start.wait();
                status(port, request, body)
            };
            let clients = [(); CLIENTS].map(|()| scope.spawn(client));
            clients.map(|client| client.join().unwrap())
        });
        let is_refused = |status: &u16| [refusal, 503].contains(status);
        assert!(
            statuses.iter().all(is_refused) && statuses.contains(&refusal),
            "{request}: {statuses:?}"
        );
        eventually("a response", || get(port, "/v1/nodes/one"));
    }
    assert!(rack.at_mut(1).runs());
    let usual = drive(&json!({"user_data": "x".repeat(500_000)}).to_string());
    assert_eq!(status(port, provision, &usual), 202);
}

#[test]
#[ignore = "slow"]
fn a_refused_upload_gets_its_response_after_a_pause() {
    let dir = tempfile::tempdir().unwrap();
    let place = Endpoint::loopback();
    let port = place.port;
    let mut rack = Rack::configure(dir.path(), &[place], None);
    rack.start_all();
    // More than the buffers of a connection hold.
    let body = " ".repeat(16 << 20);
    let stream = begin(port, "POST /v1/nodes", body.len());
    stream.peek(&mut [0]).unwrap();
    #[expect(clippy::disallowed_methods, reason = "the pause is the test")]
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(finish(stream, &body), 413);
}

#[test]
fn control_sequences_of_users_do_not_reach_the_terminal() {
    let dir = tempfile::tempdir().unwrap();
    let place = Endpoint::loopback();
    let mut rack = Rack::configure(dir.path(), &[place], None);
    rack.start_all();
    // The error message quotes the node name, which contains terminal control sequences.
    let mut command = Command::new(BATON);
    command.args(["node", "a%1b%5d0;title%07%c2%9b2J", "--config"]);
    let printed = command.arg(rack.conductors[0].config()).output().unwrap();
    let error = String::from_utf8(printed.stderr).unwrap();
    assert!(
        error.contains(r"a\u001b]0;title\u0007\u009b2J"),
        "{error:?}"
    );
}

#[test]
fn a_conductor_has_one_malloc_arena_for_each_core() {
    let dir = tempfile::tempdir().unwrap();
    let mut rack = Rack::configure(dir.path(), &[Endpoint::loopback()], None);
    let conductor = rack.at_mut(1);
    conductor.start_command(Command::new(BATON).env_remove("MALLOC_ARENA_MAX"));
    eventually("the start", || conductor.leader());
    let variables = std::fs::read(format!("/proc/{}/environ", conductor.pid())).unwrap();
    let cores = std::thread::available_parallelism().unwrap();
    assert!(String::from_utf8_lossy(&variables).contains(&format!("MALLOC_ARENA_MAX={cores}\0")));
}

#[test]
fn a_conductor_returns_large_blocks_of_memory() {
    const BODY_KIB: usize = 20 << 10;
    let dir = tempfile::tempdir().unwrap();
    let place = Endpoint::loopback();
    let port = place.port;
    let mut rack = Rack::configure(dir.path(), &[place], None);
    rack.start_all();
    eventually("a node", || rack.at(1).enroll("one").then_some(()));
    let heap_kib = || {
        let text = std::fs::read_to_string(format!("/proc/{}/status", rack.at(1).pid())).unwrap();
        let mut words = text.split_whitespace().skip_while(|one| *one != "RssAnon:");
        words.nth(1).unwrap().parse::<usize>().unwrap()
    };
    let before = heap_kib();
    // The buffers of the store are large blocks too, but it takes minutes to fill several.
    let body = format!(r#"{{"configdrive":"{}"}}"#, "a".repeat(BODY_KIB << 10));
    for _ in 0..3 {
        let request = "PUT /v1/nodes/one/states/provision";
        assert_eq!(status(port, request, &body), 400);
    }
    eventually("the return of the memory", || {
        (heap_kib() < before + BODY_KIB * 3 / 4).then_some(())
    });
}

#[test]
fn a_conductor_that_cannot_configure_its_allocator_warns_and_serves() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut rack = Rack::configure(dir.path(), &[Endpoint::loopback()], None);
    // A deleted program cannot be executed again by its name.
    let link = dir.path().join("baton");
    std::fs::hard_link(BATON, &link).unwrap();
    let program = std::fs::File::open(&link).unwrap();
    std::fs::remove_file(link).unwrap();
    let path = format!("/proc/{}/fd/{}", std::process::id(), program.as_raw_fd());
    let conductor = rack.at_mut(1);
    conductor.start_command(Command::new(path).env_remove("MALLOC_ARENA_MAX"));
    conductor.logged("could not limit the allocator's memory; set MALLOC_ARENA_MAX=");
    eventually("a node", || conductor.enroll("one").then_some(()));
}
