//! [`Client`]: one request to the Bare Metal API, repeated as openstacksdk and Nova repeat it.

use crate::flows::{Ending, FlowMachine};
use crate::operations::{self, Action};
use crate::world::World;
use crate::world::admin::Response;
use baton_flows::judge::{Request, Sender, Ticket};
use baton_flows::machine::Event;
use baton_model::ids::NodeId;
use baton_model::node::power::PowerRequest;
use baton_model::node::provision::ProvisionState::{Active, Available, Manageable};
use hyper::StatusCode;
use serde_json::{Value, json};

/// Nova's `api_retry_interval` and `api_max_retries`.
const RETRY_MS: u64 = 2000;
const ATTEMPTS_MAX: u64 = 60;

/// Work that must not be done twice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Work {
    Reboot,
    Rebuild,
    Deploy,
    Firmware,
}

impl Work {
    fn request(self) -> (&'static str, Value) {
        let file = json!({"component": "bios", "url": "http://192.0.2.9/bios.bin"});
        let step = json!({"interface": "firmware", "step": "update", "args": {"settings": [file]}});
        match self {
            Self::Reboot => ("power", json!({"target": "rebooting"})),
            Self::Rebuild => ("provision", json!({"target": "rebuild"})),
            Self::Deploy => ("provision", json!({"target": "active"})),
            Self::Firmware => (
                "provision",
                json!({"target": "clean", "clean_steps": [step]}),
            ),
        }
    }

    /// Returns what the request means to the judge of the guarantees.
    fn meaning(self) -> Request {
        match self {
            Self::Reboot => Request::power(PowerRequest::Reboot, Sender::Operator),
            _ => Request::Provision {
                gives_up_system: self == Self::Rebuild,
            },
        }
    }

    /// Returns how often the machine has seen this work.
    pub(super) fn count(self, machine: &FlowMachine) -> usize {
        let events = machine.events.iter();
        match self {
            Self::Reboot => machine.starts().count(),
            Self::Rebuild | Self::Deploy => machine.writes_of("").count(),
            Self::Firmware => events
                .filter(|one| matches!(one.event, Event::Job(_)))
                .count(),
        }
    }
}

/// The client of one machine, behind a load balancer that takes the conductors in turn.
pub(super) struct Client {
    pub(super) work: Work,
    pub(super) node: NodeId,
    /// When the next attempt is due.
    pub(super) at: u64,
    /// The status of the last attempt, once there will be no further one.
    pub(super) status: Option<StatusCode>,
    /// The longest wait for a response.
    pub(super) waited_ms: u64,
    attempts: u64,
    response: Option<(Ticket, Response)>,
}

impl Client {
    pub(super) fn new(world: &mut World, work: Work) -> Result<Self, String> {
        let state = match work {
            Work::Reboot | Work::Rebuild => Active,
            Work::Deploy => Available,
            Work::Firmware => Manageable,
        };
        let node = operations::add(world, Action::Sync, state)?.id;
        if work == Work::Deploy {
            let image = json!({"image_source": operations::IMAGE});
            let patch = json!([{"op": "add", "path": "/instance_info", "value": image}]);
            operations::call(world, &format!("PATCH /v1/nodes/{node}"), &patch)?;
        }
        Ok(Self {
            work,
            node,
            at: u64::MAX,
            status: None,
            waited_ms: 0,
            attempts: 0,
            response: None,
        })
    }

    pub(super) fn tick(&mut self, world: &World) {
        if let Some((ticket, response)) = self.response.take_if(|one| one.1.has_ended()) {
            self.waited_ms = self.waited_ms.max(world.now() - self.at);
            let status = response.status().unwrap_or(StatusCode::SERVICE_UNAVAILABLE);
            let ending = match status.is_success() {
                true => Ending::Succeeded,
                false if status.is_client_error() => Ending::Refused,
                false => Ending::Failed,
            };
            world.fleet().with(self.node, |one| one.end(ticket, ending));
            if matches!(status.as_u16(), 409 | 503) && self.attempts < ATTEMPTS_MAX {
                self.at = world.now() + RETRY_MS;
            } else {
                self.status = Some(status);
            }
        }
        if self.status.is_none() && self.response.is_none() && world.now() >= self.at {
            self.attempts += 1;
            let turn = self.node.0.as_u64_pair().1 + self.attempts;
            let host = turn % world.hosts().len() as u64 + 1;
            let (kind, body) = self.work.request();
            let line = format!("PUT /v1/nodes/{}/states/{kind}", self.node);
            let meaning = self.work.meaning();
            let ticket = world.fleet().with(self.node, |one| one.send(meaning));
            self.response = Some((ticket, world.http(host, &line, &body)));
        }
    }

    /// Whether the client has its response, and its machine is at rest.
    pub(super) fn is_done(&self, world: &World) -> bool {
        self.status.is_some() && world.fleet().with(self.node, |one| one.at_rest().is_ok())
    }
}
