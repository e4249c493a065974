//! Stands in for the two APIs, and for the programs that call them. It only translates: every
//! decision is left to `model`, `engine` and `fleet`.

use super::backend::{Conductor, FleetOperation, Responder, Sent};
use super::events::Event;
use super::site::{Backup, Pending, Running, Site};
use crate::judge::{self, Promised, Ticket};
use crate::nodes::instance_info;
use crate::requests::{object, power, provision, rescue, verb, with_steps};
use crate::world::{Bug, NODE};
use baton_admin_types::BulkRequest;
use baton_fleet::backend::{Request, Response};
use baton_fleet::kinds::{Action, Arguments, deploy, emergency};
use baton_model::command::{Command, Refusal, Reply};
use baton_model::corrections::CorrectionsCommand;
use baton_model::ids::RequestId;
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::power::{Caller, PowerRequest, PowerState};
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::verdict::{self, Initiator, Verdict, decide};
use baton_model::object::allocation::AllocationCriteria;
use baton_model::port::node::NodeRequest;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIH8fdzXMIXm2CKsgpwcdHQoxTj1TpmKBNI8yQYsmyQkE";

impl Site<'_> {
    /// Does what begins the event.
    pub(super) fn begin(&mut self, event: Event) {
        let is_qualifying = self.runs(Event::Qualify);
        let is_rebooting = self.runs(Event::FenceReboot);
        let is_fencing = is_rebooting || self.runs(Event::Named(Action::Fence));
        let (node, world) = (self.now.world.node().clone(), &mut self.now.world);
        match event {
            // Pacemaker runs one action at a time for a machine.
            Event::Named(Action::Fence) if is_rebooting => {}
            Event::FenceReboot if is_fencing => {}
            Event::Named(action) => self.start(event, action, &node.label()),
            Event::Selected(action) => self.start(event, action, "rack=r1"),
            Event::Lift(_) => self.start(event, Action::Lift, "rack=r1"),
            Event::Overwrite | Event::KeepData => self.start(event, Action::Deploy, "rack=r1"),
            Event::Power(request) => self.ask(power(request, Caller::Operator)),
            Event::Provision(Verb::Clean) => {
                self.ask(with_steps(Verb::Clean, &["deploy.erase_devices"]));
            }
            Event::Provision(Verb::Service) => {
                self.ask(with_steps(Verb::Service, &["deploy.burnin_cpu"]));
            }
            Event::Provision(other) => self.ask(verb(other)),
            Event::Accept => {
                self.commit(Command::Corrections(CorrectionsCommand::Accept(vec![NODE])));
                self.done(judge::Request::Accept);
            }
            Event::Resume => {
                self.commit(Command::Corrections(CorrectionsCommand::Resume(vec![NODE])));
                self.done(judge::Request::Resume);
            }
            // A conductor runs only one qualification of a node.
            Event::Qualify if is_qualifying => {}
            Event::Qualify => {
                let operation = FleetOperation::qualify(self.conductor());
                self.run(event, operation);
            }
            Event::Cancel | Event::Revoke => {
                let is_ignored = world.bug == Some(Bug::IgnoreCancel);
                for one in self.operations.iter().filter(|_| !is_ignored) {
                    one.operation.stop(event == Event::Revoke);
                }
                self.done(judge::Request::Cancel);
            }
            Event::BreakLock => {
                world.break_lock();
                self.done(judge::Request::BreakLock);
            }
            Event::NovaPower(request) if node.provision_state.is_deployed() => {
                self.ask(power(request, Caller::Compute));
            }
            // nova/virt/ironic/driver.py: `_node_resources_unavailable`, `prepare_for_spawn`
            Event::NovaSpawn
                if node.provision_state == ProvisionState::Available
                    && node.instance_uuid.is_none()
                    && node.power_state.is_some()
                    && !node.maintenance =>
            {
                let instance = NodeEdit::InstanceUuid(Some(NODE.0));
                world.edit(vec![instance, NodeEdit::InstanceInfo(instance_info(&node))]);
                self.ask(verb(Verb::Deploy));
            }
            // baremetal-operator: `Adopt` ends a maintenance without a fault, and then
            // `manageHostPower` restores `online`.
            Event::Metal3 if node.provision_state == ProvisionState::Active => {
                let verdict = decide(&node, Initiator::Program, verdict::Action::EndMaintenance);
                if node.maintenance && node.fault.is_none() && verdict == Verdict::Go {
                    world.edit(vec![maintenance(false, None)]);
                    self.done(judge::Request::Lift(Promised::Maintenance));
                }
                let node = self.node();
                let is_off = node.power_state == Some(PowerState::Off);
                if is_off && node.target_power_state.is_none() && !node.maintenance {
                    self.ask(power(PowerRequest::On, Caller::Program));
                }
            }
            Event::NovaPower(_) | Event::NovaSpawn | Event::Metal3 => {}
            Event::Leak => {
                world.machine.set_leak(true);
                world.machine.switch_off_by_hand();
            }
            Event::SmallLeak => world.machine.set_leak(true),
            Event::Quirk(quirk) => world.machine.quirk = Some(quirk),
            Event::DroppedStops => world.machine.dropped_stops = 12,
            Event::Silence(seconds) => {
                let end = world.now + Duration::from_secs(seconds);
                world.machine.silence_until(end);
            }
            Event::Hang => world.machine.hangs = true,
            Event::MovedAddress => self.move_address(),
            Event::NewMainboard { in_maintenance } => self.replace_mainboard(in_maintenance),
            Event::NewNode(initiator) => self.renew_node(initiator),
            Event::OrderlyReboot => self.reboot_in_order(),
            Event::FenceReboot => self.start(event, Action::Fence, &node.label()),
            Event::Allocation if AllocationCriteria::of(&Default::default()).may_choose(&node) => {
                self.now.judge.allocated();
            }
            Event::Allocation => {}
            Event::Dry => world.machine.set_leak(false),
            Event::PowerLoss => world.machine.switch_off_by_hand(),
            Event::PowerButton => world.machine.switch_on_by_hand(),
            Event::FailingStep => world.machine.fail_at("deploy.erase_devices_metadata"),
            Event::Takeover => {
                world.take_over();
                self.change_conductor();
            }
            Event::LostStop => {
                world.machine.switch_off_by_hand();
                if world.bug != Some(Bug::ForgetReboot) {
                    world.commit(world.state.reboot_command());
                }
                world.take_over();
                self.change_conductor();
                self.inform_judge();
                self.done(judge::Request::Protect(Promised::LostStop));
            }
            Event::Backup => {
                let (state, promises) = (world.state.clone(), self.now.judge.promises());
                self.now.backup = Some(Backup { state, promises });
            }
            Event::Restore => {
                let Some(backup) = self.now.backup.clone() else {
                    return;
                };
                // A restore takes longer than any change of the power.
                world.outage(world.machine.switching.takes);
                self.now.judge.conductor_failed();
                self.inform_judge();
                self.now.world.restore(&backup.state);
                let node = backup.state.node(NODE).expect("the node exists");
                self.now.judge.restored(backup.promises, &(&**node).into());
                self.change_conductor();
            }
        }
    }

    fn conductor(&mut self) -> Arc<Conductor> {
        self.now.requests += 1;
        Conductor::new(&self.now.world, self.now.requests)
    }

    /// A new conductor has none of the requests and operations of the former one.
    pub(super) fn change_conductor(&mut self) {
        self.operations.clear();
        self.pending.clear();
        self.now.judge.conductor_failed();
        // No user has asked for it, so the judge does not know its ticket.
        if let Some(operation) = FleetOperation::restore_settings(self.conductor(), self.node()) {
            self.operations.push(Running {
                event: Event::Qualify,
                ticket: self.now.requests,
                operation,
            });
        }
    }

    fn run(&mut self, event: Event, operation: FleetOperation) {
        let ticket = self.send(event.operation());
        self.operations.push(Running {
            event,
            ticket,
            operation,
        });
    }

    /// Tells the judge of a request that has succeeded at once.
    fn done(&mut self, request: judge::Request) {
        let ticket = self.send(request);
        self.respond(Some(ticket), None, Ok(Response::Done));
    }

    fn start(&mut self, event: Event, action: Action, selector: &str) {
        let protection = match event {
            Event::Lift(kind) => Some(kind.as_str().to_owned()),
            _ => None,
        };
        let request = BulkRequest {
            protection,
            reason: Some("new switch".to_owned()),
            rescue_password: Some("secret".to_owned()),
            ..BulkRequest::new(selector.to_owned())
        };
        let provided = self.now.world.settings.provided;
        let deploy = (action == Action::Deploy).then(|| {
            let overwrite = event == Event::Overwrite;
            let image =
                json!({"image": "file:///image.raw", "ssh_keys": [KEY], "overwrite": overwrite, "keep_data": event == Event::KeepData});
            let wanted = deploy::parse(&serde_json::from_value(image).expect("a request"));
            deploy::Deploy::new(Arc::new(wanted.expect("a deployment")), provided, false)
        });
        let operation = FleetOperation::start(
            self.conductor(),
            action,
            Arguments {
                request,
                deploy,
                is_for_reboot: event == Event::FenceReboot,
                is_mixed_list: false,
            },
        );
        self.run(event, operation);
    }

    fn ask(&mut self, request: NodeRequest) {
        let ticket = self.send(judge::Request::from(&request));
        let id = RequestId(format!("api-{ticket}").into());
        self.forward(Some(ticket), id, request, None);
    }

    fn forward(
        &mut self,
        ticket: Option<Ticket>,
        id: RequestId,
        request: NodeRequest,
        responder: Option<Responder>,
    ) {
        self.now.requests += 1;
        let caller = self.now.requests;
        self.pending.push(Pending {
            caller,
            ticket,
            responder,
        });
        if let Some(kind) = self.now.world.bug.and_then(|bug| bug.lifts(&request)) {
            self.now.world.edit(vec![NodeEdit::Lift(kind)]);
        }
        self.now.world.request_as(caller, id, request);
    }

    fn commit(&mut self, command: Command) {
        self.now.world.commit(command);
        self.now.world.show_record();
    }

    /// Serves a request of a fleet operation. A new kind of request does not compile until it is
    /// listed here.
    pub(super) fn serve(&mut self, event: Event, ticket: Ticket, sent: Sent) {
        let is_work = matches!(sent.request, Request::Provision(..) | Request::Power(..));
        if is_work {
            self.now.judge.continued(ticket, event.finishes_machine());
        }
        // Such an operation counts as accepted only with its work, and not with an edit before it.
        let needs_work = matches!(
            event.operation(),
            judge::Request::Operation { .. } | judge::Request::Qualify
        );
        let ticket = Some(ticket).filter(|_| is_work || !needs_work);
        let responder = Some(sent.responder);
        let bug = self.now.world.bug;
        let edits = |site: &mut Self, edits| match site.now.world.edit(edits) {
            Reply::Done { .. } => Ok(()),
            Reply::Refused(Refusal::Rule(refused)) => Err(refused),
            Reply::Refused(_) => Err(Refused::locked(NODE, "conductor")),
        };
        let edit = |site: &mut Self, edit| edits(site, vec![edit]);
        let work = match sent.request {
            Request::Power(request, Caller::Operator) => {
                Ok(NodeRequest::PacedPower((request, None)))
            }
            Request::Power(request, caller) => Ok(power(request, caller)),
            Request::Command(command) | Request::RestoreSetting(command) => {
                Ok(NodeRequest::Command(command))
            }
            Request::Ask(call) => Ok(NodeRequest::Ask(call)),
            Request::ReadLive => Ok(NodeRequest::Inspect),
            Request::Edit(revision, all) if revision == self.node().revision => {
                Err(edits(self, all))
            }
            Request::Edit(..) => Err(Err(Refused::new(409, "the node was changed"))),
            Request::Lift(_) if bug == Some(Bug::LiftEndsAll) => {
                Err(edit(self, maintenance(false, None)))
            }
            Request::EmergencyOff => Ok(power(PowerRequest::Off, Caller::Emergency)),
            Request::FenceOff => Ok(power(PowerRequest::Off, Caller::Fence)),
            Request::Provision(Verb::Rescue, _) => Ok(rescue()),
            Request::Provision(verb, mut arguments) => {
                arguments.remove("configdrive");
                Ok(provision(verb, &arguments.into()))
            }
            Request::EarlyBoot(work) => Ok(NodeRequest::EarlyBoot(work)),
            Request::Sync => Ok(NodeRequest::SyncNow),
            Request::IgnoreUpdate => Ok(NodeRequest::IgnoreUpdate),
            Request::SetMaintenance(reason) => Err(edit(self, maintenance(true, reason))),
            Request::EndMaintenance => {
                let verdict = decide(
                    self.node(),
                    Initiator::Operator,
                    verdict::Action::EndMaintenance,
                );
                Err(verdict
                    .into_result()
                    .and_then(|()| edit(self, maintenance(false, None))))
            }
            Request::Protect(kind) => Err(edit(self, NodeEdit::Protect((kind, None)))),
            Request::RebootFence(is_set) => Err(edit(self, NodeEdit::RebootFence(is_set))),
            Request::Lift(kind) => Err(edit(self, NodeEdit::Lift(kind))),
            Request::SetInstance(patch) => {
                let info = object(&added(&patch, "/instance_info/"));
                Err(edit(self, NodeEdit::InstanceInfo(info)))
            }
            Request::Patch(_) if event == Event::Qualify => {
                Err(Err(Refused::new(400, "no other boot interface")))
            }
            Request::Patch(patch) => {
                let is_retired = added(&patch, "/")["retired"] == true;
                Err(edit(self, NodeEdit::Retired(is_retired)))
            }
            Request::EmergencyFailed => {
                self.commit(Command::EmergencyFailed(NODE));
                Err(Ok(()))
            }
            Request::BreakLock => {
                if emergency::may_break(self.node()) {
                    self.now.world.break_lock();
                }
                Err(Ok(()))
            }
            Request::Create(_)
            | Request::ChangeDriver(_)
            | Request::Delete
            | Request::CreatePort(_)
            | Request::PatchPort(..)
            | Request::DeletePort(_)
            | Request::SetTraits(_)
            | Request::SetRaid(_)
            | Request::SetRack(_)
            | Request::Password(_)
            | Request::Console(_)
            | Request::Compare { .. } => unreachable!("{event:?} does not send this request"),
        };
        match work {
            Ok(work) => self.forward(ticket, sent.id, work.guarded(sent.guard), responder),
            Err(result) => self.respond(ticket, responder, result.map(|()| Response::Done)),
        }
    }
}

pub(super) fn maintenance(on: bool, reason: Option<String>) -> NodeEdit {
    let reason = reason.map(Into::into);
    NodeEdit::Maintenance { on, reason }
}

/// Returns the values that a JSON patch sets below `prefix`, as an object.
fn added(patch: &Value, prefix: &str) -> Value {
    let operations = patch.as_array().into_iter().flatten();
    let field = |one: &Value| {
        Some((
            one["path"].as_str()?.strip_prefix(prefix)?.to_owned(),
            one.get("value")?.clone(),
        ))
    };
    operations.filter_map(field).collect()
}
