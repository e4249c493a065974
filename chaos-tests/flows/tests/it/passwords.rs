//! The scenarios in which baton changes the password of the BMC, and their particular results.

use crate::faults::Fault;
use crate::scenarios::flow;
use baton_flows::machine::{Account, Event, Machine};
use baton_flows::world::passwords::{NEW, OLD, info_with, password_of};
use baton_flows::world::{Scenario, World};
use baton_model::command::{Refusal, Reply};
use baton_model::ids::{LogIndex, RequestId};
use baton_model::node::edit::NodeEdit;
use baton_model::node::intent::PasswordWork;
use baton_model::node::logins::RequiredChange;
use baton_model::node::provision::ProvisionState as State;
use baton_model::port::node::NodeRequest;

fn give_account(machine: &mut Machine, ends_sessions: bool, declines: bool) {
    machine.account = Some(Account {
        password: OLD.into(),
        ends_sessions,
        declines,
        is_expired: false,
    });
}

fn expire(machine: &mut Machine) {
    give_account(machine, true, false);
    machine.account.as_mut().expect("an account").is_expired = true;
}

fn rotate(name: &str) -> Scenario {
    rotate_in(name, State::Active)
}

fn rotate_in(name: &str, state: State) -> Scenario {
    // The operator fills in the index when it has stored the password.
    let request = NodeRequest::Password(PasswordWork::Set(LogIndex(0)));
    flow(name, state, request, state).node(|node| node.driver_info = info_with(node, OLD))
}

pub(crate) fn rotation() -> Scenario {
    rotate("rotate").prepared(|machine| give_account(machine, false, false))
}

fn declined() -> Scenario {
    rotate("declined password").prepared(|machine| give_account(machine, false, true))
}

/// A node whose verification has met the demand for a new password.
fn factory() -> Scenario {
    let scenario = rotate_in("factory password", State::Enroll).prepared(expire);
    scenario.node(|node| {
        node.driver_info = info_with(node, OLD);
        node.logins.get_or_insert_default().required_change = Some(RequiredChange::Pending);
    })
}

pub(crate) fn scenarios() -> Vec<Scenario> {
    vec![
        rotation(),
        rotation().over_ipmi(),
        rotation().node(|node| node.maintenance = true),
        rotate("rotate, sessions end").prepared(|machine| give_account(machine, true, false)),
        declined(),
        rotate("expired password").prepared(expire),
        factory(),
    ]
}

#[test]
fn a_rotation_costs_one_refused_login_and_its_lock_has_no_password() {
    let mut world = World::new(&rotation());
    while let Some(point) = world.next_point() {
        world.pass(point);
        let lock = world.node().intent.as_ref();
        if let Some(write) = lock.and_then(|lock| lock.write.as_ref()) {
            let empty = baton_model::machine::BmcCommand::SetPassword(Default::default());
            assert_eq!(write.command, empty);
        }
    }
    assert!(world.has_rotated() && world.node().last_error.is_none());
    assert_eq!(world.machine.count(&Event::LoginRefused), 1);
    assert_eq!(world.machine.count(&Event::PasswordSet), 1);
}

#[test]
fn a_node_in_enroll_remembers_that_its_factory_password_is_replaced() {
    let mut world = World::new(&factory());
    assert_eq!(world.error_of_work(), "");
    assert!(world.has_rotated());
    assert_eq!(world.machine.count(&Event::PasswordSet), 1);
    assert_eq!(world.node().required_change(), Some(RequiredChange::Done));
}

#[test]
fn a_declined_password_is_taken_back_with_the_reason() {
    let mut world = World::new(&declined());
    let error = world.error_of_work();
    let node = world.node();
    assert!(node.previous_password().is_none() && node.driver_info == info_with(node, OLD));
    assert!(error.contains("it breaks the rules"), "{error}");
}

#[test]
fn a_declined_repetition_keeps_the_password_that_the_bmc_may_still_get() {
    for fault in [Fault::Lost, Fault::KillAfter] {
        let mut world = fault.at_command(&declined(), |_| true);
        let error = world.error_of_work();
        assert!(error.contains("keeps both passwords"), "{error}");
        let known = [false, true].map(|is_previous| password_of(world.node(), is_previous));
        assert_eq!(known, [NEW, OLD].map(Box::<str>::from));
    }
}

#[test]
fn the_password_cannot_be_edited_while_the_bmc_gets_it() {
    let mut world = World::new(&rotation());
    world.run_until(|world| world.node().is_locked());
    let reply = world.edit(vec![NodeEdit::DriverInfo(info_with(world.node(), "third"))]);
    assert!(
        matches!(reply, Reply::Refused(Refusal::Locked { .. })),
        "{reply:?}"
    );
}

#[test]
fn the_bmc_never_gets_a_password_that_somebody_else_has_stored() {
    let mut scenario = rotation();
    scenario.script.clear();
    let mut world = World::new(&scenario);
    let request = world.store_new_password();
    world.edit(vec![NodeEdit::DriverInfo(info_with(world.node(), "third"))]);
    world.request(RequestId("req-late".into()), request);
    let error = world.error_of_work();
    assert_eq!(world.finish(), Ok(()));
    assert_eq!(world.machine.count(&Event::PasswordSet), 0);
    assert!(error.contains("somebody else"), "{error}");
}
