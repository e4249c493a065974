//! The router: accepts a request for a node on any conductor and forwards it to the node's owner,
//! the conductor that manages the node.
//!
//! The owner is looked up in the replicated state. A conductor that no longer owns the node
//! responds with `NotOwner`, and the request is sent to the new owner. While the node is moving to
//! another conductor, the router keeps retrying, up to `deadlines::OWNER_SEARCH`.
//!
//! A request for work that a conductor may have accepted is retried until its outcome is known. A
//! client would repeat it under a new id, and the machine would get it twice.

use crate::conductor::{CHANGE_WAIT_MAX, Registry};
use crate::node::effects::{READ_TIMEOUT, WALK_TIMEOUT};
use baton_model::deadlines;
use baton_model::duration::millis;
use baton_model::ids::{ConductorId, NodeId, RequestId, Revision};
use baton_model::node::edit::Refused;
use baton_model::port::BoxFuture;
use baton_model::port::node::{NodeError, NodeGateway, NodeRequest, NodeResponse};
use baton_model::port::peer::{Forwarded, PeerCallError, Peers};
use baton_model::state::StateView;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long a busy BMC can take to accept a command whose result the caller waits for
/// (`power_state_change_timeout`).
const BUSY: Duration = Duration::from_secs(60);

/// Returns the extra timeout for a synchronous request, whose response waits for the BMC.
fn time_of_bmc(request: &NodeRequest) -> Duration {
    match request.inner() {
        NodeRequest::Command(command) => BUSY.saturating_add(command.limit()),
        // The same timeouts as in the node actor.
        NodeRequest::Ask(call) if call.is_laborious() => WALK_TIMEOUT,
        NodeRequest::Ask(_) => READ_TIMEOUT,
        // Neutron responds only after it has configured the switch.
        NodeRequest::Connect(_) => BUSY,
        _ => Duration::ZERO,
    }
}

/// Forwards node requests to the conductor that must handle them.
pub(crate) struct Router {
    me: ConductorId,
    state: StateView,
    peers: Arc<dyn Peers>,
    local: Arc<Registry>,
    lock_wait_ms: AtomicU64,
}

impl Router {
    pub(crate) fn new(
        me: ConductorId,
        state: StateView,
        peers: Arc<dyn Peers>,
        local: Arc<Registry>,
        lock_wait: Duration,
    ) -> Self {
        Self {
            me,
            state,
            peers,
            local,
            lock_wait_ms: AtomicU64::new(millis(lock_wait)),
        }
    }

    async fn try_once(&self, request: &mut Forwarded) -> Result<NodeResponse, NodeError> {
        let (to, seen) = self.route(request)?;
        request.seen = seen;
        match to {
            None => Err(NodeError::NotOwner(None)),
            Some(owner) if owner == self.me => {
                self.local
                    .request(request.node, request.id.clone(), request.request.clone())
                    .await
            }
            Some(owner) => self.forward(owner, request).await,
        }
    }

    /// Returns the conductor that must handle the request, and the revision of the node record on
    /// which that choice is based. The conductor is normally the owner. A request that concerns a
    /// running operation (such as a deployment) goes to the conductor that holds the node's lock
    /// instead. That conductor can be a previous owner.
    fn route(&self, request: &Forwarded) -> Result<(Option<ConductorId>, Revision), Refused> {
        let state = self.state.read();
        let record = state.node(request.node);
        let record = record.ok_or_else(|| Refused::no_such_node(request.node))?;
        let concerns_work = match request.request.inner() {
            NodeRequest::Heartbeat(_)
            | NodeRequest::Seen(_)
            | NodeRequest::Observed(_)
            | NodeRequest::Inspect => true,
            // An operation that only waits for the machine (as in `clean wait`) still holds the
            // node's lock, but does not block the request types below. They must go to the
            // conductor that runs the operation.
            NodeRequest::Provision { .. } => record.waits_with_lock(),
            NodeRequest::Power { .. }
            | NodeRequest::PacedPower(_)
            | NodeRequest::Command(_)
            | NodeRequest::Connect(_) => record.lock_against_edits(state.level()).is_none(),
            _ => false,
        };
        let intent = record.intent.as_ref().filter(|_| concerns_work);
        let holder = intent.map(|intent| intent.holder_session());
        let holder = holder.filter(|holder| state.is_live(*holder));
        let to = holder.map_or_else(|| state.owner(record), |holder| Some(holder.conductor));
        Ok((to, record.revision))
    }

