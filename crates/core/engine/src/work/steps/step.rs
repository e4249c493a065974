//! The trait that every step implements, and the values that its methods take and return. A *flow*
//! is the cleaning, deployment or service that runs the steps.

use super::preview::{Machine, PreviewResult};
use crate::work::{Action, ActionResponse, Next, NodeView};
use baton_model::command::NodeChange;
use baton_model::machine::{BmcCommand, CallResponse, Flow};
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::Progress;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::time::Duration;

/// The behaviour of one clean, deploy or service step.
///
/// A step keeps nothing in memory. `begin` plans actions from the node record, and the runner
/// (`Work`) performs them. Then `finish` either ends the step, or saves its progress, after which
/// `begin` is called again. A conductor that takes the node over also starts with `begin`.
///
/// An error text of `check_arguments` or `validate` continues a sentence that starts with the name
/// of the step. An error of `begin` or `finish` fails the flow.
pub(super) trait Step: Sync {
    /// The state that the step saves between its stages; `()` if it has only one stage.
    type Progress: StepProgress;

    /// Checks the arguments of any step with this name, even if the deploy agent will run the step
    /// on this node.
    fn check_arguments(&self, _step: &Value) -> Result<(), &'static str> {
        Ok(())
    }

    /// Checks that the node can run the step, before the request takes the lock.
    fn validate(&self, _request: StepRequest<'_>) -> Result<(), String> {
        Ok(())
    }

    /// Whether the deploy agent's step of the same name has to run instead of this one.
    fn is_left_to_agent(&self, _node: &NodeRecord, _step: &Value) -> bool {
        false
    }

    /// For a dry run: returns what the step would do, and makes these changes in `machine`. It must
    /// plan with the same functions as the real step.
    fn preview(&self, _step: &Value, _machine: &mut Machine<'_>) -> PreviewResult {
        Ok(None)
    }

    /// Plans the actions of the current stage.
    fn begin(&self, run: StepRun<'_, Self::Progress>) -> StepResult;

    /// Handles the response to an `Action::Call`. `Err` means that the call has to be repeated, and
    /// says why.
    fn on_response(
        &self,
        _run: StepRun<'_, Self::Progress>,
        _response: ActionResponse<'_>,
    ) -> Result<Next, String> {
        Ok(Next::Continue)
    }

    /// Called when the planned actions are done, with the response to the last call or command.
    fn finish(&self, run: StepRun<'_, Self::Progress>, _last: Option<CallResponse>) -> StepResult {
        run.done(Vec::new())
    }

    /// Whether a conductor that takes the node over can safely call `begin` again, regardless of
    /// what the previous conductor has already sent. If not, a takeover fails the flow.
    fn can_resume(&self) -> bool;

    /// Whether the step later reads from the BMC if this command took effect. If so, the step can
    /// continue even if the response to the command was lost. A BMC job is always verified in this
    /// way.
    fn verifies(&self, _command: &BmcCommand) -> bool {
        false
    }
}

/// The saved state of a step. The node record has the flow's steps as a JSON list, and this state
/// is stored inside the entry of the running step. So it is removed together with the list. A new
/// field needs `#[serde(default)]`.
pub(super) trait StepProgress: Default + Serialize + DeserializeOwned {
    /// The key under which the state is stored in the step's JSON object. Users and the deploy
    /// agent cannot set this key.
    const KEY: Option<&'static str>;

    /// Returns how long a busy BMC is retried at this stage; `None` for the default time.
    fn retry_timeout(&self) -> Option<Duration> {
        None
    }

    /// Whether releasing the node's lock now could harm the machine. If so, polling continues after
    /// any error.
    fn keeps_lock(&self) -> bool {
        false
    }
}

impl StepProgress for () {
    const KEY: Option<&'static str> = None;
}

/// How a step uses the ramdisk with the deploy agent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::work) enum RamdiskRole {
    Unused,
    /// The ramdisk only keeps the machine from starting the system on its disks.
    Idle,
    /// The step boots the ramdisk for a deployment.
    Boot,
    /// The agent itself defines and runs the step.
    AgentStep,
    /// The conductor runs the step, but sends commands to the agent.
    AgentCommands,
    /// The step shuts the ramdisk down. The agent's own deploy steps run before this step.
    ShutDown,
    /// The step restarts the machine into its instance.
    Replace,
}

impl RamdiskRole {
    /// Whether the flow has to boot the agent and fetch its list of steps before the step begins.
    pub(in crate::work) const fn needs_agent(self) -> bool {
        matches!(
            self,
            Self::Idle | Self::Boot | Self::AgentStep | Self::AgentCommands
        )
    }
}

/// A step that a user has requested.
#[derive(Clone, Copy)]
pub(in crate::work) struct StepRequest<'a> {
    pub(super) node: &'a NodeRecord,
    pub(super) step: &'a Value,
    /// The longest `wait` step that the configuration allows, in seconds.
    pub(super) wait_max: u32,
}

/// How the flow continues after `begin` or `finish` of a step.
pub(in crate::work) enum Outcome {
    /// The step is not done yet.
    Pending(Next),
    /// The step is done, and `changes` are its results.
    Done {
        changes: Vec<NodeChange>,
        /// Whether the step has restarted the machine or switched it off.
        has_stopped_agent: bool,
    },
}

