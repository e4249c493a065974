//! Keeps the stop of a conductor from breaking the downloads of images, which the deploy agents
//! would have to repeat. The stop waits for the running downloads, and leaves all others to the
//! next conductor.

use baton_model::ids::NodeId;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name_of;
use baton_model::state::{Attribute, StateView};
use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::time::Instant;

/// A stop can wait for an hour if it is configured so, and a deployment must not time out
/// meanwhile. This is twice the default of `graceful_shutdown_timeout`.
const POSTPONED_MAX: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(crate) struct Downloads(OnceLock<Stop>);

struct Stop {
    since: Instant,
    /// The nodes that were in the step `write_image` then.
    begun: BTreeSet<NodeId>,
}

fn writes_image(node: &NodeRecord) -> bool {
    name_of(&node.deploy_step) == "deploy.write_image"
}

impl Downloads {
    /// Postpones each download that has not begun. A step is committed before the agent gets it, so
    /// the state shows all that have.
    pub(crate) fn postpone_new(&self, state: &StateView) {
        let state = state.read();
        let locked = state.nodes_with(Attribute::Locked);
        let begun = locked.filter(|node| writes_image(node)).map(|node| node.id);
        self.0.get_or_init(|| Stop {
            since: Instant::now(),
            begun: begun.collect(),
        });
    }

    pub(crate) fn is_running(&self, node: &NodeRecord) -> bool {
        writes_image(node) && !self.is_postponed(node)
    }

    pub(crate) fn is_postponed(&self, node: &NodeRecord) -> bool {
        self.0.get().is_some_and(|stop| {
            stop.since.elapsed() < POSTPONED_MAX
                && !stop.begun.contains(&node.id)
                && writes_image(node)
        })
    }
}
