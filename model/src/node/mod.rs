//! One managed machine: its record, its states and the rules by which they change.

pub mod bios;
pub mod boot;
pub(crate) mod cleanup;
pub mod core;
pub mod edit;
mod event_log;
pub mod flash_guard;
pub mod inspected;
pub mod intent;
mod interface;
pub mod jobs;
pub mod kept;
mod knobs;
mod onsets;
pub mod power;
pub mod provision;
mod raid;
pub mod ramdisk;
pub mod record;
pub mod relatives;
mod sensors;
pub mod steps;
mod timeline;
mod work;
