//! Shared parts of the operations that need the deploy agent (steps, inspection and rescue): boots
//! the ramdisk and waits for the first heartbeat. The progress of a boot is in the node record, so
//! a conductor that takes the node over can continue the boot.
//!
//! Each boot has a *token* with which the agent authenticates. *Revoking* a ramdisk removes the
//! token from the record, so its agent can no longer be used. *Work* is an operation that holds the
//! node's lock, and a *flow* is the work of a cleaning, a deployment or a service.

use super::{Action, BootWatch, LockEntry, Next, NodeView, Rules, by, files, shutdown};
use baton_model::authority::authors::has_former_medium;
use baton_model::command::NodeChange;
use baton_model::hardware::{
    DeployInterface, ManagementInterface, NetworkInterface, PowerDriver, Slot, Validation, validate,
};
use baton_model::inspection::report::is_inspecting;
use baton_model::json::Json;
use baton_model::level::Feature;
use baton_model::machine::{
    AgentCall, BmcCommand, BootDevice, BootMode, BootOrder, Call, Flow, Network, PowerAction,
    ProvisionCall,
};
use baton_model::node::edit::Refused;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::ramdisk::{self, BOOTS_MAX, BootMethod, Ramdisk};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::forget_ramdisk;
use baton_model::node::unfinished::Unfinished;
use baton_model::node::{boot, early_boot, kexec};
use baton_model::object::Kind;
use std::time::Duration;

/// The time limit of the whole work. Overwriting a disk of 20 TB takes two days.
pub(crate) const WORK_LIMIT: Duration = Duration::from_secs(7 * 24 * 3600);

/// How much longer than the usual boot time of such machines a boot is allowed to take.
const BOOT_MARGIN: Duration = Duration::from_secs(60);

/// How long to wait after the BMC has accepted a reset of the machine. The power state stays "on"
/// throughout, so it does not show when the reset happens. During this delay, a heartbeat or a boot
/// device could still belong to the previous boot.
const RESET_DELAY: Duration = Duration::from_secs(3);

/// Returns the contents of the Raft log entry that takes the lock for work with the agent. The
/// overall time limit is long, because each wait within the work has a limit of its own.
pub(super) fn lock_entry(changes: Vec<NodeChange>) -> LockEntry {
    LockEntry {
        limit: WORK_LIMIT,
        ..LockEntry::provision(changes)
    }
}

/// Whether the agent keeps running after the work, so that further work need not boot it again
/// (`fast_track`).
pub(super) fn keeps_running(view: NodeView<'_>) -> bool {
    // The agent is assumed to run if this work has sent no BMC command, or if its last command
    // started the machine. Any other command may have been part of stopping the agent.
    let runs = view.announced().is_none() || view.has_started_machine();
    let is_wanted =
        view.context.settings.fast_track.is_some() && !ramdisk::inspection_ends_off(view.node);
    is_wanted && Ramdisk::of(view.node).is_some() && runs
}

/// Returns the changes that revoke the token of the ramdisk, if there is one. The next step that
/// needs the agent boots the ramdisk again. Even without such a step, the flow still shuts the
/// ramdisk down at its end.
pub(super) fn revoke(view: NodeView<'_>) -> Vec<NodeChange> {
    let Some(forget) = forget_ramdisk(view.node) else {
        return Vec::new();
    };
    let left = set_shutdown_pending(view, true);
    [forget].into_iter().chain(left).collect()
}

/// Returns the change that records whether a ramdisk without a token still has to be shut down.
pub(super) fn set_shutdown_pending(view: NodeView<'_>, ramdisk: bool) -> Option<NodeChange> {
    let left = Unfinished {
        ramdisk,
        ..view.node.unfinished
    };
    left.change(view.node)
}

/// Returns the changes that revoke a ramdisk from earlier work, unless this work goes on with its
/// boot: a deployment with an early boot, or any work with an agent that fast track has kept. If
/// that agent turns out to be gone, the machine boots again.
pub(super) fn revoke_if_stale(view: NodeView<'_>, flow: Option<Flow>) -> Vec<NodeChange> {
    let node = view.node;
    let is_deployment = flow == Some(Flow::Deploy);
    let is_wanted = |ramdisk: &Ramdisk| match ramdisk.early_mode() {
        Some(mode) => is_deployment && mode == boot::wanted_mode(node),
        None if is_deployment && node.hints_overrule_root_volume() => false,
        None => {
            let fast_track = view.context.settings.fast_track.zip(view.last_heartbeat);
            fast_track.is_some_and(|(max, called)| view.context.now.since(called) < max)
        }
    };
    let goes_on = node.power_state == Some(PowerState::On)
        && Ramdisk::of(node).is_some_and(|ramdisk| ramdisk.is_reusable() && is_wanted(&ramdisk));
    if goes_on { Vec::new() } else { revoke(view) }
}

