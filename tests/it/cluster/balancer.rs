//! Tests the HAProxy configuration from `docs/how-to/create-a-cluster.md`: clients use one address,
//! and do not notice that a conductor has died.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::rack::{Endpoint, Rack};
use crate::support::{BATON, Running, eventually};
use std::io::ErrorKind;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Output};

const RUNBOOK: &str = include_str!("../../../docs/how-to/create-a-cluster.md");

/// The exit code of curl if the connection ends during the TLS handshake.
const CURL_TLS_FAILED: i32 = 35;

#[test]
#[ignore = "needs programs"]
fn clients_of_the_load_balancer_survive_a_dead_conductor() {
    let dir = tempfile::tempdir().unwrap();
    let certs = dir.path().join("certs");
    let mut made = Command::new(BATON);
    made.args([
        "cluster",
        "certs",
        "c1",
        "c2",
        "c3",
        "--also",
        "baremetal.example",
        "--out",
    ]);
    assert!(made.arg(&certs).status().unwrap().success());
    let places = [(); 3].map(|()| Endpoint::loopback());
    let mut rack = Rack::configure(dir.path(), &places, Some(&certs));
    for conductor in &mut rack.conductors {
        let file = |end: &str| certs.join(format!("{}.{end}", conductor.host));
        let tls = format!(
            "[api]\ncert_file = \"{}\"\nkey_file = \"{}\"\n",
            file("pem").display(),
            file("key").display()
        );
        let config = std::fs::read_to_string(conductor.config()).unwrap();
        std::fs::write(conductor.config(), config.replace("[api]\n", &tls)).unwrap();
        conductor.start();
    }
    rack.leader();

    // Use the configuration from the manual, with only the addresses replaced.
    let (_, rest) = RUNBOOK.split_once("```haproxy\n").unwrap();
    let (text, _) = rest.split_once("```").unwrap();
    let port = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .port();
    let mut text = text.replace(
        ":6385\n    default",
        &format!("127.0.0.1:{port}\n    default"),
    );
    for (number, place) in (1..).zip(&places) {
        let own = format!("127.0.0.1:{}", place.port);
        text = text.replace(&format!("10.0.0.{number}:6385"), &own);
    }
    let file = dir.path().join("haproxy.cfg");
    std::fs::write(&file, text).unwrap();
    let mut balancer = Command::new("/usr/sbin/haproxy");
    let balancer = balancer.arg("-db").arg("-f").arg(&file).spawn();
    let balancer = Running(balancer.expect("run scripts/setup"));

    let succeeds = || request_succeeds(port, &certs);
    eventually("an answer", || succeeds().then_some(()));
    let leader = rack.leader();
    rack.at_mut(leader).kill();
    // Requests may fail until the balancer has detected the dead conductor; afterwards all succeed.
    eventually("peace", || (0..10).all(|_| succeeds()).then_some(()));
    for _ in 0..20 {
        assert!(succeeds());
    }
    // Kill a second conductor. The third still runs, but has no Raft majority and cannot serve. The
    // balancer must then close new connections instead of forwarding them. curl's exit code
    // distinguishes a closed connection from a 503 response.
    let second = (1..=3).find(|number| *number != leader).unwrap();
    let connections = [(); 4].map(|()| TcpStream::connect(("127.0.0.1", port)).unwrap());
    rack.at_mut(second).kill();
    let is_taken_out = || request(port, &certs).status.code() == Some(CURL_TLS_FAILED);
    eventually("no server", || {
        (0..10).all(|_| is_taken_out()).then_some(())
    });
    // The requests that the third conductor is handling must get their responses.
    assert!(connections.iter().any(|connection| {
        connection.set_nonblocking(true).unwrap();
        connection
            .peek(&mut [0])
            .is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }));
    rack.at_mut(second).start();
    eventually("a response again", || succeeds().then_some(()));
    drop(balancer);
}

fn request_succeeds(port: u16, certs: &Path) -> bool {
    let output = request(port, certs);
    output.status.success() && output.stdout.starts_with(b"{\"nodes\":[")
}

/// Sends one request as a client that uses only the cluster's shared host name.
fn request(port: u16, certs: &Path) -> Output {
    let url = format!("https://baremetal.example:{port}/v1/nodes");
    let place = format!("baremetal.example:{port}:127.0.0.1:{port}");
    let mut curl = Command::new("curl");
    curl.args([
        "--silent",
        "--fail",
        "--max-time",
        "5",
        "--connect-to",
        &place,
        "--cacert",
    ]);
    curl.arg(certs.join("ca.pem")).arg(url).output().unwrap()
}
