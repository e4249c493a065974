//! The clean, deploy and service steps: which ones exist, what each one does, in which order they
//! run, and what an interruption means for them. `work::flow` runs them one after another.

pub(crate) mod catalog;
pub(super) mod disk_plan;
mod dry_run;
pub(super) mod erasure;
pub(crate) mod handover;
mod interruption;
mod job;
mod list;
mod preview;
mod raid_config;
mod request;
mod step;

#[cfg(test)]
mod tests;

pub use catalog::all_steps;
pub(super) use catalog::{await_bmc_restart, fake_failure, resolve, uses_agent};
pub(crate) use dry_run::dry_run;
pub(crate) use interruption::{defer_abort, has_begun, is_abort_pending, resume_error};
pub(crate) use list::{automated, needs_agent_again, unlisted, with_offers};
pub(crate) use request::boots_agent;
pub(super) use request::{
    add_ramdisk_of_runbook, check, needs_long_limit, request_changes, runbook_steps,
};
pub(super) use step::{AnyStep, Outcome, RamdiskRole, StepResult, StepRun};
