//! The emergency power-off when no majority of the conductors responds. The Bare Metal API is not
//! available then, so this module checks the policy and writes the audit log for each node.

use super::Admin;
use crate::admin::caller::Caller;
use crate::admin::error::AdminError;
use crate::admin::rights::SET_POWER;
use crate::cluster::scan::blocking;
use axum::http::StatusCode;
use baton_fleet::bulk::Operation;
use baton_fleet::kind::Failure;
use baton_fleet::kinds::{Action, Arguments};
use baton_fleet::runner::Runner;
use baton_model::ids::NodeId;
use baton_model::port::BoxFuture;
use baton_model::port::cluster::{MemberReport, MemberRole, SLOW_SYNC_MS};
use baton_model::port::emergency::PowerOffResult;
use futures_util::future::{FutureExt, Shared};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// The error of an emergency power-off that needs a majority.
pub(super) const NO_MAJORITY: &str = "This conductor cannot reach a majority of the conductors. To \
    switch the machines off from its local records, run `baton power off --emergency \
    --without-majority SELECTOR` on its host.";

/// The pause between two checks for a majority: about the time of an election.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// With a disk that takes this long for a write, the commits of a power-off are not worth
/// waiting for.
const HUNG_SYNC_MS: u64 = 2500;

/// How long a power-off that may act alone waits for slow disks. With the 3 s in which it stores
/// itself, it then reaches the BMCs within 10 s.
const ORDINARY_MAX: Duration = Duration::from_secs(5);

/// Whether this conductor has to act alone. Fails if others would undo its power-off.
pub(super) async fn lacks_majority(admin: &Admin) -> Result<bool, AdminError> {
    let Some(hosts) = admin.ports.records.majority_elsewhere().await else {
        return Ok(!has_majority(admin).await);
    };
    let text = format!(
        "No machine was switched. This conductor is read-only, and the others would start the \
         machines again. Run the same command on {}.",
        hosts.join(" or ")
    );
    Err(AdminError::new(StatusCode::SERVICE_UNAVAILABLE, text))
}

/// Whether a majority confirms the records of this conductor and can store changes, at once or
/// after an election.
async fn has_majority(admin: &Admin) -> bool {
    let can_commit = || can_commit(&admin.ports.cluster.report().members, HUNG_SYNC_MS);
    let confirmed = async {
        while admin.ports.proposer.barrier().await.is_err() || !can_commit() {
            sleep(CHECK_INTERVAL).await;
        }
    };
    let limit = admin.ports.power_off.majority_timeout();
    timeout(limit, confirmed).await.is_ok()
}

/// Whether a majority of the voters is not known to be unreachable or to have so slow a disk. A
/// read does not show that, because it needs no disk.
fn can_commit(members: &[MemberReport], sync_ms_max: u64) -> bool {
    let voters = members.iter().filter(|one| one.role != MemberRole::Learner);
    let working = voters.clone().filter(|voter| {
        let sync_ms = voter.health.as_ref().map_or(0, |health| health.sync_ms);
        voter.connection_error.is_none() && sync_ms < sync_ms_max
    });
    working.count() * 2 > voters.count()
}

/// Returns when the majority is lost.
pub(super) async fn until_lost(admin: &Admin) {
    loop {
        sleep(CHECK_INTERVAL).await;
        if !has_majority(admin).await {
            return;
        }
    }
}

/// Returns when a power-off that was requested at `since` has waited long enough for the cluster.
async fn until_too_slow(admin: &Admin, since: Instant) {
    let slow_disks = async {
        sleep_until(since + ORDINARY_MAX).await;
        while can_commit(&admin.ports.cluster.report().members, SLOW_SYNC_MS) {
            sleep(CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = slow_disks => {}
        () = until_lost(admin) => {}
    }
}

type LocalResults = BTreeMap<NodeId, Shared<BoxFuture<'static, PowerOffResult>>>;

/// Switches off those of `nodes` that the caller may switch.
async fn act_alone(caller: &Caller, nodes: BTreeSet<NodeId>) -> LocalResults {
    let (ports, user) = (&caller.admin.ports, caller.login());
    let records = ports.records.newest().await;
    blocking(|| {
        let may_switch = |id: &NodeId| {
            records
                .node(*id)
                .is_none_or(|node| caller.check(SET_POWER, node).is_ok())
        };
        let nodes = Vec::from_iter(nodes.into_iter().filter(may_switch));
        let results = ports.power_off.start(records, &nodes);
        for node in &nodes {
            tracing::warn!(%node, user = user.as_deref(), "a user requested a power-off without a majority");
        }
        nodes
            .into_iter()
            .zip(results.into_iter().map(FutureExt::shared))
            .collect()
    })
}

async fn report(
    caller: &Caller,
    runner: &Runner,
    node: NodeId,
    results: &LocalResults,
) -> Result<(), Failure> {
    let Some(result) = results.get(&node) else {
        caller.audit_local_off(node, StatusCode::FORBIDDEN).await;
        return Err(format!("\"{SET_POWER}\" is disallowed by policy").into());
    };
    let result = result.clone().await;
    let status = result
        .as_ref()
        .map_or(StatusCode::CONFLICT, |_| StatusCode::OK);
    caller.audit_local_off(node, status).await;
    let warning = result?.map_or_else(String::new, |text| format!(", but {text}"));
    runner.report(&format!("off without a majority{warning}"));
    Ok(())
}

/// Runs a power-off that may act alone. It uses the cluster first if `ordinary_since` has the time
/// of the request, and then switches all machines that are left in one batch.
pub(super) async fn run(
    caller: &Caller,
    operation: Operation<NodeId>,
    nodes: BTreeSet<NodeId>,
    arguments: &Arguments,
    ordinary_since: Option<Instant>,
) {
    let left = Mutex::new(nodes);
    let left = &|| left.lock().unwrap_or_else(PoisonError::into_inner);
    let alone = async {
        if let Some(since) = ordinary_since {
            until_too_slow(&caller.admin, since).await;
        }
        let nodes = std::mem::take(&mut *left());
        Arc::new(act_alone(caller, nodes).await)
    };
    let alone = &alone.boxed().shared();
    let each = operation.run_each(|node, runner| async move {
        let ordinary = Action::EmergencyOff.run(&runner, node, arguments);
        tokio::select! {
            biased;
            results = alone.clone() => report(caller, &runner, node, &results).await,
            result = ordinary, if ordinary_since.is_some() => {
                left().remove(&node);
                result
            }
        }
    });
    each.await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::cluster::tests::member;

    #[test]
    fn a_voter_whose_disk_hangs_does_not_count_for_the_majority() {
        let mut members = [1, 2, 3].map(member);
        members[2].connection_error = Some("refused".into());
        assert!(can_commit(&members, HUNG_SYNC_MS));
        members[0].health.get_or_insert_default().sync_ms = 60_000;
        assert!(!can_commit(&members, HUNG_SYNC_MS));
    }
}
