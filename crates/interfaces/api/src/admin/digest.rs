//! Binds a confirmed request to its preview. The `digest` of a preview has a fingerprint of each
//! thing that it has shown, so any conductor can tell which of them the user has agreed to.

use super::error::AdminError;
use baton_model::node::record::NodeRecord;
use data_encoding::BASE64URL_NOPAD;
use sha2::{Digest as _, Sha256};
use std::collections::HashSet;
use std::sync::Arc;

/// With 48 bits, another node fits one of 100,000 fingerprints once in three billion times, and a
/// request has room for all of them.
const FINGERPRINT_BYTES: usize = 6;

const STALE: &str = "None of the nodes of the preview matches any more; nothing was changed.";

type Fingerprint = [u8; FINGERPRINT_BYTES];

fn fingerprint(key: &[u8]) -> Fingerprint {
    let hash = Sha256::digest(key);
    std::array::from_fn(|at| hash[at])
}

/// Returns the digest of a preview that shows the things with these keys.
pub(super) fn of<K: AsRef<[u8]>>(keys: impl Iterator<Item = K>) -> String {
    let fingerprints = keys.flat_map(|key| fingerprint(key.as_ref()));
    BASE64URL_NOPAD.encode(&Vec::from_iter(fingerprints))
}

/// Returns the digest of a preview that shows these nodes.
pub(super) fn of_nodes(nodes: &[Arc<NodeRecord>]) -> String {
    of(nodes.iter().map(|node| node.id.0))
}

/// What a request may change: all that it selects, unless it has the digest of a preview.
pub(super) struct Confirmed(Option<HashSet<Fingerprint>>);

impl Confirmed {
    /// Reads the `digest` of a request.
    pub(super) fn new(digest: Option<&str>) -> Result<Self, AdminError> {
        let decoded = digest.map(|digest| BASE64URL_NOPAD.decode(digest.as_bytes()));
        let decoded = decoded
            .transpose()
            .map_err(|_| AdminError::conflict(STALE))?;
        let fingerprints = |bytes: Vec<u8>| bytes.as_chunks().0.iter().copied().collect();
        Ok(Self(decoded.map(fingerprints)))
    }

    /// Whether the request may change the thing with this key.
    pub(super) fn has(&self, key: impl AsRef<[u8]>) -> bool {
        let shown = self.0.as_ref();
        shown.is_none_or(|shown| shown.contains(&fingerprint(key.as_ref())))
    }

    /// Keeps the selected nodes that [`of_nodes`] has got.
    ///
    /// # Errors
    /// The preview has shown nodes, and none of them is left.
    pub(super) fn narrow(&self, nodes: &mut Vec<Arc<NodeRecord>>) -> Result<(), AdminError> {
        nodes.retain(|node| self.has(node.id.0));
        let has_shown_any = self.0.as_ref().is_some_and(|shown| !shown.is_empty());
        match has_shown_any && nodes.is_empty() {
            true => Err(AdminError::conflict(STALE)),
            false => Ok(()),
        }
    }
}
