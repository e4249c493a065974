//! `[ipmi]`: the IPMI client.

use crate::option::kinds::Seconds;
use crate::option::section::section;

section! {
    /// IPMI over LAN.
    pub struct IpmiSection in "ipmi";
    fixed because "the IPMI client is created when the conductor starts";

    /// Minimum time between two commands to the same BMC. Reads of the power state are exempt.
    min_command_interval: Seconds = 5, live, range(0, 300);
    /// Tell the BMC to keep the boot device for longer than 60 seconds. `ipmi_disable_boot_timeout`
    /// in a node's `driver_info` overrides this option.
    disable_boot_timeout: bool = true;
}