    async fn forward(
        &self,
        owner: ConductorId,
        request: &Forwarded,
    ) -> Result<NodeResponse, NodeError> {
        let limit = self.time_of_owner(&request.request) + time_of_bmc(&request.request);
        let result = tokio::select! {
            biased;
            answered = self.peers.forward(owner, request.clone(), limit) => answered,
            // The owner may be suspended or partitioned and never respond. As soon as the node has
            // moved, stop waiting and retry at the new owner.
            () = self.moved_from(owner, request) => {
                return Err(NodeError::Unknown(format!("conductor {owner} has lost the node").into()));
            }
        };
        match result {
            Ok(response) => response,
            // Nothing was sent: the owner is starting, gone, or about to be replaced. Look up the
            // owner again.
            Err(PeerCallError::NotSent { reason }) => {
                tracing::debug!(conductor = %owner, reason, "could not reach the owner of the node");
                Err(NodeError::NotOwner(None))
            }
            Err(PeerCallError::Unknown { reason }) => Err(NodeError::Unknown(reason.into())),
        }
    }

    /// Waits until the request would no longer be routed to `owner`.
    async fn moved_from(&self, owner: ConductorId, request: &Forwarded) {
        loop {
            self.local
                .reassigned(Instant::now() + CHANGE_WAIT_MAX)
                .await;
            if !matches!(self.route(request), Ok((Some(still), _)) if still == owner) {
                return;
            }
        }
    }

    /// Returns how long the owner can take to accept or refuse a request.
    fn time_of_owner(&self, request: &NodeRequest) -> Duration {
        let lock_wait = Duration::from_millis(self.lock_wait_ms.load(Ordering::Relaxed));
        lock_wait
            + if request.is_work() {
                deadlines::OUTCOME
            } else {
                deadlines::OWNER_RESPONSE
            }
    }

    /// Whether this conductor has applied the log entry that accepts the request.
    fn is_accepted(&self, request: &Forwarded) -> bool {
        let state = self.state.read();
        state
            .node(request.node)
            .is_some_and(|node| node.requests.contains(&request.id))
    }

    fn is_locked(&self, node: NodeId) -> bool {
        self.state
            .read()
            .node(node)
            .is_some_and(|record| record.is_locked())
    }

    /// Returns the response to a request. A retry only learns that the request was accepted, which
    /// is not enough for a caller that waits for the BMC.
    async fn outcome(&self, request: Forwarded) -> Result<NodeResponse, NodeError> {
        let is_awaited = matches!(request.request.inner(), NodeRequest::Command(command)
            if baton_engine::work::is_awaited(command));
        match self.follow(request).await? {
            NodeResponse::Accepted if is_awaited => Err(NodeError::Unknown(
                "it was interrupted before the BMC had confirmed the command".into(),
            )),
            response => Ok(response),
        }
    }

