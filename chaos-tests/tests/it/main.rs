//! The simulation as every test run sees it: a handful of seeds, their determinism, and bugs that it must notice.

mod bad_days;
mod blackbox;
mod determinism;
mod planted;
mod seeds;
