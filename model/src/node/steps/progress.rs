//! Where a flow stands, read from the record and written back into it.

use super::catalog::{kind, name};
use super::{Flow, Kind};
use crate::command::NodeChange;
use crate::json::Json;
use crate::node::provision::ProvisionState;
use crate::node::record::NodeRecord;
use serde_json::{Map, Value};

/// The names of steps that a user has switched off.
const LEFT_OUT: &str = "steps_left_out";
/// Set where automated cleaning does what a runbook says, and nothing that the deploy agent wants to do besides.
const BY_RUNBOOK: &str = "steps_by_runbook";

/// The place of a node in one of its flows.
#[derive(Clone, PartialEq, Debug)]
pub struct Progress {
    flow: Flow,
    info: Map<String, Value>,
}

impl Progress {
    /// As the record has it.
    #[must_use]
    pub fn of(node: &NodeRecord, flow: Flow) -> Self {
        Self {
            flow,
            info: node.driver_internal_info.to_map(),
        }
    }

    fn key(&self, what: &str) -> String {
        format!("{}_{what}", self.flow.as_str())
    }

    fn steps(&self) -> &[Value] {
        self.info
            .get(&self.key("steps"))
            .and_then(Value::as_array)
            .map_or(&[], Vec::as_slice)
    }

    /// The index of the step that was begun last.
    pub(crate) fn index(&self) -> Option<usize> {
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

    /// The step that was begun and of which no end is known.
    #[must_use]
    pub fn running(&self) -> Option<&Value> {
        let index = self.index().filter(|_| !self.is_done())?;
        self.steps().get(index)
    }

    /// The step that comes next, with its index.
    #[must_use]
    pub fn next(&self) -> Option<(usize, &Value)> {
        let index = self.index().map_or(0, |index| index + 1);
        Some((index, self.steps().get(index)?))
    }

    /// What begins a flow: the list is written down, nothing of it has run.
    #[must_use]
    pub fn begin(self, steps: Vec<Value>) -> Vec<NodeChange> {
        self.begin_without(steps, Vec::new())
    }

    /// The same, where the steps of these names are not wanted, whoever offers them.
    pub(super) fn begin_without(
        mut self,
        steps: Vec<Value>,
        left_out: Vec<String>,
    ) -> Vec<NodeChange> {
        self.clear();
        self.info.insert(self.key("steps"), Value::Array(steps));
        if !left_out.is_empty() {
            self.info.insert(self.key(LEFT_OUT), left_out.into());
        }
        self.write(Json::EMPTY)
    }

    /// The same for automated cleaning by a runbook.
    pub(crate) fn begin_by_runbook(mut self, steps: Vec<Value>) -> Vec<NodeChange> {
        self.clear();
        self.info.insert(self.key("steps"), Value::Array(steps));
        self.info.insert(self.key(BY_RUNBOOK), Value::Bool(true));
        self.write(Json::EMPTY)
    }

    /// Whether somebody wrote the list of this cleaning, and did not leave it to the drivers.
    pub(super) fn is_written(&self, node: &NodeRecord) -> bool {
        is_manual(node) || self.info.contains_key(&self.key(BY_RUNBOOK))
    }

    /// Whether a user does not want the step of this name.
    pub(super) fn leaves_out(&self, name: &str) -> bool {
        let names = self.info.get(&self.key(LEFT_OUT)).and_then(Value::as_array);
        names.into_iter().flatten().any(|one| one == name)
    }

    /// The steps that have begun, and those that have not.
    pub(crate) fn split(&self) -> (&[Value], &[Value]) {
        let steps = self.steps();
        let begun = self.index().map_or(0, |index| index + 1);
        steps.split_at(begun.min(steps.len()))
    }

    /// `driver_internal_info`, for what goes into the log together with the next move.
    pub(crate) const fn info(&mut self) -> &mut Map<String, Value> {
        &mut self.info
    }

    /// What writes down a list that was made while the flow was under way already.
    #[must_use]
    pub(crate) fn list(mut self, steps: Vec<Value>) -> Vec<NodeChange> {
        self.info.insert(self.key("steps"), Value::Array(steps));
        vec![NodeChange::InternalInfo(Json::from_map(&self.info))]
    }

    /// What writes down news in the running step.
    pub(crate) fn replace_running(self, step: Value) -> Vec<NodeChange> {
        let mut steps = self.steps().to_vec();
        if let Some(running) = self.index().and_then(|index| steps.get_mut(index)) {
            *running = step;
        }
        self.list(steps)
    }

    /// What is written before the step at `index` begins.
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

    /// What is written when the running step is over although the flow pauses: a hold is reached, or its end was reported.
    #[must_use]
    pub fn pause(mut self) -> Vec<NodeChange> {
        self.info.insert(self.key("step_done"), Value::Bool(true));
        vec![NodeChange::InternalInfo(Json::from_map(&self.info))]
    }

    /// Takes the flow out of the record.
    pub(super) fn leave(mut self, node: &mut NodeRecord) {
        if self.is_known() {
            self.clear();
            node.driver_internal_info = Json::from_map(&self.info);
            *step_of(node, self.flow) = Json::EMPTY;
        }
    }

    fn clear(&mut self) {
        for what in ["steps", "step_index", "step_done", LEFT_OUT, BY_RUNBOOK] {
            let key = self.key(what);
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

/// The step that a flow runs, as the API shows it.
pub(crate) const fn step_of(node: &mut NodeRecord, flow: Flow) -> &mut Json {
    match flow {
        Flow::Clean => &mut node.clean_step,
        Flow::Deploy => &mut node.deploy_step,
        Flow::Service => &mut node.service_step,
    }
}

/// What a new owner does with a flow that it finds running.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Resume {
    /// Go on: with the step that was running, which may be repeated, or with the first.
    GoOn,
    /// Nobody knows what the running step has done. The text says so.
    Fail(String),
}

/// The table of takeover for steps: what may be repeated is, what may not fails with its reason.
#[must_use]
pub fn after_takeover(node: &NodeRecord, flow: Flow) -> Resume {
    let progress = Progress::of(node, flow);
    let Some(step) = progress.running() else {
        let known = progress.is_known();
        // Automated cleaning makes its list itself.
        return if known || (flow == Flow::Clean && !is_manual(node)) {
            Resume::GoOn
        } else {
            Resume::Fail("the list of steps is unknown".to_owned())
        };
    };
    match kind(node, flow, step) {
        Some(kind) if kind.is_repeatable() => Resume::GoOn,
        Some(
            Kind::Power(_)
            | Kind::Children(_)
            | Kind::Ramdisk
            | Kind::LiveMedium
            | Kind::Agent
            | Kind::FinishDisk
            | Kind::EndRamdisk
            | Kind::SpeedSelect
            | Kind::Bios(_)
            | Kind::Jobs(_)
            | Kind::ClearLog
            | Kind::Asynchronous
            | Kind::Hold
            | Kind::Wait(_)
            | Kind::Instant,
        )
        | None => Resume::Fail(format!(
            "the conductor that ran step {} failed, and it is not known whether the step was completed",
            name(step)
        )),
    }
}

/// Whether manual cleaning is under way: it ends in `manageable`.
pub(crate) fn is_manual(node: &NodeRecord) -> bool {
    node.target_provision_state == Some(ProvisionState::Manageable)
}
