//! Parsing of names and UUIDs in paths, queries and bodies.

pub(crate) use baton_model::ids::{is_name, parse_uuid};

use baton_model::env::Entropy;
use uuid::{Builder, Uuid};

/// Generates a random UUID from the process's own generator, without a system call.
pub(crate) fn random_uuid(entropy: &dyn Entropy) -> Uuid {
    let bits = u128::from(entropy.next_u64()) << 64 | u128::from(entropy.next_u64());
    Builder::from_random_bytes(bits.to_be_bytes()).into_uuid()
}
