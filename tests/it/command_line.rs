//! The commands with which an operator manages machines.

mod dev;
mod doctor;
mod enroll;
mod first_rack;
mod lifecycle;
mod night;
mod operators;
mod previews;
