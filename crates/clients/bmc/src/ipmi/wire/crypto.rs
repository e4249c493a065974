//! Cryptography of RMCP+ sessions for cipher suites 3 and 17: key exchange codes, session keys, and
//! the encryption and signing of packets (IPMI 2.0 §13.28 to §13.32).
//!
//! A "code" here is an HMAC value. As in the specification, "console" means the client.

use super::packet::{Packet20, PayloadType, RMCP_HEADER, begin_v20, patch_length};
use super::rakp::Algorithms;
use super::{Encode, KEY_MAX, WireError};
use aes::Aes128;
use aes::cipher::{Array, BlockModeDecrypt, BlockModeEncrypt, InnerIvInit, KeyInit};
use hmac::{Hmac, Mac};
use sha1::Sha1;
use sha2::Sha256;
use subtle::ConstantTimeEq;
use zeroize::{Zeroize, Zeroizing};

pub use baton_model::driver::ipmi::CipherSuite;

/// Size in bytes of an AES-CBC-128 block, and of the initialisation vector at the start of an
/// encrypted payload (§13.29.2).
const BLOCK: usize = 16;
/// Length in bytes of "Const 1" and "Const 2" (§13.32), the constants from which the session keys
/// are derived. The length is the same for every hash function.
const KEY_CONSTANT: usize = 20;
/// The value of the "next header" field, which is always RMCP (§13.28, table 13-8).
const NEXT_HEADER: u8 = 0x07;

/// The parameters of a cipher suite (table 22-20).
pub trait SuiteParameters: Sized {
    /// Returns the cipher suite id, as operators configure it.
    fn number(self) -> u8;
    /// Returns the algorithms of the suite, as proposed in an Open Session Request.
    fn algorithms(self) -> Algorithms;
    /// Returns the suite with these algorithms, if baton supports it.
    fn from_algorithms(algorithms: Algorithms) -> Option<Self>;
    /// Length of the codes in RAKP 2 and RAKP 3.
    fn exchange_code_len(self) -> usize;
    /// Length of the code in RAKP 4 and of packet integrity codes.
    fn integrity_code_len(self) -> usize;
}

impl SuiteParameters for CipherSuite {
    fn number(self) -> u8 {
        match self {
            Self::Three => 3,
            Self::Seventeen => 17,
        }
    }

    fn algorithms(self) -> Algorithms {
        let (authentication, integrity) = match self {
            Self::Three => (1, 1),
            Self::Seventeen => (3, 4),
        };
        Algorithms {
            authentication,
            integrity,
            confidentiality: 1,
        }
    }

    fn from_algorithms(algorithms: Algorithms) -> Option<Self> {
        [Self::Three, Self::Seventeen]
            .into_iter()
            .find(|suite| suite.algorithms() == algorithms)
    }

    fn exchange_code_len(self) -> usize {
        match self {
            Self::Three => 20,
            Self::Seventeen => 32,
        }
    }

    fn integrity_code_len(self) -> usize {
        match self {
            Self::Three => 12,
            Self::Seventeen => 16,
        }
    }
}

/// The HMAC of either cipher suite, already initialised with its key.
#[derive(Clone)]
enum Keyed {
    Sha1(Hmac<Sha1>),
    Sha256(Hmac<Sha256>),
}

impl Keyed {
    fn new(suite: CipherSuite, key: &[u8]) -> Self {
        const ANY_LENGTH: &str = "HMAC takes keys of any length";
        match suite {
            CipherSuite::Three => {
                Self::Sha1(<Hmac<Sha1> as KeyInit>::new_from_slice(key).expect(ANY_LENGTH))
            }
            CipherSuite::Seventeen => {
                Self::Sha256(<Hmac<Sha256> as KeyInit>::new_from_slice(key).expect(ANY_LENGTH))
            }
        }
    }

    fn digest(&self, parts: &[&[u8]]) -> Code {
        let mut code = Code {
            bytes: [0; 32],
            length: 0,
        };
        match self {
            Self::Sha1(keyed) => {
                let mut keyed = keyed.clone();
                for part in parts {
                    keyed.update(part);
                }
                code.fill(&keyed.finalize().into_bytes());
            }
            Self::Sha256(keyed) => {
                let mut keyed = keyed.clone();
                for part in parts {
                    keyed.update(part);
                }
                code.fill(&keyed.finalize().into_bytes());
            }
        }
        code
    }
}

/// The result of a keyed hash, possibly truncated to the length that its use requires.
#[derive(Clone)]
pub struct Code {
    bytes: [u8; 32],
    length: usize,
}

impl Code {
    fn fill(&mut self, digest: &[u8]) {
        for (to, from) in self.bytes.iter_mut().zip(digest) {
            *to = *from;
        }
        self.length = digest.len().min(self.bytes.len());
    }

    const fn cut(mut self, length: usize) -> Self {
        if length < self.length {
            self.length = length;
        }
        self
    }

