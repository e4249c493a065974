//! No machine changes its power unless a client requested it, or the machine had left its recorded
//! state.
//!
//! A request justifies power changes from its start until its node was seen without a lock. Any
//! later change must lead to the state that was recorded at that time. For machines that share a
//! power supply, a request for one justifies changes of all.

use crate::blackbox::history::{Ask, Call, Ms, Seconds, Told};
use crate::blackbox::services::{Entry, What, family};
use crate::blackbox::views::machine_of;
use crate::blackbox::world::Records;

/// Tolerance: a machine needs some time to execute a command, and its journal is exact only to a
/// few milliseconds.
const SLACK_MS: Ms = 1000;
/// How much later a request without a response may still be executed, by a member that was paused
/// or partitioned.
const UNKNOWN_MS: Ms = 30_000;

/// A power request, and the time until which it justifies power changes.
struct Cover<'a> {
    call: &'a Call,
    machine: usize,
    until: Ms,
}

pub(super) fn check(records: &Records) -> Vec<String> {
    let covers: Vec<Cover<'_>> = records
        .calls
        .iter()
        .filter_map(|call| cover(records, call))
        .collect();
    let journal = records.journal.iter();
    journal
        .filter_map(|entry| wrong(records, &covers, entry))
        .collect()
}

fn cover<'a>(records: &'a Records, call: &'a Call) -> Option<Cover<'a>> {
    let Ask::Power(_) = call.ask else {
        return None;
    };
    let settled_from = match call.told {
        Told::Done => call.end,
        Told::Unknown(_) => call.start + UNKNOWN_MS,
        Told::Saw(_) | Told::Absent | Told::Refused(..) => return None,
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
    Some(Cover {
        call,
        machine,
        until: until.saturating_add(SLACK_MS),
    })
}

fn wrong(records: &Records, covers: &[Cover<'_>], entry: &Entry) -> Option<String> {
    let What::Edge(edge) = &entry.what else {
        return None;
    };
    let by = entry.by?;
    let is_covered = covers.iter().any(|cover| {
        let is_kin = family(cover.machine) == family(entry.machine);
        is_kin
            && cover.call.start <= entry.at
            && entry.at <= cover.until
            && allows(&cover.call.ask, edge)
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

fn allows(ask: &Ask, edge: &str) -> bool {
    match ask {
        Ask::Power("power on") => edge == "on",
        Ask::Power("power off" | "soft power off") => edge == "off",
        Ask::Power(_) => true,
        _ => false,
    }
}
