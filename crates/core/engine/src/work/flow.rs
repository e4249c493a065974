//! A *flow* is a cleaning, a deployment or a service. It runs a list of steps one after another,
//! and boots and shuts down the deploy agent around them. Each step is stored in the node record
//! before it begins, and a last Raft log entry ends the flow. The module `steps` defines what each
//! step does.

use super::early_end::aborted;
use super::steps::{self, AnyStep, Outcome, RamdiskRole, StepResult, StepRun};
use super::steps::{disk_plan, erasure, handover};
use super::{
    Action, ActionResponse, CommandFailure, LockEntry, Next, NodeView, Remedy, Rules, WorkKind,
    agent, by,
};
use baton_model::command::{LimitedWork, NodeChange};
use baton_model::disks::keys::is_in_ramdisk;
use baton_model::driver::python::is_truthy;
use baton_model::hardware::root_device::choice::impossible;
use baton_model::hardware::{DeployInterface, Slot};
use baton_model::json::Json;
use baton_model::machine::{
    AgentCall, AgentSteps, BmcCommand, CallResponse, Flow, Network, ProvisionCall,
};
use baton_model::node::boot::unsupported;
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::imported::LACKS_DRIVE;
use baton_model::node::kexec;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::Verb;
use baton_model::node::ramdisk::{self, Ramdisk};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{Progress, forget_ramdisk, is_manual, name};
use baton_model::node::system::InstalledSystem;
use baton_model::node::system::Kexec;
use baton_model::node::verdict::{self, Initiator, Verdict, decide};
use baton_model::object::Kind;
use std::time::Duration;

#[derive(Debug)]
pub(super) struct FlowWork {
    flow: Flow,
    /// The provision verb of the request, and its arguments; `None` if the flow is resumed from the
    /// node record.
    requested: Option<(Verb, Json)>,
}

impl FlowWork {
    pub(super) fn new(flow: Flow, requested: Option<(Verb, &Json)>) -> Self {
        let requested = requested.map(|(verb, arguments)| (verb, arguments.clone()));
        Self { flow, requested }
    }

