//! A conductor with little memory and few file descriptors.

use crate::support::{BATON, Dev, eventually, exchange, get};
use serde_json::json;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

#[test]
#[ignore = "needs programs"]
fn machines_are_switched_at_the_quota_and_with_more_connections_than_file_descriptors() {
    let dir = tempfile::tempdir().unwrap();
    let mut dev = Dev::start_with(1, &dir.path().join("dev"), &["--conductors", "1"]);
    let (api, admin) = (dev.api(1), dev.admin(1));
    let name = eventually("an idle node", || {
        let (name, node) = dev.nodes(1).pop_first()?;
        let is_idle = node["target_provision_state"].is_null() && node["power_state"].is_string();
        is_idle.then_some(name)
    });
    dev.stop_one(1);
    let config = dev.config(1);
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(
        &config,
        text.replace("[cluster]\n", "[cluster]\nquota_mib = 1\n"),
    )
    .unwrap();
    let limits = format!("prlimit --nofile=384 --as={}", 3_u64 << 30);
    dev.restart(&format!(
        "{limits} {BATON} run --config {}",
        config.display()
    ));

    let large = json!({"driver": "ipmi", "extra": {"a": "x".repeat(600_000)}}).to_string();
    let create = || exchange(api, "POST", "/v1/nodes", &large);
    let first = eventually("a large node", create);
    assert!(create().is_some() && create().is_none());

    let monitor = crate::support::Monitor::of_dev(&dev);
    let connect = || TcpStream::connect(("127.0.0.1", api)).unwrap();
    let mut client = connect();
    let idle = Vec::from_iter(std::iter::repeat_with(connect).take(400));
    assert!(get(admin, "/admin/v1/cluster").is_some());
    let power = if dev.machine(&name)["power"] == "on" {
        "off"
    } else {
        "on"
    };
    let body = json!({"target": format!("power {power}")}).to_string();
    write!(
        client,
        "PUT /v1/nodes/{name}/states/power HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\
         content-type: application/json\r\nx-openstack-ironic-api-version: 1.115\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    let mut response = String::new();
    client.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 202"), "{response}");
    eventually("the machine switch", || {
        (dev.machine(&name)["power"] == power).then_some(())
    });
    monitor.await_alerts(&["BatonQuotaFills"]);
    drop(idle);

    let path = format!("/v1/nodes/{}", first["uuid"].as_str().unwrap());
    assert!(exchange(api, "DELETE", &path, "").is_some());
    assert!(create().is_some());
}
