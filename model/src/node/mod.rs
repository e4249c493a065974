//! One managed machine: its record, its states and the rules by which they change.

pub mod bios;
pub mod boot;
pub mod cleanup;
pub mod core;
pub mod early_end;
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
mod safety;
mod sensors;
pub mod steps;
mod timeline;
pub mod unfinished;
mod work;
