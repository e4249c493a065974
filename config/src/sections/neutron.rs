//! `[neutron]`: the network service, which connects machines to tenant networks and to the networks
//! in which the deploy agent runs.

use super::login::login_section;
use crate::option::kinds::Seconds;
use crate::option::raw::Nothing;
use baton_model::secret::Secret;
use std::path::PathBuf;

login_section! {
    /// The network service (Neutron), for nodes with the network interface `flat` or `neutron`.
    /// baton uses Neutron if this section sets a network or credentials. Without credentials in
    /// this section, baton uses those of `[nova]`, and finds Neutron in the same Keystone catalog.
    pub struct NeutronSection in "neutron";
    fixed because "the client of Neutron is created when the conductor starts";
    service "network";

    /// Authentication method: `password` (or `v3password`), `v3applicationcredential`, `v3token`,
    /// or `none` together with `endpoint_override`. Unset: the credentials of `[nova]`.
    auth_type: Option<String> = Nothing;
    /// Name or id of the network in which machines are deployed. It is also the default for the
    /// other networks.
    provisioning_network: Option<String> = Nothing;
    /// IDs of the security groups for ports in `provisioning_network`.
    provisioning_network_security_groups: Vec<String> = [];
    /// Name or id of the network in which machines are cleaned.
    cleaning_network: Option<String> = Nothing;
    /// IDs of the security groups for ports in `cleaning_network`.
    cleaning_network_security_groups: Vec<String> = [];
    /// Name or id of the network in which machines are inspected.
    inspection_network: Option<String> = Nothing;
    /// IDs of the security groups for ports in `inspection_network`.
    inspection_network_security_groups: Vec<String> = [];
    /// Name or id of the network in which machines are rescued.
    rescuing_network: Option<String> = Nothing;
    /// IDs of the security groups for ports in `rescuing_network`.
    rescuing_network_security_groups: Vec<String> = [];
    /// Name or id of the network in which machines are serviced.
    servicing_network: Option<String> = Nothing;
    /// IDs of the security groups for ports in `servicing_network`.
    servicing_network_security_groups: Vec<String> = [];
    /// Connect all ports of a node to the network in which the deploy agent runs, not only the
    /// ports with `pxe_enabled`.
    add_all_ports: bool = false;
    /// Number of addresses that a port of the ramdisk gets in a subnet with stateful DHCPv6.
    /// Firmware, iPXE and the ramdisk each take one.
    dhcpv6_stateful_address_count: u16 = 4, range(1, 16);
    /// With the network interface `neutron`: start a machine only when Neutron reports that its
    /// ports are active, and fail if Neutron cannot bind them. `fail_on_binding_failure` in the
    /// `driver_info` of a node overrides this option, and also works with the interface `flat`.
    fail_on_port_binding_failure: bool = true;
    /// Allow deploying, inspecting and rescuing nodes that have `disable_power_off` and the network
    /// interface `neutron`. Such machines change networks while they run, so a tenant's operating
    /// system is in the network of the deploy agent for some seconds.
    allow_disabling_power_off: bool = false;
}
