//! How a history outlives its conductor. That one sends new output to the conductor that would get the node next, the heir.
//! Whoever gets the node asks all others for more than it has. Copies are in memory only, and each belongs to one tenant.

use baton_config::sections::ConsoleSection;
use baton_model::console::{Excerpt, History, is_enabled};
use baton_model::env::Env;
use baton_model::ids::{ConductorId, Incarnation, LogIndex, NodeId, RequestId, Revision};
use baton_model::ownership::{ConductorStatus, heir_of};
use baton_model::port::console::{ConsoleAnswer, ConsoleRequest, CopyRequest};
use baton_model::port::node::{NodeAnswer, NodeRequest};
use baton_model::port::peer::{Forwarded, Peers};
use baton_model::state::StateView;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

/// How long a history is kept that nobody needs now. Nova disables and enables a console each time a user asks for it.
pub(super) const LINGER: Duration = Duration::from_secs(60);
/// Between two looks for new output, and for copies to erase. A crash loses as much again until its takeover.
const EVERY: Duration = Duration::from_millis(500);
/// For one request: 1 MiB at 4 Mbit/s.
const CALL_MAX: Duration = Duration::from_secs(2);
/// How long a console waits for its history: 1,000 full ones at 200 Mbit/s.
const FETCH_MAX: Duration = Duration::from_secs(10);
/// Requests at once. Proposals use the same connection, and wait behind 2 MiB at most by default.
const CALLS_MAX: usize = 8;

/// The history of one tenant of a node. Clones share the text.
#[derive(Clone)]
pub(super) struct Kept {
    node: NodeId,
    tenant: LogIndex,
    history: Arc<Mutex<History>>,
}

impl Kept {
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
    /// As many copies as consoles of its own.
    count_max: usize,
    calls: Semaphore,
    /// With when each was last needed here.
    kept: Mutex<BTreeMap<NodeId, (Kept, Instant)>>,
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

    fn kept(&self) -> MutexGuard<'_, BTreeMap<NodeId, (Kept, Instant)>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn find(&self, node: NodeId, tenant: LogIndex) -> Option<Kept> {
        let found = self.kept().get(&node)?.0.clone();
        (found.tenant == tenant).then_some(found)
    }

    /// The history of this tenant, as far as it is here.
    pub(super) fn open(&self, node: NodeId, tenant: LogIndex) -> Kept {
        let kept = self.find(node, tenant).unwrap_or_else(|| Kept {
            node,
            tenant,
            history: Arc::new(Mutex::new(History::new(self.bytes_max))),
        });
        self.kept().insert(node, (kept.clone(), Instant::now()));
        kept
    }

    /// Erases what is of a former tenant, too old, or not needed here any more.
    pub(crate) async fn sweep(this: Weak<Self>, env: Env) {
        loop {
            sleep(EVERY).await;
            let Some(this) = this.upgrade() else { return };
            this.kept().retain(|node, (kept, needed_at)| {
                kept.lock().expire(env.clock.wall());
                let state = this.state.read();
                state.node(*node).is_some_and(|node| {
                    let keepers = [state.owner(node), heir_of(state.conductors(), node)];
                    if is_enabled(node) && keepers.contains(&Some(this.me)) {
                        *needed_at = Instant::now();
                    }
                    node.tenant_since == kept.tenant && needed_at.elapsed() < LINGER
                })
            });
        }
    }

    /// The heir, while the node has this tenant.
    fn heir(&self, node: NodeId, tenant: LogIndex) -> Option<(ConductorId, Incarnation)> {
        let state = self.state.read();
        let node = state
            .node(node)
            .filter(|node| node.tenant_since == tenant)?;
        let heir = heir_of(state.conductors(), node)?;
        Some((heir, state.conductor(heir)?.incarnation))
    }

    /// Answers another conductor; `None` refuses.
    pub(crate) fn answer(
        &self,
        node: NodeId,
        CopyRequest {
            tenant,
            position,
            add,
        }: CopyRequest,
    ) -> Option<ConsoleAnswer> {
        let found = self.find(node, tenant);
        let Some(excerpt) = add else {
            return Some(ConsoleAnswer::Copy(
                found.and_then(|kept| kept.lock().excerpt(position)),
            ));
        };
        let fits = match found {
            Some(kept) => position == 0 || position == kept.lock().end(),
            None => position == 0 && self.kept().len() < self.count_max,
        };
        (fits && self.heir(node, tenant)?.0 == self.me).then(|| {
            self.open(node, tenant).lock().absorb(excerpt);
            ConsoleAnswer::Copy(None)
        })
    }

    async fn call(
        &self,
        to: ConductorId,
        kept: &Kept,
        position: u64,
        add: Option<Excerpt>,
    ) -> Result<Option<Excerpt>, ()> {
        let _turn = self.calls.acquire().await;
        // It may have died while this request waited. Its requests must not hold up those of the takeover.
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
        match self.peers.forward(to, request, CALL_MAX).await {
            Ok(Ok(NodeAnswer::Console(ConsoleAnswer::Copy(excerpt)))) => Ok(excerpt),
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

    /// Takes over the history that goes furthest. A conductor that has just started has no copy, and that of an heir lacks the end.
    pub(super) async fn fetch(&self, kept: &Kept) {
        let all = async {
            // One that fails is asked again: the first output from here replaces its copy.
            let mut left: VecDeque<_> = self.others().into_iter().collect();
            while let Some(other) = left.pop_front() {
                let end = kept.lock().end();
                match self.call(other, kept, end, None).await {
                    Ok(Some(excerpt)) => kept.lock().absorb(excerpt),
                    Err(()) if self.others().contains(&other) => {
                        left.push_back(other);
                        sleep(EVERY).await;
                    }
                    Ok(None) | Err(()) => {}
                }
            }
        };
        timeout(FETCH_MAX, all).await.unwrap_or_default();
    }

    /// Keeps the copy of the heir up to date, until it is dropped.
    pub(super) async fn send(&self, kept: &Kept) {
        let (mut last_heir, mut sent, mut pause) = (None, 0, EVERY);
        loop {
            let heir = self.heir(kept.node, kept.tenant);
            if heir != std::mem::replace(&mut last_heir, heir) {
                sent = 0;
            }
            let news = heir.and_then(|(heir, _)| {
                let history = kept.lock();
                Some((heir, history.excerpt(sent)?, history.end()))
            });
            if let Some((heir, excerpt, end)) = news {
                (sent, pause) = match self.call(heir, kept, sent, Some(excerpt)).await {
                    Ok(_) => (end, EVERY),
                    Err(()) => (0, (pause * 2).min(LINGER)),
                };
            }
            sleep(pause).await;
        }
    }
}
