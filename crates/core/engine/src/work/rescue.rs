//! Rescue and unrescue. In a rescue, the machine of an instance boots the ramdisk with the deploy
//! agent, so that the instance's user can log in to the ramdisk.

use super::{ActionResponse, LockEntry, Next, NodeView, Rules, WorkKind, agent, by};
use baton_model::command::NodeChange;
use baton_model::hardware::{RescueInterface, Slot, fake};
use baton_model::json::Json;
use baton_model::large::Unreadable;
use baton_model::machine::{AgentCall, CallResponse, Network};
use baton_model::node::boot::unsupported;
use baton_model::node::edit::Refused;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::provision::Verb;
use baton_model::node::ramdisk::HASHED_PASSWORD;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::forget_ramdisk;
use serde_json::Value;

/// Takes a node from `rescuing` to `rescue`.
#[derive(Debug)]
pub(super) struct Rescue {
    password: Option<Value>,
}

impl Rescue {
    pub(super) fn new(arguments: Option<&Json>) -> Self {
        let password = arguments.and_then(|given| given.to_map().remove(HASHED_PASSWORD));
        Self { password }
    }
}

/// Takes a node from `unrescuing` to `active`.
#[derive(Debug)]
pub(super) struct Unrescue;

fn check(node: &NodeRecord, rules: Rules, operation: &str) -> Result<(), Refused> {
    match node.interfaces.rescue {
        RescueInterface::Fake => Ok(()),
        RescueInterface::Agent => agent::check(node, rules, "rescue", &[Slot::Power, Slot::Rescue]),
        _ => Err(unsupported(node, operation)),
    }
}

/// Returns the changes that remove the ramdisk's state from the node record and store the rescue
/// password. If `password` is `None`, the stored password is removed.
fn forget(node: &NodeRecord, password: Option<&Value>) -> Vec<NodeChange> {
    let mut changes = Vec::from_iter(forget_ramdisk(node));
    // `Rescue::check` refuses a node with a damaged config drive. Other work goes on.
    changes.extend(with_password(node, password).ok());
    changes
}

/// Whether the rescue password is still in the node record, which means that the agent has not
/// confirmed its receipt yet.
fn has_password(node: &NodeRecord) -> bool {
    node.instance_info
        .summary_map()
        .contains_key(HASHED_PASSWORD)
}

fn with_password(node: &NodeRecord, password: Option<&Value>) -> Result<NodeChange, Unreadable> {
    let mut info = node.instance_info.summary_map();
    match password {
        Some(password) => info.insert(HASHED_PASSWORD.to_owned(), password.clone()),
        None => info.remove(HASHED_PASSWORD),
    };
    Ok(NodeChange::InstanceInfo(node.complete_instance_info(info)?))
}

impl WorkKind for Rescue {
    fn check(&self, node: &NodeRecord, rules: Rules) -> Result<(), Refused> {
        check(node, rules, "rescue")?;
        // The password is stored in the same field.
        node.load_config_drive()?;
        Ok(())
    }

    fn lock_entry(&self, view: NodeView<'_>) -> LockEntry {
        agent::lock_entry(forget(view.node, self.password.as_ref()))
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        if let Some(error) = fake::failure(view.node, Slot::Rescue, "rescue") {
            Next::Fail(error)
        } else if view.node.interfaces.rescue == RescueInterface::Fake {
            self.end(view, None)
        } else if has_password(view.node) && agent::may_be_gone(view) {
            // The previous conductor may have sent the password already, and the agent stops
            // responding after it has received the password. So boot the ramdisk again.
            agent::begin_boot(view, 0)
        } else {
            agent::ensure_running(view).unwrap_or_else(|| {
                let login =
                    has_password(view.node).then(|| agent::poll_agent(view, AgentCall::Rescue));
                // The user logs in from the network of the instance.
                let mut actions = Vec::from_iter(login);
                actions.extend(agent::eject(view.node));
                actions.extend(agent::connect(view, Network::Instance));
                Next::Run(actions)
            })
        }
    }

    /// Records that the agent has received the password, by removing the password from the node
    /// record. A conductor that takes the node over needs this fact. It is saved now and not at the
    /// end, because connecting the networks can take long.
    fn on_response(&self, view: NodeView<'_>, _: ActionResponse<'_>) -> Result<Next, Box<str>> {
        let change = with_password(view.node, None).map_err(|error| error.to_string())?;
        Ok(Next::Save(vec![change]))
    }

    fn end(&self, view: NodeView<'_>, _: Option<CallResponse>) -> Next {
        if let Some(next) = agent::after_boot_actions(view) {
            return next;
        }
        let waits = view.node.provision_state.is_waiting();
        let mut changes: Vec<_> = waits.then(|| by(Verb::Resume)).into_iter().collect();
        changes.extend(forget(view.node, None));
        changes.push(by(Verb::Done));
        Next::Done(changes)
    }

    fn failure_message(&self, _: &NodeRecord, error: &str, _: bool) -> String {
        format!("Failed to rescue: {error}")
    }
}

impl WorkKind for Unrescue {
    fn check(&self, node: &NodeRecord, rules: Rules) -> Result<(), Refused> {
        check(node, rules, "unrescue")
    }

    fn lock_entry(&self, view: NodeView<'_>) -> LockEntry {
        agent::lock_entry(forget(view.node, None))
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        if let Some(error) = fake::failure(view.node, Slot::Rescue, "unrescue") {
            Next::Fail(error)
        } else if view.node.interfaces.rescue == RescueInterface::Fake {
            Next::Done(vec![by(Verb::Done)])
        } else {
            Next::Run(agent::return_to_instance(view))
        }
    }

    fn end(&self, view: NodeView<'_>, _: Option<CallResponse>) -> Next {
        let on = view.power(Some(PowerState::On), PowerCause::Step);
        Next::Done(vec![on, by(Verb::Done)])
    }

    fn failure_message(&self, _: &NodeRecord, error: &str, _: bool) -> String {
        format!("Failed to unrescue: {error}")
    }
}
