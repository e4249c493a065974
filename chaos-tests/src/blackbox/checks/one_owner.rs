//! Checks that no machine is commanded by two conductors: the sender of a power command must hold
//! the node's lock at that moment. The evidence is the views (API reads of the node) right before,
//! during and right after the command.
//!
//! The check looks at which cluster member holds the lock, and not at which member owns (manages)
//! the node. The reason: a paused member owns its nodes again a few milliseconds after it resumes.
//! Judged by ownership, its delayed command from before the pause would look like a legitimate new
//! command.
//!
//! A command of the previous lock holder can still arrive until the new holder has ended the BMC
//! session in which that command was sent. The new holder ends that session before it sends its own
//! first command. So a late command is a violation only after another member has commanded the
//! machine.

use crate::blackbox::history::{ClientRequest, Ms, Seconds};
use crate::blackbox::services::{Entry, PowerActivity};
use crate::blackbox::views::{View, machine_of};
use crate::blackbox::world::Records;

/// The longest gap between two views that the check accepts as evidence. A machine executes a
/// command in 300 ms. In a longer gap, a member could have taken the lock, sent a command and
/// released the lock unobserved.
const BLIND_MS: Ms = 300;
/// The precision of a command's timestamp.
const SLACK_MS: Ms = 5;

pub(super) fn check(records: &Records) -> Vec<String> {
    let journal = records.journal.iter();
    journal
        .filter_map(|entry| violation(records, entry))
        .collect()
}

fn violation(records: &Records, entry: &Entry) -> Option<String> {
    let PowerActivity::Command(command, outcome) = &entry.event else {
        return None;
    };
    let by = entry.by?;
    // Ignore views whose response was slow, for example because the member was paused. It is
    // unknown which moment such a view shows.
    let is_of_use =
        |view: &&View| view.machine == entry.machine && view.end - view.start <= BLIND_MS;
    let views = || records.views.iter().filter(is_of_use);
    let before = views()
        .filter(|view| view.end + SLACK_MS < entry.at)
        .max_by_key(|view| view.start)?;
    let after = views()
        .filter(|view| view.start > entry.at + SLACK_MS)
        .min_by_key(|view| view.end)?;
    let mut around = views().filter(|view| view.end >= before.start && view.start <= after.end);
    let is_blind = after.end - before.start > BLIND_MS;
    if is_blind || around.any(|view| view.holder == Some(by)) {
        return None;
    }
    // The sender owns the node, and both views show the node unlocked. The sender can still have
    // held the lock unobserved: that takes only a few milliseconds if the command changes nothing,
    // or if the change is already in progress.
    let is_seen_free = |view: &View| view.holder.is_none() && view.owner == Some(by);
    if is_seen_free(before) && is_seen_free(after) {
        return None;
    }
    if !has_other_commanded(records, entry, by) {
        return None;
    }
    // If a client forcibly released ("broke") the lock between the two views, the sender might have
    // held the lock briefly and unobserved.
    let is_broken = records.calls.iter().any(|call| {
        call.request == ClientRequest::BreakLock
            && machine_of(&call.node) == Some(entry.machine)
            && call.start <= after.end
            && before.start <= call.end
    });
    let holder = |view: &View| {
        view.holder
            .map_or("nobody".to_owned(), |one| format!("c{one}"))
    };
    (!is_broken).then(|| {
        format!(
            "machine m{} was told `{command}` ({outcome}) at {} s by c{by}, while {} and then {} held its lock",
            entry.machine,
            Seconds(entry.at),
            holder(before),
            holder(after)
        )
    })
}

/// Whether another member has commanded the machine after member `by` was last seen to hold the
/// node's lock, and before the command `late`.
fn has_other_commanded(records: &Records, late: &Entry, by: usize) -> bool {
    let views = records.views.iter();
    let held = views.filter(|view| view.machine == late.machine && view.holder == Some(by));
    let held = held.map(|view| view.start).filter(|at| *at <= late.at);
    let since = held.max().unwrap_or_default();
    records.journal.iter().any(|entry| {
        entry.machine == late.machine
            && (since..late.at).contains(&entry.at)
            && matches!(entry.event, PowerActivity::Command(..))
            && entry.by.is_some_and(|other| other != by)
    })
}
