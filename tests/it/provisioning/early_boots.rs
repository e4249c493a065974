//! Free machines boot their agents while the first machine of a deployment proves the image.

use crate::support::{Dev, eventually, exchange, get, reaches};
use serde_json::{Value, json};
use std::io::Write as _;
use std::net::{Shutdown, TcpStream};
use std::path::Path;

const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIH8fdzXMIXm2CKsgpwcdHQoxTj1TpmKBNI8yQYsmyQkE";

/// Returns a site, and the names of its machines, which are off and have no system.
fn site(data: &Path, step_ms: &str) -> (Dev, Vec<String>) {
    configured_site(data, step_ms, &[])
}

fn configured_site(data: &Path, step_ms: &str, variables: &[(&str, &str)]) -> (Dev, Vec<String>) {
    let dev = Dev::start_configured(
        4,
        data,
        &["--conductors=1", "--step-delay", step_ms],
        variables,
    );
    let names = Vec::from_iter(dev.nodes(1).into_keys());
    for name in &names {
        let path = format!("/v1/nodes/{name}/states/power");
        dev.send(1, "PUT", &path, &json!({"target": "power off"}));
    }
    eventually("all machines to be off", || {
        let is_off =
            |node: &Value| node["power_state"] == "power off" && node["reservation"].is_null();
        dev.nodes(1).values().all(is_off).then_some(())
    });
    (dev, names)
}

/// Returns the connection of the client, whose end interrupts a deployment without `detach`.
fn deploy(dev: &Dev, query: &str, detach: bool) -> TcpStream {
    let line = dev.line("image ");
    let image = line.split_whitespace().last();
    let deploy = json!({"image": image, "ssh_keys": [KEY], "detach": detach});
    let body = json!({"select": "*", "at_once": 1, "deploy": deploy}).to_string();
    let mut client = TcpStream::connect(("127.0.0.1", dev.admin(1))).expect("the site responds");
    let head = format!("POST /admin/v1/bulk/deploy{query} HTTP/1.1\r\nhost: 127.0.0.1");
    let content = format!(
        "content-type: application/json\r\ncontent-length: {}",
        body.len()
    );
    write!(client, "{head}\r\n{content}\r\n\r\n{body}").expect("the site responds");
    client
}

fn waiting(dev: &Dev) -> Vec<String> {
    let has_agent = |node: &Value| {
        node["provision_state"] == "available"
            && node["driver_internal_info"]["agent_url"].is_string()
    };
    let nodes = dev.nodes(1).into_iter();
    Vec::from_iter(
        nodes
            .filter(|(_, node)| has_agent(node))
            .map(|(name, _)| name),
    )
}

fn of_machine(dev: &Dev, name: &str, part: &str) -> Value {
    let path = format!("/v1/machines/{}/{part}", dev.machine(name)["machine"]);
    get(dev.control(), &path).expect("the site responds")
}

fn ramdisk_boots(dev: &Dev, name: &str) -> usize {
    let activity = of_machine(dev, name, "activity?after=0").to_string();
    activity.matches("agent-started").count()
}

#[test]
#[ignore = "slow"]
fn machines_wait_with_their_agents_and_boot_the_ramdisk_once() {
    let data = tempfile::tempdir().unwrap();
    let (dev, names) = site(data.path(), "8000");
    let _client = deploy(&dev, "?widen=true", false);
    let early = eventually("three agents", || {
        Some(waiting(&dev)).filter(|all| all.len() == 3)
    });
    for name in &early {
        assert_eq!(of_machine(&dev, name, "disk")["writes"], 0, "{name}");
    }
    for name in &names {
        reaches(&dev, 1, name, "active");
        assert_eq!(ramdisk_boots(&dev, name), 1, "{name}");
        assert_eq!(of_machine(&dev, name, "disk")["writes"], 1, "{name}");
    }
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn a_low_limit_of_deployments_also_limits_early_boots() {
    let data = tempfile::tempdir().unwrap();
    let limit = [("BATON__CONDUCTOR__MAX_CONCURRENT_DEPLOY", "1")];
    let (dev, _) = configured_site(data.path(), "600000", &limit);
    let _client = deploy(&dev, "?widen=true", false);
    eventually("an agent", || waiting(&dev).pop());
    // The next early boots would have begun within a second.
    #[expect(clippy::disallowed_methods, reason = "nothing is to happen meanwhile")]
    std::thread::sleep(std::time::Duration::from_secs(3));
    let is_on = |node: &&Value| node["power_state"] == "power on";
    assert_eq!(dev.nodes(1).values().filter(is_on).count(), 2);
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn machines_whose_turn_does_not_come_are_switched_off_again() {
    for ending in ["disconnection", "cancellation", "pause"] {
        let data = tempfile::tempdir().unwrap();
        let (dev, _) = site(data.path(), "600000");
        let client = deploy(&dev, "?widen=true", ending == "pause");
        let early = eventually("three agents", || {
            Some(waiting(&dev)).filter(|all| all.len() == 3)
        });
        let post = |path: &str| exchange(dev.admin(1), "POST", path, "").unwrap();
        match ending {
            "pause" => drop(post("/admin/v1/rollouts/1/pause")),
            "cancellation" => {
                let running = get(dev.admin(1), "/admin/v1/operations").unwrap();
                let id = running["operations"][0]["id"].to_string();
                post(&format!(
                    "/admin/v1/operations/{}/cancel",
                    id.trim_matches('"')
                ));
            }
            _ => client.shutdown(Shutdown::Both).unwrap(),
        }
        for name in &early {
            eventually("the machine to be off", || {
                (dev.machine(name)["power"] == "off").then_some(())
            });
            let node = reaches(&dev, 1, name, "available");
            assert_eq!(node["power_state"], "power off");
            assert_eq!(node["last_error"], Value::Null);
            assert_eq!(node["instance_info"], json!({}));
            assert_eq!(of_machine(&dev, name, "disk")["writes"], 0, "{name}");
        }
        dev.stop();
    }
}

#[test]
#[ignore = "slow"]
fn no_machine_boots_early_at_a_fixed_pace() {
    let data = tempfile::tempdir().unwrap();
    let (dev, names) = site(data.path(), "3000");
    let _client = deploy(&dev, "", false);
    eventually("the first image", || {
        let has_image = |name: &&String| of_machine(&dev, name, "disk")["writes"] == 1;
        names.iter().find(has_image)
    });
    let booted = names.iter().filter(|name| ramdisk_boots(&dev, name) > 0);
    assert!(booted.count() <= 2);
    dev.stop();
}
