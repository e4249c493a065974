//! The I/O side of deployments: the client of the agent in the machine, images, config drives and
//! boot media.
//!
//! This crate makes no decisions. The crate `engine` decides which step comes next, when to give up
//! on a machine, and what the node's record contains. Every wait here has a timeout, and every
//! response, file and cache has a size limit. User input is never modified; derived data (a
//! converted image, its checksum, the target of a redirect) is kept in separate values.

pub mod agent;
pub mod agent_logs;
mod background;
pub mod boot;
pub mod conductor;
pub mod config_drive;
pub mod drive_keeper;
mod file_calls;
mod flight;
pub mod image;
mod iso;
mod logs;
mod need;
mod net;
pub mod objects;
pub mod serve;
mod signing;
pub mod store;
pub mod switch;
pub mod web;
