//! Lists the locks of nodes, and breaks a lock (removes it by force). A lock shows that an
//! operation is running on a node; its type is `Intent`.

use super::error::AdminError;
use super::typed::{JsonBody, JsonReply, JsonResult};
use super::{Admin, AdminState};
use crate::cluster::attribution;
use crate::cluster::scan::blocking;
use crate::http::error::ApiError;
use crate::http::identity::Identity;
use crate::http::out::time;
use axum::extract::{Path, State};
use baton_admin_types as wire;
use baton_model::command::{Command, Refusal, Reply as Applied};
use baton_model::ids::{Epoch, IntentId, NodeId, WallMs};
use baton_model::machine::Flow;
use baton_model::node::intent::{Intent, IntentKind, PasswordWork};
use baton_model::node::jobs;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::Progress;
use baton_model::state::{Attribute, ClusterState};

/// Maximum number of locks in a list. For comparison, a conductor holds a few hundred locks at
/// once.
const LOCKS_MAX: usize = 1000;

/// The clean, deploy or service step that is running.
struct RunningStep {
    /// `interface.step`
    name: String,
    /// Whether the step runs firmware or RAID jobs in the BMC. Such jobs continue even if the lock
    /// is broken.
    writes: bool,
}

impl RunningStep {
    fn of(node: &NodeRecord) -> Option<Self> {
        let progress = Progress::of(node, Flow::of(node.provision_state)?);
        let step = progress.running()?;
        let (interface, name) = (step["interface"].as_str(), step["step"].as_str()?);
        Some(Self {
            name: interface.map_or_else(|| name.to_owned(), |of| format!("{of}.{name}")),
            writes: jobs::may_be_running(node),
        })
    }

    /// Returns the warning for an operator who breaks the lock.
    fn break_warning(&self) -> Option<String> {
        self.writes.then(|| {
            format!(
                "The BMC may still be writing: breaking the lock does not stop the job of step {}. \
                 Breaking the lock sets the node to maintenance, and baton does not change the \
                 machine's power state until you end the maintenance. End the maintenance only \
                 after the BMC shows that the job has finished.",
                self.name
            )
        })
    }
}

pub(super) fn lock(
    state: &ClusterState,
    node: &NodeRecord,
    intent: &Intent,
    now: WallMs,
) -> wire::Lock {
    let age_ms = now.0.saturating_sub(intent.since.0);
    let limit_ms = u64::from(intent.limit_s).saturating_mul(1000);
    let step = RunningStep::of(node);
    wire::Lock {
        node: node.id.0,
        name: node.name.clone(),
        intent: intent.id.0,
        purpose: intent.kind.purpose().into(),
        action: String::from(match &intent.kind {
            IntentKind::Power { request, .. } => request.as_str(),
            IntentKind::Provision { verb } => verb.as_str(),
            IntentKind::Command(command) => command.operation(),
            IntentKind::Connect(_) => "connect to networks",
            IntentKind::EarlyBoot(_) => "early boot",
            IntentKind::Password(PasswordWork::Check) => "log in",
            IntentKind::Password(PasswordWork::Set(_)) => "set password",
        }),
        holder: state.host_of(intent.holder),
        epoch: intent.epoch.0,
        request_id: intent.request.as_ref().map(ToString::to_string),
        age_ms,
        limit_s: intent.limit_s,
        remaining_ms: limit_ms.saturating_sub(age_ms),
        deadline: time(WallMs(intent.since.0.saturating_add(limit_ms))),
        overdue: age_ms > limit_ms,
        bmc_write: intent.write.as_ref().map(|write| wire::BmcWrite {
            command: write.command.to_string(),
            session: write.session.to_string(),
            accepted: write.accepted,
        }),
        provision_state: node.provision_state.as_str().into(),
        step: step.as_ref().map(|step| step.name.clone()),
        break_warning: step.as_ref().and_then(RunningStep::break_warning),
    }
}