/// Validates the given interfaces from the record alone, without any call.
pub(super) fn check(
    node: &NodeRecord,
    rules: Rules,
    work: &str,
    slots: &[Slot],
) -> Result<(), Refused> {
    if node.disable_power_off
        && node.interfaces.network == NetworkInterface::Neutron
        && !rules.provided.rewires_running
    {
        let text = format!(
            "Node {} has disable_power_off, so Neutron would connect it to the network for {work} while the \
             system of a tenant may still run. To accept that, set [neutron] allow_disabling_power_off.",
            node.id
        );
        return Err(Refused::new(400, text));
    }
    for slot in slots {
        if let Validation::Bad(reason) = validate(node, *slot, rules.provided) {
            let text = format!("Failed to validate {work} or power info: {reason}");
            return Err(Refused::new(400, text));
        }
    }
    Ok(())
}

/// Whether baton cannot provide a ramdisk for the inspection, so that the machine boots one from
/// the site's own PXE servers. The agent then has to get its token from the lookup API. This never
/// applies to a node with virtual media, because its agent is not allowed to get the token by a
/// lookup.
fn is_unmanaged(view: NodeView<'_>) -> bool {
    let (node, settings) = (view.node, view.context.settings);
    if !settings.inspection.allows_unmanaged || !is_inspecting(node) || settings.files_url.is_none()
    {
        return false;
    }
    let objects = view.context.objects;
    let has_port = objects.iter().any(|one| one.kind == Kind::Port);
    let is_bad = matches!(
        validate(node, Slot::Boot, settings.provided),
        Validation::Bad(_)
    );
    BootMethod::of(node).is_none_or(|way| way == BootMethod::Network && (is_bad || !has_port))
}

/// Returns what has to be done next to get a running agent; `None` if the agent has already sent a
/// heartbeat.
pub(super) fn ensure_running(view: NodeView<'_>) -> Option<Next> {
    let node = view.node;
    let Some(ramdisk) = Ramdisk::of(node) else {
        // Report missing settings before the machine is switched off.
        let settings = view.context.settings;
        if let Validation::Bad(reason) = validate(node, Slot::Boot, settings.provided)
            && !is_unmanaged(view)
        {
            return Some(Next::Fail(reason.into()));
        }
        return Some(prepare_boot(view));
    };
    if ramdisk.url.is_some() {
        None
    } else if node.provision_state.is_waiting() && view.taken_over {
        // The machine was loading its boot files from the node's previous conductor, and its agent
        // would try to contact that conductor.
        Some(boot_again(view, 0))
    } else if node.provision_state.is_waiting() {
        Some(Next::Run(vec![Action::AwaitAgent(boot_timeout(
            view, &ramdisk,
        ))]))
    } else if view.taken_over {
        // The previous conductor may have started the machine already, and the agent may have used
        // up the token. So begin a new boot, and do not count the interrupted one as failed.
        Some(begin_boot(view, ramdisk.boots().saturating_sub(1)))
    } else if ramdisk.early_mode().is_some() {
        // The record can be a minute old.
        Some(Next::Run(vec![Action::IfPower {
            on: vec![Action::Then(Next::Save(vec![by(Verb::Wait)]))],
            off: vec![Action::Then(Next::Save(revoke(view)))],
        }]))
    } else {
        Some(boot_actions(view, &ramdisk).map_or_else(Next::Fail, Next::Run))
    }
}

/// Called when a list of actions has finished. If these were the boot actions of
/// [`ensure_running`], moves the node into its waiting provision state, such as `clean wait`.
/// Returns `None` if no boot is in progress, which means that the actions had another purpose.
pub(super) fn after_boot_actions(view: NodeView<'_>) -> Option<Next> {
    let boots = Ramdisk::of(view.node).is_some_and(|ramdisk| ramdisk.url.is_none());
    boots.then(|| {
        let on = view.power(Some(PowerState::On), PowerCause::Step);
        Next::Save(vec![on, by(Verb::Wait)])
    })
}