    /// Returns the running step: its implementation, how it uses the ramdisk, and its state.
    /// Returns `None` if no step is running, or if the node's interfaces do not have the step.
    fn running<'a>(
        &self,
        view: NodeView<'a>,
    ) -> Option<(&'static dyn AnyStep, RamdiskRole, StepRun<'a>)> {
        let step = Progress::of(view.node, self.flow).running()?.clone();
        let definition = steps::resolve(view.node, self.flow, &step)?;
        let role = match definition.ramdisk {
            RamdiskRole::Unused if is_in_ramdisk(&step) => RamdiskRole::Idle,
            role => role,
        };
        Some((definition.step, role, StepRun::new(view, self.flow, step)))
    }

    /// Continues the flow according to `result`, which the running step has returned.
    fn follow(&self, view: NodeView<'_>, role: RamdiskRole, result: StepResult) -> Next {
        match result {
            Ok(Outcome::Pending(next)) => next,
            Ok(Outcome::Done {
                mut changes,
                has_stopped_agent,
            }) => {
                changes.extend(self.end_of_erasure(view));
                self.next(view, changes, role, has_stopped_agent)
            }
            Err(reason) => Next::Fail(reason),
        }
    }

    /// Ends the protection of a machine that has to be erased, if its step has just done that.
    fn end_of_erasure(&self, view: NodeView<'_>) -> Option<NodeChange> {
        if self.flow != Flow::Clean || !view.node.is_protected_by(ProtectionKind::Erasure) {
            return None;
        }
        let has_erased = erasure::ends_with_running_step(view.node) && self.running(view).is_some();
        has_erased.then_some(NodeChange::Edit(NodeEdit::Lift(ProtectionKind::Erasure)))
    }

    /// Builds the step list of automated cleaning, from a runbook or from the steps that the deploy
    /// agent offers.
    fn automated_cleaning(&self, view: NodeView<'_>) -> Next {
        let node = view.node;
        let settings = view.context.settings;
        let has_other_cleaning = !handover::provided(settings, node).separates(node);
        if has_other_cleaning && node.holders().handover.is_some() {
            // The operator has switched the erasure off since it has failed.
            return Next::Save(vec![NodeChange::Edit(NodeEdit::Lift(
                ProtectionKind::Erasure,
            ))]);
        }
        if !node.automated_clean.unwrap_or(settings.automated_clean) {
            let mut changes = Vec::from_iter(handover::data_left(view, self.flow, &[]));
            if ramdisk::may_still_be_running(node) && !self.leaves_agent(view) {
                // Begin a flow without steps, so that its end shuts down the ramdisk that an
                // earlier operation has left running.
                changes.extend(Progress::of(node, Flow::Clean).begin(Vec::new()));
                return Next::Save(changes);
            }
            changes.push(by(Self::final_verb(node)));
            Next::Done(changes)
        } else if let Some(runbooks) = &settings.cleaning_runbooks
            && let Some(runbook_steps) = steps::runbook_steps(
                runbooks,
                node,
                view.context
                    .objects
                    .iter()
                    .find(|one| one.kind == Kind::Runbook),
                settings.limits.wait_step_seconds,
            )
            .transpose()
        {
            match runbook_steps {
                Ok(mut steps) => {
                    erasure::drop_repeat(view, &mut steps);
                    steps::add_ramdisk_of_runbook(view, &mut steps);
                    let left = handover::data_left(view, self.flow, &steps);
                    let mut changes = Progress::of(node, Flow::Clean).begin_by_runbook(steps);
                    changes.extend(left);
                    Next::Save(changes)
                }
                Err(reason) => Next::Fail(reason),
            }
        } else if node.interfaces.deploy == DeployInterface::Fake {
            let list = steps::automated(node, &[], &settings.clean_priorities);
            Next::Save(Progress::of(node, Flow::Clean).begin(list))
        } else if steps::uses_agent(node) {
            let next = self.prepare_agent(view, RamdiskRole::Boot);
            match next.unwrap_or(Next::Continue) {
                Next::Fail(reason) => {
                    let reason = reason.trim_end_matches('.');
                    Next::Fail(format!(
                        "{reason}. To skip cleaning, set automated_clean to false"
                    ))
                }
                next => next,
            }
        } else {
            Next::Fail(format!(
                "the deploy interface '{}' does not clean; set it to direct, or automated_clean to false",
                node.interfaces.deploy
            ))
        }
    }

    /// Returns the verb that ends automated cleaning.
    fn final_verb(node: &NodeRecord) -> Verb {
        if node.retired || node.is_protected_by(ProtectionKind::Erasure) {
            Verb::Manage
        } else {
            Verb::Done
        }
    }

    /// Whether the flow is automated cleaning and has no step list yet.
    fn needs_step_list(&self, node: &NodeRecord) -> bool {
        self.flow == Flow::Clean && !is_manual(node) && !Progress::of(node, self.flow).is_known()
    }

    /// Moves on to the next step, or ends the flow. The arguments describe the step that has just
    /// run, if any.
    fn next(
        &self,
        view: NodeView<'_>,
        mut changes: Vec<NodeChange>,
        role: RamdiskRole,
        has_stopped_agent: bool,
    ) -> Next {
        let node = view.node;
        if steps::is_abort_pending(node, self.flow) {
            changes.extend(aborted(node, view.context.environment()));
            return Next::Done(changes);
        }
        if node.provision_state.is_waiting() {
            changes.insert(0, by(Verb::Resume));
        }
        let mut progress = Progress::of(node, self.flow);
        let had_step = progress.running().is_some();
        if let (RamdiskRole::AgentStep, Some(ramdisk)) = (role, Ramdisk::of(node)) {
            ramdisk.record_step(progress.info());
        }
        let has_ended = matches!(role, RamdiskRole::ShutDown | RamdiskRole::Replace);
        let mut token = Vec::new();
        if has_ended {
            token.extend(forget_ramdisk(node));
            token.extend(agent::set_shutdown_pending(view, false));
        } else if has_stopped_agent {
            token = agent::revoke(view);
        }
        let must_fail = self.flow == Flow::Deploy
            && decide(node, Initiator::of_lock(node), verdict::Action::DeployStep) != Verdict::Go;
        if !must_fail && let Some(index) = progress.next().map(|(index, _)| index) {
            changes.extend(progress.enter(index).into_iter().chain(token));
            return Next::Save(changes);
        }
        let has_ramdisk = ramdisk::may_still_be_running(node) && !has_ended;
        if had_step && (must_fail || has_ramdisk) {
            // Store the last step as done first, so that its results are kept, and it is not
            // repeated after a takeover.
            changes.extend(progress.pause().into_iter().chain(token));
            return Next::Save(changes);
        }
        if must_fail {
            return Next::Fail("a user has requested the erasure of the machine".to_owned());
        }
        if has_ramdisk && !self.leaves_agent(view) {
            return Next::Run(self.end_ramdisk(view));
        }
        self.finish(view, changes)
    }

    /// Whether the agent keeps running after this flow.
    fn leaves_agent(&self, view: NodeView<'_>) -> bool {
        self.flow == Flow::Clean && agent::keeps_running(view)
    }

    /// Returns the changes that end the flow.
    fn finish(&self, view: NodeView<'_>, mut changes: Vec<NodeChange>) -> Next {
        let node = view.node;
        match Ramdisk::of(node) {
            Some(ramdisk) if self.leaves_agent(view) => {
                let mut info = node.driver_internal_info.to_map();
                ramdisk.forget_list(&mut info);
                changes.push(NodeChange::InternalInfo(Json::from_map(&info)));
            }
            _ => changes.extend(forget_ramdisk(node)),
        }
        changes.push(by(match self.flow {
            Flow::Clean if is_manual(node) => Verb::Manage,
            Flow::Clean => Self::final_verb(node),
            Flow::Deploy | Flow::Service => Verb::Done,
        }));
        Next::Done(changes)
    }

    /// Returns the next thing to do in order to boot the deploy agent and fetch its list of steps;
    /// `None` if both are done.
    fn prepare_agent(&self, view: NodeView<'_>, role: RamdiskRole) -> Option<Next> {
        let ramdisk = Ramdisk::of(view.node);
        // Prepare the instance's image before booting the ramdisk, so that a missing image fails
        // the deployment before the machine is powered off.
        if ramdisk.is_none() && self.flow == Flow::Deploy && role == RamdiskRole::Boot {
            let prepare = agent::poll_call(view, ProvisionCall::PrepareImage);
            return Some(Next::Run(vec![prepare]));
        }
        agent::ensure_running(view).or_else(|| {
            // Automated cleaning builds its step list from the response to `ListSteps`, so it makes
            // that call even if the agent's steps are already stored.
            let has_list = ramdisk?.listed(self.flow).is_some() && !self.needs_step_list(view.node);
            let list = agent::poll_agent(view, AgentCall::ListSteps(self.flow));
            (!has_list).then(|| Next::Run(vec![list]))
        })
    }

    /// Returns the actions that shut down the ramdisk after the last step, and start the instance
    /// if there is one.
    fn end_ramdisk(&self, view: NodeView<'_>) -> Vec<Action> {
        if self.flow == Flow::Clean {
            return agent::shut_down(view, Some(Network::Nothing));
        }
        agent::return_to_instance(view)
    }

    /// Merges the steps that the agent has listed into the flow. Fails if a required step is
    /// missing.
    fn on_steps_listed(&self, view: NodeView<'_>, found: &AgentSteps) -> Result<Next, String> {
        let mut node = view.node.clone();
        let of_boot = disk_plan::note_boot(view, &mut node, self.flow, found)?;
        let node = &node;
        let mut progress = Progress::of(node, self.flow);
        let noted = NodeView { node, ..view };
        let (list, of_disks) =
            disk_plan::fit_steps(noted, view.node, self.flow, &mut progress, found)?;
        let to_do = list.get(progress.index().unwrap_or_default()..);
        let to_do = to_do.unwrap_or_default();
        if let Some(missing) = steps::unlisted(node, self.flow, to_do, &found.steps) {
            return Err(format!(
                "node does not support this {} step: {missing}",
                self.flow.as_str()
            ));
        }
        if let Some(ramdisk) = Ramdisk::of(node) {
            ramdisk.record_list(progress.info(), self.flow, found.version.clone());
        }
        // A step can have been added in front of the one that has booted the agent.
        let now = progress
            .running()
            .and_then(|former| to_do.first().filter(|now| name(now) != name(former)));
        let shown = now
            .and_then(|step| step.as_object())
            .map(|step| NodeChange::Step {
                flow: self.flow,
                step: Json::from_map(step),
            });
        let mut changes = progress.list(list);
        changes.extend(shown.into_iter().chain(of_boot).chain(of_disks));
        // An agent that was booted again may have written the config drive already.
        if self.flow == Flow::Deploy && node.system.is_none() && node.has_marked_drive() {
            let system = InstalledSystem {
                token: baton_model::node::ramdisk::secret(&view.context.randomness[..2]).into(),
                port: found.port.as_deref().cloned(),
                started: None,
                network: found.network.clone(),
            };
            changes.push(NodeChange::Edit(NodeEdit::System(Some(Box::new(system)))));
        }
        Ok(Next::Save(changes))
    }
}

