//! `/admin/v1/corrections`: the machines whose power state baton does not correct at present, and
//! an operator's decisions about them.
//!
//! In a correction, power sync powers a machine on or off to restore its recorded power state. A
//! node is *held* if its correction is suspended. An operator then either resumes the correction or
//! accepts the machine's actual state. Separately, an operator can suspend the corrections of all
//! nodes; that order is called a *hold*.

use super::digest::{self, Confirmed};
use super::error::AdminError;
use super::fleet::selected;
use super::trouble::held_for;
use super::typed::{JsonBody, JsonReply, JsonResult};
use super::{Admin, AdminState};
use crate::cluster::{attribution, scan};
use crate::http::identity::Identity;
use crate::http::out::time;
use axum::extract::State;
use baton_admin_types as wire;
use baton_model::command::Command;
use baton_model::corrections::{CorrectionsCommand, NODES_MAX};
use baton_model::ids::{NodeId, WallMs};
use baton_model::machine::Call;
use baton_model::node::held::{Held, HoldReason};
use baton_model::node::power::show;
use baton_model::node::protection::Fault;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::NodeRequest;
use baton_model::state::Attribute;
use futures_util::stream::{self, StreamExt as _};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Maximum number of held nodes in the report; `/admin/v1/fleet?select=held!=none` lists all held
/// nodes.
const LISTED_MAX: usize = 1000;

/// How long `resume` waits for BMCs that have been unreachable: enough for a login and a read.
const READ_WAIT: Duration = Duration::from_secs(5);
const READ_POLL: Duration = Duration::from_millis(100);
/// A circuit breaker also refuses users for a few seconds after each failure.
const READ_RETRY: Duration = Duration::from_secs(1);
/// As many calls as a conductor makes at once at first. That reads about 600 BMCs in `READ_WAIT`.
const IN_FLIGHT_MAX: usize = 128;

pub(super) fn held(held: &Held) -> wire::Held {
    wire::Held {
        expected: held.expected.to_string(),
        reason: held_for(held).as_str().into(),
        explanation: held_for(held).explanation().into(),
        since: time(held.since),
        fault: held.fault.clone(),
    }
}

/// Returns the operator's hold on all corrections.
fn hold_in_force(admin: &Admin) -> Option<wire::Hold> {
    let state = admin.ports.state.read();
    let hold = state.corrections().hold_at(admin.ports.env.clock.wall());
    hold.map(|hold| wire::Hold {
        reason: hold.reason.clone(),
        since: time(hold.since),
        until: hold.until.and_then(time),
    })
}

fn corrections(admin: &Admin) -> wire::Corrections {
    let state = admin.ports.state.copy();
    let (mut waiting, others): (Vec<&Arc<NodeRecord>>, Vec<_>) = state
        .nodes_with(Attribute::Held)
        .partition(|node| node.awaiting_decision().is_some());
    waiting.sort_by_cached_key(|node| node.label());
    let listed = waiting.iter().take(LISTED_MAX).map(|node| wire::HeldNode {
        name: node.label(),
        rack: node.rack(),
        power_state: node.power_state.map(|state| state.to_string()),
        held: node.awaiting_decision().map(held),
    });
    wire::Corrections {
        hold: hold_in_force(admin),
        braked: state.is_braked(),
        queued: state.nodes_with(Attribute::Queued).count(),
        unreachable: others
            .iter()
            .filter(|node| node.power_state.is_none())
            .count(),
        total: waiting.len(),
        nodes: listed.collect(),
    }
}

/// `GET /admin/v1/corrections`
pub(super) async fn report(State(admin): AdminState) -> JsonReply<wire::Corrections> {
    // Never cached: a decision without a selector applies to the nodes that wait at that moment.
    JsonReply::of(&scan::blocking(|| corrections(&admin)))
}

