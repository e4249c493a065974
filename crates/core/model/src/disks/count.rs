//! Compares the disks that a ramdisk finds with those that the machine is known to have.

use super::node::{is_skipped, skip_hints};
use super::record::{DISKS_MAX, Disk, TEXT_CHARS_MAX, difference, is_array, list};
use crate::hardware::root_device::choice::{Hints, matches, slot};
use crate::node::record::NodeRecord;
use crate::text::one_line;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The transports of remote disks, as `lsblk` and the links in `/dev/disk/by-path` name them.
const REMOTE_TRANSPORTS: [&str; 8] = ["iscsi", "fc", "fcoe", "zfcp", "tcp", "rdma", "srp", "aoe"];
/// The names of network block devices, and of multipath devices, whose paths the agent hides.
const REMOTE_NAMES: [&str; 4] = ["/dev/dm-", "/dev/mapper/", "/dev/nbd", "/dev/rbd"];

/// How a block device belongs to a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attachment {
    /// A disk in the machine, or a volume of its controller. NVMe over fabrics looks the same.
    Local,
    /// A USB device, which includes the virtual media of a BMC.
    Removable,
    /// A disk that other machines may see too, such as a LUN.
    Remote,
    /// A RAID that Linux runs on other disks of the inventory.
    Array,
}

impl Attachment {
    /// Classifies an entry of the agent's inventory. Agents before 11.2 report no transport, but
    /// all report the path.
    #[must_use]
    pub fn of(entry: &Value) -> Self {
        let text = |key: &str| entry[key].as_str().unwrap_or_default();
        let name = text("name");
        let words = match text("tran") {
            "" => text("by_path").rsplit('/').next().unwrap_or_default(),
            transport => transport,
        };
        let words = || words.split('-');
        if is_array(name) {
            Self::Array
        } else if REMOTE_NAMES.iter().any(|one| name.starts_with(one))
            || words().any(|word| REMOTE_TRANSPORTS.contains(&word))
        {
            Self::Remote
        } else if words().any(|word| word.starts_with("usb")) {
            Self::Removable
        } else {
            Self::Local
        }
    }
}

pub(super) fn entries(inventory: &Value) -> impl Iterator<Item = &Value> {
    let all = inventory["disks"].as_array().into_iter().flatten();
    all.take(DISKS_MAX)
}

/// Returns the entries of an inventory that are no arrays.
pub(super) fn disks(inventory: &Value) -> impl Iterator<Item = &Value> {
    entries(inventory).filter(|entry| Attachment::of(entry) != Attachment::Array)
}

/// Returns the machine's own disks, each once although it may have several paths.
pub(super) fn own(inventory: &Value) -> impl Iterator<Item = &Value> {
    let mut seen = BTreeSet::new();
    entries(inventory).filter(move |entry| {
        let text = |key: &str| entry[key].as_str().unwrap_or_default().to_owned();
        let identity = ["wwn_with_extension", "wwn", "serial"].map(text);
        text("name").starts_with("/dev/")
            && Attachment::of(entry) == Attachment::Local
            && (identity.iter().all(String::is_empty)
                || seen.insert((identity, entry["size"].as_u64())))
    })
}

/// Returns the arrays of an agent's inventory, without their partitions such as `/dev/md0p1`.
pub fn arrays(inventory: &Value) -> impl Iterator<Item = &Value> {
    entries(inventory).filter(|entry| {
        let name = entry["name"].as_str().unwrap_or_default();
        is_array(name) && !name.contains('p')
    })
}

/// Returns where a disk is connected; empty if unknown. Behind a SAS expander, that takes about 60
/// characters.
fn slot_of(entry: &Value) -> Box<str> {
    let link = slot(entry["by_path"].as_str().unwrap_or_default());
    let name = link.rsplit('/').next().unwrap_or_default();
    one_line(name, 2 * TEXT_CHARS_MAX).into()
}

