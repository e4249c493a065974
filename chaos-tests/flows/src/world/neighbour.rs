//! The second machine of a [`World`], with a node core of its own. Its effects are performed at
//! once, because the tests interrupt only the first one.

use crate::machine::Machine;
use crate::nodes;
use crate::world::Scenario;
use crate::world::{NODE, World};
use baton_engine::interface::{Effect, Input};
use baton_engine::node::{FirstRead, NodeCore};
use baton_model::command::Command;
use baton_model::env::Mono;
use baton_model::ids::NodeId;
use baton_model::machine::{BmcError, Call, CallResponse, SystemUuid};
use baton_model::node::provision::ProvisionState::Active;
use std::collections::VecDeque;
use std::time::Duration;
use uuid::Uuid;

pub const NEIGHBOUR: NodeId = NodeId(Uuid::from_u128(44));

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Relation {
    Unrelated,
    /// It goes on and off with the first machine, like a DPU.
    Child,
}

#[derive(Clone)]
pub struct Neighbour {
    pub machine: Machine,
    /// Whether each BMC has the address of the other.
    pub is_swapped: bool,
    /// When that has last changed.
    pub moved_at: Mono,
    /// Whether a BMC has accepted a command for the other machine.
    pub has_stray_command: bool,
    /// For a child, whether its parent was on in the last step.
    has_power: Option<bool>,
    core: NodeCore,
    session: Option<u32>,
}

impl World {
    /// Adds a running machine with an instance, and gives both machines a UUID.
    pub fn add_neighbour(&mut self, relation: Relation) {
        let mut node = nodes::redfish(NEIGHBOUR, "192.0.2.44", Active);
        node.parent_node = (relation == Relation::Child).then_some(NODE);
        let mut machine = Scenario::new("", Active, Active).machine();
        (self.machine.uuid, machine.uuid) = (SystemUuid::new(NODE.0), SystemUuid::new(NEIGHBOUR.0));
        let has_power = node.parent_node.map(|_| true);
        self.commit(Command::NodeCreate(Box::new(node)));
        let node = self.state.node(NEIGHBOUR).expect("it is created").clone();
        let context = self.context(&self.settings, NEIGHBOUR, &Input::Wake);
        self.neighbour = Some(Box::new(Neighbour {
            machine,
            is_swapped: false,
            moved_at: Mono(0),
            has_stray_command: false,
            has_power,
            core: NodeCore::new(node, context, FirstRead::Soon, 0),
            session: None,
        }));
    }

    pub fn is_swapped(&self) -> bool {
        self.neighbour.as_ref().is_some_and(|one| one.is_swapped)
    }

    /// Calls the BMC that has the address of `node`.
    pub fn call_bmc(&mut self, node: NodeId, call: &Call) -> Result<CallResponse, BmcError> {
        let Some(other) = self.neighbour.as_deref_mut() else {
            return self.machine.call_bmc(&mut self.bmc_session, call);
        };
        let session = if node == NODE {
            &mut self.bmc_session
        } else {
            &mut other.session
        };
        let machine = if (node == NODE) == other.is_swapped {
            &mut other.machine
        } else {
            &mut self.machine
        };
        let result = machine.call_bmc(session, call);
        other.has_stray_command |=
            other.is_swapped && matches!(call, Call::Send { .. }) && result.is_ok();
        result
    }

    pub fn step_neighbour(&mut self, input: Input) {
        let Some(other) = self.neighbour.as_deref_mut() else {
            return;
        };
        let is_on = self.machine.is_on();
        match other
            .has_power
            .as_mut()
            .map(|had| std::mem::replace(had, is_on))
        {
            Some(false) if is_on => other.machine.switch_on_by_hand(),
            Some(_) if !is_on => other.machine.switch_off_by_hand(),
            _ => {}
        }
        let (settings, mut inputs) = (self.settings.clone(), VecDeque::from([input]));
        while let Some(input) = inputs.pop_front() {
            let context = self.context(&settings, NEIGHBOUR, &input);
            let node = self.state.node(NEIGHBOUR).expect("it exists").clone();
            let core = &mut self.neighbour.as_mut().expect("it exists").core;
            let mut effects = Vec::new();
            if core.record().revision != node.revision {
                effects = core.step(context, Input::Record(node));
            }
            effects.extend(core.step(context, input));
            inputs.extend(effects.into_iter().filter_map(|effect| match effect {
                Effect::Call { ticket, call, .. } => Some(Input::Response {
                    ticket,
                    result: self.call_bmc(NEIGHBOUR, &call).map_err(Into::into),
                    rtt: Duration::ZERO,
                }),
                Effect::Propose { .. } => Some(self.perform_for(NEIGHBOUR, effect)),
                _ => None,
            }));
        }
    }
}