/// `POST /admin/v1/corrections/hold`
pub(super) async fn hold(
    State(admin): AdminState,
    body: JsonBody<wire::HoldRequest>,
) -> JsonResult<wire::HoldResult> {
    let request = body.parse(r#"{"reason": "<why>"}"#)?;
    if request.reason.trim().is_empty() || request.duration_s == Some(0) {
        let text = "A hold needs a reason, and its duration must not be zero.";
        return Err(AdminError::bad(text));
    }
    let start = admin.ports.env.clock.latest_wall();
    let until = |seconds: u32| WallMs(start.0.saturating_add(u64::from(seconds) * 1000));
    let command = CorrectionsCommand::Hold {
        reason: request.reason.into(),
        until: request.duration_s.map(until),
    };
    propose(&admin, None, command).await?;
    Ok(JsonReply::of(&wire::HoldResult {
        hold: hold_in_force(&admin),
    }))
}

async fn propose(
    admin: &Admin,
    user: Option<&str>,
    command: CorrectionsCommand,
) -> Result<(), AdminError> {
    // The reply needs no check, because the Raft state machine never refuses a
    // `CorrectionsCommand`. It only skips the nodes to which the command does not apply.
    let command = attribution::command(&admin.ports.state, user, Command::Corrections(command));
    admin.ports.proposer.propose(command).await?;
    Ok(())
}

/// Returns what a user confirms of a held node: the machine, and its expected power state.
fn key_of_node(node: &NodeRecord) -> String {
    let expected = node.held.as_ref().map(|held| held.expected);
    format!("{} {}", node.id, show(expected))
}

fn key_of_hold(hold: &wire::Hold) -> String {
    let since = hold.since.as_deref().unwrap_or_default();
    format!("{since} {}", hold.reason)
}

fn is_unreachable(node: &NodeRecord) -> bool {
    node.held.is_some() && node.fault == Some(Fault::Power)
}

/// Returns the held nodes with a power fault whose BMCs respond again. An operator resumes when the
/// power is back, and their next recovery read can be five minutes away.
async fn reachable_again(admin: &Admin, nodes: &[Arc<NodeRecord>]) -> BTreeSet<NodeId> {
    let unreachable = nodes.iter().filter(|node| is_unreachable(node));
    let all = BTreeSet::from_iter(unreachable.map(|node| node.id));
    // Only the read of a user passes an open circuit breaker, and then closes it.
    let read = |id| async move {
        let response = admin.request(id, NodeRequest::Ask(Call::ReadPower)).await;
        response.is_ok().then_some(id)
    };
    let mut found = BTreeSet::new();
    let rounds = async {
        loop {
            let mut reads = stream::iter(&all - &found)
                .map(read)
                .buffer_unordered(IN_FLIGHT_MAX);
            while let Some(id) = reads.next().await {
                found.extend(id);
            }
            if found == all {
                break;
            }
            sleep(READ_RETRY).await;
        }
    };
    timeout(READ_WAIT, rounds).await.ok();
    found
}

/// Has power sync end the power faults of these nodes, and waits for that.
async fn recover(admin: &Admin, mut left: BTreeSet<NodeId>) {
    let recovery = async {
        let sync = |id| async move { drop(admin.request(id, NodeRequest::SyncNow).await) };
        let nodes = stream::iter(left.clone());
        nodes.for_each_concurrent(IN_FLIGHT_MAX, sync).await;
        while !left.is_empty() {
            sleep(READ_POLL).await;
            let state = admin.ports.state.read();
            left.retain(|id| state.node(*id).is_some_and(|node| is_unreachable(node)));
        }
    };
    // The response names the nodes that are still unreachable.
    timeout(READ_WAIT, recovery).await.ok();
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Decision {
    Resume,
    Accept,
}

impl Decision {
    /// Returns the reason why this decision cannot be applied to the held node, or `None` if it
    /// can. `is_selected` means that the request has a selector.
    fn refusal(
        self,
        node: &NodeRecord,
        held: &Held,
        is_selected: bool,
        reachable: &BTreeSet<NodeId>,
    ) -> Option<String> {
        let is_restored = held.reason == HoldReason::Restore;
        Some(match (self, &held.fault) {
            (Self::Accept, _) if is_selected || !is_restored => return None,
            (Self::Resume, _) if node.can_resume() => return None,
            _ if is_restored => {
                "it may be in use since the backup; check it, then accept it with a selector".into()
            }
            (_, Some(fault)) => format!("hardware fault: {fault}"),
            _ if node.has_other_machine() => "its BMC address leads to another machine".into(),
            _ if reachable.contains(&node.id) => return None,
            _ if node.power_state.is_none() => "its BMC does not respond yet".into(),
            _ => "it is in maintenance".into(),
        })
    }

    async fn run(
        self,
        admin: &Admin,
        user: Option<&str>,
        body: &JsonBody<wire::DecisionRequest>,
    ) -> JsonResult<wire::DecisionResult> {
        let request = body.parse(r#"{} or {"select": "<selector>"}"#)?;
        admin.ports.proposer.barrier().await?;
        let is_selected = request.select.is_some();
        let select = request.select.as_deref().unwrap_or("*");
        let confirmed = Confirmed::new(request.digest.as_deref())?;
        let is_confirmed =
            |node: &Arc<NodeRecord>| node.held.is_some() && confirmed.has(key_of_node(node));
        let selection = || {
            let (mut nodes, _) = selected(admin, select)?;
            scan::blocking(|| nodes.retain(is_confirmed));
            Ok::<_, AdminError>(nodes)
        };
        let mut reachable = match self {
            Self::Resume => reachable_again(admin, &selection()?).await,
            Self::Accept => BTreeSet::new(),
        };
        // The end of a power fault can start a machine, so a dry run only counts these nodes.
        if !request.dry_run {
            recover(admin, std::mem::take(&mut reachable)).await;
        }
        let nodes = selection()?;
        let (mut taken, mut skipped) = (Vec::new(), Vec::new());
        scan::each(&nodes, |node| {
            let held = match self {
                // If a machine's power state cannot be read, `Accept` includes its node only when
                // the request has a selector.
                Self::Accept if !is_selected => node.awaiting_decision(),
                // The node's correction is already running.
                Self::Resume if node.target_power_state.is_some() => None,
                _ => node.held.as_deref(),
            };
            match held.map(|held| self.refusal(node, held, is_selected, &reachable)) {
                Some(None) => taken.push(node),
                Some(Some(why)) => skipped.push(wire::SkippedNode {
                    name: node.label(),
                    why,
                }),
                None => {}
            }
            true
        });
        let hold = hold_in_force(admin).as_ref().map(key_of_hold);
        let hold = hold.filter(|key| self == Self::Resume && !is_selected && confirmed.has(key));
        let ends_hold = hold.is_some();
        if !request.dry_run {
            if ends_hold {
                propose(admin, user, CorrectionsCommand::EndHold).await?;
            }
            for ids in scan::blocking(|| batches(&taken)) {
                let command = match self {
                    Self::Resume => CorrectionsCommand::Resume(ids),
                    Self::Accept => CorrectionsCommand::Accept(ids),
                };
                propose(admin, user, command).await?;
            }
            admin.problems.clear().await;
        }
        Ok(scan::blocking(|| {
            let keys = taken.iter().map(|node| key_of_node(node)).chain(hold);
            JsonReply::of(&wire::DecisionResult {
                digest: request.dry_run.then(|| digest::of(keys)),
                names: taken.iter().map(|node| node.label()).collect(),
                skipped,
                ends_hold,
                hold: hold_in_force(admin),
            })
        }))
    }
}

/// Splits nodes into the batches of one command each. Every conductor writes all records of a batch
/// at once, and needs several times their size in memory for that.
fn batches(nodes: &[&Arc<NodeRecord>]) -> Vec<Vec<NodeId>> {
    /// As much as the store writes at once otherwise.
    const BYTES_MAX: usize = 4 << 20;
    let (mut batches, mut bytes) = (Vec::<Vec<NodeId>>::new(), 0);
    for node in nodes {
        let size = serde_json::to_vec(node).map_or(0, |json| json.len());
        bytes += size;
        match batches.last_mut() {
            Some(batch) if batch.len() < NODES_MAX && bytes <= BYTES_MAX => batch.push(node.id),
            _ => {
                batches.push(vec![node.id]);
                bytes = size;
            }
        }
    }
    batches
}

/// `POST /admin/v1/corrections/resume`
pub(super) async fn resume(
    State(admin): AdminState,
    identity: Identity,
    body: JsonBody<wire::DecisionRequest>,
) -> JsonResult<wire::DecisionResult> {
    Decision::Resume
        .run(&admin, identity.user().as_deref(), &body)
        .await
}

/// `POST /admin/v1/corrections/accept`
pub(super) async fn accept(
    State(admin): AdminState,
    identity: Identity,
    body: JsonBody<wire::DecisionRequest>,
) -> JsonResult<wire::DecisionResult> {
    Decision::Accept
        .run(&admin, identity.user().as_deref(), &body)
        .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::WallMs;

    #[test]
    fn a_batch_is_limited_in_nodes_and_in_bytes() {
        let lengths = |count: usize, bytes: usize| {
            let mut node = NodeRecord::new(NodeId(uuid::Uuid::nil()), "ipmi".into(), WallMs(0));
            node.last_error = Some("x".repeat(bytes).into());
            Vec::from_iter(batches(&vec![&Arc::new(node); count]).iter().map(Vec::len))
        };
        assert_eq!(lengths(NODES_MAX + 1, 0), [NODES_MAX, 1]);
        assert_eq!(lengths(7, 1 << 20), [3, 3, 1]);
    }
}
