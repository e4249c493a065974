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
use baton_model::node::provision::Verb;
use baton_model::node::ramdisk::{ENDS_OFF, inspection_ends_off};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::forget_ramdisk;
use baton_model::object::Kind as ObjectKind;

#[derive(Debug)]
pub(super) struct Inspect {
    /// Whether the request has [`ENDS_OFF`]; `None` if the work is resumed from the node record.
    ends_off: Option<bool>,
}

impl Inspect {
    pub(super) fn new(arguments: Option<&Json>) -> Self {
        let ends_off = arguments.map(|given| given.to_map().contains_key(ENDS_OFF));
        Self { ends_off }
    }

    /// Returns the change that makes the record agree with the request.
    fn store_ends_off(&self, node: &NodeRecord) -> Option<NodeChange> {
        let mut info = node.driver_internal_info.to_map();
        if self.ends_off? {
            info.insert(ENDS_OFF.to_owned(), true.into());
        } else {
            info.remove(ENDS_OFF)?;
        }
        Some(NodeChange::InternalInfo(Json::from_map(&info)))
    }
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
        let mut changes = Vec::from_iter(self.store_ends_off(view.node));
        if view.node.interfaces.inspect == InspectInterface::Agent {
            changes.extend(agent::revoke_if_stale(view, None));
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
            _ => done(Vec::new(), Report::among(view.context.objects).decided),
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
        let disks = found.disks();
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
        return done(changes, findings.decided);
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

fn done(mut changes: Vec<NodeChange>, decided: Vec<NodeEdit>) -> Next {
    changes.push(by(Verb::Done));
    changes.extend(decided.into_iter().map(NodeChange::Edit));
    Next::Done(changes)
}
