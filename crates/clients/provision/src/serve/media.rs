//! The cache of boot media.

use crate::iso::Extents;
use baton_model::ids::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of cached boot media (virtual CDs). Each needs 75 KB of memory. They are cached
/// because a BMC makes hundreds of requests to read one medium.
const MEDIA_MAX: usize = 1000;
/// How long a boot medium stays cached after its last request. If no request comes for this long,
/// the machine is no longer booting from the medium.
const MEDIUM_AGE_MAX: Duration = Duration::from_secs(3600);
/// A sweep parses a record for each medium, so not each of a thousand boots may cause one.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// The node and the access key of an attempt.
type Name = (NodeId, Box<str>);

#[derive(Default)]
pub(super) struct Media {
    /// Each with the time of its last request.
    cached: BTreeMap<Name, (Extents, Instant)>,
    swept: Option<Instant>,
}

impl Media {
    pub(super) fn get(&mut self, name: &Name) -> Option<Extents> {
        let (medium, used) = self.cached.get_mut(name)?;
        *used = Instant::now();
        Some(medium.clone())
    }

    /// Drops old media and those of ended attempts, if a sweep is due.
    pub(super) fn sweep(&mut self, is_current: impl Fn(&Name) -> bool) {
        if self.swept.is_none_or(|at| at.elapsed() >= SWEEP_INTERVAL) {
            self.swept = Some(Instant::now());
            self.cached
                .retain(|name, (_, used)| used.elapsed() < MEDIUM_AGE_MAX && is_current(name));
        }
    }

    /// Concurrent first requests build the same medium. Returns the first one, which is kept.
    pub(super) fn insert(&mut self, name: Name, medium: Extents) -> Extents {
        if self.cached.len() >= MEDIA_MAX
            && let Some((oldest, _)) = self.cached.iter().min_by_key(|(_, (_, used))| *used)
        {
            self.cached.remove(&oldest.clone());
        }
        let (medium, _) = self.cached.entry(name).or_insert((medium, Instant::now()));
        medium.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::iso::Content;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn a_medium_stays_until_its_attempt_ends_or_nobody_reads_it() {
        let node = NodeId("f0000000-0000-4000-8000-000000000007".parse().unwrap());
        let [ended, running]: [Name; 2] = ["ended", "running"].map(|key| (node, key.into()));
        let mut media = Media::default();
        for name in [&ended, &running] {
            media.sweep(|_| false);
            media.insert(name.clone(), Extents::of(Content::Bytes("medium".into())));
        }
        assert!(media.get(&ended).is_some(), "no second sweep was due");
        advance(SWEEP_INTERVAL).await;
        media.sweep(|name| *name == running);
        assert!(media.get(&ended).is_none());
        assert!(media.get(&running).is_some());
        advance(MEDIUM_AGE_MAX).await;
        media.sweep(|_| true);
        assert!(media.get(&running).is_none());
    }
}
