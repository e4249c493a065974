//! The events and the checks that need a second machine, or a machine with a UUID.

use super::api::maintenance;
use super::events::Event;
use super::site::Site;
use crate::judge::{Guarantee, ensure};
use crate::world::{Bug, NEIGHBOUR, NODE};
use baton_engine::work::can_be_handed_over;
use baton_model::command::{Command, DeleteNode, Reply};
use baton_model::ids::WallMs;
use baton_model::machine::SystemUuid;
use baton_model::node::power::PowerState;
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::{self, Initiator, Verdict, decide};
use uuid::Uuid;

impl Site<'_> {
    fn is_idle(&self) -> bool {
        self.operations.is_empty()
            && self.pending.is_empty()
            && !self.node().is_locked()
            && self.node().target_provision_state.is_none()
    }

    /// Assumes that baton has read both UUIDs.
    pub(super) fn move_address(&mut self) {
        let world = &mut self.now.world;
        let is_known = world.node().identity == world.machine.uuid;
        let other = world.neighbour.as_mut().expect("two machines");
        (other.is_swapped, other.moved_at) = (other.is_swapped ^ is_known, world.now);
        world.machine.swap_addresses(&mut other.machine);
    }

    pub(super) fn replace_mainboard(&mut self, in_maintenance: bool) {
        if !self.is_idle() || self.now.world.is_swapped() {
            return;
        }
        let world = &mut self.now.world;
        world.machine.uuid = SystemUuid::new(Uuid::from_u128(world.now.0.into()));
        if in_maintenance && !world.node().maintenance {
            world.edit(vec![maintenance(true, None)]);
            world.edit(vec![maintenance(false, None)]);
        }
    }

    /// Metal3 sets maintenance for that, and adopts the new node.
    pub(super) fn renew_node(&mut self, initiator: Initiator) {
        let old = self.node().clone();
        let is_allowed = decide(&old, initiator, verdict::Action::Delete) == Verdict::Go;
        if !is_allowed || !self.is_idle() || self.now.world.is_swapped() {
            return;
        }
        let world = &mut self.now.world;
        world.edit(vec![maintenance(true, None)]);
        let delete = DeleteNode {
            node: NODE,
            available_too: true,
            precondition: None,
        };
        assert!(matches!(
            world.commit(Command::NodeDelete(delete)),
            Reply::Done { .. }
        ));
        self.now.enroll(NodeRecord {
            interfaces: old.interfaces,
            driver_info: old.driver_info,
            instance_info: old.instance_info,
            provision_state: old.provision_state,
            ..NodeRecord::new(NODE, old.driver, WallMs(0))
        });
        self.now
            .judge
            .node_deleted(initiator == Initiator::Operator);
    }

    /// A conductor that shuts down first finishes what no other one could continue.
    pub(super) fn reboot_in_order(&mut self) {
        if !can_be_handed_over(self.node())
            || self.operations.iter().any(|one| one.event != Event::DEPLOY)
        {
            return;
        }
        let world = &mut self.now.world;
        if world.bug == Some(Bug::ForgetShutdown) {
            world.commit(world.state.reboot_command());
        }
        world.take_over();
        self.change_conductor();
    }

    /// Judges a site at rest to which only ordinary events have happened.
    pub(super) fn judge_ordinary_work(&self) -> Result<(), Guarantee> {
        let world = &self.now.world;
        let Some(other) = world.neighbour.as_ref().filter(|_| !self.now.is_disturbed) else {
            return Ok(());
        };
        let is_sound = |(id, is_on): (_, bool)| {
            let node = world.state.node(id).expect("it exists");
            let has_supply = node.parent_node.is_none() || world.machine.is_on();
            node.protections().is_empty()
                && !node.provision_state.is_failed()
                && (!has_supply || is_on == (node.power_state == Some(PowerState::On)))
        };
        let both = [
            (NODE, world.machine.is_on()),
            (NEIGHBOUR, other.machine.is_on()),
        ];
        ensure(
            both.into_iter().all(is_sound),
            Guarantee::OrdinaryWorkSucceeds,
        )
    }
}