/// Has the conductor prepare the boot files, and then begins the first boot. If that fails, the
/// work ends with the cause while the machine is still untouched.
pub(super) fn prepare_boot(view: NodeView<'_>) -> Next {
    let boot = begin_boot(view, 0);
    if is_unmanaged(view) || !files::serves_ramdisk(view) {
        return boot;
    }
    let prepare = poll_call(view, ProvisionCall::PrepareRamdisk);
    Next::Run(vec![prepare, Action::Then(boot)])
}

/// Saves a new boot in the record, so that any conductor can serve its files. `boots` is the number
/// of failed boots so far.
pub(super) fn begin_boot(view: NodeView<'_>, boots: u32) -> Next {
    let node = view.node;
    let mut info = node.driver_internal_info.to_map();
    Ramdisk::begin(&mut info, &view.context.randomness, boots);
    let was_booted = |former: Ramdisk| {
        node.provision_state.is_waiting() || former.url.is_some() || former.follows_ramdisk()
    };
    if Ramdisk::of(node).is_some_and(was_booted) {
        Ramdisk::record_former_ramdisk(&mut info);
    }
    // A takeover can repeat the boot that has followed a refusal.
    let is_repeated = |former: Ramdisk| former.url.is_none() && former.serves_any_machine();
    if view.boot.is_some_and(BootWatch::may_be_refused)
        || Ramdisk::of(node).is_some_and(is_repeated)
    {
        Ramdisk::serve_any_machine(&mut info);
    }
    if view.context.settings.provided.kexec
        && Feature::Kexec.is_in(view.context.level)
        && !kexec::names_ramdisk(node)
        && !is_unmanaged(view)
    {
        Ramdisk::record_addition(&mut info);
    }
    if early_boot::has_lock(node) {
        Ramdisk::record_early_boot(&mut info, boot::wanted_mode(node));
    }
    let resume = node.provision_state.is_waiting().then(|| by(Verb::Resume));
    let boot = NodeChange::InternalInfo(Json::from_map(&info));
    Next::Save(resume.into_iter().chain([boot]).collect())
}

/// Boots the ramdisk again while the node waits for its agent. If the machine has been powered off
/// meanwhile, it stays off and the work fails.
fn boot_again(view: NodeView<'_>, boots: u32) -> Next {
    let error = "the machine was switched off while it booted the ramdisk, and stays off";
    Next::Run(vec![Action::IfPower {
        on: vec![Action::Then(begin_boot(view, boots))],
        off: vec![Action::Then(Next::Fail(error.to_owned()))],
    }])
}

/// Whether the record shows a running agent that a previous holder of the node's lock may have
/// stopped.
pub(super) fn may_be_gone(view: NodeView<'_>) -> bool {
    let has_called = Ramdisk::of(view.node).is_some_and(|ramdisk| ramdisk.url.is_some());
    view.taken_over && has_called
}

/// Returns the action that connects the machine to other networks and volumes; `None` if baton does
/// not manage them for this node.
pub(super) fn connect(view: NodeView<'_>, network: Network) -> Option<Action> {
    let connects = view.context.settings.provided.connects(view.node);
    connects.then(|| poll_call(view, ProvisionCall::Connect(network)))
}

/// Returns the action that connects the machine to the networks and volumes that its provision
/// state requires. It makes one attempt only, so that the lock is not held while a service is down.
pub(super) fn reconnect(view: NodeView<'_>) -> Option<Action> {
    let (node, state) = (view.node, view.node.provision_state);
    let network = match Flow::of(state) {
        _ if state.is_deployed() => Network::Instance,
        _ if ramdisk::may_still_be_running(node) && !state.is_failed() => Network::Ramdisk,
        // A `hold` step has paused the flow, and no ramdisk is running: it was not booted yet, or
        // was already shut down.
        Some(Flow::Deploy | Flow::Service) => Network::Instance,
        Some(Flow::Clean) | None => Network::Nothing,
    };
    let connects = view.context.settings.provided.connects(node);
    connects.then(|| Action::call(Call::Provision(ProvisionCall::Connect(network))))
}

