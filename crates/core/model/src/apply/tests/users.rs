//! The node history: the rows of users, and pages.

use super::*;
use crate::notification::apply_with_notifications;
use crate::object::history::{ROWS_MAX, USER_ROWS_MAX, of_node, work_at};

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
    let rows = of_node(&log.state, node).into_iter();
    rows.map(|row| row.fields()["event"].clone()).collect()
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

/// Level 3 stores each row by itself, so it is the reference.
#[test]
fn pages_change_nothing_that_can_be_read() {
    let [mut single, mut paged] = [Log::new(), Log::new()];
    let mut node = NodeId::default();
    for log in [&mut single, &mut paged] {
        node = log.node(|node| node.provision_state = ProvisionState::Available);
        log.state.load(crate::state::Stored::Level(3));
    }
    for turn in 0..400_usize {
        if turn == 90 {
            paged.state.raise_level(4);
        }
        for log in [&mut single, &mut paged] {
            let mut record = NodeRecord::clone(log.get(node));
            record.provision_state = [
                ProvisionState::Active,
                ProvisionState::Rescue,
                ProvisionState::Error,
            ][turn / 4 % 3];
            log.state.put_node(Arc::new(record));
            // For a while, the rows are so long that their size is the limit.
            let text = turn
                .to_string()
                .repeat(if turn / 50 == 4 { 900 } else { 1 });
            log.act(node, ONE, vec![NodeChange::LastError(Some(text.into()))]);
            if turn % 3 == 0 {
                log.run(edit(node, NodeEdit::Name(None)));
            }
        }
        let rows = Vec::from_iter(
            single
                .state
                .objects()
                .of_node(node, Kind::History, None)
                .cloned(),
        );
        assert_eq!(of_node(&paged.state, node), rows, "turn {turn}");
        for row in rows
            .iter()
            .filter(|row| !crate::object::history::has_user(row))
        {
            let work = |log: &Log| {
                work_at(
                    &log.state,
                    log.get(node),
                    row.serial >> crate::object::SERIAL_BITS,
                )
            };
            assert_eq!(work(&paged), work(&single), "turn {turn}");
        }
    }
    assert_eq!(
        single.state.objects().iter().count(),
        ROWS_MAX + USER_ROWS_MAX
    );
    assert!(paged.state.objects().iter().count() < 30);
}
