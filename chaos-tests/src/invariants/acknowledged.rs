//! Checks that no acknowledged write is lost. The write must be in the committed Raft log. Every
//! later state must contain that write or a newer one, and so must every read that began after the
//! write was acknowledged.

use super::{moment, short};
use crate::workload::{Call, ClientRequest, ClientResult};
use crate::world::World;
use baton_model::ids::NodeId;
use std::collections::BTreeMap;

pub(super) fn check(world: &World) -> Vec<String> {
    let calls = world.workload.history().all();
    let written = written(world);
    let mut wrong = Vec::new();
    for (number, call) in &calls {
        match (&call.request, &call.result) {
            (ClientRequest::Write(text), Some((_, ClientResult::Done(Some(index))))) => {
                let committed = written.get(&(call.node, text.clone()));
                if committed != Some(index) {
                    wrong.push(format!(
                        "request {number}, write {text} to node {}, was answered at {} as done by entry {index}, but \
                         the history has it {}",
                        short(call.node),
                        moment(responded_at(call)),
                        committed.map_or_else(
                            || "nowhere".to_owned(),
                            |other| format!("in entry {other}")
                        )
                    ));
                }
            }
            (ClientRequest::Read, Some((_, ClientResult::Value(value)))) => {
                let newest = newest_before(&calls, call.node, call.from);
                let seen = value
                    .as_ref()
                    .and_then(|text| written.get(&(call.node, text.clone())).copied());
                if seen < newest {
                    wrong.push(format!(
                        "request {number}, a read of node {} sent at {} to conductor {}, returned {}, older than what \
                         entry {} had written and a client been told before",
                        short(call.node),
                        moment(call.from),
                        call.host,
                        value.as_deref().unwrap_or("nothing"),
                        newest.unwrap_or_default()
                    ));
                }
            }
            _ => {}
        }
    }
    for (host, conductor) in world.conductors() {
        for (node, _) in world.workload.nodes() {
            let newest = newest_before(&calls, *node, u64::MAX);
            let state = conductor.state.read();
            let held = state
                .node(*node)
                .and_then(|record| record.kept.text("description"))
                .and_then(|text| written.get(&(*node, text)).copied());
            if held < newest {
                wrong.push(format!(
                    "in the end conductor {host} does not hold what entry {} wrote to node {} and a client was told \
                     is done",
                    newest.unwrap_or_default(),
                    short(*node)
                ));
            }
        }
    }
    wrong
}

const fn responded_at(call: &Call) -> u64 {
    match &call.result {
        Some((at, _)) => *at,
        None => u64::MAX,
    }
}

/// Returns the index of the Raft log entry that wrote each value of a node's `description`. Clients
/// write every value only once.
fn written(world: &World) -> BTreeMap<(NodeId, String), u64> {
    let mut written = BTreeMap::new();
    for (node, versions) in world.oracle().nodes() {
        for version in versions {
            let text = version
                .record
                .as_ref()
                .and_then(|record| record.kept.text("description"));
            if let Some(text) = text {
                written.entry((node, text)).or_insert(version.index);
            }
        }
    }
    written
}

/// Returns the log index of the newest write to `node` that was acknowledged before `before`.
fn newest_before(calls: &BTreeMap<u64, Call>, node: NodeId, before: u64) -> Option<u64> {
    calls
        .values()
        .filter(|call| call.node == node && matches!(call.request, ClientRequest::Write(_)))
        .filter_map(|call| match &call.result {
            Some((at, ClientResult::Done(index))) if *at < before => *index,
            _ => None,
        })
        .max()
}
