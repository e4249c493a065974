//! Detects whether one cluster was restored from a backup of another. Each restore adds one to the
//! first 64 bits of the cluster id, so every member can check this by comparing two ids, without
//! further stored data.

use uuid::Uuid;

/// The maximum of consecutive restores that is recognised. The first 64 bits of two unrelated ids
/// differ by 1 to 1000 with a probability of about 1 in 10^16.
const GENERATIONS_MAX: u64 = 1000;

/// Returns the id for a cluster that is restored from a backup of `previous`.
pub(crate) fn successor(previous: Uuid, random: u64) -> Uuid {
    Uuid::from_u64_pair(previous.as_u64_pair().0.wrapping_add(1), random)
}

/// Whether `cluster` was restored from a backup of `previous`, directly or through several
/// restores.
pub(crate) fn replaces(cluster: Uuid, previous: Uuid) -> bool {
    let generations = cluster
        .as_u64_pair()
        .0
        .wrapping_sub(previous.as_u64_pair().0);
    (1..=GENERATIONS_MAX).contains(&generations)
}
