//! Tests liveness and readiness through the life of a conductor, without credentials.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::rack::{Conductor, Endpoint, Rack};
use crate::support::{eventually, rewrite};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::process::Command;

/// Waits for a response with this status whose body contains `text`.
fn wait_for(port: u16, path: &str, status: u16, text: &str) {
    eventually(&format!("{status} \"{text}\" at {path}"), || {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--max-time", "5", "--write-out", "%{http_code}"]);
        let output = curl.arg(format!("http://127.0.0.1:{port}{path}")).output();
        let output = String::from_utf8(output.unwrap().stdout).unwrap();
        (output.ends_with(&status.to_string()) && output.contains(text)).then_some(())
    });
}

/// Waits until the conductor is alive, and both of its readiness checks respond like this.
fn wait_for_readiness(conductor: &Conductor, status: u16, text: &str) {
    let port = conductor.endpoint.port;
    wait_for(port + 1, "/readyz", status, text);
    wait_for(port, "/healthcheck", status, text);
    wait_for(port + 1, "/healthz", 200, "OK");
}

#[test]
#[ignore = "needs programs"]
fn a_conductor_is_alive_from_its_start_and_ready_only_while_it_can_serve() {
    let dir = tempfile::tempdir().unwrap();
    let places = [(); 3].map(|()| Endpoint::loopback());
    let mut rack = Rack::configure(dir.path(), &places, None);
    for conductor in &rack.conductors {
        let slow = "[fake]\npower_delay = \"20\"\n[log]";
        rewrite(&conductor.config(), "[log]", slow);
    }

    let admin = places[0].port + 1;
    rack.at_mut(1).start();
    wait_for(admin, "/healthz", 200, "OK");
    wait_for(admin, "/readyz", 503, "is starting");
    assert!(
        rack.at(1)
            .cluster_error(&["status"])
            .contains("is starting")
    );

    rack.at_mut(2).start();
    rack.at_mut(3).start();
    wait_for_readiness(rack.at(1), 200, "OK");
    wait_for(admin, "/admin/v1/cluster", 401, "token");
    rack.settle();

    rack.at_mut(2).kill();
    rack.at_mut(3).kill();
    wait_for_readiness(rack.at(1), 503, "majority");
    rack.at_mut(2).start();
    rack.at_mut(3).start();
    wait_for_readiness(rack.at(1), 200, "OK");
    rack.settle();

    // A running power action keeps the conductor in its shutdown for some seconds.
    rack.write(1);
    let busy = eventually("a power action", || {
        let (first, target) = (rack.at(1), json!({"target": "power on"}));
        first.api("PUT", "/v1/nodes/n1/states/power", &target)?;
        let (_, node) = first.api("GET", "/v1/nodes/n1", &Value::Null)?;
        let mut all = rack.conductors.iter();
        all.find(|one| node["reservation"] == one.host.as_str())
    });
    busy.signal(Signal::TERM);
    wait_for_readiness(busy, 503, "shutting down");
}
