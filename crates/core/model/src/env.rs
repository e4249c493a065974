//! Traits for time and randomness. The program injects the real implementations, and a simulation
//! injects its own.

use crate::duration::millis;
use crate::ids::WallMs;
use std::fmt;
use std::ops::{Add, Sub};
use std::sync::Arc;
use std::time::Duration;

/// A monotonic instant: milliseconds since some fixed moment of this process. Only differences mean
/// anything.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Mono(pub u64);

impl Mono {
    /// How long after `earlier` this is; zero if it is not after.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Mono {
    type Output = Self;
    fn add(self, rhs: Duration) -> Self {
        Self(self.0.saturating_add(millis(rhs)))
    }
}

impl Sub<Duration> for Mono {
    type Output = Self;
    fn sub(self, rhs: Duration) -> Self {
        Self(self.0.saturating_sub(millis(rhs)))
    }
}

impl fmt::Debug for Mono {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", self.0)
    }
}

/// A monotonic clock for decisions, and a wall clock for timestamps.
pub trait Clock: Send + Sync {
    /// The monotonic clock. It never goes back and is unaffected by changes of the wall clock.
    fn now(&self) -> Mono;
    /// The wall clock, for times that are stored or compared with stored ones. In a running
    /// conductor it is the median of all members' clocks.
    fn wall(&self) -> WallMs;
    /// The latest time that [`Self::wall`] can turn out to be, if the members' clocks have no
    /// majority. A protection that ends by itself counts from this time, so that it is never too
    /// short.
    fn latest_wall(&self) -> WallMs {
        self.wall()
    }
}

/// A source of random numbers, seeded by its creator.
pub trait Entropy: Send + Sync {
    /// The next 64 random bits.
    fn next_u64(&self) -> u64;
}

/// The clock and random source that an actor or task uses.
#[derive(Clone)]
pub struct Env {
    /// The source of time.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub entropy: Arc<dyn Entropy>,
}
