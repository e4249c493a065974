//! `baton dev --demo`: a scripted scenario. Machines are deployed, BMCs stop responding or refuse
//! logins, a conductor dies, and a rack loses its power and gets it back.

use crate::api::{Api, POLL_INTERVAL};
use crate::images::DevImages;
use crate::{Failure, Ports};
use baton_terminal::output::print;
use hyper::Method;
use serde_json::{Value, json};
use std::ops::Range;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Number of racks. In the first rack, some BMCs are made to fail. The second rack loses its power.
/// The machines of the third rack are inspected and have a baseline. Those of the last rack are
/// deployed.
const RACKS: u32 = 4;

/// Time for the user to watch the outage on the dashboard, or to tell baton to power the machines
/// on again after the outage.
const PAUSE: Duration = Duration::from_secs(30);

/// Timeout for one stage of the demo. It is long enough for several failed reads of a BMC,
/// including the pauses that the conductor's circuit breaker adds between those reads.
const STAGE_LIMIT: Duration = Duration::from_secs(900);

/// Returns the machines of rack `number`, which is counted from 1.
const fn rack(number: u32, nodes: u32) -> Range<u32> {
    nodes * (number - 1) / RACKS..nodes * number / RACKS
}

/// Formats a range in the simulator's selection syntax, such as `3-7`.
fn numbers(machines: &Range<u32>) -> String {
    format!("{}-{}", machines.start, machines.end - 1)
}

async fn expect_success(
    api: &Api,
    method: Method,
    path: &str,
    body: Value,
) -> Result<Value, Failure> {
    match api.send_with_retries(method, path, body).await? {
        (200..300, response) => Ok(response),
        (status, response) => Err(format!("{path} responded with {status}: {response}").into()),
    }
}

/// Inspects machines, and gives them a baseline from which their BIOS settings differ.
async fn inspect_and_compare(api: &Api, machines: Range<u32>) -> Result<(), Failure> {
    let settings = json!([{"name": "BootRetry", "value": "Disabled"}]);
    let step = json!({"interface": "bios", "step": "apply_configuration", "order": 1, "args": {"settings": settings}});
    let runbook = json!({"name": "CUSTOM_WEB", "steps": [step], "extra": {"baseline": true}});
    // No retry: the response is 409 if the data directory has the runbook from an earlier run.
    api.send(&Method::POST, "/v1/runbooks", &runbook).await?;
    for number in machines {
        let path = format!("/v1/nodes/sim-{number:05}/traits/CUSTOM_WEB");
        api.send_with_retries(Method::PUT, &path, Value::Null)
            .await?;
        let path = format!("/v1/nodes/sim-{number:05}/states/provision");
        for target in ["manage", "inspect"] {
            api.send_with_retries(Method::PUT, &path, json!({"target": target}))
                .await?;
        }
    }
    Ok(())
}

/// Starts the deployments and injects faults into some BMCs. Does not wait for the results.
pub(super) async fn begin(ports: &Ports, images: &DevImages, nodes: u32) -> Result<(), Failure> {
    let api = Api::new(ports.api(1));
    let image = images.url("disk.raw");
    let source = json!([{"op": "add", "path": "/instance_info/image_source", "value": image}]);
    // The Redfish machines boot from virtual media, which is slightly faster.
    for number in rack(RACKS, nodes) {
        let path = format!("/v1/nodes/sim-{number:05}");
        api.send_with_retries(Method::PATCH, &path, source.clone())
            .await?;
        let path = format!("{path}/states/provision");
        api.send_with_retries(Method::PUT, &path, json!({"target": "active"}))
            .await?;
    }
    inspect_and_compare(&api, rack(3, nodes)).await?;
    let broken = rack(1, nodes);
    if broken.len() < 3 {
        return Ok(());
    }
    let machines = Api::new(ports.control());
    let silent =
        json!({"machines": numbers(&broken), "fraction": 0.3, "faults": [{"kind": "silent"}]});
    let rotated = json!({"machines": "1,2", "username": "admin", "password": "rotated"});
    expect_success(&machines, Method::PUT, "/v1/faults", silent).await?;
    expect_success(&machines, Method::PUT, "/v1/credentials", rotated).await?;
    // Open BMC sessions would survive the password change, so delete the sessions.
    for number in [1, 2] {
        let path = format!("/v1/machines/{number}/sessions");
        expect_success(&machines, Method::DELETE, &path, Value::Null).await?;
    }
    Ok(())
}

