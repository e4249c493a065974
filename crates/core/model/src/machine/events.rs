//! Redfish events, with which a BMC says that something has happened. baton takes an event only as
//! a reason to read the power state (ADR 48).

use crate::ids::NodeId;
use crate::secret::Secret;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The beginning of the paths to which BMCs push events. The node and a random token follow.
const PATH: &str = "/baton-events/";

/// The argument of [`Call::WatchEvents`](super::Call::WatchEvents).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct EventRequest {
    /// The node.
    pub node: NodeId,
    /// The Redfish session to use. The call never logs in.
    pub session: Box<str>,
    /// Whether a stream is wanted, if the BMC offers one.
    pub wants_stream: bool,
    /// The URL for a subscription, if one is wanted where there is no stream.
    #[serde(skip)]
    pub destination: Option<Secret<Box<str>>>,
}

impl EventRequest {
    /// Returns the URL below `base` to which the BMC of `node` pushes its events.
    #[must_use]
    pub fn destination(base: &str, node: NodeId, token: Uuid) -> Secret<Box<str>> {
        Secret::new(format!("{base}{PATH}{node}/{}", token.simple()).into())
    }

    /// Returns the node and the token in the path of a [`destination`](Self::destination).
    #[must_use]
    pub fn parse_path(path: &str) -> Option<(NodeId, Uuid)> {
        let (node, token) = path.strip_prefix(PATH)?.split_once('/')?;
        Some((NodeId(node.parse().ok()?), token.parse().ok()?))
    }

    /// Whether a conductor has made the subscription with this destination for this node. `Context`
    /// cannot tell, because an iLO does not return it.
    #[must_use]
    pub fn is_own(&self, destination: &str) -> bool {
        let path = destination.rfind(PATH).and_then(|at| destination.get(at..));
        path.and_then(Self::parse_path)
            .is_some_and(|(node, _)| node == self.node)
    }
}

/// How the events of a BMC can be received.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EventSource {
    /// As server-sent events from this path.
    Stream(Box<str>),
    /// The BMC has the subscription.
    Subscription {
        /// Whether this call has created it, so that earlier events were missed.
        is_new: bool,
    },
    /// Not at present, for this reason.
    Unavailable(Box<str>),
    /// The firmware has nothing of what was wanted.
    NotOffered,
}

/// How a conductor learns of a power change at a machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Coverage {
    /// Only at the next scheduled read.
    #[default]
    Polling,
    /// It has an open stream of server-sent events.
    Stream,
    /// The BMC pushes events.
    Subscription,
}

impl Coverage {
    /// Returns the name in the admin API; `None` without events.
    #[must_use]
    pub const fn name(self) -> Option<&'static str> {
        match self {
            Self::Polling => None,
            Self::Stream => Some("stream"),
            Self::Subscription => Some("subscription"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_destination_for_the_same_node_is_our_own() {
        let [node, other] = [1, 2].map(|id| NodeId(Uuid::from_u128(id)));
        let request = EventRequest {
            node,
            session: "".into(),
            wants_stream: true,
            destination: None,
        };
        let url = |node| EventRequest::destination("https://former/x", node, Uuid::max());
        assert!(request.is_own(url(node).expose()));
        assert!(!request.is_own(url(other).expose()));
        for foreign in [
            "".into(),
            format!("https://monitor/{node}/1"),
            format!("https://monitor{PATH}{node}/alerts"),
        ] {
            assert!(!request.is_own(&foreign), "{foreign}");
        }
    }
}
