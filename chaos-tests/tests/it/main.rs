//! The simulation's part of the normal test suite. It checks that a few seeds run without
//! violations, that runs are deterministic, and that the simulation detects deliberately planted
//! bugs.

mod bad_days;
mod blackbox;
mod checks;
mod determinism;
mod interference;
mod nova;
mod planted;
mod seeds;
mod slowness;
