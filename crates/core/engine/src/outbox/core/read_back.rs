//! Reads servers from Nova, to find out whether it has applied their events, or could apply them.

use super::Outbox;
use crate::outbox::EventDuty;
use crate::outbox::stage::{Pending, Stage};
use baton_model::command::EventOutcome;
use baton_model::env::Mono;
use baton_model::outbox::Delivery;
use baton_model::port::compute::{ComputeError, ServerPower};
use uuid::Uuid;

/// The number of inconclusive read-backs after which baton trusts the 200 with which Nova accepted
/// the event. A read-back is inconclusive if Nova is running a task on the server, or does not
/// respond. Twenty read-backs take 20 minutes at the longest backoff.
const INCONCLUSIVE_CHECKS_MAX: u32 = 20;
/// Limit of servers per read-back. Each needs its own GET request.
pub const CHECK_MAX: usize = 20;

/// A request to read the power states of servers back from Nova. Pass the result to
/// [`Outbox::checked`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadBack {
    /// The servers.
    pub servers: Vec<Uuid>,
}

impl Outbox {
    /// Returns the next read-back, if one is due and none is running. Pass its result to
    /// [`Outbox::checked`].
    pub fn next_check(&mut self, now: Mono) -> Option<ReadBack> {
        if self.checking.is_some() || now < self.pause_until {
            return None;
        }
        let due = self.stages.checks.iter().take_while(|(at, _)| *at <= now);
        let servers: Vec<Uuid> = due.take(CHECK_MAX).map(|(_, instance)| *instance).collect();
        if servers.is_empty() {
            return None;
        }
        let mut checked = Vec::with_capacity(servers.len());
        for instance in &servers {
            if let Some(pending) = self.stages.get(*instance).copied() {
                checked.push((*instance, pending.seq));
                self.stages.put(Pending {
                    stage: Stage::Checking,
                    ..pending
                });
            }
        }
        self.checking = Some(checked);
        Some(ReadBack { servers })
    }

    /// Handles the result of a read-back.
    pub fn checked(
        &mut self,
        now: Mono,
        result: &Result<Vec<ServerPower>, ComputeError>,
        jitter: u64,
    ) {
        let checked = self.checking.take().unwrap_or_default();
        let responses = match result {
            Ok(responses) if responses.len() == checked.len() => Some(responses),
            Ok(_) => None,
            Err(error) => {
                self.stats.last_error = Some(error.to_string().into());
                None
            }
        };
        for (at, (instance, seq)) in checked.into_iter().enumerate() {
            let Some(mut pending) = self.stages.get(instance).copied() else {
                continue;
            };
            if pending.seq != seq || pending.duty != EventDuty::Send {
                self.stages.put(pending.requeued(now));
                continue;
            }
            let answer = responses.and_then(|answers| answers.get(at));
            pending.stage = self.stage_after_check(now, &mut pending, answer, jitter);
            self.stages.put(pending);
        }
    }

    fn stage_after_check(
        &mut self,
        now: Mono,
        pending: &mut Pending,
        answer: Option<&ServerPower>,
        jitter: u64,
    ) -> Stage {
        let delivered = |how| Stage::Finished(EventOutcome::Delivered(how));
        match answer {
            Some(ServerPower::Gone) => delivered(Delivery::Accepted),
            Some(server) if server.has_applied(pending.update.state) => {
                delivered(Delivery::Confirmed)
            }
            Some(ServerPower::Known { busy: false, .. }) | None if !pending.is_accepted => {
                Stage::Ready
            }
            Some(ServerPower::Known { busy: false, .. })
                if pending.repeats >= self.settings.repeats_max =>
            {
                delivered(Delivery::Unconfirmed)
            }
            Some(ServerPower::Known { busy: false, .. }) => {
                pending.repeats += 1;
                self.stats.repeated += 1;
                Stage::Ready
            }
            // While Nova runs a task on the server, it would drop a resent event too. So check
            // again later.
            Some(ServerPower::Known { busy: true, .. }) | None => {
                pending.inconclusive_checks += 1;
                if pending.inconclusive_checks >= INCONCLUSIVE_CHECKS_MAX {
                    return delivered(if answer.is_some() {
                        Delivery::Unconfirmed
                    } else {
                        Delivery::Accepted
                    });
                }
                Stage::Check(now + self.backoff(pending.inconclusive_checks, jitter))
            }
        }
    }
}
