//! A member whose disk takes no writes (ADR 64). It has its records, for the emergency power-off
//! and for backups. It could store neither a vote nor a log entry, so it takes no part in Raft.

use crate::assemble::assemble;
use crate::error::ClusterError;
use crate::handle::Cluster;
use crate::join::{Discovered, JoinClient};
use crate::options::Options;
use crate::peer::isolated::Isolated;
use crate::storage::{LockedStorage, blocking};
use baton_model::causes::with_causes;
use baton_model::deadlines;
use baton_model::env::Env;
use baton_model::port::cluster::ChangeSink;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;

/// How often the disk is tried. While it is full, an attempt only asks for the free space.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Starts a read-only member if `error` of the normal start is a refused write. Otherwise, or if
/// the store cannot be read either, returns `error`.
pub(crate) async fn start_after(
    error: ClusterError,
    options: Options,
    env: Env,
    sinks: Vec<Arc<dyn ChangeSink>>,
) -> Result<Cluster, ClusterError> {
    let Some(cause) = error
        .refused_write()
        .filter(|_| options.storage.is_directory())
    else {
        return Err(error);
    };
    let cause = format!(
        "cannot write to {}: {cause}",
        options.storage.path().display()
    );
    let (vault, random) = (LockedStorage::lock(&options).await?, env.entropy.next_u64());
    let opened = match blocking(move || vault.open_read_only(cause.into(), random)).await {
        Ok(opened) => opened,
        Err(second) => {
            tracing::error!(error = with_causes(&second), "could not start read-only");
            return Err(error);
        }
    };
    tracing::error!(
        event = "conductor_read_only",
        error = with_causes(&error),
        "this conductor is read-only until its disk takes writes; it can only make an emergency power-off"
    );
    assemble(options, env, sinks, Box::new(Isolated), opened).await
}

impl Cluster {
    /// Whether this member runs without its cluster, because it could not write at its start.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.inner().write_error.is_some()
    }

    /// Returns the host names of the other voters that respond, if they are a majority and one of
    /// them leads.
    pub async fn find_majority(&self) -> Option<Vec<String>> {
        let inner = self.inner();
        let membership = inner.raft.metrics().borrow().membership_config.clone();
        let client = JoinClient::new(inner.transport.clone(), &inner.host_name);
        let voters = Vec::from_iter(membership.voter_ids());
        let mut requests = Vec::new();
        for id in voters.iter().filter(|id| **id != inner.local.id) {
            let member = membership.get_node(id)?;
            let request = client.discover(&member.address, None);
            requests.push(async move {
                match tokio::time::timeout(deadlines::MAJORITY_SEARCH, request).await {
                    Ok(Ok(Discovered::Member(peer))) if peer.cluster == inner.local.cluster => {
                        Some((member.host.clone(), peer.leads))
                    }
                    _ => None,
                }
            });
        }
        let responses = join_all(requests).await.into_iter().flatten();
        let (hosts, leads): (Vec<_>, Vec<_>) = responses.unzip();
        client.close().await;
        (2 * hosts.len() > voters.len() && leads.contains(&true)).then_some(hosts)
    }

    /// Has a read-only process exit as soon as the disk has room for a normal start, and `may_exit`
    /// agrees.
    pub async fn exit_when_writable<F: Future<Output = bool>>(self, may_exit: impl Fn() -> F) {
        loop {
            tokio::time::sleep(RETRY_INTERVAL).await;
            let vault = self.inner().vault.clone();
            let can_start = tokio::task::spawn_blocking(move || vault.reserve_start());
            if can_start.await.unwrap_or(false) && may_exit().await {
                let reason = "the data directory takes writes again";
                return self.inner().fatal.report(reason.to_owned());
            }
        }
    }
}
