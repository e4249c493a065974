//! The actions that an operator can request on a running cluster, through any member.

use crate::codec::peer::{MembershipChange, Request};
use crate::error::ClusterError;
use crate::handle::Cluster;
use crate::identity::LEFT;
use crate::raft::types::RaftId;
use baton_model::ids::ConductorId;
use baton_model::port::BoxFuture;
use baton_model::port::cluster::{BackupParts, ChangeError, Departure, Members};
use baton_model::state::ConductorStatus;
use openraft::async_runtime::watch::WatchReceiver;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Timeout of a leadership transfer. A transfer takes about 16 ms; a failed transfer also needs an
/// election.
const TRANSFER_LIMIT: Duration = Duration::from_secs(5);

/// How long a leaving member retries the request to be removed.
const LEAVE_LIMIT: Duration = Duration::from_secs(10);

impl From<ClusterError> for ChangeError {
    fn from(error: ClusterError) -> Self {
        match error {
            ClusterError::Refused { detail } => Self::Refused(detail.into()),
            other => Self::Unavailable(other.to_string().into()),
        }
    }
}

impl Cluster {
    fn member_ids(&self) -> Vec<RaftId> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.membership_config.membership().nodes();
        nodes.map(|(id, _)| *id).collect()
    }

    async fn remove_member(&self, id: ConductorId, force: bool) -> Result<(), ChangeError> {
        if !self.member_ids().contains(&id.0) {
            return Err(ChangeError::Refused(
                format!("conductor {id} is no member of the cluster").into(),
            ));
        }
        let lives = self
            .state()
            .read()
            .conductor(id)
            .is_some_and(|record| record.status != ConductorStatus::Down);
        if lives && !force {
            return Err(ChangeError::Refused(
                format!(
                    "conductor {id} is running; run `baton cluster leave` on its machine, or use --force"
                )
                .into(),
            ));
        }
        self.change_membership(MembershipChange::Remove(id.0))
            .await?;
        tracing::warn!(conductor = %id, force, "removed a member on request of an operator");
        Ok(())
    }

    async fn move_leader(&self, to: Option<ConductorId>) -> Result<ConductorId, ChangeError> {
        if let Some(to) = to {
            self.transfer_leader(to).await?;
            return Ok(to);
        }
        let deadline = Instant::now() + TRANSFER_LIMIT;
        let before = self.leader();
        self.call_leader(TRANSFER_LIMIT, &Request::HandOver(0))
            .await
            .map_err(ClusterError::from)?;
        let mut metrics = self.raft().metrics();
        let moved = async {
            loop {
                let leader = metrics.borrow_watched().current_leader.map(ConductorId);
                if let Some(leader) = leader
                    && Some(leader) != before
                {
                    return Some(leader);
                }
                metrics.changed().await.ok()?;
            }
        };
        timeout_at(deadline, moved)
            .await
            .ok()
            .flatten()
            .ok_or_else(|| ChangeError::Unavailable("no other conductor took over in time".into()))
    }

    /// Waits until an operator asks this conductor to leave permanently. The caller then stops the
    /// conductor and calls [`Cluster::leave`].
    pub async fn asked_to_leave(&self) {
        let mut leaving = self.inner().leaving.subscribe();
        if leaving.wait_for(|leaving| *leaving).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Leaves the cluster permanently, shuts down, and moves this member's stored data aside.
    /// Returns the new path of the data. The conductor must already have handed its bare-metal
    /// nodes over to other conductors.
    ///
    /// # Errors
    /// [`ClusterError`] if the removal was not confirmed in time; the member is shut down
    /// regardless.
    pub fn leave(&self) -> BoxFuture<'_, Result<PathBuf, ClusterError>> {
        Box::pin(async move {
            if self.leader() == Some(self.conductor())
                && let Err(error) = self.move_leader(None).await
            {
                tracing::info!(%error, "leaving as the leader without a successor");
            }
            let request = Request::Membership(MembershipChange::Remove(self.conductor().0));
            let removed = self.call_leader(LEAVE_LIMIT, &request).await;
            self.shutdown().await;
            removed?;
            let inner = self.inner();
            Ok(inner.vault.set_aside(LEFT, &inner.env)?)
        })
    }
}

impl Departure for Cluster {
    fn leave(&self) -> Result<(), ChangeError> {
        if self.member_ids().len() < 2 {
            return Err(ChangeError::Refused(
                "this is the only conductor, so it cannot leave the cluster. Stop it instead, and keep its data \
                 directory".into(),
            ));
        }
        self.inner().leaving.send_replace(true);
        Ok(())
    }
}

impl Members for Cluster {
    fn remove(&self, id: ConductorId, force: bool) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(self.remove_member(id, force))
    }

    fn transfer_leader(
        &self,
        to: Option<ConductorId>,
    ) -> BoxFuture<'_, Result<ConductorId, ChangeError>> {
        Box::pin(self.move_leader(to))
    }

    fn backup(&self, stale: bool) -> BoxFuture<'_, Result<BackupParts, ChangeError>> {
        Box::pin(async move {
            if !stale && let Err(error) = self.linearizable().await {
                return Err(ChangeError::Unavailable(
                    format!(
                        "{error}; use --stale to back up the data of this conductor, which may be old"
                    )
                    .into(),
                ));
            }
            let backup = self.take_backup().await?;
            Ok(Box::new(backup) as BackupParts)
        })
    }
}
