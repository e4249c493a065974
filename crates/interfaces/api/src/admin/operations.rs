//! Starts the fleet operations that run for a client, and lists them.

use super::AdminState;
use super::caller::Caller;
use super::error::AdminError;
use crate::admin::typed::{JsonReply, Lines};
use crate::http::out::time;
use axum::extract::State;
use axum::http::StatusCode;
use baton_admin_types::{BulkLine, ClientOperation, Operations};
use baton_fleet::backend::Backend as _;
use baton_fleet::bulk::{Item, Limits, Operation};
use baton_model::port::power::OperationReport;
use baton_model::precondition::Confirmation;
use baton_model::rollout::Counts;
use futures_util::stream::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// Maximum number of operations that a conductor runs for clients. It suffices for a few operators
/// whose scripts run one `baton power` per machine of a rack. An emergency is never refused.
const RUNNING_MAX: usize = 1024;

type Entry = (OperationReport, watch::Receiver<Counts>);

/// The operations that this conductor runs for clients.
#[derive(Default)]
pub(super) struct Running(Mutex<Vec<Entry>>);

impl Running {
    pub(super) fn reports(&self) -> Vec<OperationReport> {
        let report = |(first, counts): &Entry| OperationReport {
            counts: *counts.borrow(),
            ..first.clone()
        };
        self.lock().iter().map(report).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Entry>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|(_, counts)| counts.has_changed().is_ok());
        all
    }
}

/// Registers an operation. Returns it, for a task to run, and the response that reports it.
pub(super) fn begin<T>(
    caller: &Caller,
    kind: &str,
    confirmed: Confirmation,
    limits: Limits,
    items: Vec<Item<T>>,
) -> Result<(Operation<T>, Lines<BulkLine>), AdminError> {
    let mut running = caller.admin.operations.lock();
    if running.len() >= RUNNING_MAX && !limits.is_emergency {
        let text = "This conductor runs too many bulk actions.";
        return Err(AdminError::new(StatusCode::SERVICE_UNAVAILABLE, text));
    }
    let (operation, mut lines) = Operation::new(Arc::new(caller.clone()), confirmed, limits, items);
    let report = OperationReport {
        kind: kind.into(),
        user: caller.login(),
        since: caller.now(),
        counts: Counts::default(),
    };
    running.push((report, operation.counts()));
    let lines = poll_fn(move |context| lines.poll_recv(context));
    Ok((operation, Lines::of(lines)))
}

/// `GET /admin/v1/operations`
pub(super) async fn list(State(admin): AdminState) -> JsonReply<Operations> {
    let mut operations = Vec::new();
    for (conductor, report) in admin.ports.power.everywhere(0).await {
        for one in report.map(|report| report.operations).unwrap_or_default() {
            let Counts {
                total,
                waiting,
                running,
                done,
                failed,
                ..
            } = one.counts;
            operations.push(ClientOperation {
                conductor: admin.ports.state.read().host_of(conductor),
                kind: one.kind,
                user: one.user,
                total,
                waiting,
                running,
                done,
                failed,
                created_at: time(one.since),
            });
        }
    }
    JsonReply::of(&Operations { operations })
}
