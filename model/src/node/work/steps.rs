//! Runs the flows of steps: cleaning, deployment and service. Each step is stored before it runs,
//! and a last entry ends the flow. `node::steps` defines the steps.

use super::jobs::JobRun;
use super::{
    Action, ActionResponse, CommandFailure, LockEntry, Next, NodeView, Remedy, Rules, WorkKind,
    agent, by, check_maintenance, plan,
};
use crate::command::{LimitedWork, NodeChange};
use crate::hardware::Slot;
use crate::json::Json;
use crate::machine::{AgentCall, AgentSteps, BmcCommand, Call, CallResponse, Network};
use crate::node::bios;
use crate::node::boot::unsupported;
use crate::node::early_end::aborted;
use crate::node::edit::Refused;
use crate::node::power::{PowerCause, PowerRequest, PowerState};
use crate::node::provision::Verb;
use crate::node::raid;
use crate::node::ramdisk::{self, Ramdisk};
use crate::node::record::NodeRecord;
use crate::node::relatives::Relatives;
use crate::node::steps::{
    self, BiosChange, Flow, Kind as StepKind, Progress, Resume, forget_ramdisk,
};
use crate::node::unfinished;
use serde_json::Value;
use std::time::Duration;

/// How long after a restart the BIOS settings may take to show the requested values. Large servers
/// boot twice to apply them, for about five minutes each time.
const BIOS_LIMIT: Duration = Duration::from_secs(1200);

#[derive(Debug)]
pub(super) struct Steps {
    flow: Flow,
    /// The verb of the request and its arguments; `None` if the work was built from the record.
    requested: Option<(Verb, Json)>,
}

impl Steps {
    pub(super) fn new(flow: Flow, requested: Option<(Verb, &Json)>) -> Self {
        let requested = requested.map(|(verb, arguments)| (verb, arguments.clone()));
        Self { flow, requested }
    }

    /// Returns the actions of the node's power driver for a request.
    fn power(view: NodeView<'_>, request: PowerRequest) -> Result<Vec<Action>, String> {
        let from = |state| {
            let actions = plan::plan(view.node, request, None, Some(state), view.context.settings);
            actions.map_err(|refused| String::from(refused.text))
        };
        // The actions of a reboot depend on the power state, and after a takeover the record may be
        // out of date.
        let (on, off) = (from(PowerState::On)?, from(PowerState::Off)?);
        Ok(if on == off {
            on
        } else {
            vec![Action::IfPower { on, off }]
        })
    }

    /// Returns the actions that change BIOS settings: send them, restart the machine, and read them
    /// back. `on_response` skips these actions if the settings already have the requested values.
    fn bios(view: NodeView<'_>, change: BiosChange, step: &Value) -> Result<Vec<Action>, String> {
        let wanted = bios::wanted(step).unwrap_or_default();
        let mut all = match change {
            BiosChange::Apply => vec![
                Action::call(Call::ReadFirmware),
                Action::Send(BmcCommand::ApplyBios(Json::from_map(&wanted))),
            ],
            BiosChange::Reset => vec![Action::Send(BmcCommand::ResetBios)],
        };
        all.extend(Self::power(view, PowerRequest::Reboot)?);
        all.push(Action::Call {
            call: Call::ReadFirmware,
            limit: BIOS_LIMIT,
            retries_errors: true,
        });
        Ok(all)
    }

