//! Reads the disks in the inventory of an agent or a BMC. No other module of `disks` knows the JSON
//! of a disk.

use super::lsblk::{self, BlockDevice};
use super::record::{DISKS_MAX, Disk, SystemDisk, TEXT_CHARS_MAX, is_array};
use crate::hardware::root_device::choice::{self, Choice, DISK_BYTES_MIN, Hints};
use crate::text::one_line;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The transports of remote disks, as `lsblk` and the links in `/dev/disk/by-path` name them.
const REMOTE_TRANSPORTS: [&str; 8] = ["iscsi", "fc", "fcoe", "zfcp", "tcp", "rdma", "srp", "aoe"];
/// The names of network block devices, and of multipath devices, whose paths the agent hides.
const REMOTE_NAMES: [&str; 4] = ["/dev/dm-", "/dev/mapper/", "/dev/nbd", "/dev/rbd"];

/// How a block device belongs to a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attachment {
    /// A disk in the machine, or a volume of its controller. NVMe over fabrics looks the same.
    Local,
    /// A USB device, which includes the virtual media of a BMC.
    Removable,
    /// A disk that other machines may see too, such as a LUN.
    Remote,
    /// A RAID that Linux runs on other disks of the inventory, or a partition of one.
    Array,
}

impl Attachment {
    /// Agents before 11.2 report no transport, but all report the path.
    fn of(fields: &Value) -> Self {
        let text = |key: &str| fields[key].as_str().unwrap_or_default();
        let name = text("name");
        let transport = match text("tran") {
            "" => text("by_path").rsplit('/').next().unwrap_or_default(),
            transport => transport,
        };
        let words = || transport.split('-');
        if is_array(name) {
            Self::Array
        } else if REMOTE_NAMES.iter().any(|start| name.starts_with(start))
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

/// Whether a step may write to a device, and otherwise the reason to keep it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Writable,
    /// An entry of `skip_block_devices` needs a value that the inventory lacks.
    MaybeSkipped,
    /// An entry of `skip_block_devices` names it.
    Skipped,
    /// It is an array on a skipped disk, which the agent would erase.
    OnSkippedDisk,
    /// It is a remote disk that another machine may use, or an array on such a disk.
    KeptRemote,
}

/// A disk or an array of an inventory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device {
    /// What identifies it.
    pub disk: Disk,
    pub(super) attachment: Attachment,
    /// Set by [`super::MachineDisks`].
    pub(super) access: Access,
    /// `None` if `lsblk` has not shown the device.
    pub(super) block: Option<BlockDevice>,
    /// For the comparison with hints.
    fields: Arc<Value>,
}

fn text(value: &Value) -> Box<str> {
    one_line(value.as_str().unwrap_or_default(), TEXT_CHARS_MAX).into()
}

impl Device {
    /// Reads an entry of an inventory.
    #[must_use]
    pub fn of(fields: Value) -> Self {
        let long_wwn = Some(text(&fields["wwn_with_extension"])).filter(|wwn| !wwn.is_empty());
        let disk = Disk {
            name: text(&fields["name"]),
            model: text(&fields["model"]),
            serial: text(&fields["serial"]),
            size: fields["size"].as_u64().unwrap_or_default(),
            wwn: long_wwn.unwrap_or_else(|| text(&fields["wwn"])),
            slot: Box::default(),
        };
        Self {
            disk,
            attachment: Attachment::of(&fields),
            access: Access::Writable,
            block: None,
            fields: Arc::new(fields),
        }
    }

