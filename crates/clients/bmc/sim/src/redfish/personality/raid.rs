//! The RAID controllers of the personalities, as data.

use super::Personality;

/// How a RAID controller differs from a plain one.
#[derive(Clone, Copy)]
pub(crate) struct RaidModel {
    pub(crate) name: &'static str,
    /// Whether it has `SupportedRAIDTypes`.
    pub(crate) lists_types: bool,
    /// The space on each disk that volumes cannot use.
    pub(crate) reserved_bytes: u64,
    /// How many of its disks are passed through. Only their `Oem` says so, as at a Cisco.
    pub(crate) jbod_drives: u32,
    /// Whether it accepts `CapacityBytes`.
    pub(crate) takes_size: bool,
    /// Whether it has collection capabilities, which limit the length of a name.
    pub(crate) has_capabilities: bool,
    /// Whether the BMC accepts the apply time in a DELETE.
    pub(crate) takes_delete_time: bool,
    /// Whether the machine also has an HPE NS204i.
    pub(crate) has_boot_device: bool,
}

const PLAIN: RaidModel = RaidModel {
    name: "RAID Controller",
    lists_types: true,
    reserved_bytes: 0,
    jbod_drives: 0,
    takes_size: true,
    has_capabilities: false,
    takes_delete_time: true,
    has_boot_device: false,
};

impl Personality {
    /// Returns the number of members of the collection `Storage`. The first one has no RAID.
    pub(crate) fn storage_count(&self) -> u32 {
        self.raid()
            .map_or(1, |model| 2 + u32::from(model.has_boot_device))
    }

    /// Returns the RAID controller of its machine, if there is one.
    pub(crate) fn raid(&self) -> Option<RaidModel> {
        Some(match self.name {
            "idrac" | "ilo" | "xcc" | "supermicro" => PLAIN,
            // sushy, storage/volume.py: some iDRACs answer SYS029.
            "dell-idrac9-5" => RaidModel {
                takes_delete_time: false,
                ..PLAIN
            },
            // metal3-io/baremetal-operator issue 2720.
            "dell-idrac10" => RaidModel {
                name: "BOSS-N1",
                takes_size: false,
                ..PLAIN
            },
            // HPE, "Storage data models"; the mirrors of a recorded DL380 Gen11.
            "hpe-ilo6" => RaidModel {
                name: "HPE MR416i-o Gen11",
                reserved_bytes: 540 << 20,
                has_capabilities: true,
                has_boot_device: true,
                ..PLAIN
            },
            // Recordings: the size of a mirror, the JBOD disks of an M5, the controller of an M4.
            "cisco" => RaidModel {
                lists_types: false,
                reserved_bytes: 1187 << 20,
                jbod_drives: 2,
                ..PLAIN
            },
            _ => return None,
        })
    }
}
