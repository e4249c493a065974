//! The events of the search: what users, other programs and the world can do to one machine.

use crate::judge::{Promised, Request, Sender};
use crate::machine::{Commands, Handling, Quirk};
use baton_fleet::kinds::Action;
use baton_model::node::power::PowerRequest;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::Verb;
use baton_model::node::verdict::Initiator;

/// Something that happens to the machine or its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// A command of `baton`, or of Pacemaker's fence agent, that names the machine.
    Named(Action),
    /// A command of `baton` whose selector matches the machine, such as `rack=r1`.
    Selected(Action),
    /// `baton deploy --overwrite`
    Overwrite,
    /// `baton deploy --keep-data`
    KeepData,
    /// `baton lift`
    Lift(ProtectionKind),
    /// An operator's power request to the Ironic API.
    Power(PowerRequest),
    /// An operator's provision request to the Ironic API.
    Provision(Verb),
    /// `baton corrections accept`
    Accept,
    /// `baton corrections resume`
    Resume,
    /// `baton lock break`
    BreakLock,
    /// `baton operations cancel`, for all operations that run.
    Cancel,
    /// `baton user revoke`, for the user of all operations that run. It also ends their streams.
    Revoke,
    /// `baton qualify --level erase`
    Qualify,
    /// A tenant starts, stops or reboots their server.
    NovaPower(PowerRequest),
    /// Nova reserves and deploys the machine, if its scheduler may choose it.
    NovaSpawn,
    /// One reconciliation of a provisioned Metal3 host with `online: true`.
    Metal3,
    /// The detector gets wet, and the BMC cuts the power.
    Leak,
    /// The detector dries.
    Dry,
    /// The machine goes off without a command.
    PowerLoss,
    /// The machine starts without a command.
    PowerButton,
    /// The next cleaning fails at its first step.
    FailingStep,
    /// The conductor dies, and with it the fleet operations that it runs.
    Takeover,
    /// An emergency power-off without a majority that no disk takes, and a reboot of its conductor.
    LostStop,
    /// `baton cluster backup`
    Backup,
    /// A new cluster begins with that backup.
    Restore,
    /// The two BMCs exchange their addresses, or get them back.
    MovedAddress,
    /// A technician replaces the mainboard of an idle machine, in maintenance or not.
    NewMainboard {
        /// Whether maintenance is set for the repair.
        in_maintenance: bool,
    },
    /// The detector gets wet, and the power stays as it is.
    SmallLeak,
    /// The BMC does not obey a coming command.
    Quirk(Quirk),
    /// The BMC drops the hard power-offs of two minutes, which outlasts a request.
    DroppedStops,
    /// The BMC responds to nothing for this many seconds.
    Silence(u64),
    /// The running system hangs, and so ignores a shutdown.
    Hang,
    /// An allocation looks for a node.
    Allocation,
    /// The node is deleted, and created again.
    NewNode(Initiator),
    /// The conductor's host is shut down and booted.
    OrderlyReboot,
    /// `fence_baton -o reboot`
    FenceReboot,
}

impl Event {
    /// `baton deploy`
    pub const DEPLOY: Self = Self::Selected(Action::Deploy);

    pub(super) const DROPPED_START: Self = Self::Quirk(Quirk(Handling::Dropped, Commands::Start));

    /// The events after which all work succeeds, and nothing needs an operator.
    pub(super) const ORDINARY: [Self; 10] = [
        Self::Selected(Action::Deploy),
        Self::Provision(Verb::Delete),
        Self::NovaPower(PowerRequest::On),
        Self::NovaPower(PowerRequest::Off),
        Self::NewMainboard {
            in_maintenance: true,
        },
        Self::PowerLoss,
        Self::DROPPED_START,
        Self::Allocation,
        Self::OrderlyReboot,
        Self::FenceReboot,
    ];

    /// The events of a search with two machines. With [`Self::all`], it would take ten minutes.
    #[must_use]
    pub fn for_two_machines() -> Vec<Self> {
        let others = [
            Self::MovedAddress,
            Self::NewMainboard {
                in_maintenance: false,
            },
            Self::SmallLeak,
            Self::Leak,
            Self::Accept,
            Self::NewNode(Initiator::Operator),
            Self::NewNode(Initiator::Program),
            Self::Metal3,
            Self::Named(Action::Fence),
            Self::Selected(Action::Lockout),
            Self::Selected(Action::EmergencyOff),
            Self::Selected(Action::Power(PowerRequest::On)),
        ];
        [&Self::ORDINARY[..], &others].concat()
    }

