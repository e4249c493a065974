//! Delivers the power events of one conductor's nodes to Nova, reliably and in order.
//!
//! [`Outbox`] batches and schedules the events and tracks their outcome. A conductor that takes a
//! node over needs none of this state: the events themselves are replicated
//! (`baton_model::outbox`).
//!
//! Invariants:
//! - An event is finished only after Nova has accepted it or permanently rejected it.
//! - An instance never has two requests in flight, even after a takeover.
//! - One failing instance never delays the others for long.

mod core;
mod stage;
mod view;

pub use self::core::{Batch, CHECK_MAX, Outbox, ReadBack};
pub use view::{EventDuty, EventView, event_view, may_send};

#[cfg(test)]
mod tests;
