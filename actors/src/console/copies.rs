//! Replicates console histories (the recent output of serial consoles) so that they survive the
//! failure of a conductor. The owner of a node, the conductor that manages it, sends new output to
//! the heir: the conductor that would own the node next. A new owner asks all other conductors for
//! output that it lacks.
//!
//! Copies are in memory only. Each copy belongs to one tenant of the machine. A tenant is
//! identified by the Raft log index at which the machine was given to that tenant.

use super::history::History;
use baton_config::sections::ConsoleSection;
use baton_model::console::is_enabled;
use baton_model::deadlines;
use baton_model::env::Env;
use baton_model::ids::{ConductorId, Incarnation, LogIndex, NodeId, RequestId, Revision};
use baton_model::ownership::{ConductorStatus, next_owner_of};
use baton_model::port::console::{ConsoleRequest, ConsoleResponse, CopyRequest, Excerpt};
use baton_model::port::node::{NodeRequest, NodeResponse};
use baton_model::port::peer::{Forwarded, Peers};
use baton_model::state::StateView;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

/// How long an unused history is kept. Nova disables and re-enables a console each time a user
/// requests the console, and the history must survive that.
pub(super) const LINGER: Duration = Duration::from_secs(60);
/// Interval for sending new output to the heir and for erasing stale copies. If the owner crashes,
/// the output of up to one interval is lost, and so is the output that the machine prints until the
/// heir has taken over.
const SYNC_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of concurrent requests that send or fetch histories. Raft proposals use the same
/// connection between conductors, and must wait behind these requests. With the default history
/// size, eight requests carry at most 2 MiB.
const CALLS_MAX: usize = 8;

/// The history of one tenant of a node. Clones share the text.
#[derive(Clone)]
pub(super) struct TenantHistory {
    node: NodeId,
    tenant: LogIndex,
    history: Arc<Mutex<History>>,
}