/// Returns the actions that boot the ramdisk.
pub(super) fn boot_actions(view: NodeView<'_>, ramdisk: &Ramdisk) -> Result<Vec<Action>, String> {
    let node = view.node;
    if is_unmanaged(view) {
        return Ok(restart(view, Vec::new(), None, BootDevice::Pxe, false));
    }
    let way = BootMethod::of(node).ok_or_else(|| {
        let boot = &node.interfaces.boot;
        format!(
            "the boot interface '{boot}' cannot boot the ramdisk of the deploy agent; set boot_interface to \
             redfish-virtual-media or ipxe"
        )
    })?;
    let medium = files::ramdisk_medium(view, ramdisk)?;
    let mut settings = Vec::from_iter(connect(view, Network::Ramdisk));
    settings.extend(firmware_settings(node, false));
    Ok(restart(view, settings, medium, way.device(), false))
}

/// Returns the actions that set the requested boot mode. If the instance requests secure boot, the
/// actions also set that: on to boot the instance (`is_instance`), and off to boot the ramdisk,
/// which is unsigned (Ironic `boot_mode_utils.py`).
pub(super) fn firmware_settings(node: &NodeRecord, is_instance: bool) -> Vec<Action> {
    if !matches!(boot::manager(node, ""), Ok(PowerDriver::Redfish)) {
        return Vec::new();
    }
    let mode = boot::mode_to_set(node).map(BmcCommand::SetBootMode);
    let secure = boot::wants_secure_boot(node).then_some(BmcCommand::SetSecureBoot(is_instance));
    mode.into_iter().chain(secure).map(Action::Send).collect()
}

/// Returns the actions that stop the machine, run `settings`, set the medium and the boot device,
/// and start the machine.
fn restart(
    view: NodeView<'_>,
    settings: Vec<Action>,
    medium: Option<String>,
    device: BootDevice,
    persistent: bool,
) -> Vec<Action> {
    let mut all = Vec::from_iter(shutdown::of_instance(view));
    all.extend(stop(view));
    if has_former_medium(view.node) {
        // The clean-up has failed to eject it, or has not run yet.
        all.push(Action::TrySend(BmcCommand::EjectMedia(Some(
            "cd,dvd".into(),
        ))));
    }
    all.extend(settings);
    match medium {
        Some(url) if device == BootDevice::UefiHttp => {
            let http_boot = (order(view.node, device, persistent), url.into());
            all.push(Action::Send(BmcCommand::SetHttpBoot(Box::new(http_boot))));
        }
        medium => {
            all.extend(medium.map(|url| Action::Send(BmcCommand::InsertMedia(url.into()))));
            all.extend(boot_from(view.node, device, persistent).map(Action::Send));
            all.extend(prefer_http_boot(view, device, persistent));
        }
    }
    all.extend(start(view));
    all
}

/// Returns the action that selects HTTP boot instead of PXE if Neutron's DHCP offers iPXE over
/// HTTP. A BMC that cannot select HTTP boot keeps PXE, and the boot order of the firmware decides
/// (Ironic `pxe_base.py`).
fn prefer_http_boot(view: NodeView<'_>, device: BootDevice, persistent: bool) -> Option<Action> {
    let node = view.node;
    let is_wanted = device == BootDevice::Pxe
        && boot::loads_ipxe_over_http(node)
        && view.context.settings.provided.has_networks(node)
        && matches!(boot::manager(node, ""), Ok(PowerDriver::Redfish));
    let order = order(node, BootDevice::UefiHttp, persistent);
    is_wanted.then_some(Action::TrySend(BmcCommand::SetBootDevice(order)))
}

/// Returns the actions that boot an instance which is not on a local disk, and make its boot device
/// persistent.
pub(super) fn boot_live(view: NodeView<'_>) -> Result<Vec<Action>, String> {
    let node = view.node;
    let (device, medium) = if ramdisk::instance_boots_from_network(node) {
        (BootDevice::Pxe, None)
    } else {
        let way = BootMethod::of(node).unwrap_or(BootMethod::Media);
        (way.device(), Some(files::instance_medium(view)?))
    };
    let mut settings = Vec::from_iter(connect(view, Network::Instance));
    settings.extend(firmware_settings(node, true));
    Ok(restart(view, settings, medium, device, true))
}

/// Returns the actions that send a power command and wait for `state`.
pub(super) fn switch(view: NodeView<'_>, action: PowerAction, state: PowerState) -> Vec<Action> {
    let limit = view.context.settings.change_timeout;
    vec![Action::power(action), Action::AwaitPower { state, limit }]
}

