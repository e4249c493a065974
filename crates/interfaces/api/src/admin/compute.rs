//! Admin reports on power events, which tell Nova that a machine was powered on or off. An event is
//! in one of three states: delivered, pending (in the queue called the outbox), or a dead letter. A
//! dead letter is a failed event that is not retried automatically.

use super::error::AdminError;
use super::typed::{JsonBody, JsonReply, JsonResult};
use super::{Admin, AdminState};
use crate::cluster::scan::{self, blocking};
use crate::http::out::time;
use axum::extract::State;
use baton_admin_types as wire;
use baton_model::command::{Command, DecideDeadLetters, Decision, Refusal, Reply as Applied};
use baton_model::ids::WallMs;
use baton_model::outbox::{EventStatus, NAMED_MAX, OutboxEvent};
use baton_model::state::ClusterState;
use uuid::Uuid;

/// Maximum number of events in a list, the oldest first.
const EVENTS_MAX: usize = 1000;

fn event(event: &OutboxEvent, now: WallMs) -> wire::PowerEvent {
    let (status, at, reason) = match event.status {
        EventStatus::Waiting => ("waiting", None, None),
        EventStatus::Delivered { at, how } => ("told", Some(at), Some(how.as_str().to_owned())),
        EventStatus::Dead { at, reason } => ("dead", Some(at), Some(reason.to_string())),
    };
    wire::PowerEvent {
        instance: event.instance,
        status: status.into(),
        change: Some(wire::PowerChange {
            node: event.node.0,
            power_state: event.state.to_string(),
            cause: event.cause.as_str().into(),
            changed_at: time(event.at),
            age_ms: now.0.saturating_sub(event.at.0),
            status_at: at.and_then(time),
            status_reason: reason,
        }),
    }
}

/// Describes the latest power event of an instance.
pub(super) fn last_event(state: &ClusterState, instance: Uuid) -> wire::PowerEvent {
    match state.event_of(instance) {
        Some(known) => event(known, known.at),
        None => wire::PowerEvent {
            instance,
            status: "nothing to tell yet".into(),
            change: None,
        },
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
pub(super) async fn report(State(admin): AdminState) -> JsonReply<wire::Compute> {
    let now = admin.ports.env.clock.wall();
    let here = admin.ports.notifier.stats();
    let state = admin.ports.state.copy();
    JsonReply::of(&wire::Compute {
        sending: admin.ports.notifier.is_sending(),
        waiting: state.outbox_len(),
        oldest_age_ms: oldest_age_ms(&state, now),
        dead: blocking(|| state.dead_letters().count()),
        here: wire::Notifier {
            waiting: here.depth,
            oldest_age_ms: here.oldest.as_millis(),
            in_flight: here.in_flight,
            requests: here.requests,
            accepted: here.accepted,
            rejected: here.rejected,
            failed: here.failed,
            repeated: here.repeated,
            results: here.results,
            last_error: here.last_error,
            pause_ms: here.pause.as_millis(),
            batch_max: here.batch_cap,
        },
    })
}

fn list<'a>(
    events: impl Iterator<Item = &'a OutboxEvent>,
    now: WallMs,
) -> JsonReply<wire::PowerEvents> {
    let mut events: Vec<&OutboxEvent> = events.collect();
    let total = events.len();
    events.sort_by_key(|event| event.seq);
    events.truncate(EVENTS_MAX);
    let events = events.into_iter().map(|one| event(one, now)).collect();
    JsonReply::of(&wire::PowerEvents { total, events })
}

/// `GET /admin/v1/compute/waiting`, the oldest first.
pub(super) async fn waiting(State(admin): AdminState) -> JsonReply<wire::PowerEvents> {
    let now = admin.ports.env.clock.wall();
    blocking(|| list(admin.ports.state.copy().outbox(), now))
}

/// `GET /admin/v1/compute/dead`, the oldest first.
pub(super) async fn dead(State(admin): AdminState) -> JsonReply<wire::PowerEvents> {
    let now = admin.ports.env.clock.wall();
    blocking(|| list(admin.ports.state.copy().dead_letters(), now))
}

/// `POST /admin/v1/compute/dead/resend`.
pub(super) async fn resend(
    State(admin): AdminState,
    body: JsonBody<wire::DeadLetterRequest>,
) -> JsonResult<wire::DeadLetterResult> {
    decide(&admin, &body, Decision::Resend).await
}

/// `POST /admin/v1/compute/dead/drop`.
pub(super) async fn drop_dead(
    State(admin): AdminState,
    body: JsonBody<wire::DeadLetterRequest>,
) -> JsonResult<wire::DeadLetterResult> {
    decide(&admin, &body, Decision::Drop).await
}

async fn decide(
    admin: &Admin,
    body: &JsonBody<wire::DeadLetterRequest>,
    decision: Decision,
) -> JsonResult<wire::DeadLetterResult> {
    let example = r#"{"instances": [<instance>, …]} or {"instances": "all"}"#;
    let request = body.parse(example)?;
    let dead: Vec<Uuid> = blocking(|| {
        let state = admin.ports.state.copy();
        let is_meant = |instance: &Uuid| match &request.instances {
            wire::Instances::All => true,
            wire::Instances::These(these) => these.contains(instance),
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
    Ok(JsonReply::of(&wire::DeadLetterResult { instances: dead }))
}
