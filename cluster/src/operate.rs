//! The actions that an operator can request on a running cluster, through any member.

use crate::codec::peer::{MembershipChange, Request};
use crate::error::ClusterError;
use crate::handle::{Cluster, Leaving};
use crate::identity::LEFT;
use crate::membership::{find_leader, no_majority};
use crate::raft::types::RaftId;
use baton_model::deadlines;
use baton_model::ids::ConductorId;
use baton_model::port::BoxFuture;
use baton_model::port::cluster::{BackupParts, ChangeError, Departure, Members};
use baton_model::state::ConductorStatus;
use futures_util::TryFutureExt as _;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, timeout, timeout_at};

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

    /// Asks the leader whether the cluster keeps its majority without member `id`.
    async fn check_removal(&self, id: ConductorId) -> Result<(), ChangeError> {
        let request = Request::Membership(MembershipChange::CheckRemove(id.0));
        let check = self.call_leader(deadlines::QUORUM_CHECK, &request);
        let check = check.map_err(ClusterError::from);
        match timeout(deadlines::QUORUM_CHECK, check).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(refused @ ClusterError::Refused { .. })) => Err(refused.into()),
            Ok(Err(_)) | Err(_) => Err(ChangeError::Unavailable(no_majority(self.raft()).into())),
        }
    }

    async fn request_removal(&self, id: ConductorId) -> Result<(), ClusterError> {
        let request = Request::Membership(MembershipChange::Remove(id.0));
        self.call_leader(deadlines::REMOVAL, &request).await?;
        Ok(())
    }

    async fn remove_member(&self, id: ConductorId, force: bool) -> Result<(), ChangeError> {
        if !self.member_ids().contains(&id.0) {
            return Err(ChangeError::Refused(
                format!("conductor {id} is no member of the cluster").into(),
            ));
        }
        // This comes first, because without a majority no conductor is marked as down.
        self.check_removal(id).await?;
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
        self.request_removal(id).await?;
        tracing::warn!(conductor = %id, force, "removed a member on request of an operator");
        Ok(())
    }

    async fn move_leader(&self, to: Option<ConductorId>) -> Result<ConductorId, ChangeError> {
        if let Some(to) = to {
            self.transfer_leader(to).await?;
            return Ok(to);
        }
        let deadline = Instant::now() + deadlines::TRANSFER;
        let before = self.leader();
        self.call_leader(deadlines::TRANSFER, &Request::HandOver(0))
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

    /// Waits until an operator asks this conductor to leave permanently. The caller then hands the
    /// nodes over, calls [`Cluster::confirm_leave`], stops the conductor and calls
    /// [`Cluster::leave`].
    pub async fn asked_to_leave(&self) {
        let mut leaving = self.inner().leaving.subscribe();
        // The channel stays open, because `self` owns the sender.
        drop(leaving.wait_for(|now| *now == Leaving::Requested).await);
    }

    /// Whether an operator's request to leave is pending.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        *self.inner().leaving.borrow() == Leaving::Requested
    }

    /// Repeats the quorum check, because a voter may have failed during the handover. Returns
    /// `false` if that ends the request to leave. The process must then keep running for its vote.
    pub fn confirm_leave(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let Err(error) = self.check_removal(self.conductor()).await else {
                return true;
            };
            let reason = format!(
                "{error}. This conductor has handed over its nodes, and keeps its vote. Run `baton cluster leave` \
                 again later, or restart it to give it nodes again"
            );
            tracing::error!(reason, "did not leave the cluster");
            let refused = Err(ChangeError::Refused(reason.into()));
            self.inner().leaving.send_replace(Leaving::Ended(refused));
            false
        })
    }

    /// Leaves the cluster permanently, shuts down, and moves this member's stored data aside. The
    /// conductor must already have handed its bare-metal nodes over to other conductors.
    ///
    /// # Errors
    /// [`ChangeError`] if the removal was not confirmed in time; the member is shut down
    /// regardless.
    pub fn leave(&self) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            let outcome = self.remove_self().await.map_err(|error| {
                let reason = format!(
                    "this conductor has stopped, but may still be a member: {error}. Start it again if `baton \
                     cluster status` on another one lists it"
                );
                ChangeError::Unavailable(reason.into())
            });
            self.inner()
                .leaving
                .send_replace(Leaving::Ended(outcome.clone()));
            outcome
        })
    }

    async fn remove_self(&self) -> Result<(), ClusterError> {
        let (me, inner) = (self.conductor(), self.inner());
        if self.leader() == Some(me)
            && let Err(error) = self.move_leader(None).await
        {
            tracing::info!(%error, "leaving as the leader without a successor");
        }
        let mut removed = self.request_removal(me).await;
        // If the response was lost, the leader has refused the retries of a former member.
        if removed.is_err()
            && let Some(leader) = find_leader(self).await
            && !leader.members.contains_key(&me.0)
        {
            removed = Ok(());
        }
        self.shutdown().await;
        removed?;
        let aside = crate::kv::values::blocking(|| inner.vault.set_aside(LEFT, &inner.env))?;
        tracing::info!(data = %aside.display(), "left the cluster; renamed the data directory");
        Ok(())
    }
}

impl Departure for Cluster {
    fn leave(&self, wait: bool) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            if self.member_ids().len() < 2 {
                return Err(ChangeError::Refused(
                    "this is the only conductor, so it cannot leave the cluster. Stop it instead, and keep its data \
                     directory".into(),
                ));
            }
            self.check_removal(self.conductor()).await?;
            let mut leaving = self.inner().leaving.subscribe();
            self.inner().leaving.send_replace(Leaving::Requested);
            while wait && leaving.changed().await.is_ok() {
                if let Leaving::Ended(outcome) = &*leaving.borrow() {
                    return outcome.clone();
                }
            }
            Ok(())
        })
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
            let backup = self.take_backup(stale).await?;
            Ok(Box::new(backup) as BackupParts)
        })
    }
}