/// Returns the command that sets the boot device; `None` with the management interface `noop`,
/// where the operator has fixed the boot order: first the network, then the disk (Ironic
/// `noop_mgmt.py`).
pub(super) fn boot_from(
    node: &NodeRecord,
    device: BootDevice,
    persistent: bool,
) -> Option<BmcCommand> {
    let is_set =
        node.interfaces.management == ManagementInterface::Noop && device != BootDevice::Cdrom;
    (!is_set).then(|| BmcCommand::SetBootDevice(order(node, device, persistent)))
}

fn order(node: &NodeRecord, device: BootDevice, persistent: bool) -> BootOrder {
    BootOrder {
        device,
        persistent: boot::forced_persistence(node).unwrap_or(persistent),
        mode: boot::wanted_mode(node),
    }
}

/// Returns the actions that switch the machine off. There are none with `disable_power_off`: such a
/// machine runs until it is restarted.
pub(super) fn stop(view: NodeView<'_>) -> Vec<Action> {
    if view.node.disable_power_off {
        return Vec::new();
    }
    switch(view, PowerAction::Off, PowerState::Off)
}

/// Returns the power state after [`stop`].
pub(super) const fn stopped(node: &NodeRecord) -> PowerState {
    if node.disable_power_off {
        PowerState::On
    } else {
        PowerState::Off
    }
}

/// Returns the actions that start the machine after [`stop`].
pub(super) fn start(view: NodeView<'_>) -> Vec<Action> {
    let off = switch(view, PowerAction::On, PowerState::On);
    if !view.node.disable_power_off {
        return off;
    }
    let on = reset(view);
    vec![Action::IfPower { on, off }]
}

fn reset(view: NodeView<'_>) -> Vec<Action> {
    let mut all = switch(view, PowerAction::Reset, PowerState::On);
    all.insert(1, Action::Settle(RESET_DELAY));
    all
}

/// Returns the action that reboots a machine with `disable_power_off`, as Ironic does. [`stop`]
/// leaves such a machine on, and the reboot ends the operating system that still runs on it.
pub(super) fn reboot_if_running(view: NodeView<'_>) -> Option<Action> {
    view.node.disable_power_off.then(|| Action::IfPower {
        on: reset(view),
        off: Vec::new(),
    })
}

/// Returns the actions that stop the machine, eject the ramdisk's medium, and connect the machine
/// to `network`.
pub(super) fn end(view: NodeView<'_>, network: Option<Network>) -> Vec<Action> {
    let node = view.node;
    let mut all = stop(view);
    let has_agent = Ramdisk::of(node).is_some_and(|ramdisk| ramdisk.url.is_some());
    if node.disable_power_off && has_agent && network == Some(Network::Instance) {
        all.push(poll_agent(view, AgentCall::LockDown));
    }
    all.extend(eject(node));
    all.extend(network.and_then(|network| connect(view, network)));
    all
}

/// Like [`end`], for the case that no instance is started afterwards.
pub(super) fn shut_down(view: NodeView<'_>, network: Option<Network>) -> Vec<Action> {
    let mut all = end(view, network);
    all.extend(reboot_if_running(view));
    all
}

/// Returns the action that ejects the virtual medium, if the node boots from one.
pub(super) fn eject(node: &NodeRecord) -> Option<Action> {
    let is_medium = BootMethod::of(node) == Some(BootMethod::Media);
    // The command is allowed to fail: a medium that stays inserted does no harm while the disk is
    // the boot device.
    is_medium.then(|| Action::TrySend(BmcCommand::EjectMedia(Some("cd".into()))))
}

/// Returns the actions that start the instance from its disk, ISO image or volume.
fn start_instance(view: NodeView<'_>) -> Vec<Action> {
    if !ramdisk::is_live(view.node) {
        return [boot_disk(view.node), start(view)].concat();
    }
    // Never fall back to the disk, which does not belong to a live instance.
    boot_live(view).unwrap_or_else(|reason| vec![Action::Then(Next::Fail(reason))])
}

/// Ends the ramdisk and starts the instance on its own networks.
pub(super) fn return_to_instance(view: NodeView<'_>) -> Vec<Action> {
    [end(view, Some(Network::Instance)), start_instance(view)].concat()
}

