//! The iPXE script that a machine gets from a conductor whose records lag.

#![expect(clippy::unwrap_used, reason = "a test of real processes")]

use crate::support::{Dev, eventually};
use rustix::process::Signal;
use serde_json::json;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

const MAC: &str = "52:54:00:aa:bb:cc";
const NOTHING: &str = "Nothing to boot";

fn request_script(dev: &Dev, conductor: u8) -> TcpStream {
    let address = ("127.0.0.1", dev.api(conductor) + 3);
    let mut stream = eventually("the listener", || TcpStream::connect(address).ok());
    let path = format!("/machine.ipxe?mac={}", MAC.replace(':', "-"));
    let request = format!("GET {path} HTTP/1.0\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

fn response(mut stream: TcpStream) -> String {
    let mut text = String::new();
    let limit = Some(Duration::from_secs(60));
    stream.set_read_timeout(limit).unwrap();
    stream.read_to_string(&mut text).unwrap();
    text
}

#[test]
#[ignore = "slow"]
fn the_boot_script_waits_for_the_newest_records_but_needs_no_majority() {
    let data = tempfile::tempdir().unwrap();
    let mut dev = Dev::start(2, data.path());
    let signal_others = |dev: &Dev, signal| (1..=2).for_each(|one| dev.signal(one, signal));
    let script = response(request_script(&dev, 3));
    assert!(script.contains("\nkernel "), "not discovered: {script}");

    // The third conductor does not learn that the machine belongs to a node.
    let command = dev.kill(3);
    let (_, node) = eventually("a node", || dev.nodes(1).pop_first());
    let port = json!({"node_uuid": node["uuid"], "address": MAC});
    dev.send(1, "POST", "/v1/ports", &port);
    signal_others(&dev, Signal::STOP);
    dev.restart(&command);
    let waiting = request_script(&dev, 3);
    signal_others(&dev, Signal::CONT);
    let script = response(waiting);
    assert!(script.contains(NOTHING), "{script}");

    signal_others(&dev, Signal::STOP);
    let script = response(request_script(&dev, 3));
    signal_others(&dev, Signal::CONT);
    assert!(script.contains(NOTHING), "{script}");
    dev.stop();
}