    /// The events of an exhaustive search with one machine.
    #[must_use]
    pub fn all() -> Vec<Self> {
        let actions = baton_fleet::kinds::ACTIONS.into_iter();
        let mut events = Vec::from_iter(actions.flat_map(|(_, action)| Self::of_action(action)));
        let verbs = Verb::ALL.into_iter().filter(|verb| is_request(*verb));
        events.extend(verbs.map(Self::Provision));
        for request in [PowerRequest::On, PowerRequest::Off, PowerRequest::Reboot] {
            events.extend([Self::Power(request), Self::NovaPower(request)]);
        }
        events.extend([
            Self::Accept,
            Self::Resume,
            Self::BreakLock,
            Self::Cancel,
            Self::Revoke,
            Self::Qualify,
            Self::NovaSpawn,
            Self::Metal3,
            Self::Leak,
            Self::Dry,
            Self::PowerLoss,
            Self::PowerButton,
            Self::FailingStep,
            Self::Takeover,
            Self::LostStop,
            Self::Backup,
            Self::Restore,
        ]);
        events
    }

    /// A new action does not compile until it has its events here.
    fn of_action(action: Action) -> Vec<Self> {
        match action {
            Action::Power(PowerRequest::On) | Action::EndMaintenance => {
                vec![Self::Named(action), Self::Selected(action)]
            }
            Action::Deploy => vec![Self::Selected(action), Self::Overwrite],
            Action::Lift => ProtectionKind::LIFTABLE.map(Self::Lift).into(),
            Action::Fence | Action::Unfence => vec![Self::Named(action)],
            Action::Power(PowerRequest::Off | PowerRequest::Reboot)
            | Action::EmergencyOff
            | Action::Lockout
            | Action::SetMaintenance
            | Action::Sync
            | Action::Release
            | Action::Erase
            | Action::Rescue
            | Action::Unrescue
            | Action::Abort
            | Action::Adopt
            | Action::Inspect
            | Action::Retire
            | Action::Unretire => vec![Self::Selected(action)],
            // Only a system that hangs tells these from their hard forms, and only seeds have one.
            Action::Power(PowerRequest::SoftOff | PowerRequest::SoftReboot)
            // An edit has no effect on the machine, and `NewNode` stands for a removal.
            | Action::Edit
            | Action::Remove => Vec::new(),
        }
    }

    /// Returns what the manual says that the fleet operation of this event does.
    pub(super) fn operation(self) -> Request {
        let work = |gives_up_system| Request::Operation { gives_up_system };
        let (action, sender) = match self {
            Self::Named(action) => (action, Sender::Operator),
            Self::Selected(action) => (action, Sender::Selector),
            Self::Overwrite | Self::KeepData => return work(true),
            Self::Qualify => return Request::Qualify,
            Self::FenceReboot => return Request::Protect(Promised::RebootFence),
            Self::Lift(ProtectionKind::Lockout) => return Request::Lift(Promised::Lockout),
            Self::Lift(ProtectionKind::EmergencyStop) => return Request::Lift(Promised::Stop),
            Self::Lift(ProtectionKind::Leak) => return Request::Lift(Promised::Leak),
            Self::Lift(ProtectionKind::Erasure) => return Request::Lift(Promised::Erasure),
            _ => return Request::Other,
        };
        match action {
            Action::Power(request) => Request::power(request, sender),
            Action::Fence => Request::Protect(Promised::Fence),
            Action::Lockout => Request::Protect(Promised::Lockout),
            Action::EmergencyOff => Request::Protect(Promised::Stop),
            Action::SetMaintenance => Request::Protect(Promised::Maintenance),
            Action::Erase => Request::Protect(Promised::Erasure),
            Action::EndMaintenance if sender == Sender::Operator => Request::EndMaintenance,
            Action::EndMaintenance => Request::Lift(Promised::Maintenance),
            Action::Unfence => Request::Unfence,
            Action::Release => work(true),
            Action::Deploy
            | Action::Abort
            | Action::Adopt
            | Action::Inspect
            | Action::Rescue
            | Action::Unrescue
            | Action::Retire
            | Action::Unretire => work(false),
            Action::Lift | Action::Sync | Action::Edit | Action::Remove => Request::Other,
        }
    }

    /// Whether its fleet operation takes a machine to the end, even after a cancellation.
    pub(super) const fn finishes_machine(self) -> bool {
        matches!(self, Self::Selected(Action::Release | Action::Erase))
    }
}

/// A new verb does not compile until it is listed here.
const fn is_request(verb: Verb) -> bool {
    match verb {
        Verb::Deploy
        | Verb::Rebuild
        | Verb::Delete
        | Verb::Manage
        | Verb::Provide
        | Verb::Clean
        | Verb::Inspect
        | Verb::Adopt
        | Verb::Abort
        | Verb::Service => true,
        // The actions of these names send them.
        Verb::Rescue | Verb::Unrescue
        // No event has a step that holds.
        | Verb::Unhold
        // Only baton uses these.
        | Verb::Done | Verb::Fail | Verb::Wait | Verb::Resume | Verb::Hold => false,
    }
}
