//! What the judge knows of baton: the requests of users, and the node as a response shows it.

use crate::machine::INSTALL_STEPS;
use baton_model::node::power::{Caller, PowerRequest, PowerState};
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name_of;
use baton_model::port::node::NodeRequest;

/// A state of a machine about which a guarantee promises something.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Promised {
    /// It is fenced.
    Fence,
    /// It is fenced for `fence_baton -o reboot`, which ends that fence itself.
    RebootFence,
    /// It is locked out.
    Lockout,
    /// It was stopped in an emergency.
    Stop,
    /// The same without a majority, and the record of that is lost.
    LostStop,
    /// A user has set maintenance.
    Maintenance,
    /// Its erasure was accepted.
    Erasure,
    /// Its BMC has told baton of a leak.
    Leak,
}

impl Promised {
    pub(super) const ALL: [Self; 8] = [
        Self::Fence,
        Self::RebootFence,
        Self::Lockout,
        Self::Stop,
        Self::LostStop,
        Self::Maintenance,
        Self::Erasure,
        Self::Leak,
    ];

    /// Returns the protection that the node must show. A fence or a lockout can stand for a stop.
    pub(super) const fn protection(self) -> Option<ProtectionKind> {
        Some(match self {
            Self::Fence => ProtectionKind::Fence,
            Self::Lockout => ProtectionKind::Lockout,
            Self::Maintenance => ProtectionKind::Maintenance,
            Self::Erasure => ProtectionKind::Erasure,
            Self::Leak => ProtectionKind::Leak,
            Self::RebootFence | Self::Stop | Self::LostStop => return None,
        })
    }
}

/// Who sends a power request.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Sender {
    /// An operator who names the machine.
    Operator,
    /// An operator whose selector matches the machine.
    Selector,
    /// Nova or Metal3.
    Program,
}

/// A request to one of the APIs, by what the manual says that it does.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Request {
    /// A power request for this state. A reboot is one for "on".
    Power(bool, Sender),
    /// A provision request that can start the machine.
    Provision {
        /// Whether it says that the system on the machine is no longer needed.
        gives_up_system: bool,
    },
    /// A fleet operation that sends provision requests. It is as old as its confirmation.
    Operation {
        /// See [`Self::Provision`].
        gives_up_system: bool,
    },
    /// `baton qualify`, which names its machine.
    Qualify,
    /// A fence, a lockout, an emergency stop, `baton maintenance on` or `baton release --erase`.
    Protect(Promised),
    /// `baton lift`, or the end of a maintenance by a selector or by Metal3.
    Lift(Promised),
    /// `baton maintenance off NAME`
    EndMaintenance,
    /// `fence_baton -o on`
    Unfence,
    /// `baton corrections accept`
    Accept,
    /// `baton corrections resume`
    Resume,
    /// `baton lock break`
    BreakLock,
    /// The cancellation of all operations that run, or the revocation of their user.
    Cancel,
    /// A request of which no guarantee speaks.
    Other,
}

impl Request {
    /// Returns a power request.
    #[must_use]
    pub fn power(request: PowerRequest, sender: Sender) -> Self {
        Self::Power(request.target() == PowerState::On, sender)
    }

    pub(super) fn starts(self) -> bool {
        matches!(
            self,
            Self::Power(true, _) | Self::Provision { .. } | Self::Unfence
        ) || self.is_operation()
    }

    pub(super) fn is_operation(self) -> bool {
        matches!(self, Self::Operation { .. } | Self::Qualify)
            || self == Self::Protect(Promised::Erasure)
    }

    /// Whether it switches the machine off in an emergency.
    #[must_use]
    pub const fn is_stop(self) -> bool {
        use Promised::{Fence, Lockout, RebootFence, Stop};
        matches!(self, Self::Protect(Fence | RebootFence | Lockout | Stop))
    }

    pub(super) const fn gives_up_system(self) -> bool {
        match self {
            Self::Provision { gives_up_system } | Self::Operation { gives_up_system } => {
                gives_up_system
            }
            _ => matches!(self, Self::Protect(Promised::Erasure)),
        }
    }

    pub(super) fn ends(self, promised: Promised) -> bool {
        match (self, promised) {
            (Self::Lift(lifted), _) => lifted == promised,
            (Self::EndMaintenance, Promised::Maintenance)
            | (Self::EndMaintenance | Self::Unfence, Promised::Fence | Promised::RebootFence)
            | (Self::Accept, Promised::Stop)
            | (Self::Resume, Promised::LostStop) => true,
            (_, Promised::Stop | Promised::LostStop) => self.starts(),
            _ => false,
        }
    }
}

impl From<&NodeRequest> for Request {
    fn from(request: &NodeRequest) -> Self {
        match *request {
            NodeRequest::Power {
                request,
                caller: Caller::Operator,
                ..
            } => Self::power(request, Sender::Operator),
            NodeRequest::Power { request, .. } => Self::power(request, Sender::Program),
            NodeRequest::Provision { verb, .. } if verb != Verb::Manage => Self::Provision {
                gives_up_system: matches!(verb, Verb::Delete | Verb::Rebuild),
            },
            _ => Self::Other,
        }
    }
}

/// The fields of the response to `baton node NAME` that the manual's assumptions speak of.
#[derive(Clone, Debug, Default)]
pub struct Shown {
    pub(super) provision_state: ProvisionState,
    pub(super) power_state: Option<PowerState>,
    pub(super) protections: Vec<ProtectionKind>,
    pub(super) has_unfinished_job: bool,
    pub(super) is_held: bool,
    pub(super) is_locked: bool,
    /// Whether `deploy_step` writes a system.
    pub(super) is_installing: bool,
}

impl From<&NodeRecord> for Shown {
    fn from(node: &NodeRecord) -> Self {
        let step = &node.deploy_step;
        Self {
            provision_state: node.provision_state,
            power_state: node.power_state,
            protections: node.protections().iter().map(|one| one.kind).collect(),
            has_unfinished_job: node.unfinished.job,
            is_held: node.held.is_some(),
            is_locked: node.intent.is_some(),
            is_installing: !step.is_empty() && INSTALL_STEPS.contains(&&*name_of(step)),
        }
    }
}
