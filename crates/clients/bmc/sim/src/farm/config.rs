//! The configuration of a farm (a set of simulated BMCs in one process): the number of BMCs of each
//! kind, their addresses and their behaviour.

use crate::account::Account;
use crate::core::Limits;
use crate::guest::AgentVersion;
use crate::machine::Timing;
use crate::redfish::personality::{self, Personality};
use crate::redfish::tree::Tree;
use crate::switch::SwitchLimits;
use baton_model::secret::Secret;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// How BMCs are distinguished on the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// Each BMC has its own address, counting up from `first`, and all use the same port. This
    /// layout is the cheapest, because a few sockets bound to 0.0.0.0 serve all BMCs. Only
    /// addresses of 127.0.0.0/8 are allowed. With port 0, the operating system chooses the port.
    Addresses {
        /// The first BMC's address.
        first: Ipv4Addr,
        /// The port of all BMCs.
        port: u16,
    },
    /// Each BMC has its own port, counting up from `first`, and all use the same address. Each BMC
    /// needs a file descriptor. If `first` is 0, the operating system chooses a port for each BMC.
    Ports {
        /// The address of all BMCs.
        address: IpAddr,
        /// The first BMC's port.
        first: u16,
    },
    /// Redfish only: one listener for all BMCs, which are distinguished by the path
    /// `/bmc/<machine>/redfish/v1/`.
    Paths {
        /// The listener.
        at: SocketAddr,
    },
}

/// The power state that machines start with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Initial {
    /// All on.
    On,
    /// All off.
    #[default]
    Off,
    /// Even numbers on, odd ones off.
    Alternate,
    /// Machines that replay recorded Redfish responses start in the recorded power state; the
    /// others are off.
    Recorded,
}

/// The software that runs on the machines while they are on.
#[derive(Clone, Debug)]
pub enum Guests {
    /// Machines boot from their configured boot device. A ramdisk with the deploy agent starts a
    /// simulated agent.
    Agents {
        /// URLs of the initial iPXE script for network boot, as DHCP would provide. The first URL
        /// that responds is used.
        scripts: Vec<String>,
        /// Where the agents listen, each on a free port.
        address: IpAddr,
        /// The version of ironic-python-agent to imitate.
        version: AgentVersion,
        /// How long a step of the agent takes.
        step: Duration,
        /// Whether each agent serves its API over TLS with a certificate of its own, as the real
        /// one does by default.
        tls: bool,
    },
    /// Runs one instance of this program for each machine that is on. The arguments are the
    /// machine's number, MAC address and boot source: `disk`, `network` or the URL of the image in
    /// the virtual drive. The program is killed when the machine is powered off, and the machine is
    /// powered off when the program exits.
    Program(PathBuf),
}

/// The configuration of a farm. Machines are numbered from 0: first those that speak IPMI only,
/// then Redfish only, then both.
#[derive(Clone, Debug)]
pub struct FarmConfig {
    /// Machines that speak IPMI only.
    pub ipmi: u32,
    /// Machines that speak Redfish only.
    pub redfish: u32,
    /// Machines that speak both.
    pub both: u32,
    /// Where IPMI listens.
    pub ipmi_layout: Layout,
    /// Where Redfish listens.
    pub redfish_layout: Layout,
    /// Redfish over TLS.
    pub tls: bool,
    /// Each BMC of [`Layout::Addresses`] has a self-signed certificate instead of one from the CA.
    pub self_signed: bool,
    /// The CA certificate is written to this file, for `redfish_verify_ca`.
    pub ca_file: Option<PathBuf>,
    /// Where the control endpoint listens, if it is wanted.
    pub control: Option<SocketAddr>,
    /// The users of every BMC.
    pub accounts: Vec<Account>,
    /// The IPMI key K_G of every BMC.
    pub kg: Option<Secret<Vec<u8>>>,
    /// The vendor firmware to imitate; several are assigned round-robin.
    pub personalities: Vec<&'static Personality>,
    /// Each machine has the ports and disks of a real server of its vendor.
    pub vendor_hardware: bool,
    /// Recordings of real BMCs, assigned round-robin to the machines with their protocol. If
    /// empty, each BMC generates its responses according to its entry of `personalities`.
    pub trees: Vec<Arc<Tree>>,
    /// Session limits of every BMC.
    pub limits: Limits,
    /// How long the power changes of each machine take.
    pub timing: Timing,
    /// The initial power state.
    pub initial: Initial,
    /// Number of entries that each machine keeps in each of its two logs: the journal (power
    /// commands and power changes) and the activity log (boots and other events). One entry takes
    /// about 100 bytes.
    pub journal_capacity: u16,
    /// A simulated network switch that limits the traffic of all BMCs.
    pub switch: Option<SwitchLimits>,
    /// The random seed. The same seed gives the same BMC session ids, packet losses and delays.
    pub seed: u64,
    /// The software that machines boot. With `None`, machines have only a power state.
    pub guests: Option<Guests>,
}

impl Default for FarmConfig {
    /// No machines and no control endpoint. The user is `admin` with password `password`, and power
    /// changes take no time. IPMI addresses count up from 127.1.0.1, with port 6230. Redfish uses
    /// TLS, and its addresses count up from 127.2.0.1, with port 8443.
    fn default() -> Self {
        Self {
            ipmi: 0,
            redfish: 0,
            both: 0,
            ipmi_layout: Layout::Addresses {
                first: Ipv4Addr::new(127, 1, 0, 1),
                port: 6230,
            },
            redfish_layout: Layout::Addresses {
                first: Ipv4Addr::new(127, 2, 0, 1),
                port: 8443,
            },
            tls: true,
            self_signed: false,
            ca_file: None,
            control: None,
            accounts: vec![Account::administrator("admin", "password")],
            kg: None,
            personalities: vec![&personality::GENERIC],
            vendor_hardware: false,
            trees: Vec::new(),
            limits: Limits::default(),
            timing: Timing::INSTANT,
            initial: Initial::default(),
            journal_capacity: 64,
            switch: None,
            seed: 1,
            guests: None,
        }
    }
}

impl FarmConfig {
    /// How many machines there are.
    #[must_use]
    pub const fn machines(&self) -> u32 {
        self.ipmi
            .saturating_add(self.redfish)
            .saturating_add(self.both)
    }
}
