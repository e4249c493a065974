//! Checks that each accepted power request comes to an end. When its node is unlocked again, the
//! node must have the requested power state, or `last_error` must say why not. The `asked_for`
//! check covers that no request is executed twice.

use crate::blackbox::history::{Call, ClientRequest, ClientResult};
use crate::blackbox::services::family;
use crate::blackbox::views::machine_of;
use crate::blackbox::world::Records;

pub(super) fn check(records: &Records) -> Vec<String> {
    let changes = |call: &&Call| {
        let may_change = !matches!(
            call.result,
            ClientResult::Refused(..) | ClientResult::Absent
        );
        may_change
            && matches!(
                call.request,
                ClientRequest::Power(_) | ClientRequest::BreakLock
            )
    };
    let changes: Vec<&Call> = records.calls.iter().filter(changes).collect();
    changes
        .iter()
        .filter_map(|call| violation(records, &changes, call))
        .collect()
}

fn violation(records: &Records, changes: &[&Call], call: &Call) -> Option<String> {
    let wanted = match call.request {
        ClientRequest::Power("power on" | "rebooting") => true,
        ClientRequest::Power("power off" | "soft power off") => false,
        _ => return None,
    };
    if call.result != ClientResult::Done {
        return None;
    }
    let machine = machine_of(&call.node)?;
    let views = records.views.iter().filter(|view| view.machine == machine);
    let free = views.filter(|view| view.start >= call.end && !view.is_busy);
    let end = free.min_by_key(|view| view.end)?;
    let is_kin = |other: &Call| {
        machine_of(&other.node).is_some_and(|other| family(other) == family(machine))
    };
    let is_alone = changes.iter().all(|other| {
        std::ptr::eq(*other, call)
            || !is_kin(other)
            || other.start > end.end
            || other.latest() < call.start
    });
    (is_alone && end.power != Some(wanted) && !end.has_error).then(|| {
        format!("{call}: the node was free again, and neither was it done nor does last_error say why not: {end:?}")
    })
}
