//! The consoles of Redfish BMCs. Redfish only says where they are: they have protocols of their own.

mod entry;
pub(crate) mod logins;
mod shell;
pub(crate) mod ssh;
mod tcp;
pub(crate) mod viewer;
pub(crate) mod vnc;
