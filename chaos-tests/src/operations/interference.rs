//! What other users do to a machine while a fleet operation runs.

use crate::flows::Ending;
use crate::world::World;
use crate::world::admin::Response;
use crate::world::net::Host;
use baton_flows::invariants::UnrecordedStop;
use baton_flows::judge::{Promised, Request, Ticket};
use baton_model::ids::NodeId;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use serde_json::{Value, json};
use std::collections::VecDeque;

/// The image of a new instance.
pub const TENANT_IMAGE: &str = "file:///tenant.raw";

/// A change that the operator has not seen when confirming the operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Interference {
    /// An emergency power-off.
    Stop,
    /// The same with `without_majority`.
    StopWithoutMajority,
    /// Nova claims the node, and deploys it if it is `available`.
    Instance,
    /// A technician sets maintenance.
    Maintenance,
    /// The node is protected.
    Protection,
    /// The node is deleted.
    Deletion,
    /// An administrator breaks the lock of the node.
    BrokenLock,
}

impl Interference {
    const fn is_stop(self) -> bool {
        matches!(self, Self::Stop | Self::StopWithoutMajority)
    }

    fn requests(self, node: &NodeRecord) -> Vec<(String, Value)> {
        let (name, reason) = (super::name(node), json!({"reason": "interference"}));
        let path = format!("/v1/nodes/{name}");
        let add = |path: &str, value: Value| json!({"op": "add", "path": path, "value": value});
        let patch = |changes: &[Value]| (format!("PATCH {path}"), json!(changes));
        let claim = add("/instance_uuid", json!(node.id));
        match self {
            Self::Stop | Self::StopWithoutMajority => {
                let body = json!({"select": name, "without_majority": self != Self::Stop});
                vec![("POST /admin/v1/bulk/emergency-off".to_owned(), body)]
            }
            Self::Instance if node.provision_state == ProvisionState::Available => vec![
                patch(&[
                    claim,
                    add("/instance_info/image_source", TENANT_IMAGE.into()),
                ]),
                (
                    format!("PUT {path}/states/provision"),
                    json!({"target": "active"}),
                ),
            ],
            Self::Instance => vec![patch(&[claim])],
            Self::Maintenance => vec![(format!("PUT {path}/maintenance"), reason)],
            Self::Protection => vec![patch(&[add("/protected", true.into())])],
            Self::Deletion => vec![(format!("DELETE {path}"), Value::Null)],
            Self::BrokenLock => vec![(format!("POST /admin{path}/lock/break"), reason)],
        }
    }

    /// Prepares the requests for a node, which [`Attempt::poll`] sends to the conductor of `host`.
    #[must_use]
    pub fn attempt(self, world: &World, host: Host, node: NodeId) -> Attempt {
        let request = match self {
            Self::Stop | Self::StopWithoutMajority => Request::Protect(Promised::Stop),
            Self::Maintenance => Request::Protect(Promised::Maintenance),
            Self::Instance => Request::Provision {
                gives_up_system: false,
            },
            Self::BrokenLock => Request::BreakLock,
            Self::Protection | Self::Deletion => Request::Other,
        };
        let (record, ticket) = world.fleet().with(node, |one| {
            one.is_interfered = true;
            if self == Self::StopWithoutMajority {
                one.note_unrecorded_stop(UnrecordedStop::Running);
            }
            (one.node().clone(), one.send(request))
        });
        Attempt {
            host,
            node,
            ticket,
            name: super::name(&record).to_owned(),
            interference: self,
            requests: self.requests(&record).into(),
            response: None,
        }
    }
}

/// The requests of an interference, which are sent one after another.
pub struct Attempt {
    host: Host,
    node: NodeId,
    ticket: Ticket,
    name: String,
    interference: Interference,
    requests: VecDeque<(String, Value)>,
    response: Option<Response>,
}

impl Attempt {
    /// Sends the next request if it is due. After the last one, returns whether all have succeeded.
    pub fn poll(&mut self, world: &World) -> Option<bool> {
        let is_success = self.advance(world)?;
        let ending = if is_success {
            Ending::Succeeded
        } else {
            Ending::Failed
        };
        world.fleet().with(self.node, |one| {
            if self.interference == Interference::StopWithoutMajority {
                one.note_unrecorded_stop(UnrecordedStop::Ended);
            }
            one.end(self.ticket, ending);
        });
        Some(is_success)
    }

    fn advance(&mut self, world: &World) -> Option<bool> {
        if let Some(response) = &self.response {
            if let Some((_, true)) = response.result_of(&self.name) {
                return Some(true);
            }
            if !response.has_ended() {
                return None;
            }
            if self.interference.is_stop() || !response.is_accepted() {
                return Some(false);
            }
        }
        let Some((line, body)) = self.requests.pop_front() else {
            return Some(true);
        };
        self.response = Some(world.http(self.host, &line, &body));
        None
    }
}
