//! The rows of users in the node history.

use super::*;
use crate::notification::apply_with_notifications;
use crate::object::history::{ROWS_MAX, USER_ROWS_MAX, work_at};

fn action(node: NodeId) -> UserAction {
    UserAction {
        node,
        user: "ann".into(),
        event: "ann did it.".into(),
    }
}

fn edit(node: NodeId, edit: NodeEdit) -> Command {
    let edit = EditNode {
        node,
        expect: None,
        edits: vec![edit],
    };
    Command::Attributed((action(node), Box::new(Command::NodeEdit(edit))))
}

fn events(log: &Log, node: NodeId) -> Vec<Value> {
    let rows = log.state.objects().of_node(node, Kind::History, None);
    rows.map(|row| row.body.to_map()["event"].clone()).collect()
}

#[test]
fn a_request_stands_before_its_result_and_a_refused_one_nowhere() {
    let mut log = Log::new();
    let node = log.node(|node| node.provision_state = ProvisionState::Available);
    log.run(edit(node, NodeEdit::Protected(true)));
    let by_ann = |verb| vec![NodeChange::UserAction(Box::new(action(node))), by(verb)];
    log.act(node, ONE, by_ann(Verb::Delete));
    assert!(events(&log, node).is_empty());
    log.act(node, ONE, by_ann(Verb::Manage));
    let moved = r#"Node moved from provision state "available" to "manageable"."#;
    assert_eq!(events(&log, node), ["ann did it.", moved]);
    assert_eq!(work_at(&log.state, log.get(node), 0), "monitoring");
}

#[test]
fn the_edits_of_a_script_displace_no_error() {
    let mut log = Log::new();
    let node = log.node(|_| {});
    let error = r#"{"a":1,"user":"root"}"#;
    log.act(node, ONE, vec![NodeChange::LastError(Some(error.into()))]);
    for _ in 0..ROWS_MAX {
        log.run(edit(node, NodeEdit::Name(None)));
    }
    assert_eq!(events(&log, node)[0], error);
    assert_eq!(events(&log, node).len(), 1 + USER_ROWS_MAX);
}

#[test]
fn the_edit_of_a_user_has_its_notifications() {
    let mut log = Log::new();
    let node = log.node(|_| {});
    let proposal = Proposal {
        id: ProposalId {
            conductor: ONE.conductor,
            starts: StartCount(1),
            seq: 9,
        },
        at: WallMs(9000),
        command: edit(node, NodeEdit::Name(Some("a".into()))),
    };
    let (_, notifications) = apply_with_notifications(&mut log.state, LogIndex(9), proposal);
    assert_eq!(notifications.len(), 2);
}
