//! One managed machine: its record, its states and the rules by which they change.

pub mod bios;
pub mod boot;
pub mod capabilities;
pub mod cleanup;
pub mod detour;
pub mod edit;
pub mod emergency;
pub mod flash_guard;
pub mod held;
pub mod hold_rules;
pub mod inspected;
pub mod intent;
pub mod jobs;
pub mod kept;
pub mod live;
pub mod logins;
mod onsets;
pub mod power;
pub mod provision;
mod queue_rules;
pub mod queued;
pub mod rack;
pub mod ramdisk;
pub mod record;
pub mod steps;
pub mod unfinished;
