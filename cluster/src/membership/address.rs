//! Updates the address of this member in the Raft membership. A member that restarts with a new
//! address gets no messages until the membership has that address. So the member itself looks for
//! the leader and requests the change.

use crate::codec::peer::{ClusterInfo, LeaderError, MembershipChange, Purpose, Request, Response};
use crate::handle::Cluster;
use crate::join::{Discovered, JoinClient};
use crate::raft::core::address_of;
use baton_model::deadlines;
use futures_util::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;

/// Returns the membership change that is needed if this member's address differs from its address
/// in the membership.
pub(crate) fn moved(cluster: &Cluster) -> Option<MembershipChange> {
    let id = cluster.conductor().0;
    let member = &cluster.inner().member;
    let known = address_of(cluster.raft(), id)?;
    (known != member.address).then(|| MembershipChange::Move {
        id,
        member: member.clone(),
    })
}

/// Asks all other members, and returns the response of the member that reports being the leader.
pub(crate) async fn find_leader(cluster: &Cluster) -> Option<ClusterInfo> {
    let others: Vec<String> = {
        let metrics = cluster.raft().metrics();
        let metrics = metrics.borrow_watched();
        let mut members = Vec::from_iter(metrics.membership_config.membership().nodes());
        // The first leader replaces a founder's first log entry. A founder that has stopped between
        // the removal and the new entry has no membership.
        if members.is_empty() {
            let founders = cluster.inner().service.founders.iter();
            members.extend(founders.map(|(id, founder)| (id, &founder.member)));
        }
        members
            .into_iter()
            .filter(|(id, _)| **id != metrics.id)
            .map(|(_, member)| member.address.clone())
            .collect()
    };
    let join_client = JoinClient::new(cluster.transport(), cluster.host_name());
    let looks = others
        .iter()
        .map(|address| join_client.discover(address, None));
    let mut seen = join_all(looks).await.into_iter().flatten();
    let leader = seen.find_map(|seen| match seen {
        Discovered::Member(standing)
            if standing.leads && standing.cluster == cluster.cluster_id() =>
        {
            Some(standing)
        }
        Discovered::Member(_) | Discovered::Founder(_) => None,
    });
    join_client.close().await;
    leader
}

/// Sends this member's new address to the leader.
pub(crate) async fn report_new_address(cluster: &Cluster, leader: &ClusterInfo) {
    let (me, address) = (cluster.conductor().0, cluster.address());
    let Some(at) = leader.members.get(&leader.conductor) else {
        return;
    };
    let change = MembershipChange::Move {
        id: me,
        member: cluster.inner().member.clone(),
    };
    let link = cluster
        .inner()
        .peers
        .link(leader.conductor, &at.address, Purpose::Call);
    match link
        .request(&Request::Membership(change), deadlines::ADDRESS_CHANGE)
        .await
    {
        Ok(Response::Changed(_)) => {
            tracing::info!(
                address,
                "the cluster has stored the new address of this conductor"
            );
        }
        Ok(Response::NotDone(LeaderError::Refused(reason))) => tracing::error!(
            address,
            reason,
            "the cluster refused the new address of this conductor"
        ),
        Ok(other) => tracing::info!(
            address, answer = ?other,
            "could not send the new address of this conductor to the leader; retrying"
        ),
        Err(error) => tracing::info!(
            address, %error,
            "could not send the new address of this conductor to the leader; retrying"
        ),
    }
}

/// On the leader: commits this member's own address if it has changed.
pub(crate) async fn commit_own_address(cluster: &Cluster) {
    let Some(change) = moved(cluster) else {
        return;
    };
    let address = cluster.address();
    match cluster
        .call_leader(deadlines::ADDRESS_CHANGE, &Request::Membership(change))
        .await
    {
        Ok(_) => tracing::info!(address, "stored the new address of a conductor"),
        Err(failure) => tracing::warn!(
            address,
            reason = failure.reason,
            "could not store the new address of a conductor; retrying"
        ),
    }
}
