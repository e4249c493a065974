//! Detects whether one cluster was restored from a backup of another. A restored cluster gets a new
//! id, whose first 64 bits are those of the old id plus one. So comparing two cluster ids is
//! enough, and no other data has to be stored.

use uuid::Uuid;

/// The longest chain of restores (a restore of a restored cluster, and so on) that `replaces`
/// recognises. The chance of a false match, in which the first 64 bits of two unrelated ids differ
/// by 1 to 1000, is about 1 in 10^16.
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
