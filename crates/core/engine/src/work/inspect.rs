//! Inspection, which takes a node from `inspecting` to `manageable`. It stores properties, ports
//! and an inventory, which come from the BMC over Redfish or from the deploy agent.

use super::{Action, LockEntry, Next, NodeView, Rules, WorkKind, agent, by};
use baton_model::command::NodeChange;
use baton_model::hardware::{InspectInterface, PowerDriver, Slot, fake};
use baton_model::inspection::hooks::agent_error;
use baton_model::inspection::options::{AddPorts, InspectionOptions, KeepPorts};
use baton_model::inspection::report::Report;
use baton_model::json::Json;
use baton_model::machine::{
    AgentCall, BootState, Call, CallResponse, Inventory, Network, ProvisionCall, WebCall,
};
use baton_model::node::boot;
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::inspected::{Inspected, InspectionInput};
use baton_model::node::power::PowerCause;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::Verb;
use baton_model::node::ramdisk::{ENDS_AVAILABLE, ENDS_OFF, Ramdisk, SPARES_SYSTEM};
use baton_model::node::ramdisk::{inspection_ends_off, inspection_has};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::forget_ramdisk;
use baton_model::object::Kind as ObjectKind;
use std::time::Duration;

/// The arguments that stay in `driver_internal_info` until the next inspection.
const STORED: [&str; 3] = [ENDS_OFF, SPARES_SYSTEM, ENDS_AVAILABLE];

/// An agent sends a heartbeat at least every 180 s with Ironic's default `heartbeat_timeout`.
const HEARTBEAT_AGE_MAX: Duration = Duration::from_secs(300);

const MAY_RUN_SYSTEM: &str = "the machine is on, and no deploy agent has called from it lately, so it may run a system. If it does not, switch it off first";

#[derive(Debug)]
pub(super) struct Inspect {
    /// Those of [`STORED`] that the request has; `None` if the work is resumed from the node
    /// record.
    arguments: Option<Vec<&'static str>>,
}

impl Inspect {
    pub(super) fn new(arguments: Option<&Json>) -> Self {
        let stored = |given: &Json| {
            let given = given.to_map();
            STORED
                .into_iter()
                .filter(|key| given.contains_key(*key))
                .collect()
        };
        Self {
            arguments: arguments.map(stored),
        }
    }

    /// Returns the change that makes the record agree with the request.
    fn store_arguments(&self, node: &NodeRecord) -> Option<NodeChange> {
        let before = node.driver_internal_info.to_map();
        let mut info = before.clone();
        info.retain(|key, _| !STORED.contains(&key.as_str()));
        info.extend((self.arguments.as_ref()?.iter()).map(|key| ((*key).to_owned(), true.into())));
        (info != before).then(|| NodeChange::InternalInfo(Json::from_map(&info)))
    }
}

/// Returns the actions that boot the agent unless the machine is on, if the inspection must spare a
/// system, and the machine may run one.
fn spare_system(view: NodeView<'_>) -> Option<Next> {
    let is_recent = |called| view.context.now.since(called) < HEARTBEAT_AGE_MAX;
    let has_agent = view.last_heartbeat.is_some_and(is_recent) && !inspection_ends_off(view.node);
    if !inspection_has(view.node, SPARES_SYSTEM) || Ramdisk::of(view.node).is_some() || has_agent {
        return None;
    }
    Some(Next::Run(vec![Action::IfPower {
        on: vec![Action::Then(Next::Fail(MAY_RUN_SYSTEM.to_owned()))],
        off: vec![Action::Then(agent::ensure_running(view)?)],
    }]))
}

/// Whether the machine stays on after the inspection, because `power_off` is false.
pub(super) fn leaves_on(view: NodeView<'_>) -> bool {
    view.context.settings.inspection.leaves_on && !inspection_ends_off(view.node)
}

