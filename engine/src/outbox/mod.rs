//! Delivers the power events of one conductor's nodes to Nova, reliably and in order.
//!
//! [`Outbox`] batches and schedules the events and tracks their outcome. It holds no state that a
//! takeover would need: the events themselves are replicated (`baton_model::outbox`).
//!
//! Invariants: an event ends only after Nova has accepted it or permanently rejected it; an
//! instance never has two requests in flight, even after a takeover; one failing instance never
//! delays the others for long.

mod core;
mod stage;
mod view;

pub use self::core::{Batch, Outbox, ReadBack};
pub use view::{EventDuty, EventView, event_view, may_send};

#[cfg(test)]
mod tests;
