//! Admin reports on power events, which tell Nova that a machine was powered on or off. An event is
//! in one of three states: delivered, pending (in the queue called the outbox), or a dead letter. A
//! dead letter is a failed event that is not retried automatically.

use super::error::{AdminError, AdminResult};
use super::{Admin, AdminState};
use crate::cluster::scan::{self, blocking};
use crate::http::out::time;
use crate::http::reply::Reply;
use axum::extract::State;
use baton_model::command::{Command, DecideDeadLetters, Decision, Refusal, Reply as Applied};
use baton_model::ids::WallMs;
use baton_model::outbox::{EventStatus, NAMED_MAX, OutboxEvent};
use baton_model::state::ClusterState;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

/// Maximum number of events in a list, the oldest first.
const EVENTS_MAX: usize = 1000;

fn event(event: &OutboxEvent, now: WallMs) -> Value {
    let (status, at, reason) = match event.status {
        EventStatus::Waiting => ("waiting", None, None),
        EventStatus::Delivered { at, how } => ("told", Some(at), Some(how.as_str().to_owned())),
        EventStatus::Dead { at, reason } => ("dead", Some(at), Some(reason.to_string())),
    };
    json!({
        "instance": event.instance,
        "node": event.node,
        "power_state": event.state,
        "cause": event.cause.as_str(),
        "changed_at": time(event.at),
        "age_ms": now.0.saturating_sub(event.at.0),
        "status": status,
        "status_at": at.and_then(time),
        "status_reason": reason,
    })
}

/// Describes the latest power event of an instance.
pub(super) fn last_event(state: &ClusterState, instance: Uuid) -> Value {
    match state.event_of(instance) {
        Some(known) => event(known, known.at),
        None => json!({"instance": instance, "status": "nothing to tell yet"}),
    }
}

/// Returns the age of the oldest pending event.
pub(super) fn oldest_age_ms(state: &ClusterState, now: WallMs) -> Option<u64> {
    let mut oldest = None;
    scan::each(state.outbox(), |event| {
        oldest = oldest.max(Some(now.0.saturating_sub(event.at.0)));
        true
    });
    oldest
}

/// `GET /admin/v1/compute`: the pending events of the whole cluster, and the statistics of this
/// conductor's notifier (the actor that sends the events).
pub(super) async fn report(State(admin): AdminState) -> Reply {
    let now = admin.ports.env.clock.wall();
    let here = admin.ports.notifier.stats();
    let state = admin.ports.state.copy();
    Reply::of(&json!({
        "sending": admin.ports.notifier.is_sending(),
        "waiting": state.outbox_len(),
        "oldest_age_ms": oldest_age_ms(&state, now),
        "dead": blocking(|| state.dead_letters().count()),
        "here": {
            "waiting": here.depth,
            "oldest_age_ms": here.oldest.as_millis(),
            "in_flight": here.in_flight,
            "requests": here.requests,
            "accepted": here.accepted,
            "rejected": here.rejected,
            "failed": here.failed,
            "repeated": here.repeated,
            "results": here.results,
            "last_error": here.last_error,
            "pause_ms": here.pause.as_millis(),
            "batch_max": here.batch_cap,
        },
    }))
}

fn list<'a>(events: impl Iterator<Item = &'a OutboxEvent>, now: WallMs) -> Reply {
    let mut events: Vec<&OutboxEvent> = events.collect();
    let total = events.len();
    events.sort_by_key(|event| event.seq);
    events.truncate(EVENTS_MAX);
    let events: Vec<Value> = events.into_iter().map(|one| event(one, now)).collect();
    Reply::of(&json!({"total": total, "events": events}))
}

/// `GET /admin/v1/compute/waiting`, the oldest first.
pub(super) async fn waiting(State(admin): AdminState) -> Reply {
    let now = admin.ports.env.clock.wall();
    blocking(|| list(admin.ports.state.copy().outbox(), now))
}

/// `GET /admin/v1/compute/dead`, the oldest first.
pub(super) async fn dead(State(admin): AdminState) -> Reply {
    let now = admin.ports.env.clock.wall();
    blocking(|| list(admin.ports.state.copy().dead_letters(), now))
}

/// The body of a request to resend or drop dead letters.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DeadLetterRequest {
    /// A list of instance UUIDs, or the string `all`.
    instances: Instances,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Instances {
    These(Vec<Uuid>),
    All(All),
}

#[derive(Deserialize)]
enum All {
    #[serde(rename = "all")]
    All,
}

/// `POST /admin/v1/compute/dead/resend`.
pub(super) async fn resend(State(admin): AdminState, body: Bytes) -> AdminResult {
    decide(&admin, &body, Decision::Resend).await
}

/// `POST /admin/v1/compute/dead/drop`.
pub(super) async fn drop_dead(State(admin): AdminState, body: Bytes) -> AdminResult {
    decide(&admin, &body, Decision::Drop).await
}

async fn decide(admin: &Admin, body: &Bytes, decision: Decision) -> AdminResult {
    let example = r#"{"instances": [<instance>, …]} or {"instances": "all"}"#;
    let request: DeadLetterRequest = AdminError::parse(body, example)?;
    let dead: Vec<Uuid> = blocking(|| {
        let state = admin.ports.state.copy();
        let is_meant = |instance: &Uuid| match &request.instances {
            Instances::All(All::All) => true,
            Instances::These(these) => these.contains(instance),
        };
        let all = state.dead_letters().map(|event| event.instance);
        all.filter(is_meant).collect()
    });
    for instances in dead.chunks(NAMED_MAX) {
        let command = Command::DeadLetters(DecideDeadLetters {
            instances: instances.to_vec(),
            decision,
        });
        if let Applied::Refused(refusal) = admin.ports.proposer.propose(command).await? {
            let text = format!("Could not change the failed events: {refusal:?}");
            debug_assert!(matches!(refusal, Refusal::SessionOver), "{text}");
            return Err(AdminError::conflict(text));
        }
    }
    Ok(Reply::of(&json!({"instances": dead})))
}
