//! Bugs that are planted to show that the harness catches them. They exist only in the harness:
//! production has no switch for them.

use std::fmt;

/// A planted bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum Plant {
    /// No bug.
    #[default]
    None,
    /// Conductors keep acting after their lease (their time-limited right to manage nodes) has
    /// expired: every check of the lease passes.
    SkipLeaseCheck,
    /// Disks acknowledge a sync while the data is only in their buffers; most of the data becomes
    /// durable later.
    AckBeforeSync,
    /// Now and then, a conductor powers a machine off without having locked its node.
    StrayCommand,
    /// Reads are served from local memory, without getting the commit index from the leader.
    StaleReads,
    /// One member changes its state without a log entry.
    Diverge,
    /// Conductors are not notified when other conductors join or leave.
    DeafFeed,
    /// Power sync is disabled.
    NoSync,
    /// Some power events for Nova are reported as delivered although they were never sent.
    LoseEvents,
    /// Every batch of power events is sent to Nova twice, as if there were two independent senders.
    TwoNotifiers,
    /// In provisioning flows: the deploy agent is told to run another step instead of the one that
    /// erases disks.
    SkipErase,
    /// In provisioning flows: networks and volumes are not cleaned up after a flow has ended early,
    /// or after a delayed request of the node's previous conductor has changed them.
    SkipCleanUp,
    /// Power sync ignores the limit on how many machines it switches back to their recorded power
    /// state.
    NoBrake,
    /// Fleet operations consider no power-off, instance or maintenance newer than themselves.
    NoPrecondition,
    /// Fleet operations check their precondition before a request, but the cluster does not check
    /// it again when it accepts the request.
    DropGuard,
    /// With slowness: a request for work gets 503 after 5 s, whatever becomes of it.
    GiveUpEarly,
    /// With slowness: a renewal that takes half of the session's time is discarded.
    DropLateRenewals,
    /// With slowness: a conductor gives up its session after such a renewal.
    GiveUpSessions,
    /// With slowness: an emergency stop always waits for the cluster.
    NeverAlone,
    /// With nova-compute: every stop by Nova's comparison is obeyed like a tenant's.
    ObeyComparison,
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
