//! What baton does at a BMC besides power: firmware, settings, passwords and consoles.

mod baselines;
mod console;
mod console_redfish;
mod dry_run;
pub(crate) mod firmware;
mod passwords;
mod qualify;
pub(crate) mod rollouts;
