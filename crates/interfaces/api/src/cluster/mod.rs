//! `Cluster`: the handlers' access to the cluster. Handlers read the replicated state after a Raft
//! read barrier, change it with Raft proposals, and send operations such as power actions to the
//! conductor that manages the node.
//!
//! Changes use optimistic concurrency: read, decide, propose with the revision that was read, and
//! retry if the record has changed. So two clients that patch one node concurrently both succeed,
//! one after the other, each on the newest state.

pub(crate) mod attribution;
pub(crate) mod barrier;
pub(crate) mod changes;
mod locks;
mod resolver;
pub(crate) mod scan;

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::ident::{is_name, parse_uuid};
use crate::http::policy::{Policy, ResourceOwnership};
use crate::options::{ApiOptions, LiveOptions};
use crate::request_checks::check_command;
use axum::extract::State;
use barrier::Barriers;
use baton_model::apply;
use baton_model::boot_report::{BootReporter, check_port};
use baton_model::command::{Command, EditNode, Refusal, Reply};
use baton_model::env::Env;
use baton_model::hardware::check_enabled;
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::machine::{self, BmcCommand, CallResponse, PowerAction};
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::intent::{EarlyBoot, Rewiring};
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::Initiator;
use baton_model::port::cluster::Proposer;
use baton_model::port::compute::Notifier;
use baton_model::port::node::{NodeGateway, NodeRequest, NodeResponse};
use baton_model::port::provision::Drives;
use baton_model::port::work::WorkRules;
use baton_model::state::{ClusterState, StateView};
use baton_model::throttle::Throttle;
use changes::Changes;
use locks::Locks;
use resolver::Resolver;
use std::fmt::Display;
use std::sync::{Arc, RwLockReadGuard};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use uuid::Uuid;

/// Maximum number of attempts when the record changes concurrently. Each conflict means that
/// another change succeeded, so this many conflicts in a row indicate a client that changes one
/// record incessantly.
const ATTEMPTS_MAX: u32 = 16;

/// Provision requests up to this size do not count as adding data, as at the quota.
const SMALL_ARGUMENTS_BYTES_MAX: usize = 16 << 10;

/// Maximum of lists that are built at a time. A long one takes a thread and up to 32 MiB.
const LISTS_MAX: usize = 8;

/// A warning about a caller without a login is repeated after this time.
const WARN_AGAIN_AFTER: Duration = Duration::from_secs(3600);
/// Maximum number of such warnings in that time: enough for a rack of unknown machines.
const WARNINGS_MAX: usize = 100;

/// What the API needs from the rest of the process.
pub struct Deps {
    /// The replicated state.
    pub state: StateView,
    /// Proposes changes of the state.
    pub proposer: Arc<dyn Proposer>,
    /// Sends requests, such as power actions, to the conductor that manages a node.
    pub nodes: Arc<dyn NodeGateway>,
    /// Clock and randomness.
    pub env: Env,
    /// Signals changes of the replicated state; must be registered with the Raft state machine.
    pub changes: Arc<Changes>,
    /// Reports the power changes that Nova has not been told about yet.
    pub notifier: Arc<dyn Notifier>,
    /// Validates config drives.
    pub drives: Arc<dyn Drives>,
    /// Validates requests to start an operation, such as a deployment, on a node.
    pub rules: &'static dyn WorkRules,
    /// The access policy.
    pub policy: Policy,
}

/// The axum extractor through which handlers get the cluster.
pub(crate) type Handle = State<Arc<Cluster>>;

/// Shared by all requests of one public API.
pub(crate) struct Cluster {
    pub(crate) env: Env,
    pub(crate) notifier: Arc<dyn Notifier>,
    state: StateView,
    proposer: Arc<dyn Proposer>,
    nodes: Arc<dyn NodeGateway>,
    pub(crate) drives: Arc<dyn Drives>,
    rules: &'static dyn WorkRules,
    options: LiveOptions,
    barriers: Barriers,
    locks: Locks,
    pub(crate) boot_reporter: BootReporter,
    pub(crate) resolver: Resolver,
    pub(crate) lists: Semaphore,
    warnings: Throttle<String>,
    /// Whether changes and requests are only checked.
    pub(crate) is_dry_run: bool,
}

/// A command for the Raft log, and the nodes whose locks can block it.
#[derive(Clone)]
pub(crate) struct Change {
    pub(crate) nodes: Vec<NodeId>,
    pub(crate) command: Command,
}

