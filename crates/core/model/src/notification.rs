//! Derives Ironic's versioned notifications from a proposal, which is a command in the Raft log.
//!
//! The notifications are computed from the command and from two versions of the record that it
//! changes: before and after the command is applied. Notifications are not stored, and no other
//! code has to emit them. `baton-api` defines their wire format.

use crate::apply::{Applied, apply, move_to};
use crate::command::{Command, NodeChange, Proposal, Reply};
use crate::ids::{Position, WallMs};
use crate::node::edit::NodeEdit;
use crate::node::intent::{Intent, IntentKind};
use crate::node::power::{PowerCause, PowerRequest, PowerState};
use crate::node::provision::{ProvisionState, Verb};
use crate::node::record::NodeRecord;
use crate::object::{Object, ObjectCommand};
use crate::state::ClusterState;
use std::sync::Arc;

/// One notification: `baremetal.<subject>.<action>.<status>`.
#[derive(Clone, Debug)]
pub struct Notification {
    /// The record that changed.
    pub subject: Subject,
    /// The event.
    pub action: Action,
    /// The phase or result of the action.
    pub status: Status,
    /// When the change was proposed.
    pub at: WallMs,
}

/// The record that a notification shows, with its secrets.
#[derive(Clone, Debug)]
pub enum Subject {
    /// A node.
    Node(Arc<NodeRecord>),
    /// Any other record.
    Object(Arc<Object>),
}

/// The event that a notification reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// The record was created.
    Create,
    /// A user changed it.
    Update,
    /// A user deleted it.
    Delete,
    /// Maintenance was set or cleared.
    MaintenanceSet,
    /// This power request is carried out.
    PowerSet(PowerRequest),
    /// Power sync recorded the machine's actual power state. The value is the state that was
    /// recorded before.
    PowerStateCorrected(Option<PowerState>),
    /// The provision state moved.
    ProvisionSet {
        /// The verb or event that caused the transition.
        verb: Verb,
        /// The state before.
        from: ProvisionState,
        /// The target before.
        from_target: Option<ProvisionState>,
    },
}

/// The phase or result of an action.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Status {
    /// It has begun.
    Start,
    /// An action that had a `Start` has succeeded.
    End,
    /// An action without a `Start` has succeeded.
    Success,
    /// It has failed.
    Error,
}

impl Action {
    /// Returns Ironic's name of the action.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::MaintenanceSet => "maintenance_set",
            Self::PowerSet(_) => "power_set",
            Self::PowerStateCorrected(_) => "power_state_corrected",
            Self::ProvisionSet { .. } => "provision_set",
        }
    }
}

impl Status {
    /// Returns Ironic's name of the status.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::End => "end",
            Self::Success => "success",
            Self::Error => "error",
        }
    }
}

/// Runs [`apply`] and returns the notifications of the proposal. A refused or repeated proposal has
/// none.
pub fn apply_with_notifications(
    state: &mut ClusterState,
    position: impl Into<Position>,
    proposal: Proposal,
) -> (Applied, Vec<Notification>) {
    let (command, at) = (proposal.command.inner().clone(), proposal.at);
    let is_new = state.reply_to(proposal.id).is_none();
    let before = subject(state, &command);
    let applied = apply(state, position, proposal);
    let mut found = Collector {
        at,
        all: Vec::new(),
    };
    if is_new && matches!(applied.reply, Reply::Done { .. }) {
        match (before, subject(state, &command)) {
            (None, None) => {}
            (None, Some(new)) => found.whole(new, Action::Create),
            (Some(old), None) => found.whole(old, Action::Delete),
            (Some(Subject::Node(old)), Some(Subject::Node(new))) => {
                found.node(&command, &old, &new)
            }
            (Some(_), Some(new)) => found.whole(new, Action::Update),
        }
    }
    (applied, found.all)
}

/// The record that a command names.
fn subject(state: &ClusterState, command: &Command) -> Option<Subject> {
    let node = |id| state.node(id).cloned().map(Subject::Node);
    let object = |kind, id| state.objects().get(kind, id).cloned().map(Subject::Object);
    match command {
        Command::NodeCreate(record) => node(record.id),
        Command::NodeDiscover(found) => node(found.node.id),
        Command::NodeEdit(edit) => node(edit.node),
        Command::NodeDelete(delete) => node(delete.node),
        Command::NodeAct(act) => node(act.node),
        Command::EmergencyOff(off) => node(off.node),
        Command::LockBreak(command) => node(command.node),
        Command::Object(command) => match command {
            ObjectCommand::Create(new) | ObjectCommand::Replace { object: new, .. } => {
                object(new.kind, new.id)
            }
            ObjectCommand::Delete { kind, id } => object(*kind, *id),
            ObjectCommand::Allocate(request) => object(request.object.kind, request.object.id),
        },
        _ => None,
    }
}

/// The notifications of one proposal.
struct Collector {
    at: WallMs,
    all: Vec<Notification>,
}

impl Collector {
    fn push(&mut self, subject: Subject, action: Action, status: Status) {
        self.all.push(Notification {
            subject,
            action,
            status,
            at: self.at,
        });
    }

    fn about(&mut self, node: &Arc<NodeRecord>, action: Action, status: Status) {
        self.push(Subject::Node(Arc::clone(node)), action, status);
    }