/// Refuses a rebuild that relies on a config drive which the import could not copy. Its system
/// would have no keys and no network.
fn check_stored_drive(node: &NodeRecord) -> Result<(), Refused> {
    let info = node.instance_info.summary_map();
    let has = |key| info.get(key).is_some_and(is_truthy);
    if !has(LACKS_DRIVE) || has("configdrive") {
        return Ok(());
    }
    let text = format!(
        "Node {} had a config drive, which the import from Ironic could not copy. Send a config \
         drive with the rebuild. To rebuild without one, remove {LACKS_DRIVE} from instance_info.",
        node.id
    );
    Err(Refused::new(400, text))
}

impl WorkKind for FlowWork {
    fn check(&self, node: &NodeRecord, rules: Rules) -> Result<(), Refused> {
        let Some((verb, arguments)) = &self.requested else {
            return Ok(());
        };
        match verb {
            Verb::Deploy | Verb::Rebuild => {
                let mode = rules.provided.check_boot_mode(node);
                mode.map_err(|text| Refused::new(400, text))?;
                let holder = rules.provided.check_holder(node, true);
                let refusal = |cause| format!("Node {} cannot be deployed: {cause}.", node.id);
                holder.map_err(|cause| Refused::new(400, refusal(cause)))?;
                let is_live = node.interfaces.deploy == DeployInterface::Ramdisk;
                // Metal3 sends an empty object in place of a config drive.
                let drive = arguments.to_map().remove("configdrive");
                if is_live && drive.as_ref().is_some_and(is_truthy) {
                    let text =
                        "The deploy interface 'ramdisk' does not support a config drive yet.";
                    return Err(Refused::new(400, text));
                }
                if *verb == Verb::Rebuild && !is_live && !drive.as_ref().is_some_and(is_truthy) {
                    check_stored_drive(node)?;
                }
                if steps::uses_agent(node) {
                    let slots = [Slot::Power, Slot::Boot, Slot::Deploy, Slot::Network];
                    agent::check(node, rules, "deploy", &slots)?;
                } else if node.interfaces.deploy != DeployInterface::Fake {
                    return Err(unsupported(node, "deploy"));
                }
            }
            Verb::Provide if node.retired => {
                let text = format!(
                    "The providing operation can't be performed on node {} because it is retired.",
                    node.id
                );
                return Err(Refused::new(400, text));
            }
            _ => {}
        }
        let wait_step_max = rules.wait_step_max.unwrap_or(u32::MAX);
        steps::check(node, *verb, &arguments.to_map(), wait_step_max)
    }

