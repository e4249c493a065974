//! The simulated clients. They send random requests to random conductors, through the same Rust
//! traits that the public API uses.

mod history;
mod perform;

pub use history::{Call, ClientRequest, ClientResult, History};
pub use perform::request_id;

use crate::trace::Trace;
use crate::world::net::Host;
use crate::world::process::Process;
use baton_flows::rng::Rng;
use baton_model::ids::NodeId;
use baton_model::node::power::PowerRequest;
use std::collections::BTreeMap;
use uuid::Uuid;

/// The range of the pause between two requests, in milliseconds.
const PAUSE_MS: (u64, u64) = (40, 400);

/// The simulated clients, with their nodes and their history.
pub struct Workload {
    randomness: Rng,
    trace: Trace,
    history: History,
    /// Every node and the address of its BMC.
    nodes: Vec<(NodeId, Box<str>)>,
    next_at: u64,
}

impl Workload {
    /// Clients of `machines` nodes, none of which is enrolled yet.
    #[must_use]
    pub fn new(mut randomness: Rng, trace: Trace, machines: u64) -> Self {
        let nodes = (1..=machines)
            .map(|number| {
                let bits = u128::from(randomness.bits()) << 64 | u128::from(randomness.bits());
                let id = uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid();
                let address = format!("192.0.2.{number}");
                (NodeId(Uuid::from_u128(id.as_u128())), address.into())
            })
            .collect();
        Self {
            randomness,
            trace,
            history: History::default(),
            nodes,
            next_at: 0,
        }
    }

    /// Every node and the address of its BMC.
    #[must_use]
    pub fn nodes(&self) -> &[(NodeId, Box<str>)] {
        &self.nodes
    }

    /// Returns all requests and their results.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Sends a request if one is due. Requests go only to conductors that have started.
    pub fn tick(&mut self, now: u64, processes: &BTreeMap<Host, Process>) {
        if now < self.next_at {
            return;
        }
        self.next_at = now + self.randomness.between(PAUSE_MS.0, PAUSE_MS.1);
        let Some((mut node, _)) = self.randomness.pick(&self.nodes).cloned() else {
            return;
        };
        let request = match self.randomness.below(100) {
            kind @ 0..35 => {
                let requests = [
                    PowerRequest::On,
                    PowerRequest::Off,
                    PowerRequest::Reboot,
                    PowerRequest::Reboot,
                ];
                let request = *self.randomness.pick(&requests).unwrap_or(&PowerRequest::On);
                if kind < 7 {
                    ClientRequest::PacedPower(request)
                } else {
                    ClientRequest::Power(request)
                }
            }
            35..75 => ClientRequest::Write(format!("w{}", self.randomness.bits() % 1_000_000_007)),
            // Half of the reads target the node of the last acknowledged write.
            kind => {
                let written = self.history.last_written().filter(|_| kind < 88);
                node = written.unwrap_or(node);
                if written.is_some() {
                    self.next_at = now + PAUSE_MS.0 / 4;
                }
                ClientRequest::Read
            }
        };
        self.send(now, node, request, processes);
    }

    /// Sends this request to a random conductor.
    pub fn send(
        &mut self,
        now: u64,
        node: NodeId,
        request: ClientRequest,
        processes: &BTreeMap<Host, Process>,
    ) {
        let hosts: Vec<Host> = processes.keys().copied().collect();
        let Some(host) = self.randomness.pick(&hosts).copied() else {
            return;
        };
        let process = processes.get(&host);
        let Some((process, conductor)) =
            process.and_then(|process| process.conductor().map(|conductor| (process, conductor)))
        else {
            return;
        };
        let address = self.nodes.iter().find(|(id, _)| *id == node);
        let address = address
            .map(|(_, address)| address.clone())
            .unwrap_or_default();
        let call = Call {
            host,
            node,
            request: request.clone(),
            from: now,
            result: None,
        };
        let number = self.history.begin(call);
        let short: String = node.to_string().chars().take(8).collect();
        self.trace.log(format_args!(
            "request {number} to conductor {host}: {request} {short}"
        ));
        let (history, trace) = (self.history.clone(), self.trace.clone());
        process.spawn(async move {
            let result = perform::perform(&conductor, node, &address, number, request).await;
            trace.log(format_args!("request {number} is answered: {result}"));
            history.end(number, trace.now(), result);
        });
    }
}