    /// An action that begins and ends in this proposal.
    fn whole(&mut self, subject: Subject, action: Action) {
        self.push(subject.clone(), action, Status::Start);
        self.push(subject, action, Status::End);
    }

    fn node(&mut self, command: &Command, old: &Arc<NodeRecord>, new: &Arc<NodeRecord>) {
        match command {
            Command::NodeEdit(edit) => {
                let action = match edit.edits[..] {
                    // No notification payload contains these fields.
                    [
                        NodeEdit::Pin(_)
                        | NodeEdit::Rack(_)
                        | NodeEdit::System(_)
                        | NodeEdit::TokenGiven,
                    ] => return,
                    [NodeEdit::Maintenance { .. } | NodeEdit::RebootFence(_)] => {
                        Action::MaintenanceSet
                    }
                    [NodeEdit::Protect((kind, _)) | NodeEdit::Lift(kind)] => {
                        if !kind.is_maintenance() {
                            return;
                        }
                        Action::MaintenanceSet
                    }
                    _ => Action::Update,
                };
                self.whole(Subject::Node(Arc::clone(new)), action);
            }
            Command::NodeAct(act) => self.act(&act.changes, old, new),
            Command::LockBreak(_) | Command::EmergencyOff(_) => {
                if let Some(action) = old.intent.as_deref().and_then(power_set) {
                    self.about(new, action, Status::Error);
                }
                if old.provision_state != new.provision_state {
                    self.moved(Verb::Fail, old, new);
                }
            }
            _ => {}
        }
    }

    fn act(&mut self, changes: &[NodeChange], old: &Arc<NodeRecord>, new: &Arc<NodeRecord>) {
        // `switching` is the running power request. It becomes `None` when a new power state is
        // recorded. A request that releases the node's lock before that has failed.
        let mut switching = old.intent.as_deref().and_then(power_set);
        // One proposal can change the provision state several times, and each notification must
        // show the node as it was right after the change that it reports. `last` is the node after
        // the previous change.
        let mut last = Arc::clone(old);
        for change in changes {
            match change {
                NodeChange::OpenIntent(intent) => {
                    switching = power_set(intent);
                    if let Some(action) = switching {
                        self.about(new, action, Status::Start);
                    }
                }
                NodeChange::Power { state, cause, .. } => match switching.take() {
                    Some(action) => self.about(new, action, Status::End),
                    None if *state != old.power_state => self.recorded(*cause, old, new),
                    None => {}
                },
                NodeChange::Correct(_) if new.power_state != old.power_state => {
                    self.recorded(PowerCause::Sync, old, new);
                }
                NodeChange::CloseIntent(_) => {
                    if let Some(action) = switching.take() {
                        self.about(new, action, Status::Error);
                    }
                }
                NodeChange::Provision { verb, target } => {
                    let Some(to) = last.provision_state.after(*verb) else {
                        continue;
                    };
                    let mut between = NodeRecord::clone(&last);
                    move_to(&mut between, to, *target, self.at);
                    let next = Arc::new(NodeRecord {
                        provision_state: to,
                        target_provision_state: between.target_provision_state,
                        ..NodeRecord::clone(new)
                    });
                    self.moved(*verb, &last, &next);
                    last = next;
                }
                _ => {}
            }
        }
    }

    /// Adds the notifications for a new power state that was recorded while no power request held
    /// the node's lock.
    fn recorded(&mut self, cause: PowerCause, old: &Arc<NodeRecord>, new: &Arc<NodeRecord>) {
        match (cause, new.power_state) {
            (PowerCause::Sync | PowerCause::Recovery, _) => {
                self.about(
                    new,
                    Action::PowerStateCorrected(old.power_state),
                    Status::Success,
                );
            }
            (PowerCause::Step, Some(state @ (PowerState::On | PowerState::Off))) => {
                self.about(old, Action::PowerSet(state.into()), Status::Start);
                self.about(new, Action::PowerSet(state.into()), Status::End);
            }
            _ => {}
        }
    }

    /// Adds the notification of a provision state change. Its status is chosen as in Ironic's
    /// `conductor/task_manager.py`.
    fn moved(&mut self, verb: Verb, old: &NodeRecord, new: &Arc<NodeRecord>) {
        let (from, from_target) = (old.provision_state, old.target_provision_state);
        let status = match (is_unstable(from), is_unstable(new.provision_state)) {
            _ if verb == Verb::Fail => Status::Error,
            (false, true) => Status::Start,
            (true, false) => Status::End,
            _ => Status::Success,
        };
        self.about(
            new,
            Action::ProvisionSet {
                verb,
                from,
                from_target,
            },
            status,
        );
    }
}

const fn power_set(intent: &Intent) -> Option<Action> {
    match intent.kind {
        IntentKind::Power { request, .. } => Some(Action::PowerSet(request)),
        IntentKind::Provision { .. }
        | IntentKind::Command(_)
        | IntentKind::Connect(_)
        | IntentKind::Password(_)
        | IntentKind::EarlyBoot(_) => None,
    }
}

/// Whether a node leaves this state without a request (Ironic's `UNSTABLE_STATES`).
const fn is_unstable(state: ProvisionState) -> bool {
    use ProvisionState::{CleanHold, DeployHold, ServiceHold};
    state.is_working()
        || state.is_waiting() && !matches!(state, DeployHold | CleanHold | ServiceHold)
}
