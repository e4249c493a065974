//! The IPMI message inside a LAN packet: addresses, network function, sequence number, two
//! checksums (§13.8).

use super::code::CompletionCode;
use super::reader::Reader;
use super::{Encode, WireError};

/// Slave address of the BMC (§13.8; table 5-4).
pub const BMC_ADDRESS: u8 = 0x20;
/// Address of remote console software, that is, of an IPMI client (§5.5). Clients have the software
/// ids 40h to 46h. The address is id 40h, shifted left by one bit, with bit 0 set.
pub const CONSOLE_ADDRESS: u8 = 0x81;
/// Request sequence numbers have six bits (§13.8).
pub const REQUEST_SEQUENCE_MASK: u8 = 0x3F;

/// Network function of a request; a response has the next odd number (§5.1, table 5-1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct NetFn(pub u8);

impl NetFn {
    /// Chassis device requests.
    pub const CHASSIS: Self = Self(0x00);
    /// Application requests.
    pub const APP: Self = Self(0x06);
    /// Sensor and event requests.
    pub const SENSOR: Self = Self(0x04);
    /// Storage requests.
    pub const STORAGE: Self = Self(0x0A);
}

/// A request message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// Even network function.
    pub netfn: NetFn,
    /// Logical unit of the responder, 0..3.
    pub lun: u8,
    /// Six-bit number that matches the response to the request.
    pub sequence: u8,
    /// Requester's address, [`CONSOLE_ADDRESS`] from us.
    pub requester: u8,
    /// Command number.
    pub command: u8,
    /// Command data.
    pub data: &'a [u8],
}

/// A response message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Response<'a> {
    /// The network function of the *request*, which is even. On the wire, the response has the next
    /// odd number.
    pub netfn: NetFn,
    /// Logical unit that answered.
    pub lun: u8,
    /// Sequence number of the request.
    pub sequence: u8,
    /// The requester's address, echoed.
    pub requester: u8,
    /// Command number of the request.
    pub command: u8,
    /// The completion code.
    pub code: CompletionCode,
    /// Data after the completion code.
    pub data: &'a [u8],
}

/// Returns the two's complement of the sum of `bytes`, so that the bytes and their checksum add up
/// to zero (§13.8, §5.2.2 of IPMB).
fn checksum(bytes: &[u8]) -> u8 {
    bytes
        .iter()
        .fold(0u8, |sum, byte| sum.wrapping_add(*byte))
        .wrapping_neg()
}

/// Appends `head`, its checksum, the rest of the message and the second checksum.
fn frame(out: &mut Vec<u8>, head: [u8; 2], body: &[u8], data: &[u8]) {
    out.extend_from_slice(&head);
    out.push(checksum(&head));
    out.extend_from_slice(body);
    out.extend_from_slice(data);
    out.push(checksum(body).wrapping_add(checksum(data)));
}

/// Checks both checksums of a message.
pub(super) fn verify(bytes: &[u8]) -> Result<(), WireError> {
    let (head, body) = bytes
        .split_at_checked(3)
        .ok_or(WireError::Truncated("IPMI message"))?;
    (checksum(head) == 0 && checksum(body) == 0)
        .then_some(())
        .ok_or(WireError::Checksum)
}

/// Takes both checksums away.
fn unframe(bytes: &[u8]) -> Result<([u8; 2], &[u8]), WireError> {
    let mut reader = Reader::new(bytes, "IPMI message");
    let [head @ .., _]: [u8; 3] = reader.array()?;
    let (_, body) = reader
        .rest()
        .split_last()
        .ok_or(WireError::Truncated("IPMI message"))?;
    Ok((head, body))
}

const fn pack(upper: u8, lun: u8) -> u8 {
    (upper << 2) | (lun & 3)
}

impl Encode for Request<'_> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.encode_for(BMC_ADDRESS, out);
    }
}

impl<'a> Request<'a> {
    /// Appends the request to `out`, addressed to the controller `responder`.
    pub(super) fn encode_for(&self, responder: u8, out: &mut Vec<u8>) {
        frame(
            out,
            [responder, pack(self.netfn.0, self.lun)],
            &[self.requester, pack(self.sequence, 0), self.command],
            self.data,
        );
    }

    /// Reads a request as a BMC does.
    ///
    /// # Errors
    /// Too short, wrong checksums, or an odd network function.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, WireError> {
        verify(bytes)?;
        let ([_address, netfn_lun], body) = unframe(bytes)?;
        let netfn = netfn_lun >> 2;
        if netfn & 1 == 1 {
            return Err(WireError::Malformed("network function"));
        }
        let mut reader = Reader::new(body, "IPMI request");
        let [requester, sequence_lun, command] = reader.array()?;
        Ok(Self {
            netfn: NetFn(netfn),
            lun: netfn_lun & 3,
            sequence: sequence_lun >> 2,
            requester,
            command,
            data: reader.rest(),
        })
    }

    /// The response to this request.
    #[must_use]
    pub const fn respond<'b>(&self, code: CompletionCode, data: &'b [u8]) -> Response<'b> {
        Response {
            netfn: self.netfn,
            lun: self.lun,
            sequence: self.sequence,
            requester: self.requester,
            command: self.command,
            code,
            data,
        }
    }
}

impl Encode for Response<'_> {
    fn encode(&self, out: &mut Vec<u8>) {
        frame(
            out,
            [self.requester, pack(self.netfn.0 | 1, 0)],
            &[
                BMC_ADDRESS,
                pack(self.sequence, self.lun),
                self.command,
                self.code.0,
            ],
            self.data,
        );
    }
}

impl<'a> Response<'a> {
    /// Decodes a response on the client side. The checksums are ignored: Supermicro's X9 sends
    /// wrong ones, and the integrity code of the session covers the message.
    ///
    /// # Errors
    /// Too short, or an even network function.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, WireError> {
        let ([requester, netfn_lun], body) = unframe(bytes)?;
        let netfn = netfn_lun >> 2;
        if netfn & 1 == 0 {
            return Err(WireError::Malformed("network function"));
        }
        let mut reader = Reader::new(body, "IPMI response");
        let [_responder, sequence_lun, command, code] = reader.array()?;
        Ok(Self {
            netfn: NetFn(netfn & !1),
            lun: sequence_lun & 3,
            sequence: sequence_lun >> 2,
            requester,
            command,
            code: CompletionCode(code),
            data: reader.rest(),
        })
    }
}
