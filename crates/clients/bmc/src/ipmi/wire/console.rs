//! The payload of a serial console packet (serial over LAN, §15.9).

use super::reader::Reader;
use super::{Encode, WireError};

/// Status bit from the BMC: the console was deactivated (table 15-2).
const DEACTIVATED: u8 = 0x10;
/// Status bit from the BMC: not all characters were accepted.
const NACK: u8 = 0x40;

/// A console packet. It carries characters from its sender, or an acknowledgement (`receipt`) of
/// the other side's characters, or both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConsolePacket<'a> {
    /// The packet's sequence number, 1 to 15; 0 if it is only an acknowledgement.
    pub number: u8,
    /// The number of the packet that this one acknowledges, or 0.
    pub receipt: u8,
    /// How many characters of the acknowledged packet were accepted.
    pub accepted: u8,
    /// The BMC cannot accept the remaining characters now.
    pub is_full: bool,
    /// The BMC has closed the console, for instance because another session took it over.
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
