//! What a deployment needs besides decisions: the client of the agent in the machine, images, config drives, boot media.
//!
//! Decides nothing: which step comes next, when a machine is given up and what its record says is `model`'s business.
//! Every wait, answer, file and cache here has a bound. What a user wrote is never changed: what follows from it (a
//! converted image, its checksum, the address behind a redirect) lives in values of its own.

pub mod agent;
mod background;
pub mod boot;
pub mod conductor;
pub mod config_drive;
pub mod drive_keeper;
mod flight;
pub mod image;
mod iso;
mod logs;
mod net;
pub mod objects;
pub mod serve;
mod signing;
pub mod store;
pub mod switch;
pub mod web;
