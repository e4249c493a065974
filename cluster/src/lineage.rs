//! Which cluster was restored from which. The id says it, so every member knows, and nothing else is stored: its first half counts up
//! with each restore.

use uuid::Uuid;

/// Restores in a row that are recognised. Two unrelated ids are this close once in 10^16 times.
const GENERATIONS_MAX: u64 = 1000;

/// The id of a cluster that is restored from a backup of `former`.
pub(crate) fn successor(former: Uuid, chance: u64) -> Uuid {
    Uuid::from_u64_pair(former.as_u64_pair().0.wrapping_add(1), chance)
}

/// Whether `cluster` comes from a backup of `former`, or of one of its successors.
pub(crate) fn replaces(cluster: Uuid, former: Uuid) -> bool {
    let generations = cluster.as_u64_pair().0.wrapping_sub(former.as_u64_pair().0);
    (1..=GENERATIONS_MAX).contains(&generations)
}
