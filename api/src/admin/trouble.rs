//! Whether a node needs somebody, and why. The list of what needs attention, the fleet and the metric of health all ask here.

use baton_model::ids::WallMs;
use baton_model::machine::Health;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::{Fault, NodeRecord, Onsets};

/// The health of a machine, if it is bad. Maintenance says that somebody knows, and power sync does not renew it then.
pub(super) fn bad_health(node: &NodeRecord) -> Option<Health> {
    node.health()
        .filter(|health| *health > Health::Ok && !node.maintenance)
}

/// Whether its BMC has logged a critical event lately. Power sync does not end this in maintenance either.
pub(super) fn has_log_alarm(node: &NodeRecord) -> bool {
    node.log_alarm.as_ref().is_some_and(|alarm| alarm.is_open) && !node.maintenance
}

/// What is wrong with a node that nobody works on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Trouble {
    Login,
    Fault(&'static str),
    Failed(&'static str),
    NotVerified,
    Health(Health),
    Log,
}

impl Trouble {
    /// The troubles of a node: one in managing it, and those of its hardware.
    pub(super) fn of(node: &NodeRecord) -> impl Iterator<Item = Self> + use<> {
        Self::in_managing(node)
            .into_iter()
            .chain(bad_health(node).map(Self::Health))
            .chain(has_log_alarm(node).then_some(Self::Log))
    }

    fn in_managing(node: &NodeRecord) -> Option<Self> {
        let state = node.provision_state;
        if node.login_refused.is_some() {
            Some(Self::Login)
        } else if let Some(fault) = node.fault.filter(|fault| *fault == Fault::Power) {
            Some(Self::Fault(fault.as_str()))
        } else if state.is_failed() {
            Some(Self::Failed(state.as_str()))
        } else {
            let not_verified = state == ProvisionState::Enroll && node.last_error.is_some();
            let fault = node.fault.map(|fault| Self::Fault(fault.as_str()));
            fault.or(not_verified.then_some(Self::NotVerified))
        }
    }

    /// When it began.
    pub(super) fn since(self, node: &NodeRecord) -> Option<WallMs> {
        match self {
            Self::Login => Onsets::of(node).login,
            Self::Fault(_) => Onsets::of(node).fault,
            Self::Health(_) => Onsets::of(node).health,
            Self::Log => node.log_alarm.as_ref().map(|alarm| alarm.at),
            Self::Failed(_) | Self::NotVerified => node.provision_updated_at,
        }
    }

    pub(super) fn what(self) -> String {
        match self {
            Self::Login => "login refused by the BMC".to_owned(),
            Self::Fault(fault) => fault.to_owned(),
            Self::Failed(state) => state.to_owned(),
            Self::NotVerified => "not manageable yet".to_owned(),
            Self::Log => "critical event in the log of the BMC".to_owned(),
            Self::Health(health) => format!("hardware health {}", health.as_str()),
        }
    }

    pub(super) fn select(self) -> String {
        match self {
            Self::Login => "error=*refused*".to_owned(),
            Self::Fault(fault) => format!("fault={}", fault.replace(' ', "-")),
            Self::Failed(state) => format!("state={}", state.replace(' ', "-")),
            Self::NotVerified => "state=enroll error!=".to_owned(),
            Self::Log => "event=critical".to_owned(),
            Self::Health(health) => {
                format!("health={} maintenance=no", health.as_str().to_lowercase())
            }
        }
    }

    pub(super) fn help(self) -> &'static str {
        match self {
            Self::Login => {
                "Correct the user or the password in driver_info. If the BMC was corrected instead, run `baremetal node maintenance set`, then `unset`."
            }
            Self::Fault("power failure") => {
                "Check the network and the power of the BMCs. The fault clears automatically when they respond."
            }
            Self::Failed(state) if state == ProvisionState::CleanFailed.as_str() => {
                "Correct the cause, end the maintenance, then run `baremetal node manage` and `provide`."
            }
            Self::Failed(state) if state == ProvisionState::DeployFailed.as_str() => {
                "Correct the cause, then deploy again, or run `baremetal node undeploy`."
            }
            Self::NotVerified => "Correct the cause, then run `baremetal node manage`.",
            Self::Log => {
                "`baton node NAME` and the node history show the event. This ends after a day, or when the log is cleared."
            }
            Self::Health(_) => {
                "`baton node NAME` shows the sensors that are not OK. Repair the machine, or set the node to maintenance until then."
            }
            Self::Fault(_) | Self::Failed(_) => {
                "`baton node NAME` shows what happened. Correct the cause, and retry the operation."
            }
        }
    }
}
