//! The messages that open an RMCP+ session: Open Session Request and Response (§13.17, §13.18) and
//! RAKP 1 to 4 (§13.20 to §13.23). As in the IPMI specification, "console" means the client. This
//! module has only the layouts; the authentication codes in the messages are computed in
//! [`super::crypto`].

use super::code::RmcpStatus;
use super::reader::Reader;
use super::{Encode, USERNAME_MAX, WireError};

/// Bit 4 of the role byte: look the user up by name alone (§13.20).
pub const ROLE_NAME_ONLY: u8 = 0x10;

/// The numbers of the three algorithms that make up a cipher suite, as proposed when a session is
/// opened (tables 13-17, 13-18, 13-19).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Algorithms {
    /// 0 none, 1 RAKP-HMAC-SHA1, 2 RAKP-HMAC-MD5, 3 RAKP-HMAC-SHA256.
    pub authentication: u8,
    /// 0 none, 1 HMAC-SHA1-96, 2 HMAC-MD5-128, 3 MD5-128, 4 HMAC-SHA256-128.
    pub integrity: u8,
    /// 0 none, 1 AES-CBC-128, 2 xRC4-128, 3 xRC4-40.
    pub confidentiality: u8,
}

/// Length of the block that proposes one algorithm. Its 8 bytes are: the kind of algorithm, two
/// reserved bytes, this length, the algorithm number, and three reserved bytes. A length of 0 would
/// mean "any algorithm".
const ALGORITHM_PAYLOAD: u8 = 8;

impl Algorithms {
    fn encode(self, out: &mut Vec<u8>) {
        for (kind, number) in [
            (0, self.authentication),
            (1, self.integrity),
            (2, self.confidentiality),
        ] {
            out.extend_from_slice(&[kind, 0, 0, ALGORITHM_PAYLOAD, number, 0, 0, 0]);
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let mut numbers = [0u8; 3];
        for (expected, number) in (0u8..).zip(&mut numbers) {
            let [kind, _, _, _length, algorithm, _, _, _] = reader.array()?;
            if kind != expected {
                return Err(WireError::Malformed("algorithm payload"));
            }
            *number = algorithm & 0x3F;
        }
        let [authentication, integrity, confidentiality] = numbers;
        Ok(Self {
            authentication,
            integrity,
            confidentiality,
        })
    }
}

/// RMCP+ Open Session Request (§13.17).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenRequest {
    /// Message tag, which the response echoes.
    pub tag: u8,
    /// Highest privilege to allow, 0 for "as high as the algorithms permit".
    pub privilege: u8,
    /// Session id that the BMC shall put into packets to the console.
    pub console_id: u32,
    /// The proposed algorithms.
    pub algorithms: Algorithms,
}

impl Encode for OpenRequest {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&[self.tag, self.privilege, 0, 0]);
        out.extend_from_slice(&self.console_id.to_le_bytes());
        self.algorithms.encode(out);
    }
}

impl OpenRequest {
    /// Decodes the request on the BMC side.
    ///
    /// # Errors
    /// Too short, or algorithm payloads out of order.
    pub fn decode(payload: &[u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(payload, "Open Session Request");
        let [tag, privilege, _, _] = reader.array()?;
        Ok(Self {
            tag,
            privilege: privilege & 0x0F,
            console_id: reader.u32()?,
            algorithms: Algorithms::decode(&mut reader)?,
        })
    }
}

/// What a BMC grants in its Open Session Response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenGranted {
    /// Session id that the console shall put into packets to the BMC.
    pub bmc_id: u32,
    /// Highest privilege for the session.
    pub privilege: u8,
    /// The algorithms that the BMC chose.
    pub algorithms: Algorithms,
}

/// RMCP+ Open Session Response (§13.18).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenResponse {
    /// Tag of the request.
    pub tag: u8,
    /// The console's session id, echoed; 0 in a refusal that omits it.
    pub console_id: u32,
    /// The granted session, or the error status.
    pub result: Result<OpenGranted, RmcpStatus>,
}

