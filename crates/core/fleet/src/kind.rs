//! The trait of the kinds of fleet operations.

use crate::backend::{Request, Response};
use crate::retry::Retries;
use baton_model::hardware::InspectInterface;
use baton_model::ids::WallMs;
use baton_model::node::edit::Refused;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::{Action, Initiator, decide};
use baton_model::rollout::Stage;
use baton_model::state::ClusterState;
use std::time::Duration;

/// What an operation does with one machine. Its methods have no I/O and read no clock.
pub trait Kind: Send + Sync {
    /// How far the machine has got.
    type Stage: Send + Sync;

    /// The stage of a machine at its turn.
    const FIRST: Self::Stage;

    /// How long refused requests are retried.
    const RETRIES: Retries;

    /// Whether a machine in progress gets further requests after the client has disconnected.
    const OUTLASTS_CLIENT: bool = false;

    /// Decides the next step. It is called again before each retry, and after each change of the
    /// node during a wait.
    ///
    /// # Errors
    /// Why the operation ends for this machine.
    fn next(&self, stage: &Self::Stage, view: &View<'_>) -> Next<Self::Stage>;

    /// Like [`Self::OUTLASTS_CLIENT`], for a kind in which that depends on the stage.
    fn outlasts_client(_: &Self::Stage) -> bool {
        Self::OUTLASTS_CLIENT
    }

    /// Returns a request that removes what would block the given one. It is sent first, and again
    /// each second until that one has a response. Its own result is ignored.
    fn unblock(_: &Request, _: &NodeRecord) -> Option<Request> {
        None
    }

    /// Returns the stored form of a stage, if the kind can be a rollout.
    fn stored(_: &Self::Stage) -> Option<Stage> {
        None
    }
}

/// The result of [`Kind::next`].
pub type Next<S> = Result<Step<S>, Failure>;

/// What the runner does next.
pub enum Step<S> {
    /// Send the request, and enter the stage when it is accepted.
    Send(Request, S),
    /// Send a request whose response is its result, and decide again with [`View::response`].
    Ask(Request),
    /// Decide again when the node changes, or in a minute. The text is reported as progress.
    Wait(Option<&'static str>),
    /// Enter the stage.
    Enter(S),
    /// Report the text as progress, and enter the stage.
    Report(String, S),
    /// The machine has succeeded.
    Done,
}

/// What a kind decides from.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub(crate) state: &'a ClusterState,
    pub(crate) node: &'a NodeRecord,
    pub(crate) now: WallMs,
    /// The time in this stage.
    pub(crate) elapsed: Duration,
    /// The response to the [`Step::Ask`] just before.
    pub(crate) response: Option<&'a Response>,
    /// Whether the operation is a rollout that starts no machines now.
    pub(crate) is_halted: bool,
}

/// How long a request takes, unless it is blocked, for example by the limit on concurrent
/// cleanings.
pub(crate) const BLOCKED_AFTER: Duration = Duration::from_secs(10);

impl View<'_> {
    /// Whether the machine must not begin, because it was blocked until its rollout was halted.
    pub(crate) fn is_too_late(&self) -> bool {
        self.is_halted && self.elapsed > BLOCKED_AFTER
    }

    /// Returns the name of the provision work that runs, and that ends without a user.
    pub(crate) const fn activity(&self) -> Option<&'static str> {
        match self.node.provision_state {
            ProvisionState::CleanWait => Some("cleaning"),
            ProvisionState::InspectWait => Some("inspecting"),
            ProvisionState::WaitCallBack => Some("deploying"),
            ProvisionState::RescueWait => Some("rescuing"),
            state if state.is_working() => Some(state.as_str()),
            _ => None,
        }
    }

    /// Waits for an [`activity`](Self::activity). The node's conductor enforces its timeouts, so
    /// this needs no deadline.
    pub(crate) fn wait_for<S>(&self, activity: &'static str) -> Next<S> {
        let state = self.node.provision_state;
        let has_agent = self.node.interfaces.inspect == InspectInterface::Agent;
        let restarts = matches!(state, ProvisionState::Rescuing | ProvisionState::Unrescuing)
            || state == ProvisionState::Inspecting && has_agent;
        if self.node.maintenance && (state.is_waiting() || restarts) {
            return Err(format!("it is in maintenance, which pauses the {activity}").into());
        }
        Ok(Step::Wait(Some(activity)))
    }

    /// Waits until the stage has lasted this many minutes.
    pub(crate) fn wait_minutes<S>(&self, limit: u64) -> Next<S> {
        if self.elapsed.as_secs() >= limit * 60 {
            return Err(format!("timed out after {limit} minutes").into());
        }
        Ok(Step::Wait(None))
    }
}

/// Leaves a machine alone that is in maintenance or being qualified.
pub(crate) fn check_in_service(node: &NodeRecord) -> Result<(), Failure> {
    skip_unless_allowed(node, Action::Select)
}

/// Leaves a machine alone on which a fleet operation may not do `action`.
pub(crate) fn skip_unless_allowed(node: &NodeRecord, action: Action) -> Result<(), Failure> {
    let verdict = decide(node, Initiator::Fleet, action).into_result();
    verdict.map_err(|refused| Failure::skipped(refused.text))
}

/// Why an operation has failed for a machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The message for the operator.
    pub text: String,
    /// Whether it counts towards the failure limit.
    pub(crate) is_counted: bool,
    /// Whether the operation was cancelled before its next request for the machine.
    pub(crate) is_cancelled: bool,
    /// That of the refused request, or else 500.
    status: u16,
}

impl Failure {
    /// The machine was left alone, which says nothing about the others.
    pub fn skipped(text: impl Into<String>) -> Self {
        Self {
            is_counted: false,
            ..text.into().into()
        }
    }

    /// The machine gets no further request.
    pub(crate) fn cancelled() -> Self {
        Self {
            is_cancelled: true,
            ..Self::skipped("cancelled")
        }
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Refused::new(500, text).into()
    }
}

impl From<&str> for Failure {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<Refused> for Failure {
    fn from(refused: Refused) -> Self {
        Self {
            text: refused.text.into(),
            is_counted: true,
            is_cancelled: false,
            status: refused.status,
        }
    }
}

impl From<Failure> for Refused {
    fn from(failure: Failure) -> Self {
        Self::new(failure.status, failure.text)
    }
}