impl Change {
    /// Whether the Raft state machine would certainly refuse this change while the node is locked.
    /// If so, the change is proposed only after the lock is released.
    fn needs_lock(&self, state: &ClusterState) -> bool {
        let Command::NodeEdit(edit) = &self.command else {
            return false;
        };
        let node = state.node(edit.node);
        node.is_some_and(|node| edit.needs_lock(node, state.level()))
    }
}

impl Cluster {
    pub(crate) fn new(deps: Deps, options: LiveOptions) -> Self {
        Self {
            barriers: Barriers::new(Arc::clone(&deps.proposer)),
            locks: Locks::new(deps.state.clone(), deps.changes),
            boot_reporter: BootReporter::new(Arc::clone(&deps.nodes), Arc::clone(&deps.env.clock)),
            resolver: Resolver::default(),
            lists: Semaphore::new(LISTS_MAX),
            warnings: Throttle::new(WARN_AGAIN_AFTER, WARNINGS_MAX),
            is_dry_run: false,
            env: deps.env,
            notifier: deps.notifier,
            state: deps.state,
            proposer: deps.proposer,
            nodes: deps.nodes,
            drives: deps.drives,
            rules: deps.rules,
            options,
        }
    }

    /// The options as they are now; a reload may change them between two requests.
    pub(crate) fn options(&self) -> Arc<ApiOptions> {
        self.options.get()
    }

    /// Logs a problem that a caller without a login can cause again and again.
    pub(crate) fn warn_once(&self, problem: String) {
        if self.warnings.admits(self.env.clock.now(), problem.clone()) {
            tracing::warn!(problem, "refused a request of an unknown machine");
        }
    }

    // --- Reading ---------------------------------------------------------------------------------

    /// Waits until the local state contains every change that any conductor acknowledged before
    /// this call.
    pub(crate) async fn fresh(&self) -> Result<(), ApiError> {
        Ok(self.barriers.wait().await?)
    }

