//! Bugs that are planted to show that the harness catches them. They exist only in the harness:
//! production has no switch for them.

use std::fmt;

/// A planted bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum Plant {
    /// No bug.
    #[default]
    None,
    /// Conductors act without a lease: both lease checks see a lease that never expires.
    SkipLeaseCheck,
    /// Disks acknowledge a sync while the data is only in their buffers; most of the data becomes
    /// durable later.
    AckBeforeSync,
    /// A conductor switches a machine off without an intent, now and then.
    StrayCommand,
    /// Reads are served from local memory, without getting the commit index from the leader.
    StaleReads,
    /// One member changes its state without a log entry.
    Diverge,
    /// Conductors are not notified when other conductors join or leave.
    DeafFeed,
    /// Power sync is disabled.
    NoSync,
    /// Some power events are reported as delivered although they were never sent.
    LoseEvents,
    /// Every batch of power events is sent twice, as by two independent notifiers.
    TwoNotifiers,
    /// In flows: the deploy agent gets another step in place of the one that erases disks.
    SkipErase,
    /// In flows: networks and volumes are not cleaned up after an early end or a late request.
    SkipCleanUp,
    /// Power sync corrects every machine at once.
    NoBrake,
}

impl fmt::Display for Plant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "none",
            Self::SkipLeaseCheck => "skip-lease-check",
            Self::AckBeforeSync => "ack-before-sync",
            Self::StrayCommand => "stray-command",
            Self::StaleReads => "stale-reads",
            Self::Diverge => "diverge",
            Self::DeafFeed => "deaf-feed",
            Self::NoSync => "no-sync",
            Self::LoseEvents => "lose-events",
            Self::TwoNotifiers => "two-notifiers",
            Self::SkipErase => "skip-erase",
            Self::SkipCleanUp => "skip-clean-up",
            Self::NoBrake => "no-brake",
        })
    }
}