impl TenantHistory {
    pub(super) fn lock(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// All histories on this conductor.
pub(crate) struct Copies {
    me: ConductorId,
    state: StateView,
    peers: Arc<dyn Peers>,
    bytes_max: usize,
    /// Maximum number of histories kept here: one for each console that this conductor is allowed
    /// to have, plus equally many copies for other conductors.
    count_max: usize,
    calls: Semaphore,
    /// The history of each node, with the time at which this conductor last needed it.
    kept: Mutex<BTreeMap<NodeId, (TenantHistory, Instant)>>,
}

impl Copies {
    pub(crate) fn new(
        options: &ConsoleSection,
        me: ConductorId,
        state: StateView,
        peers: Arc<dyn Peers>,
    ) -> Self {
        Self {
            me,
            state,
            peers,
            bytes_max: usize::from(options.history_kib) << 10,
            count_max: usize::from(options.consoles_max) * 2,
            calls: Semaphore::new(CALLS_MAX),
            kept: Mutex::default(),
        }
    }

    fn kept(&self) -> MutexGuard<'_, BTreeMap<NodeId, (TenantHistory, Instant)>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn find(&self, node: NodeId, tenant: LogIndex) -> Option<TenantHistory> {
        let found = self.kept().get(&node)?.0.clone();
        (found.tenant == tenant).then_some(found)
    }

    /// Returns the local history of this tenant, or creates an empty history.
    pub(super) fn open(&self, node: NodeId, tenant: LogIndex) -> TenantHistory {
        let kept = self.find(node, tenant).unwrap_or_else(|| TenantHistory {
            node,
            tenant,
            history: Arc::new(Mutex::new(History::new(self.bytes_max))),
        });
        self.kept().insert(node, (kept.clone(), Instant::now()));
        kept
    }

    /// Periodically erases expired output, histories of previous tenants, and histories that this
    /// conductor no longer needs.
    pub(crate) async fn sweep(this: Weak<Self>, env: Env) {
        loop {
            sleep(SYNC_INTERVAL).await;
            let Some(this) = this.upgrade() else { return };
            this.kept().retain(|node, (kept, needed_at)| {
                kept.lock().expire(env.clock.wall());
                let state = this.state.read();
                state.node(*node).is_some_and(|node| {
                    let keepers = [state.owner(node), next_owner_of(state.conductors(), node)];
                    if is_enabled(node) && keepers.contains(&Some(this.me)) {
                        *needed_at = Instant::now();
                    }
                    node.tenant_since == kept.tenant && needed_at.elapsed() < LINGER
                })
            });
        }
    }

    /// Returns the conductor that would own the node next, or `None` if the node no longer has this
    /// tenant.
    fn heir(&self, node: NodeId, tenant: LogIndex) -> Option<(ConductorId, Incarnation)> {
        let state = self.state.read();
        let node = state
            .node(node)
            .filter(|node| node.tenant_since == tenant)?;
        let heir = next_owner_of(state.conductors(), node)?;
        Some((heir, state.conductor(heir)?.incarnation))
    }

    /// Handles a `CopyRequest` from another conductor. Returns `None` to refuse it.
    pub(crate) fn handle_request(
        &self,
        node: NodeId,
        CopyRequest {
            tenant,
            position,
            add,
        }: CopyRequest,
    ) -> Option<ConsoleResponse> {
        let found = self.find(node, tenant);
        let Some(excerpt) = add else {
            return Some(ConsoleResponse::Copy(
                found.and_then(|kept| kept.lock().excerpt(position)),
            ));
        };
        let fits = match found {
            Some(kept) => position == 0 || position == kept.lock().end(),
            None => position == 0 && self.kept().len() < self.count_max,
        };
        (fits && self.heir(node, tenant)?.0 == self.me).then(|| {
            self.open(node, tenant).lock().absorb(excerpt);
            ConsoleResponse::Copy(None)
        })
    }

    async fn call(
        &self,
        to: ConductorId,
        kept: &TenantHistory,
        position: u64,
        add: Option<Excerpt>,
    ) -> Result<Option<Excerpt>, ()> {
        let _permit = self.calls.acquire().await;
        // The target conductor may have died while this request waited for a permit. A request to a
        // dead conductor would hold the permit until the request times out. That would delay other
        // requests, which fetch the histories of the nodes that are being taken over.
        if !self.others().contains(&to) {
            return Err(());
        }
        let request = NodeRequest::Console(ConsoleRequest::Copy(CopyRequest {
            tenant: kept.tenant,
            position,
            add,
        }));
        let request = Forwarded {
            node: kept.node,
            id: RequestId("console".into()),
            request,
            seen: Revision(0),
        };
        match self
            .peers
            .forward(to, request, deadlines::CONSOLE_CALL)
            .await
        {
            Ok(Ok(NodeResponse::Console(ConsoleResponse::Copy(excerpt)))) => Ok(excerpt),
            _ => Err(()),
        }
    }

    /// The other conductors that are alive.
    fn others(&self) -> BTreeSet<ConductorId> {
        let state = self.state.read();
        let all = state.conductors().iter();
        all.filter(|(id, one)| **id != self.me && one.status != ConductorStatus::Down)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Fetches newer output from all other conductors. This is needed because a conductor that has
    /// just started has no copy, and even the copy of an heir lacks the latest output.
    pub(super) async fn fetch(&self, kept: &TenantHistory) {
        let all = async {
            // If a request fails, ask the other conductor again as long as it is alive. It might
            // have the only copy of the history. If this conductor gave up and later sent it new
            // output, the new output would replace that copy.
            let mut left: VecDeque<_> = self.others().into_iter().collect();
            while let Some(other) = left.pop_front() {
                let end = kept.lock().end();
                match self.call(other, kept, end, None).await {
                    Ok(Some(excerpt)) => kept.lock().absorb(excerpt),
                    Err(()) if self.others().contains(&other) => {
                        left.push_back(other);
                        sleep(SYNC_INTERVAL).await;
                    }
                    Ok(None) | Err(()) => {}
                }
            }
        };
        timeout(deadlines::CONSOLE_HISTORY, all)
            .await
            .unwrap_or_default();
    }

    /// Keeps the heir's copy up to date, until the future is dropped.
    pub(super) async fn send(&self, kept: &TenantHistory) {
        let (mut last_heir, mut sent, mut pause) = (None, 0, SYNC_INTERVAL);
        loop {
            let heir = self.heir(kept.node, kept.tenant);
            if heir != std::mem::replace(&mut last_heir, heir) {
                sent = 0;
            }
            let update = heir.and_then(|(heir, _)| {
                let history = kept.lock();
                Some((heir, history.excerpt(sent)?, history.end()))
            });
            if let Some((heir, excerpt, end)) = update {
                (sent, pause) = match self.call(heir, kept, sent, Some(excerpt)).await {
                    Ok(_) => (end, SYNC_INTERVAL),
                    Err(()) => (0, (pause * 2).min(LINGER)),
                };
            }
            sleep(pause).await;
        }
    }
}
