//! The keys for encryption at rest, of the store and of backups.
//!
//! The records contain BMC passwords and tokens of deploy agents. Each value is encrypted as a
//! whole with XChaCha20-Poly1305 and a random nonce. The value's storage key (its name in the
//! key-value store) is the associated data, so that values cannot be swapped.
//!
//! The key file can list several encryption keys. The first one is used to encrypt, and all are
//! used to decrypt, so keys can be rotated without downtime.

use chacha20poly1305::aead::{Aead as _, KeyInit as _, Payload};
use chacha20poly1305::{Key, XChaCha20Poly1305, XNonce};
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use std::borrow::Cow;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The prefix of every encrypted value. It differs from the magic bytes with which unencrypted
/// values start.
const MAGIC: [u8; 4] = *b"\0bk1";
const ID_LEN: usize = 4;
const NONCE_LEN: usize = 24;
const KEY_LEN: usize = 32;
/// The bytes that encryption adds to a value, including the authentication tag.
pub(crate) const OVERHEAD: usize = MAGIC.len() + ID_LEN + NONCE_LEN + 16;
/// Spare capacity in the buffer of an encrypted value. The store splits values into chunks and
/// appends a two-byte chunk count, which then needs no reallocation.
const SPARE: usize = 2;

/// Why keys or a value cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The file with the keys cannot be read.
    #[error("could not read the encryption keys in {}", path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The error from the operating system.
        #[source]
        source: io::Error,
    },
    /// The file contains no key. This is an error, because otherwise nothing would be encrypted and
    /// nobody would notice.
    #[error("there is no encryption key in the file; `baton cluster key` prints a new one")]
    Empty,
    /// A line of the file is not a valid key.
    #[error(
        "line {line} of the encryption keys is no key; `baton cluster key` prints a new one, with {} hexadecimal digits",
        KEY_LEN * 2
    )]
    NoKey {
        /// The line number, from 1.
        line: usize,
    },
    /// The value was encrypted with a key that this conductor does not have.
    #[error(
        "the data is encrypted with the key {id}, which this conductor does not have; add it to the file in `[cluster] \
         encryption_key_file`"
    )]
    Missing {
        /// The id of the missing key.
        id: String,
    },
    /// Authentication failed: the value was modified, or was stored under another storage key.
    #[error("an encrypted value was changed after it had been written")]
    Changed,
}

struct CipherKey {
    id: [u8; ID_LEN],
    cipher: XChaCha20Poly1305,
}

/// The encryption keys of a conductor. If there are none, nothing is encrypted. Cheap to clone.
#[derive(Clone, Default)]
pub struct Keys(Arc<[CipherKey]>);

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.0.iter().map(|key| HEXLOWER.encode(&key.id)))
            .finish()
    }
}

/// Generates a random key, in the format of the key file.
#[must_use]
pub fn new_key() -> String {
    HEXLOWER.encode(&rand::random::<[u8; KEY_LEN]>())
}

