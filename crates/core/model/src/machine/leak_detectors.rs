//! Where a Redfish BMC has its leak detectors. The search can take a hundred requests, so it runs
//! outside power requests, and the node's record keeps its result (ADR 71).

use serde::{Deserialize, Serialize};

/// The most bytes of all paths together, because the BMC chooses them and each conductor stores
/// them. An NVIDIA GB200 has four detectors, whose paths take 400 bytes.
const BYTES_MAX: usize = 8192;

/// The paths of leak detectors, sorted and distinct.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LeakDetectors(Box<[Box<str>]>);

impl LeakDetectors {
    /// Returns the paths.
    #[must_use]
    pub fn paths(&self) -> &[Box<str>] {
        &self.0
    }

    /// Whether there is no detector.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<Box<str>> for LeakDetectors {
    fn from_iter<I: IntoIterator<Item = Box<str>>>(paths: I) -> Self {
        let (distinct, mut bytes) = (std::collections::BTreeSet::from_iter(paths), 0);
        let kept = distinct.into_iter().take_while(|path| {
            bytes += path.len();
            bytes <= BYTES_MAX
        });
        Self(kept.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_paths_are_distinct_and_limited() {
        let twice = LeakDetectors::from_iter(["/b", "/a", "/b"].map(Box::from));
        assert_eq!(twice.paths(), ["/a", "/b"].map(Box::from));
        let many = (0..1000).map(|number| format!("{number:0128}").into());
        assert_eq!(LeakDetectors::from_iter(many).paths().len(), 64);
    }
}
