//! The outbox, which delivers power events to Nova reliably and in order.
//!
//! [`record`] is the replicated part. [`Outbox`] is one conductor's sender for the events of its
//! own nodes: it batches and schedules them and tracks their outcome. It holds no state that a
//! takeover would need. [`RaceGuard`] keeps Nova from undoing a change that it has not been
//! notified of.
//!
//! Invariants: an event ends only after Nova has accepted it or permanently rejected it; an
//! instance never has two requests in flight, even after a takeover; one failing instance never
//! delays the others for long.

mod core;
mod guard;
pub mod record;
mod settings;
mod stage;
mod view;

pub use self::core::{Batch, Outbox, ReadBack};
pub use guard::{Contradiction, RaceGuard, SETTLING, is_expected, state_shown_to_nova};
pub use record::{DeadReason, Delivery, EventStatus, NAMED_MAX, OutboxEvent, WAITING_MAX};
pub use settings::{OutboxSettings, OutboxStats};
pub use view::{EventDuty, EventView, event_view, may_send};

#[cfg(test)]
mod tests;
