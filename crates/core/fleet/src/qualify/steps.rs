//! The kinds from which a qualification is made. The runner carries them out.

use super::subject::Subject;
use super::{Options, Qualifier};
use crate::backend::Request;
use crate::kind::{Failure, Kind, Next, Step, View};
use crate::kinds::power;
use crate::retry::Retries;
use baton_model::hardware::{PowerDriver, bmc_target};
use baton_model::machine::BmcCommand;
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::power::{Caller, PowerRequest, PowerState};
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::record::{Fault, NodeRecord};
use baton_model::node::verdict::{Action, Initiator, decide};
use baton_model::qualification::{Level, Saved, fingerprint};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::Instant;

/// How long other work than a cleaning may keep the node, as for `baton power`.
const WORK_MINUTES_MAX: u64 = 15;

/// An edit is for one revision. The node's actor has up to three reads of its own under way, and
/// stores the result of each.
const OF_EDITS: Retries = Retries {
    failed_s: 5,
    ..Retries::TAKEOVER
};

const SHARES_POWER: &str = "its parent or child nodes would be switched too";

fn shares_power(View { state, node, .. }: &View<'_>) -> bool {
    let is_supplied = node.parent_node.is_some() && !node.has_own_supply();
    is_supplied || state.children_of(node.id).next().is_some()
}

const fn is_busy(node: &NodeRecord) -> bool {
    node.is_locked() || node.target_power_state.is_some()
}

/// Checks the node, brings it to this conductor, and protects it from other operations.
pub(super) struct Admit<'a>(pub(super) &'a Qualifier, pub(super) &'a Options);

impl Admit<'_> {
    /// Returns why the node cannot be qualified at this level.
    fn refusal(&self, view: &View<'_>) -> Option<&'static str> {
        let (node, level) = (view.node, self.1.level);
        Some(if !PowerDriver::of(node).has_bmc() {
            "it has no BMC"
        } else if Saved::of(node).is_some() {
            "another qualification is running, or is restoring its settings"
        } else if level > Level::Read && node.has_instance() {
            "it has an instance; use a spare machine, or the level read"
        } else if node.is_locked() {
            "it is locked; try again when its operation has finished"
        } else if node.uses_previous_password() {
            "its BMC has not accepted its new password; see `baton password set`"
        } else if level == Level::Read {
            return None;
        } else if node.provision_state != State::Manageable {
            "it is not manageable; run `baremetal node manage` first"
        } else if node.maintenance {
            "it is in maintenance"
        } else if node.disable_power_off {
            "it has disable_power_off"
        } else if shares_power(view) {
            SHARES_POWER
        } else {
            return None;
        })
    }
}

impl Kind for Admit<'_> {
    type Stage = Option<Saved>;
    const FIRST: Option<Saved> = None;
    const RETRIES: Retries = OF_EDITS;

    fn next(&self, _: &Option<Saved>, view: &View<'_>) -> Next<Option<Saved>> {
        let (View { state, node, .. }, me) = (*view, self.0.me);
        if let Some(cause) = self.refusal(view) {
            return Err(cause.into());
        }
        bmc_target(node).map_err(|error| error.to_string())?;
        let mut pinned = node.clone();
        pinned.pin = Some(state.host_of(me));
        if state.owner(&pinned) != Some(me) {
            return Err(
                "this conductor cannot manage it; use --admin with the conductor of the node"
                    .into(),
            );
        }
        let saved = Saved {
            since: view.now.max(node.power_requested_at),
            fingerprint: fingerprint(node),
            pin: node.pin.clone(),
            machine: None,
        };
        let mut edits = vec![NodeEdit::Pin(pinned.pin), saved.edit()];
        if self.1.level > Level::Read {
            decide(node, Initiator::Program, Action::Provision(Verb::Clean)).into_result()?;
            edits.push(NodeEdit::Protect((ProtectionKind::Qualification, None)));
        } else if state.owner(node) == Some(me) {
            return Ok(Step::Enter(Some(saved)));
        }
        Ok(Step::Send(Request::Edit(node.revision, edits), Some(saved)))
    }
}

/// Waits until the function returns true for the node.
pub(super) struct Until<'a, F>(pub(super) &'a Subject, pub(super) F);

impl<F: Fn(&NodeRecord) -> Result<bool, Refused> + Send + Sync> Kind for Until<'_, F> {
    type Stage = ();
    const FIRST: () = ();
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, (): &(), view: &View<'_>) -> Next<()> {
        self.0.check_owner(view.state, view.node)?;
        let is_reached = self.1(view.node)?;
        Ok(if is_reached {
            Step::Done
        } else {
            Step::Wait(None)
        })
    }
}

/// Sends the request that the function returns when the node is idle.
struct WhenIdle<'a, F>(&'a Subject, F);

impl<F: Fn(&NodeRecord) -> Result<Request, Refused> + Send + Sync> Kind for WhenIdle<'_, F> {
    type Stage = ();
    const FIRST: () = ();
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, (): &(), view: &View<'_>) -> Next<()> {
        self.0.check_owner(view.state, view.node)?;
        match view.response {
            Some(_) => Ok(Step::Done),
            None if is_busy(view.node) => view.wait_minutes(WORK_MINUTES_MAX),
            None => Ok(Step::Ask(self.1(view.node)?)),
        }
    }
}

