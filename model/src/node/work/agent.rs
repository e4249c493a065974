//! Work that needs the deploy agent in the machine: its ramdisk is booted, and the work waits until the agent calls. Steps,
//! inspection and rescue have this in common. The record tells how far a boot is, so a new owner goes on from there.

use super::{LockEntry, Next, NodeView, Rules, Step, by};
use crate::command::NodeChange;
use crate::hardware::{PowerDriver, Slot, Validation, validate};
use crate::inspection::report::is_inspected;
use crate::json::Json;
use crate::machine::{AgentCall, BmcCommand, BootDevice, BootOrder, Call, Network, PowerAction};
use crate::node::boot;
use crate::node::edit::Refused;
use crate::node::power::{PowerCause, PowerState};
use crate::node::provision::{ProvisionState, Verb};
use crate::node::ramdisk::{self, BOOTS_MAX, BootWay, Ramdisk, boots_from_volume, own_medium};
use crate::node::record::NodeRecord;
use crate::node::steps::{Flow, forget_ramdisk};
use crate::node::unfinished::Unfinished;
use crate::object::Kind;
use serde_json::Value;
use std::time::Duration;

/// How long all of the work may take: to overwrite a disk of 20 TB takes two days.
pub(in crate::node) const WORK_LIMIT: Duration = Duration::from_secs(7 * 24 * 3600);

/// How much longer than usual a boot may take.
const PATIENCE: Duration = Duration::from_secs(60);

/// How long a BMC may take to carry out a reset that it has accepted. The machine reads as on all along,
/// so until then a heartbeat or a boot device could belong to the start before.
const RESET_DELAY: Duration = Duration::from_secs(3);

/// What enters the log together with the lock. Each wait of the work has a limit of its own.
pub(super) fn opening(changes: Vec<NodeChange>) -> LockEntry {
    LockEntry {
        limit: WORK_LIMIT,
        ..LockEntry::provision(changes)
    }
}

/// Whether the machine goes on running the agent when its work is done, so that further work need not boot it (`fast_track`).
pub(super) fn stays(view: NodeView<'_>) -> bool {
    // Any other command since its boot may have been part of ending it.
    let runs = view.announced().is_none() || view.has_started_machine();
    view.context.knobs.fast_track.is_some() && Ramdisk::of(view.node).is_some() && runs
}

/// The changes that revoke the token of the ramdisk, if there is one. The next step that needs the
/// agent boots it again, and the flow still ends it.
pub(super) fn revoke(view: NodeView<'_>) -> Vec<NodeChange> {
    let Some(forget) = forget_ramdisk(view.node) else {
        return Vec::new();
    };
    let left = set_left(view, true);
    [forget].into_iter().chain(left).collect()
}

/// The change that says whether a ramdisk without a token is left to end.
pub(super) fn set_left(view: NodeView<'_>, ramdisk: bool) -> Option<NodeChange> {
    let left = Unfinished {
        ramdisk,
        ..view.node.unfinished
    };
    left.change(view.node, view.context.level)
}

/// What revokes a ramdisk that earlier work has left behind, unless its agent is still there.
pub(super) fn left_over(view: NodeView<'_>) -> Vec<NodeChange> {
    let is_there = view.node.power_state == Some(PowerState::On)
        && view
            .context
            .knobs
            .fast_track
            .zip(view.called)
            .is_some_and(|(max, called)| view.context.now.since(called) < max);
    if is_there { Vec::new() } else { revoke(view) }
}

