//! Tests of the simulation for every test run: a few seeds, their determinism, and planted bugs
//! that it must detect.

mod bad_days;
mod blackbox;
mod determinism;
mod planted;
mod seeds;