    /// Returns a device of which only the name is known.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self::of(json!({"name": name}))
    }

    /// Returns a stored disk as a device without a name, which can differ at each boot.
    #[must_use]
    pub fn of_record(disk: &Disk) -> Self {
        Self::of(json!({
            "model": disk.model, "serial": disk.serial, "size": disk.size,
            "wwn": disk.wwn, "wwn_with_extension": disk.wwn,
        }))
    }

    /// Returns the device as it was in a boot in which it had this name.
    pub(super) fn renamed(&self, name: &str) -> Self {
        let mut fields = Value::clone(&self.fields);
        fields["name"] = name.into();
        Self::of(fields)
    }

    /// Returns the name, which is not shortened like that in `disk`.
    #[must_use]
    pub fn path(&self) -> &str {
        self.fields["name"].as_str().unwrap_or_default()
    }

    /// Returns the size, if it is known.
    #[must_use]
    pub fn size_bytes(&self) -> Option<u64> {
        self.fields["size"].as_u64()
    }

    /// Returns the size of a logical sector, if it is known.
    #[must_use]
    pub fn sector_bytes(&self) -> Option<u64> {
        self.fields["logical_sectors"].as_u64()
    }

    /// Whether the inventory has the value with which the hint `key` is compared.
    #[must_use]
    pub fn reports(&self, key: &str) -> bool {
        !self.fields[key].is_null()
    }

    /// Whether the agent can choose it for an image without a hint.
    pub(super) const fn is_large(&self) -> bool {
        self.disk.size >= DISK_BYTES_MIN
    }

    pub(super) fn is_array(&self) -> bool {
        self.attachment == Attachment::Array
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.block.as_ref().is_some_and(|block| block.is_read_only)
    }

    /// Whether it has data that the agent can erase only after it has taken an array apart.
    pub(super) fn is_beside_array(&self) -> bool {
        (self.block.as_ref()).is_some_and(BlockDevice::has_room_beside_member)
    }

    /// Whether it matches all hints; `None` if that is unknown.
    pub(super) fn matches(&self, hints: &Hints) -> Option<bool> {
        choice::matches(&self.fields, hints)
    }

    pub(super) fn fits(&self, hints: &Hints) -> bool {
        self.matches(hints) == Some(true)
    }

    pub(super) fn may_fit(&self, hints: &Hints) -> bool {
        self.matches(hints) != Some(false)
    }

    /// Whether the hints name it by the link of its slot that the agent does not report.
    pub(super) fn has_other_link(&self, hints: &Hints) -> bool {
        choice::has_other_link(&self.fields, hints)
    }

    /// Returns the hint with its own value of `key`.
    pub(super) fn hint(&self, key: &str) -> Hints {
        Hints::from_iter([(key.to_owned(), self.fields[key].clone())])
    }

    /// Returns where it is connected; empty if unknown. Behind a SAS expander, that takes about 60
    /// characters.
    pub(super) fn slot(&self) -> Box<str> {
        let link = choice::slot(self.fields["by_path"].as_str().unwrap_or_default());
        let name = link.rsplit('/').next().unwrap_or_default();
        one_line(name, 2 * TEXT_CHARS_MAX).into()
    }
}

/// Returns the device that the agent takes for an image.
pub(super) fn choose<'a>(
    devices: &[&'a Device],
    hints: Option<&Hints>,
    skip_hints: &[Hints],
) -> Choice<&'a Device> {
    let entries = devices.iter().map(|device| &*device.fields);
    match choice::choose(entries, hints, &json!(skip_hints)) {
        Choice::Disk(fields) => {
            let chosen = devices.iter().find(|device| *device.fields == *fields);
            chosen.map_or(Choice::NoDisk, |device| Choice::Disk(*device))
        }
        Choice::NoDisk => Choice::NoDisk,
        Choice::Unknown => Choice::Unknown,
    }
}

/// The disks that an agent or a BMC has listed. By default, it has sent no list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskInventory {
    pub(super) devices: Vec<Device>,
    /// The length of the list, which can exceed that of `devices`.
    pub(super) listed: Option<usize>,
    pub(super) machine_serial: Box<str>,
}

impl DiskInventory {
    /// Reads the disks of a whole inventory.
    #[must_use]
    pub fn of(inventory: &Value) -> Self {
        Self {
            machine_serial: text(&inventory["system_vendor"]["serial_number"]),
            ..Self::of_list(&inventory["disks"])
        }
    }

    /// Reads the member `disks` of an inventory.
    #[must_use]
    pub fn of_list(disks: &Value) -> Self {
        let entries = disks.as_array().into_iter().flatten().take(DISKS_MAX);
        Self {
            devices: entries.cloned().map(Device::of).collect(),
            listed: disks.as_array().map(Vec::len),
            machine_serial: Box::default(),
        }
    }