/// Whether these interfaces have all that they need. Nobody is asked for anything.
pub(super) fn check(
    node: &NodeRecord,
    rules: Rules,
    work: &str,
    slots: &[Slot],
) -> Result<(), Refused> {
    if node.disable_power_off
        && &*node.interfaces.network == "neutron"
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

/// Whether the machine is inspected with a ramdisk from the site's own PXE servers, because baton cannot give it one. The agent must
/// look its token up then, which that of a node with virtual media may not.
fn is_unmanaged(view: NodeView<'_>) -> bool {
    let (node, knobs) = (view.node, view.context.knobs);
    if !knobs.inspection.allows_unmanaged || !is_inspected(node) || knobs.files_url.is_none() {
        return false;
    }
    let has_port = view
        .context
        .written
        .iter()
        .any(|one| one.kind == Kind::Port);
    let is_bad = matches!(
        validate(node, Slot::Boot, knobs.provided),
        Validation::Bad(_)
    );
    BootWay::of(node).is_none_or(|way| way == BootWay::Network && (is_bad || !has_port))
}

/// What has to be done until the agent is there; `None` once it has called.
pub(super) fn bring(view: NodeView<'_>) -> Option<Next> {
    let node = view.node;
    let Some(ramdisk) = Ramdisk::of(node) else {
        // What is missing is told before the machine is switched off.
        let knobs = view.context.knobs;
        if let Validation::Bad(reason) = validate(node, Slot::Boot, knobs.provided)
            && !is_unmanaged(view)
        {
            return Some(Next::Fail(reason.into()));
        }
        return Some(begin_boot(view, 0));
    };
    if ramdisk.url.is_some() {
        None
    } else if node.provision_state.is_waiting() && view.taken_over {
        // The machine was loading its files from the former owner, and its agent would look for that one.
        Some(boot_again(view, 0))
    } else if node.provision_state.is_waiting() {
        Some(Next::Do(vec![Step::Expect(boot_max(view, &ramdisk))]))
    } else if view.taken_over {
        // The machine may have started, and its agent have used the token up.
        Some(begin_boot(view, ramdisk.boots().saturating_sub(1)))
    } else {
        Some(boot_steps(view, &ramdisk).map_or_else(Next::Fail, Next::Do))
    }
}

/// What follows the steps of [`bring`]; `None` if others have ended.
pub(super) fn brought(view: NodeView<'_>) -> Option<Next> {
    let boots = Ramdisk::of(view.node).is_some_and(|ramdisk| ramdisk.url.is_none());
    boots.then(|| {
        let on = view.power(Some(PowerState::On), PowerCause::Step);
        Next::Note(vec![on, by(Verb::Wait)])
    })
}

/// Writes down a new boot, so that any conductor can serve its files. `boots` have brought no agent.
pub(super) fn begin_boot(view: NodeView<'_>, boots: u32) -> Next {
    let node = view.node;
    let mut info = node.driver_internal_info.to_map();
    Ramdisk::begin(&mut info, &view.context.chance, boots);
    let resume = node.provision_state.is_waiting().then(|| by(Verb::Resume));
    let boot = NodeChange::InternalInfo(Json::from_map(&info));
    Next::Note(resume.into_iter().chain([boot]).collect())
}

/// Boots a waiting machine again, unless somebody has switched it off: then it stays off.
fn boot_again(view: NodeView<'_>, boots: u32) -> Next {
    let error = "the machine was switched off while it booted the ramdisk, and stays off";
    Next::Do(vec![Step::IfPower {
        on: vec![Step::Then(begin_boot(view, boots))],
        off: vec![Step::Then(Next::Fail(error.to_owned()))],
    }])
}

/// Whether a former holder of the lock may have ended the agent that the record names.
pub(super) fn may_be_gone(view: NodeView<'_>) -> bool {
    let has_called = Ramdisk::of(view.node).is_some_and(|ramdisk| ramdisk.url.is_some());
    view.taken_over && has_called
}

/// Connects the machine to other networks and volumes; `None` where nobody changes them.
pub(super) fn connect(view: NodeView<'_>, network: Network) -> Option<Step> {
    let connects = view.context.knobs.provided.connects(view.node);
    connects.then(|| ask(view, AgentCall::Connect(network)))
}

/// Connects the machine to where its record says that it is. One attempt: the lock is not held while
/// a service is away.
pub(super) fn reconnect(view: NodeView<'_>) -> Option<Step> {
    let (node, state) = (view.node, view.node.provision_state);
    let network = match Flow::of(state) {
        _ if state.is_deployed() => Network::Instance,
        _ if ramdisk::is_left(node) && !state.is_failed() => Network::Ramdisk,
        // It is held before its ramdisk is booted, or after that has ended.
        Some(Flow::Deploy | Flow::Service) => Network::Instance,
        Some(Flow::Clean) | None => Network::Nothing,
    };
    let connects = view.context.knobs.provided.connects(node);
    connects.then(|| Step::ask(Call::Agent(AgentCall::Connect(network))))
}

/// Has the machine boot the ramdisk.
fn boot_steps(view: NodeView<'_>, ramdisk: &Ramdisk) -> Result<Vec<Step>, String> {
    let node = view.node;
    if is_unmanaged(view) {
        return Ok(restart(view, Vec::new(), None, BootDevice::Pxe, false));
    }
    let way = BootWay::of(node).ok_or_else(|| {
        let boot = &node.interfaces.boot;
        format!(
            "the boot interface '{boot}' cannot boot the ramdisk of the deploy agent; set boot_interface to \
             redfish-virtual-media or ipxe"
        )
    })?;
    let files = view.context.knobs.files_url.as_deref();
    let medium = match (way, files) {
        (BootWay::Network, Some(_)) => None,
        (BootWay::Media | BootWay::Http, _) if let Some(url) = own_medium(node) => Some(url),
        (BootWay::Media | BootWay::Http, Some(url)) => Some(format!(
            "{url}/{}/{}/boot.iso",
            node.id,
            ramdisk.files_token()
        )),
        (_, None) => {
            return Err(
                "machines cannot fetch files from this conductor; set `listen` in [deploy]"
                    .to_owned(),
            );
        }
    };
    check_level(view)?;
    let network = connect(view, Network::Ramdisk);
    let settings = network.into_iter().chain(firmware(node, false)).collect();
    Ok(restart(view, settings, medium, way.device(), false))
}

/// The command for HTTP boot cannot be recorded while a conductor does not know it.
pub(super) fn check_level(view: NodeView<'_>) -> Result<(), String> {
    if BootWay::of(view.node) == Some(BootWay::Http) && view.context.level < 2 {
        return Err(
            "the boot interface redfish-https can be used once all conductors are upgraded"
                .to_owned(),
        );
    }
    Ok(())
}

/// Brings the firmware into the boot mode that somebody has asked for, and switches secure boot if the instance wants it: on for the
/// instance, off for the ramdisk, which nobody has signed (Ironic `boot_mode_utils.py`).
pub(super) fn firmware(node: &NodeRecord, is_instance: bool) -> Vec<Step> {
    if !matches!(boot::manager(node, ""), Ok(PowerDriver::Redfish)) {
        return Vec::new();
    }
    let mode = boot::mode_to_set(node).map(BmcCommand::SetBootMode);
    let secure = boot::wants_secure_boot(node).then_some(BmcCommand::SetSecureBoot(is_instance));
    mode.into_iter().chain(secure).map(Step::Send).collect()
}

/// Restarts the machine, with other settings, another medium and another boot device.
fn restart(
    view: NodeView<'_>,
    settings: Vec<Step>,
    medium: Option<String>,
    device: BootDevice,
    persistent: bool,
) -> Vec<Step> {
    let mut all = stop(view);
    all.extend(settings);
    match medium {
        Some(url) if device == BootDevice::UefiHttp => {
            let wish = (order(view.node, device, persistent), url.into());
            all.push(Step::Send(BmcCommand::SetHttpBoot(Box::new(wish))));
        }
        medium => {
            all.extend(medium.map(|url| Step::Send(BmcCommand::InsertMedia(url.into()))));
            all.extend(boot_from(view.node, device, persistent).map(Step::Send));
            all.extend(prefer_http_boot(view, device, persistent));
        }
    }
    all.extend(start(view));
    all
}

/// Replaces PXE where Neutron's DHCP offers iPXE over HTTP. A BMC that cannot select HTTP boot keeps
/// PXE, and the boot order of the firmware decides (Ironic `pxe_base.py`).
fn prefer_http_boot(view: NodeView<'_>, device: BootDevice, persistent: bool) -> Option<Step> {
    let node = view.node;
    let is_wanted = device == BootDevice::Pxe
        && boot::loads_ipxe_over_http(node)
        && view.context.knobs.provided.has_networks(node)
        && matches!(boot::manager(node, ""), Ok(PowerDriver::Redfish));
    let order = order(node, BootDevice::UefiHttp, persistent);
    is_wanted.then_some(Step::Try(BmcCommand::SetBootDevice(order)))
}

/// Has the machine boot the medium or the volume that its instance consists of, now and from now on; `None` if it is on a local disk.
pub(super) fn boot_live(view: NodeView<'_>) -> Option<Vec<Step>> {
    let node = view.node;
    let (device, medium) = if boots_from_volume(node) {
        (BootDevice::Pxe, None)
    } else {
        let info = node.instance_info.to_map();
        let url = info.get("boot_iso").and_then(Value::as_str);
        let url = url.filter(|_| &*node.interfaces.deploy == "ramdisk")?;
        let way = BootWay::of(node).filter(|way| *way == BootWay::Http);
        (way.unwrap_or(BootWay::Media).device(), Some(url.to_owned()))
    };
    let network = connect(view, Network::Instance);
    let settings = network.into_iter().chain(firmware(node, true)).collect();
    Some(restart(view, settings, medium, device, true))
}

/// Switches the machine, and waits until it has done so.
fn switch(view: NodeView<'_>, action: PowerAction, state: PowerState) -> Vec<Step> {
    let limit = view.context.knobs.change_timeout;
    vec![Step::power(action), Step::Await { state, limit }]
}

/// Tells the BMC what to boot from; `None` where the operator has set the boot order, first the network and then the disk (Ironic
/// `noop_mgmt.py`).
fn boot_from(node: &NodeRecord, device: BootDevice, persistent: bool) -> Option<BmcCommand> {
    let is_set = &*node.interfaces.management == "noop" && device != BootDevice::Cdrom;
    (!is_set).then(|| BmcCommand::SetBootDevice(order(node, device, persistent)))
}

fn order(node: &NodeRecord, device: BootDevice, persistent: bool) -> BootOrder {
    BootOrder {
        device,
        persistent: boot::forced_persistence(node).unwrap_or(persistent),
        mode: boot::wanted_mode(node),
    }
}

/// Switches the machine off. One with `disable_power_off` runs on until it is restarted.
pub(super) fn stop(view: NodeView<'_>) -> Vec<Step> {
    if view.node.disable_power_off {
        return Vec::new();
    }
    switch(view, PowerAction::Off, PowerState::Off)
}

/// The power state after [`stop`].
pub(super) const fn stopped(node: &NodeRecord) -> PowerState {
    if node.disable_power_off {
        PowerState::On
    } else {
        PowerState::Off
    }
}

/// Starts the machine after [`stop`].
pub(super) fn start(view: NodeView<'_>) -> Vec<Step> {
    let off = switch(view, PowerAction::On, PowerState::On);
    if !view.node.disable_power_off {
        return off;
    }
    let on = reset(view);
    vec![Step::IfPower { on, off }]
}

fn reset(view: NodeView<'_>) -> Vec<Step> {
    let mut all = switch(view, PowerAction::Reset, PowerState::On);
    all.insert(1, Step::Settle(RESET_DELAY));
    all
}

/// Ends what still runs after [`stop`], by a reboot, as Ironic does.
pub(super) fn reboot_if_running(view: NodeView<'_>) -> Option<Step> {
    view.node.disable_power_off.then(|| Step::IfPower {
        on: reset(view),
        off: Vec::new(),
    })
}

/// Stops the machine, takes the ramdisk away, and connects the machine for what comes next.
pub(super) fn end(view: NodeView<'_>, network: Option<Network>) -> Vec<Step> {
    let node = view.node;
    let mut all = stop(view);
    let has_agent = Ramdisk::of(node).is_some_and(|ramdisk| ramdisk.url.is_some());
    if node.disable_power_off && has_agent && network == Some(Network::Instance) {
        all.push(ask(view, AgentCall::LockDown));
    }
    all.extend(eject(node));
    all.extend(network.and_then(|network| connect(view, network)));
    all
}

/// [`end`], where no instance is started afterwards.
pub(super) fn shut_down(view: NodeView<'_>, network: Option<Network>) -> Vec<Step> {
    let mut all = end(view, network);
    all.extend(reboot_if_running(view));
    all
}

/// Takes the medium out of the drive, if the machine has booted from one.
pub(super) fn eject(node: &NodeRecord) -> Option<Step> {
    let is_medium = BootWay::of(node) == Some(BootWay::Media);
    // A medium that stays in its drive is not booted from, once the disk is the boot device.
    is_medium.then(|| Step::Try(BmcCommand::EjectMedia(Some("cd".into()))))
}

/// Starts the instance, from its disk or from the medium that it consists of.
pub(super) fn start_instance(view: NodeView<'_>) -> Vec<Step> {
    let from_disk = || boot_disk(view.node).into_iter().chain(start(view));
    boot_live(view).unwrap_or_else(|| from_disk().collect())
}

/// Has the machine boot the instance on its disk from now on. Most do so by themselves when no other device is set.
pub(super) fn boot_disk(node: &NodeRecord) -> Vec<Step> {
    let mut all = firmware(node, true);
    let ramdisk_lasts = boot::forced_persistence(node) == Some(true);
    let step = if ramdisk_lasts { Step::Send } else { Step::Try };
    all.extend(boot_from(node, BootDevice::Disk, true).map(step));
    all
}

/// How long an agent may be silent.
fn silence_max(view: NodeView<'_>) -> Duration {
    use ProvisionState::{
        CleanWait, Cleaning, InspectWait, Inspecting, RescueWait, Rescuing, ServiceWait, Servicing,
    };
    let waits = &view.context.knobs.waits;
    let max = match view.node.provision_state {
        Cleaning | CleanWait => waits.clean,
        Servicing | ServiceWait => waits.service,
        Inspecting | InspectWait => waits.inspect,
        Rescuing | RescueWait => waits.rescue,
        _ => waits.deploy,
    };
    max.unwrap_or(WORK_LIMIT)
}

/// How long this boot may take. The first one is given up a minute after it usually ends, unless the configuration sets no limit.
/// The second one has half of what is configured.
fn boot_max(view: NodeView<'_>, ramdisk: &Ramdisk) -> Duration {
    let half = silence_max(view) / BOOTS_MAX;
    let usual = view.context.usual_boot;
    usual
        .filter(|_| ramdisk.boots() < BOOTS_MAX && half < WORK_LIMIT / BOOTS_MAX)
        .map_or(half, |usual| half.min(usual + PATIENCE))
}

/// Asks the agent until it has done what it is asked for.
pub(super) fn ask(view: NodeView<'_>, call: AgentCall) -> Step {
    Step::Ask {
        call: Call::Agent(call),
        limit: silence_max(view),
        patient: true,
    }
}

/// The agent has not called in time. `seen` is the last sign of its machine.
pub(super) fn silent(view: NodeView<'_>, seen: &str) -> Next {
    let boots = Ramdisk::of(view.node).map_or(BOOTS_MAX, |ramdisk| ramdisk.boots());
    if boots < BOOTS_MAX {
        return boot_again(view, boots);
    }
    Next::Fail(format!(
        "Timeout reached while waiting for callback for node {}: the machine was booted {boots} times, and the deploy agent did \
         not call. Last activity: {seen}",
        view.node.id
    ))
}
