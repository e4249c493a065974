//! Removes the kinds of messages before they go to a conductor that may not know them, and restores
//! them from the text.

use super::texts;
use crate::level::Feature;
use crate::node::edit::RefusalKind;
use crate::port::node::{NodeError, NodeRequest};

/// Returns a request in the form that every conductor of a cluster at `level` can read.
#[must_use]
pub fn outgoing_request(request: NodeRequest, level: u32) -> NodeRequest {
    match request {
        NodeRequest::Observed(entry) if !Feature::MessageKinds.is_in(level) => {
            NodeRequest::Seen(entry.text().into())
        }
        request => request,
    }
}

/// Like [`outgoing_request`], for the error in a response.
#[must_use]
pub fn outgoing_error(error: NodeError, level: u32) -> NodeError {
    match error {
        NodeError::Refused(mut refused) if !Feature::MessageKinds.is_in(level) => {
            refused.kind = RefusalKind::Other;
            refused.into()
        }
        NodeError::Unknown(_) if !Feature::SlowClusters.is_in(level) => {
            NodeError::unavailable(error.to_string())
        }
        error => error,
    }
}

/// Restores the kind of another conductor's error. That is necessary at any level, because the
/// sender can learn of a new level later than the receiver.
#[must_use]
pub fn incoming_error(mut error: NodeError) -> NodeError {
    if let NodeError::Unavailable { reason, .. } = &error
        && let Some(cause) = texts::unknown_outcome(reason)
    {
        return NodeError::Unknown(cause.into());
    }
    if let NodeError::Refused(refused) = &mut error
        && texts::is_locked(refused.status, &refused.text)
    {
        refused.kind = RefusalKind::Locked;
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::NodeId;
    use crate::level::{FIRST, in_frame};
    use crate::node::edit::Refused;
    use crate::timeline::Entry;

    fn needed_level(value: &impl serde::Serialize) -> u32 {
        in_frame(FIRST, || serde_json::to_value(value)).1
    }

    #[test]
    fn an_older_conductor_can_read_an_unknown_outcome() {
        let sent = |level| outgoing_error(NodeError::Unknown("slow".into()), level);
        assert_eq!(needed_level(&sent(5)), 1);
        assert_eq!(incoming_error(sent(5)), sent(6));
        let released = "it is not known whether the change was made: slow";
        assert_eq!(incoming_error(NodeError::unavailable(released)), sent(6));
        assert_eq!(needed_level(&sent(6)), 6);
    }

    #[test]
    fn kinds_are_sent_only_from_level_4() {
        let locked = NodeError::from(Refused::locked(NodeId::default(), "one"));
        for (level, needed) in [(1, 1), (3, 1), (4, 4)] {
            let request = NodeRequest::Observed(Entry::plain("it booted"));
            assert_eq!(needed_level(&outgoing_request(request, level)), needed);
            let sent = outgoing_error(locked.clone(), level);
            assert_eq!(needed_level(&sent), needed);
            assert_eq!(incoming_error(sent), locked);
        }
        let other = NodeError::from(Refused::in_transition(NodeId::default()));
        assert_eq!(incoming_error(other.clone()), other);
    }
}
