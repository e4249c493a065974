//! nova-compute as a client of the Bare Metal API: it refreshes its cache, compares its servers
//! with their nodes, and carries out actions. [`baton_openstack_sim::nova`] decides what it sends.

use super::World;
use super::admin;
use super::process::instance_of;
use crate::trace::short;
use baton_flows::rng::Rng;
use baton_model::ids::{NodeId, RequestId};
use baton_model::node::intent::{Intent, IntentKind};
use baton_model::node::power::{Caller, PowerRequest};
use baton_openstack_sim::nova::{Call, PowerState, Record, Response, Server, Target};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The pause between two refreshes of the cache, and between two comparisons. Nova takes 60 s and
/// 600 s. Here both happen often during each power change and each fault.
const PERIODIC_TASK_MS: (u64, u64) = (1000, 5000);

/// How often responses are handled and requests are sent, which stands for the network's delay.
const STEP_MS: u64 = 10;

/// A power request of nova-compute.
#[derive(Clone, Debug)]
pub struct SentRequest {
    /// The node.
    pub node: NodeId,
    /// The target.
    pub request: PowerRequest,
    /// Whether it belongs to a stop by the comparison, and not to a tenant's action.
    pub is_by_comparison: bool,
    /// When it was sent.
    pub sent: u64,
    /// Whether Nova's API could be read from then until the response.
    pub is_nova_readable: bool,
    /// The time and status of the response, if one has arrived.
    pub response: Option<(u64, u16)>,
    id: Option<RequestId>,
}

struct InFlight {
    response: admin::Response,
    /// The index of a power request in `requests`.
    place: Option<usize>,
}

/// The state of nova-compute, apart from its servers.
pub struct NovaCompute {
    randomness: Rng,
    /// Every power request, in the order of sending.
    pub requests: Vec<SentRequest>,
    in_flight: BTreeMap<NodeId, InFlight>,
    refresh: Option<admin::Response>,
    refresh_at: u64,
    compare_at: u64,
    traced: BTreeMap<NodeId, Record>,
}

impl NovaCompute {
    pub(super) const fn new(randomness: Rng) -> Self {
        Self {
            randomness,
            requests: Vec::new(),
            in_flight: BTreeMap::new(),
            refresh: None,
            refresh_at: 0,
            compare_at: 0,
            traced: BTreeMap::new(),
        }
    }

    /// Returns the request for which a node had this lock at the time `at`. Only a response names
    /// the id of a request, so a request without one is recognised by its target.
    #[must_use]
    pub fn request_of(&self, node: NodeId, intent: &Intent, at: u64) -> Option<&SentRequest> {
        let IntentKind::Power {
            request,
            caller: Some(Caller::Compute | Caller::Program),
            ..
        } = intent.kind
        else {
            return None;
        };
        let fits =
            |one: &&SentRequest| one.node == node && one.request == request && one.sent <= at;
        let find = |id: Option<&RequestId>| {
            let mut requests = self.requests.iter().rev().filter(fits);
            requests.find(|one| one.id.as_ref() == id)
        };
        find(intent.request.as_ref()).or_else(|| find(None))
    }

    pub(super) fn tick(&mut self, world: &World) {
        if !world.nova().is_readable() {
            for place in self.in_flight.values().filter_map(|one| one.place) {
                self.requests[place].is_nova_readable = false;
            }
        }
        if !world.now().is_multiple_of(STEP_MS) {
            return;
        }
        note_owners(world);
        let is_up = !world.nova().is_compute_down();
        let is_readable = world.nova().is_readable();
        let list = self.refresh_cache(world, is_up);
        let compares = is_up && world.now() >= self.compare_at;
        if compares {
            self.compare_at = self.next_period(world);
        }
        world.nova().with_servers(|servers| {
            for (node, _) in world.workload.nodes() {
                let Some(server) = servers.get_mut(&instance_of(*node)) else {
                    continue;
                };
                let mut listed = list["nodes"].as_array().into_iter().flatten();
                if let Some(one) = listed.find(|one| one["uuid"] == node.to_string()) {
                    server.cached = PowerState::of_node(one["power_state"].as_str());
                }
                if compares {
                    server.schedule_comparison();
                }
                self.receive(world, *node, server);
                // A stopping service finishes the work that it has begun.
                if is_up || server.is_working() {
                    self.send_next(world, *node, server, is_readable);
                }
                self.trace_change(world, *node, &server.record);
            }
        });
    }

