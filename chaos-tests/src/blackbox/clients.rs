//! The test's API clients. Through any cluster member, they create, read, update and delete nodes,
//! power machines on and off, and forcibly release ("break") node locks.

use super::history::{Call, ClientRequest, ClientResult, Field, INITIAL};
use super::http::{HttpResult, NoResponse};
use super::world::{World, pause};
use baton_flows::rng::Rng;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The number of concurrent clients. Each waits for its responses, so this bounds the load.
pub(super) const CLIENTS: u64 = 6;
/// The timeout of a client's request. It leaves room for another conductor to take over the node,
/// which takes two seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// The most nodes that one client has created and not yet deleted.
const OWN_MAX: usize = 3;

/// State that all clients share.
#[derive(Default)]
pub(super) struct ClientState {
    stop: AtomicBool,
    /// The last number that any client has written to a node's field. Each write uses a new number.
    written: AtomicU64,
}

impl ClientState {
    pub(super) fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn number(&self) -> u64 {
        INITIAL + 1 + self.written.fetch_add(1, Ordering::Relaxed)
    }
}

/// Runs one client until `work` is stopped.
pub(super) async fn run(
    world: &World,
    work: &ClientState,
    client: u64,
    mut rng: Rng,
    shared: &[String],
) {
    let mut own: Vec<String> = Vec::new();
    let mut created = 0;
    while !work.is_stopped() {
        pause(rng.between(20, 300)).await;
        let member = usize::try_from(rng.between(1, world.members.len() as u64)).unwrap_or(1);
        let number = work.number();
        let of_all: Vec<&String> = shared.iter().chain(&own).collect();
        let Some(node) = rng.pick(&of_all).map(|node| (*node).clone()) else {
            return;
        };
        // The last two machines share a power supply. They get fewer power requests, so that power
        // sync has time to read their power state.
        let busy = shared.len() - if rng.chance(85) { 2 } else { 0 };
        let machine = rng.pick(&shared[..busy]).cloned().unwrap_or_default();
        match rng.below(100) {
            0..40 => drop(perform(world, member, &node, ClientRequest::Read).await),
            40..70 => {
                let field = Field::ALL[usize::from(rng.chance(50))];
                drop(perform(world, member, &node, ClientRequest::Write(field, number)).await);
            }
            70..80 => {
                let targets = ["power on", "power off", "rebooting", "soft power off"];
                let target = rng.pick(&targets).copied().unwrap_or("power on");
                drop(perform(world, member, &machine, ClientRequest::Power(target)).await);
            }
            80..82 => drop(perform(world, member, &machine, ClientRequest::BreakLock).await),
            82..92 if own.len() < OWN_MAX => {
                created += 1;
                let name = format!("own-{client}-{created}");
                let result = perform(world, member, &name, ClientRequest::Create).await;
                if result == ClientResult::Done {
                    // Read the new node immediately, through a random member.
                    let other = usize::try_from(rng.below(world.members.len() as u64)).unwrap_or(0);
                    drop(perform(world, other + 1, &name, ClientRequest::Read).await);
                    own.push(name);
                }
            }
            _ => {
                if own.len() == OWN_MAX {
                    let name = own.remove(0);
                    drop(perform(world, member, &name, ClientRequest::Delete).await);
                }
            }
        }
    }
}

/// Sends a request to a cluster member, and records the request and its result for the checks.
pub(super) async fn perform(
    world: &World,
    member: usize,
    node: &str,
    request: ClientRequest,
) -> ClientResult {
    let at = world.member(member);
    let path = format!("/v1/nodes/{node}");
    let start = world.now();
    let response = match &request {
        ClientRequest::Create => {
            let body = json!({"name": node, "driver": "fake-hardware", "extra": {"turn": INITIAL},
                "description": INITIAL.to_string()});
            at.api("POST", "/v1/nodes", &body, REQUEST_TIMEOUT).await
        }
        ClientRequest::Delete => at.api("DELETE", &path, &Value::Null, REQUEST_TIMEOUT).await,
        ClientRequest::Read => at.api("GET", &path, &Value::Null, REQUEST_TIMEOUT).await,
        ClientRequest::Write(field, number) => {
            let (path_of, value) = match field {
                Field::Extra => ("/extra/turn", json!(number)),
                Field::Description => ("/description", json!(number.to_string())),
            };
            let patch = json!([{"op": "replace", "path": path_of, "value": value}]);
            at.api("PATCH", &path, &patch, REQUEST_TIMEOUT).await
        }
        ClientRequest::Power(target) => {
            let body = json!({ "target": target });
            at.api(
                "PUT",
                &format!("{path}/states/power"),
                &body,
                REQUEST_TIMEOUT,
            )
            .await
        }
        ClientRequest::BreakLock => {
            let path = format!("/admin/v1/nodes/{node}/lock/break");
            at.admin_post(&path, &json!({"reason": "chaos"})).await
        }
    };
    let result = classify(&request, response);
    let call = Call {
        node: node.to_owned(),
        member,
        start,
        end: world.now(),
        request,
        result: result.clone(),
    };
    world.records().calls.push(call);
    result
}

fn classify(request: &ClientRequest, response: HttpResult) -> ClientResult {
    match response {
        Err(NoResponse::NotSent) => ClientResult::Refused(0, "no connection".to_owned()),
        Err(NoResponse::Unknown(error)) => ClientResult::Unknown(error),
        Ok((200..=299, node)) if *request == ClientRequest::Read => {
            ClientResult::Saw(values(&node))
        }
        Ok((200..=299, _)) => ClientResult::Done,
        Ok((404, _)) => ClientResult::Absent,
        Ok((status @ 400..=499, body)) => ClientResult::Refused(status, body.to_string()),
        Ok((status, body)) => ClientResult::Unknown(format!("{status}: {body}")),
    }
}

/// Returns the numbers that a node holds in the fields of [`Field::ALL`].
pub(super) fn values(node: &Value) -> [u64; 2] {
    let description = node["description"].as_str().unwrap_or_default();
    [
        node["extra"]["turn"].as_u64().unwrap_or(u64::MAX),
        description.parse().unwrap_or(u64::MAX),
    ]
}
