//! Classifies the problems of a node that need an operator. Used by `GET /admin/v1/attention`,
//! `GET /admin/v1/fleet` and the health metric.

use baton_model::ids::WallMs;
use baton_model::machine::Health;
use baton_model::node::held::{Held, HoldReason};
use baton_model::node::power::PowerState;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::{Fault, NodeRecord, Onsets};

/// Returns the health of a machine if it is worse than `Ok`. Nodes in maintenance are excluded,
/// because an operator already attends to them, and power sync does not refresh their health.
pub(super) fn bad_health(node: &NodeRecord) -> Option<Health> {
    node.health()
        .filter(|health| *health > Health::Ok && !node.maintenance)
}

/// Whether the node's log alarm is open, that is, the BMC has recently logged a critical event.
/// Nodes in maintenance are excluded, because power sync does not clear their alarm.
pub(super) fn has_log_alarm(node: &NodeRecord) -> bool {
    node.log_alarm.as_ref().is_some_and(|alarm| alarm.is_open) && !node.maintenance
}

/// A node is held when power sync stops restoring its power state and waits for an operator's
/// decision. Returns the current reason for that. A hardware fault overrides the original reason,
/// unless the original reason is that the cluster was restored from a backup.
pub(super) const fn held_for(held: &Held) -> HoldReason {
    match held.reason {
        HoldReason::Restore => HoldReason::Restore,
        _ if held.fault.is_some() => HoldReason::Fault,
        reason => reason,
    }
}

/// A problem of a node that needs an operator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NodeProblem {
    /// The node's power state waits for an operator's decision. The fields are the reason and the
    /// current power state.
    Held(HoldReason, Option<PowerState>),
    Login,
    Fault(&'static str),
    Failed(&'static str),
    NotVerified,
    Health(Health),
    Log,
}

impl NodeProblem {
    /// Returns the node's problems: a power state that waits for an operator's decision, at most
    /// one management problem (such as a refused login or a failed provision state), and hardware
    /// problems.
    pub(super) fn of(node: &NodeRecord) -> impl Iterator<Item = Self> + use<> {
        node.awaiting_decision()
            .map(|held| Self::Held(held_for(held), node.power_state))
            .into_iter()
            .chain(Self::management_problem(node))
            .chain(bad_health(node).map(Self::Health))
            .chain(has_log_alarm(node).then_some(Self::Log))
    }

    pub(super) fn management_problem(node: &NodeRecord) -> Option<Self> {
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

    /// Returns when the problem began.
    pub(super) fn since(self, node: &NodeRecord) -> Option<WallMs> {
        match self {
            // After a restore, `held.since` is the time of the backup, not the start of the
            // problem.
            Self::Held(HoldReason::Restore, _) => None,
            Self::Held(..) => node.held.as_ref().map(|held| held.since),
            Self::Login => Onsets::of(node).login,
            Self::Fault(_) => Onsets::of(node).fault,
            Self::Health(_) => Onsets::of(node).health,
            Self::Log => node.log_alarm.as_ref().map(|alarm| alarm.at),
            Self::Failed(_) | Self::NotVerified => node.provision_updated_at,
        }
    }

    pub(super) fn description(self) -> String {
        match self {
            Self::Held(reason, power) => {
                let power = power_word(power);
                match reason {
                    HoldReason::Brake => format!("unexpectedly {power}, left {power} by the brake"),
                    HoldReason::Hold => format!("switched {power} while corrections were held"),
                    HoldReason::Fault => format!("left {power} because of a hardware fault"),
                    HoldReason::Outage => format!("{power} after a power outage"),
                    HoldReason::Restore => {
                        format!("free in the backup and may be in use now, with power {power}")
                    }
                }
            }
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
            Self::Held(reason, power) => {
                format!("held={} power={}", reason.as_str(), power_word(power))
            }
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

    /// Returns the decisions that an operator can make for a node with this problem, as paths below
    /// `/admin/v1/corrections`.
    pub(super) const fn decisions(self) -> &'static [&'static str] {
        match self {
            Self::Held(HoldReason::Restore, _) => &["accept"],
            Self::Held(..) => &["resume", "accept"],
            _ => &[],
        }
    }

    pub(super) fn help(self) -> &'static str {
        match self {
            Self::Held(HoldReason::Brake, _) => {
                "Many machines changed at once, so power sync has not corrected these. Find the cause. `baton corrections resume` switches them back; `baton corrections accept` keeps their state."
            }
            Self::Held(HoldReason::Hold, _) => {
                "After the work, `baton corrections resume` switches them back; `baton corrections accept` keeps their state."
            }
            Self::Held(HoldReason::Fault, _) => {
                "`baton corrections` shows the fault. After the repair, `baton corrections resume` starts the machine; `baton corrections accept` leaves it off."
            }
            Self::Held(HoldReason::Outage, _) => {
                "They ran before their BMCs stopped responding. When power and cooling are stable, `baton corrections resume` starts them; `baton corrections accept` leaves them off."
            }
            Self::Held(HoldReason::Restore, _) => {
                "They cannot be allocated, cleaned or deployed. Adopt those that are in use; `baton corrections accept NAME` frees the others."
            }
            Self::Login => {
                "Store the right password with `baton password set`. If the BMC was corrected instead, run `baton maintenance on NAME`, then `off`."
            }
            Self::Fault("power failure") => {
                "Check the network and the power of the BMCs. The fault clears automatically when they respond."
            }
            Self::Failed(state) if state == ProvisionState::CleanFailed.as_str() => {
                "Correct the cause, then run `baton maintenance off NAME` and `baton release NAME`."
            }
            Self::Failed(state) if state == ProvisionState::DeployFailed.as_str() => {
                "Correct the cause, then deploy again, or run `baton release NAME`."
            }
            Self::NotVerified => {
                "Correct the cause, then run `baton enroll` with its row, or `baton release NAME`, which also cleans it."
            }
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

/// Returns the word for a power state in a node selector, such as `on` in `power=on`.
pub(super) const fn power_word(state: Option<PowerState>) -> &'static str {
    match state {
        Some(PowerState::On) => "on",
        Some(PowerState::Off) => "off",
        Some(PowerState::Error) | None => "unknown",
    }
}