/// Returns the actions that make the disk the persistent boot device. Most machines boot from the
/// disk anyway if no other device is set, so a failure is tolerated. The exception is a node that
/// forces persistent boot devices: there the ramdisk's boot device is still set, so the machine
/// would boot the ramdisk again.
pub(super) fn boot_disk(node: &NodeRecord) -> Vec<Action> {
    let mut all = firmware_settings(node, true);
    let ramdisk_lasts = boot::forced_persistence(node) == Some(true);
    let action = if ramdisk_lasts {
        Action::Send
    } else {
        Action::TrySend
    };
    all.extend(boot_from(node, BootDevice::Disk, true).map(action));
    all
}

/// Like [`boot_disk`], after a deployment. If the agent has written a UEFI boot entry, the machines
/// of some makers get no boot device, because they could lose that entry.
pub(super) fn boot_written_disk(view: NodeView<'_>) -> Vec<Action> {
    use DeployInterface::{Autodetect, Bootc, Direct};
    let node = view.node;
    let maker = node.properties.to_map().remove("vendor");
    let maker = maker.and_then(|name| Some(name.as_str()?.to_lowercase()));
    let mut listed = view.context.settings.makers_without_disk_override.iter();
    let keeps_entry = maker.is_some_and(|maker| listed.any(|one| maker.contains(&**one)))
        && matches!(node.interfaces.deploy, Autodetect | Bootc | Direct)
        && boot::wanted_mode(node) == BootMode::Uefi
        // A remembered device would be set again before the start.
        && boot::remembered(node).is_none();
    if !keeps_entry {
        return boot_disk(node);
    }
    let mut all = firmware_settings(node, true);
    // The mode was set before the ramdisk booted.
    all.retain(|action| !matches!(action, Action::Send(BmcCommand::SetBootMode(_))));
    let ramdisk_lasts = boot::forced_persistence(node) == Some(true);
    all.extend(ramdisk_lasts.then_some(Action::Send(BmcCommand::ClearBootDevice)));
    all
}

/// Returns how long the agent is allowed to be unresponsive in the node's current provision state.
fn agent_timeout(view: NodeView<'_>) -> Duration {
    use ProvisionState::{
        CleanWait, Cleaning, InspectWait, Inspecting, RescueWait, Rescuing, ServiceWait, Servicing,
    };
    let waits = &view.context.settings.waits;
    let max = match view.node.provision_state {
        Cleaning | CleanWait => waits.clean,
        Servicing | ServiceWait => waits.service,
        Inspecting | InspectWait => waits.inspect,
        Rescuing | RescueWait => waits.rescue,
        _ => waits.deploy,
    };
    max.unwrap_or(WORK_LIMIT)
}

/// Returns the timeout of this boot, which counts from the start of the machine. A work boots the
/// ramdisk at most twice, so each boot gets at most half of the configured timeout. The first boot
/// times out earlier: a minute after the usual boot time of such machines, if that time is known
/// and a timeout is configured.
fn boot_timeout(view: NodeView<'_>, ramdisk: &Ramdisk) -> Duration {
    let half = agent_timeout(view) / BOOTS_MAX;
    let usual = view.context.usual_boot;
    usual
        .filter(|_| ramdisk.boots() < BOOTS_MAX && half < WORK_LIMIT / BOOTS_MAX)
        .map_or(half, |usual| half.min(usual + BOOT_MARGIN))
}

/// Returns the action that repeats a call until the operation has finished.
pub(super) fn poll_call(view: NodeView<'_>, call: ProvisionCall) -> Action {
    Action::poll(Call::Provision(call), agent_timeout(view))
}

/// Like [`poll_call`], for a request to the deploy agent.
pub(super) fn poll_agent(view: NodeView<'_>, call: AgentCall) -> Action {
    poll_call(view, ProvisionCall::Agent(call))
}

/// Handles a boot without a heartbeat: boots again, or fails after `BOOTS_MAX` boots.
/// `cause` says how far the boot has come, and what to check.
pub(super) fn on_boot_timeout(view: NodeView<'_>, cause: &str) -> Next {
    // An early boot is none of this work's boots.
    let own_boots = |ramdisk: Ramdisk| ramdisk.early_mode().map_or(ramdisk.boots(), |_| 0);
    let boots = Ramdisk::of(view.node).map_or(BOOTS_MAX, own_boots);
    if boots < BOOTS_MAX {
        return boot_again(view, boots);
    }
    Next::Fail(format!(
        "Timeout reached while waiting for callback for node {}: the machine was booted {boots} times, and {cause}",
        view.node.id
    ))
}