/// `GET /admin/v1/locks`, the oldest first.
pub(super) async fn list(State(admin): AdminState) -> JsonReply<wire::Locks> {
    let now = admin.ports.env.clock.wall();
    blocking(|| oldest(&admin.ports.state.copy(), now))
}

fn oldest(state: &ClusterState, now: WallMs) -> JsonReply<wire::Locks> {
    let mut held: Vec<_> = state
        .nodes_with(Attribute::Locked)
        .filter_map(|node| Some((node, node.intent.as_ref()?)))
        .collect();
    let total = held.len();
    held.sort_by_key(|(node, intent)| (intent.since, node.id));
    let locks = held
        .into_iter()
        .take(LOCKS_MAX)
        .map(|(node, intent)| lock(state, node, intent, now))
        .collect();
    JsonReply::of(&wire::Locks { total, locks })
}

/// Maximum number of attempts to break a lock. An attempt fails if the running operation changes
/// the node record at the same time. An operation commits only a few Raft log entries in a row
/// before it waits for its machine, so a later attempt succeeds.
const ATTEMPTS_MAX: u32 = 16;

/// `POST /admin/v1/nodes/{node}/lock/break`: removes the lock. The cluster then refuses further
/// changes to the node record by the operation that held the lock.
pub(super) async fn break_lock(
    State(admin): AdminState,
    Path(ident): Path<String>,
    identity: Identity,
    body: JsonBody<wire::BreakRequest>,
) -> JsonResult<wire::LockBroken> {
    let example = r#"{"reason": "…"}, and "intent": <id as shown in /admin/v1/locks> to break that lock only"#;
    let request = body.parse(example)?;
    if request.reason.trim().is_empty() {
        let text = "Set \"reason\"; baton writes it to last_error of the node.";
        return Err(AdminError::bad(text));
    }
    let node = admin.node(&ident)?;
    let held = node.intent.as_ref().map(|intent| intent.id);
    let Some(intent) = request.intent.map(IntentId).or(held) else {
        let text = format!("Node {} is not locked.", node.id);
        return Err(AdminError::conflict(text));
    };
    let is_meant = |now: &NodeRecord| now.intent.as_ref().is_some_and(|held| held.id == intent);
    let broken = break_current(&admin, &identity, node.id, &request.reason, is_meant).await?;
    let (epoch, warning) = broken.ok_or_else(|| {
        let text = format!(
            "Node {} is not locked by intent {intent} any more.",
            node.id
        );
        AdminError::conflict(text)
    })?;
    Ok(JsonReply::of(&wire::LockBroken {
        node: node.id.0,
        epoch: epoch.0,
        warning,
    }))
}

/// Breaks the lock of a node if `is_meant` returns true for the node's record. Returns the node's
/// new epoch and a warning, or `None` if there was no such lock.
pub(super) async fn break_current(
    admin: &Admin,
    identity: &Identity,
    node: NodeId,
    reason: &str,
    is_meant: impl Fn(&NodeRecord) -> bool,
) -> Result<Option<(Epoch, Option<String>)>, AdminError> {
    // The command succeeds only if the node record still has the revision that was read. The
    // running operation can change the record in between, so retry.
    for _ in 0..ATTEMPTS_MAX {
        let decided = {
            let state = admin.ports.state.read();
            let now = state.node(node).filter(|now| is_meant(now));
            now.and_then(|now| {
                let command = admin.ports.rules.break_lock(&state, now, reason)?;
                let warning = RunningStep::of(now).and_then(|step| step.break_warning());
                Some((command, warning))
            })
        };
        let Some((command, warning)) = decided else {
            return Ok(None);
        };
        let command = Command::LockBreak(command);
        let command = attribution::command(&admin.ports.state, identity.user().as_deref(), command);
        match admin.ports.proposer.propose(command).await? {
            Applied::Done { epoch, .. } => return Ok(Some((epoch, warning))),
            Applied::Refused(Refusal::Moved { .. }) => {}
            Applied::Refused(other) => return Err(ApiError::refused(node, other).into()),
        }
    }
    let text = format!("Node {node} was modified concurrently; try again.");
    Err(AdminError::conflict(text))
}
