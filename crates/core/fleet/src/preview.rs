//! What an action would do with its machines, by the records alone.

use crate::backend::Request;
use crate::bulk::Summary;
use crate::kind::{Failure, Kind, Step, View};
use crate::kinds::abort::Abort;
use crate::kinds::adopt::Adopt;
use crate::kinds::deploy::{self, check_node};
use crate::kinds::release::Release;
use crate::kinds::rescue::Rescue;
use crate::kinds::retire::{Retire, removal_effect};
use crate::kinds::{Action, inspect, selector_names};
use baton_admin_types::FailureCause;
use baton_model::disks::{Occasion, RemoteUse};
use baton_model::hardware::Provided;
use baton_model::ids::WallMs;
use baton_model::machine::Flow;
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::{self, Initiator, decide};
use baton_model::rollout::Deployment;
use baton_model::state::ClusterState;
use baton_model::stored_inventory::inspected_disks;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

fn check(node: &NodeRecord, action: verdict::Action) -> Result<(), Failure> {
    Ok(decide(node, Initiator::Operator, action).into_result()?)
}

/// Checks the first step of a kind.
fn check_first<K: Kind>(kind: &K, view: &View<'_>) -> Result<(), Failure> {
    match kind.next(&K::FIRST, view)? {
        Step::Send(Request::Provision(verb, _), _) => {
            check(view.node, verdict::Action::Provision(verb))
        }
        _ => Ok(()),
    }
}

impl Action {
    /// Returns why the action would fail at once for a machine that the operator names.
    #[must_use]
    pub fn refusal(self, state: &ClusterState, node: &NodeRecord) -> Option<Failure> {
        self.first_failure(state, node, true, Provided::default())
    }

    fn first_failure(
        self,
        state: &ClusterState,
        node: &NodeRecord,
        is_named: bool,
        provided: Provided,
    ) -> Option<Failure> {
        let view = &View {
            state,
            node,
            now: WallMs(0),
            elapsed: Duration::ZERO,
            response: None,
            is_halted: false,
        };
        let overwrites = self == Self::Erase;
        let result = match self {
            Self::Power(request) => check(node, verdict::Action::Power(request)),
            Self::EndMaintenance => check(node, verdict::Action::EndMaintenance),
            Self::Deploy => check_node(node),
            Self::Release | Self::Erase => check_first(&Release::new(node, overwrites), view),
            Self::Rescue => check_first(&Rescue::Begin(""), view),
            Self::Unrescue => check_first(&Rescue::End, view),
            Self::Abort => check_first(&Abort, view),
            Self::Adopt => check_first(&Adopt, view),
            Self::Inspect => inspect::check(view),
            Self::Retire => check_first(&Retire::Begin(None), view),
            Self::Remove => check_first(&Retire::Remove { is_named, provided }, view),
            _ => Ok(()),
        };
        result.err()
    }

    /// Groups the nodes of a selector for which the action would fail at once, by the cause.
    #[must_use]
    pub fn refusals(
        self,
        state: &ClusterState,
        select: &str,
        nodes: &[Arc<NodeRecord>],
        provided: Provided,
    ) -> Vec<FailureCause> {
        let mut summary = Summary::default();
        for node in nodes {
            // A power action can have a whole fleet in its selector, and needs no search in it.
            let is_named = self != Self::Remove || selector_names(select, node);
            if let Some(failure) = self.first_failure(state, node, is_named, provided) {
                summary.fail(node.label(), &failure);
            }
        }
        summary.line(nodes.len(), false).causes
    }

    /// Returns which remote disks a deployment, a release or an erasure may write.
    fn remote_use(self, node: &NodeRecord, provided: Provided) -> RemoteUse {
        if self == Self::Deploy {
            return RemoteUse::DEPLOYMENT;
        }
        let foreign = Occasion::Release.foreign_data(node, provided.separation);
        let of_cleaning = RemoteUse::of(
            node,
            Flow::Clean,
            foreign.is_some() && provided.separates(node),
        );
        RemoteUse {
            takes_unnamed: of_cleaning.takes_unnamed || self == Self::Erase,
            gets_image: false,
        }
    }

    /// Groups nodes by what the action does to their disks or protections.
    #[must_use]
    pub fn effects(
        self,
        state: &ClusterState,
        select: &str,
        nodes: &[Arc<NodeRecord>],
        provided: Provided,
        wanted: &Deployment,
    ) -> Vec<FailureCause> {
        let overwrites = self == Self::Erase;
        let effect = |node: &NodeRecord| match self {
            Self::Release | Self::Erase => {
                Some(Release::new(node, overwrites).effect(node, provided))
            }
            Self::Deploy => Some(deploy::effect(state, node, provided, wanted)),
            Self::Remove => Some(removal_effect(node, selector_names(select, node), provided)),
            _ => None,
        };
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for node in nodes {
            if let Some(mut cause) = effect(node) {
                if self != Self::Remove {
                    let inspected = inspected_disks(state, node.id);
                    let usage = self.remote_use(node, provided);
                    let node = node.with_expected_remote_disks(state, &inspected, usage);
                    cause = deploy::with_kept_disks(&cause, &node);
                }
                groups.entry(cause).or_default().push(node.label());
            }
        }
        let effect = |(cause, nodes)| FailureCause { cause, nodes };
        groups.into_iter().map(effect).collect()
    }
}
