//! No machine changes its power unless a client requested it, or the machine had left its recorded
//! state.
//!
//! A request justifies power changes from its start until its node is next seen without a lock. Any
//! later change must restore the power state that is recorded at the time of that change. For
//! machines that share a power supply (a `family`), a request for one machine justifies changes of
//! all.

use crate::blackbox::history::{Call, ClientRequest, ClientResult, Ms, Seconds};
use crate::blackbox::services::{Entry, PowerActivity, family};
use crate::blackbox::views::machine_of;
use crate::blackbox::world::Records;

/// Tolerance: a machine needs some time to execute a command, and its journal is exact only to a
/// few milliseconds.
const SLACK_MS: Ms = 1000;
/// How much later a request without a response may still be executed, by a member that was paused
/// or partitioned.
const UNKNOWN_MS: Ms = 30_000;

/// A power request, and the time until which it justifies power changes.
struct RequestWindow<'a> {
    call: &'a Call,
    machine: usize,
    until: Ms,
}

pub(super) fn check(records: &Records) -> Vec<String> {
    let covers: Vec<RequestWindow<'_>> = records
        .calls
        .iter()
        .filter_map(|call| cover(records, call))
        .collect();
    let journal = records.journal.iter();
    journal
        .filter_map(|entry| violation(records, &covers, entry))
        .collect()
}

fn cover<'a>(records: &'a Records, call: &'a Call) -> Option<RequestWindow<'a>> {
    let ClientRequest::Power(_) = call.request else {
        return None;
    };
    let settled_from = match call.result {
        ClientResult::Done => call.end,
        ClientResult::Unknown(_) => call.start + UNKNOWN_MS,
        ClientResult::Saw(_) | ClientResult::Absent | ClientResult::Refused(..) => return None,
    };
    let machine = machine_of(&call.node)?;
    let views = records
        .views
        .iter()
        .filter(|view| family(view.machine) == family(machine));
    let free = views.filter(|view| view.start >= settled_from && !view.is_busy);
    // Each machine of a family is seen unlocked at its own time; the latest of these times counts.
    let mut last = std::collections::BTreeMap::new();
    for view in free {
        let until: &mut Ms = last.entry(view.machine).or_insert(Ms::MAX);
        *until = (*until).min(view.end);
    }
    let until = last.values().copied().max().unwrap_or(Ms::MAX);
    Some(RequestWindow {
        call,
        machine,
        until: until.saturating_add(SLACK_MS),
    })
}

fn violation(records: &Records, covers: &[RequestWindow<'_>], entry: &Entry) -> Option<String> {
    let PowerActivity::Edge(edge) = &entry.event else {
        return None;
    };
    let by = entry.by?;
    let is_covered = covers.iter().any(|cover| {
        let is_kin = family(cover.machine) == family(entry.machine);
        is_kin
            && cover.call.start <= entry.at
            && entry.at <= cover.until
            && allows(&cover.call.request, edge)
    });
    if is_covered {
        return None;
    }
    let views = records
        .views
        .iter()
        .filter(|view| view.machine == entry.machine);
    let recorded = views
        .filter(|view| view.end <= entry.at)
        .max_by_key(|view| view.start);
    let recorded = recorded.and_then(|view| view.power);
    let is_restored = recorded.is_some_and(|on| *edge == if on { "on" } else { "off" });
    (!is_restored).then(|| {
        let state = recorded.map_or("unknown", |on| if on { "on" } else { "off" });
        format!(
            "machine m{} went {edge} at {} s by c{by}; nobody had asked for it, and it was recorded {state}",
            entry.machine,
            Seconds(entry.at)
        )
    })
}

fn allows(ask: &ClientRequest, edge: &str) -> bool {
    match ask {
        ClientRequest::Power("power on") => edge == "on",
        ClientRequest::Power("power off" | "soft power off") => edge == "off",
        ClientRequest::Power(_) => true,
        _ => false,
    }
}
