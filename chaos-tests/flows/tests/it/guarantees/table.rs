//! Generates the manual's table of what each protection forbids.

use baton_flows::world::NODE;
use baton_model::ids::WallMs;
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::PowerRequest;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::{Action, Initiator, Verdict, decide};

const PAGE: &str = include_str!("../../../../../docs/explanation/guarantees.md");

#[test]
fn the_manual_shows_the_verdicts() {
    let start = Action::Power(PowerRequest::On);
    let columns = [
        (Initiator::Operator, start),
        (Initiator::Program, start),
        (Initiator::Fleet, start),
        (Initiator::PowerSync, start),
        (Initiator::Work, start),
        (Initiator::Program, Action::Provision(Verb::Deploy)),
        (Initiator::Program, Action::Provision(Verb::Delete)),
        (Initiator::Program, Action::Allocate),
        (Initiator::Program, Action::EndMaintenance),
        (Initiator::Program, Action::Delete),
    ];
    let rows = ProtectionKind::ALL.map(|kind| {
        let mut node = NodeRecord::new(NODE, "redfish".into(), WallMs(0));
        NodeEdit::Protect((kind, None)).apply(&mut node);
        let cells = columns.map(
            |(initiator, action)| match decide(&node, initiator, action) {
                _ if initiator == Initiator::Fleet
                    && baton_fleet::kinds::skip_reason(PowerRequest::On, &node).is_some() =>
                {
                    "skip"
                }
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
