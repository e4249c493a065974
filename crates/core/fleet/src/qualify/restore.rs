//! Restores what a qualification has saved. It needs only the node's record and can be repeated,
//! so any conductor can do it after any interruption.

use super::Qualifier;
use super::checklist::{CALL_LIMIT, Outcome, failed, not_tried};
use super::read::describe;
use super::subject::Subject;
use baton_model::hardware::{PowerDriver, Slot};
use baton_model::machine::{BmcCommand, BootOrder, BootState};
use baton_model::node::boot::{remembered, wanted_mode};
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::power::PowerRequest;
use baton_model::node::record::NodeRecord;
use baton_model::port::BoxFuture;
use baton_model::qualification::{Saved, SavedMachine};
use baton_model::state::Attribute;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often a conductor looks at its pinned nodes, which are few.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// The pause after a failed restoration. A BMC needs longer to restart.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

impl Qualifier {
    /// Restores the nodes of this conductor whose qualification no longer runs. It never ends.
    pub async fn restore_abandoned(self) {
        loop {
            sleep(SCAN_INTERVAL).await;
            for node in self.backend.state().copy().nodes_with(Attribute::Pinned) {
                self.restoration(node).map(tokio::spawn);
            }
        }
    }

    /// Returns the restoration of a node, if it is due and falls to this conductor.
    #[must_use]
    pub fn restoration(&self, node: &NodeRecord) -> Option<BoxFuture<'static, ()>> {
        let is_own = self.backend.state().read().owner(node) == Some(self.me);
        let saved = is_own.then(|| Saved::of(node))??;
        // A machine that has to be started again has run, so any possible stop is newer.
        let subject = Subject::new(self.clone(), self.claims.claim(node.id).ok()?, saved, 0);
        Some(Box::pin(async move {
            drop(restore(&subject).await);
            if subject.node().is_ok_and(|node| Saved::of(&node).is_some()) {
                sleep(RETRY_INTERVAL).await;
            }
        }))
    }
}

/// Restores the machine and the node. The saved settings stay while the BMC or the cluster does not
/// respond. What a responding BMC refuses is reported, and not tried again.
pub(super) async fn restore(subject: &Subject) -> Outcome {
    let cause = match attempt(subject).await {
        Ok(None) => return Err(not_tried("nothing was changed")),
        Ok(Some(left)) if left.is_empty() => {
            return Ok("the BMC shows the former power state and boot settings".into());
        }
        Ok(Some(left)) => format!("restore by hand: {}", left.join("; ")),
        Err(refused) => format!("the node's conductor keeps trying: {refused}"),
    };
    tracing::warn!(node = %subject.id(), cause, "could not restore a machine after its qualification");
    Err(failed(cause))
}

/// Returns what could not be restored; `None` if the machine was not changed.
async fn attempt(subject: &Subject) -> Result<Option<Vec<String>>, Refused> {
    let Some(saved) = Saved::of(&*subject.node()?).filter(|one| one.since == subject.since) else {
        return Ok(None);
    };
    let mut left = None;
    if let Some(machine) = &saved.machine {
        subject.end_cleaning().await?;
        let node = subject.node()?;
        left = Some(match subject.check_same_machine(&node) {
            Ok(()) => restore_machine(subject, machine).await?,
            Err(cause) => vec![format!("{cause}; the settings were {}", json!(machine))],
        });
    }
    let edits = |node: &NodeRecord| {
        let pin = NodeEdit::Pin(saved.pin.clone());
        let mut edits = vec![pin, NodeEdit::Qualification(None)];
        if let Some(machine) = &saved.machine {
            edits.push(NodeEdit::ConsoleEnabled(machine.console_enabled));
            let mut interfaces = node.interfaces.clone();
            Slot::Boot.set(&mut interfaces, machine.boot_interface.clone());
            if interfaces != node.interfaces && subject.check_same_machine(node).is_ok() {
                edits.push(NodeEdit::Interfaces(Box::new(interfaces)));
            }
        }
        Ok(edits)
    };
    subject.store(edits).await?;
    Ok(left)
}

async fn restore_machine(subject: &Subject, saved: &SavedMachine) -> Result<Vec<String>, Refused> {
    subject.power().await?;
    // Some BMCs refuse boot settings during the self-test. `switch` leaves the power to anybody who
    // has intervened.
    let mut power = subject.switch(PowerRequest::Off).await;
    let mut left = Vec::new();
    if saved.has_empty_drives && subject.drives().await?.contains(&true) {
        let eject = BmcCommand::EjectMedia(Some("cd,dvd".into()));
        subject.restore_setting(eject).await?;
        let began = Instant::now();
        while left.is_empty() && subject.drives().await?.contains(&true) {
            sleep(SCAN_INTERVAL).await;
            if began.elapsed() > CALL_LIMIT {
                left.push("a virtual drive still has a medium".to_owned());
            }
        }
    }
    if let Some(boot) = saved.boot {
        left.extend(restore_boot(subject, boot).await?);
    }
    if saved.is_on {
        power = subject.switch(PowerRequest::On).await;
    }
    if let Err(refused) = power {
        if !matches!(refused.status, 400 | 412 | 500) {
            return Err(refused);
        }
        subject.power().await?;
        let former = if saved.is_on { "on" } else { "off" };
        left.push(format!("the machine was {former} ({refused})"));
    }
    Ok(left)
}

/// Returns the difference that remains.
async fn restore_boot(subject: &Subject, saved: BootState) -> Result<Option<String>, Refused> {
    let (node, now) = (subject.node()?, subject.boot().await?);
    let device = |boot: BootState| boot.device.zip(boot.persistent);
    // It is sent in any case, because some BMCs do not show the override that they have.
    let mut commands = vec![match device(saved) {
        Some((device, persistent)) => BmcCommand::SetBootDevice(BootOrder {
            device,
            persistent,
            mode: saved.mode.unwrap_or_else(|| wanted_mode(&node)),
        }),
        None => BmcCommand::ClearBootDevice,
    }];
    if PowerDriver::of(&node) == PowerDriver::Redfish {
        let mode = saved.mode.filter(|_| saved.mode != now.mode);
        commands.extend(mode.map(BmcCommand::SetBootMode));
        let secure = saved.secure_boot.filter(|on| Some(*on) != now.secure_boot);
        commands.extend(secure.map(BmcCommand::SetSecureBoot));
    }
    let mut cause = String::new();
    for command in commands {
        match subject.restore_setting(command).await {
            Err(refused) if matches!(refused.status, 400 | 500) => cause = format!(" ({refused})"),
            result => result?,
        }
    }
    let mut now = subject.boot().await?;
    if remembered(&*subject.node()?).is_some() {
        now.persistent = Some(true);
    }
    if now.secure_boot != saved.secure_boot {
        cause += ", and secure boot has changed";
    } else if device(now) == device(saved)
        && !now.has_unknown_device
        && saved.mode.is_none_or(|_| now.mode == saved.mode)
    {
        return Ok(None);
    }
    let (former, now) = (describe(saved), describe(now));
    Ok(Some(format!("it had {former}, and has {now}{cause}")))
}
