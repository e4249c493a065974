//! Tracks which machine is in which network of the simulated Neutron. Keeps a list of these changes
//! (the *journal*), and lets a test hold back one request and release it later.
//!
//! A held request simulates a request that is delayed in the network, or whose sender was paused
//! right before sending it. Neutron executes such a request no matter how late it arrives.

use super::networks::{Networks, NeutronResponse};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;
use tokio::time::Instant;

/// Maximum number of changes in the journal; one deployment causes three changes.
const CHANGES_MAX: usize = 10_000;

/// A request to the network service.
#[derive(Clone, Debug, Serialize)]
pub(super) struct PortRequest {
    pub(super) method: String,
    /// The path after the API version.
    pub(super) path: String,
    pub(super) query: String,
    pub(super) body: Value,
    pub(super) sender: IpAddr,
}

impl PortRequest {
    fn send(&self, networks: &mut Networks) -> NeutronResponse {
        networks.handle(&self.method, &self.path, &self.query, &self.body)
    }

    /// Returns the binding change that the request would cause now, without applying it.
    fn effect(&self, networks: &Networks) -> Option<Effect> {
        let mut after = networks.clone();
        self.send(&mut after);
        let (before, after) = (networks.bound(), after.bound());
        let effect = |binds, (host, network): &(String, String)| Effect {
            host: host.clone(),
            network: network.clone(),
            binds,
        };
        let bound = after.difference(&before).map(|one| effect(true, one));
        let unbound = before.difference(&after).map(|one| effect(false, one));
        bound.chain(unbound).next()
    }
}

/// A machine enters or leaves a network.
#[derive(Clone, Debug, Serialize)]
struct Effect {
    host: String,
    network: String,
    binds: bool,
}

/// Selects the request to hold back.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Hold {
    /// True for a request that adds a machine to a network, false for one that removes it.
    binds: bool,
    /// A prefix of that network's name.
    #[serde(default)]
    network: String,
}

/// The networks of a machine after a request has changed them.
#[derive(Clone, Debug, Serialize)]
struct Change {
    at_ms: u128,
    host: String,
    networks: Vec<String>,
    sender: IpAddr,
    /// Whether the request was held back and executed only on release.
    late: bool,
}

/// The journal of binding changes, and the held request.
pub(super) struct Bindings {
    began: Instant,
    changes: VecDeque<Change>,
    hold: Option<Hold>,
    /// The held request, and the effect that it would have had on arrival.
    held: Option<(PortRequest, Effect)>,
}

impl Default for Bindings {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            changes: VecDeque::new(),
            hold: None,
            held: None,
        }
    }
}

impl Bindings {
    /// Executes a request, or holds it and returns `None`.
    pub(super) fn receive(
        &mut self,
        networks: &mut Networks,
        request: PortRequest,
    ) -> Option<NeutronResponse> {
        if let Some(hold) = self.hold.as_ref().filter(|_| self.held.is_none())
            && let Some(effect) = request.effect(networks)
            && effect.binds == hold.binds
            && effect.network.starts_with(&hold.network)
        {
            (self.hold, self.held) = (None, Some((request, effect)));
            return None;
        }
        Some(self.carry_out(networks, &request, false))
    }

    fn carry_out(
        &mut self,
        networks: &mut Networks,
        request: &PortRequest,
        late: bool,
    ) -> NeutronResponse {
        let before = networks.bound();
        let response = request.send(networks);
        let after = networks.bound();
        let changed = before.symmetric_difference(&after);
        for host in changed.map(|(host, _)| host).collect::<BTreeSet<_>>() {
            let own = after.iter().filter(|(other, _)| other == host);
            self.changes.push_back(Change {
                at_ms: self.began.elapsed().as_millis(),
                host: host.clone(),
                networks: own.map(|(_, network)| network.clone()).collect(),
                sender: request.sender,
                late,
            });
            if self.changes.len() > CHANGES_MAX {
                self.changes.pop_front();
            }
        }
        response
    }

    /// Holds back the next request that matches `hold`.
    pub(super) fn hold(&mut self, hold: Hold) {
        self.hold = Some(hold);
    }

    /// Returns JSON with the held request (`request`), the effect that it would have had on arrival
    /// (`meant`), and the effect that it would have if released now (`effect`).
    pub(super) fn held(&self, networks: &Networks) -> Value {
        self.held.as_ref().map_or(Value::Null, |(request, meant)| {
            json!({"request": request, "meant": meant, "effect": request.effect(networks)})
        })
    }

    /// Stops holding requests, and executes the held one. Returns that request in the format of
    /// [`Self::held`].
    pub(super) fn release(&mut self, networks: &mut Networks) -> Value {
        let shown = self.held(networks);
        self.hold = None;
        if let Some((request, _)) = self.held.take() {
            self.carry_out(networks, &request, true);
        }
        shown
    }

    /// All changes that are kept, oldest first.
    pub(super) fn journal(&self) -> Value {
        json!({"now_ms": self.began.elapsed().as_millis(), "changes": self.changes})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bind(port: &str, host: &str) -> PortRequest {
        PortRequest {
            method: "PUT".to_owned(),
            path: format!("/ports/{port}"),
            query: String::new(),
            body: json!({"port": {"binding:host_id": host, "binding:profile": {"local_link_information": []}}}),
            sender: [127, 0, 0, 1].into(),
        }
    }

    #[test]
    fn a_held_request_takes_effect_when_it_is_released() {
        let (mut networks, mut bindings) = (Networks::default(), Bindings::default());
        let [red, blue] = ["red", "blue"].map(|name| {
            let network = networks.add(name);
            networks.user_port(&network.to_string())
        });
        bindings.hold(Hold {
            binds: true,
            network: "red".to_owned(),
        });
        assert!(bindings.receive(&mut networks, bind(&blue, "m")).is_some());
        assert!(bindings.receive(&mut networks, bind(&red, "m")).is_none());
        assert_eq!(networks.bound().len(), 1);
        assert_eq!(bindings.release(&mut networks)["effect"]["network"], "red");
        let changes = bindings.journal()["changes"].take();
        assert_eq!(changes[0]["networks"], json!(["blue"]));
        assert_eq!(changes[1]["networks"], json!(["blue", "red"]));
        assert_eq!(changes[1]["late"], true);
        assert_eq!(bindings.held(&networks), Value::Null);
    }
}
