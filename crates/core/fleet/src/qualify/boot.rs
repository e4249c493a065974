//! The checks that switch, boot and erase the machine.

use super::checklist::{
    CALL_LIMIT, Checklist, NotPassed, Outcome, failed, not_offered, not_tried, seconds,
};
use super::read::{Found, describe};
use super::subject::unexpected;
use crate::backend::{Request, Response};
use baton_model::driver::BmcTarget;
use baton_model::hardware::{BootInterface, ConsoleInterface, Slot, Validation, validate};
use baton_model::machine::{
    BmcCommand, BootDevice, BootOrder, BootState, Call, CallResponse, PowerReading,
};
use baton_model::node::boot::{remembered, wanted_mode};
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::power::PowerRequest;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::ramdisk::{BootMethod, Ramdisk};
use baton_model::node::record::NodeRecord;
use baton_model::object::Kind;
use baton_model::port::console::{ConsoleRequest, ConsoleResponse, Cursor};
use baton_model::port::node::NodeLive;
use baton_model::qualification::{Check, Level, Saved, SavedMachine, Verdict};
use serde_json::{Map, json};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The shortest pause between two looks at the BMC, its console or its events.
const POLL: Duration = Duration::from_millis(100);

/// The time to open a console or an event stream, and for an event to arrive. A conductor gives
/// a BMC as long to open a stream.
const CONNECT_LIMIT: Duration = Duration::from_secs(30);

pub(super) async fn check(run: &mut Checklist, found: Found) -> Result<(), NotPassed> {
    let saved = save(run, &found).await?;
    if saved.is_on
        && let Err(cause) = switch(run, Check::PowerOff, PowerRequest::Off).await
    {
        return run.require(Check::PowerOff, Err(cause));
    }
    let console = open_console(run).await;
    let unreadable = || not_tried("boot-settings has not passed, so they could not be restored");
    let may_boot = found.boot.map(drop).ok_or_else(unreadable);
    let outcome = boot_device(run, may_boot.clone()).await;
    let has_device = run.report(Check::BootDevice, outcome);
    // Only now, because the change of the boot device can cause an event too.
    let events = await_event_source(run).await;

    let began = Instant::now();
    let outcome = switch(run, Check::PowerOn, PowerRequest::On).await;
    run.require(Check::PowerOn, outcome)?;
    run.progress("the machine is starting");
    let outcome = console_output(run, console).await;
    run.report(Check::Console, outcome);
    let outcome = event(run, events).await;
    run.report(Check::Events, outcome);
    let outcome = one_time_boot(run, has_device, began).await;
    run.report(Check::OneTimeBoot, outcome);
    let outcome = switch(run, Check::Reboot, PowerRequest::Reboot).await;
    if !run.report(Check::Reboot, outcome) {
        // It may have ended halfway, and a machine that is off would pass the next check.
        switch(run, Check::PowerOn, PowerRequest::On).await?;
    }
    let outcome = switch(run, Check::PowerOff, PowerRequest::Off).await;
    run.require(Check::PowerOff, outcome)?;
    let outcome = end_session(run).await;
    run.report(Check::EndSession, outcome);

    let mut working = None;
    let may_insert = found
        .drives
        .map_err(|NotPassed(verdict, cause)| match verdict {
            Verdict::NotOffered => not_offered(cause),
            _ => not_tried("virtual-drives has not passed"),
        });
    let may_insert = may_insert.and(may_boot.clone());
    for (check, method, is_possible) in [
        (Check::NetworkBoot, BootMethod::Network, may_boot),
        (Check::MediaBoot, BootMethod::Media, may_insert),
    ] {
        let outcome = match is_possible.and_then(|()| run.begin(check)) {
            Ok(()) => Box::pin(clean(run, method, &["boot_agent"])).await,
            Err(cause) => Err(cause),
        };
        if run.report(check, outcome) {
            working = Some(method);
        }
        run.subject.end_cleaning().await?;
    }
    if run.options.level == Level::Erase {
        let method = working.ok_or_else(|| not_tried("the agent has not booted"))?;
        let steps = ["erase_devices_metadata", "erase_devices"];
        let outcome = Box::pin(clean(run, method, &steps)).await;
        let erased = |called| format!("{called}, and reports that it has erased the disks");
        run.report(Check::Erase, outcome.map(erased));
    }
    Ok(())
}

