//! Runs a [`World`] up to a point of interest, for the tests of particular results.

use super::{Scenario, World};
use crate::machine::{Edge, Event};
use baton_model::ids::RequestId;
use baton_model::node::edit::NodeEdit;
use baton_model::node::provision::ProvisionState as State;
use baton_model::port::node::{NodeError, NodeRequest};

impl World {
    pub fn until(scenario: &Scenario, is_reached: impl Fn(&Self) -> bool) -> Self {
        let mut world = Self::new(scenario);
        world.run_until(is_reached);
        world
    }

    pub fn run_until(&mut self, is_reached: impl Fn(&Self) -> bool) {
        while !is_reached(self) {
            let point = self.next_point().expect("the flow gets there");
            self.pass(point);
        }
    }

    /// Sends a request, and returns an error if it is refused immediately.
    pub fn try_request(&mut self, request: NodeRequest) -> Result<(), NodeError> {
        self.refusal = None;
        self.request(RequestId(format!("{request:?}").into()), request);
        self.refusal.take().map_or(Ok(()), Err)
    }

    pub fn ends_in(&mut self, state: State) {
        assert_eq!(self.finish(), Ok(()));
        assert_eq!(self.node().provision_state, state, "{}", self.error());
    }

    pub fn error(&self) -> &str {
        self.node().last_error.as_deref().unwrap_or_default()
    }

    pub fn edges(&self) -> Vec<Edge> {
        let events = self.machine.journal().iter();
        let edges = events.filter_map(|(_, event)| match event {
            Event::Power { edge, .. } => Some(*edge),
            _ => None,
        });
        edges.collect()
    }

    pub fn set_maintenance(&mut self, on: bool) {
        self.edit(vec![NodeEdit::Maintenance { on, reason: None }]);
    }
}