/// Waits until the selector `query` matches `count` nodes.
async fn until_selected(admin: &Api, query: &str, count: usize) -> Result<(), Failure> {
    let path = format!("/admin/v1/fleet?select={query}");
    let reached = async {
        loop {
            let fleet = expect_success(admin, Method::GET, &path, Value::Null).await?;
            if fleet["name"].as_array().map(Vec::len) == Some(count) {
                return Ok(());
            }
            sleep(POLL_INTERVAL * 5).await;
        }
    };
    let late = |_| format!("`{query}` did not come to select {count} nodes");
    timeout(STAGE_LIMIT, reached).await.map_err(late)?
}

/// Assigns the nodes to racks, cuts the power of one rack, restores it, and has baton power on the
/// machines that were running before.
pub(super) async fn outage(ports: &Ports, nodes: u32) -> Result<(), Failure> {
    let (api, admin) = (Api::new(ports.api(1)), Api::new(ports.admin(1)));
    let machines = Api::new(ports.control());
    let dark = rack(2, nodes);
    if dark.is_empty() {
        return Ok(());
    }
    for number in 1..=RACKS {
        let Range { start, end } = rack(number, nodes);
        if start < end {
            let select = format!("sim-[{start:05}-{:05}]", end - 1);
            let body = json!({"select": select, "rack": format!("r{number}")});
            expect_success(&admin, Method::POST, "/admin/v1/racks/assign", body).await?;
        }
    }
    // Leave a fifth of the rack's machines off. They must still be off after the outage.
    let running = dark.start..dark.end - (dark.end - dark.start) / 5;
    for number in running.clone() {
        let path = format!("/v1/nodes/sim-{number:05}/states/power");
        expect_success(&api, Method::PUT, &path, json!({"target": "power on"})).await?;
    }
    let (all, ran) = (dark.len(), running.len());
    until_selected(&admin, "rack=r2+power=on", ran).await?;

    let silent = json!({"machines": numbers(&dark), "faults": [{"kind": "silent"}]});
    expect_success(&machines, Method::PUT, "/v1/faults", silent).await?;
    let off = json!({"machines": numbers(&dark), "state": "off"});
    expect_success(&machines, Method::PUT, "/v1/power", off).await?;
    print(&format!(
        "demo           rack r2 has lost its power; {ran} of its {all} machines were running"
    ));
    until_selected(&admin, "rack=r2+fault=power-failure", all).await?;
    print("demo           baton has noticed it: the nodes of r2 have the fault `power failure`");
    sleep(PAUSE / 3).await;

    let back = json!({"machines": numbers(&dark), "kinds": ["silent"]});
    expect_success(&machines, Method::DELETE, "/v1/faults", back).await?;
    until_selected(&admin, "rack=r2+fault=power-failure", 0).await?;
    print(&format!(
        "demo           the power is back, and {ran} machines wait for a decision. Press Resume on the dashboard, or run\n\
         demo           baton corrections resume --admin 127.0.0.1:{}\n\
         demo           otherwise the demo does it in {} s",
        ports.admin(1),
        PAUSE.as_secs()
    ));
    drop(timeout(PAUSE, until_selected(&admin, "rack=r2+held=outage", 0)).await);
    let body = json!({"select": "rack=r2 held=outage"});
    expect_success(&admin, Method::POST, "/admin/v1/corrections/resume", body).await?;
    until_selected(&admin, "rack=r2+power=on", ran).await?;
    print(&format!(
        "demo           rack r2 has recovered: the same {ran} machines run again"
    ));
    Ok(())
}