/// Commits the present settings. Nothing is changed before that.
async fn save(run: &Checklist, found: &Found) -> Result<SavedMachine, NotPassed> {
    run.go_on()?;
    if !found.has_power_state {
        return Err(not_tried("power-state has not passed"));
    }
    // Its URL may need a password, which the BMC does not show.
    if found.drives.as_ref().is_ok_and(|all| all.contains(&true)) {
        return Err(not_tried("a virtual drive has a medium; eject it first"));
    }
    if found.boot.is_some_and(|boot| boot.has_unknown_device) {
        return Err(not_tried(
            "baton could not restore the boot override; remove it in the BMC first",
        ));
    }
    let node = run.subject.node()?;
    let emulated = remembered(&node);
    let machine = SavedMachine {
        is_on: run.subject.power().await? != PowerReading::Off,
        boot: found.boot.map(|boot| BootState {
            device: emulated.or(boot.device),
            persistent: emulated.map(|_| true).or(boot.persistent),
            ..boot
        }),
        has_empty_drives: found.drives.is_ok(),
        boot_interface: Slot::Boot.of(&node.interfaces).into(),
        console_enabled: node.console_enabled,
    };
    let mut saved = Saved::of(&node).ok_or_else(unexpected)?;
    saved.machine = Some(machine.clone());
    let edits = |node: &NodeRecord| {
        run.subject
            .check_undisturbed(node)
            .map(|()| vec![saved.edit()])
    };
    run.subject.store(edits).await?;
    Ok(machine)
}

async fn switch(run: &Checklist, check: Check, request: PowerRequest) -> Outcome {
    run.begin(check)?;
    let took = seconds(run.subject.switch(request).await?);
    Ok(match request {
        PowerRequest::Reboot => format!("seen off and on again within {took}"),
        _ => format!("seen within {took}"),
    })
}

async fn boot_device(run: &Checklist, is_possible: Result<(), NotPassed>) -> Outcome {
    is_possible.and_then(|()| run.go_on())?;
    let order = BootOrder {
        device: BootDevice::Pxe,
        persistent: false,
        mode: wanted_mode(&*run.subject.node()?),
    };
    let command = BmcCommand::SetBootDevice(order);
    run.subject.send(Request::Command(command)).await?;
    let boot = run.subject.boot().await?;
    let shown = format!("the BMC has accepted pxe, and shows {}", describe(boot));
    match boot.device.zip(boot.persistent) {
        Some((BootDevice::Pxe, _)) => Ok(shown),
        _ => Err(failed(shown)),
    }
}

async fn one_time_boot(run: &Checklist, has_device: bool, began: Instant) -> Outcome {
    run.begin(Check::OneTimeBoot)?;
    if !has_device {
        return Err(not_tried("boot-device has not passed"));
    }
    loop {
        let (boot, waited) = (run.subject.boot().await?, began.elapsed());
        let when = format!("{} after the power-on", seconds(waited));
        match boot.device.zip(boot.persistent) {
            // The pause grows, so that a long self-test causes few reads.
            Some((BootDevice::Pxe, false)) if waited < run.options.timeout => {
                run.pause(POLL.max(waited / 10)).await?;
            }
            Some((BootDevice::Pxe, _)) => {
                return Err(failed(format!("{when}, the BMC shows {}", describe(boot))));
            }
            _ => return Ok(format!("the override was gone {when}")),
        }
    }
}

async fn read_console(
    run: &Checklist,
    after: Option<Cursor>,
) -> Result<Result<(String, Cursor), String>, NotPassed> {
    let request = Request::Console(ConsoleRequest::Read(after));
    match run.subject.request(request).await? {
        Response::Console(ConsoleResponse::Read {
            text,
            cursor,
            problem,
        }) => Ok(problem.map_or(Ok((text, cursor)), Err)),
        _ => Err(unexpected().into()),
    }
}

