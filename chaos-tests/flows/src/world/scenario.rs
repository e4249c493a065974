//! A scenario: a node, its fake machine, its user's requests, and the expected final state.

use super::NODE;
use super::operator::Line;
use crate::machine::{Durations, Machine};
use crate::nodes::{self, instance_info};
use baton_model::node::power::PowerState;
use baton_model::node::provision::ProvisionState as State;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name_of;
use baton_model::port::node::NodeRequest;
use baton_model::settings::NodeSettings;
use std::time::Duration;

/// `job` (a firmware or RAID job) is longer than power sync needs to restore a machine's recorded
/// power state. So the tests notice if power sync disturbs a job.
const DURATIONS: Durations = Durations {
    self_test: Duration::from_secs(8),
    step: Duration::from_secs(4),
    heartbeat: Duration::from_secs(20),
    job: Duration::from_secs(40),
};

#[derive(Clone)]
pub struct Scenario {
    pub name: String,
    pub node: NodeRecord,
    pub settings: NodeSettings,
    pub script: Vec<Line>,
    pub goal: State,
    prepare: fn(&mut Machine),
    /// Whether the scenario powers the machine off. Such a scenario cannot run on a node with
    /// `disable_power_off`.
    pub switches_off: bool,
    /// If set, only this step is interrupted, because another scenario covers the rest of the flow.
    pub only_step: Option<String>,
}

impl Scenario {
    /// A Redfish machine with virtual media, connected by Neutron.
    pub fn new(name: &str, state: State, goal: State) -> Self {
        let settings = NodeSettings {
            sync_interval: Some(Duration::from_secs(15)),
            ..NodeSettings::default()
        };
        Self {
            name: name.to_owned(),
            node: nodes::redfish(NODE, "192.0.2.1", state),
            settings: nodes::settings(settings, Duration::from_secs(80)),
            script: Vec::new(),
            goal,
            prepare: |_| {},
            switches_off: false,
            only_step: None,
        }
    }

    /// Adds a request to the script. It is sent when the node is in `state`.
    pub fn when(mut self, state: State, request: NodeRequest) -> Self {
        self.script.push(Line {
            state,
            request,
            awaits_agent: false,
        });
        self
    }

    /// Like `when`, but the request is sent only after the deploy agent has called back.
    pub fn during_step(self, state: State, request: NodeRequest) -> Self {
        let mut scenario = self.when(state, request);
        scenario.script.last_mut().expect("a line").awaits_agent = true;
        scenario
    }

    pub fn node(mut self, edit: impl FnOnce(&mut NodeRecord)) -> Self {
        edit(&mut self.node);
        self.node.instance_info = instance_info(&self.node).into();
        self
    }

    pub fn prepared(mut self, prepare: fn(&mut Machine)) -> Self {
        self.prepare = prepare;
        self
    }

    pub const fn switches_off(mut self) -> Self {
        self.switches_off = true;
        self
    }

    /// Returns a copy with an IPMI machine that boots from the network.
    pub fn over_ipmi(&self) -> Self {
        let mut scenario = self.clone().node(nodes::use_ipmi);
        scenario.name += ", IPMI";
        scenario
    }

    pub fn with_fast_track(&self) -> Self {
        let mut scenario = self.clone();
        scenario.settings.fast_track = Some(Duration::from_secs(300));
        scenario.name += ", fast_track";
        scenario
    }

    pub fn with_power_off_disabled(&self) -> Self {
        let mut scenario = self.clone();
        nodes::disable_power_off(&mut scenario.node);
        scenario.name += ", disable_power_off";
        scenario
    }

    pub fn is_interrupted_at(&self, node: &NodeRecord) -> bool {
        let step = self.only_step.as_ref();
        step.is_none_or(|step| name_of(&node.deploy_step) == *step)
    }

    pub fn machine(&self) -> Machine {
        let is_on = self.node.power_state == Some(PowerState::On);
        let mut machine = Machine::new(&self.node, is_on, DURATIONS);
        (self.prepare)(&mut machine);
        machine
    }
}
