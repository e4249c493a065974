//! Starts a member in one of three ways: with the identity (cluster id and conductor id) that it
//! has stored, as one of the founders (initial members) of a new cluster ([`agree`]), or by joining
//! an existing cluster.

use crate::assemble::assemble;
use crate::bootstrap::{agree, cluster_id_of};
use crate::codec::peer::Founder;
use crate::error::ClusterError;
use crate::handle::Cluster;
use crate::identity::{Identity, KnownPeers, LEFT_FILE};
use crate::join::{Discovered, JoinClient};
use crate::options::{Options, Storage};
use crate::raft::types::Member;
use crate::read_only;
use crate::storage::{LockedStorage, NewIdentity, Opened};
use baton_model::env::Env;
use baton_model::ids::ConductorId;
use baton_model::planted::planted;
use baton_model::port::BoxFuture;
use baton_model::port::cluster::ChangeSink;
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// Obtains a new member id from an existing cluster, or checks that the stored identity can still
/// be used.
struct Joiner {
    join_client: JoinClient,
    member: Member,
    /// The addresses of members through which to join.
    via: Vec<String>,
    /// The id and peer addresses of the cluster that this conductor belonged to before, if they are
    /// stored.
    known: Option<KnownPeers>,
    join_timeout: Duration,
}

impl Joiner {
    /// Reserves an id for a conductor that has no usable identity.
    async fn reserve_id(&self, storage: &Path) -> Result<NewIdentity, ClusterError> {
        if self.via.is_empty() {
            return Err(match &self.known {
                Some(known) => ClusterError::Lost {
                    dir: storage.to_owned(),
                    cluster: known.cluster,
                },
                None => ClusterError::NotAMember,
            });
        }
        let Self { member, via, .. } = self;
        tracing::info!(
            host = member.host,
            "this conductor has no identity yet; requesting one from the cluster"
        );
        let reserved = self
            .join_client
            .reserve(member, via, self.join_timeout)
            .await?;
        let (cluster, conductor) = reserved;
        if let Some(known) = &self.known
            && known.cluster != cluster
        {
            return Err(ClusterError::OtherCluster {
                found: known.cluster,
                wanted: cluster,
            });
        }
        tracing::info!(%cluster, %conductor, "joining the cluster as a new member");
        Ok(NewIdentity {
            cluster,
            conductor,
            founders: BTreeMap::new(),
        })
    }

    /// Refuses an identity that belongs to another host name, or that another process uses.
    async fn check(&self, identity: &Identity) -> Result<(), ClusterError> {
        let Member { host, address } = &self.member;
        if identity.host_name != *host {
            return Err(ClusterError::OtherHost {
                conductor: identity.conductor,
                made_for: identity.host_name.clone(),
                configured: host.clone(),
            });
        }
        let own = (identity.cluster, identity.conductor.0);
        if let Ok(Discovered::Member(standing)) = self.join_client.discover(address, None).await
            && (standing.cluster, standing.conductor) == own
        {
            return Err(ClusterError::Twice {
                conductor: identity.conductor,
                address: address.clone(),
            });
        }
        Ok(())
    }

    /// Opens the storage of an existing member. If the store is unusable, asks the other members
    /// for a new member id, and moves the store aside after they have granted one.
    async fn reopen(
        &self,
        vault: LockedStorage,
        options: &Options,
        env: &Env,
    ) -> Result<Opened, ClusterError> {
        let host = &options.host_name;
        match vault.open(None, host.clone(), env.clone()).await {
            Err(error) if planted("give-up-stores") => {
                let vault = LockedStorage::lock(options).await?;
                vault.set_aside("damaged", env)?;
                Err(error)
            }
            Err(unusable @ ClusterError::Unusable { .. }) => {
                tracing::error!(error = %unusable, "requesting a new identity and current data from the other conductors");
                // A majority of the voters must commit a new id, and this member is not running
                // Raft, so it is not part of that majority. Getting an id therefore proves that the
                // other members have all committed data. Only then is the store moved aside.
                let newcomer = match self.reserve_id(options.storage.path()).await {
                    Ok(newcomer) => newcomer,
                    Err(error) => {
                        tracing::error!(%error, "the other conductors cannot replace the data of this one now");
                        return Err(unusable);
                    }
                };
                let vault = LockedStorage::lock(options).await?;
                let moved_to = vault.set_aside("damaged", env)?;
                tracing::warn!(moved_to = %moved_to.display(), "moved the unusable store aside");
                vault.open(Some(newcomer), host.clone(), env.clone()).await
            }
            opened => opened,
        }
    }
}