impl Keys {
    /// The keys in this file; none without a file.
    ///
    /// # Errors
    /// [`KeyError::File`], [`KeyError::NoKey`] or [`KeyError::Empty`]
    #[cfg_attr(
        check_file_calls,
        expect(clippy::disallowed_methods, reason = "runs during the start")
    )]
    pub fn read(file: Option<&Path>) -> Result<Self, KeyError> {
        let Some(path) = file else {
            return Ok(Self::default());
        };
        let text = baton_config::text_file::read(path).map_err(|source| KeyError::File {
            path: path.to_owned(),
            source,
        })?;
        Self::parse(&text)
    }

    /// One key in each line, the newest first; `#` begins a comment.
    ///
    /// # Errors
    /// [`KeyError::NoKey`] or [`KeyError::Empty`]
    pub fn parse(text: &str) -> Result<Self, KeyError> {
        let mut keys = Vec::new();
        for (number, line) in text.lines().enumerate() {
            let line = line.split('#').next().unwrap_or_default().trim();
            if line.is_empty() {
                continue;
            }
            let key = HEXLOWER_PERMISSIVE.decode(line.as_bytes()).ok();
            let key = key.and_then(|key| <[u8; KEY_LEN]>::try_from(key).ok());
            let key = key.ok_or(KeyError::NoKey { line: number + 1 })?;
            let cipher = XChaCha20Poly1305::new(&Key::from(key));
            // The key id consists of the first bytes of a fixed text encrypted with this key. The
            // all-zero nonce is safe here, because it is used for nothing else. The id reveals
            // nothing about the key.
            let mark = cipher.encrypt(&XNonce::from([0; NONCE_LEN]), &b"id"[..]);
            let mut id = [0; ID_LEN];
            id.copy_from_slice(&mark.map_err(|_| KeyError::Changed)?[..ID_LEN]);
            keys.push(CipherKey { id, cipher });
        }
        if keys.is_empty() {
            return Err(KeyError::Empty);
        }
        Ok(Self(keys.into()))
    }

    /// Encrypts `value` with the associated data `aad`, which is the value's storage key. Without
    /// encryption keys, returns the value unchanged.
    pub fn seal(&self, aad: &[u8], value: Vec<u8>) -> Result<Vec<u8>, KeyError> {
        let Some(key) = self.0.first() else {
            return Ok(value);
        };
        let nonce = rand::random::<[u8; NONCE_LEN]>();
        let sealed = key
            .cipher
            .encrypt(&XNonce::from(nonce), Payload { msg: &value, aad });
        let sealed = sealed.map_err(|_| KeyError::Changed)?;
        let head = MAGIC.len() + ID_LEN + NONCE_LEN;
        let mut bytes = Vec::with_capacity(head + sealed.len() + SPARE);
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&key.id);
        bytes.extend_from_slice(&nonce);
        bytes.extend_from_slice(&sealed);
        Ok(bytes)
    }

    /// Decrypts a value from [`Keys::seal`], with the encryption key whose id is at the start of
    /// the value. An unencrypted value is returned unchanged.
    pub(crate) fn open<'a>(&self, aad: &[u8], bytes: &'a [u8]) -> Result<Cow<'a, [u8]>, KeyError> {
        let Some(sealed) = bytes.strip_prefix(&MAGIC) else {
            return Ok(bytes.into());
        };
        let (id, rest) = sealed.split_at_checked(ID_LEN).ok_or(KeyError::Changed)?;
        let (nonce, sealed) = rest
            .split_first_chunk::<NONCE_LEN>()
            .ok_or(KeyError::Changed)?;
        let key = self.0.iter().find(|key| key.id == id);
        let key = key.ok_or_else(|| KeyError::Missing {
            id: HEXLOWER.encode(id),
        })?;
        let payload = Payload { msg: sealed, aad };
        let opened = key.cipher.decrypt(&XNonce::from(*nonce), payload);
        opened.map(Into::into).map_err(|_| KeyError::Changed)
    }

    /// Decrypts a value from [`Keys::seal`], and refuses one that is not encrypted.
    pub fn open_sealed(&self, aad: &[u8], bytes: &[u8]) -> Result<Vec<u8>, KeyError> {
        bytes.strip_prefix(&MAGIC).ok_or(KeyError::Changed)?;
        self.open(aad, bytes).map(Cow::into_owned)
    }

    /// Returns the id of the key that [`Keys::seal`] uses.
    pub(crate) fn current_id(&self) -> Option<[u8; ID_LEN]> {
        self.0.first().map(|key| key.id)
    }

    /// Whether the value is encrypted with the first key, or is unencrypted if there are no keys.
    pub(crate) fn is_current(&self, bytes: &[u8]) -> bool {
        let sealed_with = bytes
            .strip_prefix(&MAGIC)
            .and_then(|rest| rest.get(..ID_LEN));
        sealed_with == self.0.first().map(|key| &key.id[..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_read_with_its_key_and_at_its_place_only() {
        let (old, new) = (new_key(), new_key());
        let keys = Keys::parse(&format!("# the keys\n{old}\n")).expect("a key");
        let sealed = keys.seal(b"here", b"s3cret".to_vec()).expect("sealed");
        assert!(!sealed.windows(6).any(|part| part == b"s3cret"));
        assert_eq!(&*keys.open(b"here", &sealed).expect("opened"), b"s3cret");
        assert!(matches!(
            keys.open(b"there", &sealed),
            Err(KeyError::Changed)
        ));
        let mut changed = sealed.clone();
        *changed.last_mut().expect("a byte") ^= 1;
        assert!(matches!(
            keys.open(b"here", &changed),
            Err(KeyError::Changed)
        ));

        let both = Keys::parse(&format!("{new}\n{old}")).expect("two keys");
        assert_eq!(&*both.open(b"here", &sealed).expect("opened"), b"s3cret");
        assert!(keys.is_current(&sealed) && !both.is_current(&sealed));
        for others in [Keys::default(), Keys::parse(&new).expect("a key")] {
            let missing = others.open(b"here", &sealed).expect_err("not its key");
            assert!(
                missing.to_string().contains("encryption_key_file"),
                "{missing}"
            );
        }
        assert!(!format!("{keys:?}").contains(&old));
    }

    #[test]
    fn without_a_key_nothing_changes_and_no_text_is_taken_for_a_key() {
        let empty = Keys::parse("\n# none\n").expect_err("no key");
        assert!(matches!(empty, KeyError::Empty));
        let none = Keys::default();
        assert_eq!(none.seal(b"", b"plain".to_vec()).expect("kept"), b"plain");
        assert!(none.is_current(b"plain"));
        assert!(!Keys::parse(&new_key()).expect("a key").is_current(b"plain"));
        let wrong = Keys::parse(&format!("{}\nhunter2", new_key())).expect_err("no key");
        assert!(matches!(wrong, KeyError::NoKey { line: 2 }));
    }
}
