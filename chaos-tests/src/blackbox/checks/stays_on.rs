//! Checks that a machine with `disable_power_off` is never powered off, neither through its BMC nor
//! by its deploy agent.

use crate::blackbox::flows::Flow;

pub(super) fn check(flow: &Flow) -> Option<String> {
    let was_off = flow
        .journal
        .edges(flow.since)
        .any(|(_, edge)| edge == "off");
    (flow.node["disable_power_off"] == true && was_off)
        .then(|| "the machine was switched off, although it has disable_power_off".to_owned())
}
