//! `[console]`: serial consoles.

use crate::option::kinds::{PortRange, Seconds};
use crate::option::raw::Nothing;
use crate::option::section::section;
use std::net::IpAddr;

section! {
    /// Consoles of nodes. The dashboard and `baton console` work with the defaults.
    pub struct ConsoleSection in "console";
    fixed because "open consoles keep their ports and their memory";

    /// Address on which each enabled console gets a TCP port, for Nova's serial proxy. The port has
    /// no authentication and no encryption. Unset: no ports are opened.
    socat_address: Option<IpAddr> = Nothing;
    /// Addresses that are allowed to connect to the TCP ports of consoles: those of Nova's serial
    /// proxies.
    socat_allowed_clients: Vec<IpAddr> = ["127.0.0.1", "::1"], ours;
    /// Ports for nodes without `ipmi_terminal_port`. Unset: any free port.
    port_range: Option<Vec<PortRange>> = Nothing;
    /// Idle timeout of connections to the TCP ports of consoles: time without input or output. 0:
    /// no timeout.
    terminal_timeout: Seconds = 600;
    /// Maximum number of enabled consoles that this conductor serves. Each console uses up to three
    /// file descriptors. Its recent output (`history_kib`) is kept in the memory of this conductor
    /// and of one other conductor.
    consoles_max: u16 = 1000, ours, min(1);
    /// Output that is kept in memory for each enabled console, in KiB.
    history_kib: u16 = 256, ours, min(16), max(1024);
}
