//! Recognizes public SSH keys.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// Whether a line of `authorized_keys` has a whole public key.
#[must_use]
pub fn is_complete(line: &str) -> bool {
    // Options can come first. The encoded key repeats its type (RFC 4253 §6.6).
    let words: Vec<&str> = line.split_whitespace().collect();
    words.windows(2).any(|pair| is_key(pair[0], pair[1]))
}

/// Whether `encoded` starts with the type `kind`, and consists of whole strings. Certificates also
/// have numbers, so only their type is checked.
fn is_key(kind: &str, encoded: &str) -> bool {
    fn string(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
        let (length, rest) = bytes.split_first_chunk()?;
        rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)
    }
    let bytes = STANDARD.decode(encoded).unwrap_or_default();
    let Some((first, mut rest)) = string(&bytes).filter(|(_, rest)| !rest.is_empty()) else {
        return false;
    };
    while let Some((_, after)) = string(rest) {
        rest = after;
    }
    first == kind.as_bytes() && (rest.is_empty() || kind.contains("-cert-"))
}
