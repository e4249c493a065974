//! Checksums as users give them: hexadecimal digits in upper or lower case. The algorithm is either
//! named or implied by the number of digits.

use data_encoding::HEXLOWER;
use md5::Digest as _;
use ring::digest::{Context, SHA256, SHA512};
use std::fmt;
use std::io::{self, Read};

/// A hash algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Algorithm {
    /// MD5, which is broken but still used by many checksum files.
    Md5,
    /// SHA-256, the most common one.
    Sha256,
    /// SHA-512.
    Sha512,
}

impl Algorithm {
    /// All algorithms, the weakest first.
    pub(super) const ALL: [Self; 3] = [Self::Md5, Self::Sha256, Self::Sha512];

    /// Returns the name as used by `image_os_hash_algo` and Python's hashlib.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Md5 => "md5",
            Self::Sha256 => "sha256",
            Self::Sha512 => "sha512",
        }
    }

    /// Returns the number of hexadecimal digits of a checksum.
    pub(super) const fn digits(self) -> usize {
        match self {
            Self::Md5 => 32,
            Self::Sha256 => 64,
            Self::Sha512 => 128,
        }
    }

    /// The algorithm whose checksums have the length of `text`.
    pub(super) fn of(text: &str) -> Option<Self> {
        let is_hex = text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let mut all = Self::ALL.into_iter();
        all.find(|algorithm| is_hex && algorithm.digits() == text.len())
    }
}

/// A checksum.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Checksum {
    /// The hash algorithm.
    pub algorithm: Algorithm,
    /// The digits, in lower case.
    pub digits: Box<str>,
}

impl Checksum {
    /// Parses a checksum and derives the algorithm from its length.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let algorithm = Algorithm::of(text)?;
        let digits = text.to_ascii_lowercase().into();
        Some(Self { algorithm, digits })
    }
}

impl fmt::Display for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.algorithm.name(), self.digits)
    }
}

/// Computes a checksum incrementally.
pub(super) enum Digester {
    Md5(md5::Md5),
    Sha(Algorithm, Box<Context>),
}

impl Digester {
    pub(super) fn new(algorithm: Algorithm) -> Self {
        match algorithm {
            Algorithm::Md5 => Self::Md5(md5::Md5::new()),
            Algorithm::Sha256 => Self::Sha(algorithm, Context::new(&SHA256).into()),
            Algorithm::Sha512 => Self::Sha(algorithm, Context::new(&SHA512).into()),
        }
    }

    pub(super) fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Md5(digester) => digester.update(bytes),
            Self::Sha(_, digester) => digester.update(bytes),
        }
    }

    pub(super) fn finish(self) -> Checksum {
        let (algorithm, digits) = match self {
            Self::Md5(digester) => (Algorithm::Md5, HEXLOWER.encode(&digester.finalize())),
            Self::Sha(algorithm, digester) => {
                (algorithm, HEXLOWER.encode(digester.finish().as_ref()))
            }
        };
        let digits = digits.into();
        Checksum { algorithm, digits }
    }
}

/// Returns the SHA-256 of a large file, in lower-case hex.
pub(crate) fn sha256_of(mut content: impl Read) -> io::Result<Box<str>> {
    let (mut digester, mut piece) = (Digester::new(Algorithm::Sha256), vec![0; 256 << 10]);
    loop {
        match content.read(&mut piece)? {
            0 => return Ok(digester.finish().digits),
            count => digester.update(&piece[..count]),
        }
    }
}
