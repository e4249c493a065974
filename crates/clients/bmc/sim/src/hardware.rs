//! The network ports and disks of simulated machines. Those of the vendors follow recorded servers.

use crate::redfish::personality::Personality;

/// The MAC address of an interface: locally administered, different for every machine and
/// interface.
#[must_use]
pub fn mac(machine: u32, interface: u32) -> String {
    let [_, a, b, c] = machine.to_be_bytes();
    let [.., last] = interface.to_be_bytes();
    format!("02:5A:{a:02X}:{b:02X}:{c:02X}:{last:02X}")
}

/// The USB network link between a machine and its BMC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UsbLink {
    /// All machines have the same MAC address.
    Shared,
    /// Its MAC address is the lowest of the machine.
    Lowest,
}

/// What differs between models. Ports have numbers from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hardware {
    /// The number of ports that an operating system sees.
    pub(crate) ports: u32,
    /// The only port that is in the conductor's network.
    pub(crate) cabled: u32,
    /// A port that has a link to another network.
    other_link: Option<u32>,
    /// `LinkStatus` of each port that the BMC lists.
    pub(crate) listed: &'static [Option<&'static str>],
    usb: Option<UsbLink>,
    /// The sizes of the disks beside the system disk.
    data_disks_gib: &'static [u64],
    /// Whether the BMC lists the board of the GPUs as another system.
    pub(crate) has_gpu_board: bool,
}

const UP: Option<&str> = Some("LinkUp");
const DOWN: Option<&str> = Some("LinkDown");

impl Hardware {
    /// Two ports, and a third one that is disabled.
    pub(crate) const PLAIN: Self = Self {
        ports: 2,
        cabled: 1,
        other_link: Some(2),
        listed: &[None; 3],
        usb: None,
        data_disks_gib: &[],
        has_gpu_board: false,
    };

    /// Returns a server of this vendor.
    pub(crate) fn of(personality: &Personality) -> Self {
        let server = Self {
            ports: 4,
            cabled: 4,
            other_link: None,
            data_disks_gib: &[1788, 1788],
            ..Self::PLAIN
        };
        match personality.file {
            // Dell R650
            "idrac" => Self {
                listed: &[DOWN, DOWN, UP, UP],
                other_link: Some(3),
                ..server
            },
            // HPE DL380 Gen11
            "ilo" => Self {
                listed: &[None, UP, UP, None],
                cabled: 3,
                other_link: Some(2),
                ..server
            },
            // Supermicro 821GE, which reports no link on any port
            "supermicro" => Self {
                listed: &[DOWN; 4],
                cabled: 3,
                usb: Some(UsbLink::Shared),
                ..server
            },
            // Lenovo SR650 V2
            "xcc" => Self {
                listed: &[DOWN, DOWN, DOWN, UP],
                usb: Some(UsbLink::Lowest),
                ..server
            },
            // NVIDIA GB200
            "openbmc" => Self {
                listed: &[],
                cabled: 2,
                has_gpu_board: true,
                ..server
            },
            // Two disks for the system, as in NVIDIA's DGX
            "ami" => Self {
                data_disks_gib: &[480, 1788],
                ..Self::PLAIN
            },
            _ => Self::PLAIN,
        }
    }

    /// Returns the size in GiB and the serial number of each disk, the system disk first.
    pub(crate) fn disks(&self, machine: u32, system_gib: u64) -> Vec<(u64, String)> {
        let mut all = vec![(system_gib, format!("DISK{machine:07}"))];
        let data = self.data_disks_gib.iter().enumerate();
        all.extend(data.map(|(slot, gib)| (*gib, format!("DATA{machine:07}{slot}"))));
        all
    }

    pub(crate) fn has_link(&self, port: u32) -> bool {
        port == self.cabled || Some(port) == self.other_link
    }

    pub(crate) fn cabled_mac(&self, machine: u32) -> String {
        mac(machine, self.cabled).to_lowercase()
    }

    pub(crate) fn usb_mac(&self, machine: u32) -> Option<String> {
        self.usb.map(|link| match link {
            UsbLink::Shared => "be:3a:f2:b6:05:9f".to_owned(),
            UsbLink::Lowest => mac(machine, 0).to_lowercase(),
        })
    }
}
