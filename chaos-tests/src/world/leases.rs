//! Checks that no lease outlives its session. A session is the cluster's record that a conductor is
//! allowed to manage nodes. The lease is the time for which the conductor itself believes that it
//! has this right. When the Raft log entry that ends a session is committed, the lease must already
//! have expired.
//!
//! No other check would detect a violation, because the simulated machines refuse a late command
//! anyway.

use super::net::Host;
use super::process::Process;
use crate::oracle::Oracle;
use crate::trace::Trace;
use baton_model::command::Session;
use std::collections::BTreeMap;
use std::time::Duration;

/// A lease that was not over when its session was.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Overstayed {
    /// When it was noticed.
    pub at: u64,
    /// Where the holder runs.
    pub host: Host,
    /// The remaining time of the lease at that moment.
    pub left: Duration,
}

/// Collects the leases that have outlived their sessions.
#[derive(Default)]
pub struct Leases {
    overstayed: BTreeMap<Session, Overstayed>,
}

impl Leases {
    /// Checks the lease of every running process.
    pub(super) fn check<'a>(
        &mut self,
        at: u64,
        running: impl Iterator<Item = (&'a Host, &'a Process)>,
        oracle: &Oracle,
        trace: &Trace,
    ) {
        for (host, process) in running {
            let Some((session, left)) = process.lease() else {
                continue;
            };
            if left.is_zero() || !oracle.is_over(session) || self.overstayed.contains_key(&session)
            {
                continue;
            }
            trace.log(format_args!(
                "conductor {host} may still act for {} ms, though its session is over",
                left.as_millis()
            ));
            let host = *host;
            self.overstayed
                .insert(session, Overstayed { at, host, left });
        }
    }

    /// Every lease that was not over when its session was.
    #[must_use]
    pub const fn overstayed(&self) -> &BTreeMap<Session, Overstayed> {
        &self.overstayed
    }
}