    fn next_period(&mut self, world: &World) -> u64 {
        let (low, high) = PERIODIC_TASK_MS;
        world.now() + self.randomness.between(low, high)
    }

    /// Sends a request through a load balancer, which knows which conductors have started.
    fn send(&mut self, world: &World, line: &str, body: &Value) -> admin::Response {
        let hosts = Vec::from_iter(world.conductors().into_keys());
        let host = self.randomness.pick(&hosts).copied().unwrap_or(1);
        world.http_as_nova(host, line, body)
    }

    /// Requests the list of nodes when that is due. Returns the list when it arrives, or null.
    fn refresh_cache(&mut self, world: &World, is_up: bool) -> Value {
        if is_up && self.refresh.is_none() && world.now() >= self.refresh_at {
            self.refresh_at = self.next_period(world);
            let line = "GET /v1/nodes?fields=uuid,power_state";
            self.refresh = Some(self.send(world, line, &Value::Null));
        }
        let response = self.refresh.take_if(|one| one.has_ended());
        response.map(|one| one.last_line()).unwrap_or_default()
    }

    fn send_next(&mut self, world: &World, node: NodeId, server: &mut Server, is_readable: bool) {
        let (response, place) = match server.poll(world.now()) {
            None => return,
            Some(Call::Read) => {
                let line = format!("GET /v1/nodes/{node}?fields=power_state,target_power_state");
                (self.send(world, &line, &Value::Null), None)
            }
            Some(Call::Power(target)) => {
                let request = match target {
                    Target::On => PowerRequest::On,
                    Target::Off => PowerRequest::Off,
                    Target::SoftOff => PowerRequest::SoftOff,
                    Target::Reboot => PowerRequest::Reboot,
                    Target::SoftReboot => PowerRequest::SoftReboot,
                };
                let action = server.last_action.as_ref();
                let user = action.and_then(|action| action.user.as_deref());
                world.trace().log(format_args!(
                    "nova-compute requests `{request}` of {} for the {}",
                    short(node),
                    user.unwrap_or("comparison")
                ));
                self.requests.push(SentRequest {
                    node,
                    request,
                    is_by_comparison: user.is_none(),
                    sent: world.now(),
                    is_nova_readable: is_readable,
                    response: None,
                    id: None,
                });
                let line = format!("PUT /v1/nodes/{node}/states/power");
                let response = self.send(world, &line, &json!({"target": request.to_string()}));
                (response, Some(self.requests.len() - 1))
            }
        };
        self.in_flight.insert(node, InFlight { response, place });
    }

    fn receive(&mut self, world: &World, node: NodeId, server: &mut Server) {
        let in_flight = self.in_flight.get(&node);
        let Some(InFlight { response, place }) = in_flight.filter(|one| one.response.has_ended())
        else {
            return;
        };
        let status = response.status().map(|status| status.as_u16());
        if let Some(place) = place {
            let request = &mut self.requests[*place];
            request.response = status.map(|status| (world.now(), status));
            request.id = response.request_id();
            let name = short(node);
            let trace = world.trace();
            trace.log(format_args!("nova-compute gets {status:?} for {name}"));
        }
        let body = response.last_line();
        let response = match status {
            Some(200) => Response::Node {
                power_state: PowerState::of_node(body["power_state"].as_str()),
                is_switching: !body["target_power_state"].is_null(),
            },
            Some(202) => Response::Accepted,
            _ => Response::Failed(status),
        };
        server.respond(world.now(), response);
        self.in_flight.remove(&node);
    }

    fn trace_change(&mut self, world: &World, node: NodeId, record: &Record) {
        if self.traced.get(&node) != Some(record) {
            self.traced.insert(node, record.clone());
            world.trace().log(format_args!(
                "server {} is {:?}/{:?}, task {:?}",
                short(node),
                record.vm_state,
                record.power_state,
                record.task
            ));
        }
    }
}

/// Tells the record of events who owns each node, according to the newest state of any conductor.
fn note_owners(world: &World) {
    let conductors = world.conductors().into_values();
    let Some(newest) = conductors.max_by_key(|one| *one.cluster.applied().borrow()) else {
        return;
    };
    let state = newest.state.read();
    for (node, _) in world.workload.nodes() {
        let owner = state.node(*node).and_then(|record| state.owner(record));
        let host = owner.and_then(|owner| world.oracle().host_of(owner));
        world.nova().note_owner(instance_of(*node), host);
    }
}