    fn lock_entry(&self, view: NodeView<'_>) -> LockEntry {
        let is_unhold = matches!(self.requested, Some((Verb::Unhold, _)));
        let left_over = if is_unhold {
            Vec::new()
        } else {
            agent::revoke_if_stale(view, Some(self.flow))
        };
        let mut node = view.node.clone();
        if !left_over.is_empty() {
            ramdisk::leave(&mut node);
        }
        let (mut changes, mut is_long) = (left_over, false);
        if let Some((verb, arguments)) = &self.requested {
            if !is_unhold {
                changes.extend(disk_plan::note_next_image(&mut node, arguments));
            }
            let (limits, arguments) = (&view.context.settings.limits, arguments.to_map());
            let limited = match verb {
                Verb::Deploy | Verb::Rebuild => {
                    Some((LimitedWork::Provisioning, limits.concurrent_deploy))
                }
                Verb::Clean => Some((LimitedWork::Cleaning, limits.concurrent_clean)),
                _ => None,
            };
            if let Some((work, max)) = limited {
                changes.insert(0, NodeChange::CheckLimit { work, max });
            }
            if matches!(verb, Verb::Deploy | Verb::Rebuild) {
                if node.system.is_some() {
                    changes.push(NodeChange::Edit(NodeEdit::System(None)));
                }
                let wanted = arguments.contains_key(kexec::ARGUMENT);
                let wanted = wanted.then(|| Box::new(Kexec::Wanted));
                if wanted != node.kexec {
                    changes.push(NodeChange::Kexec(wanted));
                }
                let hints = node.root_device_hints();
                let doubt = hints.as_ref().and_then(impossible);
                let doubt =
                    doubt.map(|cause| format!("The deployment will probably fail: {cause}"));
                changes.extend(doubt.map(|text| NodeChange::Warning(text.into())));
            }
            changes.extend(steps::request_changes(
                &node,
                *verb,
                &arguments,
                view.context.settings.provided,
            ));
            is_long = steps::needs_long_limit(&node, *verb, &arguments);
        }
        // Use the long time limit of `agent::lock_entry` for steps that run in the agent, and for
        // steps such as jobs of the BMC. They can take days, and enforce their own timeouts. Use
        // the long limit after an `unhold` too, because the remaining steps can be of these kinds.
        if is_unhold || steps::uses_agent(view.node) || is_long {
            agent::lock_entry(changes)
        } else {
            LockEntry::provision(changes)
        }
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        let node = view.node;
        if let Err(reason) = handover::check_erasure(view, self.flow) {
            return Next::Fail(reason);
        }
        match Progress::of(node, self.flow).running() {
            None if self.needs_step_list(node) => return self.automated_cleaning(view),
            None => return self.next(view, Vec::new(), RamdiskRole::Unused, false),
            Some(step) if let Some(error) = steps::fake_failure(node, step) => {
                return Next::Fail(error);
            }
            Some(_) => {}
        }
        let Some((step, role, run)) = self.running(view) else {
            return Next::Fail("the interfaces of the node do not have this step".to_owned());
        };
        if role.needs_agent()
            && let Some(next) = self.prepare_agent(view, role)
        {
            return next;
        }
        if role == RamdiskRole::Idle && node.provision_state.is_waiting() {
            return Next::Save(vec![by(Verb::Resume)]);
        }
        self.follow(view, role, step.begin(run))
    }