impl Cluster {
    /// Starts the member whose identity is in the storage, or founds or joins a cluster according
    /// to `options.entry`. `sinks` are notified of every change of the replicated state.
    ///
    /// # Errors
    /// [`ClusterError`].
    #[cfg_attr(
        check_file_calls,
        expect(clippy::disallowed_methods, reason = "runs during the start")
    )]
    pub fn start(
        options: Options,
        env: Env,
        sinks: Vec<Arc<dyn ChangeSink>>,
    ) -> BoxFuture<'static, Result<Self, ClusterError>> {
        Box::pin(async move {
            let member = options.member()?;
            let vault = LockedStorage::lock(&options).await?;
            let (identity, known) = (vault.identity()?, vault.peers()?);
            if let (None, Storage::Directory(dir)) = (&identity, &options.storage)
                && dir.join(LEFT_FILE).exists()
            {
                return Err(ClusterError::Left);
            }
            let joiner = Joiner {
                join_client: JoinClient::new(options.transport.clone(), &options.host_name),
                via: options
                    .entry
                    .join_addresses(&member.address, known.as_ref()),
                member,
                known,
                join_timeout: options.entry.join_timeout,
            };
            // `check` connects to this member's own address to see whether another process of this
            // conductor runs there. Do that before listening, because otherwise this process would
            // connect to itself.
            if let Some(identity) = &identity {
                joiner.check(identity).await?;
            }
            let listening = options.transport.listen(&options.listen).await;
            let mut listener = listening.map_err(|source| ClusterError::Listen {
                address: options.listen.clone(),
                source,
            })?;
            let opened = if identity.is_some() {
                match joiner.reopen(vault, &options, &env).await {
                    Ok(opened) => opened,
                    Err(error) => return read_only::start_after(error, options, env, sinks).await,
                }
            } else {
                let mut newcomer = None;
                // A conductor that knows of an earlier cluster (`joiner.known`) was a member
                // before, and must not found a new cluster.
                if let (Some(first), None) = (&options.entry.first, &joiner.known) {
                    let seat = vault.seat(&env)?;
                    let transport = options.transport.clone();
                    let (me, join_client) = (&joiner.member, &joiner.join_client);
                    (newcomer, listener) =
                        agree(transport, first, me, seat, join_client, listener).await?;
                }
                let newcomer = match newcomer {
                    Some(founder) => founder,
                    None => joiner.reserve_id(options.storage.path()).await?,
                };
                let host = options.host_name.clone();
                vault.open(Some(newcomer), host, env.clone()).await?
            };
            let voter_lost_after = options.voter_lost_after;
            let cluster = assemble(options, env, sinks, listener, opened).await?;
            let admitted = cluster.ensure_admitted(&joiner).await;
            joiner.join_client.close().await;
            if let Err(error) = admitted {
                cluster.shutdown().await;
                return Err(error);
            }
            if let Some(lost_after) = voter_lost_after {
                cluster.start_upkeep(lost_after);
            }
            Ok(cluster)
        })
    }

    /// Asks the leader to add this conductor as a member, if this conductor's copy of the Raft
    /// membership is still empty. Idempotent.
    async fn ensure_admitted(&self, joiner: &Joiner) -> Result<(), ClusterError> {
        let alone = {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.membership().nodes().count() == 0
        };
        if alone {
            let id = self.conductor().0;
            let Joiner { member, via, .. } = joiner;
            let admission = joiner
                .join_client
                .join(id, member, via, joiner.join_timeout);
            admission.await?;
        }
        Ok(())
    }

    /// Returns the index of the log entry with which the host of `options` has last left, as far as
    /// the members at `addresses` know and respond.
    pub async fn last_departure(options: &Options, addresses: &[String]) -> Option<u64> {
        let client = JoinClient::new(options.transport.clone(), &options.host_name);
        let requests = Vec::from_iter(addresses.iter().map(|address| client.departure(address)));
        let responses = futures_util::future::join_all(requests).await;
        client.close().await;
        responses.into_iter().flatten().max()
    }

    /// Reserves a member id from the cluster at the addresses in `options.entry`, and stores the
    /// id. At its next start, the conductor asks to be added as a member.
    ///
    /// # Errors
    /// [`ClusterError`]; the storage must be empty.
    pub fn prepare(
        options: Options,
        env: Env,
    ) -> BoxFuture<'static, Result<(Uuid, ConductorId), ClusterError>> {
        Box::pin(async move {
            let vault = LockedStorage::lock(&options).await?;
            vault.check_empty()?;
            let member = options.member()?;
            let via = options.entry.join_addresses(&member.address, None);
            let join_client = JoinClient::new(options.transport.clone(), &options.host_name);
            let reserved = join_client
                .reserve(&member, &via, options.entry.join_timeout)
                .await;
            join_client.close().await;
            let (cluster, conductor) = reserved?;
            vault.set_peers(&KnownPeers {
                cluster,
                addresses: via,
            })?;
            let newcomer = NewIdentity {
                cluster,
                conductor,
                founders: BTreeMap::new(),
            };
            create_storage(vault, newcomer, options.host_name, env).await
        })
    }

    /// Creates the storage for a new cluster with this conductor as its only member. This does not
    /// start the cluster; the next `Cluster::start` does.
    ///
    /// # Errors
    /// [`ClusterError`]; the storage must be empty.
    pub fn init(
        options: Options,
        env: Env,
    ) -> BoxFuture<'static, Result<(Uuid, ConductorId), ClusterError>> {
        Box::pin(async move {
            let vault = LockedStorage::lock(&options).await?;
            vault.check_empty()?;
            let member = options.member()?;
            let seat = vault.seat(&env)?;
            let conductor = ConductorId(1);
            let founders = BTreeMap::from([(conductor.0, Founder { member, seat })]);
            let newcomer = NewIdentity {
                cluster: cluster_id_of(&founders),
                conductor,
                founders,
            };
            create_storage(vault, newcomer, options.host_name, env).await
        })
    }
}

/// Creates the storage and identity of a member, without starting it.
async fn create_storage(
    vault: LockedStorage,
    newcomer: NewIdentity,
    host_name: String,
    env: Env,
) -> Result<(Uuid, ConductorId), ClusterError> {
    let ids = (newcomer.cluster, newcomer.conductor);
    let opened = vault.open(Some(newcomer), host_name, env).await?;
    opened.close().await?;
    Ok(ids)
}
