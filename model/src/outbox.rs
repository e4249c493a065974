//! The replicated part of the outbox: the power events that Nova has not received yet. The engine
//! delivers them. [`RaceGuard`] keeps Nova from undoing a change that it has not been notified of.

mod guard;
pub mod record;
mod settings;

pub use guard::{Contradiction, RaceGuard, SETTLING, is_expected, state_shown_to_nova};
pub use record::{DeadReason, Delivery, EventStatus, NAMED_MAX, OutboxEvent, WAITING_MAX};
pub use settings::{OutboxSettings, OutboxStats};
