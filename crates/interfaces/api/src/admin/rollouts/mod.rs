//! `/admin/v1/rollouts`: shows, pauses, resumes and cancels rollouts.

pub(super) mod create;

use super::bulk::erasures;
use super::error::AdminError;
use super::{Admin, AdminState};
use crate::admin::typed::{JsonReply, JsonResult};
use crate::cluster::scan::blocking;
use crate::http::error::ApiError;
use crate::http::out::time;
use axum::extract::{Path, Query, State};
use baton_admin_types::{
    self as wire, ListedMachines, RolloutDetail, RolloutMachine, RolloutQuery, RolloutStatus,
};
use baton_model::command::{Command, Reply as Applied};
use baton_model::ids::NodeId;
use baton_model::mask::{Audience, mask};
use baton_model::rollout::{Machine, Order, Rollout, RolloutCommand, Rollouts, Status};
use serde_json::json;

/// The path of the collection.
pub(super) const PATH: &str = "/admin/v1/rollouts";

fn summary(rollouts: &Rollouts, rollout: &Rollout) -> wire::Rollout {
    let (counts, settings) = (rollouts.counts(rollout.id), &rollout.settings);
    let mut info = json!({"image_source": settings.deployment.as_ref().map(|one| &one.image)});
    mask(&mut info, Audience::Reader);
    let deployment = settings.deployment.as_ref();
    wire::Rollout {
        id: rollout.id,
        runbook: settings.runbook.clone(),
        erases: settings.erases,
        image: info["image_source"].as_str().map(Into::into),
        deployment: deployment.map(|wanted| wire::RolloutDeployment {
            overwrite: wanted.overwrite,
            keep_data: wanted.keeps_data,
            raid: wanted.raid,
            canary: wanted.canary,
            wait_minutes: wanted.wait_minutes,
            widened: (settings.widened > 0).then_some(settings.widened),
        }),
        status: match rollouts.status(rollout) {
            Status::Running => RolloutStatus::Running,
            Status::Paused => RolloutStatus::Paused,
            Status::Stopped => RolloutStatus::Stopped,
            Status::Cancelled => RolloutStatus::Cancelled,
            Status::Finished => RolloutStatus::Finished,
        },
        user: settings.user.clone(),
        at_once: settings.at_once,
        per_rack: settings.per_rack,
        failures: settings.failures,
        total: counts.total,
        waiting: counts.waiting,
        running: counts.running,
        done: counts.done,
        failed: counts.failed,
        skipped: Some(counts.failed.saturating_sub(counts.counted)),
        created_at: time(rollout.created_at),
        updated_at: time(rollout.updated_at),
    }
}

impl Admin {
    /// Returns the summary of the rollout with the id `ident`.
    fn rollout(&self, ident: &str) -> Result<wire::Rollout, AdminError> {
        let state = self.ports.state.read();
        let rollout = ident.parse().ok().and_then(|id| state.rollouts().get(id));
        let missing = || AdminError::not_found(format!("There is no rollout {ident}."));
        let rollout = rollout.ok_or_else(missing)?;
        Ok(summary(state.rollouts(), rollout))
    }

    fn stage_times_of(&self, id: u32) -> Option<Vec<wire::StageTime>> {
        let state = self.ports.state.copy();
        let rollout = state.rollouts().get(id)?;
        let nodes = state.rollouts().machines(id).map(|one| one.selected.node);
        let during = rollout.created_at..=rollout.updated_at;
        Some(self.stage_times.summary(&nodes.collect(), during))
    }

    fn erasures_of(&self, id: u32) -> Option<Vec<wire::Erasure>> {
        let state = self.ports.state.copy();
        let rollout = state.rollouts().get(id)?;
        Some(blocking(|| erasures::of_rollout(&state, rollout)))
    }

    /// Pauses the running rollouts of a user, and returns their ids.
    pub(super) async fn pause_rollouts_of(&self, user: &str) -> Result<Vec<u32>, AdminError> {
        let state = self.ports.state.copy();
        let rollouts = state.rollouts();
        let ids: Vec<u32> = (rollouts.iter())
            .filter(|one| one.settings.user.as_deref() == Some(user))
            .filter(|one| rollouts.status(one) == Status::Running)
            .map(|one| one.id)
            .collect();
        for id in &ids {
            // It is refused only if the rollout has ended meanwhile.
            let pause = Command::Rollout(RolloutCommand::Order(*id, Order::Pause));
            self.ports.proposer.propose(pause).await?;
        }
        Ok(ids)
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
pub(super) async fn list(State(admin): AdminState) -> JsonReply<wire::Rollouts> {
    let state = admin.ports.state.read();
    let all = state.rollouts().iter().rev();
    let rollouts = all.map(|one| summary(state.rollouts(), one)).collect();
    let conductor = baton_fleet::rollouts::driver(&state).map(|id| state.host_of(id));
    drop(state);
    JsonReply::of(&wire::Rollouts {
        conductor,
        rollouts,
    })
}

/// `GET /admin/v1/rollouts/{rollout}`
pub(super) async fn show(
    State(admin): AdminState,
    Path(ident): Path<String>,
    Query(query): Query<RolloutQuery>,
) -> JsonResult<RolloutDetail> {
    let rollout = admin.rollout(&ident)?;
    let is_listed = |machine: &&Machine| match query.machines {
        None => machine.stage.is_in_progress() || machine.error.is_some(),
        Some(ListedMachines::All) => true,
        Some(ListedMachines::None) => false,
    };
    let machines: Vec<Machine> = {
        let state = admin.ports.state.read();
        let listed = state.rollouts().machines(rollout.id).filter(is_listed);
        listed.cloned().collect()
    };
    let row = |machine: Machine| {
        let id = machine.selected.node;
        let node = admin.ports.state.read().node(id).map(|node| node.label());
        let node = node.unwrap_or_else(|| id.to_string().into());
        RolloutMachine {
            name: node,
            stage: machine.stage.as_str().to_owned(),
            since: time(machine.since),
            error: machine.error,
        }
    };
    let machines = machines.into_iter().map(row).collect();
    let has_times = rollout.image.is_some() && rollout.running == 0;
    let stages = has_times.then(|| admin.stage_times_of(rollout.id));
    let is_brief = matches!(query.machines, Some(ListedMachines::None));
    let has_records = rollout.erases && rollout.running == 0 && !is_brief;
    let erasures = has_records.then(|| admin.erasures_of(rollout.id));
    Ok(JsonReply::of(&RolloutDetail {
        erasures: erasures.flatten().unwrap_or_default(),
        rollout,
        machines,
        stages: stages.flatten().unwrap_or_default(),
    }))
}

/// `POST /admin/v1/rollouts/{rollout}/pause`, `…/resume` and `…/cancel`
pub(super) async fn order(
    State(admin): AdminState,
    Path(ident): Path<String>,
    order: Order,
) -> JsonResult<wire::Rollout> {
    admin.ports.proposer.barrier().await?;
    let id = admin.rollout(&ident)?.id;
    let command = RolloutCommand::Order(id, order);
    admin.change_rollouts(command).await?;
    Ok(JsonReply::of(&admin.rollout(&ident)?))
}
