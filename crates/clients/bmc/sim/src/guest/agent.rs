//! The simulated deploy agent. It behaves like the selected version of ironic-python-agent.

mod api;
mod version;

pub use version::AgentVersion;

use super::Guest;
use super::boot::{Kernel, send_request};
use crate::activity::{Device, Event};
use crate::certificate::self_signed;
use crate::hardware::Hardware;
use api::Agent;
use baton_model::url::Url;
use hyper::Method;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

/// Delay before a request to the conductor is retried.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Maximum number of attempts to look up the node.
const LOOKUPS_MAX: u32 = 120;
/// Maximum number of attempts to send the inventory while no conductor responds. The real agent
/// tries for about as many seconds (`inspector.py`).
const REPORTS_MAX: u32 = 20;

/// Runs the agent until the machine is powered off, or until a `system.lockdown` command stops the
/// agent. After kexec, this runs the installed system.
pub(super) async fn run(
    guest: &Guest,
    kernel: &Kernel,
    address: IpAddr,
    version: AgentVersion,
    step: Duration,
    tls: bool,
) -> Result<(), String> {
    let api = kernel
        .get("ipa-api-url")
        .ok_or("the kernel has no ipa-api-url")?;
    let found = match kernel.get("ipa-inspection-callback-url") {
        Some(url) => inspect(guest, kernel, url, version).await,
        None => None,
    };
    let token = kernel.get("ipa-agent-token");
    let (node, token) = look_up(guest, api, found, token).await?;
    let listener = TcpListener::bind((address, 0)).await;
    let listener = listener.map_err(|error| error.to_string())?;
    let address = listener.local_addr().map_err(|error| error.to_string())?;
    let agent = Arc::new(Agent::new(
        version,
        token.clone(),
        step,
        kernel.has_addition,
    ));
    let url = format!("{}://{address}", if tls { "https" } else { "http" });
    let mut heartbeat = json!({
        "callback_url": url, "agent_token": token, "agent_version": version.as_str(),
    });
    let mut acceptor = None;
    if tls {
        let made = self_signed("simulated agent", address.ip());
        let (config, certificate) = made.map_err(|error| error.to_string())?;
        heartbeat["agent_verify_ca"] = certificate.into();
        acceptor = Some(TlsAcceptor::from(config));
    }
    guest.record(Event::AgentStarted { token, url });
    let url = format!("{api}/v1/heartbeat/{node}");
    tokio::select! {
        () = agent.serve(listener, acceptor, guest) => return Ok(()),
        () = agent.run_commands(guest) => return Ok(()),
        () = send_heartbeats(&agent, &url, &heartbeat) => return Ok(()),
        () = agent.locked_down() => return Ok(()),
        () = agent.jumped() => {}
    }
    guest.record(Event::Kexec);
    guest.change_disk(|disk| disk.is_booted = true);
    guest.run_installed().await
}

