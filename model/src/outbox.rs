//! The replicated part of the outbox: the power events that Nova has not received yet. A power
//! event tells Nova that the machine of an instance was switched on or off. The crate
//! `baton-engine` delivers them. [`RaceGuard`] keeps Nova from undoing a power change that it has
//! not been notified of.

mod guard;
pub mod record;
mod settings;

pub use guard::{Contradiction, RaceGuard, SETTLING, is_expected, state_shown_to_nova};
pub use record::{DeadReason, Delivery, EventStatus, NAMED_MAX, OutboxEvent, WAITING_MAX};
pub use settings::{OutboxSettings, OutboxStats};
