//! Boots the deploy agents of the machines that wait for their turn in a deployment, and switches
//! those off again whose turn does not come (ADR 81).

use super::Deploy;
use crate::backend::{Backend, Request};
use crate::kind::{Kind, Next, Step, View};
use crate::places::Pace;
use crate::retry::Retries;
use crate::runner::{Origin, Runner};
use baton_model::node::early_boot;
use baton_model::node::intent::EarlyBoot;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::precondition::Confirmation;
use baton_model::rollout::Stage;
use futures_util::StreamExt as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

/// Five ramdisks a second take about 17 Gbit/s. More would slow the first machines down, for which
/// all others wait, and fewer would not have 1,000 agents running when those have succeeded.
const START_INTERVAL: Duration = Duration::from_millis(200);

/// How many early boots are ended at once. Each takes two entries of the log.
const ENDS_AT_ONCE: usize = 64;

/// Boots a machine if its deployment would begin without an inspection or a cleaning.
struct Start<'a>(&'a Deploy);

impl Kind for Start<'_> {
    type Stage = bool;
    const FIRST: bool = false;
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, is_sent: &bool, view: &View<'_>) -> Next<bool> {
        let first = || self.0.next(&Deploy::FIRST, view);
        Ok(
            match !is_sent && matches!(first()?, Step::Send(Request::SetInstance(_), _)) {
                true => Step::Send(Request::EarlyBoot(EarlyBoot::Start), true),
                false => Step::Done,
            },
        )
    }
}

fn has_booted_early(node: &NodeRecord) -> bool {
    Ramdisk::is_early(node) || early_boot::has_lock(node)
}

/// Runs until the deployment starts no further machine, and no machine waits with its agent. A
/// machine whose early boot fails boots at its turn, so no error is reported.
pub(crate) async fn run(
    backend: Arc<dyn Backend>,
    confirmed: Confirmation,
    deploy: &Deploy,
    pace: &dyn Pace,
) {
    let (machines, provided) = (pace.machines(), backend.provided());
    let runner = &Runner {
        backend,
        confirmed,
        origin: Origin::EarlyBoot,
    };
    let is = |position: usize, check: &dyn Fn(&NodeRecord) -> bool| {
        (runner.record(machines[position])).is_ok_and(|node| check(&node))
    };
    let is_waiting = |position: &usize| pace.stage(*position) == Stage::Waiting;
    // A former driver of a rollout can have booted some.
    let mut booted = Vec::from_iter((0..machines.len()).filter(|at| is(*at, &has_booted_early)));
    let mut rest = 0..if pace.widened() > 0 {
        machines.len()
    } else {
        0
    };
    // A wave takes four fifths of its limit, but is never narrower than its beginning.
    let early_max = runner
        .backend
        .deployments_max()
        .min(pace.widened() + pace.widened() / 4);
    let mut ticks = interval(START_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let is_running = pace.is_running() && runner.backend.stop_reason().is_none();
        let is_over = |position: &mut usize| match pace.stage(*position) {
            Stage::Waiting => !is_running,
            stage => !stage.is_in_progress(),
        };
        let mut unused = Vec::from_iter(booted.extract_if(.., is_over));
        unused.retain(|position| is(*position, &has_booted_early));
        let end = |position: usize| {
            let (node, request) = (machines[position], Request::EarlyBoot(EarlyBoot::End));
            async move { drop(runner.request(node, request, Retries::RESTART).await) }
        };
        let unused = futures_util::stream::iter(unused);
        unused.for_each_concurrent(ENDS_AT_ONCE, end).await;
        if !is_running && booted.is_empty() {
            return;
        }
        // Only the request of its deployment ends a possible stop.
        let can_boot = |node: &NodeRecord| {
            early_boot::is_possible(node, provided)
                && runner.backend.state().read().possible_stop(node).is_none()
        };
        // A machine that has its turn can still wait for a place among the site's deployments.
        let early = booted
            .iter()
            .filter(|at| is_waiting(at) || is(**at, &has_booted_early));
        if is_running
            && early.count() < early_max
            && let Some(position) = rest.find(|at| is_waiting(at) && is(*at, &can_boot))
        {
            drop(runner.run(machines[position], &Start(deploy)).await);
            booted.push(position);
        }
    }
}
