//! Searches for sequences of events that violate a guarantee of `docs/explanation/guarantees.md`.
//! It drives the real `model`, `engine` and `fleet` in a [`World`](crate::world::World), and the
//! [`Judge`](crate::judge::Judge) watches.

mod api;
mod backend;
mod events;
mod search;
pub mod seed;
mod site;
mod two_machines;

pub use events::Event;
pub use search::{Defaults, Search, Step};
pub use site::{Site, Snapshot};