impl Encode for OpenResponse {
    fn encode(&self, out: &mut Vec<u8>) {
        match self.result {
            Ok(granted) => {
                out.extend_from_slice(&[self.tag, RmcpStatus::OK.0, granted.privilege, 0]);
                out.extend_from_slice(&self.console_id.to_le_bytes());
                out.extend_from_slice(&granted.bmc_id.to_le_bytes());
                granted.algorithms.encode(out);
            }
            // Only the first eight bytes are returned with an error (§13.18).
            Err(status) => {
                out.extend_from_slice(&[self.tag, status.0, 0, 0]);
                out.extend_from_slice(&self.console_id.to_le_bytes());
            }
        }
    }
}

/// Returns the tag, the console's session id and the status of a refusal. Missing fields are zero:
/// OpenIPMI's simulator ends after the status, and some Supermicros send nothing but the status.
fn refusal(payload: &[u8]) -> Option<(u8, u32, RmcpStatus)> {
    let (tag, id, status) = match *payload {
        [] => return None,
        [status] => (0, 0, status),
        [tag, status, _, _, a, b, c, d, ..] => (tag, u32::from_le_bytes([a, b, c, d]), status),
        [tag, status, ..] => (tag, 0, status),
    };
    (RmcpStatus(status) != RmcpStatus::OK).then_some((tag, id, RmcpStatus(status)))
}

impl OpenResponse {
    /// Decodes the response on the client side.
    ///
    /// # Errors
    /// Too short, or algorithm payloads out of order.
    pub fn decode(payload: &[u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(payload, "Open Session Response");
        if let Some((tag, console_id, status)) = refusal(payload) {
            return Ok(Self {
                tag,
                console_id,
                result: Err(status),
            });
        }
        let [tag, _] = reader.array()?;
        let [privilege, _] = reader.array()?;
        Ok(Self {
            tag,
            console_id: reader.u32()?,
            result: Ok(OpenGranted {
                bmc_id: reader.u32()?,
                privilege: privilege & 0x0F,
                algorithms: Algorithms::decode(&mut reader)?,
            }),
        })
    }
}

/// RAKP Message 1 (§13.20): the console sends its user name and random number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rakp1<'a> {
    /// Message tag, which the response echoes.
    pub tag: u8,
    /// The BMC's session id.
    pub bmc_id: u32,
    /// The console's random number.
    pub console_random: [u8; 16],
    /// The requested privilege level in bits 3:0, and the flag [`ROLE_NAME_ONLY`] in bit 4. The
    /// whole byte is an input of the authentication codes.
    pub role: u8,
    /// User name, at most [`USERNAME_MAX`] bytes.
    pub username: &'a [u8],
}

impl Encode for Rakp1<'_> {
    fn encode(&self, out: &mut Vec<u8>) {
        let username = self.username.get(..USERNAME_MAX).unwrap_or(self.username);
        out.extend_from_slice(&[self.tag, 0, 0, 0]);
        out.extend_from_slice(&self.bmc_id.to_le_bytes());
        out.extend_from_slice(&self.console_random);
        let length = u8::try_from(username.len()).unwrap_or(0);
        out.extend_from_slice(&[self.role, 0, 0, length]);
        out.extend_from_slice(username);
    }
}

impl<'a> Rakp1<'a> {
    /// Decodes the message on the BMC side.
    ///
    /// # Errors
    /// Too short, or a user name longer than [`USERNAME_MAX`].
    pub fn decode(payload: &'a [u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(payload, "RAKP 1");
        let [tag, _, _, _] = reader.array()?;
        let bmc_id = reader.u32()?;
        let console_random = reader.array()?;
        let [role, _, _, length] = reader.array()?;
        if usize::from(length) > USERNAME_MAX {
            return Err(WireError::Malformed("user name length"));
        }
        Ok(Self {
            tag,
            bmc_id,
            console_random,
            role,
            username: reader.take(usize::from(length))?,
        })
    }
}

/// The BMC's half of the key exchange, from RAKP Message 2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rakp2Granted<'a> {
    /// The BMC's random number.
    pub bmc_random: [u8; 16],
    /// The BMC's GUID.
    pub guid: [u8; 16],
    /// Key exchange authentication code.
    pub code: &'a [u8],
}

