//! Assigns sequence numbers to proposals (commands for the Raft log), so that a retry is always
//! recognised as a duplicate.
//!
//! The state machine stores the reply to each proposal, and recognises a retry by finding that
//! reply. It keeps only the replies to the last [`RETRY_SLOTS`] proposals of each conductor. So
//! while a proposal is still being retried, new sequence numbers must not get that far ahead of its
//! number. Otherwise its reply would be forgotten, and the retry would be applied as a new
//! proposal.

use baton_model::state::RETRY_SLOTS;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// Allocates the sequence numbers of one process. Clones share the state.
#[derive(Clone, Default)]
pub(crate) struct Window(Arc<Shared>);

#[derive(Default)]
struct Shared {
    numbers: Mutex<Numbers>,
    left: Notify,
}

#[derive(Default)]
struct Numbers {
    next: u64,
    in_flight: BTreeSet<u64>,
}

/// A sequence number in use; dropping the slot releases it. A proposal keeps its slot while it is
/// retried, even if the caller has stopped waiting.
pub(crate) struct WindowSlot {
    window: Window,
    /// The sequence number.
    pub(crate) seq: u64,
}

impl Window {
    fn numbers(&self) -> MutexGuard<'_, Numbers> {
        self.0
            .numbers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn try_enter(&self) -> Option<WindowSlot> {
        let mut numbers = self.numbers();
        let seq = numbers.next;
        let oldest = numbers.in_flight.first().copied().unwrap_or(seq);
        if seq - oldest >= RETRY_SLOTS {
            return None;
        }
        numbers.next += 1;
        numbers.in_flight.insert(seq);
        Some(WindowSlot {
            window: self.clone(),
            seq,
        })
    }

    /// Allocates the next sequence number. Waits while that number would be `RETRY_SLOTS` or more
    /// ahead of the oldest number in use.
    pub(crate) async fn enter(&self) -> WindowSlot {
        loop {
            let left = self.0.left.notified();
            if let Some(seat) = self.try_enter() {
                return seat;
            }
            left.await;
        }
    }
}

impl Drop for WindowSlot {
    fn drop(&mut self) {
        self.window.numbers().in_flight.remove(&self.seq);
        self.window.0.left.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_number_is_handed_out_while_a_retry_could_be_mistaken() {
        let window = Window::default();
        let first = window.try_enter().unwrap();
        for _ in 1..RETRY_SLOTS {
            drop(window.try_enter().unwrap());
        }
        assert!(window.try_enter().is_none());
        drop(first);
        assert_eq!(window.try_enter().unwrap().seq, RETRY_SLOTS);
    }
}
