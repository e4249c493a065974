//! For baton 0.3.0, whose rollouts name the machine and its stage only in the id of a request.

use crate::ids::RequestId;
use crate::rollout::{MachineId, REQUEST_PREFIX, Stage, Transition};

/// Returns what the request does to its machine; `None` unless a rollout has sent it.
pub(crate) fn transition(request: &RequestId) -> Option<Transition> {
    let mut parts = request.0.strip_prefix(REQUEST_PREFIX)?.split('-');
    let mut number = || parts.next()?.parse().ok();
    let (rollout, index) = (number()?, number()?);
    let machine = MachineId { rollout, index };
    let all = [
        (Stage::Managing, Stage::Starting),
        (Stage::Starting, Stage::Running),
        (Stage::Returning, Stage::Providing),
    ];
    let (from, to) = all
        .into_iter()
        .find(|(from, _)| machine.request(*from) == *request)?;
    Some(Transition { machine, from, to })
}
