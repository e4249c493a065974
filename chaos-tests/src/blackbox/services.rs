//! The BMC simulator and the simulator of Nova and Neutron. Each runs as a `baton` process.

use super::history::Ms;
use super::http;
use super::network::{BMC_PORT, HUB, member_at};
use anyhow::{Context as _, bail};
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, Command};

/// The number of simulated machines that the clients power on and off. They are never provisioned.
pub(super) const MACHINES: usize = 6;
/// The machine that supplies power to `CARD`.
pub(super) const CHASSIS: usize = MACHINES - 2;
/// The machine that gets its power from [`CHASSIS`]. Its BMC responds even while the chassis is
/// off.
pub(super) const CARD: usize = MACHINES - 1;
pub(super) const COMPUTE_PORT: u16 = 8774;
const CONTROL_PORT: u16 = 6390;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a machine takes to change its power: long enough for a conductor to die meanwhile.
const POWER_MS: u64 = 300;

/// Identifies a machine's power supply by the lowest number of a machine that uses it. Only
/// two machines share a supply: `CHASSIS`, and the `CARD` that is plugged into it.
pub(super) const fn family(machine: usize) -> usize {
    if machine == CARD { CHASSIS } else { machine }
}

/// Returns the UUID of the instance on a machine. Every second machine has an instance, so baton
/// reports its power changes to Nova.
pub(super) fn instance(machine: usize) -> Option<String> {
    let has_one = machine.is_multiple_of(2);
    has_one.then(|| format!("00000000-0000-4000-8000-{machine:012}"))
}

/// Both simulators. Dropping this value kills them.
pub(super) struct Services {
    _bmcs: Child,
    _compute: Child,
    /// The simulated machines, by their numbers.
    pub(super) machines: Vec<Machine>,
}

/// A simulated machine, with the `driver` and `driver_info` for its node.
#[derive(Clone, Debug)]
pub(super) struct Machine {
    pub(super) number: usize,
    pub(super) personality: String,
    pub(super) driver: &'static str,
    pub(super) driver_info: Value,
}

