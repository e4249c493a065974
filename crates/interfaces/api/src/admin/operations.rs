//! Starts the fleet operations that run for a client, lists them, and cancels them.

use super::caller::Caller;
use super::error::AdminError;
use super::rights::ADMIN;
use super::{Admin, AdminState};
use crate::admin::typed::{JsonReply, JsonResult, Lines};
use crate::http::identity::Identity;
use crate::http::out::time;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use baton_admin_types::{BulkLine, ClientOperation, Operations};
use baton_fleet::backend::Backend as _;
use baton_fleet::bulk::{Item, Limits, Operation};
use baton_model::ids::ConductorId;
use baton_model::port::admin::AdminCall;
use baton_model::port::power::OperationReport;
use baton_model::precondition::Confirmation;
use baton_model::rollout::Counts;
use futures_util::stream::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use tokio::sync::watch;

/// Maximum number of operations that a conductor runs for clients. It suffices for a few operators
/// whose scripts run one `baton power` per machine of a rack. An emergency is never refused.
const RUNNING_MAX: usize = 1024;

struct Entry {
    first: OperationReport,
    /// The channel closes when the operation ends.
    counts: watch::Receiver<Counts>,
    /// `None` for an emergency.
    cancellation: Option<Arc<OnceLock<Box<str>>>>,
}

/// The operations that this conductor runs for clients.
#[derive(Default)]
pub(super) struct Running(Mutex<Vec<Entry>>);

impl Running {
    pub(super) fn reports(&self) -> Vec<OperationReport> {
        let report = |Entry { first, counts, .. }: &Entry| OperationReport {
            counts: *counts.borrow(),
            ..first.clone()
        };
        self.lock().iter().map(report).collect()
    }

    /// An operation that has ended meanwhile is no error.
    pub(super) fn cancel(&self, id: u32, reason: Box<str>) -> Result<(), &'static str> {
        if let Some(entry) = self.lock().iter().find(|one| one.first.id == Some(id)) {
            let cancellation = entry.cancellation.as_ref();
            cancellation
                .ok_or("an emergency stop or a fence always runs to its end")?
                .get_or_init(|| reason);
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Entry>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|entry| entry.counts.has_changed().is_ok());
        all
    }
}

/// Lists an operation until the channel of `counts` closes.
pub(super) fn register(
    caller: &Caller,
    kind: &str,
    counts: watch::Receiver<Counts>,
    is_emergency: bool,
) {
    let ports = &caller.admin.ports;
    let first = OperationReport {
        kind: kind.into(),
        user: caller.login(),
        since: caller.now(),
        counts: Counts::default(),
        id: Some((ports.env.entropy.next_u64() >> 32) as u32),
    };
    let cancellation = (!is_emergency).then(|| Arc::clone(&caller.cancellation));
    caller.admin.operations.lock().push(Entry {
        first,
        counts,
        cancellation,
    });
}

/// Registers an operation. Returns it, for a task to run, and the response that reports it.
pub(super) fn begin<T>(
    caller: &Caller,
    kind: &str,
    confirmed: Confirmation,
    limits: Limits,
    items: Vec<Item<T>>,
) -> Result<(Operation<T>, Lines<BulkLine>), AdminError> {
    if caller.admin.operations.lock().len() >= RUNNING_MAX && !limits.is_emergency {
        let text = "This conductor runs too many bulk actions.";
        return Err(AdminError::new(StatusCode::SERVICE_UNAVAILABLE, text));
    }
    let (operation, mut lines) = Operation::new(Arc::new(caller.clone()), confirmed, limits, items);
    register(caller, kind, operation.counts(), limits.is_emergency);
    let lines = poll_fn(move |context| lines.poll_recv(context));
    Ok((operation, Lines::of(lines)))
}

async fn everywhere(admin: &Admin) -> impl Iterator<Item = (ConductorId, OperationReport)> + use<> {
    let reports = admin.ports.power.everywhere(0).await.into_iter();
    reports.flat_map(|(conductor, report)| {
        std::iter::repeat(conductor).zip(report.unwrap_or_default().operations)
    })
}

fn name_of(id: u32) -> String {
    format!("op-{id:08x}")
}

fn describe(admin: &Admin, conductor: ConductorId, one: OperationReport) -> ClientOperation {
    ClientOperation {
        conductor: admin.ports.state.read().host_of(conductor),
        id: one.id.map(name_of),
        kind: one.kind,
        user: one.user,
        total: one.counts.total,
        waiting: one.counts.waiting,
        running: one.counts.running,
        done: one.counts.done,
        failed: one.counts.failed,
        created_at: time(one.since),
    }
}

/// `GET /admin/v1/operations`
pub(super) async fn list(State(admin): AdminState) -> JsonReply<Operations> {
    let all = everywhere(&admin).await;
    let operations = all
        .map(|(conductor, one)| describe(&admin, conductor, one))
        .collect();
    JsonReply::of(&Operations { operations })
}

/// `POST /admin/v1/operations/{operation}/cancel`. Users can cancel their own operations.
pub(super) async fn cancel(
    State(admin): AdminState,
    identity: Identity,
    Path(name): Path<String>,
) -> JsonResult<ClientOperation> {
    let found = everywhere(&admin).await.find_map(|(conductor, one)| {
        Some((conductor, one.id.filter(|id| name_of(*id) == name)?, one))
    });
    let (conductor, operation, report) = found.ok_or_else(|| {
        AdminError::not_found(format!(
            "No conductor that responds runs the operation {name}."
        ))
    })?;
    let user = identity.user();
    if user.is_none() || user != report.user {
        ADMIN.check(&admin.ports.policy, &identity, false)?;
    }
    let reason = format!(
        "cancelled by {}",
        user.as_deref().unwrap_or("an administrator")
    )
    .into();
    let result = admin
        .call(conductor, AdminCall::Cancel { operation, reason })
        .await;
    result.map_err(|cause| AdminError::conflict(format!("Could not cancel {name}: {cause}.")))?;
    Ok(JsonReply::of(&describe(&admin, conductor, report)))
}
