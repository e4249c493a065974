//! The decisions of an emergency power-off without a majority: which machines it takes, and what is
//! committed when the majority is back (ADR 53).

use crate::relatives::check_children;
use crate::work::early_end::{Cause, break_lock, end_early, with_all_services};
use baton_model::command::{Command, EmergencyOff};
use baton_model::ids::WallMs;
use baton_model::node::flash_guard::relative_flashes;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::decide_emergency;
use baton_model::port::cluster::CLOCK_TOLERANCE_MS;
use baton_model::port::emergency::PendingOff;
use baton_model::state::ClusterState;

/// A power-off that is committed within this time is repeated if the machine is on. After an hour,
/// a running machine is more likely back in service than overlooked: its conductor may return from
/// a repair weeks later.
const REPEAT_WITHIN_MS: u64 = 3_600_000;

/// The reason given in `last_error` of an interrupted operation.
const REASON: &str = "emergency power-off without a majority";

/// Decides about the machine and its relatives. In an ordinary power-off, their locks enforce the
/// rules about them.
///
/// # Errors
/// Why the machine must stay on.
pub fn check(state: &ClusterState, node: &NodeRecord) -> Result<(), String> {
    decide_emergency(node).map_err(|refused| refused.text)?;
    if relative_flashes(state, node) {
        return Err("its parent or a child has a firmware update".to_owned());
    }
    check_children(state, node.id)
}

/// Returns the next command that commits `off`, or `None` if it is committed.
///
/// # Errors
/// The reason to discard the power-off.
pub fn next_command(
    off: PendingOff,
    state: &ClusterState,
    now: WallMs,
) -> Result<Option<Command>, String> {
    let node = state.node(off.node).ok_or("the node was deleted")?;
    if node.power_requested_at == off.at {
        return Ok(None);
    }
    // A conductor that starts alone cannot compare its clock. If that was ahead, any request
    // that it has not seen may be the newer one.
    let was_ahead = off.at.0 > now.0 + CLOCK_TOLERANCE_MS;
    if node.power_requested_at > off.at || was_ahead && node.power_requested_at != off.seen {
        return Err("the node has a newer request".to_owned());
    }
    check(state, node)?;
    if let Some(mut command) = break_lock(state, node, REASON) {
        // The checks above hold only for this revision.
        command.outcome.get_or_insert((node.revision, Vec::new()));
        return Ok(Some(Command::LockBreak(command)));
    }
    // Suspended work could resume, and `clean wait` refuses power requests.
    let has_work =
        node.unfinished.suspended.is_some() || node.provision_state == ProvisionState::CleanWait;
    let environment = with_all_services();
    let changes = has_work.then(|| end_early(node, Cause::BrokenLock, REASON, environment));
    Ok(Some(Command::EmergencyOff(EmergencyOff {
        node: node.id,
        expect: node.revision,
        at: off.at,
        changes: changes.unwrap_or_default(),
        repeats: now.0.saturating_sub(off.at.0) < REPEAT_WITHIN_MS,
    })))
}

/// What a member of the cluster has responded when asked for pending power-offs.
#[derive(Clone, Copy, Debug)]
pub struct MemberResponse {
    /// Whether it has a vote.
    pub is_voter: bool,
    /// `None` if it has not responded.
    pub has_pending: Option<bool>,
}

/// Whether a conductor may send commands again after a time without a majority. A member without
/// which there is no majority is always among those that have responded.
pub fn may_resume(members: &[MemberResponse]) -> bool {
    let voters = || members.iter().filter(|member| member.is_voter);
    let responded = voters().filter(|voter| voter.has_pending.is_some());
    2 * responded.count() > voters().count()
        && members
            .iter()
            .all(|member| member.has_pending != Some(true))
}
