//! What happens to the disks of a machine: what a cleaning or a deployment will do to them, which
//! ones an erasure has to find, and the record that it leaves (ADR 74).

mod count;
mod effect;
mod erasure;
#[cfg(test)]
mod tests;

pub use count::{Missing, counted, missing};
pub use effect::{CleaningSteps, Effect, Fate};
pub use erasure::{AgentErasure, ERASE_STEP, ErasureRecord};

use crate::hardware::DeployInterface;
use crate::hardware::root_device::choice::{Hints, matches};
use crate::node::provision::ProvisionState::{
    Active, Adopting, CleanHold, CleanWait, Cleaning, Deleting, Deploying, Rescue,
};
use crate::node::ramdisk::is_live;
use crate::node::record::NodeRecord;
use crate::text::one_line;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;
use std::sync::Arc;

/// The most disks of one machine that are stored. The largest storage servers have about 110.
const DISKS_MAX: usize = 128;
/// The length of a text from the agent. Models and serial numbers have up to 40 characters.
const TEXT_CHARS_MAX: usize = 48;

/// A disk, as the deploy agent reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// Such as `/dev/sda`. It can differ at the next boot.
    pub name: Box<str>,
    /// Empty if unknown.
    pub model: Box<str>,
    /// Empty if unknown.
    pub serial: Box<str>,
    /// In bytes.
    pub size: u64,
}

fn text(value: &Value) -> Box<str> {
    one_line(value.as_str().unwrap_or_default(), TEXT_CHARS_MAX).into()
}

impl Disk {
    /// Reads an entry of the agent's inventory.
    fn of(entry: &Value) -> Self {
        Self {
            name: text(&entry["name"]),
            model: text(&entry["model"]),
            serial: text(&entry["serial"]),
            size: entry["size"].as_u64().unwrap_or_default(),
        }
    }
}

impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = match self.size {
            0 => String::new(),
            size @ ..1_000_000_000 => format!("{} MB", size / 1_000_000),
            size => format!("{} GB", size / 1_000_000_000),
        };
        let serial = (!self.serial.is_empty()).then(|| format!("serial number {}", self.serial));
        let parts = [self.model.to_string(), serial.unwrap_or_default(), size];
        let parts = Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty()));
        match parts.is_empty() {
            true => f.write_str(&self.name),
            false => write!(f, "{} ({})", self.name, parts.join(", ")),
        }
    }
}

fn list<'a>(disks: impl IntoIterator<Item = &'a Disk>) -> String {
    Vec::from_iter(disks.into_iter().map(Disk::to_string)).join(", ")
}

/// What a node stores about the disks of its machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskRecord {
    /// The [`counted`] disks of the last inspection or deployment.
    pub known: Box<[Disk]>,
    /// Whether the machine has run a system from a disk, which need not be a known one.
    pub has_run_system: bool,
    /// The user whose request has begun the last cleaning.
    pub requester: Option<Box<str>>,
    /// The last erasure, until the next deployment or adoption.
    pub erasure: Option<ErasureRecord>,
}

/// The entries of `skip_block_devices`.
fn skip_hints(node: &NodeRecord) -> Vec<Hints> {
    let Some(Value::Array(all)) = node.properties.to_map().remove("skip_block_devices") else {
        return Vec::new();
    };
    all.iter().filter_map(Value::as_object).cloned().collect()
}

/// Whether an entry of `skip_block_devices` keeps the disk; `None` if that is unknown. An entry with
/// `volume_name` names a software RAID, whose disks an inventory does not show.
fn is_skipped(hints: &[Hints], entry: &Value) -> Option<bool> {
    let result =
        |hints: &Hints| matches(entry, hints).filter(|_| !hints.contains_key("volume_name"));
    let results = Vec::from_iter(hints.iter().map(result));
    match results.contains(&Some(true)) {
        true => Some(true),
        false => (!results.contains(&None)).then_some(false),
    }
}

impl NodeRecord {
    /// Returns the record of the last erasure, unless the machine has had an instance since.
    #[must_use]
    pub fn last_erasure(&self) -> Option<&ErasureRecord> {
        self.disks.as_ref()?.erasure.as_ref()
    }

    /// Whether the node has `skip_block_devices`.
    #[must_use]
    pub fn skips_disks(&self) -> bool {
        !skip_hints(self).is_empty()
    }

    pub(crate) fn edit_disks(&mut self, edit: impl FnOnce(&mut DiskRecord)) {
        let mut disks = Arc::unwrap_or_clone(self.disks.take().unwrap_or_default());
        edit(&mut disks);
        self.disks = (disks != DiskRecord::default()).then(|| Arc::new(disks));
    }

    /// Updates `disks` after the record has changed from `old`, by a request of `user` if any.
    /// `apply` runs this code, so a change of its rules needs a new feature level.
    pub(crate) fn follow_disks(&mut self, old: &Self, user: Option<&str>) {
        match (old.provision_state, self.provision_state) {
            (from, to) if from == to => {}
            (Deleting | Cleaning | CleanWait | CleanHold, Deleting | Cleaning) => {}
            (from, Deleting | Cleaning) => self.edit_disks(|disks| {
                let has_disk = old.interfaces.deploy != DeployInterface::Fake
                    && !old.interfaces.has_volumes()
                    && !is_live(old);
                disks.has_run_system |= has_disk && matches!(from, Active | Rescue);
                disks.requester = user.map(Into::into);
            }),
            (_, Deploying | Adopting) => {
                self.edit_disks(|disks| (disks.requester, disks.erasure) = (None, None));
            }
            _ => {}
        }
    }
}
