//! Fleet operations in the simulation. Each has machines of its own, and is requested and followed
//! only through the admin endpoint. So all that happens to a machine comes from that operation, or
//! from its one [`Interference`].

mod action;
mod interference;

pub use action::Action;
pub(crate) use action::IMAGE;
pub use interference::{Attempt, Interference, TENANT_IMAGE};

use crate::flows::FlowMachine;
use crate::plant::Plant;
use crate::world::World;
use crate::world::admin::Response;
use crate::world::net::Host;
use action::BASELINE;
use baton_flows::judge::Excuse::FailedConductor;
use baton_flows::{nodes, requests};
use baton_model::command::Command;
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::level::Feature;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use serde_json::{Value, json};
use uuid::Uuid;

/// The time limit of each step of the preparation, and of a request to a healthy cluster.
const STEP_LIMIT_MS: u64 = 20_000;

fn name(node: &NodeRecord) -> &str {
    node.name.as_deref().unwrap_or_default()
}

fn wait(world: &mut World, what: &str, done: impl Fn(&World) -> bool) -> Result<(), String> {
    let is_done = world.wait(STEP_LIMIT_MS, 5, |world| done(world));
    is_done
        .then_some(())
        .ok_or_else(|| format!("timed out: {what}"))
}

/// Sends a request that must succeed to the leader, and returns the body of the response.
pub(crate) fn call(world: &mut World, line: &str, body: &Value) -> Result<Value, String> {
    let response = world.http(world.leader().ok_or("nobody leads")?, line, body);
    wait(world, line, |_| response.has_ended())?;
    let body = response.is_accepted().then(|| response.last_line());
    body.ok_or_else(|| format!("{line}: {response:?}"))
}

/// Waits until a new cluster has the current feature level, and creates the baseline.
///
/// # Errors
/// The step that has failed.
pub fn prepare(world: &mut World) -> Result<(), String> {
    wait(world, "the feature level", |world| {
        let mut conductors = world.conductors().into_values();
        conductors.all(|one| one.state.read().has(Feature::CompleteHolders))
    })?;
    let args = requests::bios_arguments();
    let step =
        json!({"interface": "bios", "step": "apply_configuration", "order": 1, "args": args});
    let runbook = json!({"name": BASELINE, "steps": [step], "extra": {"baseline": true}});
    call(world, "POST /v1/runbooks", &runbook).map(drop)
}

/// Adds a Redfish machine and its node, which has no `instance_uuid`.
pub(crate) fn add(
    world: &mut World,
    action: Action,
    state: ProvisionState,
) -> Result<NodeRecord, String> {
    let number = world.fleet().each(|_| ()).len() as u64 + 1;
    let id = NodeId(Uuid::from_u64_pair(number << 32, number));
    let mut node = nodes::redfish(id, &format!("198.51.100.{number}"), state);
    // The name has the digits by which the trace calls the node.
    node.name = Some(format!("m{number:08x}").into());
    node.interfaces.network = "noop".into();
    node.instance_uuid = None;
    if !state.is_deployed() {
        node.instance_info = Json::EMPTY.into();
    }
    action.prepare(&mut node);
    if world.plant() == Plant::NoPrecondition {
        // An operation counts as confirmed at the newest intervention on its nodes.
        node.interventions.protection = u64::MAX;
    }
    world.fleet().add(node.clone(), world.trace());
    if world.is_scripted {
        let disturb = |machine: &mut FlowMachine| machine.disturb(u64::MAX, FailedConductor);
        world.fleet().with(id, disturb);
    }
    let (process, cluster) = world.random_conductor().ok_or("nobody runs")?;
    let create = Command::NodeCreate(Box::new(node.clone()));
    process.spawn(async move { drop(cluster.propose(create).await) });
    wait(world, "a new node", |world| {
        world.fleet().with(id, |one| one.is_enrolled())
    })?;
    // An enrollment boots only a machine whose ports are unknown.
    if action != Action::Enroll {
        let port = json!({"node_uuid": id, "address": format!("52:54:00:00:00:{number:02x}")});
        call(world, "POST /v1/ports", &port)?;
    }
    if action == Action::Baseline {
        let read = format!("POST /admin/v1/nodes/{id}/firmware/read");
        call(world, &read, &Value::Null)?;
    }
    Ok(node)
}

/// One action on some machines.
pub struct Operation {
    /// What it does.
    pub action: Action,
    /// The nodes as they were created, in the order of their turns.
    pub nodes: Vec<NodeRecord>,
    /// The response, once the request is sent.
    pub response: Option<Response>,
}

impl Operation {
    /// Adds a machine in each of these states to a healthy cluster.
    ///
    /// # Errors
    /// The step that has failed.
    pub fn new(
        world: &mut World,
        action: Action,
        states: &[ProvisionState],
    ) -> Result<Self, String> {
        let nodes = states.iter().map(|state| add(world, action, *state));
        Ok(Self {
            action,
            nodes: nodes.collect::<Result<_, _>>()?,
            response: None,
        })
    }

    /// Sends the request to the conductor of `host`.
    pub fn start(&mut self, world: &World, host: Host) {
        // Nobody tells the judge of its end, so it stays a reason for whatever it asks for.
        for node in &self.nodes {
            world
                .fleet()
                .with(node.id, |one| one.send(self.action.meaning()));
        }
        let (path, body) = self.action.request(&self.nodes);
        self.response = Some(world.http(host, &format!("POST /admin/v1/{path}"), &body));
    }

    /// Whether the conductor has accepted the request.
    #[must_use]
    pub fn is_confirmed(&self) -> bool {
        self.response.as_ref().is_some_and(Response::is_accepted)
    }

    /// Returns the id of the rollout, if the client has got one.
    #[must_use]
    pub fn rollout(&self) -> Option<u64> {
        let line = self.response.as_ref()?.last_line();
        line["rollout"].as_u64().or_else(|| line["id"].as_u64())
    }

    /// Returns `None` until the operation has ended. Then returns for each machine whether it was
    /// reported as a success, if it was reported at all.
    pub fn results(&self, world: &mut World) -> Option<Vec<Option<bool>>> {
        let response = self.response.as_ref().filter(|one| one.has_ended())?;
        let Some(id) = self.rollout() else {
            let result = |node| Some(response.result_of(name(node))?.1);
            return Some(self.nodes.iter().map(result).collect());
        };
        let show = format!("GET /admin/v1/rollouts/{id}?machines=all");
        let rollout = call(world, &show, &Value::Null).ok()?;
        let machines = rollout["machines"].as_array()?.iter();
        let results = machines.map(|machine| Some(machine["error"].is_null()));
        (rollout["status"] == "finished").then(|| results.collect())
    }
}
