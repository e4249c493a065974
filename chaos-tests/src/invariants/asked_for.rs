//! Checks that every power change has a cause.
//!
//! An intent is the lock on a node, together with a description of the operation that holds the
//! lock. Each BMC command must belong to an intent that the command's sender holds. Each intent
//! must either belong to a client's request, or restore the recorded power state of a machine.

use super::{moment, short};
use crate::farm::Received;
use crate::oracle::Version;
use crate::workload::{Call, ClientRequest, request_id};
use crate::world::World;
use baton_model::corrections::CorrectionsCommand;
use baton_model::ids::{NodeId, RequestId};
use baton_model::machine::PowerAction;
use baton_model::node::intent::{Intent, IntentKind};
use baton_model::node::power::PowerRequest;
use baton_model::node::record::NodeRecord;
use std::collections::BTreeMap;

pub(super) fn check(world: &World) -> Vec<String> {
    let calls: BTreeMap<RequestId, Call> = world
        .workload
        .history()
        .all()
        .into_iter()
        .map(|(number, call)| (request_id(number), call))
        .collect();
    let history = world.oracle().nodes();
    let mut wrong = Vec::new();
    for machine in world.farm().machines() {
        let versions = history
            .get(&machine.node)
            .map(Vec::as_slice)
            .unwrap_or_default();
        wrong.extend(unfounded_intents(world, machine.node, versions, &calls));
        let unfounded = machine
            .ledger
            .iter()
            .filter(|command| !is_covered(world, versions, command));
        wrong.extend(unfounded.map(|command| {
            format!(
                "machine {} was told `{}` at {} by conductor {} under epoch {:?}, without an open intent for it",
                short(machine.node),
                command.action,
                moment(command.arrived),
                command.from.host,
                command.epoch
            )
        }));
    }
    wrong
}

fn intent_of(version: &Version) -> Option<&Intent> {
    version.record.as_ref()?.intent.as_deref()
}

/// Reports intents that neither match a client's request nor restore the recorded power state.
fn unfounded_intents(
    world: &World,
    node: NodeId,
    versions: &[Version],
    calls: &BTreeMap<RequestId, Call>,
) -> Vec<String> {
    let before = std::iter::once(None).chain(versions.iter().map(Some));
    let mut wrong = Vec::new();
    for (before, version) in before.zip(versions) {
        let Some(intent) = intent_of(version) else {
            continue;
        };
        let known = before.and_then(intent_of).map(|intent| intent.id);
        if known == Some(intent.id) {
            continue;
        }
        let founded = match (&intent.request, &intent.kind) {
            (Some(id), kind) => match calls.get(id) {
                Some(call) => call.node == node && requests_intent(&call.request, kind),
                None => world
                    .nova_compute
                    .as_ref()
                    .is_some_and(|nova| nova.request_of(node, intent, version.at).is_some()),
            },
            (
                None,
                IntentKind::Power {
                    request, caller, ..
                },
            ) => {
                let record = before.and_then(|before| before.record.as_deref());
                record.is_some_and(|record| is_due(record, *request, caller.is_some(), calls))
            }
            (None, _) => false,
        };
        if !founded {
            wrong.push(format!(
                "entry {} opened an intent of node {} at {} that nobody asked for: {:?} for {:?}",
                version.index,
                short(node),
                moment(version.at),
                intent.kind,
                intent.request
            ));
        }
    }
    wrong
}

/// Whether there is a reason for a power change that no client is waiting for. The possible reasons
/// are:
/// - a bulk action has queued the change;
/// - the change restores the recorded power state;
/// - restoring the recorded power state was suspended, and an operator has resumed it.
fn is_due(
    record: &NodeRecord,
    request: PowerRequest,
    has_caller: bool,
    calls: &BTreeMap<RequestId, Call>,
) -> bool {
    let was_requested = |ask: ClientRequest| {
        calls
            .values()
            .any(|call| call.node == record.id && call.request == ask)
    };
    let is_queued = record
        .queued
        .as_ref()
        .is_some_and(|one| one.request == request);
    match &record.held {
        _ if has_caller => is_queued && was_requested(ClientRequest::PacedPower(request)),
        Some(held) => {
            let resume = CorrectionsCommand::Resume(vec![record.id]);
            is_queued
                && held.expected == request.target()
                && was_requested(ClientRequest::Corrections(resume))
        }
        None => record.power_state == Some(request.target()),
    }
}

fn requests_intent(ask: &ClientRequest, kind: &IntentKind) -> bool {
    match (ask, kind) {
        (
            ClientRequest::Power(asked) | ClientRequest::PacedPower(asked),
            IntentKind::Power { request, .. },
        ) => asked == request,
        (ClientRequest::Manage | ClientRequest::Provide, IntentKind::Provision { .. }) => true,
        _ => false,
    }
}

/// Whether the sender of `command` held a matching intent at the time of sending. The intent must
/// include the command's action and have the command's epoch (a number that increases with each
/// takeover of the node).
fn is_covered(world: &World, versions: &[Version], command: &Received) -> bool {
    let last = versions
        .iter()
        .rposition(|version| version.at < command.sent);
    // The order of events within one millisecond is unknown. So every version of the record from
    // the millisecond of sending counts, as does the last version before it.
    let at_that_time = versions
        .iter()
        .enumerate()
        .filter(|(number, version)| Some(*number) == last || version.at == command.sent);
    at_that_time.filter_map(|(_, version)| intent_of(version)).any(|intent| {
        world.oracle().host_of(intent.holder) == Some(command.from.host)
            && Some(intent.epoch) == command.epoch
            && matches!(&intent.kind, IntentKind::Power { request, .. } if does(*request, command.action))
    })
}

fn does(request: PowerRequest, action: PowerAction) -> bool {
    match request {
        PowerRequest::On => action == PowerAction::On,
        PowerRequest::Off => action == PowerAction::Off,
        PowerRequest::Reboot => matches!(
            action,
            PowerAction::Off | PowerAction::On | PowerAction::Reset | PowerAction::Cycle
        ),
        PowerRequest::SoftOff | PowerRequest::SoftReboot => true,
    }
}