    /// Locks the local state for reading. No Raft log entry is applied while the guard is held, so
    /// hold the guard only for microseconds.
    pub(crate) fn state(&self) -> RwLockReadGuard<'_, ClusterState> {
        self.state.read()
    }

    /// Returns a copy of the local state, for the functions in [`scan`].
    pub(crate) fn copy(&self) -> ClusterState {
        self.state.copy()
    }

    /// The node that the first segment of the path names.
    pub(crate) async fn node(&self, call: &Call) -> Result<Arc<NodeRecord>, ApiError> {
        self.fresh().await?;
        find_node(&self.state(), call, call.segment(0)).cloned()
    }

    // --- Changing --------------------------------------------------------------------------------

    /// Proposes the change that `decide` computes from the newest state; `None` means that there is
    /// nothing to do. `decide` runs again after a conflicting change, and after waiting for a
    /// node's lock. `what` names the resource in the error if all attempts fail.
    pub(crate) async fn change<F>(
        &self,
        call: Option<&Call>,
        what: String,
        decide: F,
    ) -> Result<(), ApiError>
    where
        F: Fn() -> Result<Option<Change>, ApiError> + Send + Sync,
    {
        let deadline = self.lock_deadline();
        for _ in 0..ATTEMPTS_MAX {
            let Some(change) = decide()? else {
                return Ok(());
            };
            let needs_lock = {
                let state = self.state();
                check_command(
                    &state,
                    call.map_or(Initiator::Operator, Call::initiator),
                    &change.command,
                )?;
                change.needs_lock(&state)
            };
            if needs_lock && self.locks.is_held(&change.nodes) {
                // The command can be large, and many requests can wait.
                drop(change.command);
                self.locks.until_free(&change.nodes, deadline).await?;
                continue;
            }
            if let Some(project) = call.and_then(|call| call.access.tenant()) {
                self.proposer.check_share(project, Some(&change.command))?;
            }
            let user = call.and_then(|call| call.user.as_deref());
            let command = attribution::command(&self.state, user, change.command);
            let reply = if self.is_dry_run {
                apply::dry_run(self.copy(), self.env.clock.wall(), command)
            } else {
                self.proposer.propose(command).await?
            };
            match reply {
                Reply::Done { .. } => return Ok(()),
                Reply::Refused(Refusal::Moved { .. }) => {}
                Reply::Refused(Refusal::Locked { .. }) => {
                    self.locks.until_free(&change.nodes, deadline).await?;
                }
                Reply::Refused(other) => {
                    let node = change.nodes.first().copied();
                    return Err(ApiError::refused(
                        node.unwrap_or(NodeId(Uuid::nil())),
                        other,
                    ));
                }
            }
        }
        Err(ApiError::conflict(format!(
            "The {what} keeps being modified concurrently; {ATTEMPTS_MAX} attempts to apply this request to its newest state \
             have failed. Please retry."
        )))
    }

    /// Proposes a fixed change, one that was not computed from the current state.
    pub(crate) async fn propose(
        &self,
        call: Option<&Call>,
        what: String,
        change: &Change,
    ) -> Result<(), ApiError> {
        self.change(call, what, || Ok(Some(change.clone()))).await
    }

    /// Edits the node that the first segment of the path names. `decide` computes the edits from
    /// the node's newest record; an empty list means that there is nothing to do.
    pub(crate) async fn edit<F>(&self, call: &Call, decide: F) -> Result<(), ApiError>
    where
        F: Fn(&NodeRecord) -> Result<Vec<NodeEdit>, ApiError> + Send + Sync,
    {
        let id = self.node(call).await?.id;
        self.change(Some(call), format!("node {id}"), || {
            let node = self.state().node(id).cloned();
            let node = node.ok_or_else(|| Refused::no_such_node(id))?;
            self.check_guard(call, &node)?;
            Ok(edited(&node, decide(&node)?))
        })
        .await
    }

    /// Checks the precondition of an edit. The edit applies only to this revision of the record.
    pub(crate) fn check_guard(&self, call: &Call, node: &NodeRecord) -> Result<(), Refused> {
        call.guard.map_or(Ok(()), |guard| {
            self.state().check_precondition(guard.precondition, node)
        })
    }

    /// Returns the deadline for a request that starts waiting for node locks now.
    pub(crate) fn lock_deadline(&self) -> Instant {
        Instant::now() + self.options().node_lock_wait
    }

    /// Waits until the node is unlocked, deleted, or in another provision state than in `node`.
    ///
    /// # Errors
    /// Ironic's 409 at the deadline.
    pub(crate) async fn until_moved(
        &self,
        node: &NodeRecord,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        self.locks.until_moved(node, deadline).await
    }

    // --- Work ------------------------------------------------------------------------------------

    /// Asks the node's conductor to run an operation. Returns when the operation is accepted or
    /// done, depending on the kind of request.
    pub(crate) async fn work(
        &self,
        call: &Call,
        node: &NodeRecord,
        work: NodeRequest,
    ) -> Result<(), ApiError> {
        match self.request(call, node, work).await? {
            NodeResponse::Accepted | NodeResponse::Done => Ok(()),
            _ => Err(ApiError::unexpected_reply()),
        }
    }

    /// Sends a command to a node's BMC, through its conductor.
    pub(crate) async fn send(
        &self,
        call: &Call,
        node: &NodeRecord,
        command: BmcCommand,
    ) -> Result<(), ApiError> {
        self.work(call, node, NodeRequest::Command(command)).await
    }

    /// Reads from a node's BMC, through its conductor.
    pub(crate) async fn query_bmc(
        &self,
        call: &Call,
        node: &NodeRecord,
        bmc_call: machine::Call,
    ) -> Result<CallResponse, ApiError> {
        let response = self.request(call, node, NodeRequest::Ask(bmc_call)).await;
        let response = response.map_err(|error| {
            // A BMC error contains the BMC's address and user name, like `last_error`. So only
            // callers who are allowed to read `last_error` get the text.
            let reads = call
                .access
                .check_also("baremetal:node:get:last_error", || node_tenancy(node));
            if reads.is_ok() || error.retry_after_s.is_some() {
                return error;
            }
            let text = format!("The BMC of node {} did not carry out the request.", node.id);
            ApiError::new(error.status, text)
        });
        match response? {
            NodeResponse::Machine(response) => Ok(*response),
            _ => Err(ApiError::unexpected_reply()),
        }
    }

    /// Checks whether the node's record allows a request.
    pub(crate) fn check(&self, node: &NodeRecord, request: &NodeRequest) -> Result<(), Refused> {
        let options = self.options();
        check_enabled(node, &options.enabled)?;
        let allows_unmanaged = options.inspection.allows_unmanaged;
        self.rules
            .check_request(node, request, options.provided, allows_unmanaged)?;
        match request {
            NodeRequest::Provision { verb, arguments } => self.check_port(node, *verb, arguments),
            _ => Ok(()),
        }
    }

    /// Refuses a provision request whose ramdisk could not reach the machine for lack of a port.
    pub(crate) fn check_port(
        &self,
        node: &NodeRecord,
        verb: Verb,
        arguments: &Json,
    ) -> Result<(), Refused> {
        let (options, state) = (self.options(), self.state.copy());
        let Err(refused) = check_port(&state, node) else {
            return Ok(());
        };
        let runbooks = options.cleaning_runbooks.as_ref();
        let runbook = runbooks.and_then(|all| all.find(state.objects(), node));
        let (arguments, runbook) = (arguments.to_map(), runbook.as_deref());
        let rules = self.rules;
        if options.serves_files
            && rules.boots_agent(node, verb, &arguments, options.provided, runbook)
        {
            return Err(refused);
        }
        Ok(())
    }

    /// Sends a request to the conductor that manages the node.
    pub(crate) async fn request(
        &self,
        call: &Call,
        node: &NodeRecord,
        request: NodeRequest,
    ) -> Result<NodeResponse, ApiError> {
        self.check(node, &request)?;
        if let Some(project) = call.access.tenant()
            && let NodeRequest::Provision { verb, arguments } = &request
            && (*verb == Verb::Inspect || arguments.len() > SMALL_ARGUMENTS_BYTES_MAX)
        {
            self.proposer.check_share(project, None)?;
        }
        if self.is_dry_run {
            return Ok(NodeResponse::Accepted);
        }
        log_power_request(call, node.id, &request);
        let mut id = call.request_id();
        if let NodeRequest::Connect(Rewiring::Detach(_)) = request {
            // One API call can attach a network port and then detach it to roll back. The detach
            // gets its own request id, so that the conductor does not mistake it for a retry of the
            // attach.
            id.0 = format!("{id}-detach").into();
        }
        let request = attribution::request(call.user.as_deref(), node.id, request);
        let request = request.guarded(call.guard);
        Ok(self.nodes.request(node.id, id, request).await?)
    }
}