/// Opens the console while the machine is off.
async fn open_console(run: &Checklist) -> Result<Cursor, NotPassed> {
    run.begin(Check::Console)?;
    let interface = run.subject.node()?.interfaces.console.clone();
    if !matches!(interface, ConsoleInterface::Ipmi | ConsoleInterface::Ssh) {
        let cause = "needs the console_interface `ipmitool-socat` or `redfish-ssh`";
        return Err(not_tried(cause));
    }
    let enable = |_: &NodeRecord| Ok(vec![NodeEdit::ConsoleEnabled(true)]);
    run.subject.store(enable).await?;
    let (began, mut last) = (Instant::now(), None);
    loop {
        let is_late = began.elapsed() > CONNECT_LIMIT.min(run.options.timeout);
        match read_console(run, None).await? {
            // Wait for silence, because the BMC's own greeting must not count as output.
            Ok((_, cursor)) if last.replace(cursor) == Some(cursor) || is_late => {
                return Ok(cursor);
            }
            Err(problem) if is_late => return Err(failed(problem)),
            _ => run.pause(POLL * 5).await?,
        }
    }
}

async fn console_output(run: &Checklist, opened: Result<Cursor, NotPassed>) -> Outcome {
    let (cursor, began) = (opened?, Instant::now());
    // Some consoles print only after a key. This early, it cannot choose from a boot menu.
    let (stream, keys) = (cursor.stream, b"\r".to_vec());
    let enter = Request::Console(ConsoleRequest::Type { stream, keys });
    drop(run.subject.request(enter).await);
    loop {
        match read_console(run, Some(cursor)).await? {
            Ok((text, _)) if !text.trim().is_empty() => {
                return Ok("output has arrived since the power-on".into());
            }
            _ if began.elapsed() < run.options.timeout => run.pause(POLL).await?,
            Ok(_) => return Err(failed(format!("no output in {}", seconds(began.elapsed())))),
            Err(problem) => return Err(failed(problem)),
        }
    }
}

async fn live(run: &Checklist) -> Result<NodeLive, Refused> {
    match run.subject.request(Request::ReadLive).await? {
        Response::Live(live) => Ok(*live),
        _ => Err(unexpected()),
    }
}

/// Waits until the conductor gets events. Returns how, and how many it has got.
async fn await_event_source(run: &Checklist) -> Result<(&'static str, u16), NotPassed> {
    if !matches!(run.target, BmcTarget::Redfish(_)) {
        return Err(not_offered("needs Redfish"));
    }
    run.begin(Check::Events)?;
    // A conductor asks for events after a read of power sync.
    run.subject.request(Request::Sync).await?;
    let service = Call::ReadResource("/redfish/v1/EventService".into());
    let CallResponse::Resource(service) = run.subject.ask(service).await? else {
        return Err(unexpected().into());
    };
    let service = json!(service.to_map());
    let has_stream =
        service["ServerSentEventUri"].is_string() && service["ServiceEnabled"] != false;
    let mut cause =
        not_tried("the conductor has not asked for events; see `[redfish] event_streams`");
    let began = Instant::now();
    while began.elapsed() < CONNECT_LIMIT.min(run.options.timeout) {
        run.pause(POLL * 5).await?;
        let live = live(run).await?;
        match (live.coverage.name(), live.event_problem) {
            (Some(way), _) => return Ok((way, live.events_received)),
            (None, Some(problem)) if has_stream => cause = failed(problem),
            (None, Some(problem)) => return Err(not_offered(problem)),
            (None, None) => {}
        }
    }
    Err(cause)
}

/// The count of events returns to zero when the node's `driver_info` changes.
fn has_risen(count: u16, last: &mut u16) -> bool {
    count > std::mem::replace(last, count)
}

