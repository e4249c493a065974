//! `Secret<T>`: a value that logs, errors and `Debug` never show.

use std::fmt;

/// Holds a credential. `Debug` prints `***`; there is no `Display` and no serde. Call
/// [`Secret::expose`] only at the place that puts the value on the wire to its rightful peer.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct Secret<T>(T);

impl<T> Secret<T> {
    /// Wraps a credential.
    pub const fn new(value: T) -> Self {
        Self(value)
    }

    /// The credential itself.
    pub const fn expose(&self) -> &T {
        &self.0
    }
}

/// Compares two secrets in constant time, which does not reveal how much of them matches.
#[must_use]
pub fn is_same(a: &str, b: &str) -> bool {
    let differs = a
        .bytes()
        .zip(b.bytes())
        .fold(0, |all, (a, b)| all | (a ^ b));
    a.len() == b.len() && differs == 0
}

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}
