//! The hash by which entries and states of an event log are recognised. Node records keep it, so every version calculates the same.

use sha2::{Digest as _, Sha256};

pub(crate) fn mark_of(content: impl AsRef<[u8]>) -> u64 {
    u64::from_le_bytes(
        Sha256::digest(content)
            .first_chunk()
            .copied()
            .unwrap_or_default(),
    )
}
