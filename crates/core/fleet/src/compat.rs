//! For clusters with conductors of baton 0.3.0 or older, whose records have no interventions.

use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::record::NodeRecord;

/// Returns `node` with the interventions that a comparison with its `confirmed` record shows.
pub(crate) fn with_interventions(confirmed: &NodeRecord, node: &NodeRecord) -> NodeRecord {
    let is_by_user = node
        .power_source
        .is_some_and(|source| source.cause == PowerCause::User);
    let was_stopped = is_by_user
        && node.power_state == Some(PowerState::Off)
        && node.power_source != confirmed.power_source;
    let is_stopping =
        node.target_power_state == Some(PowerState::Off) && node.intent != confirmed.intent;
    let mut node = node.clone();
    node.note_interventions(confirmed, u64::MAX);
    if was_stopped || is_stopping {
        node.interventions.power_off = u64::MAX;
    }
    node
}