    /// Builds the step list of automated cleaning, from a runbook or from the steps that the deploy
    /// agent offers.
    fn automated_cleaning(&self, view: NodeView<'_>) -> Next {
        let node = view.node;
        let settings = view.context.settings;
        if !node.automated_clean.unwrap_or(settings.automated_clean) {
            if ramdisk::is_left(node) && !self.leaves_agent(view) {
                // An empty flow still shuts down the ramdisk that earlier work has left running.
                return Next::Save(Progress::of(node, Flow::Clean).begin(Vec::new()));
            }
            Next::Done(vec![by(Self::final_verb(node))])
        } else if let Some(runbooks) = &settings.cleaning_runbooks
            && let Some(runbook_steps) = runbooks
                .steps(
                    node,
                    view.context.objects.first(),
                    settings.limits.wait_step_seconds,
                )
                .transpose()
        {
            match runbook_steps {
                Ok(steps) => Next::Save(Progress::of(node, Flow::Clean).begin_by_runbook(steps)),
                Err(reason) => Next::Fail(reason),
            }
        } else if &*node.interfaces.deploy == "fake" {
            let list = steps::automated(node, &[], &settings.clean_priorities);
            Next::Save(Progress::of(node, Flow::Clean).begin(list))
        } else if steps::uses_agent(node) {
            match self.with_agent(view, StepKind::Ramdisk, &Value::Null) {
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
    const fn final_verb(node: &NodeRecord) -> Verb {
        if node.retired {
            Verb::Manage
        } else {
            Verb::Done
        }
    }

    /// Whether the flow is automated cleaning and has no step list yet.
    fn needs_step_list(&self, node: &NodeRecord) -> bool {
        self.flow == Flow::Clean
            && !steps::is_manual(node)
            && !Progress::of(node, self.flow).is_known()
    }

    /// Moves on to the next step, or ends the flow. `changes` are the results of the step that has
    /// just run.
    fn next(&self, view: NodeView<'_>, mut changes: Vec<NodeChange>) -> Next {
        let node = view.node;
        if steps::is_abort_pending(node, self.flow) {
            changes.extend(aborted(node, view.context.environment()));
            return Next::Done(changes);
        }
        if node.provision_state.is_waiting() {
            changes.insert(0, by(Verb::Resume));
        }
        let mut progress = Progress::of(node, self.flow);
        let step = progress.running().cloned();
        let kind = step
            .as_ref()
            .and_then(|step| steps::kind(node, self.flow, step));
        if let (Some(StepKind::Agent), Some(ramdisk)) = (kind, Ramdisk::of(node)) {
            ramdisk.record_step(progress.info());
        }
        let has_ended = matches!(kind, Some(StepKind::EndRamdisk | StepKind::LiveMedium));
        let mut token = Vec::new();
        if has_ended {
            token.extend(forget_ramdisk(node));
            token.extend(agent::set_shutdown_pending(view, false));
        } else if step
            .as_ref()
            .is_some_and(|step| self.has_stopped_agent(view, step))
        {
            token = agent::revoke(view);
        }
        if let Some(index) = progress.next().map(|(index, _)| index) {
            changes.extend(progress.enter(index).into_iter().chain(token));
            return Next::Save(changes);
        }
        if ramdisk::is_left(node) && !has_ended {
            if step.is_some() {
                // Store the last step as done first, so that it is not repeated after a takeover.
                changes.extend(progress.pause().into_iter().chain(token));
                return Next::Save(changes);
            }
            if !self.leaves_agent(view) {
                return Next::Run(self.end_ramdisk(view));
            }
        }
        self.finish(view, changes)
    }

    /// Whether the step that has just run has restarted the machine, or switched it off.
    fn has_stopped_agent(&self, view: NodeView<'_>, step: &Value) -> bool {
        let has_stopped = match steps::kind(view.node, self.flow, step) {
            Some(StepKind::Bios(_)) => view.has_started_machine(),
            Some(StepKind::Power(request)) => request != PowerRequest::On,
            _ => step["reboot_requested"] == true,
        };
        // Below feature level 3, the token is the only sign that a ramdisk has to be shut down.
        has_stopped
            && (view.context.level >= unfinished::LEVEL
                || steps::needs_agent_again(view.node, self.flow))
    }

    /// Whether the agent keeps running after this flow.
    fn leaves_agent(&self, view: NodeView<'_>) -> bool {
        self.flow == Flow::Clean && agent::keeps_running(view)
    }

    /// Returns the changes that end the flow.
    fn finish(&self, view: NodeView<'_>, mut changes: Vec<NodeChange>) -> Next {
        let node = view.node;
        let is_cleaning = self.flow == Flow::Clean;
        match Ramdisk::of(node) {
            Some(ramdisk) if self.leaves_agent(view) => {
                let mut info = node.driver_internal_info.to_map();
                ramdisk.forget_list(&mut info);
                changes.push(NodeChange::InternalInfo(Json::from_map(&info)));
            }
            _ => changes.extend(forget_ramdisk(node)),
        }
        changes.push(by(if is_cleaning && steps::is_manual(node) {
            Verb::Manage
        } else if is_cleaning {
            Self::final_verb(node)
        } else {
            Verb::Done
        }));
        Next::Done(changes)
    }

    // --- The deploy agent ------------------------------------------------------------------------

    /// Advances a step that needs the deploy agent: first boots the ramdisk, then fetches the
    /// agent's list of steps, then runs the step.
    fn with_agent(&self, view: NodeView<'_>, kind: StepKind, step: &Value) -> Next {
        let node = view.node;
        let ramdisk = Ramdisk::of(node);
        // Prepare the image first, so that the machine is not switched off if the image is missing.
        if ramdisk.is_none() && self.flow == Flow::Deploy && kind == StepKind::Ramdisk {
            return Next::Run(vec![agent::poll_call(view, AgentCall::PrepareImage)]);
        }
        let ramdisk = match (agent::ensure_running(view), ramdisk) {
            (None, Some(ramdisk)) => ramdisk,
            (next, _) => return next.unwrap_or(Next::Continue),
        };
        // Automated cleaning builds its list from the response, so it always makes this call.
        let Some(version) = ramdisk
            .listed(self.flow)
            .filter(|_| !self.needs_step_list(node))
        else {
            let list = AgentCall::ListSteps(self.flow);
            return Next::Run(vec![agent::poll_call(view, list)]);
        };
        let call = match kind {
            StepKind::Agent => AgentCall::RunStep {
                flow: self.flow,
                number: ramdisk.steps_run(),
                step: step.as_object().map_or(Json::EMPTY, Json::from_map),
                version: version.clone(),
            },
            StepKind::FinishDisk => AgentCall::FinishDisk,
            _ => return self.next(view, Vec::new()),
        };
        if node.provision_state.is_waiting() {
            Next::Run(vec![agent::poll_call(view, call)])
        } else {
            Next::Save(vec![by(Verb::Wait)])
        }
    }

    /// Returns the actions that shut down the ramdisk after the last step, and start the instance
    /// if there is one.
    fn end_ramdisk(&self, view: NodeView<'_>) -> Vec<Action> {
        if self.flow == Flow::Clean {
            return agent::shut_down(view, Some(Network::Nothing));
        }
        let mut all = agent::end(view, Some(Network::Instance));
        all.extend(agent::start_instance(view));
        all
    }

    /// Merges the steps that the agent has listed into the flow. Fails if a required step is
    /// missing.
    fn on_steps_listed(&self, view: NodeView<'_>, found: &AgentSteps) -> Next {
        let node = view.node;
        let mut progress = Progress::of(node, self.flow);
        let priorities = &view.context.settings.clean_priorities;
        let list = steps::with_offers(node, &progress, self.flow, &found.steps, priorities);
        let to_do = list.get(progress.index().unwrap_or_default()..);
        let to_do = to_do.unwrap_or_default();
        if let Some(missing) = steps::unlisted(node, self.flow, to_do, &found.steps) {
            return Next::Fail(format!(
                "node does not support this {} step: {missing}",
                self.flow.as_str()
            ));
        }
        if let Some(ramdisk) = Ramdisk::of(node) {
            ramdisk.record_list(progress.info(), self.flow, found.version.clone());
        }
        Next::Save(progress.list(list))
    }
}

impl WorkKind for Steps {
    fn check(&self, node: &NodeRecord, rules: Rules) -> Result<(), Refused> {
        let Some((verb, arguments)) = &self.requested else {
            return Ok(());
        };
        match verb {
            Verb::Deploy | Verb::Rebuild => {
                check_maintenance(node, "provisioning")?;
                let is_live = &*node.interfaces.deploy == "ramdisk";
                if is_live && arguments.to_map().contains_key("configdrive") {
                    let text =
                        "The deploy interface 'ramdisk' does not support a config drive yet.";
                    return Err(Refused::new(400, text));
                }
                if steps::uses_agent(node) {
                    let slots = [Slot::Power, Slot::Boot, Slot::Deploy, Slot::Network];
                    agent::check(node, rules, "deploy", &slots)?;
                } else if &*node.interfaces.deploy != "fake" {
                    return Err(unsupported(node, "deploy"));
                }
            }
            Verb::Clean => check_maintenance(node, "cleaning")?,
            Verb::Service => check_maintenance(node, "service")?,
            Verb::Provide if node.retired => {
                let text = format!(
                    "The providing operation can't be performed on node {} because it is retired.",
                    node.id
                );
                return Err(Refused::new(400, text));
            }
            _ => {}
        }
        steps::check(
            node,
            *verb,
            &arguments.to_map(),
            rules.wait_step_max.unwrap_or(u32::MAX),
        )
    }

    fn lock_entry(&self, view: NodeView<'_>) -> LockEntry {
        // Work that continues after a hold keeps its agent, and may have jobs left.
        let is_unhold = matches!(self.requested, Some((Verb::Unhold, _)));
        let entry = if is_unhold || steps::uses_agent(view.node) {
            agent::lock_entry
        } else {
            LockEntry::provision
        };
        let left_over = if is_unhold {
            Vec::new()
        } else {
            agent::revoke_if_stale(view)
        };
        let mut node = view.node.clone();
        if !left_over.is_empty() {
            ramdisk::leave(&mut node);
        }
        let Some((verb, arguments)) = &self.requested else {
            return entry(left_over);
        };
        let limits = &view.context.settings.limits;
        let limited = match verb {
            Verb::Deploy | Verb::Rebuild => {
                Some((LimitedWork::Provisioning, limits.concurrent_deploy))
            }
            Verb::Clean => Some((LimitedWork::Cleaning, limits.concurrent_clean)),
            _ => None,
        };
        let limited = limited.map(|(work, max)| NodeChange::CheckLimit { work, max });
        let wanted = steps::request_changes(&node, *verb, &arguments.to_map());
        let entry = if wanted.contains(&NodeChange::UsesJobs) {
            agent::lock_entry
        } else {
            entry
        };
        entry(limited.into_iter().chain(left_over).chain(wanted).collect())
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        let node = view.node;
        let progress = Progress::of(node, self.flow);
        let Some(step) = progress.running().cloned() else {
            return if self.needs_step_list(node) {
                self.automated_cleaning(view)
            } else {
                self.next(view, Vec::new())
            };
        };
        if let Some(error) = steps::fake_failure(node, &step) {
            return Next::Fail(error);
        }
        let actions = match steps::kind(node, self.flow, &step) {
            None => Err("the interfaces of the node do not have this step".to_owned()),
            Some(StepKind::Hold) => {
                let mut changes = progress.pause();
                changes.push(by(Verb::Hold));
                return Next::Done(changes);
            }
            Some(kind @ (StepKind::Ramdisk | StepKind::Agent | StepKind::FinishDisk)) => {
                return self.with_agent(view, kind, &step);
            }
            Some(StepKind::EndRamdisk) => {
                let mut all = agent::end(view, Some(Network::Instance));
                all.extend(agent::boot_disk(node));
                Ok(all)
            }
            Some(StepKind::LiveMedium) => agent::check_level(view).and_then(|()| {
                agent::boot_live(view).ok_or_else(|| "the instance has no boot_iso".to_owned())
            }),
            Some(StepKind::Asynchronous) => return Next::Done(vec![by(Verb::Wait)]),
            Some(StepKind::Instant) => Ok(vec![plan::fake_call(node, view.context.settings)]),
            Some(StepKind::Wait(seconds)) => Ok(vec![Action::Settle(Duration::from_secs(
                u64::from(seconds),
            ))]),
            // The machine was not switched off, so it still runs the ramdisk.
            Some(StepKind::Power(_))
                if node.disable_power_off && steps::name(&step) == "deploy.boot_instance" =>
            {
                Ok(agent::start(view))
            }
            Some(StepKind::Power(request)) => Self::power(view, request),
            Some(StepKind::Children(request)) => {
                let targets = Relatives::Children(steps::named_children(&step));
                let number = progress.index().unwrap_or_default();
                Ok(vec![Action::relatives(
                    targets,
                    request,
                    number,
                    view.context.settings,
                )])
            }
            Some(StepKind::Bios(change)) => Self::bios(view, change, &step),
            Some(StepKind::ClearLog) => Ok(vec![Action::Send(BmcCommand::ClearLog)]),
            Some(StepKind::SpeedSelect) => steps::speed_select::commands(&step)
                .map(|all| all.into_iter().map(Action::Send).collect())
                .map_err(Into::into),
            Some(StepKind::Jobs(_)) => {
                let next = JobRun::of(view, self.flow).and_then(JobRun::begin);
                return next.unwrap_or_else(|| self.next(view, Vec::new()));
            }
        };
        actions.map_or_else(Next::Fail, Next::Run)
    }

    /// Handles the responses for jobs, the agent's list of steps, and BIOS settings, which are read
    /// before the change and after the restart.
    fn on_response(&self, view: NodeView<'_>, heard: ActionResponse<'_>) -> Result<Next, Box<str>> {
        if let Some(run) = JobRun::of(view, self.flow) {
            return run.on_response(heard.response).map_err(Into::into);
        }
        let found = match heard.response {
            CallResponse::Steps(found) => return Ok(self.on_steps_listed(view, found)),
            CallResponse::Firmware(found) => found,
            _ => return Ok(Next::Continue),
        };
        let progress = Progress::of(view.node, self.flow);
        let step = progress.running();
        let mismatch = match step.and_then(|step| steps::kind(view.node, self.flow, step)) {
            Some(StepKind::Bios(BiosChange::Apply)) => {
                let mut wanted = step
                    .and_then(|step| bios::wanted(step).ok())
                    .unwrap_or_default();
                if heard.is_last {
                    // A password always reads as null, so it is always sent and cannot be verified.
                    let has =
                        Value::Object(found.bios.as_ref().map(Json::to_map).unwrap_or_default());
                    wanted.retain(|name, _| has[name].get("value") != Some(&Value::Null));
                }
                bios::unapplied(&wanted, found.bios.as_ref()).join(", ")
            }
            Some(StepKind::Bios(BiosChange::Reset)) if found.reset_pending => {
                "the reset is still pending".to_owned()
            }
            _ => String::new(),
        };
        match (mismatch.is_empty(), heard.is_last) {
            // The settings already have the requested values, so skip the command and the restart.
            (true, false) => Ok(Next::Run(Vec::new())),
            (true, true) | (false, false) => Ok(Next::Continue),
            (false, true) => {
                let text =
                    format!("the BIOS settings are still different after the restart: {mismatch}");
                Err(text.into())
            }
        }
    }

    /// Collects the results of the running step after its actions are done, and moves on.
    fn end(&self, view: NodeView<'_>, last_response: Option<CallResponse>) -> Next {
        if let Some(run) = JobRun::of(view, self.flow) {
            return run.end(last_response);
        }
        let node = view.node;
        let ramdisk = Ramdisk::of(node);
        let progress = Progress::of(node, self.flow);
        let step = progress.running();
        let kind = step.and_then(|step| steps::kind(node, self.flow, step));
        let needs_agent = self.needs_step_list(node)
            || matches!(
                kind,
                Some(StepKind::Ramdisk | StepKind::Agent | StepKind::FinishDisk)
            );
        if needs_agent && ramdisk.is_none() {
            // The image is ready.
            return agent::begin_boot(view, 0);
        }
        if let Some(next) = agent::after_boot_actions(view).filter(|_| needs_agent) {
            return next;
        }
        let Some(step) = step else {
            // No step is running, so the finished actions were those of `end_ramdisk`.
            let state = match self.flow {
                Flow::Clean => agent::stopped(node),
                Flow::Deploy | Flow::Service => PowerState::On,
            };
            return self.finish(view, vec![view.power(Some(state), PowerCause::Step)]);
        };
        let mut results = Vec::new();
        match kind {
            Some(StepKind::Power(request)) => {
                results.push(view.power(Some(request.target()), PowerCause::Step));
            }
            Some(StepKind::Bios(_)) => {
                if let Some(CallResponse::Firmware(found)) = last_response {
                    results.extend(bios::findings(node, found));
                }
                // The machine was restarted, unless the settings already had the requested values.
                if view.has_started_machine() {
                    results.push(view.power(Some(PowerState::On), PowerCause::Step));
                }
            }
            Some(StepKind::Instant) => results.extend(steps::fake_findings(node, step)),
            Some(StepKind::LiveMedium) => {
                results.push(view.power(Some(PowerState::On), PowerCause::Step));
            }
            Some(StepKind::Agent) => {
                if let Some(CallResponse::Raid(found)) = last_response {
                    results.extend(raid::changed(node, found));
                }
            }
            Some(StepKind::EndRamdisk) => {
                results.push(view.power(Some(agent::stopped(node)), PowerCause::Step));
            }
            Some(
                StepKind::Ramdisk
                | StepKind::FinishDisk
                | StepKind::Children(_)
                | StepKind::SpeedSelect
                | StepKind::Jobs(_)
                | StepKind::ClearLog
                | StepKind::Hold
                | StepKind::Wait(_)
                | StepKind::Asynchronous,
            )
            | None => {}
        }
        self.next(view, results)
    }

    /// Continues after an uncertain BIOS restart or job command, because the check of the settings
    /// or of the job's result shows whether it was executed.
    fn on_command_failure(&self, view: NodeView<'_>, refusal: CommandFailure<'_>) -> Remedy {
        let progress = Progress::of(view.node, self.flow);
        let step = progress.running();
        let kind = step.and_then(|step| steps::kind(view.node, self.flow, step));
        let is_verified_later = matches!(
            (kind, refusal.command),
            (Some(StepKind::Bios(_)), BmcCommand::Power(_)) | (_, BmcCommand::Job(_))
        );
        if is_verified_later && refusal.is_in_doubt() {
            return Remedy::Continue;
        }
        refusal
            .for_one_boot(view)
            .map_or(Remedy::None, Remedy::Instead)
    }

    fn retry_timeout(&self, view: NodeView<'_>) -> Duration {
        let short = JobRun::of(view, self.flow).and_then(|run| run.retry_timeout());
        short.unwrap_or_else(|| view.default_retry_timeout())
    }

    /// A BMC that updates its own firmware may refuse logins, or present another certificate.
    fn keeps_lock(&self, view: NodeView<'_>) -> bool {
        JobRun::of(view, self.flow).is_some_and(|run| run.may_flash())
    }

    fn on_agent_timeout(&self, view: NodeView<'_>, last_activity: &str) -> Next {
        agent::on_boot_timeout(view, last_activity)
    }

    fn failure_message(&self, node: &NodeRecord, error: &str, _: bool) -> String {
        let progress = Progress::of(node, self.flow);
        let step = progress
            .running()
            .map_or_else(|| "(none)".to_owned(), steps::name);
        match self.flow {
            Flow::Deploy => format!("Deploy step {step} failed: {error}."),
            _ if progress.running().is_some() && !steps::has_begun(node, self.flow) => {
                format!("Node {} failed before step {step}: {error}", node.id)
            }
            Flow::Clean | Flow::Service => format!("Node {} failed step {step}: {error}", node.id),
        }
    }

    fn resume_error(&self, node: &NodeRecord) -> Option<String> {
        match steps::after_takeover(node, self.flow) {
            Resume::Continue => None,
            Resume::Fail(reason) => Some(format!(": {reason}")),
        }
    }
}
