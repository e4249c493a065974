//! SHA-256 digests, and the signature of signed URLs: those of Swift and S3, and those for agents.

use data_encoding::HEXLOWER;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha1::Sha1;
use sha2::{Digest, Sha256};
use std::io::{self, Read};

/// HMAC-SHA256.
pub(crate) fn sign(key: &[u8], text: &str) -> Vec<u8> {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.chain_update(text).finalize().into_bytes().to_vec()
}

/// HMAC-SHA1.
pub(crate) fn sign_with_sha1(key: &[u8], text: &str) -> Vec<u8> {
    let mac = Hmac::<Sha1>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.chain_update(text).finalize().into_bytes().to_vec()
}

/// The SHA-256 of `bytes`, in lowercase hexadecimal digits.
pub(crate) fn sha256_hex(bytes: impl AsRef<[u8]>) -> String {
    HEXLOWER.encode(&Sha256::digest(bytes))
}

/// The digest of everything that `content` yields, in lowercase hexadecimal digits.
pub(crate) fn digest_of<D: Digest>(mut content: impl Read) -> io::Result<String> {
    let (mut digest, mut piece) = (D::new(), vec![0; 256 << 10]);
    loop {
        match content.read(&mut piece)? {
            0 => return Ok(HEXLOWER.encode(&digest.finalize())),
            count => digest.update(&piece[..count]),
        }
    }
}
