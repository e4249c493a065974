//! A "mark" is a hash that identifies either one entry of a BMC's event log, or the state of the
//! whole event log. Marks are stored in node records, so the hash function must not change between
//! versions of baton.

use sha2::{Digest as _, Sha256};

pub(crate) fn mark_of(content: impl AsRef<[u8]>) -> u64 {
    u64::from_le_bytes(
        Sha256::digest(content)
            .first_chunk()
            .copied()
            .unwrap_or_default(),
    )
}
