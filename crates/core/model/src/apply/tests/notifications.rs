//! Tests which notifications each Raft proposal causes. The common cases are in
//! `tests/openstack/notifications.py`.

use super::*;
use crate::notification::{Notification, Subject, apply_with_notifications};

/// Applies `command` in a proposal with the sequence number `seq`. Returns each resulting
/// notification, with the provision state that the notification shows.
fn notifications_of(log: &mut Log, seq: u64, command: Command) -> Vec<String> {
    log.index += 1;
    let id = ProposalId {
        conductor: ConductorId(1),
        starts: StartCount(2),
        seq,
    };
    let proposal = Proposal {
        id,
        at: WallMs(0),
        command,
    };
    let (_, all) = apply_with_notifications(&mut log.state, LogIndex(log.index), proposal);
    let line = |one: &Notification| {
        let Subject::Node(node) = &one.subject else {
            panic!("not about a node: {one:?}");
        };
        let (action, status) = (one.action.as_str(), one.status.as_str());
        format!("{action}.{status} {}", node.provision_state)
    };
    all.iter().map(line).collect()
}

fn act(log: &Log, node: NodeId, changes: Vec<NodeChange>) -> Command {
    let token = OwnerToken {
        session: ONE,
        epoch: log.get(node).epoch,
    };
    Command::NodeAct(ActOnNode {
        node,
        token,
        expect: None,
        changes,
    })
}

#[test]
fn each_move_of_a_proposal_is_told_once_however_often_it_is_in_the_log() {
    let mut log = Log::new();
    let node = log.node(|_| {});
    let moves = [Verb::Manage, Verb::Fail].map(|verb| NodeChange::Provision { verb, target: None });
    let command = act(&log, node, moves.to_vec());
    assert_eq!(
        notifications_of(&mut log, 1, command.clone()),
        [
            "provision_set.start verifying",
            "provision_set.error enroll"
        ]
    );
    assert!(
        notifications_of(&mut log, 1, command.clone()).is_empty(),
        "repeated"
    );
    assert!(
        notifications_of(&mut log, 2, command).is_empty(),
        "of a former epoch"
    );
}

#[test]
fn a_step_is_told_if_it_changes_the_power_state() {
    let mut log = Log::new();
    let node = log.node(|_| {});
    let on = NodeChange::Power {
        state: Some(PowerState::On),
        cause: PowerCause::Step,
        notify: false,
    };
    let command = act(&log, node, vec![on.clone()]);
    assert_eq!(
        notifications_of(&mut log, 1, command),
        ["power_set.start enroll", "power_set.end enroll"]
    );
    let command = act(&log, node, vec![on]);
    assert!(notifications_of(&mut log, 2, command).is_empty());
}

#[test]
fn a_broken_lock_ends_its_power_request_with_an_error() {
    let mut log = Log::new();
    let node = log.node(|_| {});
    let command = act(&log, node, vec![intent()]);
    assert_eq!(
        notifications_of(&mut log, 1, command),
        ["power_set.start enroll"]
    );
    let command = Command::LockBreak(BreakLock {
        node,
        intent: IntentId(1),
        reason: "stuck".into(),
        outcome: None,
    });
    assert_eq!(
        notifications_of(&mut log, 2, command),
        ["power_set.error enroll"]
    );
}