/// RAKP Message 2 (§13.21): the BMC proves that it knows the password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rakp2<'a> {
    /// Tag of RAKP 1.
    pub tag: u8,
    /// The console's session id.
    pub console_id: u32,
    /// The BMC's half of the key exchange, or the error status.
    pub result: Result<Rakp2Granted<'a>, RmcpStatus>,
}

impl Encode for Rakp2<'_> {
    fn encode(&self, out: &mut Vec<u8>) {
        let status = self.result.err().unwrap_or(RmcpStatus::OK);
        out.extend_from_slice(&[self.tag, status.0, 0, 0]);
        out.extend_from_slice(&self.console_id.to_le_bytes());
        if let Ok(granted) = self.result {
            out.extend_from_slice(&granted.bmc_random);
            out.extend_from_slice(&granted.guid);
            out.extend_from_slice(granted.code);
        }
    }
}

impl<'a> Rakp2<'a> {
    /// Decodes the message on the client side.
    ///
    /// # Errors
    /// Too short.
    pub fn decode(payload: &'a [u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(payload, "RAKP 2");
        if let Some((tag, console_id, status)) = refusal(payload) {
            return Ok(Self {
                tag,
                console_id,
                result: Err(status),
            });
        }
        let [tag, _, _, _] = reader.array()?;
        Ok(Self {
            tag,
            console_id: reader.u32()?,
            result: Ok(Rakp2Granted {
                bmc_random: reader.array()?,
                guid: reader.array()?,
                code: reader.rest(),
            }),
        })
    }
}

/// RAKP Message 3 (§13.22): the console proves that it knows the password, or gives up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rakp3<'a> {
    /// Message tag, which the response echoes.
    pub tag: u8,
    /// The BMC's session id.
    pub bmc_id: u32,
    /// Key exchange authentication code, or the reason for giving up (which ends the half-open
    /// session).
    pub result: Result<&'a [u8], RmcpStatus>,
}

impl Encode for Rakp3<'_> {
    fn encode(&self, out: &mut Vec<u8>) {
        let status = self.result.err().unwrap_or(RmcpStatus::OK);
        out.extend_from_slice(&[self.tag, status.0, 0, 0]);
        out.extend_from_slice(&self.bmc_id.to_le_bytes());
        out.extend_from_slice(self.result.unwrap_or_default());
    }
}

impl<'a> Rakp3<'a> {
    /// Decodes the message on the BMC side.
    ///
    /// # Errors
    /// Too short.
    pub fn decode(payload: &'a [u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(payload, "RAKP 3");
        let [tag, status, _, _] = reader.array()?;
        let bmc_id = reader.u32()?;
        let result = match RmcpStatus(status) {
            RmcpStatus::OK => Ok(reader.rest()),
            refusal => Err(refusal),
        };
        Ok(Self {
            tag,
            bmc_id,
            result,
        })
    }
}

/// RAKP Message 4 (§13.23): the BMC confirms that the session is open, or refuses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rakp4<'a> {
    /// Tag of RAKP 3.
    pub tag: u8,
    /// The console's session id.
    pub console_id: u32,
    /// The integrity check value, or the error status.
    pub result: Result<&'a [u8], RmcpStatus>,
}

impl Encode for Rakp4<'_> {
    fn encode(&self, out: &mut Vec<u8>) {
        let status = self.result.err().unwrap_or(RmcpStatus::OK);
        out.extend_from_slice(&[self.tag, status.0, 0, 0]);
        out.extend_from_slice(&self.console_id.to_le_bytes());
        out.extend_from_slice(self.result.unwrap_or_default());
    }
}

impl<'a> Rakp4<'a> {
    /// Decodes the message on the client side.
    ///
    /// # Errors
    /// Too short.
    pub fn decode(payload: &'a [u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(payload, "RAKP 4");
        if let Some((tag, console_id, status)) = refusal(payload) {
            return Ok(Self {
                tag,
                console_id,
                result: Err(status),
            });
        }
        let [tag, _, _, _] = reader.array()?;
        Ok(Self {
            tag,
            console_id: reader.u32()?,
            result: Ok(reader.rest()),
        })
    }
}