    /// Adds the output of `lsblk --all --bytes --output-all --pairs`.
    pub fn add_lsblk(&mut self, output: &str) {
        let mut found = lsblk::parse(output);
        for device in &mut self.devices {
            let name = device.path().strip_prefix("/dev/");
            device.block = name.and_then(|name| found.remove(name));
        }
    }

    /// Whether there is a list, which can be empty.
    #[must_use]
    pub const fn is_listed(&self) -> bool {
        self.listed.is_some()
    }

    /// Whether it has disks, and `lsblk` has shown them all.
    #[must_use]
    pub fn has_lsblk(&self) -> bool {
        self.disks().next().is_some() && self.disks().all(|disk| disk.block.is_some())
    }

    /// Whether the machine runs a software RAID.
    #[must_use]
    pub fn has_array(&self) -> bool {
        self.arrays().next().is_some()
    }

    /// Like [`Self::has_array`], but true without a list.
    #[must_use]
    pub fn may_have_array(&self) -> bool {
        !self.is_listed() || self.has_array()
    }

    /// Whether a disk has room for data beside a member of an array.
    #[must_use]
    pub fn has_data_beside_array(&self) -> bool {
        self.disks().any(Device::is_beside_array)
    }

    /// Returns the disks and the arrays.
    pub fn devices(&self) -> std::slice::Iter<'_, Device> {
        self.devices.iter()
    }

    /// Returns the device that the agent takes for an image if it skips none.
    #[must_use]
    pub fn image_disk(&self, hints: Option<&Hints>) -> Choice<&Device> {
        // An empty bay has no size.
        let present = self.devices().filter(|disk| disk.size_bytes().is_some());
        choose(&Vec::from_iter(present), hints, &[])
    }

    /// Returns the device with this name as the disk of a system.
    #[must_use]
    pub fn as_system_disk(&self, name: &str) -> Option<SystemDisk> {
        let device = self.devices().find(|device| device.path() == name)?;
        Some(SystemDisk {
            members: self.member_identifiers(device),
            ..SystemDisk::of(&device.disk)
        })
    }

    /// Returns the devices that are no arrays.
    pub(super) fn disks(&self) -> impl Iterator<Item = &Device> {
        self.devices().filter(|device| !device.is_array())
    }

    /// Returns the arrays, without their partitions such as `/dev/md0p1`.
    pub(super) fn arrays(&self) -> impl Iterator<Item = &Device> {
        (self.devices()).filter(|device| device.is_array() && !device.path().contains('p'))
    }

    pub(super) fn remote(&self) -> impl Iterator<Item = &Device> {
        (self.devices()).filter(|device| device.attachment == Attachment::Remote)
    }

    /// Returns the machine's own disks, each once although it may have several paths.
    pub(super) fn local(&self) -> impl Iterator<Item = &Device> {
        let mut seen = BTreeSet::new();
        self.devices().filter(move |device| {
            let disk = &device.disk;
            let is_anonymous = disk.wwn.is_empty() && disk.serial.is_empty();
            device.path().starts_with("/dev/")
                && device.attachment == Attachment::Local
                && (is_anonymous || seen.insert((disk.wwn.clone(), disk.serial.clone(), disk.size)))
        })
    }

    /// Returns the disks of an array; `None` if `lsblk` has not shown them.
    pub(super) fn members(&self, array: &Device) -> Option<Vec<&Device>> {
        let below = &array.block.as_ref()?.below;
        let members = Vec::from_iter(self.disks().filter(|disk| below.contains(disk.path())));
        (!members.is_empty()).then_some(members)
    }

    /// Returns the WWN or else the serial number of each disk of an array.
    pub(super) fn member_identifiers(&self, array: &Device) -> Box<[Box<str>]> {
        let members = self.members(array).into_iter().flatten();
        let identifiers = members.filter_map(|Device { disk, .. }| {
            let mut both = [&disk.wwn, &disk.serial].into_iter();
            both.find(|identifier| !identifier.is_empty())
        });
        identifiers.cloned().collect()
    }
}
