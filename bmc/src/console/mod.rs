//! The consoles of Redfish BMCs. Redfish only reports where the consoles are; they use other
//! protocols.

mod entry;
pub(crate) mod logins;
mod shell;
pub(crate) mod ssh;
mod tcp;
pub(crate) mod viewer;
pub(crate) mod vnc;