/// Makes the edits that the function returns when the node is idle.
struct Store<'a, F>(&'a Subject, F);

impl<F: Fn(&NodeRecord) -> Result<Vec<NodeEdit>, Refused> + Send + Sync> Kind for Store<'_, F> {
    type Stage = ();
    const FIRST: () = ();
    const RETRIES: Retries = OF_EDITS;

    fn next(&self, (): &(), view: &View<'_>) -> Next<()> {
        let edit = |node: &NodeRecord| Ok(Request::Edit(node.revision, self.1(node)?));
        WhenIdle(self.0, edit).next(&(), view)
    }
}

/// Changes the power, unless somebody else has taken the machine.
struct Switch<'a>(&'a Subject, PowerRequest);

impl Kind for Switch<'_> {
    type Stage = bool;
    const FIRST: bool = false;
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, is_sent: &bool, view: &View<'_>) -> Next<bool> {
        let Self(subject, request) = *self;
        subject.check_owner(view.state, view.node)?;
        if is_busy(view.node) {
            return view.wait_minutes(WORK_MINUTES_MAX);
        }
        subject.check_undisturbed(view.node)?;
        if request.target() == PowerState::On {
            subject.check_may_start(view.node)?;
        }
        match &view.node.last_error {
            Some(error) if *is_sent => Err(Failure::from(&**error)),
            _ if *is_sent => power::result(request, view),
            // The node can have got a parent or a child since the qualification began.
            _ if shares_power(view) => Err(Refused::new(412, SHARES_POWER).into()),
            _ => Ok(Step::Send(Request::Power(request, Caller::Fleet), true)),
        }
    }
}

/// Aborts the qualification's cleaning if it runs, and makes the node `manageable` again. The stage
/// says whether the abort is sent.
struct EndCleaning<'a>(&'a Subject);

impl Kind for EndCleaning<'_> {
    type Stage = bool;
    const FIRST: bool = false;
    /// The cleaning can leave `clean wait` before the abort arrives.
    const RETRIES: Retries = Retries {
        invalid_s: 5,
        ..Retries::RESTART
    };

    fn next(&self, is_aborted: &bool, view: &View<'_>) -> Next<bool> {
        let (subject, node) = (self.0, view.node);
        subject.check_owner(view.state, node)?;
        let is_own = subject.has_own_cleaning(node);
        let failure = ProtectionKind::Fault(Fault::Clean);
        let request = match node.provision_state {
            // A step that cannot be aborted ends first.
            State::CleanWait if is_own && !is_aborted => {
                return Ok(Step::Send(Request::verb(Verb::Abort), true));
            }
            State::Cleaning | State::CleanWait => return view.wait_minutes(WORK_MINUTES_MAX),
            _ if node.is_locked() => return view.wait_minutes(WORK_MINUTES_MAX),
            _ if subject.check_undisturbed(node).is_err() => return Ok(Step::Done),
            _ if node.is_protected_by(failure) => Request::Lift(failure),
            State::CleanFailed => Request::verb(Verb::Manage),
            _ => return Ok(Step::Done),
        };
        Ok(Step::Send(request, *is_aborted))
    }
}

impl Subject {
    /// Sends a request as the user, unless somebody else has taken the machine.
    pub(super) async fn send(&self, request: Request) -> Result<(), Refused> {
        let checked = |node: &NodeRecord| {
            self.check_undisturbed(node)?;
            self.check_may_start(node).map(|()| request.clone())
        };
        self.run(WhenIdle(self, checked)).await
    }

    /// Sends a command even after an intervention, which must not leave a boot override behind.
    pub(super) async fn restore_setting(&self, command: BmcCommand) -> Result<(), Refused> {
        let checked = |node: &NodeRecord| {
            self.check_same_machine(node)?;
            Ok(Request::RestoreSetting(command.clone()))
        };
        self.run(WhenIdle(self, checked)).await
    }

    pub(super) async fn store(
        &self,
        edits: impl Fn(&NodeRecord) -> Result<Vec<NodeEdit>, Refused> + Send + Sync,
    ) -> Result<(), Refused> {
        self.run(Store(self, edits)).await
    }

    pub(super) async fn end_cleaning(&self) -> Result<(), Refused> {
        let result = self.run(EndCleaning(self)).await;
        self.is_cleaning.fetch_and(result.is_err(), Relaxed);
        result
    }

    /// Changes the power, and returns the time until the conductor saw the new state.
    pub(super) async fn switch(&self, request: PowerRequest) -> Result<Duration, Refused> {
        let began = Instant::now();
        self.run(Switch(self, request)).await?;
        let took = began.elapsed();
        match self.power().await? {
            power if PowerState::from_reading(power) == Some(request.target()) => Ok(took),
            power => Err(Refused::new(500, format!("the BMC then reports {power:?}"))),
        }
    }
}
