//! The emergency power-off when no majority of the conductors responds. The Bare Metal API is not
//! available then, so this module checks the policy and writes the audit log for each node.

use super::Admin;
use crate::admin::caller::Caller;
use crate::admin::error::AdminError;
use crate::admin::operations;
use crate::admin::rights::SET_POWER;
use crate::admin::typed::Lines;
use axum::http::StatusCode;
use baton_admin_types::BulkLine;
use baton_fleet::bulk::{Item, Limits};
use baton_model::node::record::NodeRecord;
use baton_model::port::cluster::{MemberReport, MemberRole};
use baton_model::precondition::Confirmation;
use baton_model::state::ClusterState;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The error of an emergency power-off that needs a majority.
pub(super) const NO_MAJORITY: &str = "This conductor cannot reach a majority of the conductors. To \
    switch the machines off from its local records, run `baton power off --emergency \
    --without-majority SELECTOR` on its host.";

/// The pause between two checks for a majority: about the time of an election.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// With a disk that takes this long for a write, the several commits of a power-off time out.
const HUNG_SYNC_MS: u64 = 2500;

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
    let can_commit = || can_commit(&admin.ports.cluster.report().members);
    let confirmed = async {
        while admin.ports.proposer.barrier().await.is_err() || !can_commit() {
            sleep(CHECK_INTERVAL).await;
        }
    };
    let limit = admin.ports.power_off.majority_timeout();
    timeout(limit, confirmed).await.is_ok()
}

/// Whether a majority of the voters is not known to be unreachable or to have a hung disk. A read
/// does not show that, because it needs no disk.
fn can_commit(members: &[MemberReport]) -> bool {
    let voters = members.iter().filter(|one| one.role != MemberRole::Learner);
    let working = voters.clone().filter(|voter| {
        let sync_ms = voter.health.as_ref().map_or(0, |health| health.sync_ms);
        voter.connection_error.is_none() && sync_ms < HUNG_SYNC_MS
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

/// Switches off those of `nodes` that the caller may switch.
pub(super) fn start(
    caller: Caller,
    records: ClusterState,
    nodes: Vec<Arc<NodeRecord>>,
) -> Result<Lines<BulkLine>, AdminError> {
    let may_switch = |node: &Arc<NodeRecord>| caller.check(SET_POWER, node).is_ok();
    let (allowed, forbidden): (Vec<_>, Vec<_>) = nodes.into_iter().partition(may_switch);
    let nodes: Vec<_> = allowed.iter().map(|node| node.id).collect();
    let mut results = caller
        .admin
        .ports
        .power_off
        .start(records, &nodes)
        .into_iter();
    let user = caller.login();
    for node in nodes {
        tracing::warn!(%node, user = user.as_deref(), "a user requested a power-off without a majority");
    }
    let items = allowed
        .iter()
        .chain(&forbidden)
        .map(|node| Item::of(node, (node.id, results.next())));
    let (confirmed, limits) = (Confirmation::default(), Limits::EMERGENCY);
    let (operation, response) =
        operations::begin(&caller, "emergency-off", confirmed, limits, items.collect())?;
    tokio::spawn(operation.run_each(move |(node, result), runner| {
        let caller = caller.clone();
        async move {
            let audit = |status| caller.audit_local_off(node, status);
            let Some(result) = result else {
                audit(StatusCode::FORBIDDEN).await;
                return Err(format!("\"{SET_POWER}\" is disallowed by policy").into());
            };
            let result = result.await;
            audit(
                result
                    .as_ref()
                    .map_or(StatusCode::CONFLICT, |_| StatusCode::OK),
            )
            .await;
            let warning = result?.map_or_else(String::new, |text| format!(", but {text}"));
            runner.report(&format!("off without a majority{warning}"));
            Ok(())
        }
    }));
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::cluster::tests::member;

    #[test]
    fn a_voter_whose_disk_hangs_does_not_count_for_the_majority() {
        let mut members = [1, 2, 3].map(member);
        members[2].connection_error = Some("refused".into());
        assert!(can_commit(&members));
        members[0].health.get_or_insert_default().sync_ms = 60_000;
        assert!(!can_commit(&members));
    }
}
