//! Tests that the virtual medium of a project is ejected when the project loses the node.

use super::*;
use baton_model::authority::authors::{has_former_medium, record_medium_author};

/// Returns a machine that `blue` owns, with a medium of `author`.
fn with_medium(state: ProvisionState, author: Option<&str>) -> World {
    World::deployable(|node| {
        node.provision_state = state;
        node.interfaces.boot = "ipxe".into();
        node.owner = Some("blue".into());
        if let Some(edit) = record_medium_author(node, author) {
            edit.apply(node);
        }
    })
}

#[test]
fn only_the_medium_of_a_former_project_is_ejected_and_an_instance_keeps_it() {
    use ProvisionState::{Active, Available};
    for (state, author, owner, is_ejected) in [
        (Available, Some("blue"), "red", true),
        (Available, Some("blue"), "blue", false),
        (Available, None, "red", false),
        (Active, Some("blue"), "red", false),
    ] {
        let mut world = with_medium(state, author);
        world.edit(NodeEdit::Owner(Some(owner.into())));
        world.advance(Duration::from_secs(30));
        let mut commands = world.commands.iter();
        let found = commands.any(|command| matches!(command, BmcCommand::EjectMedia(_)));
        assert_eq!(found, is_ejected, "{state} {author:?} {owner}");
        assert_eq!(has_former_medium(world.record()), state == Active);
        assert!(!world.record().unfinished.eject);
    }
}
