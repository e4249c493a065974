//! Enrolls the simulated machines through the public API, several at a time, as any client would.

use crate::api::{Api, POLL_INTERVAL, RETRY_TIMEOUT};
use crate::conductors::Conductor;
use crate::{Failure, Ports};
use baton_bmc_sim::redfish::parts::mac;
use baton_bmc_sim::{Farm, MachineInfo};
use baton_terminal::output::print;
use hyper::Method;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// How many machines are enrolled concurrently. Each waits for about 0.2 s in all, so 512 keep two
/// cores busy. Machines that boot are slower, and compete for the conductors' limit on cleaning.
const AT_ONCE: usize = 512;
const BOOTING_AT_ONCE: usize = 32;

/// The additional time that a conductor gets for loading a stored node; ten times what it needs.
const LOAD_LIMIT: Duration = Duration::from_millis(1);

/// Interval between progress messages while waiting.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Waits until every conductor responds and reports all conductors as alive.
pub(super) async fn wait_until_ready(
    ports: &Ports,
    farm: &Farm,
    cluster: &mut [Conductor],
) -> Result<(), Failure> {
    let begun = Instant::now();
    let mut last_report = begun;
    let limit = RETRY_TIMEOUT + farm.machines().map(|_| LOAD_LIMIT).sum::<Duration>();
    for number in ports.conductors() {
        let api = Api::new(ports.api(number));
        while let Err(missing) = sees_all(&api, cluster.len()).await {
            for conductor in cluster.iter_mut() {
                conductor.check()?;
            }
            let what = format!("conductor {number} ({missing})");
            if begun.elapsed() > limit {
                let limit = limit.as_secs();
                return Err(format!("waited {limit} s for {what}; see its log").into());
            }
            if last_report.elapsed() > PROGRESS_INTERVAL {
                last_report = Instant::now();
                print(&format!("waiting        for {what}"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Checks that a conductor reports `wanted` live conductors. The error describes what is missing.
async fn sees_all(api: &Api, wanted: usize) -> Result<(), String> {
    let response = api.send(&Method::GET, "/v1/conductors", &Value::Null).await;
    let (200, response) = response.map_err(|_| "its API does not respond yet")? else {
        return Err("its API is not ready".to_owned());
    };
    let all = response["conductors"].as_array().into_iter().flatten();
    let alive = all.filter(|one| one["alive"] == true).count();
    if alive == wanted {
        Ok(())
    } else {
        Err(format!("it knows {alive} of {wanted} conductors"))
    }
}

/// Enrolls the machines that are not enrolled yet. Returns the number of enrolled machines, and an
/// error message for each of the others.
pub(super) async fn enroll(
    ports: &Ports,
    farm: &Farm,
    ca: &Path,
) -> Result<(usize, Vec<String>), Failure> {
    let apis: Vec<Api> = ports
        .conductors()
        .map(|one| Api::new(ports.api(one)))
        .collect();
    let at_once = if farm.boots() {
        BOOTING_AT_ONCE
    } else {
        AT_ONCE
    };
    let mut tasks = JoinSet::new();
    let (mut enrolled, mut problems) = (0, Vec::new());
    let mut record = |outcome: Result<(), String>| match outcome {
        Ok(()) => enrolled += 1,
        Err(problem) => problems.push(problem),
    };
    for (machine, at) in farm.machines().zip((0..apis.len()).cycle()) {
        if tasks.len() >= at_once
            && let Some(done) = tasks.join_next().await
        {
            record(done?);
        }
        let (apis, mut node) = (apis.clone(), node(&machine, ca));
        if farm.boots() {
            node["rescue_interface"] = "agent".into();
        }
        let address = farm.boots().then(|| mac(machine.number, 1));
        tasks.spawn(async move {
            let machine = Machine {
                name: machine.name,
                node,
                address,
            };
            machine.enroll(&apis, at).await
        });
    }
    while let Some(done) = tasks.join_next().await {
        record(done?);
    }
    Ok((enrolled, problems))
}

/// Puts each node into the rack of its machine.
pub(super) async fn name_racks(ports: &Ports, farm: &Farm) -> Result<(), Failure> {
    let admin = Api::new(ports.admin(1));
    let machines: Vec<MachineInfo> = farm.machines().collect();
    for rack in machines.chunk_by(|one, next| one.rack() == next.rack()) {
        let (Some(first), Some(last)) = (rack.first(), rack.last()) else {
            continue;
        };
        let select = format!("sim-[{:05}-{:05}]", first.number, last.number);
        let body = json!({"select": select, "rack": first.rack()});
        let sent = admin.send_with_retries(Method::POST, "/admin/v1/racks/assign", body);
        let (status, response) = sent.await?;
        if status != 200 {
            return Err(format!("{status}: {response}").into());
        }
    }
    Ok(())
}

/// Returns the body of the request that creates the machine's node.
fn node(machine: &MachineInfo, ca: &Path) -> Value {
    let (driver, info) = match (&machine.ipmi, &machine.redfish) {
        (Some(address), _) => {
            let info = json!({
                "ipmi_address": address.ip().to_string(),
                "ipmi_port": address.port(),
                "ipmi_username": "admin",
                "ipmi_password": "password",
            });
            ("ipmi", info)
        }
        (None, address) => {
            let mut info = json!({
                "redfish_address": address,
                "redfish_username": "admin",
                "redfish_password": "password",
                "redfish_verify_ca": ca,
            });
            if let Some(system) = &machine.redfish_system_id {
                info["redfish_system_id"] = system.as_str().into();
            }
            ("redfish", info)
        }
    };
    let mut node = json!({
        "name": machine.name, "resource_class": "baremetal", "driver": driver, "driver_info": info,
        // Nova warns about nodes without `cpu_arch`.
        "properties": {"cpu_arch": "x86_64"},
    });
    if driver == "redfish" {
        node["boot_interface"] = "redfish-virtual-media".into();
    }
    node
}

/// A machine to enroll and bring to `available`.
struct Machine {
    name: String,
    /// The body of the request that creates the node.
    node: Value,
    /// The MAC address of the NIC that the machine boots from. `None` if booting is not simulated.
    address: Option<String>,
}

impl Machine {
    /// Brings the node to `available`. Each attempt goes to the next conductor in `apis`, starting
    /// at index `first`. If somebody has moved the node to another state after it was enrolled, the
    /// node is left unchanged.
    async fn enroll(&self, apis: &[Api], first: usize) -> Result<(), String> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        let mut last = "its power state was not read".to_owned();
        for api in apis.iter().cycle().skip(first) {
            if Instant::now() > deadline {
                break;
            }
            match self.advance(api).await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) => last = error.to_string(),
            }
            sleep(POLL_INTERVAL / 2).await;
        }
        let (name, limit) = (&self.name, RETRY_TIMEOUT.as_secs());
        Err(format!("{name} is not available after {limit} s: {last}"))
    }

    /// Makes the next request that the enrollment needs, and returns whether the enrollment is
    /// finished. If the API refuses the request, a later call can still succeed.
    async fn advance(&self, api: &Api) -> Result<bool, Failure> {
        let found = match self.find(api).await? {
            Some(found) => found,
            None => self.create(api).await?,
        };
        let ident = found["name"].as_str().or(found["uuid"].as_str());
        let path = format!("/v1/nodes/{}", ident.ok_or("the API has sent no node")?);
        self.correct_address(api, &path, &found).await?;
        let target = match found["provision_state"].as_str() {
            _ if found["maintenance"] == true => return Ok(true),
            Some("enroll") => {
                self.add_port(api, &found["uuid"]).await?;
                "manage"
            }
            Some("manageable") => "provide",
            Some("verifying" | "cleaning") | None => return Ok(false),
            Some("available") => return Ok(!found["power_state"].is_null()),
            Some(_) => return Ok(true),
        };
        let path = format!("{path}/states/provision");
        api.send(&Method::PUT, &path, &json!({ "target": target }))
            .await?;
        match found["last_error"].as_str() {
            Some(error) => Err(error.into()),
            None => Ok(false),
        }
    }

    /// Returns the machine's node. In a reused data directory, that node can have another name.
    async fn find(&self, api: &Api) -> Result<Option<Value>, Failure> {
        let fields = "uuid,name,driver_info,maintenance,provision_state,power_state,last_error";
        let path = |ident: &str| format!("/v1/nodes/{ident}?fields={fields}");
        let (status, node) = api
            .send(&Method::GET, &path(&self.name), &Value::Null)
            .await?;
        if status != 404 {
            return Ok(Some(node));
        }
        let Some(address) = &self.address else {
            return Ok(None);
        };
        let ports = format!("/v1/ports?address={address}&fields=node_uuid");
        let (_, ports) = api.send(&Method::GET, &ports, &Value::Null).await?;
        let Some(uuid) = ports["ports"][0]["node_uuid"].as_str() else {
            return Ok(None);
        };
        let (_, node) = api.send(&Method::GET, &path(uuid), &Value::Null).await?;
        Ok(Some(node))
    }

    async fn create(&self, api: &Api) -> Result<Value, Failure> {
        let (status, response) = api.send(&Method::POST, "/v1/nodes", &self.node).await?;
        if status >= 400 {
            return Err(format!("{status}: {response}").into());
        }
        Ok(response)
    }

    /// Creates the Ironic port for the NIC that the machine boots from, if booting is simulated.
    /// Checks first whether the port exists, because the response to an earlier attempt may have
    /// been lost.
    async fn add_port(&self, api: &Api, node: &Value) -> Result<(), Failure> {
        let Some(address) = &self.address else {
            return Ok(());
        };
        let path = format!("/v1/ports?address={address}");
        let (_, known) = api.send(&Method::GET, &path, &Value::Null).await?;
        if known["ports"].as_array().is_some_and(Vec::is_empty) {
            let port = json!({"node_uuid": node, "address": address});
            api.send(&Method::POST, "/v1/ports", &port).await?;
        }
        Ok(())
    }

    /// Updates the node's BMC address, because with a reused data directory the simulated BMCs can
    /// listen on other network ports than in the previous run. The password is sent too, because
    /// baton never sends a stored password to a new address.
    async fn correct_address(&self, api: &Api, path: &str, found: &Value) -> Result<(), Failure> {
        let (wanted, known) = (&self.node["driver_info"], &found["driver_info"]);
        let keys = ["ipmi_port", "redfish_address", "redfish_verify_ca"];
        if keys.iter().any(|name| wanted[*name] != known[*name]) {
            let change = json!([{"op": "add", "path": "/driver_info", "value": wanted}]);
            api.send(&Method::PATCH, path, &change).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    /// A mock API that has one newly created node. Serves `requests` requests, and returns their
    /// methods and paths. The mock lists an Ironic port for the node after it has received a
    /// request to create one.
    async fn serve_api(listener: TcpListener, requests: usize) -> Vec<String> {
        let mut received: Vec<String> = Vec::new();
        while received.len() < requests {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 4096];
            let length = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..length]);
            let line: Vec<_> = request.split([' ', '?']).take(2).collect();
            received.push(line.join(" "));
            let ports = received.iter().filter(|one| *one == "POST /v1/ports");
            let body = json!({
                "uuid": "1", "name": "sim-1", "provision_state": "enroll", "driver_info": {}, "ports": vec![json!({}); ports.count()],
            });
            let body = body.to_string();
            let head = format!(
                "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
                body.len()
            );
            stream.write_all((head + &body).as_bytes()).await.unwrap();
        }
        received
    }

    #[tokio::test]
    async fn a_lost_response_creates_no_second_port() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let api = Api::new(listener.local_addr().unwrap().port());
        let received = tokio::spawn(serve_api(listener, 7));
        let machine = Machine {
            name: "sim-1".to_owned(),
            node: json!({"driver_info": {}}),
            address: Some("02:00:00:00:00:01".to_owned()),
        };
        for _ in 0..2 {
            assert!(!machine.advance(&api).await.unwrap());
        }
        let node = "GET /v1/nodes/sim-1";
        let manage = "PUT /v1/nodes/sim-1/states/provision";
        let ports = "GET /v1/ports";
        let wanted = [node, ports, "POST /v1/ports", manage, node, ports, manage];
        assert_eq!(received.await.unwrap(), wanted);
    }
}