impl WorkKind for Inspect {
    fn check(&self, node: &NodeRecord, rules: Rules) -> Result<(), Refused> {
        match node.interfaces.inspect {
            InspectInterface::Fake => Ok(()),
            // Inspection uses the BMC connection of the power interface.
            InspectInterface::Redfish if PowerDriver::of(node) == PowerDriver::Redfish => Ok(()),
            InspectInterface::Agent if rules.allows_unmanaged => {
                agent::check(node, rules, "inspection", &[Slot::Power])
            }
            InspectInterface::Agent => {
                agent::check(node, rules, "inspection", &[Slot::Power, Slot::Inspect])
            }
            _ => Err(boot::unsupported(node, "inspect")),
        }
    }

    fn lock_entry(&self, view: NodeView<'_>) -> LockEntry {
        let mut changes = Vec::from_iter(self.store_arguments(view.node));
        let boots_anew = self
            .arguments
            .iter()
            .flatten()
            .any(|key| *key == SPARES_SYSTEM);
        match view.node.interfaces.inspect {
            InspectInterface::Agent if boots_anew => changes.extend(agent::revoke(view)),
            InspectInterface::Agent => changes.extend(agent::revoke_if_stale(view, None)),
            _ => {}
        }
        agent::lock_entry(changes)
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        if let Some(error) = fake::failure(view.node, Slot::Inspect, "inspect") {
            return Next::Fail(error);
        }
        let calls = Report::among(view.context.objects).calls;
        if !calls.is_empty() {
            return send(view, calls);
        }
        match view.node.interfaces.inspect {
            InspectInterface::Redfish => Next::Run(vec![Action::call(Call::ReadInventory)]),
            // The previous holder of the node's lock may have read the inventory and stopped the
            // agent without storing the result.
            InspectInterface::Agent if agent::may_be_gone(view) && !agent::keeps_running(view) => {
                agent::begin_boot(view, 0)
            }
            InspectInterface::Agent if let Some(next) = spare_system(view) => next,
            InspectInterface::Agent => agent::ensure_running(view).unwrap_or_else(|| {
                let mut actions = vec![agent::poll_agent(view, AgentCall::ReadInventory)];
                actions.extend(actions_after_inventory(view));
                Next::Run(actions)
            }),
            _ => self.end(view, None),
        }
    }

    fn end(&self, view: NodeView<'_>, last_response: Option<CallResponse>) -> Next {
        if let Some(next) = agent::after_boot_actions(view) {
            return next;
        }
        match last_response {
            Some(CallResponse::Inventory(found)) => inspected(view, &found),
            _ => done(
                view.node,
                Vec::new(),
                Report::among(view.context.objects).decided,
            ),
        }
    }

    fn on_agent_timeout(&self, view: NodeView<'_>, cause: &str) -> Next {
        // If one of the agent's inspection collectors has failed, the agent might never call the
        // lookup API, which causes this timeout. So report the collector's error, if there is one,
        // as the cause.
        let error = agent_error(&Report::among(view.context.objects).collected.to_map());
        let error = error.map(|error| format!("the deploy agent sent no heartbeat: {error}"));
        agent::on_boot_timeout(view, error.as_deref().unwrap_or(cause))
    }

    fn failure_message(&self, node: &NodeRecord, error: &str, _: bool) -> String {
        format!("Failed to inspect node {}: {error}", node.id)
    }
}

/// Returns the actions to run after the agent has returned the inventory.
fn actions_after_inventory(view: NodeView<'_>) -> Vec<Action> {
    if agent::keeps_running(view) {
        Vec::new()
    } else if leaves_on(view) {
        let network = agent::connect(view, Network::Nothing);
        agent::eject(view.node).into_iter().chain(network).collect()
    } else {
        agent::shut_down(view, Some(Network::Nothing))
    }
}

