//! No single input stops a conductor. In the build of the tests, the parsers of images, config
//! drives, Redfish bodies and IPMI packets panic at [`INPUT`].

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::{Dev, eventually, machine, reaches, request};
use data_encoding::{BASE64, HEXLOWER};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, UdpSocket};
use std::thread;
use std::time::Duration;

const INPUT: &str = "planted panic";
/// More BMCs than the IPMI client has sockets.
const IPMI_BMCS: usize = 12;

/// Starts a web server that responds to everything with [`INPUT`], and returns its URL.
fn web_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut head = BufReader::new(&stream).lines().map_while(Result::ok);
            head.find(String::is_empty);
            let length = INPUT.len();
            let head = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}");
            write!(&stream, "{head}\r\n\r\n{INPUT}").ok();
        }
    });
    url
}

/// Starts a BMC that responds to each IPMI packet with [`INPUT`], and returns its port.
fn ipmi_bmc() -> u16 {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let port = socket.local_addr().unwrap().port();
    thread::spawn(move || {
        while let Ok((_, from)) = socket.recv_from(&mut [0; 1024]) {
            socket.send_to(INPUT.as_bytes(), from).ok();
        }
    });
    port
}

fn manage(dev: &Dev, name: &str, driver: &str, info: &Value) {
    let node = json!({"name": name, "driver": driver, "driver_info": info});
    dev.send(1, "POST", "/v1/nodes", &node);
    dev.provision(name, "manage");
}

fn error_of(dev: &Dev, name: &str, state: &str) -> String {
    eventually(&format!("{name} to fail"), || {
        let node = dev.nodes(1).remove(name)?;
        let error = node["last_error"].as_str()?.to_owned();
        (node["provision_state"] == state).then_some(error)
    })
}

#[test]
#[ignore = "needs programs"]
fn a_panic_in_a_parser_fails_only_its_request_or_node() {
    let data = tempfile::tempdir().unwrap();
    let options = [
        ("BATON__SYNC_POOL__READ_TIMEOUT_MAX", "5"),
        ("BATON__CONDUCTOR__POWER_STATE_CHANGE_TIMEOUT", "5"),
    ];
    let arguments = ["--conductors=1", "--redfish=2", "--step-delay=50"];
    let dev = Dev::start_configured(8, data.path(), &arguments, &options);
    for name in dev.nodes(1).keys() {
        reaches(&dev, 1, name, "available");
    }
    let [with_image, with_drive] = ["ipmi", "redfish"].map(|driver| machine(&dev, driver));
    let (server, process) = (web_server(), dev.pid(1));

    let login =
        json!({"redfish_address": server, "redfish_username": "a", "redfish_password": "b"});
    manage(&dev, "redfish", "redfish", &login);
    for number in 0..IPMI_BMCS {
        let login =
            json!({"ipmi_address": "127.0.0.1", "ipmi_port": ipmi_bmc(), "ipmi_username": "a"});
        manage(&dev, &format!("ipmi-{number}"), "ipmi", &login);
    }

    let checksum = HEXLOWER.encode(&Sha256::digest(INPUT));
    dev.set(
        &with_image,
        "/instance_info/image_source",
        &format!("{server}/disk.raw"),
    );
    dev.set(&with_image, "/instance_info/image_checksum", &checksum);
    dev.provision(&with_image, "active");

    let (status, response) = request(
        ([127, 0, 0, 1], dev.api(1)).into(),
        &format!("PUT /v1/nodes/{with_drive}/states/provision"),
        "host: 127.0.0.1\r\nx-openstack-ironic-api-version: 1.115",
        &json!({"target": "active", "configdrive": BASE64.encode(INPUT.as_bytes())}).to_string(),
        Duration::from_secs(20),
    )
    .unwrap();
    assert!(status >= 400, "{status}");

    for (error, wanted) in [
        (response.to_string(), "Internal error"),
        (
            error_of(&dev, &with_image, "deploy failed"),
            "Internal error",
        ),
        (error_of(&dev, "redfish", "enroll"), "inside the conductor"),
    ] {
        assert!(error.contains(wanted), "{error}");
    }
    for number in 0..IPMI_BMCS {
        let error = error_of(&dev, &format!("ipmi-{number}"), "enroll");
        assert!(error.contains("did not respond"), "{error}");
    }

    dev.provision(&with_drive, "active");
    reaches(&dev, 1, &with_drive, "active");
    let output = dev.baton(1, &["power", "on", "sim-*", "--yes"]);
    assert!(output.status.success(), "{output:?}");
    for number in 0..8 {
        assert_eq!(dev.machine(&format!("sim-{number:05}"))["power"], "on");
    }
    assert_eq!(dev.pid(1), process);
    assert!(dev.logs().contains("an IPMI packet has caused a panic"));
}
