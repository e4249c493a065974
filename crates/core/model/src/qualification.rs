//! Qualification tests one machine for what baton relies on (ADR 61). This module has its checks,
//! and what it saves in the node record before it changes anything.

use crate::endpoint::MachineKey;
use crate::hardware::bmc_target;
use crate::ids::WallMs;
use crate::json::Json;
use crate::machine::BootState;
use crate::node::edit::{NodeEdit, QUALIFICATION, Refused};
use crate::node::provision::ProvisionState::{CleanWait, Cleaning};
use crate::node::record::NodeRecord;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// How much a qualification may change. Each level includes the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// Nothing.
    Read,
    /// The power and the boot settings.
    Boot,
    /// The disks.
    Erase,
}

/// The checks, in the order in which they run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the manual describes them")]
pub enum Check {
    Login,
    PowerState,
    Identity,
    Firmware,
    Inventory,
    BootSettings,
    VirtualDrives,
    Sensors,
    EventLog,
    BootDevice,
    PowerOn,
    Console,
    Events,
    OneTimeBoot,
    Reboot,
    PowerOff,
    EndSession,
    NetworkBoot,
    MediaBoot,
    Erase,
    Restore,
}

/// The result of a check.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Verdict {
    /// baton has seen it work.
    #[serde(rename = "passed")]
    Passed,
    /// baton has tried it, and has not seen it work.
    #[serde(rename = "failed")]
    Failed,
    /// The BMC or its protocol lacks it.
    #[serde(rename = "not offered")]
    NotOffered,
    /// Nothing is known.
    #[serde(rename = "not tried")]
    NotTried,
}

/// What has to be restored. It is JSON in `driver_internal_info`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Saved {
    /// When the qualification began, which also identifies it.
    pub since: WallMs,
    /// The node's [`fingerprint`] at that time.
    pub fingerprint: String,
    /// The operator's pin. A qualification pins the node to the conductor that runs it.
    pub pin: Option<Box<str>>,
    /// Set before the first change of the machine.
    pub machine: Option<SavedMachine>,
}

/// The settings that the level `Boot` changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SavedMachine {
    /// Whether the machine was on.
    pub is_on: bool,
    /// `None` if the settings could not be read, and are therefore left alone.
    pub boot: Option<BootState>,
    /// Whether there are virtual drives, which were all empty.
    pub has_empty_drives: bool,
    /// Of the node.
    pub boot_interface: Box<str>,
    /// Of the node.
    pub console_enabled: bool,
}

impl Saved {
    /// Returns what a running or interrupted qualification has saved.
    #[must_use]
    pub fn of(node: &NodeRecord) -> Option<Self> {
        let saved = node.driver_internal_info.to_map().remove(QUALIFICATION)?;
        serde_json::from_value(saved).ok()
    }

    /// Whether a qualification may have changed the machine, and has not restored it yet.
    pub(crate) fn has_machine(node: &NodeRecord) -> bool {
        Self::of(node).is_some_and(|saved| saved.machine.is_some())
    }

    /// Returns the edit that stores it.
    #[must_use]
    pub fn edit(&self) -> NodeEdit {
        NodeEdit::Qualification(json!(self).as_object().map(Json::from_map))
    }
}

/// Identifies the node's driver and the machine that it addresses, but not the credentials.
#[must_use]
pub fn fingerprint(node: &NodeRecord) -> String {
    let target = bmc_target(node).ok();
    let key = target.and_then(|target| MachineKey::of(node.id, &target));
    format!("{} {:x}", node.driver, key.map_or(0, |key| key.0))
}

/// Refuses to separate a node from a machine that has yet to be restored, unless an operator has
/// set maintenance. `new` is `None` for a deletion. `apply` runs this code.
pub(crate) fn check_keeps_machine(
    old: &NodeRecord,
    new: Option<&NodeRecord>,
) -> Result<(), Refused> {
    let is_cleaning = matches!(old.provision_state, Cleaning | CleanWait);
    if (old.maintenance && old.fault.is_none() && !is_cleaning)
        || !Saved::has_machine(old)
        || new.is_some_and(|new| fingerprint(new) == fingerprint(old))
    {
        return Ok(());
    }
    let text = format!(
        "Node {} is being qualified; try again when its settings are restored. If they cannot be \
         restored, abort any cleaning, and then set maintenance.",
        old.id
    );
    Err(Refused::new(409, text))
}
