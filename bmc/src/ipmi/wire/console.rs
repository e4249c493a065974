//! What a packet of the serial console carries (serial over LAN, §15.9).

use super::reader::Reader;
use super::{Encode, WireError};

/// A bit of the status of a BMC (table 15-2).
const DEACTIVATED: u8 = 0x10;
/// Another one: not all characters were taken.
const NACK: u8 = 0x40;

/// Characters from one side, the receipt for those of the other, or both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConsolePacket<'a> {
    /// Its number, 1 to 15; 0 if it is only a receipt.
    pub number: u8,
    /// The number of the packet that it is a receipt for, or 0.
    pub receipt: u8,
    /// How many characters of that packet were taken.
    pub accepted: u8,
    /// The BMC has no room for the others now.
    pub is_full: bool,
    /// The BMC has closed the console, for instance because somebody else took it.
    pub is_over: bool,
    /// The characters.
    pub text: &'a [u8],
}

impl<'a> ConsolePacket<'a> {
    /// Reads the payload of a packet.
    ///
    /// # Errors
    /// Fewer than four bytes.
    pub fn decode(payload: &'a [u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(payload, "console packet");
        let [number, receipt, accepted, status] = reader.array()?;
        Ok(Self {
            number: number & 0x0F,
            receipt: receipt & 0x0F,
            accepted,
            is_full: status & NACK != 0,
            is_over: status & DEACTIVATED != 0,
            text: reader.rest(),
        })
    }
}

impl Encode for ConsolePacket<'_> {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&[self.number, self.receipt, self.accepted, 0]);
        out.extend_from_slice(self.text);
    }
}

#[cfg(test)]
mod properties;