    async fn follow(&self, mut request: Forwarded) -> Result<NodeResponse, NodeError> {
        let last = Instant::now() + self.time_of_owner(&request.request);
        let (mut search_ends, mut previous_owner) = (last, None);
        // Why the outcome of an earlier attempt is not known.
        let mut doubt = None;
        let last_off = |node| Some(self.state.read().node(node)?.interventions.power_off);
        let off_before = last_off(request.node);
        loop {
            let started = Instant::now();
            let end = last + time_of_bmc(&request.request);
            let attempt = self.try_once(&mut request);
            let result = match doubt.clone() {
                Some(reason) => timeout_at(end, attempt)
                    .await
                    .unwrap_or(Err(NodeError::Unknown(reason))),
                None => attempt.await,
            };
            let error = match result {
                Ok(response) => return Ok(response),
                Err(NodeError::Refused(refused)) if !refused.is_locked() => {
                    return Err(refused.into());
                }
                // The retry can have met the lock of an earlier attempt.
                Err(_) if request.request.is_work() && self.is_accepted(&request) => {
                    return Ok(NodeResponse::Accepted);
                }
                // A retry can also time out behind the proposal of an earlier attempt.
                Err(locked @ NodeError::Refused(_))
                    if doubt.is_none() || self.is_locked(request.node) =>
                {
                    return Err(locked);
                }
                Err(NodeError::Unknown(reason)) => {
                    doubt = request.request.is_work().then(|| reason.clone());
                    NodeError::unavailable(reason)
                }
                Err(NodeError::NotOwner(_)) => NodeError::unavailable(format!(
                    "no conductor manages node {} at the moment",
                    request.node
                )),
                Err(error) => error,
            };
            let owner = self.route(&request).ok().and_then(|(to, _)| to);
            // The request can have used up the search by waiting at a former owner.
            if previous_owner.replace(owner) != Some(owner)
                || started.elapsed() > deadlines::OWNER_SEARCH
            {
                search_ends = (Instant::now() + deadlines::OWNER_SEARCH).min(last);
            }
            // A conductor without a session can no longer accept the request.
            let can_be_accepted = owner.is_some() || self.is_accepted(&request);
            let unknown = doubt.clone().filter(|_| can_be_accepted);
            if unknown.is_none() && Instant::now() >= search_ends {
                return Err(error);
            }
            self.local.reassigned(started + CHANGE_WAIT_MAX).await;
            // A retry would count as newer than that power-off, and undo it.
            let is_overtaken =
                request.request.asks_for_start() && last_off(request.node) != off_before;
            if let Some(reason) = unknown.filter(|_| is_overtaken || Instant::now() >= last) {
                return Err(NodeError::Unknown(reason));
            }
        }
    }

    /// Sets `node_lock_wait` after a reload.
    pub(crate) fn set_lock_wait(&self, lock_wait: Duration) {
        self.lock_wait_ms
            .store(millis(lock_wait), Ordering::Relaxed);
    }
}

impl NodeGateway for Router {
    fn request(
        &self,
        node: NodeId,
        id: RequestId,
        request: NodeRequest,
    ) -> BoxFuture<'_, Result<NodeResponse, NodeError>> {
        let seen = Revision(0);
        Box::pin(self.outcome(Forwarded {
            node,
            id,
            request,
            seen,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::TestCluster;
    use baton_model::command::{Command, ConductorUp, Session};
    use baton_model::ids::{Epoch, Incarnation, IntentId, WallMs};
    use baton_model::node::intent::{Intent, IntentKind};
    use baton_model::node::power::PowerRequest;
    use baton_model::node::record::NodeRecord;
    use baton_model::port::peer::PeerHandler;
    use baton_model::port::power::PowerReportResult;
    use baton_model::timeline::Entry;
    use std::sync::Mutex;
    use uuid::Uuid;

    type ForwardResult = Result<Result<NodeResponse, NodeError>, PeerCallError>;

    /// Fake peers that return scripted responses, starting with the last element.
    struct ScriptedPeers {
        responses: Mutex<Vec<ForwardResult>>,
        requests: Mutex<Vec<(ConductorId, RequestId)>>,
    }

    impl Peers for ScriptedPeers {
        fn forward(
            &self,
            to: ConductorId,
            request: Forwarded,
            _: Duration,
        ) -> BoxFuture<'_, ForwardResult> {
            self.requests.lock().unwrap().push((to, request.id));
            let answer = self.responses.lock().unwrap().pop().unwrap();
            Box::pin(async move {
                if matches!(answer, Ok(Err(NodeError::NotOwner(_)))) {
                    // Simulates the wait for the node's lock.
                    tokio::time::sleep(deadlines::OWNER_SEARCH * 2 / 3).await;
                }
                answer
            })
        }

        fn power_report(
            &self,
            of: ConductorId,
            _: u32,
            _: Duration,
        ) -> BoxFuture<'_, Result<PowerReportResult, PeerCallError>> {
            panic!("nobody asks {of} for a report")
        }

        fn add_pending_offs(
            &self,
            _: ConductorId,
            _: Vec<baton_model::port::emergency::PendingOff>,
            _: Duration,
        ) -> BoxFuture<'_, Result<(), PeerCallError>> {
            unreachable!("nobody acts without a majority")
        }

        fn set_handler(&self, _: Arc<dyn PeerHandler>) {}
    }

