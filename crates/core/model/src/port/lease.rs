//! Traits for the *lease*, the time for which this conductor is allowed to act on machines. The
//! conductor extends the lease by renewing its *session*, its right to manage nodes, at the Raft
//! leader. The lease is checked right before a call is sent to a machine. The code that renews the
//! session implements these traits.

use crate::ids::{Epoch, NodeId};
use crate::machine::Call;
use std::time::Duration;

/// Reports to operators how long this conductor may act without another renewal. Never used for a
/// decision.
pub trait OwnLease: Send + Sync {
    /// What is left of the lease now; zero once it is over.
    fn remaining(&self) -> Duration;
}

/// Checks whether this conductor may still act on a node's machine.
///
/// The check must use local state and never wait, because it runs immediately before the packet is
/// sent. `false` is always safe. For a call that needs the lease ([`Call::needs_lease`]), `true`
/// guarantees all of this:
///
/// - The conductor's session is alive.
/// - `epoch` is the node's current epoch.
/// - This conductor holds the node's lock.
/// - If the call is a command, it is the one that was recorded in the lock beforehand, and no
///   protection of the node forbids it.
///
/// The exception is the command of an emergency power-off without a majority.
pub trait LeaseCheck: Send + Sync {
    /// Whether `call` may be sent to the machine of `node` under `epoch` now.
    fn may_send(&self, node: NodeId, epoch: Epoch, call: &Call) -> bool;
}
