//! Generates the manual's table of what each protection forbids.

use crate::world::NODE;
use baton_model::ids::{IntentId, WallMs};
use baton_model::node::edit::NodeEdit;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::{Action, Initiator, Verdict, decide};

const PAGE: &str = include_str!("../../../../../docs/explanation/guarantees.md");

#[test]
fn the_manual_shows_the_verdicts() {
    let columns = [
        (Initiator::Operator, Action::Start),
        (Initiator::Program, Action::Start),
        (Initiator::Fleet, Action::Start),
        (Initiator::PowerSync, Action::Start),
        (Initiator::Work(IntentId(0)), Action::Start),
        (Initiator::Program, Action::Provision(Verb::Deploy)),
        (Initiator::Program, Action::Provision(Verb::Delete)),
        (Initiator::Program, Action::EndMaintenance),
    ];
    let rows = ProtectionKind::ALL.map(|kind| {
        let mut node = NodeRecord::new(NODE, "redfish".into(), WallMs(0));
        NodeEdit::Protect((kind, None)).apply(&mut node);
        let cells = columns.map(
            |(initiator, action)| match decide(&node, initiator, action) {
                Verdict::Go => "go",
                Verdict::Wait(_) => "wait",
                Verdict::Refuse(_) => "refuse",
            },
        );
        format!("| `{}` | {} |\n", kind.as_str(), cells.join(" | "))
    });
    let table = rows.concat();
    assert!(PAGE.contains(&table), "the page needs these rows:\n{table}");
}