pub(in crate::work) type StepResult = Result<Outcome, String>;

/// Tells the runner to perform these actions, and then to call `finish`.
pub(super) const fn perform(actions: Vec<Action>) -> StepResult {
    Ok(Outcome::Pending(Next::Run(actions)))
}

/// The running step, as it is stored in the node record.
pub(in crate::work) struct StepRun<'a, P = ()> {
    pub(super) view: NodeView<'a>,
    pub(super) flow: Flow,
    /// The step in Ironic's form, with `interface`, `step` and `args`.
    pub(super) step: Value,
    /// The saved progress; the default value if the step has not saved any yet.
    pub(super) progress: P,
}

impl<'a> StepRun<'a> {
    pub(in crate::work) const fn new(view: NodeView<'a>, flow: Flow, step: Value) -> Self {
        Self {
            view,
            flow,
            step,
            progress: (),
        }
    }

    fn load<P: StepProgress>(self) -> Result<StepRun<'a, P>, String> {
        let saved = P::KEY.and_then(|key| self.step.get(key));
        let progress = saved.map(P::deserialize).transpose();
        let progress = progress.map_err(|_| "the record of its progress cannot be read")?;
        Ok(StepRun {
            view: self.view,
            flow: self.flow,
            step: self.step,
            progress: progress.unwrap_or_default(),
        })
    }
}

impl<P> StepRun<'_, P> {
    /// Returns the change that records a power state which the step has brought about.
    pub(super) fn power_change(&self, state: PowerState) -> NodeChange {
        self.view.power(Some(state), PowerCause::Step)
    }

    /// Ends the step with these results.
    pub(in crate::work) fn done(self, changes: Vec<NodeChange>) -> StepResult {
        Ok(Outcome::Done {
            changes,
            has_stopped_agent: self.step["reboot_requested"] == true,
        })
    }

    /// Whether the step has saved its progress before.
    pub(super) fn has_progress(&self) -> bool
    where
        P: StepProgress,
    {
        P::KEY.is_some_and(|key| self.step.get(key).is_some())
    }

    /// Commits the progress together with `changes`. The step then continues with `begin`.
    pub(super) fn save(mut self, mut changes: Vec<NodeChange>) -> Next
    where
        P: StepProgress,
    {
        if let Some(key) = P::KEY {
            self.step[key] = json!(self.progress);
        }
        changes.extend(Progress::of(self.view.node, self.flow).replace_running(self.step));
        Next::Save(changes)
    }
}

/// [`Step`] with the associated type `Progress` erased, so that the catalog can hold all steps in
/// one table.
pub(in crate::work) trait AnyStep: Sync {
    fn progress_key(&self) -> Option<&'static str>;
    fn check_arguments(&self, step: &Value) -> Result<(), &'static str>;
    fn validate(&self, request: StepRequest<'_>) -> Result<(), String>;
    fn is_left_to_agent(&self, node: &NodeRecord, step: &Value) -> bool;
    fn preview(&self, step: &Value, machine: &mut Machine<'_>) -> PreviewResult;
    fn begin(&self, run: StepRun<'_>) -> StepResult;
    fn on_response(&self, run: StepRun<'_>, response: ActionResponse<'_>) -> Result<Next, String>;
    fn finish(&self, run: StepRun<'_>, last: Option<CallResponse>) -> StepResult;
    fn can_resume(&self) -> bool;
    fn verifies(&self, command: &BmcCommand) -> bool;
    fn retry_timeout(&self, run: StepRun<'_>) -> Option<Duration>;
    fn keeps_lock(&self, run: StepRun<'_>) -> bool;
}

impl<S: Step> AnyStep for S {
    fn progress_key(&self) -> Option<&'static str> {
        S::Progress::KEY
    }

    fn check_arguments(&self, step: &Value) -> Result<(), &'static str> {
        Step::check_arguments(self, step)
    }

    fn validate(&self, request: StepRequest<'_>) -> Result<(), String> {
        Step::validate(self, request)
    }

    fn is_left_to_agent(&self, node: &NodeRecord, step: &Value) -> bool {
        Step::is_left_to_agent(self, node, step)
    }

    fn preview(&self, step: &Value, machine: &mut Machine<'_>) -> PreviewResult {
        Step::preview(self, step, machine)
    }

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        Step::begin(self, run.load()?)
    }

    fn on_response(&self, run: StepRun<'_>, response: ActionResponse<'_>) -> Result<Next, String> {
        Step::on_response(self, run.load()?, response)
    }

    fn finish(&self, run: StepRun<'_>, last: Option<CallResponse>) -> StepResult {
        Step::finish(self, run.load()?, last)
    }

    fn can_resume(&self) -> bool {
        Step::can_resume(self)
    }

    fn verifies(&self, command: &BmcCommand) -> bool {
        Step::verifies(self, command)
    }

    fn retry_timeout(&self, run: StepRun<'_>) -> Option<Duration> {
        run.load::<S::Progress>().ok()?.progress.retry_timeout()
    }

    fn keeps_lock(&self, run: StepRun<'_>) -> bool {
        let run = run.load::<S::Progress>();
        run.is_ok_and(|run| run.progress.keeps_lock())
    }
}
