//! A fleet operation neither removes nor overwrites an instance that is newer than its
//! confirmation. Only a claim of an `available` node counts: in other states, the work that erases
//! the machine can have begun before it.

use super::{moment, short};
use crate::operations::{IMAGE, TENANT_IMAGE};
use crate::world::World;
use baton_flows::machine::{ERASE_STEP, Event};
use baton_model::node::provision::ProvisionState;

pub(super) fn check(world: &World) -> Vec<String> {
    let (history, erase) = (world.oracle().nodes(), Event::Step(ERASE_STEP.to_owned()));
    let wrong = world.fleet().each(|machine| {
        let node = machine.node();
        let claim = history.get(&node.id)?.iter().find(|version| {
            version.record.as_ref().is_some_and(|record| {
                record.provision_state == ProvisionState::Available
                    && record.instance_info.summary().text().contains(TENANT_IMAGE)
            })
        })?;
        let erasures = machine.events.iter().filter(|one| one.event == erase);
        let mut harm = erasures.chain(machine.writes_of(IMAGE));
        let what = match harm.find(|one| one.at > claim.at) {
            Some(one) => format!("was erased at {}", moment(one.at)),
            None if node.instance_uuid.is_none() => "has lost it".to_owned(),
            None => return None,
        };
        let (name, claimed) = (short(node.id), moment(claim.at));
        Some(format!(
            "machine {name} got an instance at {claimed}, and {what}"
        ))
    });
    wrong.into_iter().flatten().collect()
}