    fn on_response(&self, view: NodeView<'_>, read: ActionResponse<'_>) -> Result<Next, Box<str>> {
        match (read.response, self.running(view)) {
            (CallResponse::Steps(found), _) => {
                Ok(self.on_steps_listed(view, found).unwrap_or_else(Next::Fail))
            }
            (_, Some((step, _, run))) => step.on_response(run, read).map_err(Into::into),
            (_, None) => Ok(Next::Continue),
        }
    }

    fn end(&self, view: NodeView<'_>, last_response: Option<CallResponse>) -> Next {
        let (node, running) = (view.node, self.running(view));
        let needs_agent = running
            .as_ref()
            .is_some_and(|(_, role, _)| role.needs_agent());
        if needs_agent || self.needs_step_list(node) {
            if Ramdisk::of(node).is_none() {
                // The finished action was `PrepareImage`, so the ramdisk can be booted now.
                return agent::prepare_boot(view);
            }
            if let Some(next) = agent::after_boot_actions(view) {
                return next;
            }
        }
        if let Some((step, role, run)) = running {
            return self.follow(view, role, step.finish(run, last_response));
        }
        if let Some(step) = Progress::of(node, self.flow).running() {
            // A step is recorded as running, but the node's interfaces were changed meanwhile and
            // no longer have that step. Count it as done.
            let done = StepRun::new(view, self.flow, step.clone()).done(Vec::new());
            return self.follow(view, RamdiskRole::Unused, done);
        }
        // No step is running, so the finished actions were those of `end_ramdisk`.
        let state = match self.flow {
            Flow::Clean => agent::stopped(node),
            Flow::Deploy | Flow::Service => PowerState::On,
        };
        self.finish(view, vec![view.power(Some(state), PowerCause::Step)])
    }

    fn on_command_failure(&self, view: NodeView<'_>, failure: CommandFailure<'_>) -> Remedy {
        let is_verified = matches!(failure.command, BmcCommand::Job(_))
            || self
                .running(view)
                .is_some_and(|(step, ..)| step.verifies(failure.command));
        if is_verified && failure.is_in_doubt() {
            return Remedy::Continue;
        }
        failure
            .for_one_boot(view)
            .map_or(Remedy::None, Remedy::Instead)
    }

    fn retry_timeout(&self, view: NodeView<'_>) -> Duration {
        let of_step = self
            .running(view)
            .and_then(|(step, _, run)| step.retry_timeout(run));
        of_step.unwrap_or_else(|| view.default_retry_timeout())
    }

    fn keeps_lock(&self, view: NodeView<'_>) -> bool {
        self.running(view)
            .is_some_and(|(step, _, run)| step.keeps_lock(run))
    }

    fn failure_message(&self, node: &NodeRecord, error: &str, _: bool) -> String {
        let progress = Progress::of(node, self.flow);
        let step = progress.running().map_or_else(|| "(none)".to_owned(), name);
        match self.flow {
            Flow::Deploy => format!("Deploy step {step} failed: {error}."),
            _ if progress.running().is_some() && !steps::has_begun(node, self.flow) => {
                format!("Node {} failed before step {step}: {error}", node.id)
            }
            Flow::Clean | Flow::Service => format!("Node {} failed step {step}: {error}", node.id),
        }
    }

    fn resume_error(&self, node: &NodeRecord) -> Option<String> {
        steps::resume_error(node, self.flow).map(|reason| format!(": {reason}"))
    }
}