    /// The bytes as they go on the wire.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        self.bytes.get(..self.length).unwrap_or(&self.bytes)
    }

    /// Whether the received bytes `wire` begin with this code. The comparison takes constant time.
    /// Sun's BMCs and old OpenBMCs send RAKP codes that are too long.
    #[must_use]
    pub fn matches(&self, wire: &[u8]) -> bool {
        wire.get(..self.length)
            .is_some_and(|start| self.as_bytes().ct_eq(start).into())
    }
}

impl Drop for Code {
    fn drop(&mut self) {
        self.bytes.zeroize();
    }
}

/// The values of a key exchange that are not secret, and that both sides put into their hashes
/// (§13.31). The secrets, which are the password and K_G, are passed to the methods as arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exchange<'a> {
    /// The suite in use.
    pub suite: CipherSuite,
    /// SID_M, the console's session id.
    pub console_id: u32,
    /// SID_C, the BMC's session id.
    pub bmc_id: u32,
    /// R_M, the console's random number.
    pub console_random: [u8; 16],
    /// R_C, the BMC's random number.
    pub bmc_random: [u8; 16],
    /// GUID_C, the BMC's GUID.
    pub guid: [u8; 16],
    /// Role_M, the whole role byte of RAKP 1.
    pub role: u8,
    /// UName_M, the user name of the BMC account.
    pub username: &'a [u8],
}

impl Exchange<'_> {
    fn name_length(&self) -> [u8; 2] {
        [
            self.role,
            u8::try_from(self.username.len()).unwrap_or(u8::MAX),
        ]
    }

    /// Key exchange authentication code of RAKP 2: `HMAC_KUID(SID_M, SID_C, R_M, R_C, GUID_C, Role,
    /// Len, Name)`.
    #[must_use]
    pub fn rakp2_code(&self, password: &[u8]) -> Code {
        Keyed::new(self.suite, key_bytes(password)).digest(&[
            &self.console_id.to_le_bytes(),
            &self.bmc_id.to_le_bytes(),
            &self.console_random,
            &self.bmc_random,
            &self.guid,
            &self.name_length(),
            self.username,
        ])
    }

    /// Key exchange authentication code of RAKP 3: `HMAC_KUID(R_C, SID_M, Role, Len, Name)`.
    #[must_use]
    pub fn rakp3_code(&self, password: &[u8]) -> Code {
        Keyed::new(self.suite, key_bytes(password)).digest(&[
            &self.bmc_random,
            &self.console_id.to_le_bytes(),
            &self.name_length(),
            self.username,
        ])
    }

    /// The session's keys. `kg` is the BMC key K_G; without one the password takes its place
    /// (§13.31, §13.32).
    #[must_use]
    pub fn session_keys(&self, password: &[u8], kg: Option<&[u8]>) -> SessionKeys {
        let secret = kg.filter(|kg| kg.iter().any(|byte| *byte != 0));
        let sik = Keyed::new(self.suite, key_bytes(secret.unwrap_or(password))).digest(&[
            &self.console_random,
            &self.bmc_random,
            &self.name_length(),
            self.username,
        ]);
        let sik = Keyed::new(self.suite, sik.as_bytes());
        let k1 = sik.digest(&[&[1; KEY_CONSTANT]]);
        let k2 = sik.digest(&[&[2; KEY_CONSTANT]]);
        let mut aes_key = Zeroizing::new([0u8; BLOCK]);
        for (to, from) in aes_key.iter_mut().zip(k2.as_bytes()) {
            *to = *from;
        }
        let check = sik
            .digest(&[&self.console_random, &self.bmc_id.to_le_bytes(), &self.guid])
            .cut(self.suite.integrity_code_len());
        SessionKeys {
            check,
            traffic: TrafficKeys {
                suite: self.suite,
                integrity: Keyed::new(self.suite, k1.as_bytes()),
                confidentiality: Aes128::new(&Array::from(*aes_key)),
                always_pads: false,
            },
        }
    }
}

/// Truncates a password or K_G to 20 bytes. The specification also pads shorter keys with zeros.
/// That is not needed here, because HMAC does so anyway.
fn key_bytes(key: &[u8]) -> &[u8] {
    key.get(..KEY_MAX).unwrap_or(key)
}

/// The result of a finished key exchange.
#[derive(Clone)]
pub struct SessionKeys {
    /// Integrity check value of RAKP 4: `HMAC_SIK(R_M, SID_C, GUID_C)`, cut to the suite's length
    /// (§13.28.1).
    pub check: Code,
    /// Keys for the packets of the session.
    pub traffic: TrafficKeys,
}

/// The integrity key K1 and the encryption key K2 (§13.32). Their HMAC and AES states are prepared
/// once per session.
#[derive(Clone)]
pub struct TrafficKeys {
    suite: CipherSuite,
    integrity: Keyed,
    confidentiality: Aes128,
    /// Whether [`Self::seal`] pads like OpenBMC. Only the simulator sets this.
    pub always_pads: bool,
}

