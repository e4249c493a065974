//! Tests that nodes share one stored copy of a BIOS attribute registry.

use super::*;
use crate::machine::BiosRegistry;
use crate::node::bios::omit_known_registry;

#[test]
fn a_registry_is_sent_and_stored_once_and_goes_with_its_last_node() {
    let mut log = Log::new();
    let [a, b] = [(); 2].map(|()| log.node(|_| {}));
    let stored = |log: &Log| log.state.objects().after(Kind::BiosRegistry, None).count();
    for (node, id, is_sent, count) in [
        (a, 1, true, 1),
        (a, 1, false, 1),
        (b, 1, false, 1),
        (a, 2, true, 2),
        (b, 2, false, 1),
    ] {
        let (id, body) = (
            Uuid::from_u128(id),
            Json::parse(r#"{"A":["String"]}"#).unwrap(),
        );
        let whole = vec![NodeChange::BiosRegistry(BiosRegistry { id, body })];
        let mut changes = whole.clone();
        omit_known_registry(&mut changes, &log.state);
        assert_eq!(changes == whole, is_sent);
        log.act(node, ONE, changes);
        assert_eq!(
            (log.get(node).bios_registry, stored(&log)),
            (Some(id), count)
        );
    }
    for (node, count) in [(a, 1), (b, 0)] {
        log.run(Command::NodeDelete(DeleteNode {
            node,
            available_too: true,
            precondition: None,
        }));
        assert_eq!(stored(&log), count);
    }
}