async fn event(run: &Checklist, source: Result<(&'static str, u16), NotPassed>) -> Outcome {
    let ((way, mut last), began) = (source?, Instant::now());
    while !has_risen(live(run).await?.events_received, &mut last) {
        if began.elapsed() > CONNECT_LIMIT.min(run.options.timeout) {
            return Err(failed(format!("the {way} has not reported the power-on")));
        }
        run.pause(POLL).await?;
    }
    Ok(format!("the {way} has delivered an event"))
}

async fn end_session(run: &Checklist) -> Outcome {
    run.begin(Check::EndSession)?;
    let machines = &run.subject.qualifier.machines;
    match machines.end_second_session(&run.target, CALL_LIMIT).await? {
        Some(true) => Ok("one session has ended another".into()),
        Some(false) => Err(failed("the other session still works after it was ended")),
        None => Err(not_offered(
            "the BMC has opened no second session, so a takeover waits for delayed commands",
        )),
    }
}

/// Gives the node a boot interface with this method, and starts a manual cleaning.
async fn begin_cleaning(
    run: &Checklist,
    method: BootMethod,
    steps: &[&str],
) -> Result<(), Refused> {
    let subject = &run.subject;
    if BootMethod::of(&*subject.node()?) != Some(method) {
        let interface = match method {
            BootMethod::Media => BootInterface::RedfishVirtualMedia,
            _ => BootInterface::Ipxe,
        };
        let patch = json!([{"op": "add", "path": "/boot_interface", "value": interface.as_str()}]);
        subject.send(Request::Patch(patch)).await?;
    }
    let node = subject.node()?;
    if let Validation::Bad(cause) =
        validate(&node, Slot::Boot, subject.qualifier.backend.provided())
    {
        return Err(Refused::new(400, cause));
    }
    let state = subject.qualifier.backend.state().copy();
    if state.objects().count_of_node(node.id, Kind::Port) == 0 {
        return Err(Refused::new(400, "the node has no port; inspect it first"));
    }
    drop(state);
    // With `fast_track`, the agent of the previous check would be used again.
    subject.switch(PowerRequest::Off).await?;
    let step = |name| json!({"interface": "deploy", "step": name});
    let arguments = Map::from_iter([("clean_steps".into(), steps.iter().map(step).collect())]);
    let request = Request::Provision(Verb::Clean, arguments);
    subject.send(request).await?;
    subject.is_cleaning.store(true, Relaxed);
    Ok(())
}

/// Boots the agent and runs steps. Their time is limited by the cleaning itself.
async fn clean(run: &Checklist, method: BootMethod, steps: &[&str]) -> Outcome {
    run.go_on()?;
    let begun = begin_cleaning(run, method, steps).await;
    begun.map_err(|refused| not_tried(refused.text))?;
    let (device, steps) = (method.device(), steps.join(" and "));
    run.progress(&format!("booting from {device} to run {steps}"));
    let began = Instant::now();
    let has_called = |node: &NodeRecord| {
        has_ended(node) || Ramdisk::of(node).is_some_and(|ramdisk| ramdisk.url.is_some())
    };
    let called = timeout(run.options.timeout, run.until(has_called)).await;
    let waited = seconds(began.elapsed());
    let Ok(called) = called else {
        let mut live = live(run).await?;
        let last = live.timeline.pop().map(|(_, text)| text);
        let cause = live.boot_problem.or(last).unwrap_or_default();
        return Err(failed(format!(
            "no call of the agent in {waited}; last: {cause}"
        )));
    };
    called?;
    run.until(has_ended).await?;
    let node = run.subject.node()?;
    match node.provision_state {
        ProvisionState::Manageable => Ok(format!("the agent has called within {waited}")),
        _ => Err(failed(node.last_error.clone().unwrap_or_default())),
    }
}

const fn has_ended(node: &NodeRecord) -> bool {
    use ProvisionState::{CleanFailed, Manageable};
    matches!(node.provision_state, Manageable | CleanFailed)
}

#[cfg(test)]
mod tests {
    use super::has_risen;

    #[test]
    fn a_reset_of_the_count_is_no_event() {
        let mut last = 3;
        let seen = [3, 0, 1].map(|count| has_risen(count, &mut last));
        assert_eq!(seen, [false, false, true]);
    }
}
