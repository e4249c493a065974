//! Installing and configuring a conductor.

mod configuration;
mod live;
mod packages;
mod reload;
pub(crate) mod setup;
mod signals;
