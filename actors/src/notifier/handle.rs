//! A view of the notifier that other components can read without sending it a message. The notifier
//! is the actor that sends power events to Nova, which tell Nova that a machine was powered on or
//! off.

use baton_model::env::Env;
use baton_model::node::power::PowerRequest;
use baton_model::outbox::{Contradiction, OutboxStats, RaceGuard, is_expected};
use baton_model::port::BoxFuture;
use baton_model::port::compute::{Compute, Notifier, StopAuthor};
use baton_model::state::StateView;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

/// How long a stop waits for Nova to name its author, while Nova responds to no read. That covers a
/// new token and two requests, and is short beside the 60 s that Nova gives a system to shut down.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// How long a stop waits for a Nova that responds to other reads. nova-compute sends 64 stops at
/// once, so their reads queue up. This ends before the minute for which proxies commonly wait.
const AUTHOR_TIMEOUT: Duration = Duration::from_secs(50);

/// The notifier's statistics and race guard, as the notifier last updated them. The race guard
/// tracks power changes that Nova does not know of yet, so that a request from Nova that
/// contradicts such a change can be refused.
pub struct NotifierView {
    env: Env,
    state: StateView,
    window: Duration,
    compute: Option<Arc<dyn Compute>>,
    guard: Mutex<RaceGuard>,
    stats: Mutex<OutboxStats>,
}

impl NotifierView {
    /// Creates an empty view. A power request from Nova is refused if it contradicts a power event
    /// that Nova has not received yet. `window` limits how long such requests are refused; zero
    /// disables the refusals.
    #[must_use]
    pub fn new(
        env: Env,
        state: StateView,
        window: Duration,
        compute: Option<Arc<dyn Compute>>,
    ) -> Self {
        Self {
            env,
            state,
            window,
            compute,
            guard: Mutex::default(),
            stats: Mutex::default(),
        }
    }

    pub(super) fn guard<R>(&self, change: impl FnOnce(&mut RaceGuard) -> R) -> R {
        change(&mut self.guard.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn publish(&self, stats: OutboxStats) {
        *self.stats.lock().unwrap_or_else(PoisonError::into_inner) = stats;
    }
}

impl Notifier for NotifierView {
    fn stop_author(&self, instance: Uuid) -> BoxFuture<'_, Option<StopAuthor>> {
        Box::pin(async move {
            let compute = self.compute.as_ref()?;
            let mut question = compute.stop_author(instance);
            let asked_at = Instant::now();
            let mut deadline = asked_at + SILENCE_MAX;
            while Instant::now() < deadline {
                if let Ok(author) = timeout_at(deadline, &mut question).await {
                    return author;
                }
                let remaining = SILENCE_MAX.saturating_sub(compute.time_since_read()?);
                if remaining.is_zero() {
                    break;
                }
                deadline = (Instant::now() + remaining).min(asked_at + AUTHOR_TIMEOUT);
            }
            None
        })
    }

    fn contradiction(&self, instance: Uuid, request: PowerRequest) -> Option<Contradiction> {
        let now = self.env.clock.now();
        let event = {
            let state = self.state.read();
            let event = state.event_of(instance);
            event.filter(|event| !is_expected(&state, event)).cloned()
        };
        self.guard(|guard| guard.contradiction(now, instance, event.as_ref(), request, self.window))
            .filter(|_| !self.window.is_zero())
    }

    fn stats(&self) -> OutboxStats {
        self.stats
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    fn is_sending(&self) -> bool {
        self.compute.is_some()
    }
}
