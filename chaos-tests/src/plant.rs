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
        write_name(self, f)
    }
}

/// Writes the name that a value has on the command line.
pub(crate) fn write_name(value: &impl clap::ValueEnum, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let value = value.to_possible_value().ok_or(fmt::Error)?;
    f.write_str(value.get_name())
}
