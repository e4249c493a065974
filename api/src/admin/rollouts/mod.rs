//! `/admin/v1/rollouts`: shows, pauses, resumes and cancels rollouts. A rollout runs a baseline on
//! many machines; `baton_model::rollout` has its stored state and its decisions.

pub(super) mod create;
pub(super) mod driver;

use super::error::{AdminError, AdminResult};
use super::fleet::name;
use super::{Admin, AdminState};
use crate::http::error::ApiError;
use crate::http::out::time;
use crate::http::reply::Reply;
use axum::extract::{Path, Query, State};
use baton_model::command::{Command, Reply as Applied};
use baton_model::ids::NodeId;
use baton_model::rollout::{Machine, Order, Rollout, RolloutCommand, Rollouts, decide};
use serde::Deserialize;
use serde_json::{Value, json};

/// The path of the collection.
pub(super) const PATH: &str = "/admin/v1/rollouts";

fn summary(rollouts: &Rollouts, rollout: &Rollout) -> Value {
    let (counts, settings) = (rollouts.counts(rollout.id), &rollout.settings);
    json!({
        "id": rollout.id, "runbook": settings.runbook, "status": rollouts.status(rollout), "user": settings.user,
        "at_once": settings.at_once, "per_rack": settings.per_rack, "failures": settings.failures,
        "total": counts.total, "waiting": counts.waiting, "running": counts.running, "done": counts.done, "failed": counts.failed,
        "created_at": time(rollout.created_at), "updated_at": time(rollout.updated_at),
    })
}

impl Admin {
    /// Returns the id and the summary of the rollout with the id `ident`.
    fn rollout(&self, ident: &str) -> Result<(u32, Value), AdminError> {
        let state = self.ports.state.read();
        let rollout = ident.parse().ok().and_then(|id| state.rollouts().get(id));
        let missing = || AdminError::not_found(format!("There is no rollout {ident}."));
        let rollout = rollout.ok_or_else(missing)?;
        Ok((rollout.id, summary(state.rollouts(), rollout)))
    }

    async fn change_rollouts(&self, command: RolloutCommand) -> Result<(), AdminError> {
        let command = Command::Rollout(command);
        match self.ports.proposer.propose(command).await? {
            Applied::Done { .. } => Ok(()),
            Applied::Refused(refusal) => Err(ApiError::refused(NodeId::default(), refusal).into()),
        }
    }
}

/// `GET /admin/v1/rollouts`
pub(super) async fn list(State(admin): AdminState) -> Reply {
    let state = admin.ports.state.read();
    let all = state.rollouts().iter().rev();
    let all: Value = all.map(|one| summary(state.rollouts(), one)).collect();
    let driver = decide::driver(&state).map(|id| state.host_of(id));
    drop(state);
    Reply::of(&json!({"conductor": driver, "rollouts": all}))
}

/// Which machines a response lists.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Listed {
    /// Those that are in progress or have failed.
    #[default]
    #[serde(skip_deserializing)]
    Notable,
    All,
    None,
}

/// Query parameters.
#[derive(Deserialize)]
pub(super) struct RolloutQuery {
    #[serde(default)]
    machines: Listed,
}

/// `GET /admin/v1/rollouts/{rollout}`
pub(super) async fn show(
    State(admin): AdminState,
    Path(ident): Path<String>,
    Query(query): Query<RolloutQuery>,
) -> AdminResult {
    let (id, mut shown) = admin.rollout(&ident)?;
    let is_listed = |machine: &&Machine| match query.machines {
        Listed::Notable => machine.stage.is_in_progress() || machine.error.is_some(),
        Listed::All => true,
        Listed::None => false,
    };
    let machines: Vec<Machine> = {
        let state = admin.ports.state.read();
        let listed = state.rollouts().machines(id).filter(is_listed);
        listed.cloned().collect()
    };
    let row = |machine: Machine| {
        let id = machine.selected.node;
        let node = admin.ports.state.read().node(id).map(|node| name(node));
        let node = node.unwrap_or_else(|| id.to_string().into());
        json!({"name": node, "stage": machine.stage.as_str(), "since": time(machine.since), "error": machine.error})
    };
    shown["machines"] = machines.into_iter().map(row).collect();
    Ok(Reply::of(&shown))
}

/// `POST /admin/v1/rollouts/{rollout}/pause`, `…/resume` and `…/cancel`
pub(super) async fn order(
    State(admin): AdminState,
    Path(ident): Path<String>,
    order: Order,
) -> AdminResult {
    admin.ports.proposer.barrier().await?;
    let (id, _) = admin.rollout(&ident)?;
    let command = RolloutCommand::Order(id, order);
    admin.change_rollouts(command).await?;
    Ok(Reply::of(&admin.rollout(&ident)?.1))
}