/// Returns the disks of an agent's inventory that an erasure has to find.
#[must_use]
pub fn counted(node: &NodeRecord, inventory: &Value) -> Box<[Disk]> {
    let hints = skip_hints(node);
    let is_erased = |entry: &&Value| is_skipped(&hints, entry) == Some(false);
    let with_slot = |entry| Disk {
        slot: slot_of(entry),
        ..Disk::of(entry)
    };
    own(inventory).filter(is_erased).map(with_slot).collect()
}

/// Whether the machine has had this disk of an inventory before.
pub(super) fn is_known(node: &NodeRecord, entry: &Value) -> bool {
    Disk::of(entry).count_in(node.known_disks()) > 0
}

/// Disks that a ramdisk has not found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// Names them.
    pub text: String,
    /// False if changed RAID volumes or `skip_block_devices` can explain the difference.
    pub is_certain: bool,
    /// Those that are known.
    pub disks: Vec<Disk>,
}

/// Returns what an agent's inventory lacks, compared with the `known` disks. A replaced disk is not
/// missing.
#[must_use]
pub fn missing(node: &NodeRecord, known: &[Disk], inventory: &Value) -> Option<Missing> {
    let hints = skip_hints(node);
    // An older agent can have shown a remote disk as a local one.
    let attached = entries(inventory).filter(|entry| Attachment::of(entry) != Attachment::Local);
    let present = Vec::from_iter(own(inventory).chain(attached).map(Disk::of));
    let lost = difference(known, &present);
    let unskipped = own(inventory).filter(|entry| is_skipped(&hints, entry) != Some(true));
    let unskipped = Vec::from_iter(unskipped.map(Disk::of));
    let new = difference(&unskipped, known);
    if lost.len() <= new.len() {
        let has_run_system = node.disks.as_ref().is_some_and(|one| one.has_run_system);
        // The system can have been on a remote disk.
        return (has_run_system && own(inventory).next().is_none()).then(|| Missing {
            text: "the ramdisk has found no disk in the machine, although it has run a system"
                .to_owned(),
            is_certain: entries(inventory).next().is_none(),
            disks: Vec::new(),
        });
    }
    // Any new disk can be a volume of the lost ones. Two volumes with one serial number can become
    // one that only its WWN tells from either.
    let may_be_new =
        |found: &&Disk| found.wwn.is_empty() || !known.iter().any(|disk| disk.wwn == found.wwn);
    let is_volume = |disk: &Disk| {
        let has_serial = |other: &&Disk| other.serial == disk.serial;
        let volumes = known.iter().filter(has_serial).count();
        // If all volumes of a controller are gone, a skipped one can have taken their place.
        let is_rebuilt = lost.iter().filter(has_serial).count() == volumes;
        let found = if is_rebuilt { &present } else { &unskipped };
        !disk.serial.is_empty()
            && volumes > 1
            && found.iter().filter(may_be_new).any(|one| has_serial(&one))
    };
    // An entry that matches no disk can have been added for one that is gone.
    let is_unused =
        |hints: &&Hints| !entries(inventory).any(|entry| matches(entry, hints) == Some(true));
    let may_be_skipped = |disk: &Disk| {
        hints.iter().filter(is_unused).any(|hints| {
            let mut stored = hints.clone();
            stored.retain(|key, _| ["serial", "model"].contains(&key.as_str()));
            let entry = json!({"serial": disk.serial, "model": disk.model});
            matches(&entry, &stored) != Some(false)
        })
    };
    // A skipped disk does not count as new, so only its slot shows that it is a replacement.
    let is_replaced = |disk: &Disk| {
        let mut unknown = own(inventory).filter(|entry| Disk::of(entry).count_in(known) == 0);
        !disk.slot.is_empty() && unknown.any(|entry| slot_of(entry) == disk.slot)
    };
    let is_explained = |disk: &Disk| is_volume(disk) || may_be_skipped(disk) || is_replaced(disk);
    Some(Missing {
        text: format!(
            "the ramdisk has found {} of {} disks, but not {}",
            known.len() - lost.len() + new.len(),
            known.len(),
            list(&lost)
        ),
        is_certain: new.is_empty() && !lost.iter().all(is_explained),
        disks: lost,
    })
}
