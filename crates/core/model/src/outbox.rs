//! The replicated part of the outbox: the power events that Nova has not received yet. A power
//! event tells Nova that the machine of an instance was powered on or off. The crate `baton-engine`
//! delivers the events. [`RaceGuard`] keeps Nova from undoing a power change before Nova has been
//! notified of that change.

mod guard;
pub mod record;
mod settings;

pub use guard::{Contradiction, RaceGuard, SETTLING, is_expected, state_shown_to_nova};
pub use record::{DeadReason, Delivery, EventStatus, NAMED_MAX, OutboxEvent, WAITING_MAX};
pub use settings::{OutboxSettings, OutboxStats};
