//! Parsing of names and UUIDs in paths, queries and bodies.

use baton_model::env::Entropy;
use uuid::{Builder, Uuid};

/// Parses a UUID that a client sent. Only the hyphenated form is accepted. Otherwise a name that
/// consists of 32 hex digits would be mistaken for a UUID.
pub(crate) fn parse_uuid(text: &str) -> Option<Uuid> {
    (text.len() == 36)
        .then(|| Uuid::try_parse(text).ok())
        .flatten()
}

/// Whether a text can be a resource name: 1 to 255 of RFC 3986's unreserved characters.
pub(crate) fn is_name(text: &str) -> bool {
    (1..=255).contains(&text.len())
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~'))
}

/// Generates a random UUID from the process's own generator, without a system call.
pub(crate) fn random_uuid(entropy: &dyn Entropy) -> Uuid {
    let bits = u128::from(entropy.next_u64()) << 64 | u128::from(entropy.next_u64());
    Builder::from_random_bytes(bits.to_be_bytes()).into_uuid()
}
