//! For clusters that still have a conductor of baton 0.1.0 or 0.2.0.

use crate::work::steps;
use baton_model::node::power::PowerState;
use baton_model::node::provision::Verb;
use baton_model::node::queued::Queued;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::NodeRequest;

/// Returns a correction that starts at once, because those versions have no brake and no queue.
pub(super) fn immediate_correction(expected: PowerState) -> Queued {
    Queued {
        request: expected.into(),
        timeout_s: None,
        caller: None,
        rack: None,
        serial: 0,
    }
}

/// Whether the request is an abort that has to wait for the end of the running step. The work must
/// keep its lock then, because a new owner with one of those versions would not resume the step.
pub(super) fn is_deferred_abort(node: &NodeRecord, request: &NodeRequest) -> bool {
    matches!(request, NodeRequest::Provision { verb, .. } if *verb == Verb::Abort)
        && steps::defer_abort(node).is_some()
}
