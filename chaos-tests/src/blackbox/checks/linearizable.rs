//! Checks that each field of each node behaves as a linearizable register, whichever cluster member
//! serves the request. After a write was acknowledged or its value was read, nobody must read an
//! older value. A node's existence is checked in the same way: a created node must be visible to
//! the next request.

use super::zones::{Op, contradiction};
use crate::blackbox::history::{Call, ClientRequest, ClientResult, Field, INITIAL, Ms};
use crate::blackbox::world::Records;
use std::collections::BTreeMap;

/// The register value of a node that does not exist.
const ABSENT: u64 = u64::MAX - 1;

pub(super) fn check(records: &Records) -> Vec<String> {
    let mut nodes: BTreeMap<&str, Vec<&Call>> = BTreeMap::new();
    for call in &records.calls {
        nodes.entry(&call.node).or_default().push(call);
    }
    let mut wrong = Vec::new();
    for (node, mut calls) in nodes {
        let deleted = calls
            .iter()
            .filter(|call| call.request == ClientRequest::Delete);
        let deleted = deleted.map(|call| call.start).min().unwrap_or(Ms::MAX);
        calls.retain(|call| {
            let is_missed = call.result == ClientResult::Absent && call.end < deleted;
            if is_missed {
                wrong.push(format!(
                    "node {node} was not found, although it was there: {call}"
                ));
            }
            !is_missed
        });
        for (at, field) in Field::ALL.into_iter().enumerate() {
            let ops: Vec<Op<&Call>> = calls
                .iter()
                .filter_map(|call| op(call, at, field))
                .collect();
            if let Some((what, calls)) = contradiction(&ops) {
                let mut lines: Vec<String> = calls.iter().map(ToString::to_string).collect();
                lines.dedup();
                let lines = lines.join("; ");
                wrong.push(format!("{field:?} of node {node}: {what}: {lines}"));
            }
        }
    }
    wrong
}

/// Converts a client's request into a register operation on `field`, whose index in a read's values
/// is `at`. Returns `None` if the request neither wrote nor read the field.
fn op(call: &Call, at: usize, field: Field) -> Option<Op<&Call>> {
    let (value, is_write) = match (&call.request, &call.result) {
        (_, ClientResult::Refused(..)) => return None,
        (ClientRequest::Create, ClientResult::Done | ClientResult::Unknown(_)) => (INITIAL, true),
        (ClientRequest::Delete, ClientResult::Done | ClientResult::Unknown(_)) => (ABSENT, true),
        (ClientRequest::Write(of, value), ClientResult::Done | ClientResult::Unknown(_))
            if *of == field =>
        {
            (*value, true)
        }
        (ClientRequest::Read, ClientResult::Saw(values)) => (values[at], false),
        // Any request that did not find the node counts as a read.
        (_, ClientResult::Absent) => (ABSENT, false),
        _ => return None,
    };
    let end: Ms = if is_write { call.latest() } else { call.end };
    Some(Op {
        value,
        is_write,
        start: call.start,
        end,
        source: call,
    })
}
