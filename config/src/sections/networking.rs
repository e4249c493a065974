//! `[ironic_networking]`: networks without Neutron.

use crate::option::kinds::{PortVlans, Seconds, Vlans};
use crate::option::raw::Nothing;
use crate::option::section::section;
use std::path::PathBuf;

section! {
    /// Networks without Neutron: baton configures the switch ports of those nodes that have the
    /// network interface `ironic-networking`.
    pub struct NetworkingSection in "ironic_networking";
    fixed because "the clients of the switches are created when the conductor starts";

    /// File with the addresses and logins of the switches. Unset: baton changes no switch.
    switch_config_file: Option<PathBuf> = Nothing;
    /// VLANs into which baton is allowed to put machines. A switch's entry in `switch_config_file`
    /// can override this list.
    allowed_vlans: Vlans = "1-4094";
    /// Network of machines that run neither an instance nor the deploy agent. Unset: `native_vlan`
    /// of the switch.
    idle_network: Option<PortVlans> = Nothing;
    /// Network in which machines are deployed, and the default for the other networks. Unset: the
    /// network of the instance.
    provisioning_network: Option<PortVlans> = Nothing;
    /// Network in which machines are cleaned.
    cleaning_network: Option<PortVlans> = Nothing;
    /// Network in which machines are inspected.
    inspection_network: Option<PortVlans> = Nothing;
    /// Network in which machines are rescued.
    rescuing_network: Option<PortVlans> = Nothing;
    /// Network in which machines are serviced.
    servicing_network: Option<PortVlans> = Nothing;
    /// Timeout of one request to a switch.
    timeout: Seconds = 30, ours, range(1, 600);
}
