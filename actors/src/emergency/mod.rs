//! The emergency power-off without a majority (ADR 53). The conductor stores the request in a file,
//! calls the BMCs, and commits the request when the majority is back. `baton_engine::emergency` has
//! the decisions.

mod file;
pub(crate) mod machine;
mod reboot;
pub(crate) mod recovery;
mod spare;

pub use self::reboot::Reboot;

use self::file::PendingFile;
use crate::shared::{Lease, Shared};
use crate::start::Conductor;
use baton_config::Config;
use baton_engine::emergency::check;
use baton_engine::relatives::dependents;
use baton_model::deadlines;
use baton_model::ids::{ConductorId, NodeId};
use baton_model::port::BoxFuture;
use baton_model::port::cluster::{ClusterStatus, MemberRole};
use baton_model::port::emergency::{LocalPowerOff, PendingOff, PowerOffResult};
use baton_model::port::lease::OwnLease as _;
use baton_model::port::vital::Vitals;
use baton_model::state::ClusterState;
use futures_util::future::join_all;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OnceCell, RwLock, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// The shortest wait for a majority: several elections with the default timers.
const MAJORITY_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// The wait for a majority that has been missing for long. One that is there responds within
/// milliseconds.
const LAST_CHECK: Duration = Duration::from_millis(500);

/// Number of machines in progress at a time, as in an ordinary emergency power-off.
const AT_ONCE_MAX: usize = 1024;

/// The part that must exist before the conductor starts, because it restricts the lease.
pub struct EmergencySetup {
    file: Arc<PendingFile>,
    majority_timeout: Duration,
}

impl EmergencySetup {
    /// Loads the pending power-offs. The lease is not valid before [`Self::start`].
    #[must_use]
    pub fn load(config: &Config, lease: &Lease) -> Self {
        let majority_timeout = MAJORITY_TIMEOUT_MIN
            .max(4 * config.cluster.election_timeout_max_ms)
            .max(2 * config.session_periods().ttl);
        // Every conductor notices an outage that is long enough for a power-off.
        lease.suspension.gap.get_or_init(|| majority_timeout / 2);
        let file = PendingFile::load(&config.cluster.data_dir, &lease.pending_offs);
        Self {
            file: Arc::new(file),
            majority_timeout,
        }
    }

    /// Starts the background tasks on `runtime`.
    pub fn start(
        self,
        conductor: &Conductor,
        cluster: Arc<dyn ClusterStatus>,
        vitals: &Vitals,
        runtime: &Handle,
    ) -> Arc<Emergency> {
        let shared = conductor.shared.clone();
        let commits = recovery::commit_pending(shared.clone(), self.file.clone());
        runtime.spawn(vitals.keep("the commit of emergency power-offs", commits));
        let checks = recovery::resume_lease(shared.clone(), move || {
            let members = cluster.report().members.into_iter();
            members
                .map(|member| (member.id, member.role != MemberRole::Learner))
                .collect()
        });
        runtime.spawn(vitals.keep("the check for emergency power-offs", checks));
        Arc::new(Emergency {
            setup: self,
            shared,
            runtime: runtime.clone(),
            running: Arc::default(),
        })
    }
}

/// Carries out emergency power-offs without a majority.
pub struct Emergency {
    setup: EmergencySetup,
    shared: Arc<Shared>,
    runtime: Handle,
    /// Each running request has a read lock.
    running: Arc<RwLock<()>>,
}

impl Emergency {
    /// Stores the power-offs that the disk did not take. Returns whether the process can exit
    /// without interrupting or forgetting one. If so, no further request begins.
    pub async fn prepare_exit(self: Arc<Self>) -> bool {
        let Ok(idle) = self.running.try_write() else {
            return false;
        };
        let saved = self.setup.file.save(&self.shared.lease.pending_offs).await;
        saved.map(|()| std::mem::forget(idle)).is_ok()
    }

    /// Notes on the disk that a reboot can erase no power-off, if that is so.
    pub async fn shut_down(self: Arc<Self>) {
        let pending = &self.shared.lease.pending_offs;
        if !pending.may_be_lost.load(Ordering::SeqCst)
            && (pending.list().is_empty() || self.clone().prepare_exit().await)
            && let Err(error) = self.setup.file.mark_clean(pending).await
        {
            tracing::warn!(%error, "could not record the shutdown; after a reboot, machines that are off wait for a new request");
        }
    }
}

impl LocalPowerOff for Emergency {
    fn majority_timeout(&self) -> Duration {
        let (now, suspension) = (self.shared.env.clock.now(), &self.shared.lease.suspension);
        let waited = suspension.time_without_renewal(now);
        (self.setup.majority_timeout.saturating_sub(waited)).max(LAST_CHECK)
    }