/// Starts a simulator with this command line, and waits until `probe` gets a response. Returns the
/// process and that response.
async fn spawn<F: Future<Output = anyhow::Result<Value>>>(
    baton: &Path,
    log: &Path,
    line: &str,
    probe: impl Fn() -> F,
) -> anyhow::Result<(Child, Value)> {
    let file = std::fs::File::create(log)?;
    let child = Command::new(baton)
        .args(line.split_whitespace())
        .stdin(Stdio::null())
        .stdout(file.try_clone()?)
        .stderr(file)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("could not start {line}"))?;
    for _ in 0..100 {
        if let Ok(response) = probe().await {
            return Ok((child, response));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    bail!("a simulator did not start: see {}", log.display());
}

/// Starts a BMC simulator with its control endpoint on `port`. Returns the process and its
/// machines.
pub(super) async fn start_bmcs(
    baton: &Path,
    log: &Path,
    port: u16,
    options: &str,
) -> anyhow::Result<(Child, Vec<Machine>)> {
    let line = format!(
        "bmc-sim --address 127.0.0.1 --control-port {port} --no-tls --power-ms {POWER_MS} {options}"
    );
    let empty = Value::Null;
    let list = || control_at(port, "GET", "/v1/machines?limit=1000", &empty);
    let (child, list) = spawn(baton, log, &line, list).await?;
    let list = list["machines"].as_array().context("no list of machines")?;
    Ok((child, list.iter().enumerate().map(machine).collect()))
}

impl Services {
    /// The numbers of the machines that only get probes: one for each member, in their order.
    pub(super) const fn probed(&self) -> Range<usize> {
        MACHINES..self.machines.len()
    }

    /// Half of the clients' machines speak IPMI. All others speak Redfish, which has no minimum
    /// interval between commands.
    pub(super) async fn start(baton: &Path, dir: &Path, members: usize) -> anyhow::Result<Self> {
        let ipmi = MACHINES / 2;
        let options = format!(
            "--ipmi {ipmi} --redfish {} --ipmi-port {BMC_PORT} --redfish-port {}",
            MACHINES - ipmi + members,
            BMC_PORT + 100
        );
        let log = dir.join("bmc-sim.log");
        let (bmcs, machines) = start_bmcs(baton, &log, CONTROL_PORT, &options).await?;
        let line = format!("compute-sim --listen {HUB}:{COMPUTE_PORT}");
        let log = dir.join("compute-sim.log");
        let (compute, _) = spawn(baton, &log, &line, || compute_control("")).await?;
        Ok(Self {
            _bmcs: bmcs,
            _compute: compute,
            machines,
        })
    }
}

fn machine((number, shown): (usize, &Value)) -> Machine {
    let port = |at: &Value| {
        let at = at.as_str().unwrap_or_default().trim_end_matches('/');
        at.rsplit(':').next().unwrap_or_default().to_owned()
    };
    if shown["ipmi"].is_null() {
        let info = json!({
            "redfish_address": format!("http://{HUB}:{}", port(&shown["redfish"])),
            "redfish_username": "admin", "redfish_password": "password",
            "redfish_system_id": shown["redfish_system_id"],
        });
        return Machine {
            number,
            personality: shown["personality"].as_str().unwrap_or_default().to_owned(),
            driver: "redfish",
            driver_info: info,
        };
    }
    let info = json!({
        "ipmi_address": HUB.to_string(), "ipmi_port": port(&shown["ipmi"]).parse::<u16>().unwrap_or(0),
        "ipmi_username": "admin", "ipmi_password": "password",
    });
    Machine {
        number,
        personality: shown["personality"].as_str().unwrap_or_default().to_owned(),
        driver: "ipmi",
        driver_info: info,
    }
}

async fn must(port: SocketAddr, method: &str, path: &str, body: &Value) -> anyhow::Result<Value> {
    match http::request(port, method, path, body, REQUEST_TIMEOUT).await {
        Ok((200..=299, response)) => Ok(response),
        other => bail!("{method} {path}: {other:?}"),
    }
}

/// Sends a control request to the simulator of the machines that run no provisioning flows.
pub(super) async fn control(method: &str, path: &str, body: &Value) -> anyhow::Result<Value> {
    control_at(CONTROL_PORT, method, path, body).await
}

/// Whether the machine runs, according to its simulator.
pub(super) async fn is_on(machine: usize) -> anyhow::Result<bool> {
    let shown = control("GET", &format!("/v1/machines/{machine}"), &Value::Null).await?;
    Ok(shown["power"].as_str().context("no power state")? == "on")
}

/// Switches a machine `on` or `off`, bypassing baton.
pub(super) async fn switch(machine: usize, state: &str) -> anyhow::Result<()> {
    let path = format!("/v1/machines/{machine}/power");
    control("PUT", &path, &json!({ "state": state })).await?;
    Ok(())
}

/// Sends a control request to the BMC simulator that has its control endpoint on `port`.
pub(super) async fn control_at(
    port: u16,
    method: &str,
    path: &str,
    body: &Value,
) -> anyhow::Result<Value> {
    must((Ipv4Addr::LOCALHOST, port).into(), method, path, body).await
}

/// Reads from the simulator of Nova and Neutron, below `/control`.
pub(super) async fn compute_control(path: &str) -> anyhow::Result<Value> {
    change_compute("GET", path, &Value::Null).await
}

/// Sends a request to the simulator of Nova and Neutron, below `/control`.
pub(super) async fn change_compute(
    method: &str,
    path: &str,
    body: &Value,
) -> anyhow::Result<Value> {
    let at = SocketAddr::new(HUB, COMPUTE_PORT);
    must(at, method, &format!("/control{path}"), body).await
}

/// One entry of a machine's journal, which is the BMC simulator's log of power commands and power
/// changes.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) machine: usize,
    /// The sequence number in the journal.
    pub(super) number: u64,
    /// The time on the harness's clock; exact to a few milliseconds.
    pub(super) at: Ms,
    /// The member that sent the command; `None` for actions of the harness.
    pub(super) by: Option<usize>,
    pub(super) event: PowerActivity,
}

/// The content of a journal entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum PowerActivity {
    /// The machine's power changed: `on`, `off` or `reset`.
    Edge(String),
    /// The BMC received a command; holds the command and its outcome.
    Command(String, String),
}

/// Parses a journal line whose time on the harness's clock is `at`.
pub(super) fn entry(machine: usize, number: u64, at: Ms, shown: &Value) -> Entry {
    let text = |name: &str| shown[name].as_str().map(str::to_owned);
    let plain = |value: &Value| {
        value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned)
    };
    let remote = text("remote");
    let address = remote.as_deref().and_then(|remote| remote.rsplit_once(':'));
    Entry {
        machine,
        number,
        at,
        by: address.and_then(|(address, _)| member_at(address)),
        event: match text("edge") {
            Some(edge) => PowerActivity::Edge(edge),
            None => PowerActivity::Command(
                text("command").unwrap_or_default(),
                plain(&shown["outcome"]),
            ),
        },
    }
}
