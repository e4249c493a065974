//! The faults injected into one BMC, and their effects on its responses.

use super::{FAULT_MS_MAX, Fault, FaultKind, Part, Repeated, Spread, UpdateFault};
use crate::account::Lockout;
use crate::random::SplitMix;
use baton_model::env::Mono;
use baton_model::machine::PowerReading;
use std::time::Duration;

/// The faults of one BMC.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Faults {
    set: Vec<(Fault, Mono)>,
}

impl Faults {
    /// Sets a fault, replacing any fault of the same kind.
    pub fn set(&mut self, now: Mono, fault: Fault) {
        self.clear(fault.kind());
        self.set.push((fault, now));
    }

    /// Clears the fault of this kind.
    pub fn clear(&mut self, kind: FaultKind) {
        self.set.retain(|(fault, _)| fault.kind() != kind);
    }

    /// Clears all faults.
    pub fn clear_all(&mut self) {
        self.set = Vec::new();
    }

    /// Whether no fault is set.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.set.is_empty()
    }

    /// Returns the faults in the order in which they were set, each with the time at which it was
    /// set.
    pub fn iter(&self) -> impl Iterator<Item = (Fault, Mono)> + '_ {
        self.set.iter().copied()
    }

    /// Whether a fault of this kind is set.
    #[must_use]
    pub fn has(&self, kind: FaultKind) -> bool {
        self.set.iter().any(|(fault, _)| fault.kind() == kind)
    }

    /// Whether the BMC is unreachable. Also removes a `Reboot` fault that has expired.
    pub fn unreachable(&mut self, now: Mono) -> bool {
        if self.set.is_empty() {
            return false;
        }
        self.set.retain(|(fault, since)| {
            !matches!(*fault, Fault::Reboot { for_ms } if now >= *since + Duration::from_millis(for_ms))
        });
        self.has(FaultKind::Silent) || self.has(FaultKind::Reboot)
    }

    /// Returns the false power state that the BMC reports, if a fault causes one.
    #[must_use]
    pub fn claim(&self, now: Mono) -> Option<PowerReading> {
        self.set.iter().find_map(|(fault, since)| {
            if let Fault::WrongState { reports } = *fault {
                return Some(reports.into());
            }
            if let Fault::Flapping { period_ms } = *fault {
                let elapsed = u64::try_from(now.since(*since).as_millis()).unwrap_or(0);
                Some(if elapsed % period_ms < period_ms.div_ceil(2) {
                    PowerReading::On
                } else {
                    PowerReading::Off
                })
            } else {
                None
            }
        })
    }

    /// Returns a random delay for the next response.
    pub fn delay(&self, rng: &mut SplitMix) -> Duration {
        for (fault, _) in &self.set {
            if let Fault::Slow {
                min_ms,
                max_ms,
                spread,
            } = *fault
            {
                let span = max_ms.saturating_sub(min_ms);
                let extra = match spread {
                    Spread::Uniform => rng.below(span.saturating_add(1)),
                    Spread::LongTail => long_tail(rng, span),
                };
                return Duration::from_millis(min_ms.saturating_add(extra));
            }
        }
        Duration::ZERO
    }

    /// Returns the probability with which the fault of this kind affects a request, or 0 if the
    /// fault is not set.
    #[must_use]
    pub fn fraction(&self, kind: FaultKind) -> f64 {
        self.find(|fault| match fault {
            Fault::Loss { fraction }
            | Fault::Garbage { fraction }
            | Fault::ResetMidBody { fraction }
            | Fault::InternalError { fraction }
                if fault.kind() == kind =>
            {
                Some(fraction)
            }
            _ => None,
        })
        .unwrap_or(0.0)
    }

    /// Returns `Some` if the BMC has the `Busy` fault. The inner value is the number of seconds for
    /// the `Retry-After` header, if that header is to be sent.
    #[must_use]
    pub fn busy(&self) -> Option<Option<u32>> {
        self.find(|fault| match fault {
            Fault::Busy { retry_after_s } => Some(retry_after_s),
            _ => None,
        })
    }

    /// How long it takes to insert or eject a virtual media image. `None` without the `SlowMedia`
    /// fault.
    #[must_use]
    pub fn media_delay(&self) -> Option<Duration> {
        self.find(|fault| match fault {
            Fault::SlowMedia { for_ms } => Some(Duration::from_millis(for_ms)),
            _ => None,
        })
    }

    /// How long a Redfish connection stays open without a request, if that is limited.
    #[must_use]
    pub fn idle_timeout(&self) -> Option<Duration> {
        self.find(|fault| match fault {
            Fault::ClosesIdle { after_ms } => Some(Duration::from_millis(after_ms)),
            _ => None,
        })
    }

    /// How long power-on is refused after a power-off.
    #[must_use]
    pub fn power_on_delay(&self) -> Duration {
        self.find(|fault| match fault {
            Fault::RestsAfterOff { for_ms } => Some(Duration::from_millis(for_ms)),
            _ => None,
        })
        .unwrap_or_default()
    }

    /// How long the check of a password takes over IPMI.
    #[must_use]
    pub fn login_time(&self) -> Duration {
        self.find(|fault| match fault {
            Fault::SlowLogin { for_ms } => Some(Duration::from_millis(for_ms)),
            _ => None,
        })
        .unwrap_or_default()
    }

    /// Returns how long an IPMI command takes, and how the BMC treats a retransmission that arrives
    /// during that time.
    #[must_use]
    pub fn command_time(&self) -> (Duration, Repeated) {
        self.find(|fault| match fault {
            Fault::SlowCommands { for_ms, repeated } => {
                Some((Duration::from_millis(for_ms), repeated))
            }
            _ => None,
        })
        .unwrap_or_default()
    }

    /// The part of the machine that has failed.
    #[must_use]
    pub fn broken(&self) -> Option<Part> {
        self.find(|fault| match fault {
            Fault::Broken { part } => Some(part),
            _ => None,
        })
    }

    /// What goes wrong with firmware updates.
    #[must_use]
    pub fn update(&self) -> Option<UpdateFault> {
        self.find(|fault| match fault {
            Fault::Update { problem } => Some(problem),
            _ => None,
        })
    }

    fn find<T>(&self, of: impl Fn(Fault) -> Option<T>) -> Option<T> {
        self.set.iter().find_map(|(fault, _)| of(*fault))
    }

    /// The lockout rule, if one is set.
    #[must_use]
    pub fn lockout(&self) -> Option<Lockout> {
        self.find(|fault| match fault {
            Fault::Lockout { after, for_ms } => {
                let length = Duration::from_millis(for_ms);
                Some(Lockout { after, length })
            }
            _ => None,
        })
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    reason = "a delay of at most a day in milliseconds is exact in an f64 and never negative"
)]
fn long_tail(rng: &mut SplitMix, span_ms: u64) -> u64 {
    let span = span_ms.min(FAULT_MS_MAX) as f64;
    let exponential = -(1.0 - rng.unit()).ln();
    (exponential * span / 5.0).min(span) as u64
}
