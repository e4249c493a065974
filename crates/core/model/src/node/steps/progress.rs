//! Reads the progress of a flow (a cleaning, deployment or servicing) from a node's
//! `driver_internal_info`, and builds the changes that update it. The keys there start with the
//! name of the flow, as in `clean_steps`.

use crate::command::NodeChange;
use crate::json::Json;
use crate::machine::Flow;
use crate::node::provision::ProvisionState;
use crate::node::record::NodeRecord;
use serde_json::{Map, Value};

/// The key suffix for the names of the steps that a user has disabled.
const LEFT_OUT: &str = "steps_left_out";
/// The suffix of the key that is set if automated cleaning runs only the steps of a runbook,
/// without the default steps of the deploy agent.
const BY_RUNBOOK: &str = "steps_by_runbook";

/// The step list of one flow of a node, and the current position in it.
#[derive(Clone, PartialEq, Debug)]
pub struct Progress {
    flow: Flow,
    info: Map<String, Value>,
}

impl Progress {
    /// Reads the progress from the record.
    #[must_use]
    pub fn of(node: &NodeRecord, flow: Flow) -> Self {
        Self {
            flow,
            info: node.driver_internal_info.to_map(),
        }
    }

    fn key(&self, suffix: &str) -> String {
        format!("{}_{suffix}", self.flow.as_str())
    }

    /// Returns all steps of the flow.
    pub fn steps(&self) -> &[Value] {
        self.info
            .get(&self.key("steps"))
            .and_then(Value::as_array)
            .map_or(&[], Vec::as_slice)
    }

    /// Returns the index of the step that was begun last.
    pub fn index(&self) -> Option<usize> {
        let index = self.info.get(&self.key("step_index"))?.as_u64()?;
        usize::try_from(index).ok()
    }

    fn is_done(&self) -> bool {
        self.info.get(&self.key("step_done")) == Some(&Value::Bool(true))
    }

    /// Whether the flow has a list of steps, empty or not.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.info.contains_key(&self.key("steps"))
    }

    /// Returns the step that has begun and is not marked as done.
    #[must_use]
    pub fn running(&self) -> Option<&Value> {
        let index = self.index().filter(|_| !self.is_done())?;
        self.steps().get(index)
    }

    /// Returns the next step and its index.
    #[must_use]
    pub fn next(&self) -> Option<(usize, &Value)> {
        let index = self.index().map_or(0, |index| index + 1);
        Some((index, self.steps().get(index)?))
    }

    /// Returns the changes that begin a flow: they store the list, with no step started.
    #[must_use]
    pub fn begin(self, steps: Vec<Value>) -> Vec<NodeChange> {
        self.begin_without(steps, Vec::new())
    }

    /// Like `begin`, and also stores the names of the steps to skip even if the deploy agent offers
    /// them.
    pub fn begin_without(mut self, steps: Vec<Value>, left_out: Vec<String>) -> Vec<NodeChange> {
        self.clear();
        self.info.insert(self.key("steps"), Value::Array(steps));
        if !left_out.is_empty() {
            self.info.insert(self.key(LEFT_OUT), left_out.into());
        }
        self.write(Json::EMPTY)
    }

    /// Like `begin`, for automated cleaning by a runbook.
    pub fn begin_by_runbook(mut self, steps: Vec<Value>) -> Vec<NodeChange> {
        self.clear();
        self.info.insert(self.key("steps"), Value::Array(steps));
        self.info.insert(self.key(BY_RUNBOOK), Value::Bool(true));
        self.write(Json::EMPTY)
    }

    /// Whether the steps of this cleaning come from a user or a runbook, rather than from the
    /// drivers.
    pub fn is_explicit(&self, node: &NodeRecord) -> bool {
        is_manual(node) || self.info.contains_key(&self.key(BY_RUNBOOK))
    }

    /// Whether a user has disabled the step with this name.
    pub fn leaves_out(&self, name: &str) -> bool {
        let names = self.info.get(&self.key(LEFT_OUT)).and_then(Value::as_array);
        names.into_iter().flatten().any(|one| one == name)
    }

    /// Splits the list into the steps that have begun and the remaining ones.
    pub fn split(&self) -> (&[Value], &[Value]) {
        let steps = self.steps();
        let begun = self.index().map_or(0, |index| index + 1);
        steps.split_at(begun.min(steps.len()))
    }

    /// Gives access to the copy of `driver_internal_info`, for edits that are stored together with
    /// the next change of the progress.
    pub const fn info(&mut self) -> &mut Map<String, Value> {
        &mut self.info
    }

    /// Returns the change that replaces the step list of a running flow.
    #[must_use]
    pub fn list(mut self, steps: Vec<Value>) -> Vec<NodeChange> {
        self.info.insert(self.key("steps"), Value::Array(steps));
        vec![NodeChange::InternalInfo(Json::from_map(&self.info))]
    }

    /// Returns the change that replaces the running step with an updated copy.
    pub fn replace_running(self, step: Value) -> Vec<NodeChange> {
        let mut steps = self.steps().to_vec();
        if let Some(running) = self.index().and_then(|index| steps.get_mut(index)) {
            *running = step;
        }
        self.list(steps)
    }

    /// Returns the changes to store before the step at `index` begins.
    #[must_use]
    pub fn enter(mut self, index: usize) -> Vec<NodeChange> {
        let step = match self.steps().get(index) {
            Some(Value::Object(step)) => Json::from_map(step),
            Some(_) | None => Json::EMPTY,
        };
        self.info.insert(self.key("step_index"), Value::from(index));
        let done = self.key("step_done");
        self.info.remove(&done);
        self.write(step)
    }

    /// Returns the change that marks the running step as done without starting the next one, for
    /// example when the node enters a hold state such as `clean hold`.
    #[must_use]
    pub fn pause(mut self) -> Vec<NodeChange> {
        self.info.insert(self.key("step_done"), Value::Bool(true));
        vec![NodeChange::InternalInfo(Json::from_map(&self.info))]
    }

    /// Removes the flow's steps and progress from the record.
    pub(super) fn leave(mut self, node: &mut NodeRecord) {
        if self.is_known() {
            self.clear();
            node.driver_internal_info = Json::from_map(&self.info);
            *step_of(node, self.flow) = Json::EMPTY;
        }
    }

    fn clear(&mut self) {
        for suffix in ["steps", "step_index", "step_done", LEFT_OUT, BY_RUNBOOK] {
            let key = self.key(suffix);
            self.info.remove(&key);
        }
    }

    fn write(self, step: Json) -> Vec<NodeChange> {
        vec![
            NodeChange::InternalInfo(Json::from_map(&self.info)),
            NodeChange::Step {
                flow: self.flow,
                step,
            },
        ]
    }
}

/// Returns the field in which the API shows the running step of a flow.
pub(crate) const fn step_of(node: &mut NodeRecord, flow: Flow) -> &mut Json {
    match flow {
        Flow::Clean => &mut node.clean_step,
        Flow::Deploy => &mut node.deploy_step,
        Flow::Service => &mut node.service_step,
    }
}

/// Whether the cleaning is a manual one, which is recognizable by its target state `manageable`.
pub fn is_manual(node: &NodeRecord) -> bool {
    node.target_provision_state == Some(ProvisionState::Manageable)
}
