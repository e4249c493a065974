//! Checks that a machine's power changes only at a client's request, or to restore the power state
//! that is recorded in its node.
//!
//! A request justifies power changes from the start of the request until its node is next seen
//! unlocked. Any later change must restore the power state that is recorded at the time of that
//! change. Some machines share a power supply, and form a `family`. A request for one of them
//! justifies power changes of the whole family.

use crate::blackbox::history::{Call, ClientRequest, ClientResult, Ms, Seconds};
use crate::blackbox::services::{Entry, PowerActivity, family};
use crate::blackbox::views::machine_of;
use crate::blackbox::world::Records;

/// Tolerance for comparing times. A machine needs some time to execute a command, and the
/// timestamps in its event log are exact only to a few milliseconds.
const SLACK_MS: Ms = 1000;
/// A request that got no response can still be executed this long after it was sent, by a cluster
/// member that was paused or partitioned.
const UNKNOWN_MS: Ms = 30_000;
/// If the fault of that member lasts longer, the request can be executed this long after its end:
/// 5 s to catch up with the log, and 5 s to commit.
const AFTER_FAULT_MS: Ms = 10_000;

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
        ClientResult::Unknown(_) => records
            .injections
            .iter()
            .filter(|fault| fault.members.contains(&call.member))
            .filter(|fault| (fault.start..=fault.end).contains(&call.start))
            .map(|fault| fault.end + AFTER_FAULT_MS)
            .fold(call.start + UNKNOWN_MS, Ms::max),
        ClientResult::Saw(_) | ClientResult::Absent | ClientResult::Refused(..) => return None,
    };
    let machine = machine_of(&call.node)?;
    let views = records
        .views
        .iter()
        .filter(|view| family(view.machine) == family(machine));
    let free = views.filter(|view| view.start >= settled_from && !view.is_busy);
    // For each machine of the family, find the first time that it was seen unlocked. The request
    // justifies changes until the latest of these times.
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
            "machine m{} went {edge} at {} s by c{by}; nobody had asked for it, and it was recorded {state}; before that: {}",
            entry.machine,
            Seconds(entry.at),
            events_before(records, entry)
        )
    })
}

/// Lists the recent power requests, broken locks and BMC commands of the entry's machine.
fn events_before(records: &Records, entry: &Entry) -> String {
    let calls = records.calls.iter().filter(|call| {
        machine_of(&call.node) == Some(entry.machine)
            && matches!(
                call.request,
                ClientRequest::Power(_) | ClientRequest::BreakLock
            )
    });
    let journal = records
        .journal
        .iter()
        .filter(|one| one.machine == entry.machine);
    let mut events: Vec<_> = calls
        .map(|call| (call.start, format!("{call:?}")))
        .chain(journal.map(|one| (one.at, format!("{one:?}"))))
        .filter(|(at, _)| (entry.at.saturating_sub(2 * UNKNOWN_MS)..=entry.at).contains(at))
        .collect();
    events.sort();
    let texts: Vec<_> = events.into_iter().map(|(_, text)| text).collect();
    texts.join("; ")
}

fn allows(ask: &ClientRequest, edge: &str) -> bool {
    match ask {
        ClientRequest::Power("power on") => edge == "on",
        ClientRequest::Power("power off" | "soft power off") => edge == "off",
        ClientRequest::Power(_) => true,
        _ => false,
    }
}
