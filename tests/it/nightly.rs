//! Topics that have only nightly tests. Other files end with a module `nightly` of their own.

mod erasure;
mod guides;
mod kubernetes;
mod nova;
mod real_machine;
mod reinstallation;
