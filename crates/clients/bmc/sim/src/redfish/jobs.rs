//! The jobs of a simulated BMC: firmware updates and changes of RAID volumes. `queue` runs them,
//! `requests` starts them, and `lists` shows them as the tasks and jobs of each vendor.

mod lists;
mod queue;
mod requests;
mod task;
#[cfg(test)]
mod tests;

pub(crate) use queue::Jobs;