    fn start(
        &self,
        records: ClusterState,
        nodes: &[NodeId],
    ) -> Vec<BoxFuture<'static, PowerOffResult>> {
        let (mut accepted, mut results) = (Vec::new(), Vec::new());
        for id in nodes {
            let (sender, result) = oneshot::channel();
            match records
                .node(*id)
                .and_then(|node| check(&records, node).err())
            {
                Some(reason) => drop(sender.send(Err(reason))),
                None => accepted.push((*id, sender)),
            }
            let stopping = |_| Err("the conductor is stopping".to_owned());
            results.push(async move { result.await.unwrap_or_else(stopping) }.boxed());
        }
        let machines = accepted
            .iter()
            .flat_map(|(id, _)| dependents(&records, *id).chain([*id]));
        let run = Run {
            machines: machines.map(|id| (id, OnceCell::new())).collect(),
            shared: self.shared.clone(),
            file: self.setup.file.clone(),
            records,
        };
        let running = self.running.clone();
        self.runtime.spawn(async move {
            let _running = running.read().await;
            run.all(accepted).await;
        });
        results
    }
}

/// For each other conductor, the task that sends it the power-offs.
type Deliveries = BTreeMap<ConductorId, JoinHandle<()>>;

/// One request.
struct Run {
    shared: Arc<Shared>,
    file: Arc<PendingFile>,
    records: ClusterState,
    /// The results of the selected nodes, and of the children that they supply with power.
    machines: BTreeMap<NodeId, OnceCell<Result<(), String>>>,
}

impl Run {
    async fn all(self, selected: Vec<(NodeId, oneshot::Sender<PowerOffResult>)>) {
        let now = self.shared.env.clock.wall();
        let of = |id: &NodeId| Some(PendingOff::new(self.records.node(*id)?, now));
        let offs = Vec::from_iter(self.machines.keys().filter_map(of));
        self.shared.lease.pending_offs.add(offs.clone());
        let (stored, sent) = tokio::join!(self.store(), self.send_to_peers(&offs));
        let (run, sent, unstored) = (&self, &sent, &stored.err());
        stream::iter(selected)
            .for_each_concurrent(AT_ONCE_MAX, |(id, sender)| async move {
                // A child that fails goes off with its parent, so the result does not wait for it.
                let children: Vec<NodeId> = dependents(&run.records, id).collect();
                let children = join_all(children.into_iter().map(|child| run.one(child)));
                let warning = |()| unstored.clone().or_else(|| run.owner_warning(id, sent));
                let own = run.one(id).map(|result| result.map(warning));
                tokio::join!(children, own.map(|result| drop(sender.send(result))));
            })
            .await;
    }

    /// With slow disks, the other conductors keep their leases, and their running work would start
    /// the machines. Returns the deliveries, which go on in the background.
    async fn send_to_peers(&self, offs: &[PendingOff]) -> Deliveries {
        let all = self.records.conductors().keys().copied();
        let deliver = |id| tokio::spawn(recovery::deliver(self.shared.clone(), id, offs.to_vec()));
        let mut sent: Deliveries = all
            .filter(|id| *id != self.shared.lease.me())
            .map(|id| (id, deliver(id)))
            .collect();
        drop(timeout(deadlines::MAJORITY_SEARCH, join_all(sent.values_mut())).await);
        sent
    }

    /// Warns if the node's conductor may still send commands. If this conductor has lost its
    /// lease, the other one has probably lost its own too.
    fn owner_warning(&self, id: NodeId, sent: &Deliveries) -> Option<String> {
        let (lease, owner) = (
            &self.shared.lease,
            self.records.owner(self.records.node(id)?)?,
        );
        let is_informed =
            owner == lease.me() || sent.get(&owner).is_some_and(JoinHandle::is_finished);
        (!is_informed && !lease.remaining().is_zero()).then(|| {
            "its conductor has not confirmed this, so running work may start it; repeat the \
             command when the cluster responds again"
                .to_owned()
        })
    }

    /// Stores the pending power-offs. The error says why the machines might not stay off.
    async fn store(&self) -> Result<(), String> {
        let pending = &self.shared.lease.pending_offs;
        self.file.save(pending).await.map_err(|error| {
            format!(
                "the conductor could not store this on its disk ({error}), so baton may start it \
                 when the majority is back; repeat the command then"
            )
        })
    }

    async fn one(&self, id: NodeId) -> Result<(), String> {
        let node = self.records.node(id).ok_or("the node was deleted")?;
        let switch = || Box::pin(machine::switch_off(&self.shared, &self.records, node));
        self.machines[&id].get_or_init(switch).await.clone()
    }
}
