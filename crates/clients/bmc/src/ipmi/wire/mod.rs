//! Encoding and decoding of IPMI over LAN: RMCP, IPMI 1.5 and RMCP+ session headers, the RAKP
//! exchange, IPMI messages, and the cryptography of cipher suites 3 and 17.
//!
//! This module is pure: no I/O, no clock and no randomness (random numbers and initialisation
//! vectors are arguments). The client and the simulator use the same code. Invariant: **no decoder
//! panics**. For any datagram, the result is a value or a [`WireError`]; hence indexing and
//! unchecked arithmetic are denied in this folder.
//!
//! Section numbers refer to the IPMI 2.0 specification, revision 1.1.

#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]

pub mod boot;
pub mod bridge;
pub mod code;
pub mod command;
pub mod console;
pub mod crypto;
pub mod event;
pub mod message;
pub mod packet;
pub mod rakp;
pub mod raw;
mod reader;
pub mod sensor;
#[cfg(test)]
mod tests;
pub mod user;
pub mod window;

/// Longest user name (§13.20, RAKP Message 1; §22.28).
pub const USERNAME_MAX: usize = 16;
/// Longest password and longest K_G (§13.31: K_UID and K_G are 20 bytes, zero-padded).
pub const KEY_MAX: usize = 20;
/// Maximum length of an accepted datagram. IPMI messages of a LAN session are below 300 bytes, so a
/// longer datagram cannot be a valid message.
pub const DATAGRAM_MAX: usize = 1024;

/// A decoding error. It contains no bytes of the datagram, because it may be logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The data is shorter than the layout requires.
    #[error("the {0} is cut short")]
    Truncated(&'static str),
    /// A field has a value that its layout does not allow.
    #[error("the {0} has an impossible value")]
    Malformed(&'static str),
    /// One of the two checksums of an IPMI message is wrong.
    #[error("the IPMI message has a wrong checksum")]
    Checksum,
    /// The packet's integrity check value (HMAC) does not match the one computed with the session
    /// key.
    #[error("the integrity check value is wrong")]
    Integrity,
    /// The packet is unencrypted or unsigned, although its session requires both encryption and a
    /// signature.
    #[error("the packet is not protected as its session demands")]
    Unprotected,
    /// The padding of the decrypted payload is wrong, so the decryption did not produce a valid
    /// plaintext.
    #[error("the confidentiality padding is wrong")]
    Padding,
}

impl From<WireError> for baton_model::machine::Discard {
    fn from(error: WireError) -> Self {
        match error {
            WireError::Truncated(_) | WireError::Malformed(_) => Self::Malformed,
            WireError::Checksum => Self::Checksum,
            WireError::Integrity => Self::Integrity,
            WireError::Unprotected => Self::Unprotected,
            WireError::Padding => Self::Padding,
        }
    }
}

/// Something that can be a packet's payload.
pub trait Encode {
    /// Appends the bytes.
    fn encode(&self, out: &mut Vec<u8>);
}

impl Encode for [u8] {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }
}

impl<T: Encode + ?Sized> Encode for &T {
    fn encode(&self, out: &mut Vec<u8>) {
        (**self).encode(out);
    }
}
