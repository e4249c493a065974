//! Fencing: before any command is sent, ends the BMC session in which a command of a previous lock
//! holder may still arrive.
//!
//! If a conductor was paused between its decision and sending the packet, its command then belongs
//! to a session that no longer exists, and the BMC drops it. If the BMC cannot or refuses to end
//! the session, the new holder waits until the time limit of the command has passed.

use super::{Doing, Hands, Turn, Work};
use crate::env::Mono;
use crate::ids::Ticket;
use crate::machine::{BmcError, BmcSession, Call, ErrorClass};
use crate::node::interface::{Note, ReadError};
use std::time::Duration;

/// Added to the command's own [limit](crate::machine::BmcCommand::limit), to cover packets in
/// flight at that moment and clock drift.
const WAIT_OUT_MARGIN: Duration = Duration::from_secs(5);

/// The delay before a failed attempt to end a BMC session is retried.
const FENCE_AGAIN: Duration = Duration::from_secs(2);

/// The state of fencing. At `deadline`, the previous holder's command has expired and fencing is
/// complete in any case.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fencing {
    /// The call that ends the BMC session is in flight.
    Asked { ticket: Ticket, until: Mono },
    /// The call could not be made, or has failed. It is retried at `at`.
    Again { at: Mono, until: Mono },
    /// The BMC session cannot be ended, so the work waits for the deadline.
    Waiting { until: Mono },
}

impl Fencing {
    pub(super) const fn until(self) -> Mono {
        match self {
            Self::Asked { until, .. } | Self::Again { until, .. } | Self::Waiting { until } => {
                until
            }
        }
    }

    /// Returns when the timer must fire next.
    pub(super) fn wake_at(self) -> Mono {
        match self {
            Self::Again { at, until } => at.min(until),
            Self::Asked { until, .. } | Self::Waiting { until } => until,
        }
    }
}

impl Work {
    /// Starts fencing. The work begins once the previous holder's BMC session has been ended, or
    /// its command has expired.
    pub(super) fn fence_first(&mut self, hands: &mut Hands<'_>) -> Turn {
        let now = hands.now();
        let former = hands.node.unfenced.as_ref();
        let limit = former.map_or(Duration::ZERO, |former| former.command.limit());
        let until = now + limit + WAIT_OUT_MARGIN;
        self.fence(Fencing::Again { at: now, until }, hands)
    }

    /// Advances fencing when the timer fires.
    pub(super) fn fence(&mut self, fencing: Fencing, hands: &mut Hands<'_>) -> Turn {
        let Some(former) = hands.node.unfenced.clone() else {
            return self.after_fence(hands);
        };
        let (now, session) = (hands.now(), former.session);
        let until = fencing.until();
        let next = match fencing {
            _ if until <= now => {
                hands.note(Note::WaitedOut { session });
                return self.after_fence(hands);
            }
            Fencing::Again { .. } if session == BmcSession::Unbound => Fencing::Waiting { until },
            Fencing::Again { at, .. } if at <= now && !hands.has_lease() => Fencing::Again {
                at: now + FENCE_AGAIN,
                until,
            },
            Fencing::Again { at, .. } if at <= now => {
                let ticket = hands.call(Call::EndSession(session));
                Fencing::Asked { ticket, until }
            }
            other => other,
        };
        self.doing = Doing::Fencing(next);
        Turn::Wait
    }

    pub(super) fn session_ended(
        &mut self,
        until: Mono,
        result: Result<(), ReadError>,
        hands: &mut Hands<'_>,
    ) -> Turn {
        let session = hands
            .node
            .unfenced
            .as_ref()
            .map(|former| former.session.clone());
        let Some(session) = session else {
            return self.after_fence(hands);
        };
        let class = match result {
            Ok(()) => {
                hands.note(Note::Fenced { session });
                return self.after_fence(hands);
            }
            Err(error) => {
                let class = error.bmc().map(BmcError::class);
                if class.is_some() {
                    let error = error.to_string().into();
                    hands.note(Note::NotFenced { session, error });
                }
                class
            }
        };
        self.doing = Doing::Fencing(match class {
            Some(ErrorClass::NeedsOperator | ErrorClass::Declined) => Fencing::Waiting { until },
            Some(ErrorClass::Transient) | None => Fencing::Again {
                at: hands.now() + FENCE_AGAIN,
                until,
            },
        });
        Turn::Wait
    }

    /// Starts the work, now that the previous holder can no longer affect the machine.
    fn after_fence(&mut self, hands: &mut Hands<'_>) -> Turn {
        hands.contact.has_fenced(hands.node);
        self.start(hands)
    }
}