/// Returns a change that applies these edits only if the node still has the revision that was read.
pub(crate) fn edited(node: &NodeRecord, edits: Vec<NodeEdit>) -> Option<Change> {
    (!edits.is_empty()).then(|| Change {
        nodes: vec![node.id],
        command: Command::NodeEdit(EditNode {
            node: node.id,
            expect: Some(node.revision),
            edits,
        }),
    })
}

/// Logs who requested an action that may change a machine's power state. This happens before the
/// request is forwarded, so the line exists even if this conductor dies meanwhile.
fn log_power_request(call: &Call, node: NodeId, request: &NodeRequest) {
    let asked: &dyn Display = match request {
        NodeRequest::Power { request, .. } | NodeRequest::PacedPower((request, _)) => request,
        NodeRequest::Provision { verb, .. } => verb,
        NodeRequest::EarlyBoot(EarlyBoot::Start) => &"early boot",
        NodeRequest::Command(BmcCommand::Power(PowerAction::Nmi)) => &"inject nmi",
        _ => return,
    };
    // Without `http_basic`, the user name is an unverified claim of the caller or its proxy.
    let claimed_user = call.user.as_deref();
    let request_id = call.request_id();
    tracing::info!(
        event = "power_change_requested", %node, %asked, %request_id, claimed_user,
        "a user requested an action that can change the power state"
    );
}

/// Finds a node by UUID or name, if the caller is allowed to know that it exists.
pub(crate) fn visible_node<'a>(
    state: &'a ClusterState,
    call: &Call,
    ident: &str,
) -> Result<&'a Arc<NodeRecord>, ApiError> {
    // Node names in URLs are accepted from API version 1.5. From version 1.91, a `.json` suffix is
    // no longer stripped.
    let by = |ident: &str| {
        parse_uuid(ident).map_or_else(
            || state.node_by_name(ident).filter(|_| call.version.has(5)),
            |uuid| state.node(NodeId(uuid)),
        )
    };
    let bare = ident
        .strip_suffix(".json")
        .filter(|_| !call.version.has(91));
    let found = bare.and_then(by).or_else(|| by(ident));
    let found = found.filter(|node| call.access.sees(|| node_tenancy(node)));
    let found = found.ok_or_else(|| {
        if is_name(ident) {
            Refused::no_such_node(bare.unwrap_or(ident)).into()
        } else {
            ApiError::bad(format!("Expected UUID or name for node: {ident}"))
        }
    })?;
    Ok(found)
}

/// Finds a node by UUID or name, and checks that the caller is allowed to perform the request's
/// policy action on it.
pub(crate) fn find_node<'a>(
    state: &'a ClusterState,
    call: &Call,
    ident: &str,
) -> Result<&'a Arc<NodeRecord>, ApiError> {
    let found = visible_node(state, call, ident)?;
    call.access.check(|| node_tenancy(found))?;
    Ok(found)
}

/// Returns the node's `owner` and `lessee` projects, for policy checks.
pub(crate) fn node_tenancy(node: &NodeRecord) -> ResourceOwnership {
    ResourceOwnership::to(node.owner.as_deref(), node.lessee.as_deref())
}