/// Returns the hardware inventory of the machine.
fn inventory(guest: &Guest) -> Value {
    let number = guest.number;
    let machine = guest.shared.info(number);
    let hardware = guest.hardware;
    let bmc = machine.and_then(|machine| match machine.ipmi {
        Some(bmc) => Some(bmc.ip().to_string()),
        None if hardware == Hardware::PLAIN => None,
        None => Some(
            Url::split(machine.redfish.as_deref()?)
                .host_and_port()
                .0
                .to_owned(),
        ),
    });
    let personality = guest.shared.bmc(number).map(|bmc| bmc.core.personality);
    let booted_from = (guest.device == Device::Network).then(|| hardware.cabled_mac(number));
    let interface = |(port, mac): (u32, String)| {
        let is_usb = port > hardware.ports;
        let address = guest.address.filter(|_| port == hardware.cabled);
        // An inspection would take a card with a loopback address for the device `lo`.
        let address = address.filter(|_| hardware != Hardware::PLAIN);
        json!({
            "name": format!("eth{}", port - 1), "mac_address": mac, "has_carrier": is_usb || hardware.has_link(port),
            "ipv4_address": address.filter(IpAddr::is_ipv4), "ipv6_address": address.filter(IpAddr::is_ipv6),
            "driver": if is_usb { "cdc_ether" } else { "ice" },
        })
    };
    // The BMC of a vendor lists the same disk.
    let system_gib = if hardware == Hardware::PLAIN {
        100
    } else {
        480
    };
    // The first disk stands for the first volume of a controller.
    let volume = guest.shared.bmc(number);
    let volume = volume.and_then(|bmc| bmc.redfish.jobs.first_volume_wwn(&bmc.core));
    let disk = |(letter, (gib, serial)): (char, (u64, String))| {
        let mut disk = json!({
            "name": format!("/dev/sd{letter}"), "size": gib << 30, "rotational": false,
            "model": "Simulated Disk", "serial": serial,
        });
        if let Some(wwn) = volume.as_ref().filter(|_| letter == 'a') {
            disk["wwn_with_extension"] = format!("0x{}", wwn.to_lowercase()).into();
        }
        disk
    };
    let disks = ('a'..='z').zip(hardware.disks(number, system_gib));
    // The kernel numbers the arrays of another system from 127 down. The EFI partition and mdadm's
    // metadata take 680 MiB.
    let has_mirror = guest.shared.bmc(number).map(|bmc| bmc.disk.has_root_mirror);
    let mirror = (has_mirror == Some(true))
        .then(|| json!({"name": "/dev/md127", "size": (system_gib << 30) - (680 << 20)}));
    json!({
        "interfaces": (1..).zip(guest.macs()).map(interface).collect::<Value>(),
        "cpu": {
            "count": 8, "architecture": "x86_64", "model_name": "Simulated Processor",
            "frequency": "3000.0000",
        },
        "disks": disks.map(disk).chain(mirror).collect::<Value>(),
        "memory": {"physical_mb": 16384},
        "boot": {"current_boot_mode": "uefi", "pxe_interface": booted_from},
        "bmc_address": bmc,
        "system_vendor": {
            "manufacturer": personality.map(|one| one.vendor),
            "product_name": personality.map(|one| one.model),
            "serial_number": format!("SIM{number:07}"),
        },
    })
}

/// Posts the inventory to the inspection callback, and returns the node's UUID from the response.
/// Returns `None` on failure; the caller then looks up the node by its MAC addresses alone.
async fn inspect(
    guest: &Guest,
    kernel: &Kernel,
    url: &str,
    version: AgentVersion,
) -> Option<String> {
    let mut inventory = json!({ "inventory": inventory(guest) });
    let collectors = kernel.get("ipa-inspection-collectors").unwrap_or_default();
    if collectors.contains("pci-devices") {
        inventory["pci_devices"] = json!([
            {"vendor_id": "10de", "product_id": "1eb8", "class": "030200", "bus": "0000:3b:00.0"},
        ]);
    }
    let declares = version.declares_inventory();
    for _ in 0..REPORTS_MAX {
        match send_request(Method::POST, url, Some(&inventory), declares).await {
            Ok((500.., _)) | Err(_) => sleep(RETRY_AFTER).await,
            Ok((_, body)) => {
                let found: Value = serde_json::from_slice(&body).ok()?;
                return Some(found["uuid"].as_str()?.to_owned());
            }
        }
    }
    None
}

async fn look_up(
    guest: &Guest,
    api: &str,
    node: Option<String>,
    token: Option<&str>,
) -> Result<(String, String), String> {
    let mut url = format!("{api}/v1/lookup?addresses={}", guest.macs().join(","));
    if let Some(node) = node {
        url.push_str(&format!("&node_uuid={node}"));
    }
    let mut problem = String::new();
    for _ in 0..LOOKUPS_MAX {
        match send_request(Method::GET, &url, None, true).await {
            Ok((200, body)) => {
                let found: Value = serde_json::from_slice(&body).unwrap_or_default();
                let node = found["node"]["uuid"]
                    .as_str()
                    .unwrap_or_default()
                    .to_owned();
                let given = found["config"]["agent_token"].as_str().unwrap_or_default();
                return Ok((node, token.unwrap_or(given).to_owned()));
            }
            Ok((status, body)) => {
                problem = format!("{url}: {status} {}", String::from_utf8_lossy(&body));
            }
            Err(error) => problem = error,
        }
        sleep(RETRY_AFTER).await;
    }
    Err(problem)
}

/// Sends heartbeats: one immediately, one whenever an agent command has ended, and otherwise one
/// every 90 s.
async fn send_heartbeats(agent: &Agent, url: &str, heartbeat: &Value) {
    loop {
        while !matches!(
            send_request(Method::POST, url, Some(heartbeat), true).await,
            Ok((202, _))
        ) {
            sleep(RETRY_AFTER).await;
        }
        // The real agent waits a random 90 to 180 s between heartbeats; the simulation uses the
        // minimum.
        drop(timeout(Duration::from_secs(90), agent.ended.notified()).await);
    }
}
