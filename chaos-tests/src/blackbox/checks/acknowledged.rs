//! Checks that every acknowledged creation and deletion of a node is visible at the end of the
//! test, and that all cluster members have the same nodes.
//!
//! This check does not test that each field has the value that was written last. The `linearizable`
//! check covers that, because its history of requests includes the final reads from every member.

use crate::blackbox::history::{ClientRequest, ClientResult};
use crate::blackbox::world::{Final, Records};
use serde_json::Value;
use std::collections::BTreeSet;

pub(super) fn check(records: &Records, last: &Final) -> Vec<String> {
    let mut wrong = Vec::new();
    let nodes_with = |ask: &ClientRequest, done: bool| -> BTreeSet<&str> {
        let calls = records.calls.iter().filter(|call| call.request == *ask);
        let calls = calls.filter(|call| match call.result {
            ClientResult::Done => true,
            ClientResult::Unknown(_) => !done,
            ClientResult::Saw(_) | ClientResult::Absent | ClientResult::Refused(..) => false,
        });
        calls.map(|call| &*call.node).collect()
    };
    let created = nodes_with(&ClientRequest::Create, true);
    let (deleted, maybe_deleted) = (
        nodes_with(&ClientRequest::Delete, true),
        nodes_with(&ClientRequest::Delete, false),
    );
    for (member, nodes) in &last.nodes {
        for node in &created {
            if !nodes.contains_key(*node) && !maybe_deleted.contains(node) {
                wrong.push(format!(
                    "node {node} was created and acknowledged, and c{member} does not know it"
                ));
            }
        }
        for node in deleted.iter().filter(|node| nodes.contains_key(**node)) {
            wrong.push(format!(
                "node {node} was deleted, and c{member} still has it"
            ));
        }
    }
    let mut others = last.nodes.iter();
    if let Some((first, expected)) = others.next() {
        for (member, nodes) in others {
            let names: BTreeSet<&String> = expected.keys().chain(nodes.keys()).collect();
            for name in names {
                let (one, other) = (expected.get(name), nodes.get(name));
                if one != other {
                    let what = differences(one, other);
                    wrong.push(format!(
                        "node {name} differs between c{first} and c{member}: {what}"
                    ));
                }
            }
        }
    }
    wrong
}

/// Describes how two members' copies of a node differ.
fn differences(one: Option<&Value>, other: Option<&Value>) -> String {
    let (Some(one), Some(other)) = (one, other) else {
        let word = |node: Option<&Value>| if node.is_some() { "there" } else { "not there" };
        return format!("{} and {}", word(one), word(other));
    };
    let fields = one.as_object().into_iter().flatten();
    let different = fields.filter(|(field, value)| other[*field] != **value);
    let shown = different.map(|(field, value)| format!("{field} {value} and {}", other[field]));
    shown.collect::<Vec<_>>().join(", ")
}