    fn up(conductor: u64) -> Command {
        Command::ConductorUp(ConductorUp {
            session: Session {
                conductor: ConductorId(conductor),
                incarnation: Incarnation(1),
            },
            host: conductor.to_string().into(),
            group: "".into(),
            rack: "".into(),
            drivers: Vec::new(),
            version: "1".into(),
            page: "".into(),
        })
    }

    #[tokio::test(start_paused = true)]
    async fn reports_about_running_work_go_to_the_lock_holder() {
        let cluster = TestCluster::new();
        let state = cluster.state.clone();
        cluster.commit(up(2));
        cluster.commit(up(3));
        let node = NodeId(Uuid::from_u128(7));
        let mut record = NodeRecord::new(node, "ipmi".into(), WallMs(0));
        let owner = state.read().owner(&record).unwrap();
        let holder = ConductorId(5 - owner.0);
        let intent = Intent {
            id: IntentId(1),
            kind: IntentKind::Power {
                request: PowerRequest::Off,
                timeout_s: None,
                caller: None,
            },
            holder,
            incarnation: Incarnation(1),
            epoch: Epoch(1),
            since: WallMs(0),
            limit_s: 60,
            request: None,
            write: None,
        };
        let holder_session = intent.holder_session();
        record.intent = Some(Box::new(intent));
        cluster.commit(Command::NodeCreate(Box::new(record)));
        let peers = Arc::new(ScriptedPeers {
            responses: Mutex::new(vec![Ok(Ok(NodeResponse::Accepted)); 3]),
            requests: Mutex::default(),
        });
        let registry = Arc::new(Registry::new(state.clone(), Arc::default()));
        let lock_wait = Duration::from_secs(3);
        let router = Router::new(ConductorId(1), state, peers.clone(), registry, lock_wait);
        let ask = |request| router.request(node, RequestId("req-1".into()), request);

        ask(NodeRequest::Observed(Entry::plain("it booted")))
            .await
            .unwrap();
        ask(NodeRequest::SyncNow).await.unwrap();
        cluster.commit(Command::ConductorDown(holder_session));
        ask(NodeRequest::Observed(Entry::plain("it booted")))
            .await
            .unwrap();
        let asked = peers.requests.lock().unwrap();
        let asked: Vec<_> = asked.iter().map(|(conductor, _)| *conductor).collect();
        assert_eq!(asked, [holder, owner, owner]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_command_whose_caller_waits_for_the_bmc_is_not_done_by_being_accepted() {
        use baton_model::machine::BmcCommand;
        let (cluster, node) = (TestCluster::new(), NodeId(Uuid::from_u128(7)));
        cluster.commit(up(2));
        let record = NodeRecord::new(node, "ipmi".into(), WallMs(0));
        cluster.commit(Command::NodeCreate(Box::new(record)));
        for (command, response, is_known) in [
            (BmcCommand::ClearBootDevice, NodeResponse::Done, true),
            (BmcCommand::ClearBootDevice, NodeResponse::Accepted, false),
            (
                BmcCommand::SetSecureBoot(true),
                NodeResponse::Accepted,
                true,
            ),
        ] {
            let peers = Arc::new(ScriptedPeers {
                responses: Mutex::new(vec![Ok(Ok(response.clone()))]),
                requests: Mutex::default(),
            });
            let state = cluster.state.clone();
            let registry = Arc::new(Registry::new(state.clone(), Arc::default()));
            let router = Router::new(ConductorId(1), state, peers, registry, Duration::ZERO);
            let (id, request) = (RequestId("req-1".into()), NodeRequest::Command(command));
            match router.request(node, id, request).await {
                Ok(found) => assert!(is_known && found == response),
                Err(error) => assert!(!is_known && matches!(error, NodeError::Unknown(_))),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_work_that_was_certainly_not_sent_fails_quickly() {
        let (cluster, node) = (TestCluster::new(), NodeId(Uuid::from_u128(7)));
        cluster.commit(up(2));
        cluster.commit(Command::NodeCreate(Box::new(NodeRecord::new(
            node,
            "ipmi".into(),
            WallMs(0),
        ))));
        let reason = || "a planned fault".to_owned();
        for is_sent in [false, true] {
            let mut responses = vec![Err(PeerCallError::NotSent { reason: reason() }); 2000];
            responses.extend(is_sent.then(|| Err(PeerCallError::Unknown { reason: reason() })));
            let peers = Arc::new(ScriptedPeers {
                responses: responses.into(),
                requests: Mutex::default(),
            });
            let (state, started) = (cluster.state.clone(), Instant::now());
            let registry = Arc::new(Registry::new(state.clone(), Arc::default()));
            let router = Router::new(ConductorId(1), state, peers, registry, Duration::ZERO);
            let reboot = NodeRequest::PacedPower((PowerRequest::Reboot, None));
            let error = router
                .request(node, RequestId("req-1".into()), reboot)
                .await
                .unwrap_err();
            assert_eq!(matches!(error, NodeError::Unknown(_)), is_sent, "{error}");
            assert_eq!(started.elapsed().as_secs(), if is_sent { 55 } else { 3 });
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_goes_to_the_owner_until_it_answers_always_under_its_id() {
        let cluster = TestCluster::new();
        let owner = ConductorId(2);
        cluster.commit(up(2));
        let node = NodeId(Uuid::from_u128(7));
        let record = NodeRecord::new(node, "ipmi".into(), WallMs(0));
        cluster.commit(Command::NodeCreate(Box::new(record)));
        let reason = || "a planned fault".to_owned();
        let peers = Arc::new(ScriptedPeers {
            responses: Mutex::new(vec![
                Ok(Ok(NodeResponse::Accepted)),
                Err(PeerCallError::Unknown { reason: reason() }),
                Err(PeerCallError::NotSent { reason: reason() }),
                Ok(Err(NodeError::NotOwner(None))),
                Ok(Err(NodeError::NotOwner(None))),
            ]),
            requests: Mutex::default(),
        });
        let state = cluster.state.clone();
        let registry = Arc::new(Registry::new(state.clone(), Arc::default()));
        let view = state.clone();
        let lock_wait = Duration::from_secs(3);
        let router = Router::new(ConductorId(1), state, peers.clone(), registry, lock_wait);

        let id = RequestId("req-1".into());
        let answer = router.request(node, id.clone(), NodeRequest::SyncNow).await;
        assert_eq!(answer, Ok(NodeResponse::Accepted));
        let five_times = vec![(owner, id); 5];
        assert_eq!(*peers.requests.lock().unwrap(), five_times);
        // `reaches_revision` is false for a revision of the node record that the owner has not
        // applied yet. The owner does not handle a request whose caller has seen such a revision.
        let revision = view.read().node(node).unwrap().revision;
        let registry = Registry::new(view, Arc::default());
        assert!(registry.reaches_revision(node, revision).await);
        assert!(!registry.reaches_revision(node, revision.next()).await);
    }
}
