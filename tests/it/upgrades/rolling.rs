//! A rolling upgrade and a rollback: the conductors are restarted one at a time with another
//! version, while clients read nodes and send power commands. No request fails, no power operation
//! fails, and no acknowledged write is lost.

#![expect(clippy::expect_used, clippy::unwrap_used, reason = "helpers of tests")]

mod consensus;
mod large;
mod work;

use crate::support::{BATON, Dev, Timers, eventually, succeeds};
use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The number of concurrent clients, each with machines of its own.
const CLIENTS: usize = 4;

/// Sends one request to the first conductor that accepts the connection, like a load balancer.
/// Returns the status and the response text. The status is 0 if the connection breaks after the
/// request was sent.
pub(crate) fn send(
    ports: &[u16],
    first: usize,
    method: &str,
    path: &str,
    body: &str,
) -> (u16, String) {
    for at in 0..100 {
        let port = ports[(first + at) % ports.len()];
        let Ok(mut stream) = TcpStream::connect(("127.0.0.1", port)) else {
            continue;
        };
        stream
            .set_read_timeout(Some(Duration::from_secs(30)))
            .expect("supported");
        let request = format!(
            "{method} {path} HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\ncontent-type: application/json\r\n\
             x-openstack-ironic-api-version: 1.90\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        let mut response = Vec::new();
        let sent = stream.write_all(request.as_bytes());
        let read = sent.and_then(|()| stream.read_to_end(&mut response));
        let text = String::from_utf8_lossy(&response).into_owned();
        let status = text.get(9..12).and_then(|status| status.parse().ok());
        return match status {
            Some(status) => (status, text),
            // The connection was still in the backlog of a listener that closed, so the request
            // reached nobody.
            None if read.is_err() && response.is_empty() => continue,
            None => (0, format!("broken off: {read:?} {text}")),
        };
    }
    (0, "no conductor takes connections".to_owned())
}

/// Sends power commands and reads for the nodes in `names` until `stop` is set. Returns the last
/// requested power state of each node.
fn work(
    ports: &[u16],
    names: &[String],
    stop: &AtomicBool,
    sent: &AtomicU32,
    errors: &Mutex<Vec<String>>,
) -> Vec<(String, &'static str)> {
    let mut last_targets: Vec<(String, &'static str)> = Vec::new();
    let mut turn = 0_usize;
    while !stop.load(Ordering::Relaxed) {
        let name = &names[turn % names.len()];
        let target = ["power on", "power off"][turn / names.len() % 2];
        let requests = [
            ("GET", format!("/v1/nodes/{name}"), String::new(), 200),
            (
                "PUT",
                format!("/v1/nodes/{name}/states/power"),
                format!("{{\"target\":\"{target}\"}}"),
                202,
            ),
            (
                "PATCH",
                format!("/v1/nodes/{name}"),
                format!("[{{\"op\":\"add\",\"path\":\"/extra/turn\",\"value\":{turn}}}]"),
                200,
            ),
        ];
        for (at, (method, path, body, wanted)) in requests.into_iter().enumerate() {
            let (status, text) = send(ports, turn + at, method, &path, &body);
            sent.fetch_add(1, Ordering::Relaxed);
            if status != wanted {
                errors
                    .lock()
                    .unwrap()
                    .push(format!("{method} {path}: {text}"));
            }
        }
        last_targets.retain(|(told, _)| told != name);
        last_targets.push((name.clone(), target));
        turn += 1;
    }
    last_targets
}

/// Returns the nodes that the conductor `host` manages, according to the conductor `by`.
fn owned(dev: &Dev, by: u8, host: &str) -> BTreeSet<String> {
    dev.nodes(by)
        .into_iter()
        .filter(|(_, node)| node["conductor"] == host)
        .map(|(name, _)| name)
        .collect()
}

/// Stops a conductor, lets the others serve clients without it, and starts it with another version.
fn replace(dev: &mut Dev, conductor: u8, program: &Path, sent: &AtomicU32) {
    let other = conductor % 3 + 1;
    let host = format!("conductor-{conductor}");
    // Remember the conductor's nodes, which must return to it after the restart. By chance it can
    // have none of the twelve.
    let share = owned(dev, other, &host);
    dev.stop_one(conductor);
    eventually("everything to be owned by the others", || {
        let nodes = dev.nodes(other);
        let elsewhere = |node: &serde_json::Value| {
            node["conductor"].is_string() && node["conductor"] != host.as_str()
        };
        (nodes.len() == 12 && nodes.values().all(elsewhere)).then_some(())
    });
    let before = sent.load(Ordering::Relaxed);
    eventually("some requests without it", || {
        (sent.load(Ordering::Relaxed) > before + 20).then_some(())
    });
    dev.start_one(conductor, program);
    eventually("it to own its share again", || {
        (dev.nodes(conductor).len() == 12 && owned(dev, conductor, &host) == share).then_some(())
    });
}

/// Returns the program of the last release, and builds it if the cache lacks it.
pub(crate) fn last_release() -> PathBuf {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/released");
    let printed = succeeds(&mut Command::new(script));
    printed.lines().next().expect("a path").into()
}

#[test]
#[ignore = "needs history"]
fn a_rolling_upgrade_and_the_way_back_under_load_are_uneventful() {
    let data = tempfile::tempdir().expect("a directory");
    let old = last_release();
    let program = old.display().to_string();
    let mut dev = Dev::start_timed(
        Timers::Default,
        12,
        data.path(),
        &["--program", &program],
        &[],
    );
    let ports: Vec<u16> = (1..=3).map(|conductor| dev.api(conductor)).collect();
    let names: Vec<String> = dev.nodes(1).into_keys().collect();
    let stop = Arc::new(AtomicBool::new(false));
    let errors = Arc::new(Mutex::new(Vec::new()));
    let sent = Arc::new(AtomicU32::new(0));
    let clients: Vec<_> = names
        .chunks(names.len() / CLIENTS)
        .map(|names| {
            let (ports, names) = (ports.clone(), names.to_vec());
            let (stop, errors, sent) = (stop.clone(), errors.clone(), sent.clone());
            std::thread::spawn(move || work(&ports, &names, &stop, &sent, &errors))
        })
        .collect();

    let new = Path::new(BATON);
    // As long as one conductor runs the old version, the others can be rolled back.
    let steps = [(1, new), (2, new), (2, &*old), (2, new), (3, new)];
    for (conductor, program) in steps {
        replace(&mut dev, conductor, program, &sent);
    }
    stop.store(true, Ordering::Relaxed);
    let last_targets: Vec<_> = clients
        .into_iter()
        .flat_map(|client| client.join().expect("no panic"))
        .collect();
    let errors = errors.lock().unwrap();
    let sent = sent.load(Ordering::Relaxed);
    assert!(
        errors.is_empty(),
        "{} of {sent}: {:#?}",
        errors.len(),
        *errors
    );
    eventually("every machine to be as it was told last", || {
        let nodes = dev.nodes(1);
        let done = |(name, target): &(String, &str)| {
            nodes[name]["power_state"] == *target && nodes[name]["reservation"].is_null()
        };
        (nodes.len() == 12 && last_targets.iter().all(done)).then_some(())
    });
    for (name, node) in dev.nodes(1) {
        assert_eq!(node["last_error"], serde_json::Value::Null, "{name}");
    }
    dev.stop();
}
