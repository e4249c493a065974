//! Checks that every node reaches a stable state. A flow is a provisioning operation, such as a
//! deployment. Unless an operator has interrupted it, a flow must reach its target state, whichever
//! faults were injected into the conductors. The only exceptions are failures that the manual
//! documents.

use crate::blackbox::flows::{Flow, Interruption, is_failed, is_idle};
use crate::blackbox::history::Ms;
use crate::blackbox::world::Records;
use baton_bmc_sim::activity::Event;

/// How long an injected fault still has effects after it has ended. A conductor needs some seconds
/// to recover.
const AFTERMATH_MS: Ms = 10_000;

/// Whether a fault in `names` (any fault, if `names` is empty) had effects between `from` and the
/// end of the flow.
fn had_fault(records: &Records, flow: &Flow, from: Ms, names: &[&str]) -> bool {
    records.injections.iter().any(|fault| {
        let overlaps = fault.start <= flow.end && from <= fault.end + AFTERMATH_MS;
        overlaps && (names.is_empty() || names.contains(&fault.name))
    })
}

/// Whether the manual documents `error`, and a fault that can cause this error was injected.
fn is_documented(records: &Records, flow: &Flow, error: &str) -> bool {
    let contains = |text: &str| error.contains(text);
    if contains("the machine was booted 2 times") {
        // A booted machine keeps using the address of the conductor that served its boot files. So
        // any fault after the last boot can explain this error.
        let boot = flow
            .journal
            .last(|event| matches!(event, Event::Boot { .. }));
        let after = boot.unwrap_or(0).saturating_sub(flow.began);
        return had_fault(records, flow, flow.start + after, &[]);
    }
    if contains("the conductor that served its file was replaced")
        || contains("did not reach the BMC")
        || contains("has probably not arrived")
    {
        return had_fault(records, flow, flow.start, &[]);
    }
    contains("Too many open files") && had_fault(records, flow, flow.start, &["few files"])
}

pub(super) fn check(records: &Records, flow: &Flow) -> Option<String> {
    let error = flow.node["last_error"].as_str().unwrap_or_default();
    if !is_idle(&flow.node) {
        let holder = &flow.node["reservation"];
        return Some(format!(
            "it did not come to rest; reservation: {holder}, last_error: {error}"
        ));
    }
    if let Some(Interruption::BrokenLock(Some(state))) = &flow.interruption
        && !is_failed(state)
    {
        return Some(format!(
            "it was still in `{state}` after its lock was broken"
        ));
    }
    if flow.is_completed() {
        return None;
    }
    if !is_failed(flow.state()) && flow.interruption != Some(Interruption::Abort) {
        return Some("that is neither its target nor a failure".to_owned());
    }
    let is_explained = match &flow.interruption {
        Some(Interruption::Abort | Interruption::BrokenLock(_)) => true,
        Some(Interruption::Maintenance) | None => is_documented(records, flow, error),
    };
    if !is_explained {
        return Some(format!("nothing explains its failure: {error}"));
    }
    let mut events = flow.journal.events(flow.began);
    let had_job = events.any(|(_, event)| matches!(event, Event::JobRunning { .. }));
    let was_unset = flow.interruption == Some(Interruption::Maintenance);
    if had_job && !was_unset && flow.node["maintenance"] != true {
        return Some("the BMC had begun a job, and the node is not in maintenance".to_owned());
    }
    flow.is_token_valid
        .then(|| "the token of its agent is still valid".to_owned())
}
