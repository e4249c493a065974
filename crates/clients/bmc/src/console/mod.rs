//! The consoles of Redfish BMCs. Redfish only reports where the consoles are; the consoles
//! themselves use other protocols, such as SSH and VNC.

#[cfg(feature = "ssh")]
mod entry;
pub(crate) mod logins;
#[cfg(any(test, not(feature = "ssh")))]
pub(crate) mod no_ssh;
#[cfg(feature = "ssh")]
mod shell;
#[cfg(feature = "ssh")]
pub(crate) mod ssh;
mod tcp;
pub(crate) mod viewer;
pub(crate) mod vnc;
