//! The cluster-wide limits on power corrections.
//!
//! A *correction* powers a machine on or off to restore its recorded power state. Two things stop
//! corrections. The *brake* engages automatically when too many machines were corrected within a
//! time window. A *hold* is an operator's order to correct nothing. A node whose correction was
//! stopped by either of them is *held*: it is not corrected until an operator decides about it.
//!
//! Whether a correction is allowed is decided when its Raft log entry is applied (`apply`). So the
//! corrections of all conductors count towards one limit, in log order.

use crate::ids::{NodeId, WallMs};
use crate::level::Since;
use crate::node::power::PowerState;
use serde::{Deserialize, Serialize};

/// The maximum number of nodes in one [`CorrectionsCommand`]. Applying a command of that size takes
/// about a millisecond.
pub const NODES_MAX: usize = 256;

/// The highest allowed [`Limit::max`], and the number of recent corrections that are stored. At 24
/// bytes each, they take 24 KiB in one record.
pub const RECENT_MAX: usize = 1000;

/// A machine is held if it goes off for the third time within this many milliseconds. One stop can
/// be a shutdown by its user, and so can a second. A processor that overheats stops within minutes.
const REPEATED_WITHIN_MS: u64 = 3_600_000;

/// The times of the last two starts of one machine by power sync.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SyncStarts {
    previous: Option<WallMs>,
    last: WallMs,
}

impl SyncStarts {
    /// Returns `earlier` with a further start.
    pub(crate) fn after(earlier: Option<&Self>, at: WallMs) -> Self {
        Self {
            previous: earlier.map(|starts| starts.last),
            last: at,
        }
    }

    /// Whether a stop at this time is the third within the hour.
    pub(crate) fn are_recent(&self, at: WallMs) -> bool {
        self.previous
            .is_some_and(|start| at.0.abs_diff(start.0) < REPEATED_WITHIN_MS)
    }
}

/// The replicated state of power corrections.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Corrections {
    /// The operator's last hold, which may have expired; see [`Self::hold_at`].
    pub hold: Option<Hold>,
    /// The nodes that were corrected or stopped by the brake last, the oldest first.
    pub recent: Vec<(NodeId, WallMs)>,
    /// The log position of the last [`CorrectionsCommand::Rebooted`], or 0.
    #[serde(with = "Since::<5>")]
    pub last_reboot: u64,
}

/// An operator's order to correct nothing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hold {
    /// The reason that the operator gave.
    pub reason: Box<str>,
    /// When the hold began.
    pub since: WallMs,
    /// When it ends by itself.
    pub until: Option<WallMs>,
    /// The position of the hold in the Raft log (`Position::serial`). The hold also stops
    /// corrections that were queued at an earlier position.
    pub serial: u64,
}

/// How many machines are corrected before the brake engages.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Limit {
    /// The maximum number of corrections within the window.
    pub max: u32,
    /// The length of the sliding window.
    pub window_ms: u64,
}

/// A conductor's finding that a machine has to be corrected. If the correction is allowed, `apply`
/// queues it. Otherwise `apply` records the machine's actual power state and marks the node as
/// held.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Correction {
    /// The power state to restore; the machine is in the opposite state.
    pub expected: PowerState,
    /// `None` if the brake does not apply.
    pub limit: Option<Limit>,
    /// Whether a power-on is queued behind the other power-ons in the same rack, so that the
    /// machines do not all start at once.
    pub is_paced: bool,
    /// The machine's hardware fault, if it has one that forbids a power-on.
    pub fault: Option<Box<str>>,
    /// See [`Held::allows_tenant`](crate::node::held::Held::allows_tenant).
    #[serde(with = "Since::<7>")]
    pub allows_tenant: bool,
    /// Whether Nova gets a power event if the node is held and the machine's actual state is
    /// recorded.
    pub notify: bool,
}

/// A decision about corrections.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CorrectionsCommand {
    /// Correct nothing from now on.
    Hold {
        /// The reason that the operator gave.
        reason: Box<str>,
        /// When the hold ends by itself.
        until: Option<WallMs>,
    },
    /// End the hold, so that wrong power states found from now on are corrected. Nodes that are
    /// already held stay held.
    EndHold,
    /// Power these held machines on or off to restore their expected state; see
    /// `NodeRecord::can_resume`.
    Resume(Vec<NodeId>),
    /// Accept the actual power state of these held machines instead of correcting it.
    Accept(Vec<NodeId>),
    /// A conductor was rebooted while the cluster had no majority, so every node has a
    /// [possible stop](crate::node::possible_stop). The listed nodes have none: their firmware or
    /// RAID job would have prevented an emergency power-off, and has to go on.
    #[serde(serialize_with = "Since::<5>::variant")]
    Rebooted(Vec<NodeId>),
}

impl Corrections {
    /// The operator's hold, if it is in force at this time.
    #[must_use]
    pub fn hold_at(&self, now: WallMs) -> Option<&Hold> {
        let hold = self.hold.as_ref();
        hold.filter(|hold| hold.until.is_none_or(|until| now < until))
    }

    /// Whether one more correction of this node stays within the limit.
    pub(crate) fn allows(&self, node: NodeId, limit: Limit, at: WallMs) -> bool {
        let counts = |(other, when): &&(NodeId, WallMs)| {
            *other != node && at.0.abs_diff(when.0) < limit.window_ms
        };
        self.recent.iter().filter(counts).count() < limit.max as usize
    }

    /// Records a correction in `recent`. Old corrections are dropped by count and not by age, so a
    /// conductor with a wrong clock cannot erase the corrections of other conductors.
    pub(crate) fn count(&mut self, node: NodeId, at: WallMs) {
        self.recent.retain(|(other, _)| *other != node);
        self.recent.push((node, at));
        if self.recent.len() > RECENT_MAX {
            self.recent.remove(0);
        }
    }
}
