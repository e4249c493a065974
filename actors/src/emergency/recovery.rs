//! What happens when the majority is back: this conductor commits its pending power-offs, and sends
//! no other command until the other conductors have committed theirs.

use super::file::PendingFile;
use crate::shared::Shared;
use baton_engine::emergency::{MemberResponse, may_resume, next_command};
use baton_model::command::{Refusal, Reply};
use baton_model::deadlines;
use baton_model::ids::ConductorId;
use baton_model::port::cluster::ProposeError;
use baton_model::port::emergency::PendingOff;
use futures_util::future::join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The pause between two rounds. It is short because all power requests wait meanwhile.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Number of proposals in flight: enough to fill the entries of the Raft log.
const PROPOSALS_MAX: usize = 512;

/// The longest suspension of the lease. Commits take seconds, and a conductor that cannot make them
/// must not stop the others for good.
const SUSPENSION_MAX: Duration = Duration::from_secs(30);

/// Sends power-offs to another conductor until it confirms them, or they are no longer pending.
pub(crate) async fn deliver(shared: Arc<Shared>, to: ConductorId, mut offs: Vec<PendingOff>) {
    while let Some(peers) = shared.peers.get().filter(|_| !offs.is_empty()) {
        let sent = peers.add_pending_offs(to, offs.clone(), deadlines::OWNER_RESPONSE);
        if sent.await.is_ok() {
            return;
        }
        sleep(deadlines::MAJORITY_SEARCH).await;
        let pending = shared.lease.pending_offs.lock();
        offs.retain(|off| pending.get(&off.node) == Some(off));
    }
}

/// Commits the pending power-offs whenever there are any and a majority responds.
pub(super) async fn commit_pending(shared: Arc<Shared>, file: Arc<PendingFile>) {
    let pending = &shared.lease.pending_offs;
    loop {
        pending.added.notified().await;
        while !pending.lock().is_empty() {
            if let Err(error) = commit_round(&shared).await {
                tracing::debug!(%error, "could not commit the emergency power-off; retrying");
            }
            sleep(RETRY_DELAY).await;
        }
        if let Err(error) = file.save(pending).await {
            tracing::warn!(%error, "could not remove the file of a committed emergency power-off");
        }
    }
}

async fn commit_round(shared: &Shared) -> Result<(), ProposeError> {
    shared.proposer.barrier().await?;
    let offs = stream::iter(shared.lease.pending_offs.list()).map(Ok);
    offs.try_for_each_concurrent(PROPOSALS_MAX, |off| commit(shared, off))
        .await
}

/// Commits or discards one power-off. It stays pending if the record changes meanwhile.
async fn commit(shared: &Shared, off: PendingOff) -> Result<(), ProposeError> {
    let discarded = loop {
        let next = next_command(off, &shared.state.read(), shared.env.clock.wall());
        let Ok(Some(command)) = next else {
            break next.err();
        };
        match shared.proposer.propose(command).await? {
            Reply::Done { .. } => {}
            Reply::Refused(Refusal::Moved { .. }) => return Ok(()),
            Reply::Refused(refusal) => break Some(format!("{refusal:?}")),
        }
    };
    match discarded {
        None => tracing::info!(node = %off.node, "committed the emergency power-off"),
        Some(reason) => {
            tracing::warn!(node = %off.node, reason, "discarded the emergency power-off");
        }
    }
    shared.lease.pending_offs.remove(off);
    Ok(())
}

/// A member of the cluster, and whether it has a vote.
type Member = (ConductorId, bool);

/// Ends each suspension of the lease as soon as no member has pending power-offs.
pub(crate) async fn resume_lease(shared: Arc<Shared>, members: impl Fn() -> Vec<Member>) {
    loop {
        let check = async {
            let committed = until_committed(&shared, &members);
            if timeout(SUSPENSION_MAX, committed).await.is_err() {
                tracing::warn!(
                    "sending commands again, although a conductor may not have committed an emergency power-off"
                );
            }
        };
        shared.lease.suspension.end_next_after(check).await;
    }
}

async fn until_committed(shared: &Shared, members: &impl Fn() -> Vec<Member>) {
    loop {
        let members = members().into_iter();
        let responses = join_all(members.map(|member| ask(shared, member))).await;
        // The barrier makes their commits visible here.
        if may_resume(&responses) && shared.proposer.barrier().await.is_ok() {
            return;
        }
        sleep(RETRY_DELAY).await;
    }
}

async fn ask(shared: &Shared, (id, is_voter): Member) -> MemberResponse {
    let has_pending = async {
        if id == shared.lease.me() {
            return Some(shared.lease.has_pending_offs());
        }
        let report = shared
            .peers
            .get()?
            .power_report(id, 0, deadlines::PENDING_OFFS);
        Some(report.await.ok()?.ok()?.has_pending_offs)
    };
    MemberResponse {
        is_voter,
        has_pending: has_pending.await,
    }
}