/// Sends the HTTP requests of inspection rules (`api-call`), each at most once.
fn send(view: NodeView<'_>, calls: Vec<WebCall>) -> Next {
    if view.taken_over {
        let text = "the conductor failed during the api-call of an inspection rule, which is not repeated; inspect the node again";
        return Next::Fail(text.to_owned());
    }
    let action = |call| Action::call(Call::Provision(ProvisionCall::CallWeb(Box::new(call))));
    Next::Run(calls.into_iter().map(action).collect())
}

/// Builds the changes that store the inventory and what is derived from it.
fn inspected(view: NodeView<'_>, found: &Inventory) -> Next {
    let node = view.node;
    let objects = view.context.objects;
    let mut options = InspectionOptions::clone(&view.context.settings.inspection);
    if node.interfaces.inspect == InspectInterface::Redfish {
        // A BMC lists only some of the NICs, so keep all existing ports. It lists none of their IP
        // addresses, so select new ports by link state instead.
        options.keep_ports = KeepPorts::All;
        if options.add_ports == AddPorts::Active {
            options.add_ports = AddPorts::Connected;
        }
    }
    let report = Report::among(objects);
    if report.has_conflict {
        let text = "two different sets of collector data came for one boot, so another host may have sent one of them; inspect \
                    the node again, and see `agent_networks` in [deploy]";
        return Next::Fail(text.to_owned());
    }
    let collected = &report.collected;
    let evidence = InspectionInput {
        options: &options,
        enabled: &view.context.settings.enabled,
        objects,
        found,
        collected,
    };
    let findings = match Inspected::of(node, evidence, false) {
        Ok(findings) => findings,
        Err(reason) => return Next::Fail(reason),
    };
    let mut changes = vec![
        NodeChange::Edit(NodeEdit::Properties(findings.properties)),
        NodeChange::Findings {
            kind: ObjectKind::Inventory,
            body: findings.inventory,
        },
        NodeChange::Ports(findings.ports),
    ];
    if !findings.port_edits.is_empty() {
        changes.push(NodeChange::PortEdits(findings.port_edits));
    }
    if node.interfaces.inspect == InspectInterface::Agent {
        let disks = found.disk_inventory();
        let mut noted = view.node.clone();
        let level = view.context.level;
        changes.extend(super::steps::handover::note_local_disks(
            &mut noted, &disks, level,
        ));
        changes.extend(super::steps::erasure::remember(view.node, &disks));
    }
    let boots = BootState {
        mode: found.boot_mode,
        ..BootState::default()
    };
    changes.extend(boot::change(node, boots));
    let has_ended =
        node.interfaces.inspect == InspectInterface::Agent && !agent::keeps_running(view);
    if let Some(forgotten) = forget_ramdisk(node).filter(|_| has_ended) {
        changes.push(forgotten);
        if !leaves_on(view) {
            changes.push(view.power(Some(agent::stopped(node)), PowerCause::Step));
        }
    }
    if findings.calls.is_empty() {
        return done(node, changes, findings.decided);
    }
    // Save the results before the `api-call` requests are sent, for two reasons. The called
    // services can then read the results. And a conductor that takes the node over knows that
    // requests may have been sent.
    let report = Report {
        calls: findings.calls,
        decided: findings.decided,
        ..Report::default()
    };
    changes.push(NodeChange::Findings {
        kind: ObjectKind::Report,
        body: report.body(),
    });
    Next::Save(changes)
}

fn done(node: &NodeRecord, mut changes: Vec<NodeChange>, decided: Vec<NodeEdit>) -> Next {
    changes.push(by(Verb::Done));
    let may_be_free = !node.retired && !node.is_protected_by(ProtectionKind::Erasure);
    if inspection_has(node, ENDS_AVAILABLE) && may_be_free {
        // An inspection writes no disk, so the machine is as clean as before.
        changes.extend([by(Verb::Provide), by(Verb::Done)]);
    }
    changes.extend(decided.into_iter().map(NodeChange::Edit));
    Next::Done(changes)
}