impl TrafficKeys {
    /// Returns the cipher suite of these keys.
    #[must_use]
    pub const fn suite(&self) -> CipherSuite {
        self.suite
    }

    /// Appends an encrypted and signed packet to `out`. `session` is the receiver's session id.
    /// `iv` must be unpredictable.
    pub fn seal<B: Encode + ?Sized>(
        &self,
        out: &mut Vec<u8>,
        kind: PayloadType,
        session: u32,
        sequence: u32,
        iv: [u8; 16],
        body: &B,
    ) {
        let start = out.len();
        let length_at = begin_v20(out, kind, true, session, sequence);
        let payload_at = out.len();
        out.extend_from_slice(&iv);
        let clear_at = out.len();
        body.encode(out);
        // Confidentiality trailer: 01, 02, 03 … up to a full block, then the pad length (§13.29,
        // table 13-20).
        let clear = out.len().saturating_sub(clear_at);
        let pad = BLOCK.wrapping_sub(clear.wrapping_add(1) % BLOCK);
        let pad = if self.always_pads { pad } else { pad % BLOCK };
        let pad = u8::try_from(pad).unwrap_or(0);
        out.extend(1..=pad);
        out.push(pad);
        if let Some(text) = out.get_mut(clear_at..) {
            let (blocks, _) = Array::slice_as_chunks_mut(text);
            cbc::Encryptor::<&Aes128>::inner_iv_init(&self.confidentiality, &Array::from(iv))
                .encrypt_blocks(blocks);
        }
        let payload = out.len().saturating_sub(payload_at);
        patch_length(out, length_at, payload);
        // Integrity trailer: FFh bytes, then the pad length and the next header byte. The number of
        // FFh bytes is chosen so that the length of the signed part, which includes this trailer,
        // is a multiple of four (§13.28, table 13-8).
        let covered_at = start.saturating_add(RMCP_HEADER.len());
        let covered = out.len().saturating_sub(covered_at);
        let pad = 4usize.wrapping_sub(covered.wrapping_add(2) % 4) % 4;
        let pad = u8::try_from(pad).unwrap_or(0);
        out.extend(std::iter::repeat_n(0xFF, usize::from(pad)));
        out.extend_from_slice(&[pad, NEXT_HEADER]);
        let code = self
            .integrity
            .digest(&[out.get(covered_at..).unwrap_or_default()])
            .cut(self.suite.integrity_code_len());
        out.extend_from_slice(code.as_bytes());
    }

    /// Checks a packet's integrity and puts its decrypted payload into `clear`, which is emptied
    /// first.
    ///
    /// # Errors
    /// The packet is unsigned or unencrypted, which cipher suites 3 and 17 do not allow (§13.28,
    /// §13.29). Or its integrity code or padding is wrong, or its ciphertext is not a whole number
    /// of blocks.
    pub fn open(&self, packet: &Packet20<'_>, clear: &mut Vec<u8>) -> Result<(), WireError> {
        clear.clear();
        if !packet.authenticated || !packet.encrypted {
            return Err(WireError::Unprotected);
        }
        let signed_len = packet
            .covered
            .len()
            .checked_sub(self.suite.integrity_code_len())
            .ok_or(WireError::Truncated("integrity trailer"))?;
        let (signed, code) = packet
            .covered
            .split_at_checked(signed_len)
            .ok_or(WireError::Truncated("integrity trailer"))?;
        let expected = self
            .integrity
            .digest(&[signed])
            .cut(self.suite.integrity_code_len());
        if !expected.matches(code) {
            return Err(WireError::Integrity);
        }
        if signed.last() != Some(&NEXT_HEADER) {
            return Err(WireError::Malformed("next header"));
        }
        let (iv, text) = packet
            .payload
            .split_first_chunk::<BLOCK>()
            .ok_or(WireError::Truncated("encrypted payload"))?;
        clear.extend_from_slice(text);
        let (blocks, tail) = Array::slice_as_chunks_mut(clear.as_mut_slice());
        if blocks.is_empty() || !tail.is_empty() {
            clear.clear();
            return Err(WireError::Malformed("encrypted payload length"));
        }
        cbc::Decryptor::<&Aes128>::inner_iv_init(&self.confidentiality, &Array::from(*iv))
            .decrypt_blocks(blocks);
        strip_pad(clear)
    }
}

/// Takes the confidentiality trailer away after checking it (§13.29: the receiver should check the
/// pad bytes). OpenBMC adds a whole block where no padding is needed.
fn strip_pad(clear: &mut Vec<u8>) -> Result<(), WireError> {
    let pad = clear.pop().ok_or(WireError::Padding)?;
    let keep = clear
        .len()
        .checked_sub(usize::from(pad))
        .ok_or(WireError::Padding)?;
    let good = clear
        .get(keep..)
        .is_some_and(|bytes| bytes.iter().zip(1u8..).all(|(byte, want)| *byte == want));
    if !good {
        return Err(WireError::Padding);
    }
    clear.truncate(keep);
    Ok(())
}
